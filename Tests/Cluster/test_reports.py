"""What a node says of itself holds nobody up: reports of very many things, of odd names, and a log that nobody reads.

The fixture `nothing_holds_a_node` looks at the logs.
"""

import contextlib
import os
import pathlib
import re
import resource
import select
import subprocess
import time
import urllib.request
import uuid

import pytest
from bson import Binary
from conftest import ROOT, raw_command
from pymongo import MongoClient
from timing import in_time

# isort: split
# conftest has put scripts/lib on the path.
from bare_client import Connection
from ports import free_base_port, release

pytestmark = pytest.mark.sharded


@pytest.fixture
def connection(alone):
    connection = Connection(alone.base, "reports")
    with connection.socket:
        yield connection


@pytest.mark.long
def test_F05_top_finds_what_exists_among_thousands_of_names(alone, connection):
    # More than a node tells apart, and the last of them exist.
    names = [f"collection{number}" for number in range(10_100)]
    for name in names[-100:]:
        connection.ask({"create": name})
    for name in names:
        connection.ask({"find": name})
    totals = alone.node(1).admin.command("top")["totals"]
    counts = {name: use["queries"]["count"] for name, use in totals.items() if name.startswith("reports.collection")}
    assert counts == {f"reports.{name}": 1 for name in names[-100:]}


def test_F07_thousands_of_idle_cursors_and_their_sessions_are_listed(alone, connection):
    client = alone.node(1)
    client.reports.idle.insert_many([{}, {}])
    sessions = {Binary.from_uuid(uuid.uuid4()) for _ in range(5_000)}
    cursors = {
        connection.ask({"find": "idle", "batchSize": 1, "lsid": {"id": session}})["cursor"]["id"]
        for session in sessions
    }
    idle = client.admin.aggregate([{"$currentOp": {"idleCursors": True}}, {"$match": {"ns": "reports.idle"}}])
    assert {each["cursor"]["cursorId"] for each in idle} == cursors
    listed = client.admin.aggregate([{"$listLocalSessions": {"allUsers": True}}])
    assert {each["_id"]["id"] for each in listed} >= sessions
    client.admin.command("killAllSessions", [])


def test_F08_a_herd_of_connections_is_listed_and_leaves(alone):
    count = min(3_000, resource.getrlimit(resource.RLIMIT_NOFILE)[0] - 200)
    admin = alone.node(1).admin
    with contextlib.ExitStack() as stack:
        for _ in range(count):
            member = Connection(alone.base, "admin")
            stack.enter_context(member.socket)
            member.ask({"hello": 1, "client": {"application": {"name": "herd"}}})
        assert len(admin.command({"currentOp": 1, "$all": True, "appName": "herd"})["inprog"]) == count
    deadline = time.monotonic() + 20
    while admin.command("serverStatus")["connections"]["current"] > 50:
        in_time(time.monotonic() < deadline, "the node keeps connections that their clients have closed")
        time.sleep(0.05)


@pytest.mark.parametrize(("count", "letters"), [(4, 6_000_000), (90, 200_000)])
def test_commands_that_together_outgrow_an_answer_are_listed(alone, count, letters):
    admin, name = alone.node(1).admin, f"long{count}"
    blocked = {"failCommands": ["distinct"], "blockConnection": True, "blockTimeMS": 60_000}
    admin.command("configureFailPoint", "failCommand", mode={"times": count}, data=blocked)
    with contextlib.ExitStack() as stack:
        for number in range(count):
            member = Connection(alone.base, "reports")
            stack.enter_context(member.socket)
            command = {"distinct": name, "query": {"a": "x" * letters}, "key": "a", "comment": number}
            member.socket.sendall(member.message(command))
        deadline = time.monotonic() + 20
        while len(listed := admin.command({"currentOp": 1, "command.distinct": name})["inprog"]) < count:
            in_time(time.monotonic() < deadline, "the commands are not listed")
            time.sleep(0.05)
    assert sorted(each["command"]["comment"] for each in listed) == list(range(count))
    assert all("xxxx" in each["command"]["$truncated"] and "query" not in each["command"] for each in listed)


def test_F08_of_a_slow_herd_some_are_logged_and_the_others_counted(alone):
    db, count = alone.node(1).slow, 400
    db.c.insert_many({"text": "x" * 50} for _ in range(1_500))
    scan = {"find": "c", "filter": {"text": {"$regex": "y"}}}
    db.command("profile", 0, slowms=0)
    with contextlib.ExitStack() as stack:
        stack.callback(db.command, "profile", 0, slowms=100)
        herd = [Connection(alone.base, "slow") for _ in range(count)]
        for member in herd:
            stack.enter_context(member.socket)
            member.socket.sendall(member.message(scan) * 3)
        for member in herd * 3:
            member.receive()
        # The first line behind the herd has the last number.
        time.sleep(0.5)
        db.c.find_one()
    log = pathlib.Path(alone.directory, "node-1", "log").read_text()
    logged, left_out = log.count("ns=slow.c "), sum(map(int, re.findall(r"leftOut=(\d+)", log)))
    in_time(left_out > 0, "the requests came too slowly to be a herd")
    assert logged + left_out >= 3 * count


def test_E08_names_with_zero_bytes_do_not_end_the_node_that_reports_them(alone):
    client = alone.node(1)
    assert raw_command(alone.addresses[0], {"find": "a\0b", "$db": "zeros"})["code"] == 73
    assert not [name for name in client.admin.command("top")["totals"] if name.startswith("zeros.")]
    db = client.zeros
    db.command("create", "c", clusteredIndex={"key": {"_id": 1}, "unique": True, "name": "a\0b"})
    db.c.create_index("n", name="c\0d")
    shown = ["a\\0b", "c\\0d"]
    assert list(db.command("collStats", "c")["indexSizes"]) == shown
    assert list(db.command("validate", "c")["keysPerIndex"]) == shown
    assert list(next(db.c.aggregate([{"$collStats": {"storageStats": {}}}]))["storageStats"]["indexSizes"]) == shown


@pytest.fixture
def piped(tmp_path):
    """A node whose log goes into a pipe, and its port."""
    port = free_base_port()
    binary = os.environ.get("CAIRN_BINARY", ROOT / ".build/release/cairn")
    with subprocess.Popen([binary, "serve", "--data", tmp_path, "--port", str(port)], stderr=subprocess.PIPE) as node:
        try:
            yield node, port
        finally:
            node.kill()
            release(port)


@pytest.mark.long
def test_F07_a_log_that_nobody_reads_loses_lines_and_holds_nobody(piped):
    node, port = piped
    with MongoClient("127.0.0.1", port, socketTimeoutMS=10_000, retryReads=False) as client:
        client.logs.c.insert_one({"_id": 1})
        client.logs.command("profile", 0, slowms=0)
        for _ in range(3_000):
            assert client.logs.c.find_one({"_id": 1, "x" * 1_900: None})
        client.logs.command("profile", 0, slowms=100_000)
    page = urllib.request.urlopen(f"http://127.0.0.1:{port + 1_000}/metrics", timeout=10).read().decode()
    lost = int(re.search(r"^cairn_log_lost_lines_total (\d+)", page, re.MULTILINE)[1])
    assert 0 < lost < 2_000
    log = bytearray()
    while b"standard error did not take all lines" not in log[-200_000:]:
        in_time(select.select([node.stderr], [], [], 20)[0], "the log does not say that lines are missing")
        piece = os.read(node.stderr.fileno(), 1 << 16)
        assert piece, "the node has ended"
        log += piece
    assert log.count(b"slow operation") + int(re.search(rb"lost=(\d+)", log)[1]) >= 3_000
