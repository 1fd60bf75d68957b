"""A node comes back far behind, and another one fails before it has caught up."""

import random
import time

import pytest
from conftest import AS_INSTALLED, Cluster
from test_membership import wait_until
from timing import in_time

pytestmark = pytest.mark.long


def test_F12_writes_go_on_soon_when_their_majority_needs_a_snapshot():
    """Snapshots make way for clients only on busy processors, as they are beside the other tests."""
    cluster = Cluster(environment={**AS_INSTALLED, "CAIRN_RAFT_LOG_BYTES": str(8 << 20)})
    try:
        client = cluster.up().settle().client()
        client.shop.create_collection("photos")
        home = int(client.config.databases.find_one({"_id": "shop"})["primary"][1:])
        leader = cluster.wait_for_leaders()[home]
        behind, lost = {1, 2, 3} - {leader}
        cluster.run("kill", behind)
        photos, noise = cluster.node(leader, retryWrites=False).shop.photos, random.Random(1)
        for _ in range(40):
            photos.insert_many({"bytes": noise.randbytes(50_000)} for _ in range(100))
        wait_until(lambda: cluster.status(leader)[home]["firstLogIndex"] > 20, seconds=30)
        cluster.run("start", behind)
        cluster.run("kill", lost)
        began = time.monotonic()
        photos.insert_one({})
        waited = time.monotonic() - began
        print(f"a write waited {waited:.1f} s")
        in_time(waited < 15, f"a write waited {waited:.1f} s")
        assert photos.count_documents({}) == 4_001
    finally:
        cluster.remove()
