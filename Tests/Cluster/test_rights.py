"""A command has one reading, on which rights are checked and which is carried out; and users stay manageable."""

import contextlib
import os
import random

import pytest
from closed import PASSWORD, Closed, code, running
from conftest import size
from pymongo.errors import OperationFailure
from raw_bson import Fields, RawConnection, fields
from test_users_matrix import CASES

MARK = "forbidden-5d41402a"
FORBIDDEN = [("shop", "hidden"), ("vault", "c"), ("vault", "hidden")]


@pytest.fixture(scope="module")
def closed():
    with running(Closed(nodes=1, CAIRN_CLUSTER_SPREAD_AT_BYTES=str(1 << 30))) as cluster:
        for database, name in FORBIDDEN:
            cluster.owner[database][name].insert_many({"_id": number, "a": 1, "mark": MARK} for number in range(2))
        yield cluster


def connect(closed, name):
    return contextlib.closing(RawConnection(closed.addresses[0], name, PASSWORD))


def test_E08_op_query_is_for_the_handshake_and_names_one_database(closed):
    with connect(closed, closed.user("dbOwner@mine")) as raw:
        for command in ({"find": "hidden"}, {"dropDatabase": 1}, {"hello": 1}):
            assert raw.query("mine", {**command, "$db": "vault"}).get("code") == 40621
            assert raw.query("mine", {"$query": {**command, "$db": "vault"}}).get("code") == 40621
        for name in ("find", "ping", "noSuchCommand"):
            assert raw.query("mine", {name: "c"}).get("code") == 352
        for name in ("hello", "ismaster", "buildinfo"):
            assert raw.query("admin", {name: 1})["ok"] == 1


def twice(name, first, second, **others):
    return Fields([(name, first), (name, second), *others.items()])


def pipeline(stage):
    return {"aggregate": "c", "pipeline": [stage], "cursor": {}}


JOIN = twice("from", "c", "hidden", pipeline=[], **{"as": "x"})
REPEATED = {
    "own field": twice("find", "c", "hidden"),
    "older spelling": {"findandmodify": "c", "findAndModify": "hidden", "remove": True},
    "database": {"find": "c", "$db": "shop"},
    "open fields": Fields([("ping", 1), *((f"f{number % 40}", 1) for number in range(20, 80))]),
    "statement": {"update": "c", "updates": [twice("upsert", False, True, q={}, u={})]},
    "explained": {"explain": twice("find", "c", "hidden")},
    "$lookup": pipeline({"$lookup": JOIN}),
    "$lookup in $facet": pipeline({"$facet": {"f": [{"$lookup": JOIN}]}}),
    "$unionWith": pipeline({"$unionWith": twice("coll", "c", "hidden")}),
    "$out": pipeline({"$out": twice("db", "shop", "vault", coll="c")}),
    "$merge": pipeline({"$merge": {"into": twice("coll", "c", "hidden")}}),
    "nsInfo": {"bulkWrite": 1, "ops": [{"delete": 0, "filter": {}}], "nsInfo": [twice("ns", "shop.c", "vault.c")]},
    "role": {"grantRolesToUser": "absent", "roles": [twice("db", "shop", "admin", role="read")]},
}


def test_E08_a_field_that_comes_twice_is_refused(closed):
    with connect(closed, "owner") as raw:
        codes = {
            name: raw.message(Fields([*fields(command), ("$db", "shop")])).get("code")
            for name, command in REPEATED.items()
        }
        assert codes == dict.fromkeys(REPEATED, 40415)
        statement = twice("limit", 1, 0, q={})
        assert raw.message({"delete": "c", "$db": "shop"}, [("deletes", [statement])]).get("code") == 40415
        # A filter is data.
        between = twice("_id", {"$gt": 0}, {"$lt": 2})
        assert raw.message({"count": "hidden", "query": between, "$db": "shop"})["n"] == 1


def test_E08_no_document_sequence_is_passed_over(closed):
    """Without its pipeline this view would show everything."""
    with connect(closed, "owner") as raw:
        view = {"create": "censored", "viewOn": "hidden", "$db": "shop"}
        assert raw.message(view, [("pipeline", [{"$unset": "mark"}])]).get("code") == 2


def documents_in(value):
    if isinstance(value, Fields):
        yield value
    if isinstance(value, list):
        for inner in value:
            yield from documents_in(inner[1] if isinstance(value, Fields) else inner)


def aimed(value, chance, name=""):
    """A copy whose names of collections and databases are forbidden ones."""
    if isinstance(value, Fields):
        return Fields((key, aimed(inner, chance, key)) for key, inner in value)
    if isinstance(value, list):
        return [aimed(inner, chance) for inner in value]
    if name in ("db", "$db"):
        return "vault"
    if value in ("c", "d", "e", "f", "absent"):
        return "hidden"
    return ".".join(chance.choice(FORBIDDEN)) if isinstance(value, str) and "." in value else value


def mutate(body, others, chance):
    part = chance.choice([body, chance.choice([document for document in documents_in(body) if document])])
    place = chance.choice([0, chance.randrange(len(part))])
    name, value = part[place]
    kind = chance.choice(["repeat", "repeat", "replace", "reorder", "graft", "nest"])
    if kind == "repeat":
        part.insert(chance.choice([place, len(part)]), (name, aimed(value, chance, name)))
    elif kind == "replace":
        part[place] = (name, aimed(value, chance, name))
    elif kind == "reorder":
        part.insert(chance.randrange(len(part)), part.pop(place))
    elif kind == "graft":
        part.append(chance.choice(aimed(fields(chance.choice(others)), chance)))
    else:
        part[place] = (name, Fields([("db", "vault"), ("coll", "hidden"), (name, aimed(value, chance, name))]))


def send(raw, database, body, chance):
    arrays = [pair for pair in body[1:] if type(pair[1]) is list and all(type(item) is Fields for item in pair[1])]
    way = chance.random()
    if way < 0.15:
        return raw.query(database, Fields([*body, *chance.choice([[], [("$db", "vault")]])]))
    body = Fields([*body, ("$db", database), *([("$db", "vault")] if way < 0.2 else [])])
    if way < 0.8 or not arrays:
        return raw.message(body)
    sequence = chance.choice(arrays)
    return raw.message(Fields(pair for pair in body if pair[0] != sequence[0]), [sequence])


def forbidden_state(owner):
    return [
        (list(owner[db][name].find()), owner[db][name].index_information(), owner[db][name].options())
        for db, name in FORBIDDEN
    ] + [sorted(owner.vault.list_collection_names())]


def test_E08_no_mutated_command_reads_or_changes_what_is_forbidden(closed):
    seed = int(os.environ.get("CAIRN_SEED", "1"))
    chance, owner = random.Random(seed), closed.owner
    declared = set(owner.admin.command("listCommands")["commands"]) - {"logout"}
    commands = list(CASES.values())
    commands += [("shop", {name: "c"}) for name in sorted(declared - {next(iter(body)) for _, body in commands})]
    bodies = [body for _, body in commands]
    actions = ["find", "insert", "update", "remove", "createCollection", "dropCollection", "collMod", "createIndex"]
    actions += ["convertToCapped", "collStats", "listIndexes", "dropIndex", "validate"]
    users = [
        ("shop", closed.user(privileges=[("shop", "c", ["find"])])),
        ("shop", closed.user(privileges=[("shop", name, actions) for name in ("c", "d", "e", "f", "absent")])),
        ("mine", closed.user("dbOwner@mine")),
    ]
    before, carried_out = forbidden_state(owner), 0
    for home, user in users * size(1, 20):
        owner[home].c.drop()
        owner[home].c.insert_one({"a": 1})
        with connect(closed, user) as raw:
            for database, command in commands * 8:
                body = fields(command)
                for _ in range(chance.choice([1, 1, 2, 3])):
                    mutate(body, bodies, chance)
                reply = send(raw, home if database == "shop" else database, body, chance)
                assert MARK not in str(reply), f"CAIRN_SEED={seed}: {body}"
                carried_out += reply["ok"] == 1
            # Nor has anything been copied to where the user may read.
            for name in ("c", "d", "e", "f", "absent"):
                assert MARK not in str(raw.message({"find": name, "$db": home})), f"CAIRN_SEED={seed}: {name}"
        assert forbidden_state(owner) == before, f"CAIRN_SEED={seed}"
    assert carried_out > 100, "too few commands got past the door to show anything"


def test_E12_users_and_roles_are_collections_for_those_who_may_read_them(closed):
    name = closed.user("read@shop", privileges=[("shop", "c", ["insert"])], customData={"desk": 7})
    for role in ("userAdminAnyDatabase", "backup"):
        admin = closed.login(closed.user(f"{role}@admin")).admin
        user = admin.system.users.find_one({"user": name})
        assert list(user) == ["_id", "userId", "user", "db", "roles", "credentials", "customData"]
        assert "storedKey" in user["credentials"]["SCRAM-SHA-256"]
        assert admin.system.roles.find_one({"role": name})["privileges"][0]["actions"] == ["insert"]
        count = len(closed.owner.admin.command("usersInfo", {"forAllDBs": True})["users"])
        assert admin.system.users.count_documents({}) == admin.system.users.estimated_document_count() == count
    join = {"$lookup": {"from": "system.roles", "localField": "user", "foreignField": "role", "as": "own"}}
    (joined,) = closed.owner.admin.system.users.aggregate([{"$match": {"user": name}}, join])
    assert [role["_id"] for role in joined["own"]] == [f"admin.{name}"]
    other = closed.login(closed.user("readWriteAnyDatabase@admin", "dbAdminAnyDatabase@admin")).admin
    assert code(other.system.users.find_one) == code(other.system.roles.find_one) == 13
    assert code(lambda: other.c.aggregate([{"$unionWith": "system.users"}])) == 13
    assert code(lambda: other.create_collection("peek", viewOn="system.users", pipeline=[])) == 13
    system = closed.login(closed.user("__system@admin")).admin
    assert code(lambda: system.system.users.delete_many({})) == 73


def test_the_oplog_is_refused_with_a_pointer_to_change_streams(closed):
    local = closed.owner.local
    for ask in (
        local.oplog.rs.find_one,
        lambda: local.oplog.rs.count_documents({}),
        lambda: local.command("collStats", "oplog.rs"),
        lambda: local.c.aggregate([{"$unionWith": "oplog.rs"}]),
    ):
        with pytest.raises(OperationFailure, match="change stream") as failure:
            ask()
        assert failure.value.code == 115


def test_top_forgets_dropped_collections(closed):
    owner = closed.owner

    def inserts():
        totals = owner.admin.command("top")["totals"]
        return {name: use["insert"]["count"] for name, use in totals.items() if name.startswith("logs.")}

    for name in ("dropped", "again", "renamed"):
        owner.logs[name].insert_one({})
    owner.logs.dropped.drop()
    owner.logs.again.drop()
    owner.logs.again.insert_one({})
    owner.logs.renamed.rename("other")
    assert inserts() == {"logs.again": 1}
    owner.drop_database("logs")
    assert inserts() == {}


def test_E12_the_last_user_who_can_make_users_stays():
    with running(Closed(nodes=1)) as cluster:
        admin = cluster.owner.admin
        cluster.user("read@shop", "userAdmin@shop")
        for command, argument, more in [
            ("dropUser", "owner", {}),
            ("dropAllUsersFromDatabase", 1, {}),
            ("revokeRolesFromUser", "owner", {"roles": ["root"]}),
            ("updateUser", "owner", {"roles": ["readAnyDatabase"]}),
        ]:
            assert admin.command(command, argument, check=False, **more).get("code") == 20, command
        # The same for one who has the right by a role of a role.
        everywhere = [{"resource": {"db": "", "collection": ""}, "actions": ["revokeRole"]}]
        making = [{"resource": {"db": "admin", "collection": ""}, "actions": ["createUser"]}]
        others = [{**making[0], "actions": ["grantRole", "dropRole", "dropUser"]}]
        admin.command("createRole", "inner", privileges=making + others + everywhere, roles=[])
        admin.command("createRole", "outer", privileges=[], roles=["inner"])
        admin = cluster.login(cluster.user("outer@admin")).admin
        admin.command("dropUser", "owner")
        for command, argument, more in [
            ("dropRole", "inner", {}),
            ("dropAllRolesFromDatabase", 1, {}),
            ("revokeRolesFromRole", "outer", {"roles": ["inner"]}),
            ("revokePrivilegesFromRole", "inner", {"privileges": making}),
            ("updateRole", "inner", {"privileges": others}),
        ]:
            assert admin.command(command, argument, check=False, **more).get("code") == 20, command
        stranger = cluster.node(1).admin
        assert code(lambda: stranger.command("createUser", "eve", pwd="x", roles=["root"])) == 13
