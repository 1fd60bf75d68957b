"""What must hold when programs send much that is no fault: large requests, large documents, many of everything.

Beside each of them works a bystander: a client that inserts and reads single documents in other databases, one of them
in the very group that has much to do. However long a request takes, the bystander hardly waits, and no group changes its
leader.

The promise is that no call of the bystander waits for 500 ms. Beside other clusters on two cores it is asked of 99
calls in a hundred. It is asked of all with CAIRN_STRICT=1, and with CAIRN_FULL=1, which makes everything as large as
users make it. The figures are printed: pytest -rP.
"""

import contextlib
import itertools
import os
import pathlib
import random
import re
import select
import signal
import socket
import statistics
import struct
import sys
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from bson import Binary, Int64, decode, encode
from bson.raw_bson import RawBSONDocument
from bystander import Bystander
from conftest import FULL, STRICT, raw_command, size
from pymongo import DeleteOne, IndexModel, InsertOne, MongoClient, UpdateOne
from pymongo.errors import BulkWriteError, DuplicateKeyError, OperationFailure
from timing import in_time, timeout_is_a_bound

# isort: split
# conftest has put scripts/lib on the path.
from bare_client import Connection as BareConnection

# Nobody waits longer than this for a single document, in seconds; and of a hundred calls 99 take no longer than that.
LONGEST_WAIT = 0.5 if FULL or STRICT else 2.0
USUAL_WAIT = 0.5
# So many calls, before a hundredth of them means something.
CALLS_LEAST = 300
# Between the bystander's calls. With the short one, the bystander alone keeps a processor busy.
PAUSE = 0.002 if FULL or STRICT else 0.02
SETTLED_SECONDS = 7
MIB = 1 << 20
# What a node may have of memory beyond what it had before.
MEMORY_BYTES = 1024 * MIB
NEARLY_16_MIB = 15_900_000


class Beside:
    """A cluster with a bystander."""

    def __init__(self, cluster):
        self.cluster, self.client = cluster, cluster.client()
        self.db = self.client.much
        self.db.command("create", "first")
        self.databases = self.pick_databases()
        self.is_settled = False
        self.client.everywhere.command("create", "stones", placement="spread")
        self.settle()

    def pick_databases(self):
        """One whose documents are in the same group as those of `db`, and one whose are not."""
        found = {}
        for number in range(100):
            self.client[f"bystander{number}"].stones.insert_one({})
            homes = {database["_id"]: database["primary"] for database in self.client.config.databases.find()}
            found.setdefault(homes[f"bystander{number}"] == homes["much"], f"bystander{number}")
            if len(found) == 2:
                return list(found.values())
        raise AssertionError("no database of a hundred is where the first one is")

    def pick_distant(self):
        """A node that does not lead the group of `db`, as a URI, and a database whose group it leads."""
        leaders = self.cluster.wait_for_leaders()

        def leader(name):
            self.client[name].stones.insert_one({})
            return leaders[int(self.client.config.databases.find_one({"_id": name})["primary"][1:])]

        name = next(name for name in map("bystander{}".format, range(100)) if leader(name) != leader("much"))
        return [f"mongodb://{self.cluster.addresses[leader(name) - 1]}", name]

    def pick_for_each_node(self):
        """For each node a database in the first of the groups that it leads."""
        for number in range(20):
            self.client[f"bystander{number}"].stones.insert_one({})
        homes = {int(database["primary"][1:]): database["_id"] for database in self.client.config.databases.find()
                 if database["_id"].startswith("bystander")}
        leaders = self.cluster.wait_for_leaders()
        return {leaders[group]: homes[group] for group in sorted(homes, reverse=True)}.values()

    def terms(self):
        """Group -> its term, which a new leader raises."""
        terms = {}
        for number in range(1, self.cluster.size + 1):
            for group, replica in self.cluster.status(number).items():
                terms[group] = max(terms.get(group, 0), replica["term"])
        return terms

    def settle(self):
        """Waits until leaderships are where they belong: they go there some seconds after a start or a change, those of
        groups that somebody uses."""
        seen, since, deadline = None, time.monotonic(), time.monotonic() + 60
        while time.monotonic() < min(since + SETTLED_SECONDS, deadline):
            self.client.everywhere.stones.count_documents({"weight": 1})
            if (terms := self.terms()) != seen:
                seen, since = terms, time.monotonic()
            time.sleep(0.3)
        self.is_settled = True

    def last_words(self):
        """How the nodes' logs end."""
        logs = sorted(pathlib.Path(self.cluster.directory).glob("node-*/log"))
        return "\n".join(
            f"{log.parent.name}: {line[:300]}" for log in logs
            for line in [line for line in log.read_text().splitlines() if "slow operation" not in line][-8:])

    def processes(self):
        return [pathlib.Path("/proc", path.read_text().strip()) for path in sorted(
            pathlib.Path(self.cluster.directory).glob("node-*/pid"))]

    def memory(self, field):
        """Of the node that has most of it, the cache of blocks aside: that one may grow to its size."""
        sizes = []
        for number, process in enumerate(self.processes(), 1):
            address = f"http://127.0.0.1:{self.cluster.base + 999 + number}/metrics"
            page = urllib.request.urlopen(address, timeout=10).read().decode()
            cached = int(float(re.search(r"^cairn_block_cache_bytes (\S+)", page, re.MULTILINE)[1]))
            sizes.append(int((process / "status").read_text().split(f"{field}:")[1].split()[0]) * 1024 - cached)
        return max(sizes)

    @contextlib.contextmanager
    def bystander(self, what, is_distant=False):
        """Works while the body does, and says afterwards how it was."""
        if not self.is_settled:
            self.settle()
        place = self.pick_distant() if is_distant else [self.cluster.uri, *self.databases]
        for process in self.processes():
            (process / "clear_refs").write_text("5")  # the peak counts from now on
        terms, resident = self.terms(), self.memory("VmRSS")
        with contextlib.ExitStack() as at_work:
            bystander = at_work.enter_context(Bystander(*place, pause=PAUSE))
            began = time.monotonic()
            try:
                yield
            finally:
                seconds = time.monotonic() - began
                at_work.close()
                waits, grown, after = bystander.waits, self.memory("VmHWM") - resident, self.terms()
                changed = [group for group in terms if after[group] != terms[group]]
                self.is_settled = not changed
                print(f"{what}: {seconds:.1f} s; waits: {waits}; memory: {grown // MIB} MiB more; "
                      f"new leaders: {changed or 'none'}")
        assert not waits.failures, f"{len(waits.failures)} calls for a single document failed: {waits.failures[:2]}"
        assert grown <= MEMORY_BYTES, f"a node took {grown // MIB} MiB more"
        in_time(not changed, f"groups {changed} have changed their leaders:\n{self.last_words()}")
        longest = waits.longest_without_stalls
        in_time(longest <= LONGEST_WAIT, f"somebody waited {longest:.2f} s for a single document")
        if waits.calls >= CALLS_LEAST:
            in_time(waits.p99 <= USUAL_WAIT, f"one in a hundred waited {waits.p99 * 1e3:.1f} ms for a single document")


@pytest.fixture(scope="module")
def beside(installed_cluster):
    return Beside(installed_cluster)


@pytest.fixture
def db(beside):
    """Empty before and after each test."""
    beside.client.drop_database("much")
    yield beside.db
    beside.client.drop_database("much")


def fill(collection, count, **fields):
    for start in range(0, count, 10_000):
        collection.insert_many(
            [{"_id": n, "n": n, "v": 0, **fields} for n in range(start, min(count, start + 10_000))], ordered=False)


def at_once(count, work):
    """Calls `work` with each number below `count`, on as many threads, and fails if any does."""
    with ThreadPoolExecutor(count) as pool:
        list(pool.map(work, range(count)))


STATEMENTS = size(20_000, 100_000)
# What to write, how many documents there are before, and how many afterwards.
BULKS = {
    "inserts": (lambda n: InsertOne({"_id": n, "v": 1}), 0, STATEMENTS),
    "updates by _id": (lambda n: UpdateOne({"_id": n}, {"$inc": {"v": 1}}), STATEMENTS, STATEMENTS),
    "upserts by a unique key": (
        lambda n: UpdateOne({"key": n}, {"$inc": {"v": 1}}, upsert=True), 0, STATEMENTS),
    "deletions": (lambda n: DeleteOne({"_id": n}), STATEMENTS, 0),
}


@pytest.mark.parametrize("placement", ["single", "spread"])
@pytest.mark.parametrize("kind", BULKS)
def test_F01_a_full_bulk_write(beside, db, kind, placement):
    statement, before, after = BULKS[kind]
    db.command("create", "documents", placement=placement)
    if "unique" in kind:
        if placement == "spread":
            pytest.skip("a unique key that is not _id keeps a collection in one group")
        db.documents.create_index("key", unique=True)
    fill(db.documents, before)
    with beside.bystander(f"{STATEMENTS} {kind}, {placement}"):
        db.documents.bulk_write([statement(n) for n in range(STATEMENTS)], ordered=placement == "single")
    assert db.documents.count_documents({}) == after
    if after:
        assert db.documents.distinct("v") == [1]


def test_F01_upserts_by_a_field_without_an_index_into_an_empty_collection(beside, db):
    count = size(3_000, 100_000)
    with beside.bystander(f"{count} upserts without an index"):
        db.documents.bulk_write([UpdateOne({"key": n}, {"$inc": {"v": 1}}, upsert=True) for n in range(count)])
    assert db.documents.count_documents({"v": 1}) == count


def test_F01_a_load_beside_a_client_that_its_leader_never_sees(beside, db):
    noise = random.Random(1)
    documents = [{"_id": n, "text": noise.randbytes(1_000)} for n in range(size(20_000, 100_000))]
    with beside.bystander(f"{len(documents)} documents of 1 KB, seen from another node", is_distant=True):
        db.documents.insert_many(documents)
    assert db.documents.count_documents({}) == len(documents)


def test_F01_a_bulk_write_of_everything(beside, db):
    count = STATEMENTS // 4
    fill(db.documents, 3 * count)
    statements = []
    for n in range(count):
        statements += [
            UpdateOne({"_id": n}, {"$inc": {"v": 1}}), DeleteOne({"_id": count + n}), InsertOne({"_id": 3 * count + n, "v": 1}),
            UpdateOne({"_id": 4 * count + n}, {"$inc": {"v": 1}}, upsert=True)]
    with beside.bystander(f"{len(statements)} statements of all kinds"):
        db.documents.bulk_write(statements, ordered=False)
    assert db.documents.count_documents({}) == 4 * count
    assert db.documents.count_documents({"v": 1}) == 3 * count


@pytest.mark.long
@pytest.mark.parametrize("placement", ["single", "spread"])
def test_F01_a_bulk_write_of_which_every_statement_fails(beside, db, placement):
    db.command("create", "documents", placement=placement)
    # With all their messages and keys the errors would be more than an answer may have.
    count = size(40_000, 100_000)
    documents = [{"_id": f"{n:0200}"} for n in range(count)]
    db.documents.insert_many(documents)
    with beside.bystander(f"{count} duplicates, {placement}"), pytest.raises(BulkWriteError) as refused:
        db.documents.insert_many(documents, ordered=False)
    errors = refused.value.details["writeErrors"]
    assert [(error["index"], error["code"]) for error in errors] == [(n, 11000) for n in range(count)]
    assert errors[1_000]["keyValue"] == documents[1_000]
    assert errors[-1]["errmsg"] == ""


def test_F01_updates_in_a_collection_that_is_not_there(beside, db):
    statements = [UpdateOne({"_id": n}, {"$inc": {"v": 1}}) for n in range(STATEMENTS)]
    with beside.bystander(f"{STATEMENTS} updates of nothing"):
        assert db.nothing.bulk_write(statements).matched_count == 0


@pytest.mark.long
@pytest.mark.parametrize("placement", ["single", "spread"])
@pytest.mark.parametrize("ordered", [False, True])
def test_F01_the_command_bulkWrite_with_kinds_by_turns_happens_once(beside, db, ordered, placement):
    # In order each statement waits for the commit of the one before it.
    count = (size(1_600, 100_000) if ordered else STATEMENTS) // 2
    db.command("create", "documents", placement=placement)
    operations = [operation for n in range(count) for operation in (
        {"insert": 0, "document": {"_id": n, "v": 1}},
        {"update": 0, "filter": {"_id": count + n}, "updateMods": {"$inc": {"v": 1}}, "upsert": True})]
    command = {"bulkWrite": 1, "ops": operations, "nsInfo": [{"ns": "much.documents"}], "ordered": ordered,
               "lsid": {"id": Binary(os.urandom(16), 4)}, "txnNumber": Int64(1), "$db": "admin"}
    with beside.bystander(f"bulkWrite of {2 * count}, {'in' if ordered else 'without'} order, {placement}, twice"):
        for address in beside.cluster.addresses[:2]:
            reply = successful(raw_command(address, command, seconds=900))
            assert (reply["nErrors"], reply["nInserted"], reply["nUpserted"]) == (0, count, count)
            assert [result["idx"] for result in reply["cursor"]["firstBatch"]] == list(range(2 * count))
    assert db.documents.count_documents({"v": 1}) == 2 * count


@pytest.mark.largest_documents
def test_F02_messages_of_48_mb_from_several_clients(beside, db):
    senders, rounds = size(3, 8), size(1, 3)
    # Like pictures and archives it does not compress: logs and peers get all of it.
    noise = random.Random(2).randbytes(NEARLY_16_MIB)

    def send(number):
        with MongoClient(beside.cluster.uri) as client:
            for turn in range(rounds):
                client.much.large.insert_many([
                    {"_id": f"{number}/{turn}/{part}", "n": number, "text": noise} for part in range(3)])

    with beside.bystander(f"{senders * rounds} messages of 48 MB"):
        at_once(senders, send)
    assert db.large.count_documents({}) == 3 * senders * rounds


@pytest.mark.skipif(not FULL, reason="writes for minutes; test_long_messages.py has a small herd")
@pytest.mark.largest_documents
def test_F02_messages_of_48_mb_from_a_herd(beside, db):
    noise = random.Random(2).randbytes(NEARLY_16_MIB)
    senders = 45

    def send(number):
        with MongoClient(beside.cluster.uri) as client:
            client.much.large.insert_many([{"_id": f"{number}/{part}", "text": noise} for part in range(3)])

    with beside.bystander(f"{senders} messages of 48 MB at once"):
        at_once(senders, send)
    assert db.large.estimated_document_count() == 3 * senders


@pytest.mark.largest_documents
def test_F02_the_largest_documents(beside, db):
    count = size(4, 16)
    for n in range(count):
        db.large.insert_one({"_id": n, "n": n, "text": bytes([n]) * NEARLY_16_MIB})
        db.small.insert_one({"_id": n})
    with beside.bystander("documents of 16 MiB replaced and changed"):
        for turn in range(size(3, 20)):
            db.large.replace_one({"_id": 0}, {"n": 0, "text": b"x" * NEARLY_16_MIB})
            assert db.large.update_one({"_id": 1}, {"$set": {"turn": turn}}).modified_count == 1
    with beside.bystander("documents of 16 MiB sorted and joined"):
        assert next(db.large.find({}, {"n": 1}).sort([("text", -1), ("_id", 1)]))["n"] == 0
        joined = db.small.aggregate([
            {"$lookup": {"from": "large", "localField": "_id", "foreignField": "n", "as": "same"}},
            {"$project": {"count": {"$size": "$same"}}}])
        assert [document["count"] for document in joined] == [1] * count


@pytest.mark.long
@pytest.mark.largest_documents
def test_F02_the_largest_documents_with_their_images_for_a_stream(beside, db):
    first, second = (random.Random(seed).randbytes(NEARLY_16_MIB) for seed in (1, 2))
    db.create_collection("large", changeStreamPreAndPostImages={"enabled": True})
    kinds = [{"$project": {"operationType": 1}}]
    with db.large.watch(kinds) as stream:
        with beside.bystander("documents of 16 MiB with their images"):
            db.large.insert_one({"_id": 1, "text": first})
            db.large.replace_one({"_id": 1}, {"text": second})
            db.large.update_one({"_id": 1}, {"$set": {"n": 1}})
            # Its description would be the fourth copy in one log entry.
            with pytest.raises(OperationFailure, match="once compressed") as refused:
                db.large.update_one({"_id": 1}, {"$set": {"text": first}})
            assert refused.value.code == 10334
            assert db.large.find_one_and_delete({"_id": 1}) == {"_id": 1, "text": second, "n": 1}
        assert [next(stream)["operationType"] for _ in range(4)] == ["insert", "replace", "update", "delete"]


@pytest.mark.largest_documents
def test_F02_documents_that_are_all_id(beside, db):
    db.command("create", "large", placement="spread")
    numbers = list(range(size(200_000, 1_100_000)))
    ids = [{"values": numbers}, "a" * size(2 * MIB, 15_000_000)]
    with beside.bystander("_ids of megabytes"):
        db.large.insert_many([{"_id": {"n": n, "values": numbers[:50_000]}} for n in range(size(6, 40))], ordered=False)
        for long in ids:
            db.large.insert_one({"_id": long})
            assert db.large.update_one({"_id": long}, {"$set": {"v": 1}}).modified_count == 1
            assert db.large.find_one({"_id": long}, {"_id": 0}) == {"v": 1}
            assert db.large.delete_one({"_id": long}).deleted_count == 1
    assert db.large.count_documents({}) == size(6, 40)


@pytest.mark.largest_documents
def test_F02_documents_of_very_many_fields_and_elements(beside, db):
    count = size(200_000, 1_000_000)
    wide = {f"f{n}": 1 for n in range(count)}
    db.command("create", "wide", placement="spread")
    db.lists.insert_one({"values": list(range(count))})
    with beside.bystander(f"documents of {count} fields and elements"):
        db.command("insert", "wide", documents=[wide])
        db.wide.aggregate([{"$merge": "merged"}])
        sliced = db.lists.find_one_and_update({}, {"$inc": {"v": 1}}, {"values": {"$slice": count - 1}})
        with pytest.raises(OperationFailure, match="does not correspond to an existing index"):
            db.command("find", "wide", hint=wide)
    assert len(sliced["values"]) == count - 1
    assert db.merged.count_documents({f"f{count - 1}": 1}) == 1


def test_F04_a_document_with_a_long_indexed_array(beside, db):
    count = size(100_000, 400_000)
    db.lists.create_index("values")
    with beside.bystander(f"a document with {count} indexed values"):
        db.lists.insert_one({"_id": 1, "values": list(range(count))})
        at_once(4, lambda n: db.lists.update_one({"_id": 1}, {"$push": {"values": -1 - n}}))
        db.lists.create_index([("values", -1)])
        for index in ("values_1", "values_-1"):
            for value in (-4, -1, count - 1):
                assert db.lists.count_documents({"values": value}, hint=index) == 1
        assert db.lists.delete_one({"_id": 1}).deleted_count == 1
    assert db.command("validate", "lists")["valid"]


@pytest.mark.long
def test_F04_long_arrays_that_fight_over_one_value_of_a_unique_index(beside, db):
    count = size(100_000, 1_000_000)
    db.lists.create_index("values", unique=True)
    refused = []

    def insert(n):
        try:
            db.lists.insert_one({"_id": n, "values": [*range(n * count, (n + 1) * count), "shared"]})
        except DuplicateKeyError as error:
            refused.append(error.details["keyValue"])

    with beside.bystander(f"three documents with {count} unique values"):
        at_once(3, insert)
        db.lists.create_index([("values", -1)], unique=True)
    assert refused == [{"values": "shared"}] * 2
    assert db.command("validate", "lists")["valid"]


@pytest.mark.long
@pytest.mark.parametrize("unique", [False, True])
def test_F04_a_long_indexed_array_in_a_transaction(beside, db, unique):
    count = 99_000 if unique else size(200_000, 1_000_000)
    db.lists.create_index("values", unique=unique)
    with (
        beside.bystander(f"a transaction with {count} indexed values"),
        beside.client.start_session() as session,
        session.start_transaction(),
    ):
        db.lists.insert_one({"_id": 1, "values": list(range(count))}, session=session)
        assert db.lists.count_documents({"values": count - 1}, session=session) == 1
        assert db.lists.count_documents({"values": count - 1}) == 0
    assert db.lists.count_documents({"values": count - 1}) == 1
    assert db.command("validate", "lists")["valid"]


def test_F04_a_long_indexed_array_is_pushed_out_of_a_capped_collection(beside, db):
    count = size(200_000, 1_000_000)
    db.create_collection("lists", capped=True, size=32 * MIB, max=1).create_index("values")
    db.lists.insert_one({"_id": 1, "values": list(range(count))})
    with db.lists.watch() as stream:
        with beside.bystander(f"{count} indexed values leave a capped collection"):
            db.lists.insert_one({"_id": 2})
        assert [next(stream)["operationType"] for _ in range(2)] == ["insert", "delete"]
    assert db.lists.distinct("_id") == [2]
    assert db.command("validate", "lists")["valid"]


@pytest.mark.long
@pytest.mark.largest_documents
def test_F04_a_capped_collection_sheds_more_index_entries_than_one_write_may_have(db):
    db.create_collection("lists", capped=True, size=32 * MIB).create_index([("text", 1), ("values", 1)])
    # 20 MB of entries each.
    for number in range(14):
        db.lists.insert_one({"_id": number, "text": "a" * 4_000, "values": list(range(5_000))})
    db.command("collMod", "lists", cappedMax=1)
    for number in range(14, 28):
        db.lists.insert_one({"_id": number})
    assert db.lists.distinct("_id") == [27]
    assert db.command("validate", "lists")["valid"]


@pytest.mark.long
def test_F04_long_lists_and_costly_filters_where_no_group_looks_at_them(beside, db):
    count = size(40_000, 400_000)
    sessions = [{"id": Binary(number.to_bytes(16), 4)} for number in range(count)]
    names = {"name": {"$in": ["much", "spread", *map(str, range(2 * count))]}}
    # Millions of additions for the one document that gets so far.
    inner = {"$sum": {"$range": [0, {"$add": ["$$this", {"$strLenCP": "$name"}]}]}}
    costly = {"name": "spread", "$expr": {"$sum": {"$map": {"input": {"$range": [0, 3_000]}, "in": inner}}}}
    db.create_collection("spread", placement="spread")
    admin = beside.client.admin
    with beside.bystander("long lists in commands of the router"):
        for command in ("refreshSessions", "endSessions"):
            admin.command(command, sessions)
        unknown = db.command("killCursors", "spread", cursors=[Int64(n + 1) for n in range(count)])["cursorsNotFound"]
        assert len(unknown) == count
        for wanted in (names, costly):
            assert db.list_collection_names(filter=wanted) == ["spread"]
        assert admin.command("listDatabases", filter=names, nameOnly=True)["databases"] == [{"name": "much"}]
        assert admin.command("currentOp", **names)["inprog"] == []
        assert beside.client.config.databases.find_one(names) is None
        assert db.absent.find_one(names) is None
        assert db.absent.delete_many(names).deleted_count == 0
        assert db.spread.update_one(names, {"$set": {"v": 1}}, upsert=True).did_upsert
        assert db.spread.find({"_id": {"$in": list(range(30_000))}}).explain()["executionStats"]["nReturned"] == 0


@pytest.mark.long
def test_F09_distinct_gives_as_many_numbers_as_fit_into_an_answer(db):
    db.lists.insert_many({"values": list(range(first, first + 1_000))} for first in range(0, 750_000, 1_000))
    assert len(db.lists.distinct("values")) == 750_000


@pytest.mark.long
def test_F04_index_entries_of_hundreds_of_megabytes_are_refused(beside, db):
    """They compress so well that a log entry could carry them, and no replica would unpack it."""
    document = {"text": "a" * 200_000, "values": list(range(2_000))}
    pattern = [("text", 1), ("values", 1)]
    db.indexed.create_index(pattern)
    db.plain.insert_one(document)
    with beside.bystander("index entries of 400 MB"):
        for write in (lambda: db.indexed.insert_one(document), lambda: db.plain.create_index(pattern)):
            with pytest.raises(OperationFailure, match="text_1_values_1") as refused:
                write()
            assert refused.value.code == 10334
    assert db.indexed.count_documents({}) == 0
    assert list(db.plain.index_information()) == ["_id_"]


def test_F03_one_statement_for_many_documents(beside, db):
    count = size(20_000, 1_000_000)
    db.documents.create_indexes([IndexModel(name) for name in "abcdv"])
    fill(db.documents, count, a=1, b=2, c="three", d=4)
    with beside.bystander(f"update_many of {count}"):
        assert db.documents.update_many({}, {"$inc": {"v": 1}}).modified_count == count
    with beside.bystander(f"$merge and $out of {count}"):
        db.documents.aggregate([{"$merge": "merged"}])
        db.documents.aggregate([{"$out": "out"}])
    assert db.merged.count_documents({"v": 1}) == db.out.count_documents({"v": 1}) == count
    with beside.bystander(f"delete_many of {count}"):
        assert db.documents.delete_many({}).deleted_count == count


@pytest.mark.parametrize("length", [50, 100_000])
def test_F03_one_statement_in_all_groups_beside_a_client_of_one_node(beside, db, length):
    count = size(10, 100) * 1_000_000 // (length + 200)
    db.command("create", "documents", placement="spread")
    noise = random.Random(1)
    db.documents.insert_many({"_id": n, "bytes": noise.randbytes(length)} for n in range(count))
    with beside.bystander(f"update_many of {count} documents of {length} bytes, spread", is_distant=True):
        assert db.documents.update_many({}, {"$inc": {"v": 1}}).modified_count == count
    assert db.documents.count_documents({"v": 1}) == count


def test_F04_long_lists(beside, db):
    count = size(20_000, 100_000)
    fill(db.documents, count)
    db.lists.insert_one({"_id": 1, "values": [{"n": n % 2} for n in range(20_000)]})
    with beside.bystander("$in of 100,000 values and of 1,000,000"):
        for length in (100_000, 1_000_000):
            assert len(list(db.documents.find({"_id": {"$in": list(range(length))}}, {"_id": 1}))) == count
        with db.documents.find({"_id": {"$in": list(range(length))}}, batch_size=2) as closed_early:
            assert next(closed_early)["_id"] == 0
    with beside.bystander("$or of 1,000 branches"):
        branches = [{"n": n, "v": 0} for n in range(1_000)]
        assert db.documents.count_documents({"$or": branches}) == 1_000
    with beside.bystander("10,000 hits of arrayFilters"):
        db.lists.update_one({}, {"$set": {"values.$[odd].seen": True}}, array_filters=[{"odd.n": 1}])
    assert sum("seen" in value for value in db.lists.find_one()["values"]) == 10_000


@pytest.mark.parametrize("field", ["_id", "n"])
def test_F04_each_kind_of_query_takes_a_list_of_megabytes_to_all_groups(db, field):
    spread = db.create_collection("spread", placement="spread")
    fill(spread, 100)
    even = list(range(0, 100, 2))
    wanted = {field: {"$in": [*even, *(f"{n:01000}" for n in range(2_000))]}}
    assert db.command("count", "spread", query=wanted)["n"] == spread.count_documents(wanted) == len(even)
    assert sorted(spread.distinct("n", wanted)) == even
    assert [document["n"] for document in spread.find(wanted).sort("n").limit(30)] == even[:30]
    assert spread.find_one_and_delete(wanted, sort=[("n", -1)])["n"] == even[-1]


def test_F04_long_lists_from_many_clients(beside, db):
    clients, values = size(4, 24), list(range(size(50_000, 500_000)))
    spread = db.create_collection("spread", placement="spread")
    spread.create_index("n")
    fill(spread, 2_000)

    def ask(_):
        assert spread.count_documents({"n": {"$in": values}}) == 2_000

    with beside.bystander(f"{clients} clients with $in of {len(values)} values over all groups"):
        at_once(clients, ask)


@pytest.mark.long
def test_F05_many_names(beside, db):
    count, databases = size(1_200, 10_000), size(20, 1_000)
    with beside.bystander(f"{count} collections and {databases} databases"):
        for number in range(count):
            db[f"collection{number}"].insert_one({})
        for number in range(databases):
            beside.client[f"much{number}"].stones.insert_one({})
        assert len(db.list_collection_names()) == count
        assert db.command("dbStats")["objects"] == count
        assert sum(name.startswith("much") for name in beside.client.list_database_names()) == databases + 1
        for number in range(databases):
            beside.client.drop_database(f"much{number}")
        beside.client.drop_database("much")
    assert db.list_collection_names() == []


@pytest.mark.long
def test_F05_many_collections_with_schemas(beside, db):
    """Together they are more than a sort may hold in memory."""
    count, fields = size(60, 4_000), size(400, 200)
    described = {"bsonType": "string", "description": "x" * size(5_000, 50)}
    schema = RawBSONDocument(encode({"$jsonSchema": {"properties": {f"f{n}": described for n in range(fields)}}}))
    with beside.bystander(f"{count} collections with schemas of {len(schema.raw) // 1_000} KB"):
        for number in range(count):
            db.command("create", f"collection{number}", validator=schema)
        assert len(db.list_collection_names()) == count
        assert "much" in beside.client.list_database_names()
        assert sum(len(each["options"]["validator"]["$jsonSchema"]["properties"])
                   for each in db.list_collections()) == count * fields
        beside.client.drop_database("much")
    assert db.list_collection_names() == []


@pytest.mark.long
@pytest.mark.largest_documents
def test_F04_a_validator_that_fills_a_document(beside, db):
    count = size(300_000, 1_200_000)
    first, second = (RawBSONDocument(encode({"n": {"$nin": list(range(n, n + count))}})) for n in (0, 1))
    with beside.bystander(f"a validator of {len(first.raw) // 1_000_000} MB is made, changed, spread and dropped"):
        db.command("create", "documents", validator=first)
        at_once(20, lambda n: db.documents.insert_one({"n": -1 - n}))
        db.command("collMod", "documents", validator=second)
        beside.client.admin.command("shardCollection", "much.documents", key={"_id": "hashed"})
        db.documents.insert_one({"n": 0})
        with pytest.raises(OperationFailure, match="failed validation"):
            db.documents.insert_one({"n": count})
        assert db.documents.count_documents({}) == 21
        beside.client.drop_database("much")


def test_F05_many_indexes(beside, db):
    count = size(4_000, 20_000)
    db.documents.create_indexes([IndexModel(f"f{number}") for number in range(63)])
    documents = [{f"f{number}": n * number for number in range(63)} for n in range(count)]
    with beside.bystander(f"{count} documents into 64 indexes"):
        db.documents.insert_many(documents)
    assert db.documents.count_documents({"f1": {"$gte": 0}}) == count
    with beside.bystander(f"half of {count} documents out of 64 indexes, which are dropped"):
        assert db.documents.delete_many({"f1": {"$lt": count // 2}}).deleted_count == count // 2
        db.documents.drop_indexes()


def test_F06_changes_of_schema(beside, db):
    count = size(50_000, 10_000_000)
    fill(db.documents, count, text="x" * 100)
    fill(db.others, 1_000)

    def meanwhile(_):
        db.command("collMod", "others", validator={"n": {"$gte": 0}})
        db.others.rename("renamed")
        assert db.command("validate", "renamed")["valid"]

    with beside.bystander(f"an index of {count} documents"):
        at_once(2, lambda number: db.documents.create_index("n") if number else meanwhile(number))
    assert db.documents.find({"n": {"$lt": 10}}).hint("n_1").to_list() == db.documents.find({"_id": {"$lt": 10}}).to_list()
    with beside.bystander(f"validate and drop of {count} documents"):
        assert db.command("validate", "documents")["valid"]
        db.documents.drop()


def table_bytes(beside):
    """Of all nodes, with the tables that have no name any more and are still open."""
    named = pathlib.Path(beside.cluster.directory).glob("node-*/data/**/*.sst")
    sizes = {}
    for path in itertools.chain(named, *(process.glob("fd/*") for process in beside.processes())):
        with contextlib.suppress(FileNotFoundError):
            if ".sst" in path.resolve().name:
                status = path.stat()
                sizes[status.st_ino] = status.st_size
    return sum(sizes.values())


@pytest.mark.parametrize("kept", [0, 10])
def test_F06_changes_of_schema_after_a_purge(beside, db, kept):
    count = size(20_000, 3_000_000)
    fill(db.documents, count + kept)
    assert db.documents.delete_many({"_id": {"$lt": count}}).deleted_count == count
    with beside.bystander(f"an index and a validator for {kept} documents behind {count} deleted ones"):
        db.documents.create_index("n", unique=True)
        db.command("collMod", "documents", validator={"v": 0})
    assert db.documents.count_documents({"n": {"$gte": 0}}, hint="n_1") == kept
    assert db.documents.estimated_document_count() == kept


@pytest.mark.skipif(not FULL, reason="waits for minutes; test_disks.py has a small drop")
def test_F06_a_dropped_collection_gives_its_room_back(beside, db):
    count, noise = 20_000, random.Random(6).randbytes(100_000)
    fill(db.create_collection("documents", placement="single"), count, text=noise)
    for address in beside.cluster.addresses:
        raw_command(address, {"fsync": 1, "$db": "admin"}, seconds=120)
    goal = table_bytes(beside) - 0.9 * beside.cluster.size * count * len(noise)
    with beside.bystander(f"{count * len(noise) // MIB} MiB of a dropped collection are freed"):
        db.documents.drop()
        deadline = time.monotonic() + 300
        while (left := table_bytes(beside)) > goal:
            in_time(time.monotonic() < deadline, f"{left // MIB} MiB of tables are left")
            time.sleep(0.5)


def ask_without_reading(address, command, buffer=None):
    """A connection on which a question was sent; the kernel takes so many bytes of the answer before somebody reads."""
    sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "scripts/lib"))
    from faults.wire import Connection

    connection = Connection(address, 20.0)
    if buffer:
        connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, buffer)
    connection.send(command, "much")
    return connection


@pytest.mark.long
@pytest.mark.largest_documents
def test_F07_clients_that_hardly_read(beside, db):
    db.large.insert_many([{"_id": n, "text": bytes(NEARLY_16_MIB)} for n in range(3)])
    fill(db.documents, 10_000)
    question = {"find": "large", "filter": {"_id": 1}, "limit": 1, "singleBatch": True}
    addresses = itertools.cycle(beside.cluster.addresses)
    with beside.bystander("clients that hardly read, and cursors that nobody closes"), contextlib.ExitStack() as stack:
        slow = [ask_without_reading(next(addresses), question, 4096) for _ in range(size(10, 500))]
        for connection in slow:
            stack.callback(connection.close)
        cursors = [db.documents.find({}, batch_size=2) for _ in range(size(200, 10_000))]
        assert all(next(cursor)["_id"] == 0 for cursor in cursors)
        for _ in range(size(4, 60)):
            time.sleep(1)
            # Half of them read a byte a second, of what there is.
            for connection in select.select(slow[::2], [], [], 0)[0]:
                assert len(connection.socket.recv(1)) == 1


def test_F08_a_thundering_herd(beside, db):
    count = size(1_000, 5_000)
    db.documents.insert_one({"_id": 1})
    if FULL:
        beside.cluster.run("down")
        beside.cluster.run("up")
        beside.is_settled = False
    # The kernel would hold a loop for tens of milliseconds whenever it has to enlarge the table of descriptors.
    for process in beside.processes():
        assert int((process / "status").read_text().split("FDSize:")[1].split()[0]) >= count
    addresses = itertools.cycle(beside.cluster.addresses)
    with beside.bystander(f"{count} connections at once"), contextlib.ExitStack() as stack:
        herd = [ask_without_reading(next(addresses), {"hello": 1}) for _ in range(count)]
        for connection in herd:
            stack.callback(connection.close)
        deadline = time.monotonic() + 30
        with timeout_is_a_bound("the herd was not served within 30 s"):
            assert all(connection.receive(deadline)["ok"] == 1 for connection in herd)
            for connection in herd:
                connection.send({"find": "documents", "filter": {"_id": 1}}, "much")
            for connection in herd:
                assert len(successful(connection.receive(deadline))["cursor"]["firstBatch"]) == 1


SCAN = {"filter": {"text": {"$regex": "y"}}}
# Each is too short to be cut, and spends its time in another part of a node.
SMALL_REQUESTS = {
    "scans": {"find": "documents", **SCAN},
    "pages of all groups": {"find": "spread", **SCAN, "sort": {"n": 1}, "limit": 5},
    "updates": {"update": "documents", "updates": [{"q": {"text": "y"}, "u": {"$set": {"v": 1}}}]},
    "pushes": {"findAndModify": "lists", "query": {"_id": 1}, "update": {"$push": {"values": 1}}, "fields": {"_id": 1}},
    "sums": {
        "aggregate": 1, "cursor": {},
        "pipeline": [{"$documents": [{}]}, {"$project": {"sum": {"$sum": {"$range": [0, 5_000]}}}}],
    },
}


def successful(reply):
    """The reply to a bare connection; an error is raised as a driver would, with its code and its words."""
    if reply["ok"] != 1:
        raise OperationFailure(reply["errmsg"], reply["code"], reply)
    return reply


@contextlib.contextmanager
def herd_of(count, cluster):
    with contextlib.ExitStack() as stack:
        herd = [BareConnection(cluster.base + number % cluster.size, "much") for number in range(count)]
        for connection in herd:
            stack.callback(connection.socket.close)
            # With Python's own timeout a socket would not wait for all of an answer.
            connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", 150, 0))
        yield herd


@pytest.mark.long
@pytest.mark.parametrize(
    "kind, connections", [("updates", 3), ("sums", 3), *((kind, 600) for kind in SMALL_REQUESTS if kind != "updates")])
def test_F08_small_requests_that_come_all_at_once(beside, db, kind, connections):
    each = size(600, 6_000) // connections
    for collection in (db.documents, db.create_collection("spread", placement="spread")):
        fill(collection, 1_500, text="x" * 50)
    db.lists.insert_one({"_id": 1, "values": list(range(5_000))})
    what = f"{each} {kind} on each of {connections} connections"
    with herd_of(connections, beside.cluster) as herd, beside.bystander(what):
        for connection in herd:
            connection.socket.sendall(connection.message(SMALL_REQUESTS[kind]) * each)
        for connection in herd:
            for _ in range(each):
                successful(decode(connection.receive()))


def test_F08_one_write_wakes_a_herd_of_tailable_cursors(beside, db):
    db.create_collection("log", capped=True, size=MIB).insert_one({"text": "y"})
    with herd_of(600, beside.cluster) as herd:
        for connection in herd:
            cursor = connection.ask({"find": "log", **SCAN, "tailable": True, "awaitData": True})["cursor"]["id"]
            more = {"getMore": Int64(cursor), "collection": "log", "maxTimeMS": 120_000}
            connection.socket.sendall(connection.message(more))
        with beside.bystander("600 tailable cursors that wake"):
            db.log.insert_many([{"text": "x" * 50} for _ in range(1_500)] + [{"_id": "last", "text": "y"}])
            for connection in herd:
                cursor = successful(decode(connection.receive()))["cursor"]
                assert cursor["nextBatch"] == [{"_id": "last", "text": "y"}]


def test_F09_small_batches_that_nobody_asks_for_one_by_one(beside, db):
    count, exhaust_allowed, more_to_come = size(8_000, 100_000), 1 << 16, 2
    numbers = [{"$documents": [{"n": {"$range": [0, count]}}]}, {"$unwind": "$n"}]
    with herd_of(1, beside.cluster) as (connection,), beside.bystander(f"{count} batches of an exhaust cursor"):
        cursor = connection.ask({"aggregate": 1, "pipeline": numbers, "cursor": {"batchSize": 0}})["cursor"]["id"]
        more = connection.message({"getMore": Int64(cursor), "collection": "$cmd.aggregate", "batchSize": 1})
        flags = 0
        with connection.socket.makefile("rb") as answers:
            for number in range(count):
                if not flags & more_to_come:
                    connection.socket.sendall(more[:16] + struct.pack("<I", exhaust_allowed) + more[20:])
                length, flags = struct.unpack("<i12xIx", answers.read(21))
                assert decode(answers.read(length - 21))["cursor"]["nextBatch"] == [{"n": number}]


def test_F09_large_answers(beside, db):
    count = 4_000
    fill(db.documents, count, text="x" * 10_000)
    with beside.bystander("everything with the largest batch"):
        for _ in range(size(3, 20)):
            assert len(list(db.documents.find({}, batch_size=2**31 - 1))) == count
    with beside.bystander("$group that pushes all"):
        grouped = db.documents.aggregate([{"$limit": 1_500}, {"$group": {"_id": None, "all": {"$push": "$$ROOT"}}}])
        assert len(next(grouped)["all"]) == 1_500


def test_F09_a_document_above_16_mib_is_refused(beside, db):
    fill(db.documents, 2_000, text="x" * 10_000)
    with pytest.raises(OperationFailure) as refused:
        next(db.documents.aggregate([{"$group": {"_id": None, "all": {"$push": "$$ROOT"}}}]))
    assert refused.value.code == 10334  # BSONObjectTooLarge


@pytest.mark.largest_documents
def test_F09_many_clients_that_ask_for_16_mib_each(beside, db):
    db.large.insert_one({"_id": 1, "text": bytes(NEARLY_16_MIB)})
    question = {"find": "large", "filter": {"_id": 1}, "limit": 1, "singleBatch": True}
    addresses = itertools.cycle(beside.cluster.addresses)
    with beside.bystander("many clients that ask for 16 MiB each"), contextlib.ExitStack() as stack:
        waiting = [ask_without_reading(next(addresses), question) for _ in range(size(12, 150))]
        left = dict.fromkeys(waiting, 0)
        for connection in waiting:
            stack.callback(connection.close)
        deadline = time.monotonic() + 60
        # Each as its answer comes: a node need not have all of them in memory at a time.
        while left:
            in_time(time.monotonic() < deadline, f"{len(left)} have no whole answer")
            for connection in select.select(list(left), [], [], 1)[0]:
                if left[connection] == 0:
                    left[connection] = int.from_bytes(connection.socket.recv(4, socket.MSG_PEEK), "little")
                    assert left[connection] > NEARLY_16_MIB, f"not the document: {connection.receive(deadline)}"
                left[connection] -= len(connection.socket.recv(min(MIB, left[connection])))
                if left[connection] == 0:
                    del left[connection]


def test_F10_a_counter_that_all_increment(beside, db):
    clients, turns = size(150, 500), size(10, 50)
    with MongoClient(beside.cluster.uri, maxPoolSize=None) as client:
        counters = client.much.counters
        counters.insert_one({"_id": 1, "n": 0})
        with beside.bystander(f"{clients} clients that increment one counter"):
            at_once(clients, lambda _: [counters.update_one({"_id": 1}, {"$inc": {"n": 1}}) for _ in range(turns)])
        assert counters.find_one()["n"] == clients * turns


@pytest.mark.long
@pytest.mark.largest_documents
def test_F10_an_array_of_8_mb_to_which_all_append(beside, db):
    clients, turns = 16, size(2, 20)
    db.lists.insert_one({"_id": 1, "values": ["y" * 1_000] * 8_000})
    with beside.bystander(f"{clients} clients that append to one array of 8 MB"):
        at_once(clients, lambda _: [
            db.lists.update_one({"_id": 1}, {"$push": {"values": "z" * 1_000}}) for _ in range(turns)])
    assert len(db.lists.find_one()["values"]) == 8_000 + clients * turns


def test_F10_a_counter_that_no_index_finds(beside, db):
    count, clients, turns = size(30_000, 1_000_000), 8, 5
    fill(db.documents, count)
    with beside.bystander(f"{clients} clients that look for one counter among {count} documents"):
        at_once(clients, lambda _: [
            db.documents.update_one({"n": count - 1}, {"$inc": {"v": 1}}) for _ in range(turns)])
    assert db.documents.find_one({"_id": count - 1})["v"] == clients * turns


def test_F11_writes_that_no_index_helps_beside_a_load(beside, db):
    count, is_over = size(100_000, 2_500_000), threading.Event()
    documents = db.documents
    fill(documents, count)

    def load():
        while not is_over.is_set():
            documents.insert_many([{} for _ in range(3_000)])

    with beside.bystander(f"writes that search {count} documents during a load"), ThreadPoolExecutor(1) as pool:
        loading = pool.submit(load)
        try:
            at_once(3, lambda _: documents.update_one({"n": -1}, {"$inc": {"v": 1}}, upsert=True))
            assert documents.delete_one({"n": count - 1}).deleted_count == 1
            assert documents.find_one_and_delete({"v": 0}, sort=[("n", -1)])["n"] == count - 2
        finally:
            is_over.set()
        loading.result()
    assert [document["v"] for document in documents.find({"n": -1})] == [3]


def test_F11_heavy_questions(beside, db):
    count, seconds = size(30_000, 1_000_000), size(6, 60)
    fill(db.documents, count, text="x" * 100)
    questions = [
        lambda: db.documents.count_documents({"text": {"$regex": "y$"}}),
        lambda: list(db.documents.find({}).sort([("v", 1), ("n", -1)]).limit(10)),
        lambda: list(db.documents.aggregate([{"$group": {"_id": {"$mod": ["$n", 1_000]}, "sum": {"$sum": "$n"}}}])),
        lambda: list(db.documents.aggregate([
            {"$limit": 100}, {"$lookup": {"from": "documents", "localField": "n", "foreignField": "n", "as": "same"}}])),
    ]

    def ask(number):
        while time.monotonic() < deadline:
            questions[number % len(questions)]()

    with beside.bystander("eight heavy questions at a time"):
        deadline = time.monotonic() + seconds
        at_once(8, ask)


@pytest.mark.long
@pytest.mark.parametrize("place", ["group", "router"])
def test_F11_more_endless_queries_than_threads_keep_no_bulk_waiting(beside, db, place):
    db.documents.insert_one({"n": 10_000})
    endless = "$$value"
    for _ in range(3):
        endless = {"$reduce": {"input": {"$range": [0, "$n"]}, "initialValue": 0, "in": endless}}
    # Forty of them are more than the groups of a node parse at a time.
    long_filter = {"text": {"$ne": "y" * 700_000}}
    question = {"find": "documents", "filter": {"$expr": endless, **long_filter}}
    if place == "router":
        pipeline = [{"$documents": [{"n": 10_000}]}, {"$project": {"n": endless}}]
        question = {"aggregate": 1, "pipeline": pipeline, "cursor": {}}
    home = int(beside.client.config.databases.find_one({"_id": "much"})["primary"][1:])
    leader = beside.cluster.wait_for_leaders()[home]
    bulk = beside.cluster.node(leader).much.bulk
    with contextlib.ExitStack() as stack:
        address = beside.cluster.addresses[leader - 1]
        askers = [ask_without_reading(address, {**question, "maxTimeMS": 30_000}) for _ in range(40)]
        for asker in askers:
            stack.callback(asker.close)
        # They are tried on the threads for short queries first.
        time.sleep(4)
        bulk.insert_many([{"_id": n, "text": "x" * 400} for n in range(5_000)])
        assert bulk.bulk_write([UpdateOne({"_id": n}, {"$set": {"v": 1}}) for n in range(1_200)]).matched_count == 1_200
        assert len(bulk.find().to_list()) == 5_000
        assert bulk.update_many({}, {"$set": {"v": 2}}).modified_count == 5_000
        if place == "group":
            assert bulk.find_one_and_update(long_filter, {"$set": {"w": 1}}, sort={"v": 1})["v"] == 2
        assert bulk.delete_many({"v": 2}).deleted_count == 5_000
        if place == "group":
            # The router parses a filter of this length on another thread.
            assert bulk.database.list_collection_names(filter={"name": {"$in": ["bulk"] * 10_000}}) == ["bulk"]
        in_time(not select.select(askers, [], [], 0)[0], "the bulk has waited for the end of a query")


@pytest.mark.long
def test_F12_the_day_after_a_bulk_load(beside, db):
    count = size(25_000, 5_000_000)
    fill(db.documents, count, text="x" * 500)

    def work(number):
        if number == 0:
            beside.client.admin.command("shardCollection", "much.documents", key={"_id": "hashed"})
        elif number == 1:
            db.documents.create_index("n")
        else:
            assert db.documents.update_many({}, {"$inc": {"v": 1}}).modified_count == count
        print(f"{('spread', 'indexed', 'changed')[number]} after {time.monotonic() - began:.0f} s")

    with beside.bystander(f"spreading, an index and a change of {count} documents"):
        began = time.monotonic()
        at_once(3, work)
    assert db.documents.count_documents({"v": 1}) == count
    assert db.documents.count_documents({"n": {"$gte": 0}}) == count


@pytest.mark.long
@pytest.mark.parametrize("length", [20_000, 900_000, pytest.param(NEARLY_16_MIB, marks=pytest.mark.largest_documents)])
def test_F12_long_documents_are_spread_beside_a_reader(beside, db, length):
    """Reads in one group of each node make the copy pause. In the other groups it has to go on by itself."""
    megabytes = size(32, 120)
    count = megabytes * 1_000_000 // length
    db.command("create", "documents", placement="single")
    db.documents.insert_many({"_id": n, "bytes": random.Random(n).randbytes(length)} for n in range(count))
    read = itertools.cycle(beside.pick_for_each_node())
    with beside.bystander(f"spreading {count} documents of {length} bytes"), ThreadPoolExecutor(1) as pool:
        began = time.monotonic()
        spreading = pool.submit(beside.client.admin.command, "shardCollection", "much.documents", key={"_id": "hashed"})
        while not spreading.done():
            beside.client[next(read)].stones.find_one({"_id": 0})
            time.sleep(0.003)
        spreading.result()
        seconds = time.monotonic() - began
    in_time(seconds < megabytes / 2, f"{megabytes} MB took {seconds:.0f} s")
    found = db.documents.find().sort("_id")
    assert [each["bytes"] == random.Random(n).randbytes(length) for n, each in enumerate(found)] == [True] * count


def test_a_query_over_several_groups_does_not_wait_for_a_heartbeat_after_a_write(db):
    db.command("create", "documents", placement="spread")
    db.documents.create_index("n")
    fill(db.documents, 1_000)

    def query(after_write, n):
        if after_write:
            db.documents.update_one({"_id": n}, {"$inc": {"v": 1}})
        began = time.perf_counter()
        found = db.documents.find({"n": {"$gte": n}}).sort("n").limit(5).to_list()
        took = time.perf_counter() - began
        assert found[0]["v"] == after_write
        return took

    quiet, written = (statistics.median(query(after_write, n) for n in range(300)) for after_write in (False, True))
    print(f"a query over six groups: {quiet * 1e3:.2f} ms, after a write {written * 1e3:.2f} ms")
    in_time(written - quiet < (0.001 if STRICT else 0.010), f"{(written - quiet) * 1e3:.1f} ms more after a write")


@pytest.mark.long
def test_F04_changes_of_a_long_unique_array_happen_once_though_leaders_are_killed(beside, db):
    """Most of their time goes to other threads, which work out, check, pack and unpack the entries."""
    count, done, is_over = 60_000, [], threading.Event()
    db.lists.create_index("values", unique=True)
    db.lists.insert_one({"_id": 1, "turns": 0})
    home = int(beside.client.config.databases.find_one({"_id": "much"})["primary"][1:])
    beside.is_settled = False

    def change():
        while not is_over.is_set():
            values = list(range(len(done) * count, (len(done) + 1) * count))
            db.lists.update_one({"_id": 1}, {"$set": {"values": values}, "$inc": {"turns": 1}})
            done.append(values[0])

    for delay in (0.1, 0.5):
        victim = beside.cluster.wait_for_leaders()[home]
        is_over.clear()
        with ThreadPoolExecutor(1) as pool:
            changes = pool.submit(change)
            time.sleep(delay)
            try:
                beside.cluster.run("kill", victim)
            finally:
                is_over.set()
            changes.result()
        beside.cluster.run("start", victim)
        beside.cluster.wait_for_leaders()
    assert db.lists.find_one({"values": done[-1]})["turns"] == len(done)
    assert db.command("validate", "lists")["valid"]


def test_F08_a_herd_is_answered_though_its_leader_is_killed_and_half_of_it_leaves(beside, db):
    fill(db.documents, 1_500, text="x" * 50)
    db.documents.insert_one({"_id": "last", "text": "y"})
    home = int(beside.client.config.databases.find_one({"_id": "much"})["primary"][1:])
    victim = beside.cluster.wait_for_leaders()[home]
    beside.is_settled = False
    with herd_of(600, beside.cluster) as herd:
        for connection in herd:
            connection.socket.sendall(connection.message(SMALL_REQUESTS["scans"]) * 4)
        for connection in herd[300:]:
            connection.socket.close()
        beside.cluster.run("kill", victim)
        try:
            for number, connection in enumerate(herd[:300]):
                for _ in range(4 if number % beside.cluster.size + 1 != victim else 0):
                    cursor = successful(decode(connection.receive()))["cursor"]
                    assert cursor["firstBatch"] == [{"_id": "last", "text": "y"}]
        finally:
            beside.cluster.run("start", victim)
            beside.cluster.wait_for_leaders()


@pytest.mark.largest_documents
def test_F02_large_documents_whose_leader_is_killed_arrive_whole(beside, db):
    documents = [{"_id": n, "text": random.Random(n).randbytes(5 * MIB)} for n in range(9)]
    db.create_collection("large")
    home = int(beside.client.config.databases.find_one({"_id": "much"})["primary"][1:])
    victim = beside.cluster.wait_for_leaders()[home]
    beside.is_settled = False
    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(db.large.insert_many, documents)
        # These small requests have the documents go in pieces.
        while db.large.estimated_document_count() < 2 and not done.done():
            time.sleep(0.01)
        beside.cluster.run("kill", victim)
        done.result()
    # The new leader has put the first ones together from their pieces.
    assert [db.large.find_one(n) == document for n, document in enumerate(documents)] == [True] * len(documents)
    beside.cluster.run("start", victim)
    beside.cluster.wait_for_leaders()


@pytest.mark.long
@pytest.mark.largest_documents
def test_F12_large_documents_are_spread_whole_though_a_node_is_killed(beside, db):
    documents = [{"_id": n, "text": random.Random(n).randbytes(5 * MIB)} for n in range(9)]
    db.create_collection("large", placement="single").insert_many(documents)
    home = int(beside.client.config.databases.find_one({"_id": "much"})["primary"][1:])
    survivor = beside.cluster.wait_for_leaders()[home]
    victim, client = survivor % 3 + 1, beside.cluster.node(survivor)
    read = itertools.cycle(beside.pick_for_each_node())
    beside.is_settled = False
    with ThreadPoolExecutor(1) as pool:
        spreading = pool.submit(client.admin.command, "shardCollection", "much.large", key={"_id": "hashed"})
        # These small requests have the copy go in pieces, and pause.
        end = time.monotonic() + 0.7
        while time.monotonic() < end:
            client[next(read)].stones.find_one({"_id": 0})
        was_under_way = not spreading.done()
        beside.cluster.run("kill", victim)
        try:
            spreading.result()
            assert [client.much.large.find_one(n) == each for n, each in enumerate(documents)] == [True] * 9
        finally:
            beside.cluster.run("start", victim)
            beside.cluster.wait_for_leaders()
    assert db.command("validate", "large")["valid"]
    in_time(was_under_way, "the copy was over before the kill")


def test_F01_a_long_insertion_whose_leader_is_killed_between_its_parts_happens_once(beside, db):
    documents = db.create_collection("documents", placement="spread")
    victim = beside.cluster.wait_for_leaders()[1]
    pid = int(beside.processes()[victim - 1].name)
    beside.is_settled = False
    with ThreadPoolExecutor(1) as pool:
        # A statement that is carried out twice fails as a duplicate.
        done = pool.submit(documents.insert_many, [{"_id": n} for n in range(100_000)], ordered=False)
        while (stored := documents.estimated_document_count()) < 10_000 and not done.done():
            time.sleep(0.002)
        # The script would take longer than the rest of the insertion.
        os.kill(pid, signal.SIGSTOP)
        beside.cluster.run("kill", victim)
        try:
            done.result()
        finally:
            beside.cluster.run("start", victim)
            beside.cluster.wait_for_leaders()
    assert documents.count_documents({"_id": {"$gte": 0}}) == 100_000
    in_time(stored < 100_000, "the insertion was over before the kill")


@pytest.mark.long
def test_F01_bulk_writes_that_share_entries_happen_once_though_their_leader_is_killed(beside, db):
    writers, count = 4, size(20_000, 50_000)
    fill(db.documents, count)
    home = int(beside.client.config.databases.find_one({"_id": "much"})["primary"][1:])
    victim = beside.cluster.wait_for_leaders()[home]
    beside.is_settled = False
    statements = [UpdateOne({"_id": n}, {"$inc": {"v": 1}}) for n in range(count)]
    # Shares gather only while nobody asks for little, and a pipeline does not count as that.
    time.sleep(0.6)
    with ThreadPoolExecutor(writers) as pool:
        writes = [pool.submit(db.documents.bulk_write, statements) for _ in range(writers)]
        while not db.documents.count_documents({"_id": 0, "v": {"$gt": 1}}) and not writes[0].done():
            time.sleep(0.01)
        beside.cluster.run("kill", victim)
        assert [write.result().matched_count for write in writes] == [count] * writers
    assert db.documents.distinct("v") == [writers]
    beside.cluster.run("start", victim)
    beside.cluster.wait_for_leaders()


@pytest.mark.long
def test_F01_a_bulk_write_whose_leader_is_killed_happens_once(beside, db):
    """The last one here: leaders change."""
    count = size(40_000, 100_000)
    fill(db.documents, count)
    home = int(beside.client.config.databases.find_one({"_id": "much"})["primary"][1:])
    victim = beside.cluster.wait_for_leaders()[home]
    beside.is_settled = False
    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(db.documents.bulk_write, [UpdateOne({"_id": n}, {"$inc": {"v": 1}}) for n in range(count)])
        while not db.documents.find_one({"v": 1}) and not done.done():
            time.sleep(0.01)
        beside.cluster.run("kill", victim)
        assert done.result().matched_count == count
    assert db.documents.distinct("v") == [1]
    beside.cluster.run("start", victim)
    beside.cluster.wait_for_leaders()
