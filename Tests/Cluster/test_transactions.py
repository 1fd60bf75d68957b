"""Transactions through a driver's sessions: what they see, whom they keep out, and how they end."""

import datetime
import subprocess
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from bson import Int64
from conftest import raw_command
from pymongo import DeleteOne, InsertOne, UpdateOne
from pymongo.errors import DuplicateKeyError, OperationFailure, PyMongoError
from pymongo.read_concern import ReadConcern
from timing import in_time, timeout_is_a_bound

pytestmark = pytest.mark.sharded

TRANSIENT = "TransientTransactionError"


@pytest.fixture(params=["single", "spread"])
def c(db, request):
    db.command("create", "c", placement=request.param)
    db.c.insert_many({"_id": i, "n": 0} for i in range(20))
    return db.c


@pytest.fixture
def begin(db):
    """Begins a transaction in a session of its own."""
    sessions = []

    def begin(level=None):
        sessions.append(db.client.start_session())
        sessions[-1].start_transaction(read_concern=ReadConcern(level))
        return sessions[-1]

    yield begin
    for session in sessions:
        session.end_session()


def failure(call, *arguments, **options):
    """The code of an error, and whether it invites another try."""
    with pytest.raises(PyMongoError) as raised:
        call(*arguments, **options)
    return raised.value.code, raised.value.has_error_label(TRANSIENT)


def add(c, key, session=None, amount=1):
    return c.update_one({"_id": key}, {"$inc": {"n": amount}}, session=session)


def total(c, session=None):
    return sum(document["n"] for document in c.find(session=session))


def wait_until(condition, seconds=20):
    deadline = time.monotonic() + seconds
    while not condition():
        in_time(time.monotonic() < deadline, "the deadline has passed")
        time.sleep(0.02)


@pytest.mark.parametrize("commits", [True, False])
def test_every_kind_of_write_is_seen_inside_and_kept_together_or_not_at_all(
    c, begin, commits
):
    c.create_index("n")
    before, session = list(c.find().sort("_id")), begin()
    c.insert_many([{"_id": 20, "n": 5}, {"_id": 21, "n": 5}], session=session)
    assert (
        c.update_many(
            {"_id": {"$lt": 10}}, {"$inc": {"n": 1}}, session=session
        ).modified_count
        == 10
    )
    assert c.delete_many({"n": 0}, session=session).deleted_count == 10
    assert (
        c.update_one(
            {"n": 7}, {"$set": {"_id": 22}}, upsert=True, session=session
        ).upserted_id
        == 22
    )
    assert c.find_one_and_update(
        {}, {"$inc": {"n": 1}}, sort=[("n", -1)], session=session
    ) == {"_id": 22, "n": 7}
    c.bulk_write(
        [
            InsertOne({"_id": 23}),
            UpdateOne({"_id": 23}, {"$set": {"n": 9}}),
            DeleteOne({"_id": 0}),
        ],
        session=session,
    )
    c.database.client.bulk_write(
        [InsertOne({"_id": 24, "n": 1}, namespace=c.full_name)], session=session
    )
    after = [
        {"_id": i, "n": n}
        for i, n in [
            *((i, 1) for i in range(1, 10)),
            (20, 5),
            (21, 5),
            (22, 8),
            (23, 9),
            (24, 1),
        ]
    ]
    assert list(c.find(session=session, batch_size=2).sort("_id")) == after
    assert c.count_documents({"n": 1}, session=session) == 10
    assert sorted(c.distinct("n", session=session)) == [1, 5, 8, 9]
    assert list(c.find().sort("_id")) == before
    session.commit_transaction() if commits else session.abort_transaction()
    assert list(c.find().sort("_id")) == (after if commits else before)
    assert c.estimated_document_count() == (14 if commits else 20)
    assert c.database.command("validate", "c")["valid"]


def test_C17_it_sees_one_moment_in_all_collections_and_joins(c, db, begin):
    db.names.insert_many({"_id": i, "name": "old"} for i in range(20))
    session = begin()
    assert c.find_one({"_id": 0}, session=session)["n"] == 0
    c.update_many({}, {"$inc": {"n": 1}})
    db.names.update_many({"_id": {"$gt": 0}}, {"$set": {"name": "new"}})
    db.names.update_one({"_id": 0}, {"$set": {"name": "mine"}}, session=session)
    join = [
        {"$sort": {"_id": 1}},
        {
            "$lookup": {
                "from": "names",
                "localField": "_id",
                "foreignField": "_id",
                "as": "j",
            }
        },
    ]
    for _ in range(2):
        joined = [
            (row["n"], row["j"][0]["name"])
            for row in c.aggregate(join, session=session, batchSize=3)
        ]
        assert joined == [(0, "mine")] + [(0, "old")] * 19
        assert [row["j"][0]["name"] for row in c.aggregate(join)] == ["old"] + [
            "new"
        ] * 19
    session.commit_transaction()


def test_a_cursor_does_not_meet_what_its_loop_writes(c, begin):
    session, seen = begin(), 0
    add(c, 0, session)
    for document in c.find(session=session, batch_size=2).sort("_id"):
        c.insert_one({"_id": document["_id"] + 100, "n": 0}, session=session)
        seen += 1
    session.commit_transaction()
    assert (seen, c.count_documents({})) == (20, 40)


def test_C17_the_second_to_write_a_document_hears_so_at_once_and_is_aborted(c, begin):
    first, second, late = begin(), begin(), begin()
    add(c, 1, first)
    add(c, 2, second)
    total(c, late)
    assert failure(add, c, 1, second) == (112, True)
    assert failure(second.commit_transaction) == (251, True)
    add(c, 2)
    first.commit_transaction()
    assert failure(add, c, 1, late) == (112, True)
    assert total(c) == 2


@pytest.mark.parametrize("commits", [True, False])
def test_a_write_outside_waits_for_the_lock_and_operators_see_for_whom(
    shared_cluster, c, begin, commits
):
    def held():
        nodes = [shared_cluster.node(number) for number in (1, 2, 3)]
        return [
            one
            for node in nodes
            for one in node.admin.command("cairnStatus")["transactions"]
            if one["waiting"]
        ]

    session = begin()
    add(c, 1, session, 10)
    assert failure(
        c.find_one_and_update, {"_id": 1}, {"$inc": {"n": 100}}, maxTimeMS=100
    ) == (50, False)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(add, c, 1)
        wait_until(held)
        assert [
            (one["namespaces"], one["locks"], one["waiters"]) for one in held()
        ] == [([c.full_name], 1, ["update"])]
        pages = [
            urllib.request.urlopen(
                f"http://127.0.0.1:{shared_cluster.base + 1000 + n}/metrics"
            )
            for n in range(3)
        ]
        assert any(
            b"\ncairn_transaction_waiting_requests 1\n" in page.read() for page in pages
        )
        assert c.find_one({"_id": 1})["n"] == 0 and not waiting.done()
        session.commit_transaction() if commits else session.abort_transaction()
        with timeout_is_a_bound("the write still waits 5 s after the transaction's end"):
            waiting.result(timeout=5)
    assert total(c) == (11 if commits else 1)


def test_a_write_that_waits_for_a_lock_can_be_killed(shared_cluster, db, begin):
    db.c.insert_one({"_id": 1, "n": 0})
    session, node = begin(), shared_cluster.node(1)
    add(db.c, 1, session)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(
            failure,
            node[db.name].c.update_many,
            {},
            {"$set": {"n": 7}},
            comment=db.name,
        )
        wait_until(
            lambda: node.admin.command({"currentOp": 1, "command.comment": db.name})[
                "inprog"
            ]
        )
        (operation,) = node.admin.command({"currentOp": 1, "command.comment": db.name})[
            "inprog"
        ]
        node.admin.command("killOp", op=operation["opid"])
        with timeout_is_a_bound("the write still waits 5 s after it was killed"):
            assert waiting.result(timeout=5) == (11601, False)
    session.commit_transaction()
    assert total(db.c) == 1


def test_a_planned_move_of_a_leader_waits_for_it(cluster, db, begin):
    db.c.insert_one({"_id": 1, "n": 0})
    session = begin()
    add(db.c, 1, session)
    (group,) = session._transaction.recovery_token["groups"]
    leader = cluster.wait_for_leaders()[group]
    move = [cluster.environment["CAIRN_BINARY"], "leader", "move", str(group)]
    with subprocess.Popen([*move, str(leader % 3 + 1), cluster.addresses[0]]) as moving:
        time.sleep(1)
        session.commit_transaction()
    assert (
        moving.returncode == 0
        and cluster.wait_for_leaders()[group] != leader
        and total(db.c) == 1
    )
    subprocess.run([*move, str(leader), cluster.addresses[0]], check=True)


def test_C20_a_unique_value_has_one_winner(db, begin):
    db.users.create_index("name", unique=True)
    db.users.insert_one({"_id": 0, "name": "old"})
    first, second, third, fourth = begin(), begin(), begin(), begin()
    db.users.insert_one({"_id": 1, "name": "new"}, session=first)
    assert failure(db.users.insert_one, {"_id": 2, "name": "new"}, session=second) == (
        112,
        True,
    )
    assert failure(db.users.insert_one, {"_id": 3, "name": "old"}, session=third) == (
        11000,
        False,
    )
    assert failure(third.commit_transaction) == (251, True)
    db.users.find_one(session=fourth)
    # Within one, a value may pass from a document to another.
    db.users.delete_one({"_id": 0}, session=first)
    db.users.insert_one({"_id": 4, "name": "old"}, session=first)
    first.commit_transaction()
    assert failure(db.users.insert_one, {"_id": 5, "name": "new"}, session=fourth) == (
        112,
        True,
    )
    with pytest.raises(DuplicateKeyError):
        db.users.insert_one({"name": "old"})
    assert db.command("validate", "users")["valid"]


@pytest.mark.parametrize("level, survivors", [("snapshot", 2), ("linearizable", 1)])
@pytest.mark.parametrize("query", [{}, {"_id": 1}])
def test_C17_write_skew_is_forbidden_on_request(c, begin, level, survivors, query):
    sessions = [begin(level), begin(level)]
    list(c.find(query, session=sessions[0]))
    list(c.find(query and {"_id": 0}, session=sessions[1]))
    for key, session in enumerate(sessions):
        add(c, key, session)
    sessions[0].commit_transaction()
    if survivors == 1:
        assert failure(sessions[1].commit_transaction) == (112, True)
    else:
        sessions[1].commit_transaction()
    assert total(c) == survivors


def test_C18_readers_never_see_half_a_transfer(c):
    stop = threading.Event()

    def transfer(seed):
        def body(session):
            add(c, seed % 20, session, 5)
            add(c, (seed * 7 + 1) % 20, session, -5)

        with c.database.client.start_session() as session:
            while not stop.is_set():
                session.with_transaction(body)
                seed += 3

    with ThreadPoolExecutor() as pool:
        transfers = [pool.submit(transfer, seed) for seed in range(4)]
        try:
            for _ in range(100):
                assert (
                    total(c)
                    == total(c.with_options(read_concern=ReadConcern("snapshot")))
                    == 0
                )
                assert (
                    next(c.aggregate([{"$group": {"_id": 0, "n": {"$sum": "$n"}}}]))[
                        "n"
                    ]
                    == 0
                )
        finally:
            stop.set()
    assert [transfer.result() for transfer in transfers] == [None] * 4


@pytest.mark.parametrize("commits", [True, False])
def test_collections_and_indexes_that_it_makes_come_with_the_commit(db, begin, commits):
    session = begin()
    db.create_collection("made", session=session)
    db.made.create_index("name", unique=True, session=session)
    db.made.insert_one({"name": "a"}, session=session)
    db.implicit.insert_one({"_id": 1}, session=session)
    assert db.implicit.find_one(session=session) == {"_id": 1}
    assert db.list_collection_names() == []
    session.commit_transaction() if commits else session.abort_transaction()
    assert sorted(db.list_collection_names()) == (
        ["implicit", "made"] if commits else []
    )
    if commits:
        assert failure(db.made.insert_one, {"name": "a"}) == (11000, False)


def test_of_two_that_make_one_collection_the_second_tries_again(db, begin):
    first, second = begin(), begin()
    db.c.insert_one({"_id": 1}, session=first)
    db.c.insert_one({"_id": 2}, session=second)
    first.commit_transaction()
    assert failure(second.commit_transaction) == (112, True)
    assert list(db.c.find()) == [{"_id": 1}]


def test_a_collection_that_was_missing_does_not_come_halfway(db, begin):
    db.other.insert_one({"_id": 1, "n": 0})
    reader, writer = begin(), begin()
    assert db.c.find_one(session=reader) is None
    db.c.insert_one({"_id": 1, "n": 1}, session=writer)
    add(db.other, 1, writer)
    writer.commit_transaction()
    assert failure(total, db.other, reader) == (246, True)


def test_a_collection_that_is_dropped_is_not_taken_for_empty(db, begin):
    db.c.insert_one({"_id": 1, "n": 1})
    db.other.insert_one({"_id": 1, "n": 1})
    session = begin()
    assert total(db.other, session) == 1
    db.c.drop()
    assert failure(total, db.c, session) == (246, True)


@pytest.mark.parametrize("is_made", [False, True])
def test_write_skew_over_a_missing_collection_is_forbidden_on_request(
    db, begin, is_made
):
    db.other.insert_one({"_id": 1, "n": 0})
    first, second = begin("linearizable"), begin("linearizable")
    assert total(db.c, first) == total(db.other, second) == 0
    add(db.other, 1, first)
    if is_made:
        db.c.insert_one({"_id": 1, "n": 1}, session=second)
        second.commit_transaction()
        # The read waits until the commit is finished, and holds nothing any more.
        assert total(db.c) == 1
        assert failure(first.commit_transaction) == (112, True)
    else:
        first.commit_transaction()
    assert total(db.c) + total(db.other) == 1


CHANGES = {
    "drop": lambda db: db.c.drop(),
    "rename": lambda db: db.c.rename("d"),
    "index": lambda db: db.c.create_index("n"),
    "spread": lambda db: db.client.admin.command(
        "shardCollection", db.c.full_name, key={"_id": "hashed"}
    ),
}


@pytest.mark.parametrize("change", CHANGES)
def test_C13_C22_a_change_of_its_collection_aborts_it_whole(db, begin, change):
    db.command("create", "c", placement="single")
    db.c.insert_one({"_id": 1, "n": 0})
    db.other.insert_one({"_id": 1, "n": 0})
    session = begin()
    add(db.other, 1, session)
    add(db.c, 1, session)
    CHANGES[change](db)
    assert failure(session.commit_transaction) == (251, True)
    assert total(db.other) == total(db.c) == total(db.d) == 0
    add(db.other, 1)


@pytest.mark.parametrize("change", ["drop", "rename", "spread"])
def test_C13_a_reader_is_told_when_its_collection_is_another(db, begin, change):
    db.command("create", "c", placement="single")
    db.c.insert_many({"_id": i, "n": 1} for i in range(20))
    session = begin()
    assert total(db.c, session) == 20
    CHANGES[change](db)
    assert failure(total, db.c, session) == (246, True)


def test_an_index_that_is_newer_than_the_snapshot_hides_nothing(c, db, begin):
    db.other.insert_one({})
    session = begin()
    db.other.find_one(session=session)
    c.create_index("n")
    assert c.count_documents({"n": 0}, session=session) == 20


def test_what_has_no_place_in_a_transaction_is_refused(db, begin):
    db.c.insert_one({})
    db.create_collection("capped", capped=True, size=4096)
    for command in (
        {"count": "c"},
        {"drop": "c"},
        {"listCollections": 1},
        {"insert": "capped", "documents": [{}]},
        {"createIndexes": "c", "indexes": [{"key": {"a": 1}, "name": "a"}]},
        {"aggregate": "c", "pipeline": [{"$out": "d"}], "cursor": {}},
        {"aggregate": "c", "pipeline": [{"$merge": "d"}], "cursor": {}},
    ):
        assert failure(db.command, command, session=begin()) == (263, False), command


def test_C16_expiry_passes_over_a_locked_document(shared_cluster, db, begin):
    nodes = [shared_cluster.node(number) for number in (1, 2, 3)]
    now = datetime.datetime.now(datetime.UTC)
    db.c.create_index("end", expireAfterSeconds=0)
    db.c.insert_many(
        {"_id": i, "end": now + datetime.timedelta(seconds=1)} for i in range(10)
    )
    session = begin()
    db.c.update_one(
        {"_id": 3}, {"$set": {"end": now + datetime.timedelta(days=1)}}, session=session
    )
    was = [
        node.admin.command("setParameter", ttlMonitorSleepSecs=1)["was"]
        for node in nodes
    ]
    try:
        wait_until(lambda: db.c.count_documents({}) == 1)
    finally:
        for node in nodes:
            node.admin.command("setParameter", ttlMonitorSleepSecs=was[0])
    session.commit_transaction()
    assert db.c.distinct("_id") == [3]


@pytest.mark.parametrize("end", ["killSessions", "lifetime"])
def test_one_that_is_left_open_is_listed_and_can_be_ended(shared_cluster, db, end):
    node = shared_cluster.node(1)
    db.c.insert_one({"_id": 1, "n": 0})
    with node.start_session() as session:
        session.start_transaction()
        add(node[db.name].c, 1, session, 10)
        mine = {"lsid.id": session.session_id["id"], "transaction": {"$exists": True}}
        (shown,) = node.admin.aggregate([{"$currentOp": {}}, {"$match": mine}])
        assert len(shown["transaction"]["groups"]) == 1
        try:
            if end == "lifetime":
                node.admin.command("setParameter", transactionLifetimeLimitSeconds=1)
            else:
                node.admin.command("killSessions", [session.session_id])
            add(db.c, 1)
        finally:
            node.admin.command("setParameter", transactionLifetimeLimitSeconds=60)
        assert failure(session.commit_transaction) == (251, True)
    assert total(db.c) == 1


def test_a_large_one_is_staged_in_parts_and_a_larger_one_is_refused(db, begin):
    db.command("create", "c", placement="single")
    db.c.create_index("n")
    session = begin()
    db.c.insert_many(
        ({"_id": i, "n": i, "text": "x" * 500} for i in range(30_000)), session=session
    )
    assert (
        db.c.update_many({}, {"$set": {"n": 1}}, session=session).matched_count
        == 30_000
    )
    session.commit_transaction()
    assert db.c.count_documents({"n": 1}) == db.c.estimated_document_count() == 30_000
    session = begin()
    with pytest.raises(OperationFailure, match="257"):
        for _ in range(70):
            db.c.insert_one({"text": "x" * 2**20}, session=session)
    assert db.c.count_documents({}) == 30_000


def test_C12_a_commit_that_is_repeated_at_any_node_has_one_outcome(shared_cluster, c):
    nodes = [shared_cluster.node(number) for number in (1, 2, 3)]
    with nodes[0].start_session() as session:

        def end(node, name, number):
            fields = {
                "lsid": session.session_id,
                "txnNumber": Int64(number),
                "autocommit": False,
                "$db": "admin",
            }
            command = {
                name: 1,
                "recoveryToken": session._transaction.recovery_token,
                **fields,
            }
            return raw_command(shared_cluster.addresses[node], command).get("code")

        session.start_transaction()
        nodes[0][c.database.name].c.update_many({}, {"$inc": {"n": 1}}, session=session)
        session.commit_transaction()
        assert [end(node, "commitTransaction", 1) for node in (0, 1, 2)] == [None] * 3
        assert [end(node, "abortTransaction", 1) for node in (0, 1)] == [256] * 2
        # Another node can only find out. What it has called aborted stays so.
        session.start_transaction()
        nodes[0][c.database.name].c.update_many({}, {"$inc": {"n": 1}}, session=session)
        assert end(1, "commitTransaction", 2) == 251
        assert failure(session.commit_transaction) == (251, True)
    assert total(c) == 20


def test_C29_a_copy_at_one_snapshot_has_no_half_transaction(db):
    db.here.insert_many({"_id": i, "n": 0} for i in range(20))
    db.there.insert_many({"_id": i, "n": 0} for i in range(20))

    def move():
        with db.client.start_session() as session:
            for key in range(200):
                session.with_transaction(
                    lambda s, key=key: (
                        add(db.here, key % 20, s, -1),
                        add(db.there, key % 7, s),
                    )
                )

    with ThreadPoolExecutor() as pool:
        moving = pool.submit(move)
        wait_until(lambda: total(db.there) > 0)
        with db.client.start_session(snapshot=True) as session:
            taken = total(db.here, session)
            moving.result()
            assert total(db.there, session) == -taken


def test_C14_C15_a_killed_node_takes_only_open_transactions_with_it(cluster, db):
    db.c.insert_many({"_id": i, "n": 0} for i in range(20))
    survivor = cluster.node(2)
    with survivor.start_session() as session:
        session.start_transaction()
        survivor[db.name].c.update_many({}, {"$inc": {"n": 1}}, session=session)
        session.commit_transaction()
        session.start_transaction()
        survivor[db.name].c.update_many({}, {"$inc": {"n": 1}}, session=session)
        cluster.run(
            "kill",
            next(
                node for group, node in cluster.wait_for_leaders().items() if group and node != 2
            ),
        )
        assert failure(session.commit_transaction) == (251, True)
        session.with_transaction(
            lambda s: survivor[db.name].c.update_many({}, {"$inc": {"n": 1}}, session=s)
        )
    assert total(survivor[db.name].c) == 40
