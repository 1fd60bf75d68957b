"""A disk without any room, at a node's start and while it installs a snapshot."""

import errno
import os
import subprocess
import urllib.error
import urllib.request

import pytest
from conftest import FULL, ROOT, Cluster
from pymongo.errors import OperationFailure
from test_disks import MIB, data, wait

pytestmark = pytest.mark.sharded


def readiness(cluster, number):
    """The status and the text of `/readyz`."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{cluster.base + 999 + number}/readyz", timeout=20) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()


def fill_up(path):
    with open(path, "ab", buffering=0) as file, pytest.raises(OSError) as refusal:
        while True:
            file.write(bytes(MIB))
    assert refusal.value.errno == errno.ENOSPC


@pytest.fixture
def small():
    """A node that is not started yet, on a disk too small for its log to keep spares."""
    cluster = Cluster(1, {"CAIRN_STORAGE_RESERVE_BYTES": str(8 * MIB), "CAIRN_STORAGE_MEMTABLE_BYTES": str(MIB)})
    folder = data(cluster, 1)
    folder.mkdir(parents=True)
    mount = ["mount", "-t", "tmpfs", "-o", "size=96m", "cairn-test", folder]
    is_mounted = subprocess.run(mount, check=False).returncode == 0
    try:
        if not is_mounted:
            pytest.skip("no tmpfs can be mounted here")
        yield cluster
    finally:
        cluster.close_clients()
        cluster.run("down", check=False)
        if is_mounted:
            subprocess.run(["umount", folder], check=False)
        cluster.remove()


def test_A41_a_node_starts_on_a_full_disk_says_so_and_gets_room_by_a_drop(small):
    hill = small.up().node(1).hill
    hill.stones.insert_many([{"_id": n} for n in range(100)])
    hill.create_collection("dropped", placement="single")
    for _ in range(16):
        hill.dropped.insert_many([{"noise": os.urandom(100_000)} for _ in range(10)])
    hill.command("compact", "dropped")
    # The tables that were merged go a moment later.
    wait("it is stored once", lambda: sum(t.stat().st_size for t in data(small, 1).rglob("*.sst")) < 17 * MIB)
    fill_up(data(small, 1) / "ballast")
    wait("it says so", lambda: "the disk is full" in readiness(small, 1)[1], seconds=10)

    small.run("kill", 1)
    fill_up(data(small, 1) / "ballast")
    small.run("start", 1)
    small.wait_for_leaders()
    status, reason = readiness(small, 1)
    assert status == 503 and "the disk is full" in reason and "drops" in reason, reason
    assert hill.stones.count_documents({}) == 100
    with pytest.raises(OperationFailure) as refusal:
        hill.stones.insert_one({})
    assert refusal.value.code == 14031

    hill.dropped.drop()
    assert hill.list_collection_names() == ["stones"]
    if not FULL:
        # What was dropped is kept for 75 seconds.
        (data(small, 1) / "ballast").unlink()
    wait("there is room", lambda: readiness(small, 1)[0] == 200, seconds=200)
    hill.stones.insert_one({})
    wait("it is ready for the next time", (data(small, 1) / "headroom").exists)


def test_A41_a_start_on_a_full_disk_takes_the_room_of_the_logs_spares(small):
    """A folder that an earlier release left has no other."""
    folder = data(small, 1)
    subprocess.run(["mount", "-o", "remount,size=200m", folder], check=True)
    small.up().node(1).hill.stones.insert_many([{"_id": n} for n in range(100)])
    small.run("kill", 1)
    (folder / "headroom").unlink(missing_ok=True)
    fill_up(folder / "ballast")
    assert small.up().node(1).hill.stones.count_documents({}) == 100


def test_A41_a_replica_that_found_no_room_for_a_snapshot_takes_the_next(tmp_path):
    library = tmp_path / "full.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, ROOT / "Tests/Cluster/one_full_disk.c"], check=True)
    cluster = Cluster(environment={
        "LD_PRELOAD": str(library), "CAIRN_RAFT_LOG_ENTRIES": "16", "CAIRN_RAFT_LOG_BYTES": "64KiB",
        "CAIRN_STORAGE_MEMTABLE_BYTES": "64KiB"})
    try:
        stones = cluster.up().node(1).hill.create_collection("stones", placement="single")
        cluster.run("stop", 3)

        def is_out_of_reach():
            stones.insert_many([{"text": "x" * 1_000} for _ in range(20)])
            return all(any(group["firstLogIndex"] > 30 for group in cluster.status(n).values()) for n in (1, 2))

        wait("the log does not reach back to node 3", is_out_of_reach)
        cluster.run("start", 3)
        wait("node 3 has caught up", lambda: readiness(cluster, 3)[0] == 200, seconds=30)
        assert "a snapshot could not be installed" in (data(cluster, 3).parent / "log").read_text()
    finally:
        cluster.remove()
