"""A few documents that are wide, or a short request with a long list in it.

Each of these takes a loop for many times its share unless the work is counted.
The fixture `nothing_holds_a_node` looks at the logs.
"""

import re

import pytest
from pymongo.errors import ExecutionTimeout, OperationFailure

pytestmark = pytest.mark.sharded

LONG = [n * 7_919 % 80_021 for n in range(80_021)]
WIDE = {f"f{n}": n for n in range(80_000)}


def test_F04_many_paths_into_one_wide_document(db):
    db.c.insert_one({"_id": 1, "v": WIDE})
    paths = {f"x{n}": f"$v.f{79_999 - n}" for n in range(500)}
    assert db.c.find_one({"_id": 1}, paths)["x499"] == 79_500
    renames = {f"v.f{79_999 - n}": f"g{n}" for n in range(300)}
    assert db.c.update_one({"_id": 1}, {"$rename": renames}).modified_count == 1


def test_F04_a_long_array_is_sorted_and_sorted_by(db):
    db.c.insert_many({"_id": n, "v": [*LONG, -n]} for n in range(4))
    assert [found["_id"] for found in db.c.find().sort("v")] == [3, 2, 1, 0]
    first = db.c.find_one_and_update(
        {},
        {"$push": {"v": {"$each": [-9], "$sort": 1}}},
        {"v": {"$slice": 3}},
        sort=[("v", 1)],
        return_document=True,
    )
    assert first == {"_id": 3, "v": [-9, -3, 0]}


def test_F04_long_lists_in_the_arguments_of_writes(db):
    db.c.insert_one({"_id": 1, "v": [1, "a.7"]})
    patterns = [re.compile(f"a.{n}") for n in range(20_000)]
    db.c.update_one({"_id": 1}, {"$pull": {"v": {"$in": patterns}}})
    values = {"$in": list(range(500_000, 0, -1))}
    db.c.update_one({"_id": 1}, {"$inc": {"v.$[e]": 1}}, array_filters=[{"e": values}])
    assert db.c.find_one_and_delete({"v": values}) == {"_id": 1, "v": [2]}


def test_F05_long_filters_meet_many_indexes(db):
    db.create_collection("c", placement="single")
    for n in range(40):
        db.c.create_index([("a", 1), (f"b{n}", 1)])
    db.c.insert_one({"a": 5})
    branches = [{"a": n, "c": None} for n in range(900)]
    assert db.c.count_documents({"$or": branches}) == 1
    db.c.create_index("$**")
    assert db.c.find_one({f"f{n}": n for n in range(2_500)}) is None


def test_F09_one_value_in_many_places_is_refused(db):
    db.c.insert_one({"_id": 1, "v": [0] * 10_000})
    with pytest.raises(OperationFailure) as refused:
        db.c.update_one({"_id": 1}, {"$set": {"v.$[]": "x" * 300_000}})
    assert refused.value.code == 10334


def test_F11_a_projection_behind_a_merge_ends_with_its_time(db):
    db.c.insert_many({"n": n} for n in range(20))
    numbers = {"$range": ["$n", 10_000]}
    costly = {"sum": {"$sum": {"$map": {"input": numbers, "in": {"$sum": numbers}}}}}
    # With a record's id each group answers for itself, and the router projects.
    cursor = db.c.find({}, costly, show_record_id=True).sort("n").limit(1)
    with pytest.raises(ExecutionTimeout):
        next(cursor.max_time_ms(500))


def test_F11_an_upserted_document_is_projected_before_it_is_stored(db):
    def upsert(shown):
        change = {"$set": {"n": 0}}
        return db.c.find_one_and_update(
            {"_id": 1}, change, {"x": shown}, upsert=True, return_document=True
        )

    with pytest.raises(OperationFailure, match="zero"):
        upsert({"$divide": [1, "$n"]})
    assert db.c.count_documents({}) == 0
    numbers = {"$range": ["$n", 1_000]}
    costly = {"$max": {"$map": {"input": numbers, "in": {"$sum": numbers}}}}
    assert upsert(costly) == {"_id": 1, "x": 499_500}


def test_F11_many_filters_behind_many_stages(db):
    db.c.insert_one({"_id": 1})
    stages = [{"$set": {"a": 1}}] * 300 + [{"$match": {"b": None}}] * 300
    assert list(db.c.aggregate(stages)) == [{"_id": 1, "a": 1}]


def test_F09_distinct_values_of_a_view(db):
    db.c.insert_many({"v": LONG} for _ in range(3))
    db.create_collection("v", viewOn="c", pipeline=[])
    assert db.v.distinct("v") == sorted(LONG)


def test_F09_a_message_quotes_the_beginning_of_a_document(db):
    db.c.insert_one({"_id": 1, **WIDE})
    with pytest.raises(OperationFailure, match='"f1"') as refused:
        db.c.aggregate([{"$replaceWith": "$f0"}])
    assert len(refused.value.details["errmsg"]) < 5_000


def test_F05_a_wildcard_index_of_many_paths(db):
    paths = {f"f{n}": 1 for n in range(0, 3_000, 2)}
    db.c.create_index("$**", wildcardProjection=paths)
    db.c.insert_one({f"f{n}": n for n in range(1_500)})
    for n, stage in [(1_498, "IXSCAN"), (1_499, "COLLSCAN")]:
        assert db.c.count_documents({f"f{n}": n}) == 1
        assert stage in str(db.c.find({f"f{n}": n}).explain())


@pytest.mark.largest_documents
def test_F09_an_explanation_beyond_a_message_is_an_error(db):
    db.c.insert_one({})
    # Each group's plan repeats the filter.
    command = {"find": "c", "filter": {"a": "x" * 5_000_000}}
    with pytest.raises(OperationFailure, match="does not fit") as refused:
        db.command("explain", command, verbosity="queryPlanner")
    assert refused.value.code == 10334
