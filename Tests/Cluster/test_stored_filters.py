"""Filters that outlive their command: validators, views, partial indexes, the profiler's.

The fixture `nothing_holds_a_node` looks at the logs.
"""

from datetime import UTC, datetime, timedelta

import pytest
from pymongo.errors import WriteError

pytestmark = pytest.mark.sharded

MANY = {"$or": [{"a": n, "b": {"$gt": 0}} for n in range(60_000)]}
NUMBERS = {"$range": [{"$strLenCP": "$ns"}, 10_000]}
COSTLY = {"$expr": {"$map": {"input": NUMBERS, "in": {"$sum": NUMBERS}}}}


def refusal(collection, document):
    with pytest.raises(WriteError) as refused:
        collection.insert_one(document)
    assert refused.value.code == 121
    return refused.value.details["errInfo"]["details"]


def test_a_validator_knows_the_time_of_the_write(db):
    past = {"$expr": {"$lte": ["$at", "$$NOW"]}}
    db.create_collection("c", validator={"n": 1, **past})
    now = datetime.now(UTC)
    db.c.insert_one({"n": 1, "at": now - timedelta(hours=1)})
    assert db.c.update_one({}, {"$currentDate": {"at": True}}).modified_count == 1
    for n, hours, broken in [(1, 1, 1), (2, -1, 0)]:
        details = refusal(db.c, {"n": n, "at": now + timedelta(hours=hours)})
        assert [each["index"] for each in details["clausesNotSatisfied"]] == [broken]


def test_the_reasons_of_a_refusal_go_by_the_collation(db):
    collation = {"locale": "en", "strength": 2}
    db.create_collection("c", validator={"s": "a", "n": 1}, collation=collation)
    details = refusal(db.c, {"s": "A", "n": 2})
    assert [each["index"] for each in details["clausesNotSatisfied"]] == [1]


def test_F04_a_long_validator(db):
    db.create_collection("c", validator=MANY, placement="single")
    db.c.insert_one({"a": 59_999, "b": 1})
    # Each of the conditions would quote the value.
    assert refusal(db.c, {"a": "x" * 100_000})["operatorName"] == "$or"
    assert db.c.count_documents({}) == 1


def test_F04_a_long_view(db):
    db.create_collection("c", placement="single")
    db.c.insert_many({"a": n, "b": n} for n in range(3))
    db.create_collection("v", viewOn="c", pipeline=[{"$match": MANY}])
    db.create_collection("w", viewOn="v", pipeline=[{"$match": {"a": {"$lt": 9}}}])
    assert db.w.distinct("a") == [1, 2]


def test_F04_a_long_partial_filter(db):
    db.create_collection("c", placement="single")
    listed = {"a": {"$in": list(range(100_000, 0, -1))}}
    db.c.insert_many({"a": n, "k": n} for n in range(100))
    db.c.create_index("k", partialFilterExpression=listed, unique=True)
    db.c.insert_one({"a": 0, "k": 5})
    with pytest.raises(WriteError, match="duplicate key"):
        db.c.insert_one({"a": 1, "k": 5})
    for least, found, stage in [(1, 1, "IXSCAN"), (0, 2, "COLLSCAN")]:
        query = {"k": 5, "a": {"$in": list(range(2_000, least - 1, -1))}}
        assert db.c.count_documents(query) == found
        assert stage in str(db.c.find(query).explain()["queryPlanner"]["winningPlan"])


def test_F11_a_nested_query_meets_a_nested_partial_filter(db):
    def nested(operator, other, name):
        inner = {name: 0}
        for n in range(20):
            inner = {operator: [{other: [inner, {name: {"$gte": 0}}]}, {name: -n}]}
        return inner

    db.c.insert_one({"k": 1, "b": 0})
    db.c.create_index("k", partialFilterExpression=nested("$or", "$and", "a"))
    assert db.c.count_documents({"k": 1, **nested("$or", "$and", "b")}) == 1


def test_F11_a_costly_filter_of_the_profiler_matches_nothing(shared_cluster, db):
    here = shared_cluster.node(1)[db.name]
    try:
        for given, count in [(COSTLY, 0), ({"$or": [{"op": "insert"}, MANY]}, 1)]:
            here.command("profile", 1, filter=given)
            here.c.insert_one({})
            assert len(list(here.system.profile.find({"op": "insert"}))) == count
    finally:
        here.command("profile", 0, filter="unset")


def test_long_filters_hold_after_all_nodes_were_killed(cluster):
    db = cluster.client().killed
    listed = {"$in": list(range(1, 20_000))}
    db.create_collection("c", validator={"k": listed}, placement="single")
    db.c.create_index("k", partialFilterExpression={"a": listed}, unique=True)
    db.c.insert_one({"a": 1, "k": 1})
    for node in (1, 2, 3):
        cluster.run("kill", node)
    cluster.mend()
    again = cluster.client()[db.name].c
    assert again.delete_one({"a": 1, "k": 1}).deleted_count == 1
    assert refusal(again, {"k": 0})["operatorName"] == "$in"
    again.insert_many([{"a": 1, "k": 1}, {"a": 0, "k": 1}])
    with pytest.raises(WriteError, match="duplicate key"):
        again.insert_one({"a": 2, "k": 1})
