"""Nodes join, leave and are replaced while clients write."""

import contextlib
import fcntl
import http.client
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import tempfile
import time

import pytest
from conftest import Cluster, raw_command
from pymongo import MongoClient
from test_faults import Load
from timing import in_time

pytestmark = pytest.mark.sharded


class Joined:
    """A node that joins a running cluster, with nothing but a peer's address."""

    def __init__(self, cluster, number):
        self.binary = cluster.environment["CAIRN_BINARY"]
        self.directory = tempfile.mkdtemp(prefix="cairn-joined-", dir=cluster.directory)
        self.address = f"127.0.0.1:{cluster.base + number - 1}"
        done = node_command(cluster, "add", "--data", self.directory, "--client", self.address)
        assert f"node {number} belongs to the cluster" in done.stdout, done.stdout
        self.environment = cluster.environment
        self.start()

    def start(self):
        self.log = open(f"{self.directory}.log", "a")
        self.process = subprocess.Popen(
            [self.binary, "serve", "--data", self.directory], env=self.environment, stdout=self.log, stderr=self.log)

    def end(self, how=signal.SIGTERM):
        if self.process.poll() is None:
            self.process.send_signal(how)
            self.process.wait(timeout=30)
        self.log.close()


def node_command(cluster, *words, check=True, timeout=120):
    done = subprocess.run(
        [cluster.environment["CAIRN_BINARY"], "node", *map(str, words), cluster.addresses[0]], text=True,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=timeout)
    assert not check or done.returncode == 0, done.stdout
    return done


def groups_on(cluster, node):
    reply = raw_command(cluster.addresses[0], {"cairnNodeGroups": 1, "node": node, "$db": "admin"})
    return reply["groups"] if reply["ok"] == 1 else None


def node_state(cluster, node):
    reply = raw_command(cluster.addresses[0], {"cairnLayout": 1, "$db": "admin"})
    return next((known["state"] for known in reply["nodes"] if known["id"] == node), None)


def wait_until(condition, seconds=60, pause=0.2):
    deadline = time.monotonic() + seconds
    while not condition():
        in_time(time.monotonic() < deadline, f"not so after {seconds} s")
        time.sleep(pause)


@pytest.fixture
def own_cluster(request):
    """The parameter says after how many seconds a silent node is given up; 0 is never."""
    cluster = Cluster(environment={"CAIRN_CLUSTER_REBUILD_AFTER_SECONDS": getattr(request, "param", "6")})
    joined = []
    cluster.join = lambda number: joined.append(Joined(cluster, number)) or joined[-1]
    try:
        yield cluster.up()
    finally:
        for node in joined:
            node.end(signal.SIGKILL)
        cluster.remove()


def test_a_node_joins_another_leaves_and_no_client_notices(own_cluster):
    cluster = own_cluster
    refused = node_command(cluster, "drain", 3, check=False)
    assert refused.returncode == 1 and "add a node first" in refused.stdout
    with Load(cluster, "joined") as load:
        load.wait(300)
        fourth = cluster.join(4)
        wait_until(lambda: len(groups_on(cluster, 4) or []) >= 4)
        load.wait(300)
        drained = node_command(cluster, "drain", 3)
        assert "node 3 is empty" in drained.stdout
        assert groups_on(cluster, 3) == []
        load.wait(300)
        early = node_command(cluster, "remove", 2, check=False)
        assert early.returncode == 1 and "still holds replicas" in early.stdout
        node_command(cluster, "remove", 3)
        # What its replicas had promised is remembered, and nothing else.
        groups = f"{cluster.directory}/node-3/data/groups"
        wait_until(lambda: all(name.endswith(".left") for name in os.listdir(groups)))
        cluster.run("stop", 3)
        load.wait(300)
    assert load.failed == {}, list(load.failed.items())[:3]
    load.check(cluster.node(1), cluster.node(2))
    # What the new node has is enough to lose one of the old ones.
    cluster.run("kill", 1)
    fourth.end(signal.SIGKILL)
    fourth.start()
    with Load(cluster, "after") as load:
        load.wait(200)
    load.check(cluster.node(2))


def test_a_dead_node_is_rebuilt_elsewhere_and_taken_back_when_it_returns(own_cluster):
    cluster = own_cluster
    cluster.join(4)
    wait_until(lambda: len(groups_on(cluster, 4) or []) >= 4)
    with Load(cluster, "dead") as load:
        load.wait(200)
        cluster.run("kill", 2)
        wait_until(lambda: node_state(cluster, 2) == "lost" and groups_on(cluster, 2) == [])
        load.wait(300)
        cluster.run("start", 2)
        wait_until(lambda: node_state(cluster, 2) == "active" and len(groups_on(cluster, 2) or []) >= 4)
        load.wait(300)
    load.check(cluster.node(1), cluster.node(2))


def test_a_node_is_replaced_by_another(own_cluster):
    cluster = own_cluster
    with Load(cluster, "replaced") as load:
        load.wait(200)
        cluster.join(4)
        done = node_command(cluster, "replace", 3, 4)
        assert "node 3 is empty" in done.stdout
        load.wait(200)
    assert load.failed == {}, list(load.failed.items())[:3]
    assert len(groups_on(cluster, 4)) == 7
    load.check(cluster.node(1), cluster.node(2))


@pytest.mark.long
@pytest.mark.parametrize("own_cluster", ["0"], indirect=True)
def test_a_node_that_returns_hears_of_its_new_peer_though_the_cluster_has_no_leader(own_cluster):
    cluster = own_cluster
    with Load(cluster, "met") as load:
        load.wait(200)
        cluster.run("kill", 2)
        cluster.join(4)
        assert "node 3 is empty" in node_command(cluster, "replace", 3, 4).stdout
        load.wait(200)
    cluster.run("stop", 3)
    cluster.run("kill", 1)
    # The second and the fourth are a majority, and the second has never heard where the fourth is.
    cluster.run("start", 2)
    load.check(cluster.node(2))
    cluster.node(2).ledger.met.insert_one({"_id": "met"})


def tool(cluster, *words):
    return subprocess.run(
        [cluster.environment["CAIRN_BINARY"], *map(str, words)], text=True, stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT, timeout=120, check=False)


def settle(cluster, address):
    done = tool(cluster, "status", "--wait", 60, address)
    assert done.returncode == 0, done.stdout
    return done.stdout


def log_of(cluster, number):
    return pathlib.Path(cluster.directory, f"node-{number}", "log").read_text()


@pytest.mark.long
def test_a_single_node_that_is_joined_by_two_takes_three_copies_and_the_number_can_be_changed():
    cluster, joined = Cluster(nodes=1), []
    first = cluster.addresses[0]
    try:
        with Load(cluster.up(), "grown", writers=2) as load:
            joined.append(Joined(cluster, 2))
            assert "have one copy" in settle(cluster, joined[0].address)
            assert "need 3 active nodes" in tool(cluster, "cluster", "replicas", 3, first).stdout
            joined.append(Joined(cluster, 3))
            wait_until(lambda: "warning" not in settle(cluster, first))
            logs = [log_of(cluster, 1), *(pathlib.Path(node.log.name).read_text() for node in joined)]
            assert "three copies" in "".join(logs)
            assert "7 of 7 groups have one copy" in tool(cluster, "cluster", "replicas", 1, first).stdout
            assert "cairn cluster replicas 3" in settle(cluster, first)
            assert "7 of 7 groups have 3 copies" in tool(cluster, "cluster", "replicas", 3, first).stdout
        assert load.failed == {}
        cluster.run("kill", 1)
        with MongoClient(joined[0].address) as client:
            load.check(client)
        cluster.run("start", 1)
        load.check(cluster.node(1))
    finally:
        for node in joined:
            node.end(signal.SIGKILL)
        cluster.remove()


@pytest.mark.long
@pytest.mark.parametrize("own_cluster", ["0"], indirect=True)
def test_one_command_brings_a_node_back_with_an_empty_disk(own_cluster):
    cluster, data = own_cluster, f"{own_cluster.directory}/node-2/data"
    with Load(cluster, "disk", writers=2) as load:
        load.wait(200)
        assert "is running" in node_command(cluster, "rejoin", 2, "--data", f"{data}-other", check=False).stdout
        cluster.run("kill", 2)
        shutil.rmtree(data)
        added = node_command(cluster, "add", "--data", data, "--client", cluster.addresses[1], check=False)
        assert "cairn node rejoin 2" in added.stdout
        cluster.run("start", 2, check=False)
        wait_until(lambda: "cairn node rejoin 2" in log_of(cluster, 2) and "state=down" in cluster.run("status"))
        assert "is node 4 now" in node_command(cluster, "rejoin", 2, "--data", data).stdout
        cluster.run("start", 2)
        settle(cluster, cluster.addresses[1])
        wait_until(lambda: groups_on(cluster, 2) == [])
        cluster.run("kill", 3)
        load.wait(200)
    load.check(cluster.node(2))


def test_an_added_node_holds_nothing_until_it_runs_and_the_list_says_what_is(own_cluster, tmp_path):
    cluster, address = own_cluster, f"127.0.0.1:{own_cluster.base + 3}"
    (tmp_path / "file").touch()
    assert node_command(cluster, "add", "--data", tmp_path / "file/data", "--client", address, check=False).returncode
    assert node_state(cluster, 4) is None
    node_command(cluster, "add", "--data", tmp_path / "data", "--client", address)
    cluster.run("kill", 3)
    cluster.wait_for_leaders(among=[1, 2])
    rows = [line.split() for line in node_command(cluster, "list").stdout.splitlines()]
    assert rows[-1][5:] == ["0", "0", "0", "never", "started"] and rows[-2][-2:] == ["7", "dead"]
    node_command(cluster, "remove", 4)
    for _ in range(2):
        said = tool(cluster, "serve", "--data", tmp_path / "data").stdout
        assert "node 4 was removed from the cluster" in said and "--node" not in said


def test_a_removed_node_says_why_it_ends_to_a_log_that_is_read_late(own_cluster, tmp_path):
    cluster = own_cluster
    node_command(cluster, "add", "--data", tmp_path / "data", "--client", f"127.0.0.1:{cluster.base + 3}")
    node_command(cluster, "remove", 4)
    reading, writing = os.pipe()
    os.write(writing, b"\n" * fcntl.fcntl(writing, fcntl.F_GETPIPE_SZ))
    command = [cluster.environment["CAIRN_BINARY"], "serve", "--data", tmp_path / "data"]
    with open(reading) as log, subprocess.Popen(command, stderr=writing) as node:
        os.close(writing)
        try:
            undismissed = time.monotonic()
            end = undismissed + 60
            # Its loop and its watchdog each hear it from two peers, and both end the process.
            while sum("node 4 was removed" in log_of(cluster, number) for number in (1, 2, 3)) < 2:
                undismissed = time.monotonic()
                in_time(undismissed < end, "no two peers turn the node away")
                time.sleep(0.01)
            time.sleep(0.2)
            in_time(time.monotonic() < undismissed + 0.5, "the log was read late")
            said = log.read()
            assert node.wait(60) == 70
        finally:
            node.kill()
    assert "node 4 was removed from the cluster" in said and "the node ends" in said


def test_the_list_says_what_nodes_hold_while_no_group_has_a_leader(own_cluster):
    for number in (2, 3):
        own_cluster.run("kill", number)
    wait_until(lambda: own_cluster.leaders(among=[1]) == {})
    rows = [line.split() for line in node_command(own_cluster, "list").stdout.splitlines()]
    assert [row[7] for row in rows[-3:]] == ["7"] * 3


@pytest.mark.long
@pytest.mark.parametrize("way", ["readyz", "status --wait"])
def test_a_node_is_not_ready_while_it_catches_up(own_cluster, way):
    def answer():
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", own_cluster.base + 1002)) as connection:
            connection.request("GET", "/readyz")
            return connection.getresponse().status

    own_cluster.run("stop", 3)
    own_cluster.node(1).db.c.insert_many([{"bytes": os.urandom(10_000)} for _ in range(10_000)])
    wanted = own_cluster.status(1)
    own_cluster.run("start", 3)
    if way == "readyz":
        wait_until(lambda: answer() == 200)
    else:
        settle(own_cluster, own_cluster.addresses[2])
    assert all(group["appliedIndex"] >= wanted[n]["commitIndex"] for n, group in own_cluster.status(3).items())


@pytest.mark.long
def test_the_rolling_restart_of_the_manual_gives_no_error_and_no_wait_of_a_second(own_cluster):
    cluster = own_cluster
    with Load(cluster, "rolling", writers=4) as load:
        load.wait(100)
        load.longest_call = 0
        for number in (1, 2, 3):
            cluster.run("stop", number)
            load.wait(1_000)
            cluster.run("start", number)
            settle(cluster, cluster.addresses[number - 1])
    assert load.failed == {}
    load.check(cluster.node(1))
    in_time(load.longest_call < 1, f"a call took {load.longest_call:.1f} s")


def test_a_wrong_address_is_answered_in_words_within_two_seconds(shared_cluster):
    base = shared_cluster.base
    with socket.create_server(("127.0.0.1", 0)) as silent:
        for port in (base + 4, base + 100, base + 1000, silent.getsockname()[1]):
            began = time.monotonic()
            said = tool(shared_cluster, "node", "drain", 1, f"127.0.0.1:{port}").stdout
            assert "name the client address" in said, said
            if port == silent.getsockname()[1]:
                assert "only busy" in said, said
            in_time(time.monotonic() - began < 2, f"it took more than two seconds to say: {said}")
