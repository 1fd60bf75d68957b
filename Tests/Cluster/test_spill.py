"""Sorts and groups that do not fit into memory go through the disk, and leave nothing there."""

import pathlib
import time

import pytest
from conftest import size
from pymongo.errors import OperationFailure

pytestmark = pytest.mark.sharded

NO_DISK_USE = 292
# The gate lowers the limits and the data alike: a gigabyte through the disk takes minutes on a busy machine.
SHRINK = size(20, 1)
LIMITS = ("internalQueryMaxBlockingSortMemoryUsageBytes", "internalDocumentSourceGroupMaxMemoryBytes")


def spilled_files(cluster):
    return [
        file for number in range(1, cluster.size + 1)
        for file in pathlib.Path(cluster.directory, f"node-{number}", "data", "spill").glob("*")
    ]


@pytest.fixture(scope="module")
def wide(shared_cluster):
    """A collection of one and a half times what a stage may hold, in six groups; stages make it wider."""
    for number in range(1, shared_cluster.size + 1):
        for limit in LIMITS:
            shared_cluster.node(number).admin.command({"setParameter": 1, limit: (100 << 20) // SHRINK})
    client = shared_cluster.client()
    collection = client["spill"]["wide"]
    collection.drop()
    pad = "x" * (100_000 // SHRINK)
    for start in range(0, 1500, 100):
        collection.insert_many([{"_id": i, "k": (i * 7919) % 1500, "pad": pad} for i in range(start, start + 100)])
    yield collection
    client.drop_database("spill")


def gone(cluster):
    deadline = time.monotonic() + 20
    while spilled_files(cluster) and time.monotonic() < deadline:
        time.sleep(0.2)
    return not spilled_files(cluster)


WIDER = {"$set": {"pad": {"$concat": ["$pad", "$pad", "$pad", "$pad", "$pad", "$pad"]}}}


def test_a_sort_that_does_not_fit_uses_the_disk(cluster, wide):
    pipeline = [WIDER, {"$sort": {"k": 1}}, {"$project": {"k": 1, "bytes": {"$bsonSize": "$$ROOT"}}}]
    assert [d["k"] for d in wide.aggregate(pipeline, maxTimeMS=120_000)] == list(range(1500))
    with pytest.raises(OperationFailure) as failure:
        list(wide.aggregate(pipeline, allowDiskUse=False, maxTimeMS=120_000))
    assert failure.value.code == NO_DISK_USE
    assert gone(cluster)


def test_a_group_that_does_not_fit_uses_the_disk(cluster, wide):
    pipeline = [
        {"$group": {"_id": {"k": "$k", "pad": "$pad"}, "n": {"$sum": 1}, "first": {"$first": "$pad"}}},
        {"$group": {"_id": None, "n": {"$sum": "$n"}, "groups": {"$sum": 1}}},
    ]
    assert list(wide.aggregate(pipeline, maxTimeMS=120_000)) == [{"_id": None, "n": 1500, "groups": 1500}]
    with pytest.raises(OperationFailure) as failure:
        list(wide.aggregate(pipeline, allowDiskUse=False, maxTimeMS=120_000))
    assert failure.value.code == NO_DISK_USE
    assert gone(cluster)


def test_a_cursor_that_is_closed_leaves_nothing_on_the_disk(cluster, wide):
    cursor = wide.aggregate([WIDER, {"$sort": {"k": -1}}], batchSize=2, maxTimeMS=120_000)
    assert next(cursor)["k"] == 1499
    cursor.close()
    assert gone(cluster)
