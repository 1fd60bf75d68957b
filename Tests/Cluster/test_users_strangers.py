"""What a node that requires users gives to somebody who has not logged in: little time, little memory, and no room."""

import contextlib
import random
import socket
import struct
import time
import zlib

import bson
import pytest
from closed import Closed, logs_in, running
from conftest import raw_command
from pymongo.errors import AutoReconnect

CONNECTIONS = 100


@pytest.fixture(scope="module")
def closed():
    with running(Closed(nodes=1, CAIRN_NODE_CONNECTIONS=str(CONNECTIONS))) as cluster:
        yield cluster


def connect(cluster, seconds=30):
    return socket.create_connection(("127.0.0.1", cluster.base), timeout=seconds)


def message(code, content):
    return struct.pack("<iiii", 16 + len(content), 1, 0, code) + content


def command(**fields):
    return bytes(5) + bson.encode({**fields, "$db": "admin"})


def is_ended(connection):
    try:
        return connection.recv(1) == b""
    except ConnectionError:
        return True


def test_E01_a_long_message_is_refused_by_its_first_bytes(closed):
    assert raw_command(
        closed.addresses[0], {"hello": 1, "a": "x" * 16_000, "$db": "admin"}
    )["ok"]
    with connect(closed, 5) as connection:
        connection.sendall(struct.pack("<i", (16 << 10) + 1))
        assert is_ended(connection)
    closed.owner.shop.stones.insert_one({"a": "x" * (1 << 20)})


def test_E03_a_short_message_that_unpacks_to_a_long_one_is_not_unpacked(closed):
    content = command(ping=1, comment="x" * (1 << 20))
    packed = struct.pack("<iiB", 2013, len(content), 2) + zlib.compress(content)
    with connect(closed, 5) as connection:
        connection.sendall(message(2012, packed))
        assert is_ended(connection)


def test_E01_who_completes_no_message_is_let_go_and_a_monitor_is_not(closed):
    ping = message(2013, command(ping=1))
    with connect(closed) as silent, connect(closed) as slow, connect(closed) as monitor:
        slow.sendall(ping[:-1])
        monitor.sendall(ping)
        assert monitor.recv(4096)
        assert is_ended(silent) and is_ended(slow)
        monitor.sendall(ping)
        assert monitor.recv(4096)


def test_E01_strangers_who_take_all_connections_give_way_to_users(closed):
    with contextlib.ExitStack() as strangers:
        for _ in range(CONNECTIONS):
            with contextlib.suppress(ConnectionError):
                strangers.enter_context(connect(closed)).sendall(
                    message(2013, command(ping=1))
                )
        deadline = time.monotonic() + 20
        while time.monotonic() < deadline:
            with contextlib.suppress(AutoReconnect):
                assert logs_in(closed.addresses[0], "owner")
                return
        pytest.fail("no user got in")


def test_E25_damaged_handshakes_neither_end_the_node_nor_log_in(closed):
    first = {"saslStart": 1, "mechanism": "SCRAM-SHA-1", "payload": b"n,,n=owner,r=a"}
    hello = {"client": {"a": {}}, "compression": ["zlib"], "saslSupportedMechs": "a.b"}
    whole = [
        command(hello=1, speculativeAuthenticate={**first, "db": "admin"}, **hello),
        command(**first, options={"skipEmptyExchange": True}),
        command(saslContinue=1, conversationId=1, payload=b"c=biws,r=a,p=AAAA"),
        command(createUser="eve", pwd="x", roles=["root"]),
    ]
    seed = random.randrange(1 << 32)
    draw, end = random.Random(seed), time.monotonic() + 10
    while time.monotonic() < end:
        sent = b""
        for content in map(bytearray, whole):
            for _ in range(draw.randrange(3)):
                content[draw.randrange(5, len(content))] = draw.choice(
                    [0, 1, 2, 3, 5, 44, 127, 255]
                )
            sent += message(2013, content)
        with connect(closed) as connection, contextlib.suppress(ConnectionError):
            # The last bytes are no message, so the node answers the others and ends the connection.
            connection.sendall(
                sent + message(2013, command(listDatabases=1)) + bytes(4)
            )
            answers = b"".join(iter(lambda: connection.recv(65536), b""))
            assert b"databases" not in answers, seed
    assert "state=up" in closed.run("status"), seed
    assert len(closed.owner.admin.command("usersInfo", 1)["users"]) == 1, seed
