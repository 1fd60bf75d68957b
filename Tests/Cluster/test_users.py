"""Users and roles as a driver meets them on three nodes: logging in, what is one's own, and taking rights away."""

import struct
import threading
import time

import bson
import pymongo
import pytest
from bson import Binary, Int64
from bson.raw_bson import RawBSONDocument
from closed import PASSWORD, Closed, code, logs_in, running
from conftest import raw_command
from pymongo import CursorType, MongoClient
from pymongo.errors import OperationFailure, PyMongoError
from timing import in_time, timeout_is_a_bound


@pytest.fixture(scope="module")
def closed():
    with running(Closed(CAIRN_NODE_EVENT_LOOPS="2")) as cluster:
        yield cluster


@pytest.fixture
def shop(closed, request):
    """A database of the test's own, as the owner sees it."""
    database = closed.owner[f"shop{abs(hash(request.node.name)) % 10**8}"]
    database.stones.insert_many({"_id": number} for number in range(50))
    first = len(closed.clients)
    yield database
    closed.close_clients(first)


def within(seconds, check):
    deadline = time.monotonic() + seconds
    while not check():
        in_time(time.monotonic() < deadline, "the deadline has passed")
        time.sleep(0.02)


# A second is promised. The rest is for a machine that runs other tests meanwhile.
BOUND = 3


@pytest.mark.parametrize("mechanism", ["DEFAULT", "SCRAM-SHA-1", "SCRAM-SHA-256"])
def test_a_new_user_logs_in_at_every_node_at_once(closed, mechanism):
    name = closed.user()
    for address in reversed(closed.addresses):
        assert logs_in(address, name, authMechanism=mechanism)
    assert not logs_in(closed.addresses[0], name, "slate", authMechanism=mechanism)


def test_a_user_has_the_mechanisms_that_it_was_given(closed):
    name, address = closed.user(mechanisms=["SCRAM-SHA-1"]), closed.addresses[1]
    assert logs_in(address, name)
    assert not logs_in(address, name, authMechanism="SCRAM-SHA-256")


def test_null_in_a_command_about_users_is_a_field_that_is_not_given(closed):
    command = {"createUser": "nil", "pwd": PASSWORD, "roles": []}
    assert code(closed.owner.admin.command, command | {"pwd": None}) == 40414
    closed.owner.admin.command(command | dict.fromkeys(["mechanisms", "authenticationRestrictions", "digestPassword"]))
    assert logs_in(closed.addresses[0], "nil", authMechanism="SCRAM-SHA-256")


def test_E10_odd_names_and_passwords_that_saslprep_changes(closed):
    closed.owner.admin.command("createUser", "a,b=c\u2168", pwd="\u2168", roles=[])
    for password in ("\u2168", "IX", "I\u00adX"):
        assert logs_in(closed.addresses[2], "a,b=c\u2168", password)
    assert not logs_in(closed.addresses[2], "a,b=cIX", "IX")


def test_E10_exchanges_out_of_order_fail(closed):
    admin = closed.node(1, maxPoolSize=1).admin

    def start(**fields):
        fields = {"mechanism": "SCRAM-SHA-256", "payload": b"n,,n=owner,r=a", **fields}
        return code(lambda: admin.command("saslStart", **fields))

    def proceed(number):
        fields = {"conversationId": number, "payload": b""}
        return code(lambda: admin.command("saslContinue", **fields))

    assert proceed(1) == 17
    assert (start(), proceed(2), proceed(1)) == (0, 17, 17)
    assert (start(), start(), proceed(1), proceed(1)) == (0, 0, 18, 17)
    assert (start(mechanism="PLAIN"), start(payload=5)) == (334, 18)
    assert code(lambda: admin.command("saslStart")) == 334
    assert code(lambda: admin.command("listDatabases")) == 13


def test_a_connection_has_one_user(closed):
    admin = closed.login(closed.user(), maxPoolSize=1).admin
    other = {"mechanism": "SCRAM-SHA-256", "payload": b"n,,n=owner,r=a"}
    assert code(lambda: admin.command("saslStart", **other)) == 18
    admin.command("logout")
    assert admin.command("connectionStatus")["authInfo"]["authenticatedUsers"] == []


def test_E11_a_name_that_does_not_exist_is_answered_alike_by_all_nodes(closed):
    def answer(address, name):
        first = {"saslStart": 1, "mechanism": "SCRAM-SHA-256", "db": "admin"}
        first["payload"] = f"n,,n={name},r=a".encode()
        hello = {"hello": 1, "saslSupportedMechs": f"admin.{name}", "$db": "admin"}
        reply = raw_command(address, {**hello, "speculativeAuthenticate": first})
        _, salt, count = reply["speculativeAuthenticate"]["payload"].split(b",")
        return salt, (len(salt), count, reply["saslSupportedMechs"])

    unknown = [answer(address, "nobody") for address in closed.addresses]
    assert unknown[0] == unknown[1] == unknown[2]
    assert unknown[0][1] == answer(closed.addresses[0], "owner")[1]


def test_wrong_passwords_are_answered_more_slowly_and_lock_nobody_out(closed):
    name, address = closed.user(), closed.addresses[0]
    for _ in range(6):
        assert not logs_in(address, name, "slate")
    began = time.monotonic()
    assert not logs_in(address, name, "slate") and logs_in(address, name)
    assert time.monotonic() - began > 2


def test_restrictions_of_a_user_and_of_its_roles_say_where_it_logs_in(closed):
    admin, address = closed.owner.admin, closed.addresses[0]
    here = [{"clientSource": ["127.0.0.0/8"]}]
    elsewhere = [{"clientSource": ["10.0.0.0/8"]}]
    assert logs_in(address, closed.user(authenticationRestrictions=here))
    assert not logs_in(address, closed.user(authenticationRestrictions=elsewhere))
    admin.command(
        "createRole",
        "far",
        privileges=[],
        roles=[],
        authenticationRestrictions=elsewhere,
    )
    assert not logs_in(
        address, closed.user("far@admin", authenticationRestrictions=here)
    )


def test_roles_inherit_and_are_listed(shop):
    stones = {"db": shop.name, "collection": "stones"}
    privileges = [{"resource": stones, "actions": ["find"]}]
    shop.command("createRole", "looker", privileges=privileges, roles=[])
    shop.command("createRole", "clerk", privileges=[], roles=["looker"])
    shop.command(
        "createUser", "ada", pwd=PASSWORD, roles=["clerk"], customData={"a": 1}
    )
    (ada,) = shop.command("usersInfo", "ada", showPrivileges=True)["users"]
    assert ada["inheritedPrivileges"] == privileges and ada["customData"] == {"a": 1}
    assert "credentials" not in ada
    for command, argument, fields, expected in [
        ("createUser", "ada", {"pwd": "x", "roles": []}, 51003),
        ("createUser", "bob", {"pwd": "x", "roles": ["absent"]}, 31),
        ("createUser", "bob", {"pwd": "", "roles": []}, 2),
        ("dropUser", "bob", {}, 11),
        ("grantRolesToRole", "looker", {"roles": ["clerk"]}, 49),
        (
            "grantRolesToRole",
            "looker",
            {"roles": [{"role": "root", "db": "admin"}]},
            49,
        ),
        ("dropRole", "read", {}, 2),
    ]:
        with pytest.raises(OperationFailure) as failure:
            shop.command(command, argument, **fields)
        assert failure.value.code == expected, command
    shop.command("dropRole", "clerk")
    assert shop.command("usersInfo", "ada")["users"][0]["roles"] == []
    assert shop.command("dropAllUsersFromDatabase")["n"] == 1


def test_changes_at_three_nodes_at_once_all_count(closed, shop):
    shop.command("createUser", "ada", pwd=PASSWORD, roles=[])

    def grant(node):
        database = closed.login("owner", node)[shop.name]
        for number in range(10):
            role = {"role": "read", "db": f"d{node}-{number}"}
            database.command("grantRolesToUser", "ada", roles=[role])

    threads = [threading.Thread(target=grant, args=(node,)) for node in (1, 2, 3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(shop.command("usersInfo", "ada")["users"][0]["roles"]) == 30


def test_a_user_is_shown_the_names_of_what_it_may_use(closed, shop):
    shop.secrets.insert_one({})
    client = closed.login(closed.user(privileges=[(shop.name, "stones", ["find"])]))
    assert client.list_database_names() == [shop.name]
    names = client[shop.name].list_collection_names(authorizedCollections=True)
    assert names == ["stones"]


def test_a_view_needs_no_right_below_it_and_filters_by_the_roles(closed, shop):
    name = closed.user(privileges=[(shop.name, "mine", ["find"])])
    shop.papers.insert_many([{"_id": 1, "for": name}, {"_id": 2, "for": "root"}])
    match = {"$match": {"$expr": {"$in": ["$for", "$$USER_ROLES.role"]}}}
    shop.create_collection("mine", viewOn="papers", pipeline=[match])
    database = closed.login(name, 2)[shop.name]
    forged = {"USER_ROLES": [{"role": "root"}]}
    assert [paper["_id"] for paper in database.mine.find(let=forged)] == [1]
    assert database.mine.distinct("_id") == [1]
    join = {"$lookup": {"from": "mine", "pipeline": [], "as": "all"}}
    (joined,) = database.mine.aggregate([join], let=forged)
    assert [paper["_id"] for paper in joined["all"]] == [1]
    assert code(database.papers.find_one) == 13
    # The name is looked for in a command's bytes, wherever it lies.
    for padding in ("", "x"):
        query = {"for": {"$ne": padding}, **match["$match"]}
        assert closed.login(name, 2)[shop.name].mine.find_one(query)["_id"] == 1
        assert shop.papers.find_one(query)["_id"] == 2
    # A query of the owner's own, on the way that most queries take.
    assert [paper["_id"] for paper in shop.papers.find(match["$match"])] == [2]


def test_E08_a_field_that_comes_twice_gets_past_no_check(closed, shop):
    shop.secrets.insert_one({"_id": 1})
    name = closed.user(privileges=[(shop.name, "stones", ["find"])])
    database = closed.login(name)[shop.name]

    def twice(first, second):
        """The fields of both, whatever their names."""
        fields = bson.encode(first)[4:-1] + bson.encode(second)[4:]
        return RawBSONDocument(struct.pack("<i", len(fields) + 4) + fields)

    union = {"$unionWith": twice({"coll": "stones"}, {"coll": "secrets"})}
    assert code(lambda: database.stones.aggregate([union])) == 40415
    plain = {"aggregate": "stones", "pipeline": [], "cursor": {}}
    explained = twice(plain, {"pipeline": [{"$unionWith": "secrets"}]})
    assert code(lambda: database.command("explain", explained)) == 40415


def test_E08_a_name_that_looks_like_another_opens_nothing_of_it(closed, shop):
    composed, decomposed = "caf\u00e9", "cafe\u0301"
    shop[composed].insert_one({"secret": True})
    name = closed.user(privileges=[(shop.name, decomposed, ["find"])])
    # A node has two loops, and each remembers the collections that it has met.
    for _ in range(4):
        assert closed.login("owner")[shop.name][composed].find_one()
    for _ in range(4):
        assert closed.login(name)[shop.name][decomposed].find_one() is None


def test_E12_cursors_and_sessions_are_their_users_own(closed, shop):
    ada, eve = (closed.login(closed.user(f"readWrite@{shop.name}")) for _ in range(2))
    with ada.start_session() as session:
        cursor = ada[shop.name].stones.find(batch_size=2, session=session)
        next(cursor)
        theirs, number = eve[shop.name], Int64(cursor.cursor_id)
        assert (
            code(lambda: theirs.command("getMore", number, collection="stones")) == 13
        )
        assert (
            code(lambda: theirs.command("killCursors", "stones", cursors=[number]))
            == 13
        )
        eve.admin.command("killSessions", [session.session_id])
        eve.admin.command("killSessions", [])
        for client, count in ((ada, 1), (eve, 0)):
            idle = [
                {"$currentOp": {"idleCursors": True}},
                {"$match": {"type": "idleCursor"}},
            ]
            assert len(list(client.admin.aggregate(idle))) == count
        listed = [
            entry["_id"]["id"]
            for entry in eve.admin.aggregate([{"$listLocalSessions": {}}])
        ]
        assert session.session_id["id"] not in listed
        assert len(list(cursor)) == 49


def count_once(database):
    """Sends the same numbered write each time, as a driver does that tries it again."""
    session = database.client.start_session()
    session._materialize()
    session._server_session.session_id = {"id": Binary(b"7" * 16, 4)}
    fields = {"query": {"_id": 1}, "update": {"$inc": {"n": 1}}, "new": True}
    reply = database.command(
        "findAndModify", "stones", txnNumber=Int64(1), session=session, **fields
    )
    return reply["value"]["n"]


def test_E12_a_retried_write_is_answered_to_its_own_user_only(closed, shop):
    ada, eve = (closed.user(f"readWrite@{shop.name}") for _ in range(2))
    order = [(ada, 1), (ada, 2), (eve, 1)]
    clients = [closed.login(name, node) for name, node in order]
    assert [count_once(client[shop.name]) for client in clients] == [1, 1, 2]


class Tail(threading.Thread):
    """A `getMore` that waits for a long time."""

    def __init__(self, database):
        super().__init__(daemon=True)
        self.cursor = database.recent.find(cursor_type=CursorType.TAILABLE_AWAIT)
        self.cursor.max_await_time_ms(60_000)
        next(self.cursor)
        self.start()

    def run(self):
        self.code = code(lambda: next(self.cursor, None))


def waiting(client):
    return client.admin.command({"currentOp": 1, "$ownOps": True, "op": "getmore"})[
        "inprog"
    ]


def test_E12_a_user_sees_and_stops_its_own_operations(closed, shop):
    shop.create_collection("recent", capped=True, size=4096).insert_one({})
    ada, eve = (closed.login(closed.user(f"read@{shop.name}")) for _ in range(2))
    tail = Tail(ada[shop.name])
    within(10, lambda: waiting(ada))
    number = waiting(ada)[0]["opid"]
    assert (
        not waiting(eve) and code(lambda: eve.admin.command("killOp", op=number)) == 13
    )
    ada.admin.command("killOp", op=number)
    tail.join(10)
    assert tail.code == 11601


@pytest.mark.parametrize("change", ["revoke", "dropUser", "dropRole"])
def test_E13_a_right_that_is_taken_away_ends_on_connections_cursors_and_operations(
    closed, shop, change
):
    shop.create_collection("recent", capped=True, size=4096).insert_one({})
    name = closed.user(privileges=[(shop.name, "", ["find"])])
    client = closed.login(name, 3)
    database = client[shop.name]
    cursor, tail = database.stones.find(batch_size=2), Tail(database)
    next(cursor)
    within(10, lambda: waiting(client))
    if change == "revoke":
        closed.owner.admin.command("revokeRolesFromUser", name, roles=[name])
    else:
        closed.owner.admin.command(change, name)
    tail.join(BOUND)
    assert tail.code == 11601
    # The operation ends a moment before the other loop of the node has heard of the change.
    within(BOUND, lambda: code(database.stones.find_one) in (13, 18))
    assert code(lambda: list(cursor)) in (13, 18, 43, 237)


def test_E12_E13_a_transaction_has_its_users_rights_and_ends_with_them(closed, shop):
    name = closed.user(privileges=[(shop.name, "stones", ["insert"])])
    client = closed.login(name, 3)
    database = client[shop.name]
    with client.start_session() as session:
        session.start_transaction()
        database.stones.insert_one({"_id": "new"}, session=session)
        assert code(lambda: database.stones.find_one(session=session)) == 13
        closed.owner.admin.command("revokeRolesFromUser", name, roles=[name])
        # It waits for the lock.
        shop.stones.insert_one({"_id": "new"})
        assert code(session.commit_transaction) == 251


def test_E12_E13_a_stream_needs_its_rights_on_all_that_it_watches_and_ends_with_them(closed, shop):
    finder = closed.login(closed.user(privileges=[(shop.name, "stones", ["find"])]), 1)
    assert code(finder[shop.name].stones.watch) == 13
    name = closed.user(privileges=[(shop.name, "stones", ["find", "changeStream"])])
    client = closed.login(name, 3)
    assert code(client[shop.name].watch) == code(client.watch) == 13
    assert code(closed.login(closed.user(f"read@{shop.name}"), 2).watch) == 13
    with closed.owner.watch() as everything:
        stream = client[shop.name].stones.watch()
        closed.user()
        shop.stones.insert_one({"_id": "new"})
        # Nobody hears of users.
        assert stream.next()["documentKey"] == everything.next()["documentKey"] == {"_id": "new"}
    closed.owner.admin.command("revokeRolesFromUser", name, roles=[name])
    assert code(stream.next) in (13, 43, 237)


def test_E13_a_right_that_is_granted_holds_at_once_and_ends_no_cursor(closed, shop):
    name = closed.user(f"read@{shop.name}")
    stones = closed.login(name, 2)[shop.name].stones
    cursor = stones.find(batch_size=2)
    next(cursor)
    role = {"role": "readWrite", "db": shop.name}
    closed.owner.admin.command("grantRolesToUser", name, roles=[role])
    stones.insert_one({"_id": "new"})
    assert len(list(cursor)) == 49


def test_E13_a_new_user_of_an_old_name_gets_no_connection_of_the_old(closed, shop):
    name = closed.user()
    admin = closed.login(name, 2, maxPoolSize=1).admin
    admin.command("ping")
    closed.owner.admin.command("dropUser", name)
    closed.owner.admin.command("createUser", name, pwd="slate", roles=["root"])
    assert code(lambda: admin.command("serverStatus")) == 13


def test_E14_only_the_first_user_is_made_without_a_login(closed):
    fields = {"pwd": "x", "roles": ["root"]}
    for node in (1, 2, 3):
        admin = closed.node(node).admin
        assert (
            code(lambda admin=admin: admin.command("createUser", "eve", **fields)) == 13
        )


def test_users_outlive_their_nodes(closed, shop):
    name = closed.user(f"read@{shop.name}")
    for node in (1, 2, 3):
        closed.run("kill", node)
    for node in (1, 2, 3):
        closed.run("start", node)
    assert code(closed.node(2)[shop.name].stones.find_one) == 13

    def reads():
        try:
            return closed.login(name, 2)[shop.name].stones.count_documents({}) == 50
        except PyMongoError:
            return False

    within(60, reads)


def test_an_open_cluster_is_closed_node_by_node_while_clients_write():
    with running(Closed(CAIRN_SECURITY_USERS="off")) as cluster:
        name = cluster.user("readWrite@shop", "readWrite@till")
        cluster.login(name).till.stones.insert_one({"_id": 1})
        written, failures, is_over = [], [], threading.Event()

        def write():
            with MongoClient(cluster.address_for(name)) as client:
                while not is_over.wait(0.01):
                    try:
                        written.append(client.shop.stones.insert_one({}).inserted_id)
                    except PyMongoError as failure:
                        failures.append(failure)

        writer = threading.Thread(target=write)
        writer.start()
        try:
            for mode, stranger, user in [
                ("off", 0, 0),
                ("allow", 0, 13),
                ("require", 13, 13),
            ]:
                cluster.environment["CAIRN_SECURITY_USERS"] = mode
                for node in (1, 2, 3) if mode != "off" else ():
                    cluster.run("stop", node)
                    cluster.run("start", node)
                    cluster.run("up")
                assert code(cluster.node(2).other.stones.find_one) == stranger
                assert code(cluster.login(name, 2).other.stones.find_one) == user
                assert count_once(cluster.login(name, 2).till) == 1
        finally:
            is_over.set()
            writer.join()
        assert not failures
        assert cluster.login(name).shop.stones.count_documents({}) == len(written) > 0


def test_F11_costly_filters_of_users_keep_no_large_message_waiting(closed, shop):
    numbers = {"$range": [{"$strLenCP": "$user"}, 100_000]}
    costly = {"$expr": {"$map": {"input": numbers, "in": {"$sum": numbers}}}}
    admin = closed.owner.admin
    for _ in range(6):
        with pytest.raises(PyMongoError), pymongo.timeout(0.3):
            admin.command("usersInfo", 1, filter=costly)
    with timeout_is_a_bound("the message has waited for the filters"), pymongo.timeout(20):
        shop.stones.insert_one({"text": "x" * 2_000_000})
        assert admin.command("usersInfo", 1, filter={"user": "nobody"})["users"] == []
