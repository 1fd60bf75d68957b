"""Answers of MongoDB 8.0.23, written in, where Cairn's once differed. `test_judge.py` finds such cases."""

import datetime
import uuid

import pytest
from bson import Binary, Decimal128, Int64, Timestamp
from closed import code
from judge.comparison import same
from pymongo.errors import OperationFailure

NAN, INFINITY, D = float("nan"), float("inf"), Decimal128
CASELESS = {"locale": "en", "strength": 2}
EPOCH = datetime.datetime(1970, 1, 1)


@pytest.fixture(params=["single", "spread"])
def collection(db, request):
    return db.create_collection("c", placement=request.param)


def numbered(documents):
    return [{"_id": number, **document} for number, document in enumerate(documents)]


def window(function):
    return [{"$setWindowFields": {"sortBy": {"_id": 1}, "output": {"z": function}}}]


EXPRESSIONS = [
    ({"$round": [1.5e25, 2]}, 1.5e25),
    ({"$add": [-(2**31), -1, 2]}, -(2**31) + 1),
    ({"$round": [D("7.5"), 2]}, D("7.50")),
    ({"$ln": D("10")}, D("2.302585092994045684017991454684364")),
    ({"$log": [D("1000"), 10]}, D("3")),
    ({"$sqrt": D("10")}, D("3.162277660168379331998893544432719")),
    ({"$sin": D("0.5")}, D("0.4794255386042030002732879352155714")),
    ({"$degreesToRadians": D("0.5")}, D("0.008726646259971647884618453842443065")),
    ({"$lt": [{"$exp": D("1000")}, D("2E+434")]}, True),
    ({"$toDecimal": 9999999999999998.0}, D("1.00000000000000E+16")),
    ({"$toString": 9999999999999998.0}, "9999999999999998"),
    ({"$toLower": 123456.789}, "123457"),
    ({"$toUpper": Timestamp(1, 1)}, "JAN  1 00:00:01:1"),
    ({"$substrBytes": ["hello", D("1.5"), 3]}, "llo"),
    ({"$subtract": [EPOCH + datetime.timedelta(milliseconds=3), 2.5]}, EPOCH),
    ({"$sortArray": {"input": [{"a": [3, 1]}, {"a": [2]}], "sortBy": {"a": 1}}}, [{"a": [2]}, {"a": [3, 1]}]),
    ({"$toHashedIndexKey": "a"}, Int64(2780795045148116090)),
    ({"$toHashedIndexKey": 1.9}, Int64(5902408780260971510)),
    ({"$toHashedIndexKey": {"a": 1}}, Int64(-8705610352600103477)),
]


@pytest.mark.parametrize(("expression", "right"), EXPRESSIONS)
def test_expressions(db, expression, right):
    found = next(db.aggregate([{"$documents": [{}]}, {"$project": {"z": expression}}]))["z"]
    assert same(found, right, is_loose=False), found


GRAPH = {"from": "c", "startWith": "$s", "connectFromField": "none", "connectToField": "t", "as": "z"}
OWN = {"localField": "a", "foreignField": "b", "pipeline": [{"$documents": [{"b": 1}, {"b": 2}]}], "as": "z"}
FILL = {"partitionByFields": ["p"], "sortBy": {"_id": 1}, "output": {"z": {"method": "locf"}}}
BUCKETS = {"groupBy": "$a", "buckets": 1, "output": {"z": {"$push": "$a"}}}
PAIRS = ["$x", {"$add": ["$_id", 1]}]
# The documents, the pipeline, its options, and the field z of the results in the order of their _ids.
PIPELINES = [
    ([{"a": 2}], [{"$lookup": OWN}], {}, [[{"b": 2}]]),
    ([{"s": [[1, 2]], "t": [1, 2]}], [{"$graphLookup": GRAPH}, {"$set": {"z": "$z._id"}}], {}, [[0]]),
    ([{}, {}, {"x": 1}], window({"$shift": {"output": "$x", "by": 1, "default": 0}}), {}, [0, 1, 0]),
    ([{"p": None, "z": 1}, {}], [{"$fill": FILL}], {}, [1, None]),
    ([{"x": 1}, {"x": 2}], window({"$expMovingAvg": {"input": "$x", "N": 3}}), {}, [1.0, 1.5]),
    ([{"x": D("1")}, {"x": 2}], window({"$covarianceSamp": PAIRS}), {}, [D("0.5")] * 2),
    ([{"x": 1}, {"x": INFINITY}, {"x": 3}], window({"$covariancePop": PAIRS}), {}, [INFINITY] * 3),
    ([{"a": 2}, {"a": 1}], [{"$sort": {"_id": 1}}, {"$bucketAuto": BUCKETS}], {}, [[2, 1]]),
    ([{"z": [{}, 1]}], [{"$setWindowFields": {"output": {"z.n": {"$count": {}}}}}], {}, [[{"n": 1}] * 2]),
    ([{"z": 1}], [{"$set": {}}], {}, [1]),
    (
        [{"z": 1}],
        [{"$set": {"z": {"y": "$$v"}}}, {"$set": {"z": {"$type": "$z.y"}}}],
        {"let": {"v": "$$REMOVE"}},
        ["missing"],
    ),
    ([{}], [{"$set": {"z": "$$w"}}], {"let": {"v": 1, "w": {"$add": ["$$v", 1]}}}, [2]),
    ([{"s": "a", "t": "A"}], [{"$graphLookup": GRAPH}, {"$set": {"z": "$z._id"}}], {"collation": CASELESS}, [[0]]),
    ([{"p": "a", "z": 1}, {"p": "A"}], [{"$fill": FILL}], {"collation": CASELESS}, [1, 1]),
    (
        [{"a": "a"}, {"a": "A"}],
        [{"$sort": {"_id": 1}}, {"$bucketAuto": {**BUCKETS, "buckets": 2}}],
        {"collation": CASELESS},
        [["a", "A"]],
    ),
    (
        [{"p": "a", "z": 0}, {"p": "A", "z": 2}],
        [
            {"$densify": {"field": "z", "partitionByFields": ["p"], "range": {"step": 1, "bounds": "partition"}}},
            {"$set": {"_id": "$z"}},
        ],
        {"collation": CASELESS},
        [0, 1, 2],
    ),
]


@pytest.mark.parametrize(("documents", "pipeline", "options", "right"), PIPELINES)
def test_pipelines(collection, documents, pipeline, options, right):
    collection.insert_many(numbered(documents))
    found = [each.get("z") for each in collection.aggregate([*pipeline, {"$sort": {"_id": 1}}], **options)]
    assert same(found, right, is_loose=False), found


@pytest.mark.parametrize(
    ("before", "query", "update", "after"),
    [
        ([[1, 2], [2, 3]], {}, {"$pull": {"a": {"$all": [1, 2]}}}, [[2, 3]]),
        ([1], {}, {"$push": {"a": {"$each": [2], "$slice": 1}}}, [1]),
        ([1, 2, 3], {"a": {"$all": [1, 3]}}, {"$set": {"a.$": 0}}, [1, 2, 0]),
        ([1, 2, 3], {"$or": [{"a": 2}, {"a": 4}]}, {"$set": {"a.$": 0}}, [1, 0, 3]),
        ([5], {"a": {"$exists": True}}, {"$set": {"a.$": 0}}, [0]),
    ],
)
def test_updates_of_arrays(collection, before, query, update, after):
    collection.insert_one({"a": before})
    assert collection.update_one(query, update).modified_count == 1
    assert collection.find_one()["a"] == after


def test_filters_and_projections(collection):
    collection.insert_one({"_id": 0, "a": [1, 2, 3], "b": [5, 6], "n": NAN, "o": {"x": 1}, "s": "bar " + "x" * 8192})
    assert collection.find_one({"a": {"$all": [1, 3]}}, {"a.$": 1})["a"] == [3]
    assert collection.find_one({"b": 6}, {"a.$": 1})["a"] == [2]
    assert not collection.find_one({"$jsonSchema": {"properties": {"n": {"maximum": 100}}}})
    assert collection.find_one({"$jsonSchema": {"required": ["o.x"]}})
    assert not collection.find_one({"$jsonSchema": {"properties": {"o.x": {"type": "string"}}}})
    assert not collection.find_one({"s": {"$regex": "(?=.*foo)(?=.*bar)"}})


def test_a_partial_index_takes_all(collection):
    collection.create_index("n", unique=True, partialFilterExpression={"a": {"$all": [1, 2]}})
    collection.insert_many([{"a": [1, 2], "n": 1}, {"a": [1], "n": 1}])
    assert code(lambda: collection.insert_one({"a": [2, 1, 3], "n": 1})) == 11000
    assert collection.count_documents({"a": 1, "n": 1}) == 2


def pipeline(*stages):
    return {"aggregate": "c", "pipeline": list(stages), "cursor": {}}


@pytest.mark.parametrize(
    ("command", "right"),
    [
        (pipeline({"$group": {"_id": {"a": 1}}}), 17390),
        (pipeline({"$count": "_id"}), 15948),
        (pipeline({"$collStats": {"latencyStats": {"histograms": "yes"}}}), 14),
        (pipeline({"$collStats": {"storageStats": None}}), 0),
        ({**pipeline(), "cursor": {"size": 1}}, 40415),
        ({**pipeline(), "let": {"v": "$a"}}, 4890500),
        ({"find": "c", "readConcern": "local"}, 14),
        ({"find": "c", "readConcern": {"level": "all"}}, 2),
        ({"find": "c", "writeConcern": {"w": 1}}, 72),
        ({"find": "c", "hint": 1}, 9),
        ({"find": "c", "sort": {"$natural": 2}}, 2),
        ({"find": "c", "collation": {"locale": "en", "strength": "2"}}, 14),
        ({"find": "c", "collation": {"locale": "en", "strength": None}}, 0),
        ({"insert": "c", "documents": [{}], "ordered": 1}, 14),
        ({"insert": "c", "documents": [{}], "writeConcern": {"w": {}}}, 9),
        ({"listCollections": 1, "readConcern": {"level": "majority"}}, 72),
        ({"create": "d", "changeStreamPreAndPostImages": {"enabled": 1}}, 14),
        ({"create": "d", "changeStreamPreAndPostImages": None}, 0),
        ({"create": "d", "capped": True, "size": 0}, 2),
    ],
)
def test_arguments(db, command, right):
    db.create_collection("c")
    assert code(lambda: db.command(command)) == right


def test_a_wrong_argument_destroys_nothing(db):
    db.c.insert_one({"_id": 0})
    assert code(lambda: db.command("dropDatabase", 42))
    own = next(db.list_collections())["info"]["uuid"]
    for given, right in ((Binary.from_uuid(uuid.uuid4()), 361), (own, 0)):
        assert db.c.count_documents({}) == 1
        delete = {"ops": [{"delete": 0, "filter": {}}], "nsInfo": [{"ns": db.c.full_name, "collectionUUID": given}]}
        assert code(lambda delete=delete: db.client.admin.command({"bulkWrite": 1, **delete})) == right


def test_a_write_concern_that_cannot_be_met_is_told_of_a_change_of_the_catalog(db):
    assert db.command("create", "c", writeConcern={"w": 9})["writeConcernError"]["code"] == 100


def test_a_new_collection_has_its_index_and_no_comment(db):
    db.create_collection("c", comment="why")
    assert db.c.options() == {}
    assert {each["name"] for each in db.c.aggregate([{"$indexStats": {}}])} == {"_id_"}


def test_connections_have_different_ids(cluster):
    ids = [cluster.node(1).admin.command("hello")["connectionId"] for _ in range(8)]
    assert len(set(ids)) == len(ids)


def test_what_tools_ask_a_router(db):
    admin = db.client.admin
    assert admin.command("listShards")["shards"] == list(db.client.config.shards.find())
    assert admin.command("isdbgrid")["isdbgrid"] == 1 and admin.command("balancerStatus")["mode"] == "off"
    concerns = admin.command("setDefaultRWConcern", defaultWriteConcern={"w": 1})
    assert concerns["defaultWriteConcern"] == admin.command("getDefaultRWConcern")["defaultWriteConcern"]
    assert code(lambda: admin.command("setDefaultRWConcern", defaultWriteConcern={"w": 3})) == 2
    assert [
        code(lambda each=each: admin.command("setFeatureCompatibilityVersion", each)) for each in ("8.0", "7.0")
    ] == [0, 2]
    assert admin.command("getClusterParameter", "defaultMaxTimeMS")["clusterParameters"][0]["readOperations"] == 0
    status = admin.command("serverStatus")
    assert status["mem"]["virtual"] > status["mem"]["resident"] and status["globalLock"]["activeClients"]["total"] >= 1
    db.c.insert_one({})
    assert db.command("validate", "c")["missingIndexEntries"] == []


def test_a_resume_token_begins_with_its_time_and_one_without_still_resumes(db):
    db.create_collection("c")
    with db.c.watch() as stream:
        for number in (1, 2):
            db.c.insert_one({"_id": number})
        event = stream.next()
    text, time = event["_id"]["_data"], event["clusterTime"]
    assert text[:18] == f"82{time.time:08X}{time.inc:08X}"
    for token in (text, text[18:]):
        with db.c.watch(resume_after={"_data": token}) as stream:
            assert stream.next()["documentKey"] == {"_id": 2}


def test_an_index_becomes_unique_in_two_steps(collection):
    db = collection.database

    def change(dry_run=False, **fields):
        return db.command("collMod", "c", index={"name": "a_1", **fields}, dryRun=dry_run)

    collection.insert_many(numbered({"a": a} for a in [1, 1, [2, 3], 3, 4]))
    collection.create_index("a")
    assert code(lambda: change(unique=True)) == code(lambda: change(prepareUnique=True, hidden=True)) == 72
    assert change(prepareUnique=True)["prepareUnique_new"] is True
    assert collection.index_information()["a_1"]["prepareUnique"] is True
    assert code(lambda: collection.insert_one({"a": 4})) == 11000
    assert collection.update_one({"_id": 0}, {"$set": {"b": 1}}).modified_count == 1
    with pytest.raises(OperationFailure) as refusal:
        change(unique=True)
    assert (refusal.value.code, refusal.value.details["violations"]) == (359, [{"ids": [0, 1]}, {"ids": [2, 3]}])
    collection.delete_many({"_id": {"$in": [1, 3]}})
    change(unique=True, dry_run=True)
    assert "unique" not in collection.index_information()["a_1"]
    assert change(unique=True)["unique_new"] is True
    assert collection.index_information()["a_1"] == {"v": 2, "key": [("a", 1)], "unique": True}
    assert code(lambda: collection.insert_one({"a": 2})) == 11000
    assert change(forceNonUnique=True)["forceNonUnique_new"] is True
    collection.insert_one({"a": 2})


@pytest.mark.parametrize("key", [{"a": 1, "b.$**": 1}, {"a": -1, "b.$**": -1, "c": 1}, {"b.$**": 1, "a": 1}])
def test_a_compound_wildcard_index_finds_what_a_scan_does(collection, key):
    inner = [{}, {"b": 1}, {"b": {"x": 1}}, {"b": {"x": [1, 2], "y": {"z": 2}}}, {"b": [{"x": 3}]}]
    collection.insert_many(numbered({**a, **b} for a in [{}, {"a": 1}, {"a": 2}, {"a": {"k": [1]}}] for b in inner))
    collection.create_index(list(key.items()), name="i")
    collection.update_one({"_id": 7}, {"$set": {"a": 2}})
    for a in [1, None, {"$in": [1, 2]}, {"$gt": 1}]:
        for b in [{"b.x": 1}, {"b.x": {"$gte": 2}}, {"b.y": {"$exists": True}}] + [{}] * (next(iter(key)) == "a"):
            query = {"a": a, **b}
            assert "IXSCAN" in str(collection.find(query).explain()["queryPlanner"])
            found, scanned = (collection.find(query, hint=hint, sort=[("_id", 1)]) for hint in ("i", [("$natural", 1)]))
            assert list(found) == list(scanned), query
    assert code(lambda: collection.insert_one({"a": [1]})) == 7246301
    assert collection.database.command("validate", "c")["valid"]


@pytest.mark.parametrize(
    ("key", "projection", "expected"),
    [
        ({"a": 1, "$**": 1}, None, 67),
        ({"a": 1, "$**": 1}, {"b": 0}, 7246209),
        ({"a": 1, "$**": 1}, {"a.x": 0}, 7246209),
        ({"a": 1, "$**": 1}, {"a": 1}, 7246208),
        ({"a.b": 1, "a.$**": 1}, None, 7246204),
        ({"a.$**": 1, "b.$**": 1}, None, 7246201),
        ({"a": "hashed", "b.$**": 1}, None, 67),
    ],
)
def test_a_wildcard_leaves_out_the_other_fields_of_its_index(db, key, projection, expected):
    options = {"wildcardProjection": projection} if projection else {}
    assert code(lambda: db.c.create_index(list(key.items()), **options)) == expected


def test_an_array_at_a_position_of_another_is_not_parallel_to_it(collection):
    collection.create_index([("a.y", 1), ("a.0.x", 1)], name="i")
    collection.insert_one({"_id": 1, "a": [{"x": [1, 2], "y": 3}, {"y": 4}]})
    assert collection.count_documents({"a.y": 4, "a.0.x": 2}, hint="i") == 1
    assert code(lambda: collection.insert_one({"a": [{"x": [1, 2], "y": [3, 4]}]})) == 171


@pytest.mark.parametrize("count", [2, 1_100])
def test_find_shows_record_ids_and_sort_keys(collection, count):
    collection.insert_many({"_id": -n, "b": [n + 5, n]} for n in range(count))
    shown = {"r": {"$meta": "recordId"}, "k": {"$meta": "sortKey"}}
    found = list(collection.find({}, shown, sort=[("b", 1), ("c", 1)]))
    assert [(d["b"][1], d["k"]) for d in found] == [(n, [n, None]) for n in range(count)]
    assert [d["r"] for d in found] == sorted({d["$recordId"] for d in collection.find(show_record_id=True)})
    refused = [code(lambda kind=kind: collection.find_one({}, {"m": {"$meta": kind}})) for kind in ("sortKey", "x", 1)]
    assert refused == [2, 17308, 17307]
    assert code(lambda: collection.find_one({}, {"a": 1, "a.b": shown["r"]})) == 31249
    assert code(lambda: collection.find_one({}, {"a.b": 1, "a": shown["r"]})) == 31250


def test_powers_of_two_that_bound_buckets_are_integers_where_they_are_whole(collection):
    collection.insert_many(numbered([{"v": 1}, {"v": 3.5}, {"v": 2**31 - 1}]))
    found = collection.aggregate([{"$bucketAuto": {"groupBy": "$v", "buckets": 3, "granularity": "POWERSOF2"}}])
    assert same([bound for bucket in found for bound in bucket["_id"].values()], [0.5, 2, 2, 4, 4, Int64(2**31)], False)


def test_a_replacement_is_not_upserted_under_an_id_that_its_filter_would_miss(collection):
    assert code(lambda: collection.replace_one({"_id.a": 1}, {"x": 1}, upsert=True)) == 111
    assert collection.count_documents({}) == 0


@pytest.mark.parametrize("method", ["update_one", "update_many", "find_one_and_update"])
def test_an_upsert_makes_its_id_of_the_fields_that_filter_and_update_name(collection, method):
    for day in range(8):
        for query, update, made in (
            ({"_id.day": day, "_id.page": "a"}, {}, {"day": day, "page": "a"}),
            ({"_id": {"$in": [day]}}, {}, day),
            ({"k": day}, {"$setOnInsert": {"_id.k": day}}, {"k": day}),
        ):
            for _ in range(2):
                getattr(collection, method)(query, {"$inc": {"n": 1}} | update, upsert=True)
            assert collection.find_one({"_id": made})["n"] == 2
        getattr(collection, method)({"p": day}, [{"$set": {"_id": {"of": "$p"}}}], upsert=True)
        assert collection.find_one({"_id": {"of": day}})["p"] == day
    assert collection.count_documents({}) == 32


@pytest.mark.parametrize(
    "options", [{"let": None}, {"whenNotMatched": None}, *({"into": {"db": name, "coll": "m"}} for name in (None, ""))]
)
def test_merge_takes_null_for_an_option_that_is_not_given(db, options):
    db.c.insert_one({"_id": 1})
    db.c.aggregate([{"$merge": {"into": "m"} | options}])
    assert list(db.m.find()) == [{"_id": 1}]


def test_out_takes_null_for_no_time_series(db):
    db.c.insert_one({"_id": 1})
    db.c.aggregate([{"$out": {"db": db.name, "coll": "m", "timeseries": None}}])
    assert list(db.m.find()) == [{"_id": 1}]


def test_indexes_are_listed_as_specifications_when_builds_are_asked_about(db):
    db.c.insert_one({})
    listed = db.command("listIndexes", "c", includeIndexBuildInfo=True)["cursor"]["firstBatch"]
    assert listed == [{"spec": {"v": 2, "key": {"_id": 1}, "name": "_id_"}}]
    assert code(lambda: db.command("listIndexes", "c", includeIndexBuildInfo=True, includeBuildUUIDs=True)) == 72
