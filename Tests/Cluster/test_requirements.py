"""A cluster remembers that it is closed: a weaker node or router stays out, and only a command lowers that."""

import pathlib
import signal
import ssl
import subprocess

import pytest
from closed import PASSWORD, Closed, code, logs_in, running
from conftest import Cluster, free_base_port, raw_command
from test_encryption import contents, new_key
from test_membership import log_of, tool, wait_until
from test_tls import Certificates, is_answered


def last_words(cluster, *words, without=()):
    """What a process says that has to end by itself."""
    environment = {name: value for name, value in cluster.environment.items() if name not in without}
    done = subprocess.run(
        [environment["CAIRN_BINARY"], *map(str, words)], env=environment, text=True, stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT, timeout=20, check=False)
    assert done.returncode != 0, done.stdout
    return done.stdout


def requirements(cluster, address, *words):
    return tool(cluster, "cluster", "requirements", *words, address).stdout


def restart(cluster, number, users):
    cluster.run("kill", number)
    cluster.environment["CAIRN_SECURITY_USERS"] = users
    cluster.run("start", number)


@pytest.fixture(scope="module")
def closed(tmp_path_factory):
    """One node with users, TLS and a master key."""
    folder = tmp_path_factory.mktemp("secrets")
    certificates = Certificates(folder / "certs")
    settings = {"CAIRN_SECURITY_USERS": "require", "CAIRN_ENCRYPTION_KEY_FILE": new_key(folder / "master.key")}
    with running(Cluster(1, settings | certificates.settings())) as cluster:
        tls = {"tlsCAFile": certificates.authority}
        cluster.node(1, **tls).admin.command("createUser", "owner", pwd=PASSWORD, roles=["root", "__system"])
        cluster.owner = f"mongodb://owner:{PASSWORD}@{cluster.addresses[0]}/?tlsCAFile={certificates.authority}"
        yield cluster


def test_a_router_that_would_take_clients_in_the_clear_does_not_start(closed):
    said = last_words(closed, "route", "--cluster", closed.owner, "--listen", f"127.0.0.1:{free_base_port()}")
    assert "--certificate" in said and "security.tls" in said


def test_a_node_that_is_added_without_a_setting_names_it_and_stores_nothing(closed, tmp_path):
    data = tmp_path / "data"
    added = tool(closed, "node", "add", "--data", data, "--client", f"127.0.0.1:{closed.base + 1}", closed.owner)
    assert added.returncode == 0, added.stdout
    before = contents(data)
    files = [f"CAIRN_SECURITY_{name}" for name in ("TLS", "AUTHORITY", "CERTIFICATE", "REVOKED")]
    for without, setting in [
        (["CAIRN_SECURITY_USERS"], "security.users: "),
        (["CAIRN_ENCRYPTION_KEY_FILE"], "encryption.key-file: "),
        (files, "security.tls, security.peers: "),
    ]:
        assert setting in last_words(closed, "serve", "--data", data, without=without)
        assert contents(data) == before
    process = subprocess.Popen([closed.environment["CAIRN_BINARY"], "serve", "--data", data], env=closed.environment)
    try:
        wait_until(lambda: tool(closed, "node", "list", closed.owner).stdout.count(" active ") == 2)
    finally:
        process.send_signal(signal.SIGKILL)
        process.wait()


def test_a_node_without_tls_names_the_setting_when_a_peer_calls_with_it():
    with running(Cluster(1)) as cluster:
        assert not is_answered(cluster.base + 100, ssl.create_default_context(), b"")
        wait_until(lambda: "security.peers" in log_of(cluster, 1), seconds=10)


def test_a_single_node_starts_weaker_only_after_a_command_and_closes_again():
    with running(Closed(nodes=1)) as cluster:
        owner = cluster.address_for("owner")
        cluster.close_clients()

        def is_refused():
            cluster.run("kill", 1)
            cluster.environment["CAIRN_SECURITY_USERS"] = "allow"
            said = cluster.run("start", 1, check=False)
            return "ended at once" in said and "security.users" in said

        assert is_refused()
        restart(cluster, 1, "require")
        cluster.wait_until_ready()
        assert "lowered: users" in requirements(cluster, owner, "--lower", "users")
        requirements(cluster, owner, "--restore")
        wait_until(lambda: requirements(cluster, owner) == "required: users\n")
        requirements(cluster, owner, "--lower", "users")
        # The lowering outlasts a start with the setting.
        restart(cluster, 1, "require")
        assert not is_refused()
        assert raw_command(cluster.addresses[0], {"find": "stones", "$db": "hill"})["ok"]
        restart(cluster, 1, "require")
        assert is_refused()


@pytest.mark.long
def test_a_node_that_was_away_while_the_cluster_closed_serves_no_stranger():
    with running(Closed(CAIRN_SECURITY_USERS="allow")) as cluster:
        owner = cluster.address_for("owner")
        cluster.owner.hill.stones.insert_one({"_id": 1})
        restart(cluster, 1, "require")
        cluster.wait_until_ready()
        assert requirements(cluster, owner) == "required: nothing\n"
        cluster.run("kill", 3)
        # Node 1 would remember what node 3 runs with.
        restart(cluster, 1, "require")
        restart(cluster, 2, "require")
        wait_until(lambda: requirements(cluster, owner) == "required: users\n")

        def has_ended():
            try:
                reply = raw_command(cluster.addresses[2], {"find": "stones", "$db": "hill"})
            except (OSError, AssertionError):  # The connection was refused, or has ended.
                reply = {}
            assert not reply.get("ok"), reply
            return "node=3 pid=- state=down" in cluster.run("status")

        cluster.environment["CAIRN_SECURITY_USERS"] = "allow"
        cluster.run("start", 3, check=False)
        wait_until(has_ended)
        assert "security.users: the node is weaker" in log_of(cluster, 3)

        # Node 3 misses the lowering, and must not hold its peers to what it remembers.
        restart(cluster, 3, "require")
        cluster.wait_until_ready()
        cluster.run("kill", 3)
        requirements(cluster, owner, "--lower", "users")
        wait_until(lambda: cluster.login("owner", 2).admin.command("cairnLayout")["lowered"] == ["users"])
        for number, users in [(1, "allow"), (2, "allow"), (3, "require")]:
            restart(cluster, number, users)
        cluster.wait_until_ready()
        assert cluster.node(1).hill.stones.find_one() == {"_id": 1}
        assert "stands aside" not in log_of(cluster, 1) + log_of(cluster, 2)


def test_a_lost_password_is_replaced_through_the_folder_of_a_node_that_stays_closed(tmp_path):
    with running(Closed(nodes=1)) as cluster:
        data, password = pathlib.Path(cluster.directory, "node-1/data"), tmp_path / "password"
        password.write_text("slate-40c2\n")
        cluster.owner.hill.stones.insert_one({"_id": 1})
        rescue = ("user", "rescue", "owner", "--password-file", password, "--data")
        assert "no node runs in" in tool(cluster, *rescue, tmp_path).stdout
        done = tool(cluster, *rescue, data)
        assert done.returncode == 0, done.stdout
        assert cluster.login("owner", password="slate-40c2").hill.stones.find_one() == {"_id": 1}
        assert not logs_in(cluster.uri, "owner")
        assert code(cluster.node(1).hill.stones.find_one) == 13
        assert "a user was rescued" in log_of(cluster, 1) and not (data / "rescue").exists()
