"""What one client leaves open or asks for takes no memory from the others, and no answer is larger than drivers take."""

import pytest
from conftest import size
from pymongo.errors import OperationFailure

OBJECT_TOO_LARGE = 10334
IDLE_CURSORS = 60
BATCH = size(20, 2)


@pytest.fixture(scope="module")
def letters(installed_cluster):
    """20,000 documents of a thousand letters in one group, and 200 small ones."""
    database = installed_cluster.client()["memory"]
    for start in range(0, 20_000, 5_000):
        database.letters.insert_many([{"_id": i, "r": i * 7919 % 20_000, "p": "p" * 1_000} for i in range(start, start + 5_000)])
    database.small.insert_many([{"_id": i, "k": i % 7, "r": -i} for i in range(200)])
    yield database
    database.client.drop_database("memory")


QUERIES = {
    "sorts": lambda collection: collection.find(batch_size=BATCH).sort("r", 1),
    "groups": lambda collection: collection.aggregate(
        [{"$group": {"_id": "$r", "r": {"$first": "$r"}, "p": {"$first": "$p"}}}, {"$sort": {"r": 1}}], batchSize=BATCH),
}


@pytest.mark.long
@pytest.mark.parametrize("kind", QUERIES)
def test_idle_cursors_leave_the_memory_to_others(letters, kind):
    cursors = [QUERIES[kind](letters.letters) for _ in range(IDLE_CURSORS)]
    for cursor in cursors:
        assert next(cursor)["r"] == 0
    assert [d["_id"] for d in letters.small.find().sort("r", 1)] == list(range(199, -1, -1))
    assert len(list(letters.small.aggregate([{"$group": {"_id": "$k", "n": {"$sum": 1}}}], allowDiskUse=False))) == 7
    assert letters.small.count_documents({"k": {"$gte": 0}}) == 200
    assert [d["r"] for d in letters.letters.find({}, {"r": 1}).sort("r", -1).limit(3)] == [19_999, 19_998, 19_997]
    for cursor in (cursors[0], cursors[-1]):
        assert [d["r"] for d in cursor] == list(range(1, 20_000))
    for cursor in cursors:
        cursor.close()


def test_an_answer_that_no_driver_takes_is_an_error(letters):
    wide = {"$concat": ["$p"] * 3}
    for stage in [{"$group": {"_id": None, "all": {"$push": wide}}}, {"$facet": {"all": [{"$set": {"p": wide}}]}}]:
        with pytest.raises(OperationFailure) as failure:
            list(letters.letters.aggregate([stage]))
        assert failure.value.code == OBJECT_TOO_LARGE
        # On its way it may be as large.
        field = {"$size": "$all"}
        assert [d["n"] for d in letters.letters.aggregate([stage, {"$project": {"n": field}}])] == [20_000]
    with pytest.raises(OperationFailure) as failure:
        letters.small.find_one({}, {"p": {"$reduce": {"input": {"$range": [0, 21]}, "initialValue": "0123456789", "in": {
            "$concat": ["$$value", "$$value"]}}}})
    assert failure.value.code == OBJECT_TOO_LARGE


@pytest.mark.largest_documents
def test_a_join_counts_what_belongs_to_one_document(letters):
    letters.large.drop()
    for i in range(7):
        letters.large.insert_one({"_id": i, "k": 1, "p": "p" * ((16 << 20) - 100)})
    join = {"$lookup": {"from": "large", "localField": "k", "foreignField": "k", "as": "m"}}
    own = {"$lookup": {"from": "large", "let": {"k": "$k"}, "pipeline": [{"$match": {"$expr": {"$eq": ["$k", "$$k"]}}}], "as": "m"}}
    for stage in (join, own):
        found = letters.small.aggregate([{"$match": {"k": 1, "_id": {"$lt": 10}}}, stage, {"$unwind": "$m"}, {"$project": {"m._id": 1}}])
        assert sorted((d["_id"], d["m"]["_id"]) for d in found) == [(k, i) for k in (1, 8) for i in range(7)]
    two = {"$lookup": {"from": "large", "pipeline": [{"$match": {"_id": {"$lt": 2}}}], "as": "m"}}
    with pytest.raises(OperationFailure) as failure:
        list(letters.small.aggregate([{"$match": {"_id": 1}}, two]))
    assert failure.value.code == OBJECT_TOO_LARGE
    letters.large.drop()
