"""With `cluster.replica-set` the nodes answer drivers as the members of a set."""

import time

import pytest
from closed import code, running
from conftest import Cluster
from pymongo import MongoClient, ReadPreference
from pymongo.errors import NotPrimaryError
from timing import in_time
from transfers import Shell, eventually, meanwhile


@pytest.fixture(scope="module")
def shared_set():
    with running(Cluster(environment={"CAIRN_CLUSTER_REPLICA_SET": "rs0"})) as cluster:
        yield cluster


@pytest.fixture
def members(shared_set):
    shared_set.mend()
    shared_set.settle()
    eventually(lambda: len(primaries(shared_set)) == 1, "a primary")
    return shared_set


def primaries(cluster, among=(1, 2, 3)):
    """The `hello` of each node that takes itself for the primary."""
    hellos = {}
    for number in among:
        with MongoClient(cluster.addresses[number - 1], directConnection=True) as node:
            hellos[number] = node.admin.command("hello")
    return {number: hello for number, hello in hellos.items() if hello["isWritablePrimary"]}


def test_a_driver_finds_the_set_from_one_member_and_no_secondary_is_stale(members):
    with MongoClient(members.addresses[2], replicaSet="rs0") as client:
        fresh = client.shop.get_collection("counts", read_preference=ReadPreference.SECONDARY)
        for count in range(1, 100):
            client.shop.counts.update_one({"_id": 1}, {"$set": {"n": count}}, upsert=True)
            assert fresh.find_one()["n"] == count
        assert client.topology_description.topology_type_name == "ReplicaSetWithPrimary"
        assert len(client.secondaries) == 2


def test_a_secondary_sends_drivers_on_and_serves_the_command_line(members, tmp_path):
    number = min({1, 2, 3} - primaries(members).keys())
    node = members.node(number)
    with pytest.raises(NotPrimaryError) as raised:
        node.shop.sent.insert_one({})
    assert raised.value.details["code"] == 10107 and "topologyVersion" in raised.value.details
    Shell(tmp_path).run("run", "shop", '{"insert": "sent", "documents": [{"_id": 1}]}', members.addresses[number - 1])
    assert list(node.shop.sent.find()) == [{"_id": 1}]


def test_start_up_scripts_and_monitors_get_their_answers(members):
    admin = members.client(replicaSet="rs0").admin
    admin.command("replSetInitiate", {"_id": "rs0", "members": [{"_id": 0, "host": "mongo:27017"}]})
    admin.command("replSetInitiate", {})
    assert code(lambda: admin.command("replSetInitiate", {"_id": "other"})) == 93
    assert [member["host"] for member in admin.command("replSetGetConfig")["config"]["members"]] == members.addresses
    assert admin.command("serverStatus")["repl"]["setName"] == "rs0"

    def states():
        return sorted(member["stateStr"] for member in admin.command("replSetGetStatus")["members"])

    eventually(lambda: states() == ["PRIMARY", "SECONDARY", "SECONDARY"], "all members")
    members.run("kill", max({1, 2, 3} - primaries(members).keys()))
    eventually(lambda: states() == ["(not reachable/healthy)", "PRIMARY", "SECONDARY"], "the loss of one")


def test_a_router_says_how_to_get_a_set(db):
    reply = db.client.admin.command("replSetGetStatus", check=False)
    assert reply["code"] == 59 and "cluster.replica-set" in reply["errmsg"]


def test_another_primary_comes_within_two_seconds_and_nothing_is_applied_twice(members):
    client = members.client(replicaSet="rs0")
    counts, done = client.failover.counts, {"write": 0, "transaction": 0}
    counts.insert_many({"_id": name, "n": 0} for name in done)

    def count(name, session=None):
        counts.update_one({"_id": name}, {"$inc": {"n": 1}}, session=session)

    def write(_):
        count("write")
        done["write"] += 1

    def transact(_):
        with client.start_session() as session:
            session.with_transaction(lambda session: count("transaction", session))
        done["transaction"] += 1

    with meanwhile(write, transact) as tries:
        for _ in range(2):
            ((number, former),) = eventually(lambda: primaries(members), "a primary").items()
            members.run("kill", number)
            killed, others = time.monotonic(), {1, 2, 3} - {number}
            (new,) = eventually(lambda others=others: primaries(members, others), "another", pause=0.02).values()
            in_time(time.monotonic() - killed < 2, "the election took more than two seconds")
            assert new["electionId"] > former["electionId"]
            members.mend()
            members.settle()
    assert tries == list(done.values()) == [counts.find_one({"_id": name})["n"] for name in done]


def test_a_commit_without_a_token_is_confirmed_by_any_node(cluster, db):
    """Drivers keep no recovery token for a replica set."""
    db.create_collection("c")
    first, second = cluster.node(1), cluster.node(2)
    with first.start_session() as session, second.start_session() as again:
        with session.start_transaction():
            first[db.name].c.insert_one({}, session=session)
        again.session_id["id"] = session.session_id["id"]
        number = session._transaction_id
        commit = {"commitTransaction": 1, "autocommit": False}
        second.admin.command({**commit, "txnNumber": number}, session=again)
        assert (
            code(lambda: second.admin.command({**commit, "txnNumber": type(number)(number + 1)}, session=again)) == 251
        )
