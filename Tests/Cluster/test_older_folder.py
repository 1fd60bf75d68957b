"""A node that comes back with an older copy of its folder must not outvote what it had acknowledged."""

import pathlib
import shutil

import pytest
from closed import running
from conftest import Cluster, raw_command
from test_membership import log_of, node_command, settle, wait_until

pytestmark = [pytest.mark.long, pytest.mark.sharded]


def test_A32_an_older_copy_is_turned_away_by_a_peer_that_has_restarted_since():
    with running(Cluster()) as cluster:
        data, copy = (pathlib.Path(cluster.directory, "node-3", name) for name in ("data", "copy"))
        cluster.wait_for_times()
        cluster.run("stop", 3)
        shutil.copytree(data, copy)
        cluster.run("start", 3)
        cluster.wait_until_ready()
        cluster.node(3).hill.stones.insert_one({"_id": 1})
        cluster.run("stop", 3)
        cluster.run("start", 3)
        cluster.run("stop", 2)
        cluster.node(1).hill.stones.insert_one({"_id": 2})
        cluster.close_clients()
        for number in (1, 3):
            cluster.run("kill", number)

        # The copy and node 2 are a majority that lacks the second document.
        shutil.rmtree(data)
        copy.rename(data)
        cluster.run("start", 2)

        def warnings():
            return str(raw_command(cluster.addresses[2], {"cairnStatus": 1, "$db": "admin"}).get("warnings"))

        for _ in range(2):
            cluster.run("kill", 3)
            cluster.run("start", 3)
            wait_until(lambda: "an older copy of its data folder" in warnings(), seconds=15)
            assert cluster.leaders(among=[2, 3]) == {}

        cluster.run("start", 1)
        wait_until(lambda: "node=3 pid=- state=down" in cluster.run("status"))
        assert "cairn node rejoin 3" in log_of(cluster, 3)
        cluster.wait_for_leaders(among=[1, 2])
        node_command(cluster, "rejoin", 3, "--data", data)
        cluster.run("start", 3)
        settle(cluster, cluster.addresses[2])
        assert cluster.node(3).hill.stones.count_documents({}) == 2
