"""Real clusters for tests: started by scripts/cluster in a folder and on ports of their own, gone afterwards."""

import collections
import itertools
import os
import pathlib
import re
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
import weakref

import bson
import node_logs
import pytest
import timing
from pymongo import MongoClient
from timing import Late, in_time

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "scripts/lib"))

from ports import free_base_port, release  # noqa: E402
from slowness import slowness  # noqa: E402


def raw_command(address, command, seconds=20):
    """Sends one command as OP_MSG over a connection of its own and returns the reply."""
    host, port = address.split(":")
    body = bson.encode(command)
    with socket.create_connection((host, int(port)), timeout=seconds) as connection:
        connection.sendall(struct.pack("<iiiiI", 21 + len(body), 1, 0, 2013, 0) + b"\0" + body)
        reply = bytearray()
        while len(reply) < 4 or len(reply) < struct.unpack("<i", reply[:4])[0]:
            piece = connection.recv(65536)
            assert piece, "the node closed the connection"
            reply += piece
    return bson.decode(reply[21:])


# Holds the nodes to what is promised, and not to what a busy machine of two cores allows.
STRICT = os.environ.get("CAIRN_STRICT") == "1"
# Work of an event loop that a test may not cause: whatever nodes log.
HELD_MILLISECONDS_MAX = int(os.environ.get("CAIRN_HELD_MILLISECONDS_MAX", "100"))
# For tests marked `largest_documents`. A loop copies a document whole, into pages that a busy machine is slow to give.
HELD_BY_LARGEST_DOCUMENTS_FACTOR = 1 if STRICT else 5
# Loads are as large as users make them, and not just large enough to take the same ways through a node.
FULL = os.environ.get("CAIRN_FULL") == "1"


def size(small, whole):
    return whole if FULL else small


def worked_milliseconds(line):
    """How long an event loop worked, by the line in which its node says so."""
    return int(re.search(r"worked=(\d+)", line)[1])


# A collection begins whole in one group, as users have it. In a file that is marked `sharded`, and in all files with
# CAIRN_SHARDED=1, it is sharded from its first document on, so that every group has a part in each test.
SHARDED = {"CAIRN_CLUSTER_SPREAD_AT_BYTES": "0"}
# For a cluster that keeps the default even then.
AS_INSTALLED = {"CAIRN_CLUSTER_SPREAD_AT_BYTES": str(512 << 20)}


class Cluster:
    """A cluster of its own, driven through scripts/cluster as a user would."""

    all = weakref.WeakSet()
    is_sharded = False

    def __init__(self, nodes=3, environment=None):
        Cluster.all.add(self)
        self.logs_read = {}
        self.directory = tempfile.mkdtemp(prefix="cairn-test-")
        node_logs.watch(self.directory)
        self.base = free_base_port()
        self.size = nodes
        self.environment = {
            "CAIRN_BINARY": str(ROOT / ".build/release/cairn"), **os.environ, "CAIRN_DIR": self.directory, "CAIRN_BASE_PORT": str(self.base),
            "CAIRN_TEST_COMMANDS": "1", **(SHARDED if Cluster.is_sharded else {}), **(environment or {}),
        }
        self.clients = []

    def run(self, *words, check=True, timeout=180):
        done = subprocess.run(
            [str(ROOT / "scripts/cluster"), *map(str, words)], env=self.environment, text=True,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=timeout)
        if check and done.returncode != 0:
            raise AssertionError(f"scripts/cluster {' '.join(map(str, words))} failed:\n{done.stdout}")
        return done.stdout

    def up(self):
        self.run("up", self.size, timeout=900)
        return self

    @property
    def addresses(self):
        return [f"127.0.0.1:{self.base + index}" for index in range(self.size)]

    @property
    def uri(self):
        return f"mongodb://{','.join(self.addresses)}/"

    def client(self, **options):
        """A driver on the whole cluster."""
        client = MongoClient(self.uri, serverSelectionTimeoutMS=20000, **options)
        self.clients.append(client)
        return client

    def node(self, number, **options):
        """A driver on one node alone."""
        options.setdefault("serverSelectionTimeoutMS", 20000)
        client = MongoClient(f"mongodb://{self.addresses[number - 1]}/?directConnection=true", **options)
        self.clients.append(client)
        return client

    def status(self, number, seconds=20):
        with MongoClient(
            f"mongodb://{self.addresses[number - 1]}/?directConnection=true", serverSelectionTimeoutMS=seconds * 1000,
            socketTimeoutMS=seconds * 1500,
        ) as client:
            return {group["group"]: group for group in client.admin.command("cairnStatus")["groups"]}

    def leaders(self, among=None):
        """Group -> the node that leads it, by the highest term that any of the asked nodes reports."""
        found = {}
        for number in among or range(1, self.size + 1):
            try:
                # Briefly: the node may be down or paused.
                status = self.status(number, seconds=2)
            except Exception:
                continue
            for group, replica in status.items():
                if replica["role"] == "leader" and replica["term"] >= found.get(group, (0, 0))[0]:
                    found[group] = (replica["term"], number)
        return {group: number for group, (_, number) in found.items()}

    def wait_for_leaders(self, among=None, groups=7, seconds=30):
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            leaders = self.leaders(among)
            if len(leaders) == groups and (among is None or all(node in among for node in leaders.values())):
                return leaders
            time.sleep(0.1)
        raise Late(f"no leader for every group after {seconds} s: {leaders}")

    def wait_until_ready(self, seconds=60):
        """Waits until each node has answered `/readyz` with 200. Groups have leaders before a node that was just
        started has heard of them or caught up."""
        deadline = time.monotonic() + seconds
        for number in range(1, self.size + 1):
            while True:
                try:
                    urllib.request.urlopen(f"http://127.0.0.1:{self.base + 999 + number}/readyz", timeout=20).close()
                    break
                except urllib.error.HTTPError as error:
                    with error:
                        assert error.code == 503
                        in_time(time.monotonic() < deadline, f"node {number}: {error.read().decode()}")
                time.sleep(0.1)

    def wait_for_times(self):
        """Waits until each node of a new cluster names the times of its writes.

        A node adopts the cluster's level up to a second after another. Until then its `operationTime` is the wall
        clock's second. A snapshot read waits for the level.
        """
        for number in range(1, self.size + 1):
            self.node(number).nothing.command("find", "nothing", readConcern={"level": "snapshot"})

    def settle(self, seconds=30):
        """Waits until each group of a new cluster is led by the node that is to lead it. Until then leaders move."""
        meant = {group: group % self.size + 1 for group in range(7)}
        deadline = time.monotonic() + seconds
        while self.leaders() != meant and time.monotonic() < deadline:
            time.sleep(0.2)
        return self

    def long_turns(self):
        """What the nodes' logs say, since this was asked last, of work that kept everybody else waiting."""
        found = []
        for number in range(1, self.size + 1):
            log = pathlib.Path(self.directory, f"node-{number}", "log")
            if not log.exists():
                continue
            with log.open("rb") as lines:
                lines.seek(self.logs_read.get(number, 0))
                new = lines.read()
            self.logs_read[number] = self.logs_read.get(number, 0) + len(new)
            found += [f"node {number}: {line}" for line in new.decode(errors="replace").splitlines() if "the event loop was held" in line]
        return found

    def mend(self):
        """Everything up, nothing cut, nobody behind."""
        states = self.run("status").splitlines()
        for number in range(1, self.size + 1):
            if " state=up " not in states[number - 1]:
                self.run("resume", number, check=False)
                self.run("start", number)
        self.run("heal")
        self.wait_for_leaders()
        self.wait_until_ready()

    def close_clients(self, first=0):
        """Those from number `first` on, all at once: a driver that knows that its node is gone looks for another one for a while,
        to end its sessions there."""
        threads = [threading.Thread(target=client.close) for client in self.clients[first:]]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        del self.clients[first:]

    def remove(self):
        node_logs.keep(self.directory)
        self.close_clients()
        self.run("wipe", check=False)
        shutil.rmtree(self.directory, ignore_errors=True)
        release(self.base)


@pytest.fixture(scope="module", autouse=True)
def sharded_where_asked(request):
    Cluster.is_sharded = bool(request.node.get_closest_marker("sharded")) or os.environ.get("CAIRN_SHARDED") == "1"


@pytest.fixture(scope="module")
def shared_cluster():
    """One for the tests of a file. Which files a process runs before it is a matter of chance, and what they leave,
    such as leaders that were moved for good, must not decide a test.

    Its nodes have two event loops, those of most other clusters one; CAIRN_NODE_EVENT_LOOPS decides for all."""
    cluster = Cluster(environment={"CAIRN_NODE_EVENT_LOOPS": os.environ.get("CAIRN_NODE_EVENT_LOOPS", "2")})
    try:
        yield cluster.up().settle()
    finally:
        cluster.remove()


@pytest.fixture(scope="module")
def installed_cluster():
    """One for a whole module, set up as users have it."""
    cluster = Cluster(environment=AS_INSTALLED)
    try:
        yield cluster.up()
    finally:
        cluster.remove()


@pytest.fixture(scope="module")
def alone():
    """A single node for a whole module."""
    cluster = Cluster(nodes=1)
    try:
        yield cluster.up()
    finally:
        cluster.remove()


@pytest.fixture
def cluster(shared_cluster):
    """The shared cluster, whole at the start of each test."""
    yield shared_cluster
    shared_cluster.mend()


@pytest.fixture(autouse=True)
def nothing_holds_a_node(request):
    """No test's requests may keep a node from its other clients, nor from its peers."""
    yield
    lines = [line for cluster in list(Cluster.all) for line in cluster.long_turns()]
    if lines:
        request.node.user_properties.append(("longest turn", max(lines, key=worked_milliseconds)))
    factor = HELD_BY_LARGEST_DOCUMENTS_FACTOR if request.node.get_closest_marker("largest_documents") else 1
    if lines and not STRICT:
        factor *= slowness()
    bound = factor * HELD_MILLISECONDS_MAX
    held = [line for line in lines if worked_milliseconds(line) > bound]
    in_time(not held, "\n".join(held))


def pytest_configure(config):
    config.pluginmanager.register(timing)
    config.pluginmanager.register(node_logs)
    config.addinivalue_line("markers", "long: takes too long for the gate, and runs in `scripts/test long`")
    config.addinivalue_line("markers", "sharded: of a whole file, whose clusters shard every collection at once")
    config.addinivalue_line("markers", "largest_documents: writes documents of 8 to 16 MiB, which may hold a loop")


# One of these that began last would keep its lane at work for minutes after the others have ended.
LONGEST_FILES = (
    "test_much_to_do", "test_faults_defects", "test_faults_rig", "test_disks", "test_readme", "test_faults",
    "test_hostile_queries")


def pytest_collection_modifyitems(items):
    places = {name: place for place, name in enumerate(LONGEST_FILES)}
    items.sort(key=lambda item: places.get(item.path.stem, len(places)))


def pytest_terminal_summary(terminalreporter):
    """Names what held a node for too short a time to fail its test, and the files that took longest."""
    seconds = collections.Counter()
    for report in itertools.chain.from_iterable(terminalreporter.stats.values()):
        if not isinstance(report, pytest.TestReport):
            continue
        seconds[report.fspath] += report.duration
        if line := dict(report.user_properties).get("longest turn"):
            terminalreporter.write_line(f"held for {worked_milliseconds(line)} ms in {report.head_line}: {line[:400]}")
    for file, took in seconds.most_common(10):
        terminalreporter.write_line(f"{took:6.0f} s  {file}")


@pytest.fixture(autouse=True)
def drivers_end_with_their_test(request):
    """Each has threads and sockets to all nodes; those that fixtures of a whole module have made stay."""
    if "shared_cluster" not in request.fixturenames:
        yield
        return
    cluster = request.getfixturevalue("shared_cluster")
    first = len(cluster.clients)
    yield
    cluster.close_clients(first)


@pytest.fixture(scope="module")
def shared_client(shared_cluster):
    return shared_cluster.client()


@pytest.fixture
def db(shared_client, request):
    """A database of the test's own on the shared cluster, seen through a driver on all nodes."""
    name = f"test_{abs(hash(request.node.nodeid)) % 10**9}"
    shared_client.drop_database(name)
    yield shared_client[name]
    shared_client.drop_database(name)
