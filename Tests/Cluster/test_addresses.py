"""A node's addresses change by a command, and an edited `cluster.nodes` starts no node that its peers cannot hear."""

import subprocess

from closed import Closed, running
from conftest import Cluster, free_base_port, release
from pymongo import MongoClient
from test_encryption import new_key
from test_membership import node_command, settle, tool, wait_until
from test_released import Alone
from test_requirements import last_words


def lines(*ports):
    return ",".join(
        f"{number} client=127.0.0.1:{port} peer=127.0.0.1:{port + 100} http=127.0.0.1:{port + 1000}"
        for number, port in enumerate(ports, 1))


def test_an_edited_line_does_not_start_until_the_node_is_moved():
    with running(Cluster()) as cluster:
        base, data = cluster.base, f"{cluster.directory}/node-3/data"
        serve = ["serve", "--config", f"{cluster.directory}/cluster.yaml", "--node", "3", "--data", data]
        address, move = f"127.0.0.1:{base + 3}", ("move", 3, "--data", data, "--client")
        cluster.node(1).hill.stones.insert_one({"_id": 1})
        cluster.run("stop", 3)
        for ports, number in [((base, base + 3, base + 2), 2), ((base, base + 1, base + 3), 3)]:
            cluster.environment["CAIRN_CLUSTER_NODES"] = lines(*ports)
            assert f"cairn node move {number}" in last_words(cluster, *serve)
        assert "belongs to another node" in node_command(cluster, *move, cluster.addresses[1], check=False).stdout
        node_command(cluster, *move, address)
        # Now it is the old line that is wrong.
        assert f"knows '3 client={address}" in last_words(cluster, *serve, without=["CAIRN_CLUSTER_NODES"])
        process = subprocess.Popen([cluster.environment["CAIRN_BINARY"], *serve], env=cluster.environment)
        try:
            # A peer needs no edit of its own file.
            del cluster.environment["CAIRN_CLUSTER_NODES"]
            cluster.run("kill", 1)
            cluster.run("start", 1)
            settle(cluster, address)
            cluster.run("kill", 2)
            with MongoClient(address) as client:
                client.hill.stones.insert_one({"_id": 2})
            assert cluster.node(1).hill.stones.count_documents({}) == 2
        finally:
            process.kill()
            process.wait()


def test_a_closed_cluster_moves_as_a_whole_and_later_changes_keep_the_new_addresses():
    with running(Closed()) as cluster:
        cluster.owner.hill.stones.insert_one({"_id": 1})
        wait_until(lambda: cluster.owner.admin.command("cairnLayout")["required"] == ["users"])
        cluster.close_clients()
        cluster.run("down")
        former, cluster.base = cluster.base, free_base_port()
        release(former)
        cluster.environment["CAIRN_BASE_PORT"] = str(cluster.base)
        cluster.run("up")
        done = tool(cluster, "cluster", "requirements", "--lower", "users", cluster.address_for("owner"))
        assert done.returncode == 0, done.stdout
        owner = cluster.login("owner")
        assert [node["client"] for node in owner.admin.command("cairnLayout")["nodes"]] == cluster.addresses
        assert owner.hill.stones.find_one() == {"_id": 1}


def test_a_closed_node_that_is_alone_takes_the_port_that_it_is_given(tmp_path):
    settings = {"CAIRN_ENCRYPTION_KEY_FILE": new_key(tmp_path / "master.key")}
    for count in (1, 2):
        node = Alone(str(tmp_path / "data"), settings)
        with node as client:
            client.hill.stones.insert_one({})
            assert client.hill.stones.count_documents({}) == count
            assert client.admin.command("cairnLayout")["nodes"][0]["client"] == f"127.0.0.1:{node.port}"
