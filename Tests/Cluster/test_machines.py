"""File systems, addresses and configurations as users' machines have them."""

import os
import pathlib
import signal
import socket
import subprocess
import time

import pytest
from conftest import ROOT, Cluster, free_base_port
from pymongo import MongoClient
from test_released import RELEASED, Alone, unpack

pytestmark = pytest.mark.sharded

CAIRN = os.environ.get("CAIRN_BINARY", str(ROOT / ".build/release/cairn"))
THREE_NODES = (ROOT / "cluster-configs/local-3/cluster.yaml").read_text()


def cairn(*words, **environment):
    return subprocess.run(
        [CAIRN, *map(str, words)], env={**os.environ, **environment}, text=True, stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT, timeout=90, check=False)


def refusal(folder, *words, **environment):
    """What a node says that does not start."""
    done = cairn("serve", "--data", folder / "data", *words, **environment)
    assert done.returncode > 0 and "node is up" not in done.stdout, done.stdout
    return done.stdout


@pytest.mark.long
@pytest.mark.parametrize("told", [{}, {"TELLS_ALIGNMENT": "1"}], ids=["writes are refused", "statx tells"])
def test_a_replica_catches_up_without_hard_links_on_blocks_of_16_kib(tmp_path, told):
    library = tmp_path / "odd.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, ROOT / "Tests/Cluster/odd_file_system.c"], check=True)
    cluster = Cluster(environment={
        "LD_PRELOAD": str(library), "CAIRN_RAFT_LOG_ENTRIES": "16", "CAIRN_RAFT_LOG_BYTES": "64KiB",
        "CAIRN_STORAGE_MEMTABLE_BYTES": "64KiB", **told})
    try:
        documents = cluster.up().node(1).odd.documents
        cluster.run("kill", 3)
        while any(group["firstLogIndex"] < 20 for n in (1, 2) for group in list(cluster.status(n).values())[1:]):
            documents.insert_many([{"text": "x" * 1_000} for _ in range(50)])
            assert documents.estimated_document_count() < 200_000
        count = documents.count_documents({})
        cluster.run("start", 3)
        assert cairn("status", "--wait", 60, cluster.addresses[2]).returncode == 0
        assert list(pathlib.Path(cluster.directory, "node-3/data/groups").glob("*/tablet-1"))
        cluster.run("kill", 1)
        assert len(list(cluster.node(3).odd.documents.find())) == count
    finally:
        cluster.remove()


@pytest.mark.parametrize("is_old", [False, True])
def test_a_data_folder_is_for_its_owner_only(tmp_path, is_old):
    data = tmp_path / "data"
    if is_old:
        unpack(RELEASED[0], "encrypted", data)
    with Alone(str(data), {"CAIRN_ENCRYPTION_KEY": f"{7:064}"}) as client:
        client.new.documents.insert_one({})
    assert {(path.is_dir(), path.stat().st_mode & 0o777) for path in [data, *data.rglob("*")]} == {
        (True, 0o700), (False, 0o600)}


@pytest.mark.parametrize("host", ["127.0.0.2", "[::1]"])
def test_a_node_listens_on_several_addresses_of_either_kind(tmp_path, host):
    if host == "[::1]":
        try:
            socket.create_server(("::1", 0), family=socket.AF_INET6).close()
        except OSError:
            pytest.skip("this machine has no IPv6")
    node = Alone(str(tmp_path / "data"), {"CAIRN_NODE_LISTEN": f"127.0.0.1,{host}"})
    with node as client, MongoClient(f"mongodb://{host}:{node.port}/") as other:
        client.db.c.insert_one({"_id": 1})
        assert other.db.c.find_one() == {"_id": 1}
        assert cairn("status", "--wait", 10, f"{host}:{node.port}").returncode == 0


def test_a_name_that_does_not_resolve_is_called_that(tmp_path):
    # No name server is asked about a name with an empty label.
    assert "does not resolve" in refusal(tmp_path, "--port", free_base_port(), CAIRN_NODE_LISTEN="no..where")


def test_an_http_port_that_is_taken_is_named_before_the_node_is_up(tmp_path):
    port = free_base_port()
    with socket.create_server(("127.0.0.1", port + 1000)):
        assert f"HTTP address 127.0.0.1:{port + 1000}" in refusal(tmp_path, "--port", port)


def test_cluster_up_does_not_take_another_cluster_for_its_own(shared_cluster):
    second = Cluster(environment={"CAIRN_BASE_PORT": str(shared_cluster.base)})
    try:
        said = second.run("up", check=False)
        assert "held by another program" in said and "Cairn is up" not in said
    finally:
        second.remove()
    assert f"status {shared_cluster.addresses[0]}" in shared_cluster.run("up")


def test_ctrl_c_ends_cluster_up_before_the_other_nodes_start(tmp_path):
    cluster, slow, started = Cluster(), tmp_path / "cairn", tmp_path / "started"
    slow.write_text(f"""#!/bin/sh
[ "$1" != serve ] || {{ echo node >>'{started}'; sleep 2; }}
exec '{cluster.environment["CAIRN_BINARY"]}' "$@"
""")
    slow.chmod(0o755)
    # Tests that run in the background have inherited that SIGINT is ignored.
    words = ["env", "--default-signal=INT", f"CAIRN_BINARY={slow}", ROOT / "scripts/cluster", "up"]
    try:
        with subprocess.Popen(words, env=cluster.environment, stdout=subprocess.PIPE, start_new_session=True) as up:
            while not (started.exists() and pathlib.Path(cluster.directory, "node-1/pid").exists()):
                assert up.poll() is None
                time.sleep(0.05)
            os.killpg(up.pid, signal.SIGINT)
            up.communicate(timeout=60)
        # Only a node that is up is known to `remove`.
        cluster.node(1).admin.command("ping")
        assert (up.returncode, started.read_text()) == (130, "node\n")
    finally:
        cluster.remove()


def test_a_router_ends_cleanly_on_sigterm(shared_cluster, db):
    address = f"127.0.0.1:{free_base_port()}"
    with subprocess.Popen(
        [CAIRN, "route", "--cluster", shared_cluster.uri, "--listen", address], text=True, stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    ) as router:
        try:
            with MongoClient(address) as client:
                client[db.name].c.insert_many([{} for _ in range(50)])
        finally:
            router.terminate()
        said = router.communicate(timeout=30)[0]
    # A busy machine adds notices.
    assert router.returncode == 0 and all(line.split()[1] in ("info", "notice") for line in said.splitlines()), said


@pytest.mark.parametrize("name", ["CAIRN_RAFT_HEARTBEAT", "CAIRN_RFAT_HEARTBEAT_MS", "CAIRN_HEARTBEAT_MS"])
def test_a_misspelt_variable_is_refused(tmp_path, name):
    said = refusal(tmp_path, **{name: "100"})
    assert f"{name}: unknown variable" in said and "CAIRN_RAFT_HEARTBEAT_MS" in said


@pytest.mark.parametrize("value", ["soon", "5s"])
def test_an_error_names_the_variable_that_the_value_came_from(tmp_path, value):
    assert "CAIRN_RAFT_HEARTBEAT_MS" in refusal(tmp_path, CAIRN_RAFT_HEARTBEAT_MS=value)


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-be", "utf-32", "cp1252"])
def test_a_file_in_another_encoding_is_to_be_saved_as_utf_8(tmp_path, encoding):
    (tmp_path / "file").write_text("# Zürich\n" + THREE_NODES, encoding=encoding, errors="replace")
    assert "save it as UTF-8" in refusal(tmp_path, "--config", tmp_path / "file", "--node", 1)


def test_a_file_of_several_nodes_needs_a_node_and_a_name(tmp_path):
    (tmp_path / "file").write_text(THREE_NODES.replace("name: local-3", ""))
    assert "1 (127.0.0.1:27017), 2 (127.0.0.1:27018), 3" in refusal(tmp_path, "--config", tmp_path / "file")
    assert "the cluster has no name" in refusal(tmp_path, "--config", tmp_path / "file", "--node", 1)
