"""What a client's session keeps open, and what ends with it."""

import threading
import time

import pytest
from bson import Int64
from conftest import raw_command
from pymongo.errors import OperationFailure
from timing import in_time

# Minutes, on one document.
LOOPS = {"$sum": {"$map": {"input": {"$range": [0, 3_000_000]}, "in": {"$sum": {"$map": {"input": {"$range": [0, 3_000_000]}, "in": {"$add": ["$$this", 1]}}}}}}}


@pytest.fixture
def node(shared_cluster, db):
    node = shared_cluster.node(1, retryReads=False)
    db.c.insert_many([{"_id": i} for i in range(500)])
    return node


def is_open(collection, cursor, session):
    """Whether a cursor still has something to give."""
    try:
        collection.database.command({"getMore": Int64(cursor), "collection": collection.name, "batchSize": 1}, session=session)
        return True
    except OperationFailure as error:
        assert error.code == 43
        return False


def open_cursor(collection, session, **options):
    return collection.database.command({"find": collection.name, "batchSize": 2, **options}, session=session)["cursor"]["id"]


@pytest.mark.parametrize("command", ["endSessions", "killSessions", "killAllSessions"])
def test_a_session_that_is_ended_takes_its_cursors_and_operations_with_it(node, db, command):
    collection = node[db.name].c
    outcome = []

    def run(session):
        try:
            node[db.name].command({"find": "c", "filter": {"_id": 1, "$expr": {"$eq": [LOOPS, 1]}}, "comment": f"by {command}"}, session=session)
        except OperationFailure as error:
            outcome.append(error.code)

    with node.start_session() as session, node.start_session() as other:
        cursor, others = open_cursor(collection, session, noCursorTimeout=True), open_cursor(collection, other)
        thread = threading.Thread(target=run, args=(session,))
        thread.start()
        deadline = time.monotonic() + 10
        while not node.admin.command({"currentOp": 1, "command.comment": f"by {command}"})["inprog"]:
            in_time(time.monotonic() < deadline, "the deadline has passed")
            time.sleep(0.02)
        named = [] if command == "killAllSessions" else [session.session_id]
        assert node.admin.command({command: named})["ok"] == 1
        thread.join(timeout=20)
        assert outcome == [11601]
        assert not is_open(collection, cursor, session)
        assert is_open(collection, others, other) == (command != "killAllSessions")


def test_the_timeout_of_idle_cursors_is_for_those_of_no_session(shared_cluster, node, db):
    collection = node[db.name].c
    address = shared_cluster.addresses[0]
    find = {"find": "c", "batchSize": 2, "$db": db.name}
    assert node.admin.command({"setParameter": 1, "cursorTimeoutMillis": 300})["was"] == 600_000
    try:
        with node.start_session() as session:
            kept = open_cursor(collection, session)
            idle = raw_command(address, find)["cursor"]["id"]
            patient = raw_command(address, {**find, "noCursorTimeout": True})["cursor"]["id"]
            time.sleep(2.5)
            more = {"collection": "c", "batchSize": 1, "$db": db.name}
            assert raw_command(address, {"getMore": Int64(idle), **more}).get("code") == 43
            assert raw_command(address, {"getMore": Int64(patient), **more})["ok"] == 1
            assert is_open(collection, kept, session)
            raw_command(address, {"killCursors": "c", "cursors": [Int64(patient)], "$db": db.name})
    finally:
        node.admin.command({"setParameter": 1, "cursorTimeoutMillis": 600_000})


def test_sessions_are_named_as_documents(node):
    for command, wrong in [("killSessions", 1), ("killSessions", ["x"]), ("refreshSessions", [{"id": 1}]), ("killAllSessions", [{"user": "x"}])]:
        with pytest.raises(OperationFailure) as failure:
            node.admin.command({command: wrong})
        assert failure.value.code == 14


def test_current_op_lists_cursors_that_wait_for_their_client(node, db):
    with node.start_session() as session:
        cursor = open_cursor(node[db.name].c, session, comment="resting")
        node[db.name].command({"getMore": Int64(cursor), "collection": "c", "batchSize": 3}, session=session)

        def ours(**options):
            shown = node.admin.aggregate([{"$currentOp": options}, {"$match": {"cursor.originatingCommand.comment": "resting"}}])
            return list(shown)

        assert ours() == []
        shown = ours(idleCursors=True)
        assert len(shown) == 1
        assert (shown[0]["type"], shown[0]["ns"], shown[0]["lsid"]["id"]) == ("idleCursor", f"{db.name}.c", session.session_id["id"])
        known = {name: shown[0]["cursor"][name] for name in ("cursorId", "nDocsReturned", "nBatchesReturned", "noCursorTimeout", "tailable")}
        assert known == {"cursorId": cursor, "nDocsReturned": 5, "nBatchesReturned": 2, "noCursorTimeout": False, "tailable": False}
