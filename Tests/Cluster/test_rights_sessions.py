"""A session is its id and its user, on all nodes."""

import contextlib
import hashlib
import time
import uuid

import pytest
from bson import Binary, Int64
from closed import PASSWORD, Closed, code, running
from raw_bson import RawConnection
from timing import in_time

pytestmark = pytest.mark.sharded


@pytest.fixture(scope="module")
def closed():
    with running(Closed(CAIRN_NODE_EVENT_LOOPS="2")) as cluster:
        cluster.ada, cluster.eve = (cluster.user("readWrite@bank") for _ in range(2))
        cluster.owner.bank.c.insert_many({"_id": number, "n": 0} for number in range(20))
        yield cluster


@pytest.fixture
def connect(closed):
    with contextlib.ExitStack() as stack:
        yield lambda name, node=1: stack.enter_context(
            contextlib.closing(RawConnection(closed.addresses[node - 1], name, PASSWORD))
        )


def session(raw=None):
    return {"id": Binary(raw or uuid.uuid4().bytes, 4)}


def numbered(lsid, number):
    return {"lsid": lsid, "txnNumber": Int64(number)}


def within(lsid, number, **more):
    return {**numbered(lsid, number), "autocommit": False, **more}


def change(key):
    return {"findAndModify": "c", "query": {"_id": key}, "update": {"$inc": {"n": 1}}, "new": True, "$db": "bank"}


def begin(raw, lsid, number, key):
    """Opens a transaction that holds one document."""
    reply = raw.message({**change(key), **within(lsid, number, startTransaction=True)})
    assert reply["ok"] == 1, reply
    return reply["recoveryToken"]


def commit(raw, lsid, number, **more):
    return raw.message({"commitTransaction": 1, "$db": "admin", **within(lsid, number, **more)}).get("code", 0)


def test_E12_what_events_show_of_a_session_opens_it_to_nobody(closed, connect):
    ada, eve, eve_elsewhere = connect(closed.ada), connect(closed.eve), connect(closed.eve, 2)
    adas, eves = session(), session()
    with closed.login(closed.eve).bank.c.watch() as stream:
        for raw, lsid, key in ((ada, adas, 0), (eve, eves, 1)):
            begin(raw, lsid, 1, key)
            assert commit(raw, lsid, 1) == 0
        shown = {event["documentKey"]["_id"]: event["lsid"]["id"] for event in (next(stream), next(stream))}
    # This would be Ada's session, if Eve's ids were only mixed with a key.
    aimed = session(bytes(a ^ b ^ c for a, b, c in zip(shown[0], shown[1], eves["id"])))
    for number, guess in ((10, aimed), (20, adas), (30, session(bytes(shown[0])))):
        token = begin(ada, adas, number, 2)
        assert commit(eve, guess, number) == 251
        assert commit(eve_elsewhere, guess, number, recoveryToken=token) == 251
        assert commit(ada, adas, number) == 0
        assert ada.message({**change(3), **numbered(adas, number + 1)})["value"]["_id"] == 3
        assert eve.message({**change(3), **numbered(guess, number + 1)})["value"]["n"] == number // 5


def digest(name):
    return Binary(hashlib.sha256(f"{name}@admin".encode()).digest())


KILLS = {
    "killSessions": lambda name, lsid: {"killSessions": [lsid]},
    "killSessions of all one's own": lambda name, lsid: {"killSessions": []},
    "killAllSessions": lambda name, lsid: {"killAllSessions": [{"user": name, "db": "admin"}]},
    "by lsid": lambda name, lsid: {"killAllSessionsByPattern": [{"lsid": {**lsid, "uid": digest(name)}}]},
    "by uid": lambda name, lsid: {"killAllSessionsByPattern": [{"uid": digest(name)}]},
    "by users": lambda name, lsid: {"killAllSessionsByPattern": [{"users": [{"user": name, "db": "admin"}]}]},
    "by roles": lambda name, lsid: {"killAllSessionsByPattern": [{"roles": [{"role": name, "db": "admin"}]}]},
}


@pytest.mark.parametrize("kill", KILLS)
def test_sessions_are_killed_on_all_nodes(closed, connect, kill):
    name = closed.user(privileges=[("bank", "c", ["find", "update"])])
    # The bystander has chosen the same id.
    victim, bystander, lsid = connect(name, 2), connect(closed.eve, 2), session()
    cursor = victim.message({"find": "c", "batchSize": 1, "lsid": lsid, "$db": "bank"})["cursor"]["id"]
    begin(victim, lsid, 1, 4)
    begin(bystander, lsid, 1, 5)
    killer = connect(name if kill.startswith("killSessions") else "owner", 1)
    assert killer.message({**KILLS[kill](name, lsid), "$db": "admin"})["ok"] == 1
    assert (commit(victim, lsid, 1), commit(bystander, lsid, 1)) == (251, 0)
    assert victim.message({"getMore": cursor, "collection": "c", "lsid": lsid, "$db": "bank"}).get("code") == 43


def test_a_newer_number_ends_the_older_transaction(closed, connect):
    # Connections take turns on the loops, and so do the ids.
    raws = [connect(closed.ada) for _ in range(2)]
    for turn in range(4):
        raw, lsid = raws[turn // 2], session(uuid.uuid4().bytes[:15] + bytes([turn]))
        begin(raw, lsid, 5, 6)
        assert raw.message({**change(7), **numbered(lsid, 4)}).get("code") == 225
        assert raw.message({**change(7), **numbered(lsid, 5)}).get("code") == 217
        assert raw.message({**change(7), **numbered(lsid, 6)})["ok"] == 1
        assert commit(raw, lsid, 5) == 225
    assert closed.owner.bank.c.find_one(6)["n"] == 0


def test_a_session_that_goes_on_at_another_node_does_not_wait_for_its_own_locks(closed, connect):
    here, there, lsid = connect(closed.ada, 1), connect(closed.ada, 2), session()
    begin(here, lsid, 1, 8)
    begin(there, lsid, 2, 8)
    assert commit(here, lsid, 1) == 251
    assert here.message({**change(8), **numbered(lsid, 3), "maxTimeMS": 20_000})["value"]["n"] == 1
    assert commit(there, lsid, 2) == 251


def test_a_cursor_goes_on_only_in_its_session_and_transaction(closed, connect):
    raw, lsid = connect(closed.ada), session()

    def opened(**place):
        return raw.message({"find": "c", "batchSize": 1, "$db": "bank", **place})["cursor"]["id"]

    def more(cursor, **place):
        reply = raw.message({"getMore": cursor, "collection": "c", "batchSize": 1, "$db": "bank", **place})
        return reply.get("code", 0)

    free, plain = opened(), opened(lsid=lsid)
    assert [more(free, lsid=lsid), more(free)] == [50736, 0]
    assert [more(plain), more(plain, lsid=session()), more(plain, lsid=lsid)] == [50737, 50738, 0]
    inside = opened(**within(lsid, 1, startTransaction=True))
    assert [more(inside, lsid=lsid), more(inside, **within(lsid, 1))] == [50740, 0]
    # A transaction knows only the cursors of its own loop.
    assert more(plain, **within(lsid, 1)) in (50739, 43)


def test_commands_about_users_and_sessions_say_when_nodes_do_not_answer(closed):
    admin = closed.login("owner", 1).admin
    admin.command("ping")
    try:
        closed.run("kill", 3)
        reply = admin.command("killAllSessions", [], check=False)
        assert reply.get("code") == 6 and "node 3" in reply["errmsg"]
        closed.run("kill", 2)
        # A leader that is left alone answers reads until its lease is over.
        admin.command("createRole", "lost", privileges=[], roles=[], maxTimeMS=2_000, check=False)
        for command in ({"createUser": "late", "pwd": "x", "roles": []}, {"dropRole": "lost"}, {"usersInfo": 1}):
            began = time.monotonic()
            assert code(lambda command=command: admin.command({**command, "maxTimeMS": 200})) == 50
            in_time(time.monotonic() - began < 1.5, "the command has outlasted its limit")
    finally:
        closed.run("start", 2)
        closed.run("start", 3)
