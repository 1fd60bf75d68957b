"""An index changes what a query reads, and never what it answers. Each query is asked of a twin without indexes too."""

import itertools
import random

import pytest
from bson import MaxKey, MinKey, Regex
from closed import code, running
from conftest import Cluster

VALUES = [None, 0, 1, 2, 2.5, 7, "a", "b", True, {"k": 1}]


class Twins:
    def __init__(self, db, placement):
        self.indexed, self.plain = (db.create_collection(name, placement=placement) for name in ("indexed", "plain"))

    def fill(self, documents, *indexes):
        documents = [{"_id": -number, **document} for number, document in enumerate(documents)]
        for index in indexes:
            self.indexed.create_index(index)
        for collection in (self.indexed, self.plain):
            collection.insert_many(documents)

    def agree(self, ask):
        answer = ask(self.indexed)
        assert answer == ask(self.plain)
        return answer

    def examined(self, **command):
        """The keys and the documents that the command looks at in all groups."""

        def total(tree, name):
            if isinstance(tree, dict):
                return tree[name] if name in tree else total(list(tree.values()), name)
            return sum(total(branch, name) for branch in tree) if isinstance(tree, list) else 0

        explained = self.indexed.database.command("explain", command, verbosity="executionStats")
        return total(explained, "totalKeysExamined"), total(explained, "totalDocsExamined")


@pytest.fixture(params=["single", "spread"])
def twins(db, request):
    return Twins(db, request.param)


def scattered(count, **fields):
    """Documents with some of the fields, each with one of its values."""
    chance = random.Random(count)
    return [
        {name: chance.choice(values) for name, values in fields.items() if chance.random() < 0.9} | {"n": number}
        for number in range(count)
    ]


def by_text(documents):
    return sorted(documents, key=repr)


@pytest.mark.parametrize("count", [12, 6_000])
def test_the_ends_of_groups_are_those_of_a_sort(twins, count):
    twins.fill(scattered(count, a=VALUES, b=range(5)), [("a", 1), ("b", -1), ("n", 1)])
    filters = [{}, {"a": {"$gte": 1}}, {"a": {"$in": [1, "b"]}}, {"a": 2, "b": {"$lt": 3}}, {"n": {"$mod": [3, 1]}}]
    for direction in (1, -1):
        for query in filters:
            for key in ("$a", "$b"):
                for ends in (["$first"], ["$last"], ["$first", "$last"], []):
                    group = {"_id": key} | {end[1:]: {end: "$n"} for end in ends}
                    order = {"a": direction, "b": -direction, "n": direction}
                    stages = [{"$match": query}, {"$sort": order}, {"$group": group}]
                    twins.agree(lambda collection, stages=stages: by_text(collection.aggregate(stages)))


@pytest.mark.parametrize("end", ["$first", "$last"])
def test_a_skip_scan_reads_by_the_values_and_sees_its_transaction(twins, end):
    twins.fill(({"a": number % 5, "n": number} for number in range(20_000)), "a")
    stages = [{"$sort": {"a": 1}}, {"$group": {"_id": "$a", "n": {end: "$n"}}}]
    assert len(twins.agree(lambda collection: by_text(collection.aggregate(stages)))) == 5
    assert twins.examined(aggregate="indexed", pipeline=[{"$group": {"_id": "$a"}}], cursor={})[0] <= 5 * 6
    if not twins.indexed.database.command("collStats", "indexed")["sharded"]:
        assert twins.examined(aggregate="indexed", pipeline=stages, cursor={}) == (5, 5)

    def in_transaction(collection):
        with collection.database.client.start_session() as session, session.start_transaction():
            collection.delete_many({"_id": {"$in": [0, -1, -19_999, -19_998]}}, session=session)
            collection.insert_one({"_id": 1, "a": 9, "n": -1}, session=session)
            return by_text(collection.aggregate(stages, session=session))

    assert len(twins.agree(in_transaction)) == 6


@pytest.mark.parametrize("nulls", [[], [None], [[None]]])
def test_distinct_of_arrays_skips_and_loses_no_value(twins, nulls):
    values = [[], [1, 2], [[3]], [2, "a", {"k": 1}], 4]
    twins.fill([*scattered(3_000, a=values, b=range(3)), *({"a": null} for null in nulls)], [("a", -1), ("b", 1)])
    assert len(twins.agree(lambda collection: collection.distinct("a"))) == 6 + len(nulls)
    for key, query in [("a", {"a": 2}), ("b", {"a": 1}), ("b", {}), ("a.k", {}), ("a.0", {})]:
        twins.agree(lambda collection, key=key, query=query: collection.distinct(key, query))
    assert twins.examined(distinct="indexed", key="a")[1] < 60


def test_counts_and_skips_by_keys_meet_each_document_once(twins):
    twins.fill(scattered(3_000, a=[[], [1, 2], [2, 2, 3], [[2]], 2, 5], b=range(40)), "a", "b")
    conditions = [2, {"$in": [1, 2]}, {"$gte": 2}, {"$gt": 1, "$lt": 3}, {"$all": [1, 2]}, [2], None]
    for query in [*({"a": condition} for condition in conditions), {"a.0": 2}, {"b": {"$gt": 30}}]:
        count = twins.agree(lambda collection, query=query: collection.count_documents(query))
        db = twins.indexed.database
        assert db.command("count", "indexed", query=query, skip=7, limit=400)["n"] == min(count - 7, 400)
        found = list(twins.indexed.find(query))
        assert (len(found), list(twins.indexed.find(query, skip=250, limit=9))) == (count, found[250:259])
    assert twins.examined(count="indexed", query={"a": 2})[1] == 0


@pytest.mark.parametrize("arrays", [[], [[], [None], ["ab", "b"], [{"k": None}]]], ids=["plain", "arrays"])
def test_null_and_prefixes_are_counted_by_keys(twins, arrays):
    texts = ["a", "ab", "ab\0", "abc", "ac", "Ab", "x\nab", Regex("^ab")]
    twins.fill(scattered(600, a=VALUES + texts + arrays), "a", "a.k", "a.1")
    patterns = [Regex("^ab"), Regex("^ab", "i"), Regex("^ab", "m"), Regex("^ab?"), Regex("^ab$"), Regex("^")]
    for path in ("a", "a.k", "a.1"):
        for condition in [None, {"$in": [None, 2, patterns[0]]}, {"$regex": "^a", "$gt": "ab"}, *patterns]:
            twins.agree(lambda collection, query={path: condition}: collection.count_documents(query))
    assert twins.examined(count="indexed", query={"a": patterns[0]})[1] == 0
    assert arrays or twins.examined(count="indexed", query={"a": None})[1] == 0


@pytest.mark.parametrize("arrays", [None, "a", "b", "c"])
def test_an_index_gives_orders_behind_lists_and_beside_arrays(twins, arrays):
    fields = {name: [None, 0, 1, 2, 3, "x"] for name in "abc"}
    if arrays:
        fields[arrays] += [[], [1, 3], [2, 0, 2]]
    twins.fill(scattered(900, **fields), [("a", 1), ("b", -1), ("n", 1), ("c", 1)])
    conditions = [1, None, {"$in": [3, 1, "x"]}, {"$gt": 0, "$lte": 2}, {"$exists": True}]
    orders = [{"n": 1}, {"n": -1}, {"b": -1, "n": 1}, {"b": 1, "n": -1}, {"b": 1, "n": 1}, {"a": -1, "b": 1, "n": -1}]
    chance = random.Random(1)
    for a, b, order in itertools.product(conditions, conditions, orders):
        query = {"a": a, "b": b} | chance.choice([{}, {"n": {"$gt": 100, "$lt": 700}}, {"c": 2}])
        options = chance.choice([{}, {"skip": 3, "limit": 5}, {"batch_size": 20, "projection": {"_id": 0, "n": 1}}])
        twins.agree(lambda c, query=query, order=order, options=options: list(c.find(query, sort=order, **options)))
        first = [{"$match": query}, {"$sort": order}, {"$group": {"_id": "$b", "n": {"$first": "$n"}}}]
        twins.agree(lambda c, first=first: by_text(c.aggregate(first)))
        twins.agree(lambda c, query=query: c.count_documents(query))
    listed = {"a": {"$in": [1, 2, 3]}, "b": {"$in": [1, 2]}, "n": {"$gte": 200, "$lt": 800}}
    for _ in range(3):
        twins.agree(lambda c: c.find_one_and_delete(listed, sort={"n": -1}))
    keys, documents = twins.examined(find="indexed", filter=listed, sort={"n": -1}, limit=2)
    assert documents <= 12 and keys <= 36


@pytest.mark.parametrize("directions", [(1, 1), (1, -1), (-1, -1)])
def test_the_branches_of_an_or_are_merged_in_their_order(twins, directions):
    people = [0, 1, 2, None, [1, 2]]
    indexes = [[(name, 1), ("at", direction)] for name, direction in zip(("by", "to"), directions, strict=True)]
    twins.fill(scattered(3_000, by=range(4), to=people, at=[*range(400), "late", None]), *indexes)
    either = [{"by": 1}, {"to": 1}]
    queries = [{"$or": either}, {"$or": either, "n": {"$mod": [3, 1]}}, {"$or": [{"by": {"$in": [0, 2]}}, {"to": 0}]}]
    queries += [{"$or": [{"by": 1, "at": {"$lt": 90}}, {"to": 2, "n": {"$gt": 50}}, {"_id": -7}, {"by": 9}]}]
    for query, direction in itertools.product(queries, (1, -1)):
        found = list(twins.indexed.find(query, sort={"at": direction}, limit=5_000, batch_size=70))
        sorted_ = list(twins.plain.find(query, sort={"at": direction}))
        assert [each.get("at") for each in found] == [each.get("at") for each in sorted_]
        assert by_text(found) == by_text(sorted_)
        pages = [twins.indexed.find(query, sort={"at": direction}, skip=skip, limit=9) for skip in range(0, 90, 9)]
        assert list(itertools.chain(*pages)) == found[:90]
        stages = [{"$match": query}, {"$sort": {"at": direction}}, {"$skip": 4}, {"$limit": 20}]
        assert list(twins.indexed.aggregate(stages)) == found[4:24]
    assert twins.examined(find="indexed", filter={"$or": either}, sort={"at": -1}, limit=2)[1] <= 6 * 5
    taken = twins.indexed.find_one_and_delete({"$or": either, "at": {"$gte": 0}}, sort={"at": -1})
    assert taken["at"] == twins.plain.find_one({"$or": either, "at": {"$gte": 0}}, sort={"at": -1})["at"]


def test_merged_ranges_show_the_writes_of_their_transaction(twins):
    twins.fill(({"a": number % 4, "n": number} for number in range(300)), [("a", 1), ("n", 1)])

    def newest(collection):
        def work(session):
            collection.delete_one({"n": 298}, session=session)
            collection.update_one({"n": 5}, {"$set": {"n": 400}}, session=session)
            collection.insert_one({"_id": 1, "a": [1, 2], "n": 350}, session=session)
            found = collection.find({"a": {"$in": [1, 2]}}, sort={"n": -1}, batch_size=7, session=session)
            return [document["n"] for document in found]

        with collection.database.client.start_session() as session:
            return session.with_transaction(work)

    assert twins.agree(newest)[:4] == [400, 350, 297, 294]


def test_an_index_gives_no_order_by_a_field_once_that_has_had_an_array(twins):
    twins.fill(({"tags": [1, 2], "at": number} for number in range(100)), [("tags", 1), ("at", 1)])
    assert twins.examined(find="indexed", filter={"tags": 1}, sort={"at": -1}, limit=1)[1] <= 6
    twins.agree(lambda c: c.insert_one({"_id": 1, "tags": 1, "at": [-1, 200]}).inserted_id)
    found = twins.agree(lambda c: list(c.find({"tags": 1, "at": {"$gt": 97, "$lt": 150}}).sort("at")))
    assert [document["at"] for document in found] == [[-1, 200], 98, 99]


@pytest.mark.parametrize("arrays", [[], [[], [2, 7], [None]]])
@pytest.mark.parametrize("direction", [1, -1])
def test_what_is_excluded_behind_a_pinned_field_is_not_read(twins, arrays, direction):
    values = [*VALUES, MinKey(), MaxKey(), float("nan"), *arrays]
    twins.fill(scattered(1_500, a=range(3), b=values), [("a", 1), ("b", direction)])
    conditions = [{"$ne": value} for value in values] + [{"$nin": list_} for list_ in ([], [2, None, "a"], [1, [2, 7]])]
    conditions += [{"$ne": 2, "$gte": 1}, {"$ne": 2, "$in": [1, 2]}, {"$ne": 2, "$nin": [7]}, {"$not": {"$gt": 1}}]
    conditions += [{"$not": {"$gte": 2, "$lte": 2}}, {"$nin": [Regex("^a")]}, {"$nin": list(range(100))}]
    for condition in conditions:
        for query in ({"a": 1, "b": condition}, {"a": {"$in": [0, 2]}, "b": condition}, {"a": condition, "b": 2}):
            twins.agree(lambda collection, query=query: collection.count_documents(query))
            twins.agree(lambda collection, query=query: [d["n"] for d in collection.find(query).sort("n")])
    query = {"a": 1, "b": {"$nin": [2, None]}}
    if not arrays:
        assert twins.examined(count="indexed", query=query) == (twins.plain.count_documents(query), 0)


def test_an_index_that_leads_to_most_documents_is_left_for_a_scan(db):
    twins = Twins(db, "single")
    twins.fill(({"a": number % 100, "b": number % 7} for number in range(30_000)), "a")
    db.client.admin.command("fsync")
    wide, narrow = {"a": {"$gte": 10}, "b": 3}, {"a": 10, "b": 3}
    twins.agree(lambda collection: (collection.count_documents(wide), collection.count_documents(narrow)))
    assert twins.examined(count="indexed", query=wide) == (0, 30_000)
    assert twins.examined(count="indexed", query=narrow) == (300, 300)
    assert twins.examined(find="indexed", filter={}, sort={"a": 1}, skip=20_000, limit=5) == (20_005, 5)
    stages = [{"$sort": {"a": 1}}, {"$skip": 20_000}, {"$limit": 5}]
    twins.agree(lambda collection: list(collection.aggregate(stages)))
    assert twins.examined(aggregate="indexed", pipeline=stages, cursor={}) == (20_005, 5)


def test_explain_shows_columns_and_totals_where_they_answer(db):
    twins = Twins(db, "single")
    twins.fill(({"a": number % 100, "b": {"c": number % 7}, "t": [1, 2]} for number in range(30_000)), "a")

    def explained(*stages):
        command = {"aggregate": "indexed", "pipeline": stages, "cursor": {}}
        first, *others = db.command("explain", command, verbosity="executionStats")["stages"]
        return first["$cursor"]["executionStats"]["executionStages"], others

    scan, (unwind, group) = explained({"$match": {"b.c": 3}}, {"$unwind": "$t"}, {"$group": {"_id": "$t"}})
    assert (scan["stage"], scan["columns"], scan["docsExamined"]) == ("COLLSCAN", ["b.c", "t"], 30_000)
    assert scan["nReturned"] == twins.plain.count_documents({"b.c": 3}) and 15_000 < scan["numDocsEstimate"] < 90_000
    assert unwind["byColumns"] and group["nReturned"] == 2
    counting = {"$group": {"_id": 1, "n": {"$sum": 1}}}
    assert explained(counting)[0]["stage"] == "RECORD_STORE_COUNT"
    scan = explained({"$match": {"a": 7}}, counting)[0]
    assert (scan["stage"], scan["keysExamined"]) == ("COUNT_SCAN", 300) and 100 < scan["numKeysEstimate"] < 900


def test_the_share_of_an_index_is_known_where_one_table_has_it_beside_large_documents():
    chance = random.Random(1)
    with running(Cluster(1)) as cluster:
        db = cluster.client().shares
        twins = Twins(db, "single")
        twins.fill(({"a": n % 100, "b": n % 7, "text": chance.randbytes(400)} for n in range(8_000)), "a")
        # Unlike `fsync`, it returns when the tables are written.
        db.command("compact", "indexed")
        assert twins.examined(count="indexed", query={"a": {"$gte": 10}, "b": 3}) == (0, 8_000)
        assert twins.examined(count="indexed", query={"a": {"$lt": 5}, "b": 3}) == (400, 400)


@pytest.mark.parametrize("count", [3, 1_500])
def test_a_join_with_a_pipeline_finds_what_its_equality_means(twins, count):
    keys = [*range(700), *[None, [1, 2], [], "a", {"$gt": 1}] * 20]
    foreign, local = scattered(400, k=keys), scattered(count, k=keys)
    twins.fill(foreign, "k")
    own = twins.indexed.database.own
    own.insert_many(dict(document) for document in local)
    tail = [{"$sort": {"n": -1}}, {"$limit": 2}]

    def joined(collection, fields):
        stages = [{"$lookup": {"from": collection.name, "as": "found", **fields}}]
        return [[match["n"] for match in document["found"]] for document in own.aggregate(stages)]

    def expected(matches):
        return [[other["n"] for other in reversed(foreign) if matches(document, other)][:2] for document in local]

    def elements(document):
        return document["k"] if isinstance(document.get("k"), list) else [document.get("k")]

    by_fields = {"localField": "k", "foreignField": "k", "pipeline": tail}
    assert twins.agree(lambda collection: joined(collection, by_fields)) == expected(
        lambda document, other: any(key in elements(other) for key in elements(document) or [None])
    )
    by_expression = {"let": {"k": "$k"}, "pipeline": [{"$match": {"$expr": {"$eq": ["$k", "$$k"]}}}, *tail]}
    assert twins.agree(lambda collection: joined(collection, by_expression)) == expected(
        lambda document, other: document.get("k", "missing") == other.get("k", "missing")
    )


def test_a_join_finds_null_at_a_position_of_an_array_of_documents(twins):
    twins.fill([{"a": [{}]}, {"a": [1]}], "a.0")

    def joined(collection):
        join = {"from": collection.name, "localField": "absent", "foreignField": "a.0", "as": "z"}
        return [document["z"] for document in collection.aggregate([{"$lookup": join}])]

    assert twins.agree(joined) == [[{"_id": 0, "a": [{}]}]] * 2


def test_windows_spill_within_one_partition(db):
    order = random.Random(1).sample(range(1_500), 1_500)
    db.c.insert_many({"n": n, "ballast": "x" * 100_000} for n in order)
    output = {
        "near": {"$sum": "$n", "window": {"documents": [-2, 0]}},
        "all": {"$max": "$n"},
        "far": {"$shift": {"output": "$n", "by": 1_200}},
    }
    window = {"$setWindowFields": {"sortBy": {"n": 1}, "output": output}}
    stages = [window, {"$set": {"ballast": {"$strLenBytes": "$ballast"}}}, {"$unset": "_id"}]
    assert list(db.c.aggregate(stages)) == [
        {
            "n": n,
            "ballast": 100_000,
            "near": sum(range(max(n - 2, 0), n + 1)),
            "all": 1_499,
            "far": n + 1_200 if n < 300 else None,
        }
        for n in range(1_500)
    ]
    assert code(lambda: list(db.c.aggregate(stages, allowDiskUse=False))) == 292
    # What no later stage looks at is not held.
    assert len(list(db.c.aggregate([window, {"$project": {"near": 1}}], allowDiskUse=False))) == 1_500


@pytest.mark.parametrize("path", ["2024", "0.total"])
def test_updates_reach_an_index_on_a_field_whose_name_is_a_number(twins, path):
    twins.fill([{"2024": 1, "0": {"total": 1}}], path)
    twins.agree(lambda c: c.update_one({}, {"$inc": {path: 4}}).modified_count)
    assert [twins.agree(lambda c, value=value: c.count_documents({path: value})) for value in (1, 5)] == [0, 1]


def test_an_index_on_a_document_serves_the_fields_within_it(twins):
    sensors = [{"name": "a", "floor": 1}, {"floor": 1.0, "name": "b"}, {"name": ["a", "c"]}, {"name": None}]
    sensors += [{}, 7, None, {"name": "b", "floor": {"wing": 2}}]
    twins.fill(scattered(6_000, sensor=sensors, at=range(100)), [("sensor", -1), ("at", 1)], [("at", 1)])
    conditions = [{"sensor.name": value} for value in ("a", None, "z", {"$in": ["b", "c"]}, {"$gt": "a"}, Regex("^b"))]
    conditions += [{"sensor.floor": 1, "sensor.name": {"$ne": "a"}}, {"sensor.floor.wing": {"$lt": 3}}]
    conditions += [{"sensor.floor": {"$type": "double"}}, {"sensor.name.0": "a"}, {"sensor.name": {"$exists": False}}]
    for condition, span in itertools.product(conditions, [{}, {"at": {"$gte": 10, "$lt": 90}}]):
        query = condition | span
        twins.agree(lambda collection, query=query: list(collection.find(query).sort("n")))
        twins.agree(lambda collection, query=query: collection.count_documents(query))
        twins.agree(lambda collection, query=query: [one.get("at") for one in collection.find(query).sort("at", -1)])
    twins.agree(lambda collection: list(collection.find({"sensor.name": "b"})))
    query = {"sensor.floor.wing": 2, "at": {"$gte": 10}}
    count = twins.plain.count_documents(query)
    assert twins.examined(find="indexed", filter=query, sort={"at": 1}) == (count, count)
    with twins.indexed.database.client.start_session() as session, session.start_transaction():
        for more, sensor in enumerate([{"name": "new", "floor": {"wing": 2}}, [{"floor": {"wing": 2}}]], 1):
            twins.indexed.insert_one({"sensor": sensor, "at": 50}, session=session)
            assert twins.indexed.count_documents(query, session=session) == count + more
        session.abort_transaction()
    twins.indexed.insert_one({"sensor": [{"floor": {"wing": 2}}], "at": 50})
    assert twins.indexed.count_documents(query) == count + 1


def test_a_sparse_index_on_a_document_hides_none_that_lacks_it(twins):
    twins.indexed.create_index("sensor", sparse=True)
    twins.fill(scattered(3_000, sensor=[{"name": "a"}, {"name": "b"}]))
    assert twins.agree(lambda collection: collection.count_documents({"sensor.name": None})) > 0
