"""What must hold when every disk is slow, as when nodes share one that somebody else keeps busy."""

import pytest
from conftest import Cluster
from timing import in_time

# isort: split
# conftest has put scripts/lib on the path.
from faults.shim import CONTROL, build

pytestmark = pytest.mark.sharded

# Two of them outlast the longest election timeout, and one is far from a log that hangs.
SYNC_MILLISECONDS = 600


def test_A39_leaders_are_elected_though_every_sync_is_slow(tmp_path):
    control = tmp_path / "control"
    control.write_bytes(CONTROL.pack(*[0] * 9, b""))
    shim = {"LD_PRELOAD": str(build(tmp_path)), "FAULTS_SHIM_CONTROL": str(control)}
    cluster = Cluster(environment=shim)
    try:
        stones = cluster.up().settle().node(1).hill.stones
        stones.insert_many([{"weight": 1} for _ in range(60)])
        # The same file, which is mapped.
        with control.open("r+b") as file:
            file.write(CONTROL.pack(0, 10**6, SYNC_MILLISECONDS, *[0] * 6, b"/raft/"))
        cluster.run("kill", 3)
        cluster.wait_for_leaders(among=[1, 2])
        assert stones.update_many({}, {"$inc": {"weight": 1}}).modified_count == 60
        terms = [replica["term"] for replica in cluster.status(1).values()]
        in_time(max(terms) < 10, f"the groups are in the terms {terms}")
    finally:
        cluster.remove()
