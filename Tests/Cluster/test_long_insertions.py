"""A session remembers a long insertion in parts. That costs little, and a retry finds all of them."""

import os
import re
import urllib.request

import pytest
from bson import Binary, Int64
from conftest import raw_command

pytestmark = pytest.mark.sharded

# Three parts, and a statement of the fourth.
COUNT = 15_001


def numbered(command):
    return {**command, "lsid": {"id": Binary(os.urandom(16), 4)}, "txnNumber": Int64(1)}


def insert(name, ids, ordered=False):
    return numbered({"insert": name, "documents": [{"_id": n} for n in ids], "ordered": ordered, "$db": "long"})


def bulk_write(name, ids, ordered=False):
    return numbered({"bulkWrite": 1, "ops": [{"insert": 0, "document": {"_id": n}} for n in ids], "ordered": ordered,
                     "nsInfo": [{"ns": f"long.{name}"}], "errorsOnly": True, "$db": "admin"})


def stored(address, command):
    reply = raw_command(address, command, seconds=300)
    assert reply["ok"] == 1, reply
    return reply.get("n", reply.get("nInserted"))


def applied_bytes(cluster):
    with urllib.request.urlopen(f"http://127.0.0.1:{cluster.base + 1000}/metrics", timeout=30) as page:
        return sum(map(float, re.findall(r"\ncairn_storage_user_bytes_total\S* (\S+)", page.read().decode())))


@pytest.fixture
def db(cluster):
    client = cluster.client()
    yield client.long
    client.drop_database("long")


@pytest.mark.long
@pytest.mark.parametrize("command", [insert, bulk_write])
def test_F01_one_long_insertion_writes_no_more_than_several_short_ones(cluster, db, command):
    def written(name, each):
        db.command("create", name, placement="spread")
        before = applied_bytes(cluster)
        for first in range(0, 100_000, each):
            assert stored(cluster.addresses[0], command(name, range(first, first + each))) == each
        return applied_bytes(cluster) - before

    short, long = written("short", 5_000), written("long", 100_000)
    print(f"{short:,.0f} bytes in 20 commands, {long:,.0f} in one")
    assert long < 1.5 * short


@pytest.mark.parametrize("command, ordered", [(insert, True), (insert, False), (bulk_write, False)])
def test_F01_a_long_insertion_that_is_sent_again_happens_once(cluster, db, command, ordered):
    documents = db.create_collection("documents", placement="spread")
    documents.insert_one({"_id": 12_000})
    request = command("documents", range(COUNT), ordered)
    assert stored(cluster.addresses[0], request) == (12_000 if ordered else COUNT - 1)
    # What the first try has stored is not stored again, and what it has not is.
    documents.delete_many({"_id": {"$in": [4_999, 5_000, 11_999, 12_000]}})
    assert stored(cluster.addresses[1], request) == COUNT
    # This gathers the collection in one group.
    documents.create_index("absent", unique=True, sparse=True)
    assert stored(cluster.addresses[2], request) == COUNT
    assert documents.count_documents({}) == COUNT - 3
