"""The plans that drivers are shown: MongoDB's stages and numbers, in each verbosity."""

import pytest

pytestmark = pytest.mark.sharded


@pytest.fixture
def stones(db):
    db.stones.insert_many([{"_id": i, "a": i % 3, "b": i % 100, "t": i} for i in range(3000)])
    db.stones.create_index("a")
    db.stones.create_index("b")
    return db.stones


def explain(stones, command, verbosity="allPlansExecution"):
    return stones.database.command("explain", command, verbosity=verbosity)


def groups(answer, part):
    """`queryPlanner` or `executionStats` of each group that was asked."""
    plan = answer[part]
    if part == "queryPlanner":
        return plan["winningPlan"].get("shards", [plan])
    return plan["executionStages"].get("shards", [plan])


def chain(stage):
    """The names of a plan's stages, the outermost first."""
    names = []
    while stage:
        names.append(stage["stage"])
        stage = stage.get("inputStage")
    return names


def test_the_narrowest_index_wins_and_the_others_are_shown(stones):
    answer = explain(stones, {"find": "stones", "filter": {"a": 1, "b": 4}})
    for plan in groups(answer, "queryPlanner"):
        assert chain(plan["winningPlan"]) == ["FETCH", "IXSCAN"]
        scan = plan["winningPlan"]["inputStage"]
        assert (scan["indexName"], scan["direction"], scan["isMultiKey"]) == ("b_1", "forward", False)
        assert scan["indexBounds"] == {"b": ["[4, 4]"]}
        assert [p["inputStage"]["indexName"] for p in plan["rejectedPlans"]] == ["a_1"]
    assert answer["executionStats"]["nReturned"] == 10
    assert answer["executionStats"]["totalDocsExamined"] == 30
    for statistics in groups(answer, "executionStats"):
        assert len(statistics["allPlansExecution"]) == 2


def test_each_verbosity_tells_more(stones):
    command = {"find": "stones", "filter": {"a": 1, "b": 4}}
    assert "executionStats" not in explain(stones, command, "queryPlanner")
    for statistics in groups(explain(stones, command, "executionStats"), "executionStats"):
        assert "allPlansExecution" not in statistics
        stage = statistics["executionStages"]
        assert {"nReturned", "works", "advanced", "needTime", "isEOF", "docsExamined"} <= stage.keys()


def test_stages_of_a_query(stones):
    def stages(**options):
        answer = explain(stones, {"find": "stones", **options}, "queryPlanner")
        return chain(groups(answer, "queryPlanner")[0]["winningPlan"])

    assert stages(filter={"_id": 5}) == ["EXPRESS_IXSCAN"]
    assert stages(filter={"t": 5}) == ["COLLSCAN"]
    assert stages(filter={"t": 5}, sort={"t": 1}, limit=3) == ["SORT", "COLLSCAN"]
    assert stages(filter={"b": 5}, projection={"t": 1}, limit=3) == ["LIMIT", "PROJECTION_SIMPLE", "FETCH", "IXSCAN"]
    assert stages(filter={"b": 5}, projection={"t.x": 1})[0] == "PROJECTION_DEFAULT"
    either = explain(stones, {"find": "stones", "filter": {"$or": [{"a": 1, "b": 2}, {"b": 3}]}}, "queryPlanner")
    assert groups(either, "queryPlanner")[0]["winningPlan"]["stage"] == "OR"


def test_counts_and_writes(stones):
    def stage(command):
        statistics = groups(explain(stones, command), "executionStats")
        return [s["executionStages"] for s in statistics]

    counted = stage({"count": "stones", "query": {"b": 5}})
    assert {s["stage"] for s in counted} == {"COUNT"} and sum(s["nCounted"] for s in counted) == 30
    assert {s["inputStage"]["stage"] for s in counted} == {"COUNT_SCAN"}
    assert sum(s["nCounted"] for s in stage({"count": "stones"})) == 3000
    updated = stage({"update": "stones", "updates": [{"q": {"b": 5}, "u": {"$set": {"a": 9}}, "multi": True}]})
    assert sum(s["nWouldModify"] for s in updated) == 30
    deleted = stage({"delete": "stones", "deletes": [{"q": {"b": 5}, "limit": 0}]})
    assert {s["stage"] for s in deleted} == {"DELETE"} and sum(s["nWouldDelete"] for s in deleted) == 30
    assert stones.count_documents({}) == 3000 and stones.count_documents({"a": 9}) == 0


def test_plans_are_remembered_until_they_are_cleared(stones):
    for b in range(3):
        assert len(list(stones.find({"a": 1, "b": b}))) == 10
    plans = list(stones.aggregate([{"$planCacheStats": {}}]))
    assert {p["indexName"] for p in plans} == {"b_1"}
    assert {tuple(p["createdFromQuery"]["query"]) for p in plans} == {("a", "b")}
    assert stones.database.command("planCacheListFilters", "stones")["filters"] == []
    stones.database.command("planCacheClear", "stones")
    assert list(stones.aggregate([{"$planCacheStats": {}}])) == []


def test_a_pipeline_shows_its_cursor_and_its_stages(stones):
    pipeline = [{"$match": {"b": {"$lt": 5}}}, {"$group": {"_id": "$a", "n": {"$sum": 1}}}]
    answer = explain(stones, {"aggregate": "stones", "pipeline": pipeline, "cursor": {}})
    plans = list(answer["shards"].values()) if "shards" in answer else [answer]
    for plan in plans:
        cursor, group = plan["stages"]
        assert "b_1" in str(cursor["$cursor"]["queryPlanner"]["winningPlan"])
        assert group["usedDisk"] is False and group["nReturned"] == 3
    assert sum(plan["stages"][0]["nReturned"] for plan in plans) == 150
