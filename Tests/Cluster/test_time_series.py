"""Time-series collections. The codes and listings are MongoDB 8.0's; `test_dumps.py` takes series there and back."""

import datetime

import pytest
from closed import code
from measurements import OPTIONS, START, canonical, measurements

HOURLY = OPTIONS | {"granularity": "seconds", "bucketMaxSpanSeconds": 3600}


@pytest.fixture(params=["single", "spread"])
def series(db, request):
    return db.create_collection("s", timeseries=OPTIONS, placement=request.param)


def listed(collection):
    (found,) = collection.database.list_collections(filter={"name": collection.name})
    assert ("uuid" in found["info"]) == (found["type"] == "collection")
    return found["type"], found["options"].get("timeseries"), list(collection.index_information())


def test_a_series_is_listed_and_changed_as_in_mongodb(series):
    db = series.database
    assert listed(series) == ("timeseries", HOURLY, ["m_1_at_1"])
    made = db.command("createIndexes", "s", indexes=[{"key": {"at": 1}, "name": "at_1"}])
    assert (made["numIndexesBefore"], made["numIndexesAfter"]) == (1, 2)
    db.command("collMod", "s", timeseries={"granularity": "minutes"})
    wider = OPTIONS | {"granularity": "minutes", "bucketMaxSpanSeconds": 86_400}
    assert listed(series) == ("timeseries", wider, ["m_1_at_1", "at_1"])
    assert code(db.command, "collMod", "s", timeseries={"granularity": "seconds"}) == 72
    assert code(db.command, "collMod", "s", validator={"a": 1}) == 72
    assert code(db.command, "convertToCapped", "s", size=1_000) == 166
    assert code(series.drop_index, "_time_") == 27
    series.drop_indexes()
    assert listed(series)[2] == []


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"timeseries": {}}, 40414),
        ({"timeseries": OPTIONS | {"metaField": "at"}}, 72),
        ({"timeseries": {"timeField": "a.b"}}, 72),
        ({"timeseries": OPTIONS | {"granularity": "days"}}, 2),
        ({"timeseries": OPTIONS | {"bucketMaxSpanSeconds": 100}}, 72),
        ({"timeseries": OPTIONS, "capped": True, "size": 100}, 72),
        ({"timeseries": OPTIONS, "validator": {"a": 1}}, 72),
    ],
)
def test_options_that_make_no_series_are_refused(db, options, expected):
    assert code(db.command, "create", "s", **options) == expected
    assert db.list_collection_names() == []


def test_each_write_keeps_a_time_and_a_series_is_one_value(series):
    series.insert_many(
        [{"at": START, "m": {"b": 1, "a": {"y": 1, "x": 1}}}, {"at": START, "m": {"a": {"x": 1, "y": 1}, "b": 1}}]
    )
    assert [one["count"] for one in series.aggregate([{"$sortByCount": "$m"}])] == [2]
    for wrong in ({}, {"at": 5}, {"at": [START]}):
        assert code(series.insert_one, wrong, bypass_document_validation=True) == 2
    assert code(series.update_one, {}, {"$unset": {"at": 1}}) == 2
    assert code(series.update_one, {"_id": 1}, {"$set": {"v": 1}}, upsert=True) == 2


def test_measurements_are_changed_in_transactions_and_streams_tell_of_it(series):
    series.insert_many({"_id": n, "at": START + datetime.timedelta(minutes=n), "m": n % 2, "v": n} for n in range(9))
    with series.watch() as stream:
        with series.database.client.start_session() as session, session.start_transaction():
            series.update_one({"v": 3}, {"$set": {"at": START, "v": -1}}, session=session)
            series.delete_many({"v": {"$gt": 7}}, session=session)
        assert sorted(next(stream)["operationType"] for _ in range(2)) == ["delete", "update"]
    assert sorted(one["v"] for one in series.find({"at": {"$lte": START}})) == [-1, 0]
    assert "'_time_'" in str(series.find({"at": {"$lte": START}}).explain())
    assert "'m_1_at_1'" in str(series.find({"m": 1}).explain())


def test_out_makes_a_series_and_replaces_one_of_the_same_options(db):
    def out(name, **options):
        db.plain.aggregate([{"$out": {"db": db.name, "coll": name} | options}])

    db.plain.insert_many(measurements(50))
    out("s", timeseries=OPTIONS)
    out("s")
    assert (listed(db.s), canonical(db.s)) == (("timeseries", HOURLY, ["m_1_at_1"]), canonical(db.plain))
    assert (code(out, "s", timeseries={"timeField": "x"}), code(out, "plain", timeseries=OPTIONS)) == (7406103, 7268700)
    db.plain.insert_one({})
    assert code(out, "s") == 2 and db.s.count_documents({}) == 50


def test_buckets_carry_all_measurements_and_serve_for_nothing_else(series):
    db = series.database
    series.insert_many(measurements(3_000))
    buckets = list(db.system.buckets.s.find(batch_size=7))
    assert len(buckets) < 300
    copy = db.create_collection("copy", timeseries=OPTIONS)
    db.system.buckets.copy.insert_many(buckets)
    assert canonical(copy) == canonical(series)
    # Not 11000, which mongorestore would pass over.
    assert code(db.system.buckets.copy.insert_one, buckets[0]) == 2
    assert code(db.system.buckets.s.find_one, {"meta": 1}) == code(db.system.buckets.s.delete_many, {}) == 115
