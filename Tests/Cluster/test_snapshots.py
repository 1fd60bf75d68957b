"""Reads at a moment of the past, and the times that make a session causally consistent."""

import time

import pytest
from bson import Timestamp
from pymongo.errors import OperationFailure

pytestmark = pytest.mark.sharded


def at(moment):
    return {"readConcern": {"level": "snapshot", "atClusterTime": moment}}


def code_of(db, command):
    with pytest.raises(OperationFailure) as raised:
        db.command(command)
    return raised.value.code


def test_a_snapshot_session_stays_at_its_first_read(db):
    db.c.insert_many({"_id": i, "n": 0} for i in range(200))
    db.d.insert_one({"n": 0})
    with db.client.start_session(snapshot=True) as session:
        cursor = db.c.find(session=session, batch_size=10)
        next(cursor)
        db.c.update_many({}, {"$inc": {"n": 1}})
        db.d.delete_many({})
        assert [document["n"] for document in cursor] == [0] * 199
        assert db.c.distinct("n", session=session) == [0]
        assert db.d.count_documents({}, session=session) == 1


def test_C19_each_write_names_a_time_at_which_it_is_there_and_the_next_is_not(
    shared_cluster, db
):
    db.create_collection("c")
    nodes = [shared_cluster.node(number)[db.name] for number in (1, 2, 3)]
    times = [
        nodes[0].command("insert", "c", documents=[{"_id": i}])["operationTime"]
        for i in range(30)
    ]
    for count, moment in enumerate(times, 1):
        cursor = nodes[count % 3].command({"find": "c", **at(moment)})["cursor"]
        assert (len(cursor["firstBatch"]), cursor["atClusterTime"]) == (count, moment)


def test_C19_a_causal_session_sees_its_writes_in_a_snapshot_through_any_node(
    shared_cluster, db
):
    db.create_collection("c")
    nodes = [shared_cluster.node(number)[db.name] for number in (1, 2, 3)]
    for i in range(30):
        after = nodes[i % 3].command("insert", "c", documents=[{"_id": i}])[
            "operationTime"
        ]
        reply = nodes[(i + 1) % 3].command(
            "find", "c", readConcern={"level": "snapshot", "afterClusterTime": after}
        )
        assert (
            len(reply["cursor"]["firstBatch"]) == i + 1
            and reply["operationTime"] >= after
        )


@pytest.mark.parametrize("target", ["c", "restored"])
def test_out_brings_a_collection_back_as_it_was(db, target):
    documents = [{"_id": i, "n": i} for i in range(3000)]
    before = db.command("insert", "c", documents=documents)["operationTime"]
    db.c.delete_many({"n": {"$gt": 5}})
    db.command(
        {"aggregate": "c", "pipeline": [{"$out": target}], "cursor": {}, **at(before)}
    )
    assert list(db[target].find().sort("_id")) == documents


def test_times_outside_the_window_are_refused(db):
    db.c.insert_many({"_id": i} for i in range(20))
    now = int(time.time())
    assert code_of(db, {"find": "c", **at(Timestamp(now - 600, 1))}) == 239
    assert code_of(db, {"find": "c", **at(Timestamp(now + 3600, 1))}) == 72
    ahead = {"level": "snapshot", "afterClusterTime": Timestamp(now + 3600, 1)}
    assert code_of(db, {"find": "c", "readConcern": ahead}) == 72
    assert code_of(db, {"count": "c", "readConcern": {"level": "snapshot"}}) == 72
    window = "minSnapshotHistoryWindowInSeconds"
    assert db.client.admin.command({"getParameter": 1, window: 1})[window] == 75
