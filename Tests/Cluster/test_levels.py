"""A cluster is upgraded node by node while a client writes. `node.level` has a node act as the level before."""

import json
import pathlib
import re
import subprocess
import threading
import time

import pytest
from conftest import Cluster, raw_command
from pymongo.errors import OperationFailure
from timing import in_time

pytestmark = pytest.mark.sharded


def wait_until(condition, seconds=30):
    deadline = time.monotonic() + seconds
    while not condition():
        in_time(time.monotonic() < deadline, "it did not come about in time")
        time.sleep(0.1)


def level(cluster, node):
    return raw_command(cluster.addresses[node - 1], {"cairnStatus": 1, "$db": "admin"})["level"]


def last_line_of_status(cluster):
    command = [cluster.environment["CAIRN_BINARY"], "status", cluster.addresses[0]]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.splitlines()[-1]


def log(cluster, node):
    return pathlib.Path(cluster.directory, f"node-{node}", "log").read_text()


def restart(cluster, node, at_level, check=True):
    cluster.run("stop", node)
    cluster.environment["CAIRN_NODE_LEVEL"] = str(at_level)
    cluster.run("start", node, check=check)


@pytest.fixture
def old_cluster():
    cluster = Cluster(environment={"CAIRN_NODE_LEVEL": "6"})
    try:
        cluster.up()
        wait_until(lambda: all(level(cluster, node) == 6 for node in (1, 2, 3)))
        yield cluster
    finally:
        cluster.remove()


def test_a_rolling_upgrade_loses_no_write_and_rises_with_the_last_node(old_cluster):
    cluster = old_cluster
    numbers = cluster.client().upgrade.numbers
    done, written, errors = threading.Event(), [], []

    def write():
        try:
            while not done.is_set():
                written.append(numbers.insert_one({"_id": len(written)}).inserted_id)
        except Exception as error:  # noqa: BLE001 - whatever a client sees fails the test
            errors.append(error)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        wait_until(lambda: last_line_of_status(cluster) == "cluster level 6")
        region = {"$or": [{"at": {"$geoWithin": {"$box": [[0, 0], [1, 1]]}}}]}
        with pytest.raises(OperationFailure, match="need a higher cluster level"):
            numbers.create_index("a", partialFilterExpression=region)
        for node, waited_for in ((1, "2, 3"), (2, "3")):
            restart(cluster, node, at_level=7)
            cluster.wait_for_leaders()
            before = len(written)
            time.sleep(2.5)
            assert errors == []
            in_time(len(written) > before, "no write for 2.5 s")
            assert last_line_of_status(cluster) == f"cluster level 6; level 7 is not known to node {waited_for}"
        restart(cluster, 3, at_level=7)
        cluster.wait_for_leaders()
        wait_until(lambda: all(level(cluster, node) == 7 for node in (1, 2, 3)))
    finally:
        done.set()
        writer.join()
    assert errors == []
    assert [document["_id"] for document in numbers.find().sort("_id")] == written
    assert last_line_of_status(cluster) == "cluster level 7"

    # The way back is closed, and the node says so before it touches anything.
    restart(cluster, 3, at_level=6, check=False)
    wait_until(lambda: "is too old for it: it knows levels up to 6" in log(cluster, 3))
    restart(cluster, 3, at_level=7)
    cluster.wait_for_leaders()
    assert cluster.node(3).upgrade.numbers.count_documents({}) == len(written)


def test_a_node_that_missed_the_rise_is_turned_away_by_name_until_it_is_upgraded(old_cluster):
    cluster = old_cluster
    for node in (1, 2):
        restart(cluster, node, at_level=7)
    cluster.run("stop", 1)
    # As if node 3 had been lost meanwhile: one node's folder says that the cluster has risen.
    path = next(pathlib.Path(cluster.directory, "node-1").rglob("NODE_ID"))
    path.write_text(json.dumps({**json.loads(path.read_text()), "level": 7}))
    cluster.run("start", 1)
    wait_until(lambda: level(cluster, 2) == 7)

    wait_until(lambda: "is too old: it knows levels up to 6" in log(cluster, 3))
    wait_until(lambda: "is too new: it needs level 7" in log(cluster, 1))
    cluster.wait_for_leaders(among=[1, 2])
    cluster.node(1).upgrade.numbers.insert_one({"_id": 1})

    restart(cluster, 3, at_level=7)
    wait_until(lambda: level(cluster, 3) == 7)
    assert cluster.node(3).upgrade.numbers.find_one() == {"_id": 1}


def test_a_level_that_is_no_longer_spoken_is_refused_by_name(old_cluster):
    restart(old_cluster, 3, at_level=5, check=False)
    wait_until(lambda: "5 is not in 6...7" in log(old_cluster, 3))


def test_the_executable_names_its_version_commit_and_level(old_cluster):
    printed = subprocess.check_output([old_cluster.environment["CAIRN_BINARY"], "--version"], text=True)
    assert re.fullmatch(r"\d+\.\d+\.\d+ \(commit \S+, level 7\)\n", printed)
