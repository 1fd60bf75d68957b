"""`let` of the commands that change documents: values, worked out once for the whole command."""

import pytest
from pymongo import ReturnDocument
from test_indexes import code


@pytest.fixture
def stones(db):
    db.create_collection("stones", placement="spread")
    db.stones.insert_many([{"_id": i, "a": i} for i in range(20)])
    return db.stones


def test_updates_see_the_variables_in_filter_and_pipeline(db, stones):
    reply = db.command(
        "update", "stones", let={"least": 15, "plus": {"$add": [50, 50]}},
        updates=[
            {"q": {"$expr": {"$gte": ["$a", "$$least"]}}, "u": [{"$set": {"b": "$$plus"}}], "multi": True},
            {"q": {"_id": 1}, "u": [{"$set": {"b": {"$add": ["$a", "$$plus"]}}}]},
        ])
    assert (reply["n"], reply["nModified"]) == (6, 6)
    assert sorted((d["_id"], d["b"]) for d in stones.find({"b": {"$exists": True}})) == [
        (1, 101), (15, 100), (16, 100), (17, 100), (18, 100), (19, 100)]


def test_an_update_of_one_document_in_any_group_sees_them(db, stones):
    result = stones.update_one(
        {"$expr": {"$eq": ["$a", "$$which"]}}, [{"$set": {"hit": "$$which"}}], let={"which": 7})
    assert (result.matched_count, result.modified_count) == (1, 1)
    assert [d["_id"] for d in stones.find({"hit": 7})] == [7]


def test_an_upsert_sees_them(db, stones):
    statement = {"q": {"_id": "new"}, "u": [{"$set": {"v": "$$v"}}], "upsert": True}
    reply = db.command("update", "stones", let={"v": {"$add": [1, 2]}}, updates=[statement])
    assert reply["n"] == 1 and stones.find_one({"_id": "new"}) == {"_id": "new", "v": 3}
    # What it would insert for an expression, nobody can tell.
    reply = db.command("update", "stones", updates=[{**statement, "q": {"$expr": {"$eq": ["$_id", 1]}}}], let={"v": 1})
    assert reply["writeErrors"][0]["code"] == 224


def test_deletions_and_find_and_modify_see_values_of_expressions(db, stones):
    assert stones.delete_many({"$expr": {"$lt": ["$a", "$$most"]}}, let={"most": {"$add": [2, 3]}}).deleted_count == 5
    changed = stones.find_one_and_update(
        {"$expr": {"$eq": ["$a", "$$which"]}}, [{"$set": {"b": "$$which"}}], return_document=ReturnDocument.AFTER,
        let={"which": {"$multiply": [2, 5]}})
    assert changed == {"_id": 10, "a": 10, "b": 10}
    assert [d["_id"] for d in stones.find({"$expr": {"$eq": ["$a", "$$w"]}}, let={"w": {"$add": [9, 9]}})] == [18]


def test_a_value_is_no_expression_once_it_is_worked_out(db, stones):
    stones.update_one({"_id": 1}, [{"$set": {"text": "$$text"}}], let={"text": {"$literal": "$a"}})
    assert stones.find_one({"_id": 1})["text"] == "$a"


def test_an_unknown_variable_is_an_error_of_the_statement(db, stones):
    assert code(stones.update_one, {"_id": 1}, [{"$set": {"b": "$$nothing"}}], let={"v": 1}) == 17276


def test_explain_sees_them(db, stones):
    query = {"$expr": {"$gte": ["$a", "$$least"]}}
    for command in [
        {"find": "stones", "filter": query},
        {"aggregate": "stones", "pipeline": [{"$match": query}], "cursor": {}},
    ]:
        reply = db.command("explain", {**command, "let": {"least": {"$add": [10, 5]}}})
        parts = reply.get("shards", {"": reply}).values()
        assert sum(part["executionStats"]["nReturned"] for part in parts) == 5
    deletion = {"delete": "stones", "deletes": [{"q": query, "limit": 0}]}
    reply = db.command("explain", {**deletion, "let": {"least": 15}})
    parts = reply["executionStats"]["executionStages"]["shards"]
    assert sum(part["executionStages"]["nWouldDelete"] for part in parts) == 5


def test_collections_that_the_router_makes_see_them_and_the_time(db):
    query = {"$expr": {"$eq": ["$_id", "$$name"]}}
    shown = {"year": {"$year": "$$NOW"}}
    found = db.client.config.shards.find_one(query, shown, let={"name": "g2"})
    assert found["_id"] == "g2" and found["year"] > 2020


def test_an_id_that_depends_on_the_time_is_looked_for_in_its_group(db, stones):
    for n in range(1, 20):
        wanted = {"$cond": [{"$gt": [{"$year": "$$NOW"}, 2020]}, n, 0]}
        assert stones.find_one({"$expr": {"$eq": ["$_id", wanted]}})["a"] == n
