"""What holds for a connection whatever its client sends: answers in order, at the client's pace, and an end for strangers."""

import pathlib
import random
import socket
import ssl
import struct
import threading
import time
import zlib

import bson
import pytest
from conftest import Cluster
from timing import in_time, timeout_is_a_bound

OP_REPLY, OP_QUERY, OP_COMPRESSED, OP_MSG = 1, 2004, 2012, 2013
MORE_TO_COME = 2


def message(number, command, flags=0):
    """An OP_MSG; `command` is a document or its bytes, which need not be BSON."""
    body = command if isinstance(command, bytes) else bson.encode({**command, "$db": "connections"})
    return struct.pack("<iiiiI", 21 + len(body), number, 0, OP_MSG, flags) + b"\0" + body


def query(number, command):
    body = command if isinstance(command, bytes) else bson.encode(command)
    content = struct.pack("<i", 0) + b"admin.$cmd\0" + struct.pack("<ii", 0, -1) + body
    return struct.pack("<iiii", 16 + len(content), number, 0, OP_QUERY) + content


def compressed(plain):
    length, number, _, code = struct.unpack("<iiii", plain[:16])
    packed = zlib.compress(plain[16:])
    return struct.pack("<iiiiiiB", 25 + len(packed), number, 0, OP_COMPRESSED, code, length - 16, 2) + packed


class Connection:
    """A socket to one node, on which nothing is sent that a test does not send."""

    def __init__(self, address, timeout=30):
        host, port = address.split(":")
        self.socket = socket.create_connection((host, int(port)), timeout=timeout)
        self.number = 0

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()

    def take(self, count):
        taken = bytearray()
        while len(taken) < count:
            piece = self.socket.recv(min(count - len(taken), 1 << 20))
            assert piece, "the node closed the connection"
            taken += piece
        return bytes(taken)

    def answer(self):
        """The number of the message that the next answer is for, and its document."""
        length, _, to, code = struct.unpack("<iiii", self.take(16))
        content = self.take(length - 16)
        if code == OP_COMPRESSED:
            code = struct.unpack("<i", content[:4])[0]
            content = zlib.decompress(content[9:])
        return to, bson.decode(content[20 if code == OP_REPLY else 5:])

    def ask(self, command):
        self.number += 1
        self.socket.sendall(message(self.number, command))
        to, reply = self.answer()
        assert to == self.number
        return reply


@pytest.fixture(scope="module")
def address(shared_cluster):
    address = shared_cluster.addresses[0]
    with Connection(address) as connection:
        connection.ask({"drop": "c"})
        connection.ask({"insert": "c", "documents": [{"_id": i, "n": i} for i in range(20)]})
    yield address
    with Connection(address) as connection:
        connection.ask({"dropDatabase": 1})


# A string that says it is longer than the document.
NOT_BSON = bytearray(bson.encode({"ping": "granite", "$db": "connections"}))
NOT_BSON[10] = 200
NOT_BSON = bytes(NOT_BSON)


def any_message(source, number):
    """A message of any kind, whether it wants an answer, and what its answer's `code` is."""
    padding = "x" * source.choice([0, 0, 0, 300_000])
    kind = source.choice(["ping", "find", "insert", "silent", "invalid", "invalid and silent", "query", "invalid query", "unknown"])
    if kind == "ping":
        plain, wanted, code = message(number, {"ping": 1, "comment": padding}), True, None
    elif kind == "find":
        plain, wanted, code = message(number, {"find": "c", "filter": {"n": source.randrange(20)}, "comment": padding}), True, None
    elif kind == "insert":
        plain, wanted, code = message(number, {"insert": "d", "documents": [{"padding": padding}]}), True, None
    elif kind == "silent":
        plain, wanted, code = message(number, {"insert": "d", "documents": [{"padding": padding}]}, MORE_TO_COME), False, None
    elif kind == "invalid":
        plain, wanted, code = message(number, NOT_BSON), True, 22
    elif kind == "invalid and silent":
        plain, wanted, code = message(number, NOT_BSON, MORE_TO_COME), False, None
    elif kind == "query":
        plain, wanted, code = query(number, {"isMaster": 1}), True, None
    elif kind == "invalid query":
        plain, wanted, code = query(number, NOT_BSON), True, 22
    else:
        plain, wanted, code = message(number, {"polish": 1}), True, 59
    return (compressed(plain) if source.random() < 0.2 else plain), wanted, code


@pytest.mark.parametrize("seed", range(12))
def test_answers_come_in_order_and_one_for_each_request_that_wants_one(address, seed):
    source = random.Random(seed)
    stream, expected = b"", []
    for number in range(1, 61):
        bytes_, wanted, code = any_message(source, number)
        stream += bytes_
        if wanted:
            expected.append((number, code))
    # One more, behind which nothing may come.
    stream += message(1000, {"ping": 1})
    with Connection(address) as connection:
        def send():
            start = 0
            while start < len(stream):
                size = source.choice([1, 20, 100, 5_000, 70_000, 1_000_000])
                connection.socket.sendall(stream[start:start + size])
                start += size

        sender = threading.Thread(target=send)
        sender.start()
        answers = [connection.answer() for _ in range(len(expected) + 1)]
        sender.join()
        connection.socket.settimeout(0.05)
        with pytest.raises(TimeoutError):
            connection.socket.recv(1)
    assert [(to, reply.get("code")) for to, reply in answers] == [*expected, (1000, None)], f"seed {seed}"


def test_thousands_of_requests_at_once_are_answered(address):
    with Connection(address) as connection:
        count = 5_000
        stream = message(1, {"find": "c"}) + b"".join(message(number, {"ping": 1}) for number in range(2, count + 1))
        threading.Thread(target=connection.socket.sendall, args=(stream,)).start()
        assert [connection.answer()[0] for _ in range(count)] == list(range(1, count + 1))


def test_writes_are_carried_out_whose_client_has_gone(address):
    with Connection(address) as connection:
        connection.ask({"drop": "gone"})
    with Connection(address) as connection:
        writes = [message(i, {"insert": "gone", "documents": [{"_id": i, "pad": "x" * (400_000 if i % 10 == 0 else 1)}]}, MORE_TO_COME) for i in range(50)]
        connection.socket.sendall(b"".join(writes))
    with Connection(address) as connection:
        deadline = time.monotonic() + 20
        while (count := connection.ask({"count": "gone"})["n"]) != 50:
            in_time(time.monotonic() < deadline, f"{count} of 50")
            time.sleep(0.05)


def test_a_client_that_speaks_tls_hears_at_once_that_the_port_does_not(shared_cluster, address):
    host, port = address.split(":")
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    begin = time.monotonic()
    with socket.create_connection((host, int(port)), timeout=20) as plain, pytest.raises(OSError) as failure:
        context.wrap_socket(plain)
    assert not isinstance(failure.value, TimeoutError)
    in_time(time.monotonic() - begin < 2, "the connection was not closed at once")
    lines = [line for line in shared_cluster.run("logs", 1).splitlines() if "speaks another protocol" in line and "TLS" in line]
    assert len(lines) == 1


@pytest.mark.parametrize("opening", [b"SSH-2.0-OpenSSH_9.2\r\n", b"*1\r\n$4\r\nPING\r\n", b"\0\0\0\x08\x04\xd2\x16\x2f", b"hello, is anybody there?\n"])
def test_a_connection_ends_at_once_that_opens_with_something_else(address, opening):
    with timeout_is_a_bound("it is still open after 5 s"), Connection(address, timeout=5) as connection:
        connection.socket.sendall(opening)
        try:
            assert connection.socket.recv(100) == b""
        except ConnectionResetError:
            pass


def test_a_browser_is_told_where_the_pages_are(shared_cluster, address):
    with timeout_is_a_bound("no whole answer within 5 s"), Connection(address, timeout=5) as connection:
        connection.socket.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
        answer = b""
        while piece := connection.socket.recv(1000):
            answer += piece
    assert answer.startswith(b"HTTP/1.1 400 ")
    assert f"http://127.0.0.1:{shared_cluster.base + 1000}/".encode() in answer


def test_the_node_looks_whether_silent_clients_are_still_there(address):
    with Connection(address) as connection:
        connection.ask({"ping": 1})
        ends = [f"{address.split(':')[1]}", f"{connection.socket.getsockname()[1]}"]
        ends = [f":{int(port):04X}" for port in ends]
        deadline = time.monotonic() + 5
        while True:
            rows = [line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:]]
            timer, when = next(row[5].split(":") for row in rows if row[1].endswith(ends[0]) and row[2].endswith(ends[1]))
            # 1 is the timer of what has not been acknowledged yet.
            if timer != "01" or time.monotonic() > deadline:
                break
            time.sleep(0.05)
        assert timer == "02", "no keep-alive"
        assert int(when, 16) <= 120 * 100


def long_ping():
    return message(1, {"ping": 1, "comment": [{"n": i, "text": "granite", "inner": {"a": [i, i + 1]}} for i in range(300_000)]}), None


def long_update():
    """100,000 statements, the last of which has a field that there is not."""
    statements = b"".join(bson.encode({"q": {"_id": i}, "u": {"$set": {"a": i}}, **({"polish": 1} if i == 99_999 else {})}) for i in range(100_000))
    body = bson.encode({"update": "c", "$db": "connections"})
    content = struct.pack("<I", 0) + b"\0" + body + b"\x01" + struct.pack("<i", 12 + len(statements)) + b"updates\0" + statements
    return struct.pack("<iiii", 16 + len(content), 1, 0, OP_MSG) + content, 40415


@pytest.mark.parametrize("make", [long_ping, long_update])
def test_others_do_not_wait_while_a_long_message_is_read(address, make):
    long, code = make()
    waits, took = [], []

    def send():
        with Connection(address, timeout=120) as connection:
            connection.socket.sendall(long)
            begin = time.monotonic()
            assert connection.answer()[1].get("code") == code
            took.append(time.monotonic() - begin)

    with Connection(address) as other:
        sender = threading.Thread(target=send)
        sender.start()
        while sender.is_alive():
            begin = time.monotonic()
            other.ask({"ping": 1})
            waits.append(time.monotonic() - begin)
            time.sleep(0.005)
    print(f"the message took {took[0]:.2f} s, a ping {max(waits):.3f} s at most")
    in_time(max(waits) < max(took[0] / 4, 0.1), f"a ping took {max(waits):.3f} s")


MEBIBYTE = 1 << 20


@pytest.fixture
def large(address):
    """A document of 15 MiB, and a connection to ask about the node."""
    with Connection(address) as connection:
        connection.ask({"drop": "large"})
        assert connection.ask({"insert": "large", "documents": [{"_id": 1, "pad": b"x" * (15 * MEBIBYTE)}]})["n"] == 1
        yield connection
        connection.ask({"drop": "large"})


def unsent(connection):
    return connection.ask({"serverStatus": 1})["connections"]["unsentBytes"]


@pytest.mark.largest_documents
def test_nothing_more_is_done_for_a_client_that_does_not_read(address, large):
    count = 12
    with Connection(address, timeout=60) as slow:
        slow.socket.sendall(b"".join(message(number, {"find": "large"}) for number in range(1, count + 1)))
        deadline = time.monotonic() + 30
        while unsent(large) == 0:
            in_time(time.monotonic() < deadline, "the deadline has passed")
            time.sleep(0.05)
        time.sleep(2)
        assert 5 * MEBIBYTE < unsent(large) < 16 * MEBIBYTE
        for number in range(1, count + 1):
            to, reply = slow.answer()
            assert to == number and len(reply["cursor"]["firstBatch"][0]["pad"]) == 15 * MEBIBYTE
        assert slow.ask({"ping": 1})["ok"] == 1
    assert unsent(large) == 0


@pytest.mark.largest_documents
def test_clients_that_do_not_read_are_let_go_before_memory_is_full(shared_cluster, address, large):
    slow = [Connection(address) for _ in range(40)]
    most = 0
    try:
        for connection in slow:
            connection.socket.sendall(message(1, {"find": "large"}))
        deadline = time.monotonic() + 60
        while True:
            held = unsent(large)
            most = max(most, held)
            closed = shared_cluster.run("logs", 1).count("does not take its answers")
            if closed >= 10 and held <= 256 * MEBIBYTE:
                break
            in_time(time.monotonic() < deadline, f"{held >> 20} MiB held, {closed} connections closed")
            time.sleep(0.1)
        assert most <= 530 * MEBIBYTE
        assert large.ask({"ping": 1})["ok"] == 1
    finally:
        for connection in slow:
            connection.socket.close()


def test_a_question_that_waits_for_room_keeps_its_time_limit(address, large):
    slow = [Connection(address) for _ in range(40)]
    try:
        for connection in slow:
            connection.socket.sendall(message(1, {"find": "large"}))
        deadline = time.monotonic() + 60
        while unsent(large) <= 256 * MEBIBYTE:
            in_time(time.monotonic() < deadline, "the deadline has passed")
            time.sleep(0.01)
        with Connection(address) as late:
            began = time.monotonic()
            reply = late.ask({"find": "large", "maxTimeMS": 50})
            in_time(not reply["ok"], "the node had let the slow clients go by then")
            assert reply["code"] == 50  # MaxTimeMSExpired
            in_time(time.monotonic() < began + 1, "a limit of 50 ms took more than a second")
    finally:
        for connection in slow:
            connection.socket.close()
    assert len(large.ask({"find": "large", "maxTimeMS": 30_000})["cursor"]["firstBatch"]) == 1


@pytest.fixture(scope="module")
def two_loops():
    cluster = Cluster(nodes=1, environment={"CAIRN_NODE_EVENT_LOOPS": "2"})
    try:
        yield cluster.up()
    finally:
        cluster.remove()


def test_any_connection_goes_on_with_a_cursor(two_loops):
    address = two_loops.addresses[0]
    connections = [Connection(address) for _ in range(6)]
    first = connections[0]
    session = {"id": bson.Binary(b"s" * 16, 4)}
    first.ask({"insert": "c", "documents": [{"_id": i} for i in range(100)]})
    for opener in connections:
        found, reply, turn = [], opener.ask({"find": "c", "batchSize": 5, "lsid": session}), 0
        found += reply["cursor"]["firstBatch"]
        while reply["cursor"]["id"]:
            turn += 1
            reply = connections[turn % 6].ask({"getMore": reply["cursor"]["id"], "collection": "c", "batchSize": 7, "lsid": session})
            assert reply["ok"] == 1, reply
            found += reply["cursor"]["nextBatch"]
        assert sorted(document["_id"] for document in found) == list(range(100))
    # Cursors of all loops are closed by one command, from any.
    cursors = [connection.ask({"find": "c", "batchSize": 2})["cursor"]["id"] for connection in connections]
    reply = first.ask({"killCursors": "c", "cursors": [*cursors, bson.Int64(12345)]})
    assert sorted(reply["cursorsKilled"]) == sorted(cursors) and reply["cursorsNotFound"] == [12345]
    # And with their session.
    cursors = [connection.ask({"find": "c", "batchSize": 2, "lsid": session})["cursor"]["id"] for connection in connections]
    assert first.ask({"killSessions": [session]})["ok"] == 1
    for cursor in cursors:
        assert connections[1].ask({"getMore": cursor, "collection": "c"})["code"] == 43
    for connection in connections:
        connection.socket.close()


def test_a_session_is_listed_once_whatever_connections_used_it(two_loops):
    session = {"id": bson.Binary(b"t" * 16, 4)}
    for _ in range(6):
        with Connection(two_loops.addresses[0]) as connection:
            connection.ask({"ping": 1, "lsid": session})
    deadline = time.monotonic() + 5
    with Connection(two_loops.addresses[0]) as connection:
        while True:
            reply = connection.ask({"aggregate": 1, "pipeline": [{"$listLocalSessions": {}}], "cursor": {}})
            ours = [found for found in reply["cursor"]["firstBatch"] if found["_id"]["id"] == session["id"]]
            if len(ours) == 1 or time.monotonic() > deadline:
                break
    assert len(ours) == 1


def test_a_driver_reads_all_of_a_collection_from_many_threads(two_loops):
    collection = two_loops.client().threads.c
    collection.insert_many([{"_id": i} for i in range(2_000)])
    counts = []

    def read():
        for _ in range(5):
            counts.append(len(list(collection.find(batch_size=50))))

    threads = [threading.Thread(target=read) for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert counts == [2_000] * 40
