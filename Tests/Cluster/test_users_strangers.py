"""What a node that requires users gives to somebody who has not logged in: little time, little memory, and no room."""

import base64
import contextlib
import os
import random
import socket
import ssl
import struct
import time
import zlib

import bson
import pytest
from closed import PASSWORD, Closed, logs_in, running
from conftest import raw_command
from pymongo.errors import AutoReconnect
from test_connections import Connection
from test_tls import Certificates
from timing import Late

CONNECTIONS = 100
ZLIB = 2
PROTOCOL_ERROR = 17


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
        raise Late("no user got in")


def test_E01_silent_connections_to_the_http_port_push_each_other_out(closed):
    with contextlib.ExitStack() as stack:
        address = ("127.0.0.1", closed.base + 1000)
        silent = [
            stack.enter_context(socket.create_connection(address, 10))
            for _ in range(300)
        ]
        assert all(map(is_ended, silent[:20]))
        silent[-1].sendall(b"GET /healthz HTTP/1.1\r\nHost: cairn\r\n\r\n")
        assert b"200" in silent[-1].recv(100)


def packed(content, compressor=ZLIB):
    body = zlib.compress(content) if compressor == ZLIB else content
    return message(2012, struct.pack("<iiB", 2013, len(content), compressor) + body)


def test_E04_logins_are_not_compressed_and_a_stranger_keeps_to_what_was_agreed(closed):
    with Connection(closed.addresses[0]) as connection:

        def code_of(sent):
            connection.socket.sendall(sent)
            length = struct.unpack("<i", connection.take(4))[0]
            content = connection.take(length - 4)[12:]
            return bson.decode(
                (zlib.decompress(content[9:]) if content[8] == ZLIB else content[9:])[
                    5:
                ]
            ).get("code")

        assert code_of(packed(command(ping=1))) == PROTOCOL_ERROR
        assert connection.ask({"hello": 1, "compression": ["zlib"]})["compression"] == [
            "zlib"
        ]
        assert code_of(packed(command(ping=1))) is None
        assert code_of(packed(command(ping=1), compressor=0)) == PROTOCOL_ERROR
        for name in ("hello", "isMaster", "saslStart", "saslContinue", "authenticate"):
            assert code_of(packed(command(**{name: 1}))) == PROTOCOL_ERROR
    with closed.login("owner", compressors="zlib") as client:
        client.admin.command("createUser", "packer", pwd=PASSWORD, roles=[])
        assert client.admin.command("usersInfo", "packer")["users"]


def test_E09_a_handshake_that_makes_no_sense_gets_an_error_and_the_connection_goes_on(
    closed,
):
    with Connection(closed.addresses[0]) as connection:
        for sent, code in [
            ({"hello": 1, "client": {"application": {"name": "x" * 600}}}, 2),
            ({"hello": 1, "client": "granite"}, 14),
            ({"hello": 1, "speculativeAuthenticate": []}, 14),
            ({"saslStart": 1}, 334),
            ({"saslStart": 1, "mechanism": "ROT13", "payload": b""}, 334),
            (
                {
                    "saslStart": 1,
                    "mechanism": "SCRAM-SHA-256\0",
                    "payload": b"n,,n=owner,r=a",
                },
                334,
            ),
            ({"saslStart": 1, "mechanism": 7}, 14),
            ({"saslStart": 1, "mechanism": "SCRAM-SHA-256"}, 18),
            ({"saslStart": 1, "mechanism": "SCRAM-SHA-1", "payload": {}}, 18),
            ({"saslContinue": 1}, PROTOCOL_ERROR),
            ({"authenticate": 1}, 334),
            ({"authenticate": 1, "mechanism": "MONGODB-X509", "user": "owner"}, 18),
        ]:
            assert connection.ask(sent).get("code") == code, sent
        for odd in (
            {"client": {"application": 1}},
            {"speculativeAuthenticate": {"authenticate": 1}},
        ):
            reply = connection.ask(
                {"hello": 1, "saslSupportedMechs": 5, "compression": [1], **odd}
            )
            assert reply["ok"] and "speculativeAuthenticate" not in reply
        assert connection.ask({"listDatabases": 1})["code"] == 13
        assert "cairnVersion" not in connection.ask({"buildInfo": 1})


def test_E11_a_name_that_does_not_exist_takes_the_time_of_a_wrong_password(closed):
    """A derivation of keys for only one of the two would take milliseconds."""

    def seconds(connection, name):
        began = time.perf_counter()
        first = {
            "saslStart": 1,
            "mechanism": "SCRAM-SHA-256",
            "payload": f"n,,n={name},r=a".encode(),
        }
        connection.socket.sendall(message(2013, command(**first)))
        nonce = connection.answer()[1]["payload"].split(b",")[0]
        proof = b"c=biws," + nonce + b",p=" + base64.b64encode(bytes(32))
        assert (
            connection.ask({"saslContinue": 1, "conversationId": 1, "payload": proof})[
                "code"
            ]
            == 18
        )
        return time.perf_counter() - began

    # Many names, because repeated failures of one are slowed down.
    names = [closed.user() for _ in range(50)]
    with Connection(closed.addresses[0]) as connection:
        pairs = [
            (seconds(connection, name), seconds(connection, f"no{name}"))
            for name in names * 2
        ]
    known, unknown = (sorted(times)[len(times) // 4] for times in zip(*pairs))
    assert abs(known - unknown) < max(0.0005, known / 3), (known, unknown)


FIRST = {"saslStart": 1, "mechanism": "SCRAM-SHA-1", "payload": b"n,,n=owner,r=a"}
GREETING = {"client": {"a": {}}, "compression": ["zlib"], "saslSupportedMechs": "a.b"}
HANDSHAKE = [
    message(
        2004,
        bytes(4)
        + b"admin.$cmd\0"
        + bytes(8)
        + bson.encode({"isMaster": 1, **GREETING}),
    ),
    message(
        2013,
        command(hello=1, speculativeAuthenticate={**FIRST, "db": "admin"}, **GREETING),
    ),
    message(2013, command(**FIRST, options={"skipEmptyExchange": True})),
    message(
        2013, command(saslContinue=1, conversationId=1, payload=b"c=biws,r=a,p=AAAA")
    ),
    message(2013, command(authenticate=1, mechanism="MONGODB-X509", user="owner")),
    packed(command(ping=1, lsid={"id": bson.Binary(bytes(16), 4)}, maxTimeMS=5)),
    message(2013, command(createUser="eve", pwd="x", roles=["root"])),
]


def tls_hello():
    sent = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        ssl.create_default_context().wrap_bio(
            ssl.MemoryBIO(), sent, server_hostname="cairn"
        ).do_handshake()
    return sent.read()


def damaged(whole, draw):
    """Mostly behind the header, since a node stops reading at a bad one."""
    content = bytearray(whole)
    for _ in range(draw.randrange(3)):
        place = draw.randrange(0 if draw.random() < 0.2 else 21, len(content))
        content[place] = draw.choice([0, 1, 2, 3, 5, 44, 127, 255, draw.randrange(256)])
    return content


@pytest.mark.long
def test_E25_damaged_handshakes_on_any_port_neither_end_the_node_nor_log_in(tmp_path):
    seed = int(os.environ.get("CAIRN_SEED") or random.randrange(1 << 32))
    draw, hello = random.Random(seed), tls_hello()
    settings = Certificates(tmp_path / "certs").settings("prefer", PEERS="require")
    with running(Closed(nodes=1, CAIRN_LOG_LEVEL="error", **settings)) as cluster:
        print(f"repeat with CAIRN_SEED={seed}")
        end = time.monotonic() + 60 * float(os.environ.get("CAIRN_SOAK_MINUTES", "1"))
        while time.monotonic() < end:
            login = b"".join(damaged(whole, draw) for whole in HANDSHAKE) + message(
                2013, command(listDatabases=1)
            )
            other = damaged(
                draw.choice(
                    [hello, b"GET /healthz?a=%41 HTTP/1.1\r\nHost: cairn\r\n\r\n"]
                ),
                draw,
            )
            # The last bytes are no message, so the node answers the others and ends the connection.
            for port, sent in (
                (0, login + bytes(4)),
                (draw.choice([0, 100, 1000]), other),
            ):
                with socket.create_connection(
                    ("127.0.0.1", cluster.base + port), timeout=0.05
                ) as connection:
                    answers = b""
                    with contextlib.suppress(OSError):
                        connection.sendall(sent)
                        if sent is other:
                            connection.shutdown(socket.SHUT_WR)
                        while piece := connection.recv(65536):
                            answers += piece
                assert b"databases" not in answers
        assert "state=up" in cluster.run("status")
        assert len(cluster.owner.admin.command("usersInfo", 1)["users"]) == 1
