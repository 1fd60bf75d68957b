"""Names as bytes, `_id`s under a collation, the order of events from before a recording, and rotated collections."""

import concurrent.futures
import random
import time
import uuid

import bson
import pytest
from conftest import AS_INSTALLED, Cluster
from pymongo import UpdateOne
from pymongo.errors import DuplicateKeyError, OperationFailure

CASELESS = {"locale": "en", "strength": 2}
MARK = "\u0301"


@pytest.fixture(scope="module")
def client():
    cluster = Cluster(nodes=1, environment=AS_INSTALLED)
    try:
        cluster.up().wait_for_times()
        client = cluster.node(1)
        # With this, all groups have recorded the cluster's level.
        client.nothing.nothing.watch().close()
        yield client
    finally:
        cluster.remove()


@pytest.fixture
def db(client):
    return client[f"test_{uuid.uuid4().hex}"]


def code(call, *arguments, **options):
    with pytest.raises(OperationFailure) as failure:
        call(*arguments, **options)
    return failure.value.code


def test_ids_that_a_collation_takes_for_equal_never_get_into_two_groups(db):
    assert code(db.create_collection, "people", collation=CASELESS, placement="spread") == 72
    db.create_collection("people", collation=CASELESS).insert_one({"_id": "ann"})
    assert code(db.client.admin.command, "shardCollection", f"{db.name}.people", key={"_id": "hashed"}) == 72
    for name in ("Ann", "ANN"):
        with pytest.raises(DuplicateKeyError):
            db.people.insert_one({"_id": name})


def test_a_caseless_unique_index_with_id_among_its_fields_holds_in_a_spread_collection(db):
    db.create_collection("people", placement="spread").insert_one({"_id": "ann"})
    db.people.create_index([("_id", 1), ("town", 1)], unique=True, collation=CASELESS)
    for name in ("Ann", "aNn", "anN", "ANN"):
        with pytest.raises(DuplicateKeyError):
            db.people.insert_one({"_id": name})


def test_a_collection_may_begin_with_a_combining_mark(db):
    with db.watch(max_await_time_ms=200) as stream:
        db[f"{MARK}a"].insert_one({"_id": 1})
        db.plain.insert_one({"_id": 2})
        assert stream.next()["ns"]["coll"] == f"{MARK}a"
    with db[f"{MARK}a"].watch() as stream:
        db.client.admin.command("renameCollection", f"{db.name}.{MARK}a", to=f"{db.name}.{MARK}b")
        assert stream.next()["to"] == {"db": db.name, "coll": f"{MARK}b"}
    assert code(db[f"system.{MARK}a"].insert_one, {}) == 73


def test_a_field_may_begin_with_a_combining_mark(db):
    path = f"a.{MARK}b"
    db.c.create_index(path)
    db.c.insert_one({"_id": 1, "a": {f"{MARK}b": 1}, f"{MARK}c": 5, "c": 6})
    db.c.update_one({path: 1}, {"$inc": {path: 1}})
    assert db.c.find_one({path: 2}, {path: 1, "_id": 0}) == {"a": {f"{MARK}b": 2}}
    shown = {"_id": 0, "x": f"${path}", "y": f"${MARK}c", "z": f"$$ROOT.{MARK}c"}
    assert list(db.c.aggregate([{"$project": shown}])) == [{"x": 2, "y": 5, "z": 5}]


def test_databases_are_told_apart_by_their_bytes(db):
    names = {f"{db.name}\u00e9", f"{db.name}e{MARK}"}
    for name in names:
        db.client[name].c.insert_one({})
    assert names <= set(db.client.list_database_names())
    assert code(db.client[f"{db.name}E{MARK}"].c.insert_one, {}) == 13297


@pytest.mark.parametrize("prefix", ["", "a beginning that all of them share "])
def test_C28_a_stream_from_before_its_recording_keeps_the_order_of_a_bulk(db, prefix):
    ids = [f"{prefix}{number:03}" for number in range(60)]
    shuffled = random.Random(1).sample(ids, len(ids))
    began = db.command("insert", "c", documents=[{"_id": key} for key in ids])["operationTime"]
    db.c.bulk_write([UpdateOne({"_id": key}, {"$set": {"n": 1}}) for key in shuffled])
    with db.c.watch(start_at_operation_time=bson.Timestamp(began.time - 1, 0)) as stream:
        assert [stream.next()["documentKey"]["_id"] for _ in range(2 * len(ids))] == ids + shuffled


def rotate(db):
    db.client.admin.command("renameCollection", f"{db.name}.log", to=f"{db.name}.old")


def test_C22_a_long_insertion_beside_a_rename_stores_what_it_answers(db):
    db.create_collection("log", placement="spread")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        insertion = pool.submit(db.log.insert_many, [{"_id": number} for number in range(20_000)], ordered=False)
        while not (db.log.find_one() or insertion.done()):
            time.sleep(0.001)
        rotate(db)
        insertion.result()
    assert db.log.count_documents({}) + db.old.count_documents({}) == 20_000


def test_C22_a_write_that_is_repeated_after_a_rename_happens_once(db):
    db.create_collection("log", placement="spread")
    write = {"insert": "log", "documents": [{"_id": number} for number in range(20)], "txnNumber": bson.Int64(10**6)}
    with db.client.start_session() as session:
        assert db.command(write, session=session)["n"] == 20
        rotate(db)
        assert db.command(write, session=session)["n"] == 20
    assert (db.old.count_documents({}), db.log.count_documents({})) == (20, 0)
