"""What clients send takes a bounded part of a node's memory, and only until it is answered."""

import contextlib
import os
import pathlib
import random
import select
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from bson import Binary
from conftest import AS_INSTALLED, Cluster
from test_connections import MORE_TO_COME, Connection, any_message, compressed, message
from timing import in_time

pytestmark = pytest.mark.sharded

MIB = 1 << 20
ROOM = 16 * MIB
# Two of them do not fit.
LONG = 12 * MIB


@pytest.fixture(scope="module")
def node():
    cluster = Cluster(
        nodes=1,
        environment={
            **AS_INSTALLED,
            "CAIRN_NODE_EVENT_LOOPS": "2",
            "CAIRN_NODE_REQUEST_BYTES": str(ROOM),
        },
    )
    try:
        yield cluster.up()
    finally:
        cluster.remove()


@pytest.fixture
def connect(node):
    """Makes connections that end with the test, and must leave no room taken."""
    with contextlib.ExitStack() as stack:
        yield lambda: stack.enter_context(Connection(node.addresses[0], timeout=120))
    wait_for(node, requestBytes=0, waitingForRoom=0)


def wait_for(node, **wanted):
    with Connection(node.addresses[0]) as connection:
        await_status(connection, **wanted)


def await_status(connection, **wanted):
    deadline = time.monotonic() + 30
    while True:
        found = connection.ask({"serverStatus": 1})["connections"]
        if all(found.get(name, 0) == value for name, value in wanted.items()):
            return
        in_time(time.monotonic() < deadline, f"{found} and not {wanted}")
        time.sleep(0.02)


@contextlib.contextmanager
def memory_grows_by_less_than(bytes_max, node):
    pid = pathlib.Path(node.directory, "node-1/pid").read_text().strip()
    process = pathlib.Path("/proc", pid)

    def peak():
        status = (process / "status").read_text()
        return int(status.split("VmHWM:")[1].split()[0]) * 1024

    (process / "clear_refs").write_text("5")  # the peak counts from now on
    before = peak()
    yield
    assert (peak() - before) // MIB < bytes_max // MIB


def ping(length, **fields):
    return message(1, {"ping": 1, "comment": bytes(length), **fields})


def take_all_room(node, connection):
    """Sends the beginning of a long message, and returns the rest."""
    whole = ping(LONG)
    connection.socket.sendall(whole[:MIB])
    wait_for(node, requestBytes=len(whole))
    return whole[MIB:]


@pytest.mark.parametrize(
    "command",
    [
        {"ping": 1},
        {"hello": 1, "client": {"application": {"name": "quarry"}}},
        {"find": "stones", "batchSize": 1},
        {"update": "stones", "updates": [{"q": {"_id": 1}, "u": {"$inc": {"n": 1}}}]},
    ],
    ids=lambda command: next(iter(command)),
)
def test_F07_an_idle_connection_keeps_nothing_of_its_last_message(
    node, connect, command
):
    connect().ask({"insert": "stones", "documents": [{"_id": n} for n in range(3)]})
    with memory_grows_by_less_than(15 * LONG, node):
        for _ in range(30):
            session = {"id": Binary(os.urandom(16), 4)}
            reply = connect().ask({**command, "lsid": session, "comment": bytes(LONG)})
            assert reply["ok"] == 1


def test_F07_idle_cursors_do_not_keep_their_long_queries(node, connect):
    connection, count = connect(), 500
    connection.ask({"insert": "few", "documents": [{"_id": n} for n in range(count)]})
    wanted = {"_id": {"$in": list(range(100_000))}}
    find = {"find": "few", "filter": wanted, "batchSize": 2}
    with memory_grows_by_less_than(20 * LONG, node):
        cursors = [connection.ask(find)["cursor"] for _ in range(40)]
    for cursor in cursors:
        rest = connection.ask({"getMore": cursor["id"], "collection": "few"})["cursor"]
        found = cursor["firstBatch"] + rest["nextBatch"]
        assert sorted(document["_id"] for document in found) == list(range(count))


def test_F04_one_long_id_in_a_list_makes_the_others_no_larger(node, connect):
    connection = connect()
    connection.ask({"insert": "named", "documents": [{"_id": "b7"}]})
    ids = ["a" * 4_000, *(f"b{number}" for number in range(200_000))]
    with memory_grows_by_less_than(20 * LONG, node):
        reply = connection.ask({"find": "named", "filter": {"_id": {"$in": ids}}})
    assert reply["cursor"]["firstBatch"] == [{"_id": "b7"}]


def lingering(connection, milliseconds):
    """A long message that waits in the node, as a write does whose group is busy."""
    version = connection.ask({"hello": 1})["topologyVersion"]
    waits = {"hello": 1, "topologyVersion": version, "maxAwaitTimeMS": milliseconds}
    return message(1, {**waits, "comment": bytes(LONG)})


def test_E03_short_messages_count_with_what_they_unpack_to(node, connect):
    sent = compressed(lingering(connect(), 120_000))
    with memory_grows_by_less_than(15 * LONG, node):
        for _ in range(40):
            connect().socket.sendall(sent)
        wait_for(node, waitingForRoom=39)


def test_F07_many_long_messages_at_once_are_read_in_turn(node, connect):
    sent = lingering(connect(), 100)

    def ask(connection):
        connection.socket.sendall(sent)
        return connection.answer()[1]["ok"]

    herd = [connect() for _ in range(40)]
    with memory_grows_by_less_than(15 * LONG, node), ThreadPoolExecutor(40) as pool:
        assert list(pool.map(ask, herd)) == [1] * len(herd)


def test_F07_shorter_messages_pass_those_that_wait(node, connect):
    slow, second = connect(), connect()
    rest = take_all_room(node, slow)
    second.socket.sendall(compressed(ping(LONG)))
    wait_for(node, waitingForRoom=1)
    for length in (0, MIB // 2, 6 * MIB):
        assert connect().ask({"ping": 1, "comment": bytes(length)})["ok"] == 1
    in_time(not select.select([second.socket], [], [], 0)[0], "the first was closed")
    slow.socket.sendall(rest)
    assert slow.answer()[1]["ok"] == second.answer()[1]["ok"] == 1


def test_F07_a_sender_that_stalls_is_let_go_only_if_somebody_waits(node, connect):
    stalled = connect()
    take_all_room(node, stalled)
    assert not select.select([stalled.socket], [], [], 7)[0]
    assert connect().ask({"ping": 1, "comment": bytes(LONG)})["ok"] == 1
    assert stalled.socket.recv(1) == b""
    assert "stalled in a long message" in node.run("logs", 1)


def test_F07_a_slow_sender_keeps_its_room(node, connect):
    slow, second = connect(), connect()
    rest = take_all_room(node, slow)
    second.socket.sendall(compressed(ping(LONG)))
    for start in range(0, 70_000, 10_000):
        slow.socket.sendall(rest[start : start + 10_000])
        time.sleep(1)
    slow.socket.sendall(rest[70_000:])
    assert slow.answer()[1]["ok"] == second.answer()[1]["ok"] == 1


def test_E01_a_length_alone_takes_no_room(node, connect):
    for _ in range(5):
        connect().socket.sendall(ping(LONG)[:1_000])
    take_all_room(node, connect())
    wait_for(node, waitingForRoom=0)


def test_F07_a_write_that_waits_for_room_outlasts_its_client(node, connect):
    slow, leaving = connect(), connect()
    rest = take_all_room(node, slow)
    for number, length in enumerate((LONG, 0)):
        insert = {"insert": "left", "documents": [{"_id": number}]}
        plain = message(number, {**insert, "comment": bytes(length)}, MORE_TO_COME)
        leaving.socket.sendall(compressed(plain))
    leaving.socket.close()
    wait_for(node, waitingForRoom=1, current=2)
    assert connect().ask({"count": "left"})["n"] == 0
    slow.socket.sendall(rest)
    deadline = time.monotonic() + 30
    counter = connect()
    while counter.ask({"count": "left"})["n"] < 2:
        in_time(time.monotonic() < deadline, "the writes were not carried out")
        time.sleep(0.02)


def test_F07_clients_that_write_and_leave_count_until_that_is_done():
    places = 20
    cluster = Cluster(environment={"CAIRN_NODE_CONNECTIONS": str(places)})
    insert = {"insert": "left", "documents": [{}]}
    try:
        address = cluster.up().addresses[0]
        with Connection(address) as staying:
            await_status(staying, available=places - 1)
            assert staying.ask(insert)["n"] == 1
            for number in (2, 3):
                cluster.run("pause", number)
            left, began = 0, time.monotonic()
            while left < 2 * places:
                with Connection(address) as leaving:
                    try:
                        leaving.ask({"ping": 1})
                    except (AssertionError, ConnectionError):
                        break
                    leaving.socket.sendall(message(1, insert, MORE_TO_COME) * 3)
                left += 1
                await_status(staying, current=1)
            with urllib.request.urlopen(f"http://127.0.0.1:{cluster.base + 1000}/metrics", timeout=30) as page:
                metrics = page.read().decode().splitlines()
            # A router gives the writes up after 15 s.
            in_time(time.monotonic() - began < 10, "the clients were too slow")
            assert left == places - 1
            assert f"cairn_client_connections_draining {left}" in metrics
            for number in (2, 3):
                cluster.run("resume", number)
            await_status(staying, draining=0)
            assert staying.ask({"count": "left"})["n"] == 1 + 3 * left
        wait_for(cluster, available=places - 1)
    finally:
        cluster.remove()


def test_F07_answers_keep_their_order_while_room_is_scarce(connect):
    def talk(seed):
        source, stream, expected = random.Random(seed), [], []
        for number in range(1, 21):
            if source.random() < 0.3:
                length = source.choice([300_000, 900_000, 5 * MIB, 9 * MIB])
                plain = message(number, {"ping": 1, "comment": bytes(length)})
                one = (source.choice([bytes, compressed])(plain), True, None)
            else:
                one = any_message(source, number)
            stream.append(one[0])
            expected += [(number, one[2])] if one[1] else []
        connection, whole = connections[seed], b"".join(stream)
        # A third of them leave in the middle.
        if seed % 3 == 0:
            connection.socket.sendall(whole[: source.randrange(len(whole))])
            connection.socket.close()
            return
        connection.socket.sendall(whole)
        answers = [connection.answer() for _ in expected]
        assert [(to, reply.get("code")) for to, reply in answers] == expected

    connections = [connect() for _ in range(12)]
    with ThreadPoolExecutor(len(connections)) as pool:
        list(pool.map(talk, range(len(connections))))
