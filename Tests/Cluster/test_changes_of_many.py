"""Updates and deletions of many documents, which groups carry out part by part."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import size
from pymongo.errors import PyMongoError
from timing import in_time

pytestmark = pytest.mark.sharded

COUNT = size(75_000, 150_000)


@pytest.fixture
def documents(cluster):
    documents = cluster.client().many.documents
    documents.drop()
    documents.create_index("n")
    for start in range(0, COUNT, 25_000):
        documents.insert_many([{"_id": i, "n": 0, "text": "x" * 50} for i in range(start, start + 25_000)], ordered=False)
    yield documents
    documents.drop()


def test_C11_each_document_is_changed_once_though_leaders_are_killed(cluster, documents):
    for round in (1, 2, 3):
        leaders = cluster.wait_for_leaders()
        victim = leaders[round + 1]
        survivor = cluster.node(next(node for node in (1, 2, 3) if node != victim)).many.documents
        replies = []

        def change():
            # The condition and the index are about the very field that changes.
            replies.append(survivor.update_many({"n": {"$lt": 100}}, {"$inc": {"n": 1}}).raw_result)

        thread = threading.Thread(target=change)
        thread.start()
        while not survivor.find_one({"n": round}):
            time.sleep(0.01)
        cluster.run("kill", victim)
        thread.join()
        assert replies and replies[0]["n"] == replies[0]["nModified"] == COUNT, replies
        cluster.run("start", victim)
        assert survivor.distinct("n") == [round]
        assert survivor.count_documents({"n": round}) == COUNT
    assert cluster.client().many.command("validate", "documents")["valid"]


def test_C11_a_merge_that_was_cut_short_is_finished_by_the_next(cluster, documents):
    victim = cluster.wait_for_leaders()[2]
    survivor = cluster.node(next(node for node in (1, 2, 3) if node != victim)).many
    survivor.merged.drop()
    ends = []

    def merge():
        try:
            survivor.documents.aggregate([{"$merge": {"into": "merged", "whenMatched": "fail"}}])
            ends.append(None)
        except PyMongoError as error:
            ends.append(error)

    thread = threading.Thread(target=merge)
    thread.start()
    while not survivor.merged.find_one():
        time.sleep(0.01)
    cluster.run("kill", victim)
    thread.join()
    cluster.run("start", victim)
    cluster.wait_for_leaders()
    # Nothing is written twice: that would have met itself.
    assert "duplicate" not in str(ends[0]), ends
    if ends[0] is None:
        assert survivor.merged.count_documents({}) == COUNT
    survivor.documents.aggregate([{"$merge": {"into": "merged", "whenMatched": "keepExisting"}}])
    assert survivor.merged.count_documents({}) == COUNT
    assert survivor.command("validate", "merged")["valid"]
    survivor.merged.drop()


def test_nobody_waits_for_them(cluster, documents):
    other = cluster.client().many.other
    other.replace_one({"_id": 1}, {"n": 0}, upsert=True)
    thread = threading.Thread(target=lambda: (documents.update_many({}, {"$set": {"m": 1}}), documents.delete_many({"n": 0})))
    thread.start()
    longest = 0.0
    while thread.is_alive():
        began = time.monotonic()
        other.update_one({"_id": 1}, {"$inc": {"n": 1}})
        longest = max(longest, time.monotonic() - began)
    thread.join()
    assert documents.estimated_document_count() == 0
    # Some ten milliseconds where there are processors to spare.
    in_time(longest < 1.5, f"a write took {longest:.1f} s")


def test_F12_sharding_waits_for_a_statement_that_outlasts_its_patience(db):
    """A copy keeps the groups quiet for five seconds at a time, and the statement takes about three times that."""
    costly = {"$reduce": {"input": {"$range": [0, {"$add": ["$n", 20_000]}]}, "initialValue": 0, "in": "$$this"}}
    change = [{"$set": {"n": {"$add": ["$n", 1]}, "last": costly}}]
    sample, documents = (db.create_collection(name, placement="single") for name in ("sample", "documents"))
    sample.insert_many({"n": 0} for _ in range(100))
    began = time.monotonic()
    sample.update_many({}, change)
    count = int(100 * 15 / (time.monotonic() - began))
    documents.insert_many({"n": 0} for _ in range(count))
    with ThreadPoolExecutor(1) as pool:
        changing = pool.submit(documents.update_many, {}, change)
        while not changing.done() and not documents.find_one({"n": 1}):
            time.sleep(0.05)
        db.client.admin.command("shardCollection", documents.full_name, key={"_id": "hashed"})
        assert changing.result().modified_count == count
    assert documents.count_documents({"n": 1}) == count
