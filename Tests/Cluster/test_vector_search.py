"""$vectorSearch and the commands about search indexes. Results are compared with what needs no index."""

import math
import random
import threading

import pytest
from bson.binary import Binary, BinaryVectorDtype
from closed import code

SCORE = {"$meta": "vectorSearchScore"}


@pytest.fixture(params=["single", "spread"])
def collection(db, request):
    return db.create_collection("c", placement=request.param)


def definition(dimensions, similarity="cosine", filters=()):
    vector = {"type": "vector", "path": "v", "numDimensions": dimensions, "similarity": similarity}
    return {"fields": [vector, *({"type": "filter", "path": path} for path in filters)]}


def index(collection, *words, **options):
    collection.create_search_index({"name": "v", "type": "vectorSearch", "definition": definition(*words, **options)})


def stage(vector, limit=10, **options):
    way = {} if options.get("exact") else {"numCandidates": 5 * limit}
    return {"$vectorSearch": {"index": "v", "path": "v", "queryVector": vector, "limit": limit} | way | options}


def found(collection, vector, limit=10, session=None, **options):
    stages = [stage(vector, limit, **options), {"$project": {"score": SCORE}}]
    return {one["_id"]: one["score"] for one in collection.aggregate(stages, session=session)}


def score(similarity, left, right):
    if similarity == "euclidean":
        return 1 / (1 + math.dist(left, right) ** 2)
    product = sum(x * y for x, y in zip(left, right, strict=True))
    return (1 + product / (math.hypot(*left) * math.hypot(*right) if similarity == "cosine" else 1)) / 2


def best(similarity, documents, vector, limit=10):
    scores = {one["_id"]: score(similarity, one["v"], vector) for one in documents}
    return dict(sorted(scores.items(), key=lambda pair: -pair[1])[:limit])


class Cloud(random.Random):
    """Clusters that lie far from the origin, as embeddings do."""

    def __init__(self, dimensions):
        super().__init__(dimensions)
        self.centres = [[3 + self.gauss(0, 1) for _ in range(dimensions)] for _ in range(12)]

    def vector(self):
        return [(part + self.gauss(0, 0.7)) / len(self.centres[0]) ** 0.5 for part in self.choice(self.centres)]

    def documents(self, numbers):
        return [{"_id": n, "v": self.vector(), "m": {"shelf": n % 50, "tags": ["a", f"t{n % 3}"]}} for n in numbers]


def recall(collection, similarity, documents, cloud, **options):
    hits = 0
    for vector in [cloud.vector() for _ in range(10)]:
        right, given = best(similarity, documents, vector), found(collection, vector, **options)
        assert len(given) == len(right) and list(given.values()) == sorted(given.values(), reverse=True)
        assert all(given[key] == pytest.approx(right[key], rel=1e-4) for key in given.keys() & right.keys())
        hits += len(given.keys() & right.keys())
    return hits / 100


def is_valid(collection):
    return collection.database.command("validate", collection.name)["valid"]


@pytest.mark.parametrize(("similarity", "dimensions"), [("cosine", 100), ("dotProduct", 200), ("euclidean", 3)])
def test_the_nearest_are_found_by_comparing_few(collection, similarity, dimensions):
    cloud = Cloud(dimensions)
    documents = cloud.documents(range(3_000))
    collection.insert_many(documents)
    index(collection, dimensions, similarity)
    assert recall(collection, similarity, documents, cloud, exact=True) >= 0.99
    assert recall(collection, similarity, documents, cloud) >= 0.95
    command = {"aggregate": "c", "pipeline": [stage(cloud.vector())], "cursor": {}}
    plan = str(collection.database.command("explain", command, verbosity="executionStats"))
    examined = [int(part.split(",")[0]) for part in plan.split("'totalKeysExamined': ")[1:]]
    assert "VECTOR_SEARCH" in plan and 10 <= sum(examined) < 2_000


def test_a_filter_chooses_before_the_limit_does(collection):
    cloud = Cloud(24)
    documents = cloud.documents(range(3_000))
    index(collection, 24, filters=["m.shelf", "m.tags", "_id"])
    collection.insert_many(documents)
    for condition in (
        {"m.shelf": 7},
        {"m.shelf": {"$lt": 25}, "m.tags": "t1"},
        {"$or": [{"m.shelf": {"$in": [1, 2]}}, {"m.tags": {"$ne": "a"}}]},
        {"_id": {"$gte": 2_990}},
    ):
        assert recall(collection, "cosine", list(collection.find(condition)), cloud, filter=condition) >= 0.95
    assert found(collection, cloud.vector(), filter={"m.shelf": "none"}) == {}
    near = list(found(collection, documents[0]["v"]))
    after = collection.aggregate([stage(documents[0]["v"]), {"$match": {"_id": {"$in": [near[3], -1]}}}])
    assert list(after) == [documents[near[3]]]


def test_a_filter_that_most_rows_pass_may_reject_all_that_are_near(collection):
    cloud = Cloud(8)
    documents = cloud.documents(range(30_000))
    for document in documents:
        document["side"] = document["v"][0] > 3 / 8**0.5
    collection.insert_many(documents)
    index(collection, 8, "euclidean", filters=["side", "m.shelf"])
    for condition in ({"side": True}, {"side": False, "m.shelf": {"$lt": 40}}, {"m.shelf": {"$lt": 20}}):
        passing = list(collection.find(condition))
        assert recall(collection, "euclidean", passing, cloud, filter=condition, numCandidates=10) >= 0.95


def test_a_vector_is_found_at_once_and_recall_stays_as_vectors_come_and_go(collection):
    cloud, documents = Cloud(32), {}
    index(collection, 32)
    for turn in range(6):
        new = cloud.documents(range(turn * 900, turn * 900 + 900))
        collection.insert_many(new)
        documents |= {one["_id"]: one for one in new}
        for key in cloud.sample(sorted(documents), 8):
            documents[key]["v"] = cloud.vector()
            collection.update_one({"_id": key}, {"$set": {"v": documents[key]["v"]}})
            assert list(found(collection, documents[key]["v"], 1)) == [key]
        gone = [*found(collection, cloud.vector(), 200), *sorted(documents)[:300]]
        collection.delete_many({"_id": {"$in": gone}})
        documents = {key: one for key, one in documents.items() if key not in gone}
        assert recall(collection, "cosine", documents.values(), cloud) >= 0.95
    assert is_valid(collection)


def test_a_transaction_searches_its_snapshot_and_its_own_writes(collection):
    cloud = Cloud(16)
    index(collection, 16)
    collection.insert_many(cloud.documents(range(2_500)))
    vector = cloud.vector()
    first, second = found(collection, vector, 2)
    with collection.database.client.start_session() as session, session.start_transaction():
        collection.insert_one({"_id": "own", "v": vector}, session=session)
        collection.delete_one({"_id": first})
        collection.insert_one({"_id": "other", "v": vector})
        assert list(found(collection, vector, 2)) == ["other", second]
        assert list(found(collection, vector, 3, session)) == ["own", first, second]
    assert set(found(collection, vector, 3)) == {"own", "other", second}


def test_binary_vectors_are_searched_and_what_is_no_vector_is_left_out(collection):
    index(collection, 8, "euclidean")
    ones = [1, 1, 0, 0, 0, 0, 0, 1]
    forms = [
        ones,
        Binary.from_vector([float(bit) for bit in ones], BinaryVectorDtype.FLOAT32),
        Binary.from_vector(ones, BinaryVectorDtype.INT8),
        Binary.from_vector([0b11000001], BinaryVectorDtype.PACKED_BIT),
    ]
    others = [ones[1:], [*ones[1:], "x"], [math.nan] * 8, [1e300] * 8, None, Binary(b"\x27\0abc", 9), Binary(b"", 9)]
    collection.insert_many({"_id": n, "v": form} for n, form in enumerate(forms + others))
    for form in forms:
        assert found(collection, form, 20) == dict.fromkeys(range(4), 1.0)


def test_the_longest_vectors_and_the_largest_numbers_are_taken(collection):
    cloud = Cloud(8_192)
    documents = [*cloud.documents(range(300)), {"_id": "huge", "v": [3e38] * 8_192}]
    collection.insert_many(documents)
    index(collection, 8_192, "euclidean")
    for one in (documents[5], documents[-1]):
        assert found(collection, one["v"], 1) == {one["_id"]: 1.0}


def test_mistakes_are_refused_and_leave_nothing(collection):
    def create(given, **options):
        return code(collection.create_search_index, {"type": "vectorSearch", "definition": given} | options)

    collection.insert_one({"v": [1, 2], "a": 1})
    for given in (definition(0), definition(8_193), definition(2, "taxicab"), definition(2, filters=["v"]), {}):
        assert create(given) == 8
    assert create(definition(2) | {"nestedRoot": "a"}) == 238
    assert code(collection.create_index, [("$vectorSearch", 1)]) == 67
    assert list(collection.list_search_indexes()) == []
    assert code(collection.aggregate, [stage([1, 2])]) == 27
    index(collection, 2)
    assert create(definition(3), name="v") == 68
    for wrong in ([1], [0, 0], [1, math.inf], "text"):
        assert code(collection.aggregate, [stage(wrong)]) == 8
    for options in ({"numCandidates": 5}, {"exact": True, "numCandidates": 50}, {"filter": {"a": 1}}, {"path": "w"}):
        assert code(collection.aggregate, [stage([1, 2], **options)]) == 8
    assert code(collection.aggregate, [{"$limit": 1}, stage([1, 2])]) == 40602
    assert code(collection.aggregate, [{"$facet": {"a": [stage([1, 2])]}}]) == 40600


def test_a_search_index_is_listed_changed_and_dropped_apart_from_the_others(collection):
    collection.insert_many([{"_id": 1, "v": [1, 0]}, {"_id": 2, "v": [0, 1, 0]}])
    index(collection, 2)
    index(collection, 2)
    collection.create_index("a", name="v")
    collection.drop_indexes()
    assert list(collection.index_information()) == ["_id_"]
    (before,) = collection.list_search_indexes("v")
    assert (before["status"], before["queryable"], before["latestDefinition"]) == ("READY", True, definition(2))
    collection.update_search_index("v", definition(3))
    assert list(collection.list_search_indexes()) == [before | {"latestDefinition": definition(3)}]
    assert list(found(collection, [1, 1, 1])) == [2] and is_valid(collection)
    collection.database.command("dropSearchIndex", "c", id=before["id"])
    assert list(collection.list_search_indexes()) == []
    assert code(collection.drop_search_index, "v") == 27


def test_the_pipeline_of_a_join_may_begin_with_a_search(collection):
    index(collection, 2)
    collection.insert_many({"_id": n, "v": [math.cos(n), math.sin(n)]} for n in range(6))
    inner = [stage([1, 0], 2), {"$project": {"score": SCORE}}]
    (joined,) = collection.aggregate([{"$limit": 1}, {"$lookup": {"from": "c", "pipeline": inner, "as": "near"}}])
    assert [one["_id"] for one in joined["near"]] in ([0, 1], [0, 5])


def test_search_indexes_are_built_beside_a_writer_and_outlast_a_move_a_rename_and_a_leader(cluster, db):
    collection, cloud, is_done = db.create_collection("c", placement="single"), Cloud(16), threading.Event()
    collection.insert_many(one | {"about": "stone"} for one in cloud.documents(range(4_000)))

    def write():
        while not is_done.is_set():
            collection.update_one({"_id": cloud.randrange(4_000)}, {"$set": {"v": cloud.vector(), "about": "sand"}})

    writer = threading.Thread(target=write)
    writer.start()
    try:
        index(collection, 16)
        collection.create_search_index({"definition": {"mappings": {"fields": {"about": {"type": "string"}}}}})
        collection.update_search_index("v", definition(16, "euclidean"))
        assert len(found(collection, cloud.centres[0])) == 10
        db.client.admin.command("shardCollection", collection.full_name, key={"_id": "hashed"})
    finally:
        is_done.set()
        writer.join()
    collection.rename("moved")
    leaders = list(cluster.wait_for_leaders().values())
    killed = max(leaders, key=leaders.count)
    cluster.run("kill", str(killed))
    cluster.wait_for_leaders(among=[node for node in (1, 2, 3) if node != killed])
    moved = cluster.node(killed % 3 + 1)[db.name].moved
    assert recall(moved, "euclidean", list(moved.find()), cloud) >= 0.95
    sand = moved.aggregate([{"$search": {"text": {"query": "sand", "path": "about"}}}])
    assert sorted(one["_id"] for one in sand) == sorted(moved.distinct("_id", {"about": "sand"})) != []
    assert is_valid(moved)
