"""What a node refuses, keeps to itself and keeps for itself when nobody has told it to."""

import contextlib
import http.client
import os
import pathlib
import shutil
import socket
import subprocess
import time

import pytest
from closed import code, running
from conftest import Cluster, free_base_port
from pymongo import MongoClient
from test_tls import CAIRN, HELLO, Certificates, cairn, connect, is_answered, within

# Kept for documentation (RFC 5737). Whatever is told to listen there fails before it tries.
ELSEWHERE = "192.0.2.1"


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    return Certificates(tmp_path_factory.mktemp("safe") / "certs")


@pytest.fixture(scope="module")
def plain():
    """As `scripts/cluster up` starts it for a user."""
    cluster = Cluster(1)
    del cluster.environment["CAIRN_TEST_COMMANDS"]
    with running(cluster):
        yield cluster


def refusal(folder, **settings):
    """What `cairn serve` says of settings. Where it takes them, it fails at a data folder that is a file."""
    (folder / "file").touch()
    return cairn("serve", "--data", folder / "file", "--port", free_base_port(), check=False, **settings)


def line(port):
    hosts = {"client": "127.0.0.1", "peer": "127.0.0.1", "http": "127.0.0.1", port: ELSEWHERE}
    base = free_base_port()
    return "1 " + " ".join(
        f"{name}={host}:{base + offset}" for (name, host), offset in zip(hosts.items(), (0, 100, 1000)))


@pytest.mark.parametrize("port", ["client", "peer", "http", "listen"])
def test_E14_a_node_does_not_start_open_beyond_loopback(tmp_path, certificates, port):
    where = {"CAIRN_NODE_LISTEN": ELSEWHERE} if port == "listen" else {"CAIRN_CLUSTER_NODES": line(port)}
    users = {"CAIRN_SECURITY_USERS": "require"}
    for half in ({}, users, certificates.settings("prefer") | users):
        said = refusal(tmp_path, **where, **half)
        assert "beyond loopback" in said and "security.open: true" in said
    assert ("security.open" in refusal(tmp_path, **where, **certificates.settings())) == (port != "peer")
    for whole in (certificates.settings() | users, {"CAIRN_SECURITY_OPEN": "true"}):
        said = refusal(tmp_path, **where, **whole)
        assert "the node ended" in said and "security.open" not in said


def test_E14_a_router_does_not_start_open_beyond_loopback(certificates):
    """Where it takes the settings, it fails at a cluster that is not there."""
    route = ("route", "--listen", f"{ELSEWHERE}:27016", "--cluster")
    files = ("--certificate", certificates.node, "--authority", certificates.authority)
    absent = f"127.0.0.1:{free_base_port()}"
    user = f"mongodb://router:granite@{absent}/"
    for half in ((absent,), (absent, *files), (user,)):
        assert "say that you mean it with --open" in cairn(*route, *half, check=False)
    assert "the router ended" in cairn(*route, user, *files, check=False)
    assert "the router ended" in cairn(*route, absent, "--open", check=False)
    assert "the router ended" in cairn(*route, absent, check=False, CAIRN_SECURITY_OPEN="true")


def test_E16_a_router_refuses_what_is_revoked(plain, certificates, tmp_path):
    port, bob = free_base_port(), certificates.make("client", "bob")
    shutil.copy(bob, tmp_path / "revoked.pem")
    files = ["--certificate", certificates.node, "--authority", certificates.authority]
    words = [CAIRN, "route", "--cluster", plain.uri, "--listen", f"127.0.0.1:{port}", *files]
    with subprocess.Popen([*words, "--revoked", tmp_path / "revoked.pem"]) as router:
        try:
            within(30, lambda: is_answered(port, certificates.context(certificates.ada), HELLO))
            assert not is_answered(port, certificates.context(bob), HELLO)
        finally:
            router.terminate()


def test_E15_a_file_for_tls_that_nothing_uses_is_an_error(tmp_path, certificates):
    key = tmp_path / "peers.key"
    key.touch(0o600)
    key.write_text(cairn("key", "generate"))
    for others in ({}, {"KEY_FILE": key}):
        assert "security.certificate): it is not used" in refusal(tmp_path, **certificates.settings("off", **others))
    assert "it is not used" in refusal(tmp_path, CAIRN_SECURITY_KEY_FILE=str(key), CAIRN_SECURITY_PEERS="off")
    assert "it is not used" not in refusal(tmp_path, **certificates.settings("off", PEERS="require"))


@pytest.mark.parametrize(
    "name, value, words",
    [
        ("USERS", "ada", "'ada' is not NAME@DATABASE"),
        ("USERS", "ada@admin,bob@", "'bob@' is not NAME@DATABASE"),
        ("USERS", "ada@hill.example", "is not NAME@DATABASE"),
        ("USERS", "ada@hill.example@admin,CN=ada@$external", "the node ended"),
        ("NAMESPACES", "shop.*", "is no database and no collection"),
    ],
)
def test_E22_a_filter_of_the_audit_log_that_matches_nothing_is_refused(tmp_path, name, value, words):
    assert words in refusal(tmp_path, CAIRN_AUDIT_PATH=str(tmp_path / "audit"), **{f"CAIRN_AUDIT_{name}": value})


def test_E22_a_filter_without_an_audit_log_is_refused(tmp_path):
    assert "audit.path" in refusal(tmp_path, CAIRN_AUDIT_USERS="ada@admin")


def status(cluster, method, path, **headers):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", cluster.base + 1000, timeout=20)) as connection:
        connection.request(method, path, headers=headers)
        return connection.getresponse().status


def test_fail_points_are_off_unless_asked_for(plain):
    assert code(lambda: plain.node(1).admin.command("configureFailPoint", "failCommand", mode="off")) == 59


def test_a_partition_needs_the_secret_of_the_folder(plain):
    for path in ("/test/partition?outgoing=2", "/test/heal"):
        assert status(plain, "POST", path) == status(plain, "POST", path, Authorization="Bearer " + "0" * 64) == 403
    secret = pathlib.Path(plain.directory, "partition-secret")
    assert secret.stat().st_mode & 0o077 == 0
    shown = {"Authorization": f"Bearer {secret.read_text()}"}
    assert status(plain, "POST", "/test/heal", **shown) == 200
    assert status(plain, "POST", "/test/heal", **shown, Origin="http://other.example") == 403
    plain.run("heal")


def test_the_http_port_answers_no_page_of_another_site(plain):
    port = plain.base + 1000
    for path in ("/", "/metrics"):
        for host in (f"127.0.0.1:{port}", f"LOCALHOST:{port}", f"[::1]:{port}"):
            assert status(plain, "GET", path, Host=host) == 200
            assert status(plain, "GET", path, Host=host, Origin=f"http://{host}") == 200
        for host in (f"other.example:{port}", "127.0.0.1.other.example"):
            assert status(plain, "GET", path, Host=host) == 403
        for origin in ("http://other.example", "null", "http://127.0.0.1:1"):
            assert status(plain, "GET", path, Origin=origin) == 403
    assert status(plain, "GET", "/healthz", Host="balancer.example") == 200


def logged_with(canary, cluster):
    hill = cluster.node(1).hill
    hill.command("profile", 2, slowms=0)
    hill.stones.insert_one({"_id": canary})
    assert code(lambda: hill.stones.insert_one({"_id": canary})) == 11000
    hill.stones.find_one({"_id": canary}, comment=canary)
    hill.stones.update_one({"_id": canary}, {"$set": {"long": canary * 4000}})
    assert code(lambda: hill.stones.aggregate([{"$project": {"a": {"$toInt": "$_id"}}}])) == 241
    hill.command("profile", 0, slowms=100)
    assert canary in str(list(hill.system.profile.find()))
    log = str(cluster.node(1).admin.command("getLog", "global")["log"]) + cluster.run("logs", 1)
    assert "slow operation" in log and "hill.stones" in log
    return log


def test_E21_the_log_has_values_only_where_they_are_asked_for(plain):
    assert "canary-5d41" not in logged_with("canary-5d41", plain)
    with running(Cluster(1, {"CAIRN_LOG_REDACT": "false"})) as asked:
        assert "canary-5d41" in logged_with("canary-5d41", asked)


@pytest.mark.skipif(not shutil.which("prlimit"), reason="needs prlimit, of util-linux")
def test_clients_leave_a_node_the_descriptors_that_it_needs(tmp_path):
    port, log, limit = free_base_port(), tmp_path / "log", 256
    words = ["prlimit", f"--nofile={limit}:{limit}", CAIRN, "serve", "--data", tmp_path / "data", "--port", str(port)]
    environment = os.environ | {"CAIRN_STORAGE_MEMTABLE_BYTES": "65536"}
    with contextlib.ExitStack() as stack:
        node = stack.enter_context(subprocess.Popen(words, env=environment, stderr=stack.enter_context(log.open("w"))))
        stack.callback(node.kill)
        cairn("status", "--wait", 60, f"127.0.0.1:{port}")
        stones = stack.enter_context(MongoClient("127.0.0.1", port, timeoutMS=30_000)).hill.stones
        stones.insert_one({})
        for crowded in (port, port + 1000):
            for _ in range(limit):
                with contextlib.suppress(ConnectionError, socket.timeout):
                    stack.enter_context(connect(crowded))
        within(20, lambda: "the node needs its last file descriptors" in log.read_text())
        time.sleep(0.3)
        assert len(os.listdir(f"/proc/{node.pid}/fd")) < limit * 7 // 8
        # Each of these fills a memtable, whose table is a new file.
        for _ in range(20):
            stones.insert_one({"a": os.urandom(70_000)})
        assert stones.count_documents({}) == 21
