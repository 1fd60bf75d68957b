"""What drivers meet while a node or a router shuts down."""

import contextlib
import os
import pathlib
import signal
import socket
import subprocess
import time

from conftest import free_base_port
from pymongo import MongoClient
from test_connections import Connection
from timing import in_time


def write_after_the_news(address, pid, name):
    """Sends SIGTERM, and then a write as a driver does that is slow to act on what its monitor has heard."""
    with Connection(address) as monitor, Connection(address) as writer:
        assert writer.ask({"insert": name, "documents": [{}]})["n"] == 1
        known = monitor.ask({"hello": 1})["topologyVersion"]
        began = time.monotonic()
        os.kill(pid, signal.SIGTERM)
        try:
            awaited = {"hello": 1, "topologyVersion": known, "maxAwaitTimeMS": 20_000}
            assert monitor.ask(awaited)["codeName"] == "ShutdownInProgress"
            time.sleep(0.4)
            assert writer.ask({"insert": name, "documents": [{}]})["n"] == 1
        except (AssertionError, ConnectionError):
            in_time(time.monotonic() - began < 1, "the write came after its second")
            raise
        assert writer.socket.recv(1) == b"", "a client that stays is let go"


def test_a_node_takes_writes_until_drivers_have_acted_on_the_news(cluster):
    pid = int(pathlib.Path(cluster.directory, "node-2", "pid").read_text())
    try:
        write_after_the_news(cluster.addresses[1], pid, "node")
    finally:
        cluster.run("stop", 2)
    assert cluster.node(1).connections["node"].count_documents({}) == 2


def test_a_router_takes_writes_until_drivers_have_acted_on_the_news(cluster):
    address = f"127.0.0.1:{free_base_port()}"
    binary = cluster.environment["CAIRN_BINARY"]
    command = [binary, "route", "--cluster", cluster.uri, "--listen", address]
    with subprocess.Popen(command) as router:
        try:
            with MongoClient(address) as client:
                client.admin.command("ping")
            write_after_the_news(address, router.pid, "router")
            assert router.wait(30) == 0
        finally:
            router.kill()
    assert cluster.node(1).connections["router"].count_documents({}) == 2


def test_a_node_ends_although_an_http_client_reads_no_responses(cluster):
    folder = pathlib.Path(cluster.directory, "node-2")
    address = ("127.0.0.1", cluster.base + 999 + 2)
    requests = b"GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n" * 1000
    with socket.create_connection(address, timeout=3) as client:
        # The node stops reading requests once its responses have filled the socket.
        with contextlib.suppress(TimeoutError):
            while True:
                client.sendall(requests)
        os.kill(int((folder / "pid").read_text()), signal.SIGTERM)
        deadline = time.monotonic() + 20
        while " state=up " in cluster.run("status").splitlines()[1]:
            in_time(time.monotonic() < deadline, "the node is still up")
            time.sleep(0.2)


def test_an_orderly_stop_logs_no_error(cluster):
    log = pathlib.Path(cluster.directory, "node-2", "log")
    before = log.stat().st_size
    cluster.run("stop", 2)
    lines = log.read_bytes()[before:].decode()
    assert "shutting down" in lines and " error " not in lines
