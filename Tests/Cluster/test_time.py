"""Which moment a command reads and names, beside new leaders, other writers and wrong clocks."""

import pathlib
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import Cluster, raw_command
from pymongo import UpdateOne
from pymongo.errors import ExecutionTimeout, OperationFailure
from test_clocks import restart
from test_failover import FAKETIME, move_leader
from test_membership import wait_until

pytestmark = pytest.mark.sharded


def test_C19_a_transaction_sees_what_was_acknowledged_at_another_node_after_leaders_have_moved():
    cluster = Cluster()
    try:
        cluster.up().wait_for_times()
        writer, reader = cluster.node(1).test.c, cluster.node(2)
        writer.insert_many({"_id": -n} for n in range(1, 7))
        for group in (1, 2):
            # A promise to a reader is what the next leader has to stay above.
            assert len(list(writer.find())) >= 6
            move_leader(cluster, group, cluster.wait_for_leaders()[group] % 3 + 1)
            for key in range(100 * group, 100 * group + 30):
                writer.insert_one({"_id": key})
                with reader.start_session() as session, session.start_transaction():
                    assert reader.test.c.find_one({"_id": -1 - key % 6}, session=session)
                    assert reader.test.c.find_one({"_id": key}, session=session), key
    finally:
        cluster.remove()


def test_a_write_names_the_time_of_its_event_while_others_write(shared_cluster, db):
    shared_cluster.wait_for_times()
    db.c.insert_many({"_id": -n, "n": 0} for n in range(1, 13))
    done = threading.Event()

    def others():
        while not done.is_set():
            db.other.insert_one({})

    def transfer(key, session):
        for each in (-1, -2, -3)[: 1 + key % 3]:
            db.c.update_one({"_id": each}, {"$inc": {"n": 1}}, session=session)

    # Each changes so many documents. Where a command changes several, its time is that of the last.
    writes = [
        (1, lambda key, session: db.c.insert_one({"_id": key}, session=session)),
        (1, lambda key, session: db.c.update_one({"_id": key}, {"$set": {"a": 1}}, session=session)),
        (1, lambda key, session: db.c.update_many({"_id": {"$lte": key}}, {"$unset": {"a": 1}}, session=session)),
        (1, lambda key, session: db.c.find_one_and_update({"_id": key}, {"$set": {"b": 1}}, session=session)),
        (1, lambda key, session: db.c.delete_one({"_id": key}, session=session)),
        (12, lambda key, session: db.c.bulk_write(
            [UpdateOne({"_id": -n}, {"$inc": {"n": 1}}) for n in range(1, 13)], ordered=False, session=session)),
        (None, lambda key, session: session.with_transaction(lambda s: transfer(key, s))),
    ]
    with ThreadPoolExecutor() as pool, db.c.watch() as stream:
        busy = [pool.submit(others) for _ in range(3)]
        try:
            for key in range(9):
                for number, (count, write) in enumerate(writes):
                    with db.client.start_session() as session:
                        write(key, session)
                        events = [next(stream) for _ in range(count or 1 + key % 3)]
                        assert session.operation_time == events[-1]["clusterTime"], (key, number)
        finally:
            done.set()
        for one in busy:
            one.result()


def test_CLUSTER_TIME_is_not_before_a_write_that_another_node_has_acknowledged(shared_cluster, db):
    shared_cluster.wait_for_times()
    db.c.insert_one({"_id": "here"})
    project = [{"$match": {"_id": "here"}}, {"$project": {"at": "$$CLUSTER_TIME"}}]
    db.command("create", "view", viewOn="c", pipeline=project)
    writer, reader = shared_cluster.node(1)[db.name], shared_cluster.node(2)[db.name]
    reads = [
        lambda: next(reader.c.aggregate(project)),
        lambda: reader.c.find_one({"_id": "here"}, {"at": "$$CLUSTER_TIME"}),
        lambda: reader.view.find_one(),
        lambda: reader.c.find_one_and_update(
            {"_id": "here"}, [{"$set": {"at": "$$CLUSTER_TIME"}}], return_document=True),
    ]
    for number, read in enumerate(reads * 3):
        written = writer.command("insert", "other", documents=[{}])["operationTime"]
        assert read()["at"] >= written, number


JOINS = {
    "lookup": [{"$lookup": {"from": "b", "localField": "_id", "foreignField": "_id", "as": "b"}},
               {"$replaceWith": {"$first": "$b"}}],
    "unionWith": [{"$unionWith": "b"}],
}


@pytest.mark.parametrize("placement", ["single", "spread"])
@pytest.mark.parametrize("join", JOINS)
def test_a_cursor_that_joins_sees_one_moment(shared_cluster, db, join, placement):
    shared_cluster.wait_for_times()
    count = 1500
    for name in "ab":
        db.command("create", name, placement=placement)
        db[name].insert_many({"_id": n, "round": 0} for n in range(count))
    cursor = db.a.aggregate(JOINS[join], batchSize=10)
    with db.client.start_session() as session:
        session.with_transaction(
            lambda s: [db[name].update_many({}, {"$set": {"round": 1}}, session=s) for name in "ab"])
    assert [document["round"] for document in cursor] == [0] * count * (2 if join == "unionWith" else 1)


@pytest.mark.parametrize("is_made_again", [False, True])
def test_a_snapshot_session_does_not_take_a_dropped_collection_for_empty(db, is_made_again):
    db.c.insert_one({})
    db.other.insert_one({})
    with db.client.start_session(snapshot=True) as session:
        assert len(list(db.other.find(session=session))) == 1
        db.c.drop()
        db.new.insert_one({})
        if is_made_again:
            db.c.insert_one({})
        with pytest.raises(OperationFailure) as raised:
            list(db.c.find(session=session))
        assert raised.value.code == 246
        assert list(db.new.find(session=session)) == list(db.never.find(session=session)) == []


def test_maxTimeMS_ends_a_getMore(shared_cluster, db):
    db = shared_cluster.node(1)[db.name]
    db.c.insert_many({"_id": n} for n in range(2000))
    slow = {"$reduce": {"input": {"$range": [0, {"$add": ["$_id", 200_000]}]}, "initialValue": 0, "in": "$$this"}}
    pipeline = [{"$match": {"_id": 0}}, {"$unionWith": {"coll": "c", "pipeline": [{"$project": {"x": slow}}]}}]
    cursor = db.c.aggregate(pipeline, batchSize=0, maxTimeMS=1000)
    with pytest.raises(ExecutionTimeout):
        list(cursor)


def metrics(cluster, number):
    with urllib.request.urlopen(f"http://127.0.0.1:{cluster.base + 999 + number}/metrics", timeout=20) as page:
        return dict(line.rsplit(" ", 1) for line in page.read().decode().splitlines() if line[0] != "#")


@pytest.mark.skipif(not FAKETIME, reason="Debian's package faketime is not installed")
def test_A16_a_node_whose_clock_is_far_ahead_neither_leads_nor_routes_and_stamps_nothing_ahead():
    cluster = Cluster()
    try:
        cluster.up()
        clock = pathlib.Path(cluster.directory, "clock")
        clock.write_text("+0s")
        restart(cluster, 2, {"LD_PRELOAD": FAKETIME[0], "FAKETIME_TIMESTAMP_FILE": str(clock),
                             "FAKETIME_DONT_FAKE_MONOTONIC": "1", "FAKETIME_NO_CACHE": "1"})
        wait_until(lambda: 2 in cluster.leaders().values(), seconds=60)
        db = cluster.client().test
        db.c.insert_many({"_id": n, "n": 0} for n in range(20))

        with db.c.watch() as stream:
            clock.write_text("+45s")
            for _ in range(5):
                db.c.update_many({}, {"$inc": {"n": 1}})
            assert all(next(stream)["clusterTime"].time < time.time() + 15 for _ in range(100))
        wait_until(lambda: metrics(cluster, 2)["cairn_clock_skewed"] == "1")
        wait_until(lambda: len(cluster.leaders([1, 3])) == 7)
        assert 44 < float(metrics(cluster, 1)['cairn_clock_offset_seconds{peer="2"}']) < 46
        refusal = raw_command(cluster.addresses[1], {"find": "c", "$db": "test"})
        assert refusal["code"] == 13436 and "45 s ahead" in refusal["errmsg"]
        assert "the clock is far from" in pathlib.Path(cluster.directory, "node-2", "log").read_text()
        assert "node 2 is 45 s ahead" in str(raw_command(cluster.addresses[0], {"cairnStatus": 1, "$db": "admin"}))
        # A driver goes on at the other nodes.
        for _ in range(20):
            db.c.update_one({"_id": 0}, {"$inc": {"n": 1}})
        assert sum(document["n"] for document in db.c.find()) == 120

        clock.write_text("+0s")
        wait_until(lambda: 2 in cluster.leaders().values(), seconds=60)
        assert cluster.node(2).test.c.count_documents({}) == 20
    finally:
        cluster.remove()
