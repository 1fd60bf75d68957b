"""Data and answers where MongoDB has a way of its own, and programs count on it."""

import datetime
import random
import struct
import uuid

import bson
import pytest
from bson import Binary, Decimal128, Int64, ObjectId, Timestamp
from bson.raw_bson import RawBSONDocument
from pymongo import ReplaceOne
from pymongo.errors import BulkWriteError, DuplicateKeyError, OperationFailure

CASELESS = {"locale": "en", "strength": 2}
EMPTY = Timestamp(0, 0)
UUID = "0e3b9063-8abd-4eb3-9f9f-f4c59fd30a60"


@pytest.fixture(params=["single", "spread"])
def collection(db, request):
    return db.create_collection("c", placement=request.param)


def code(call, *arguments, **options):
    with pytest.raises(OperationFailure) as raised:
        call(*arguments, **options)
    return raised.value.code


def value(db, expression):
    return next(db.aggregate([{"$documents": [{}]}, {"$project": {"v": expression}}]))["v"]


def ids(documents):
    return [document["_id"] for document in documents]


def nested(levels):
    return {"a": nested(levels - 1) if levels > 1 else 1}


def with_two_ids(key):
    fields = bson.encode({"_id": key})[4:-1] * 2
    return RawBSONDocument(struct.pack("<i", len(fields) + 5) + fields + b"\0")


def with_bad_text(key):
    return RawBSONDocument(bson.encode({"_id": key, "in": {"text": "????"}}).replace(b"????", b"a\xff\xfeb"))


def test_an_empty_timestamp_becomes_the_time_of_the_insert(collection):
    for key in range(10):
        collection.insert_one({"_id": key, "t": EMPTY})
    assert all(document["t"].time > 0 for document in collection.find())


def test_the_short_way_of_single_commands_answers_like_the_long_one(db, collection):
    """A comment takes a command off the short way."""
    values = [1, 1.0, 2, 3, "a", None, EMPTY, [1], {"$a": 1}, {"b": EMPTY}, nested(180)]

    def run(more):
        chance = random.Random(25)
        collection.delete_many({})
        for _ in range(400):
            key, field, size = chance.choice(values[:-1]), chance.choice(values), chance.randint(1, 4)
            new = chance.choice([{"_id": key, "f": field}, {"f": field, "_id": key}, with_two_ids(key)])
            change = chance.choice([{"$set": {"f": field}}, {"$inc": {"f": 1}}, {"f": field}, {"$set": {"_id": 9}}])
            query = {"filter": chance.choice([{}, {"_id": key}]), "batchSize": size, "limit": chance.randint(1, 5)}
            try:
                match chance.randrange(5):
                    case 0:
                        collection.insert_one(new, **more)
                    case 1:
                        reply = db.command("update", "c", updates=[{"q": {"_id": key}, "u": change}], **more)
                        yield reply["n"], reply["nModified"], [error["code"] for error in reply.get("writeErrors", [])]
                    case 2:
                        cursor = db.command("find", "c", **query, **more)["cursor"]
                        yield ids(cursor["firstBatch"]), cursor["id"] == 0
                    case 3:
                        cursor = db.command("aggregate", "c", pipeline=[], cursor={"batchSize": size}, **more)["cursor"]
                        yield ids(cursor["firstBatch"]), cursor["id"] == 0
                    case 4:
                        collection.delete_one({"_id": key})
            except OperationFailure as error:
                yield error.code
            yield [{**d, "f": d["f"] == EMPTY} if isinstance(d["f"], Timestamp) else d for d in collection.find()]

    assert list(run({})) == list(run({"comment": "long"}))


def test_the_id_index_has_the_collections_collation(db):
    names = db.create_collection("names", collation=CASELESS)
    names.insert_one({"_id": "abc"})
    names.create_index("_id", collation=CASELESS)
    names.drop_indexes()
    for other in ("ABC", "Abc", "aBc", "abC"):
        assert code(names.insert_one, {"_id": other}) == 11000
    (index,) = names.list_indexes()
    assert index["name"] == "_id_" and index["collation"]["strength"] == 2
    assert db.command("validate", "names")["nIndexes"] == db.command("collStats", "names")["nindexes"] == 1
    assert names.delete_one({"_id": "ABC"}).deleted_count == 1
    names.insert_one({"_id": "ABC"})


def test_a_path_that_ends_in_an_empty_array_has_no_key_in_a_sparse_index(db):
    db.c.create_index("l.n", unique=True, sparse=True)
    db.c.insert_many([{"l": []}, {"l": []}, {"l": [{"n": 1}, {}]}, {"l": [{"n": 2}, {}]}, {"l": [{"n": None}]}])
    assert code(db.c.insert_one, {"l": [{"n": 1}]}) == 11000
    assert db.command("validate", "c")["keysPerIndex"]["l.n_1"] == 3


def test_null_and_missing_are_one_group_where_the_id_has_one_field(collection):
    collection.insert_many([{"a": None}, {}])
    assert ids(collection.aggregate([{"$group": {"_id": {"a": "$a"}}}])) == [{"a": None}]
    assert len(ids(collection.aggregate([{"$group": {"_id": {"a": "$a", "b": "$b"}}}]))) == 2


def test_a_descending_sort_is_stable_and_its_pages_are_disjoint(collection):
    collection.insert_many([{"_id": key, "k": 1} for key in range(300)])

    def pages():
        return [key for at in range(0, 300, 30) for key in ids(collection.find(sort=[("k", -1)], skip=at, limit=30))]

    assert pages() == ids(collection.find().sort("k", -1)) == list(range(300))
    assert ids(collection.aggregate([{"$sort": {"k": -1}}])) == list(range(300))
    collection.create_index("k")
    assert sorted(pages()) == list(range(300))


def test_a_full_last_batch_is_followed_by_an_empty_one(db, collection):
    collection.insert_many([{"_id": key} for key in range(3)])
    with_cursor = collection.find(batch_size=3)
    assert len([next(with_cursor) for _ in range(3)]) == 3 and with_cursor.cursor_id != 0
    assert list(with_cursor) == [] and with_cursor.cursor_id == 0
    assert db.command("find", "c", batchSize=3, limit=3)["cursor"]["id"] == 0


def test_time_zones_are_olson_names_and_offsets_only(db):
    def hour(zone):
        return value(db, {"$hour": {"date": datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC), "timezone": zone}})

    assert [hour(zone) for zone in ("Asia/Kolkata", "US/Pacific", "CET", "Etc/GMT+5", "+0530")] == [5, 16, 1, 19, 5]
    assert {code(hour, zone) for zone in ("BST", "PST", "GMT+5", "UTC+1")} == {40485}


def test_an_update_takes_00_for_a_position_and_orders_new_fields_as_text(db):
    db.c.insert_one({"_id": 1, "x": [5, 6]})
    db.c.update_one({}, {"$set": {"x.00": 1, "10": 0, "9": 0, "1": 0, "0002": 0}})
    assert db.c.find_one()["x"] == [1, 6] and list(db.c.find_one())[2:] == ["0002", "1", "9", "10"]
    assert code(db.c.update_one, {}, {"$set": {"x.07": 1, "x.7": 2}}) == 40


def test_a_sum_with_decimals_takes_34_digits_of_a_double(db):
    assert value(db, {"$sum": [0.1, Decimal128("1")]}) == Decimal128("1.100000000000000005551115123125783")


@pytest.mark.largest_documents
def test_ids_and_indexed_values_may_be_as_long_as_documents(db, collection):
    long = "x" * (2 << 20)
    collection.create_index("v")
    collection.insert_many([{"_id": long + end, "v": long + end, "end": end} for end in "abc"])
    assert code(collection.insert_one, {"_id": long + "a"}) == 11000
    db.command("compact", "c")
    for field in ("_id", "v"):
        assert collection.find_one({field: long + "b"})["end"] == "b"
        assert collection.count_documents({field: {"$gt": long + "a"}}) == 2
    assert db.command("validate", "c")["valid"]


@pytest.mark.parametrize("ordered", [True, False])
@pytest.mark.parametrize(
    ("bad", "expected"), [(with_two_ids(500), 2), (nested(181), 15), (with_bad_text(500), 22)],
    ids=["two ids", "181 levels", "invalid UTF-8"])
def test_a_document_that_cannot_be_stored_is_reported_alone(collection, bad, expected, ordered):
    documents = [nested(180)] + [bad if key == 500 else {"_id": key} for key in range(1, 1000)]
    with pytest.raises(BulkWriteError) as raised:
        collection.insert_many(documents, ordered=ordered)
    assert [(error["index"], error["code"]) for error in raised.value.details["writeErrors"]] == [(500, expected)]
    assert code(collection.insert_one, bad) == expected
    assert collection.database.command("insert", "c", documents=[bad])["writeErrors"][0]["code"] == expected
    with pytest.raises(OperationFailure):
        collection.bulk_write([ReplaceOne({"_id": 500}, bad, upsert=True)])
    assert collection.count_documents({}) == (500 if ordered else 999)


def test_a_duplicate_key_is_written_as_mongodb_writes_it(db):
    for key, text in [
        (ObjectId("0" * 24), f"ObjectId('{'0' * 24}')"), (Binary(b"ab\xfe"), "BinData(0, 6162FE)"), (Int64(5), "5"),
        (datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC), "new Date(1577836800000)"), (1.0, "1.0"),
        ({"a": [1, "x"], "b": {}}, '{ a: [ 1, "x" ], b: {} }'), (Binary.from_uuid(uuid.UUID(UUID)), f'UUID("{UUID}")'),
    ]:
        db.c.insert_one({"_id": key})
        with pytest.raises(DuplicateKeyError) as raised:
            db.c.insert_one({"_id": key})
        assert raised.value.details["errmsg"].endswith(f"dup key: {{ _id: {text} }}")


def test_cluster_time_and_user_roles_are_variables(db):
    assert value(db, "$$CLUSTER_TIME").time > 0 and value(db, "$$USER_ROLES") == []


def test_strings_convert_to_and_from_binary_data(db):
    assert value(db, {"$toUUID": UUID}) == Binary.from_uuid(uuid.UUID(UUID))
    for form, text in {"base64": "w6k/Pg==", "base64url": "w6k_Pg", "hex": "C3A93F3E", "utf8": "é?>"}.items():
        assert value(db, {"$convert": {"input": "é?>".encode(), "to": "string", "format": form}}) == text
        to = {"type": "binData", "subtype": 128}
        assert value(db, {"$convert": {"input": text, "to": to, "format": form}}) == Binary("é?>".encode(), 128)
    assert code(value, db, {"$toUUID": UUID[1:]}) == 241


def test_explain_shows_express_stages(db):
    db.c.create_index("u", unique=True)
    db.c.insert_one({"_id": 1, "u": 1})
    for stage, command in [
        ("EXPRESS_IXSCAN", {"find": "c", "filter": {"_id": 1}}), ("EXPRESS_IXSCAN", {"find": "c", "filter": {"u": 1}}),
        ("EXPRESS_UPDATE", {"update": "c", "updates": [{"q": {"_id": 1}, "u": {"u": 2}}]}),
        ("EXPRESS_DELETE", {"delete": "c", "deletes": [{"q": {"_id": 1}, "limit": 1}]}),
    ]:
        assert f"'stage': '{stage}'" in str(db.command("explain", command))


CODES = {
    "a negative limit": (51024, {"find": "c", "limit": -1}),
    "multi with txnNumber": (
        72, {"update": "c", "updates": [{"q": {}, "u": {"$set": {"a": 1}}, "multi": True}], "txnNumber": Int64(1)}),
    "an empty sub-projection": (51270, {"find": "c", "projection": {"v": {}}}),
    "a unique index on _id": (197, {"createIndexes": "c", "indexes": [{"key": {"_id": 1}, "name": "i", "unique": 1}]}),
    "an index with an empty key": (67, {"createIndexes": "c", "indexes": [{"key": {}, "name": "i"}]}),
    "a schema of type integer": (9, {"find": "c", "filter": {"$jsonSchema": {"type": "integer"}}}),
    "an unknown field of a collation": (40415, {"find": "c", "collation": {"local": "en"}}),
    "the regex option g": (51108, {"find": "c", "filter": {"a": {"$regex": "a", "$options": "gi"}}}),
}


@pytest.mark.parametrize("mistake", CODES)
def test_the_code_of(db, mistake):
    expected, command = CODES[mistake]
    db.c.insert_one({})
    assert code(db.command, command) == expected


def test_the_code_of_too_large_a_distinct(collection):
    collection.insert_many([{"v": f"{n}" + "x" * (1 << 20)} for n in range(17)])
    assert code(collection.distinct, "v") == 17217


def test_databases_may_not_differ_in_case_only(db):
    db.c.insert_one({})
    for name in (db.name.upper(), db.name.replace("s", "S")):
        assert code(db.client[name].c.insert_one, {}) == 13297
        assert code(db.client.admin.command, "renameCollection", f"{db.name}.c", to=f"{name}.c") == 13297
