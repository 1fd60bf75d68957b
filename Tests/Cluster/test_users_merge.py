"""_mergeAuthzCollections, by which mongorestore brings users and roles. test_dumps.py has the real tools."""

import pytest
from closed import Closed, code, logs_in, running
from pymongo.errors import OperationFailure

MERGE = {
    "_mergeAuthzCollections": 1, "tempUsersCollection": "admin.tempusers", "tempRolesCollection": "admin.temproles",
    "db": "shop",
}  # fmt: skip


@pytest.fixture(scope="module")
def closed():
    with running(Closed(nodes=1)) as cluster:
        yield cluster


@pytest.fixture
def stage(closed):
    """Writes a dump as mongorestore does. Each user has the keys of the owner's password."""
    admin = closed.owner.admin
    keys = {"SCRAM-SHA-256": admin.system.users.find_one({"user": "owner"})["credentials"]["SCRAM-SHA-256"]}

    def stage(users=(), roles=()):
        for user in users:
            admin.tempusers.insert_one({"db": "shop", "roles": [], "credentials": keys, **user})
        for role in roles:
            admin.temproles.insert_one({"db": "shop", "privileges": [], **role})
        return admin

    yield stage
    for name in ("tempusers", "temproles"):
        admin.drop_collection(name)
    for command in ("dropAllUsersFromDatabase", "dropAllRolesFromDatabase"):
        closed.owner.shop.command(command)


def names(closed):
    return [user["user"] for user in closed.owner.shop.command("usersInfo")["users"]]


def test_users_of_many_batches_arrive_and_a_second_merge_changes_nothing(closed, stage):
    admin = stage(roles=[{"role": "a", "roles": ["z"]}, {"role": "z", "roles": ["read"]}])
    stage(users=[{"user": f"u{n:04}", "roles": ["a"]} for n in range(1_100)] + [{"user": "far", "db": "other"}])
    for _ in range(2):
        admin.command(MERGE)
        assert len(names(closed)) == 1_100
    assert closed.owner.other.command("usersInfo")["users"] == []
    assert closed.login("u1099", authSource="shop").shop.c.find_one() is None


@pytest.mark.parametrize(
    ("user", "roles", "reason"),
    [
        ({"roles": ["absent"]}, [], "zed@shop: Could not find role: absent@shop"),
        ({"credentials": {"MONGODB-CR": "0f"}}, [], "zed@shop: its credentials"),
        ({}, [{"role": "a", "roles": ["b"]}, {"role": "b", "roles": ["a"]}], "a@shop"),
        ({}, [{"role": "a", "roles": [{"role": "root", "db": "admin"}]}], "a@shop: only a role of the database admin"),
    ],
)
def test_a_dump_that_cannot_be_taken_changes_nothing(closed, stage, user, roles, reason):
    with pytest.raises(OperationFailure, match=f"no user or role was restored, because of {reason}"):
        stage([{"user": "ada"}, {"user": "zed", **user}], roles).command(MERGE)
    assert names(closed) == []


def test_a_dump_without_an_administrator_does_not_drop_the_last_one(closed, stage):
    assert code(lambda: stage([{"user": "ada"}]).command({**MERGE, "db": "", "drop": True})) == 20
    assert names(closed) == []
    assert logs_in(closed.addresses[0], "owner")


def test_the_users_are_listed_to_who_may_read_them_and_cannot_be_dropped(closed):
    listed = ["system.roles", "system.users", "system.version"]
    assert sorted(closed.login(closed.user("backup@admin")).admin.list_collection_names()) == listed
    assert closed.login(closed.user("read@admin")).admin.list_collection_names() == []
    assert code(closed.login(closed.user("__system@admin")).admin.system.users.drop) == 73
