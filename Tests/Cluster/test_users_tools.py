"""The subcommands, the Swift client and the router on a cluster that requires users, and what its logs keep."""

import json
import os
import pathlib
import pty
import re
import signal
import subprocess
import time
import urllib.request

import pytest
from closed import PASSWORD, Closed, code, logs_in, running
from conftest import Cluster, free_base_port
from pymongo import MongoClient
from test_tls import Certificates, within
from timing import in_time


def cairn(cluster, *words):
    return subprocess.run(
        [cluster.environment["CAIRN_BINARY"], *map(str, words)],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=120,
        check=False,
    )


@pytest.fixture(scope="module")
def closed():
    with running(Closed()) as cluster:
        yield cluster


def test_a_person_adds_the_first_user_and_manages_the_others(tmp_path):
    cluster = Cluster(1, {"CAIRN_SECURITY_USERS": "require"})
    with running(cluster):
        address, file = cluster.addresses[0], tmp_path / "password"
        # As Notepad saves it.
        file.write_bytes(b"\xef\xbb\xbf" + "p@ss:w/\u00f6rd\r\n".encode())
        owner = f"mongodb://ada@{address}/?passwordFile={file}"
        add = ("user", "add", "--password-file", file)
        assert "requires a user" in cairn(cluster, "status", address).stdout
        assert cairn(cluster, *add, "ada", "--role", "root", address).returncode == 0
        assert (
            "requires a user"
            in cairn(cluster, *add, "eve", "--role", "root", address).stdout
        )
        assert logs_in(address, "ada", "p@ss:w/\u00f6rd")
        assert cairn(cluster, *add, "bob", "--role", "read@shop", owner).returncode == 0
        listed = cairn(cluster, "user", "list", owner).stdout
        assert listed == "ada@admin: root@admin\nbob@admin: read@shop\n"

        terminal, theirs = pty.openpty()
        words = ["user", "passwd", "bob", f"mongodb://ada@{address}/"]
        with subprocess.Popen(
            [cluster.environment["CAIRN_BINARY"], *words],
            stdin=theirs,
            stdout=theirs,
            stderr=theirs,
            start_new_session=True,
        ) as process:
            seen = b""
            for question, answer in [
                (b"password of ada", "p@ss:w/\u00f6rd"),
                (b"new password of bob", "basalt"),
                (b"again", "basalt"),
                (b"has a new password", ""),
            ]:
                while question not in seen:
                    seen += os.read(terminal, 4096)
                os.write(terminal, f"{answer}\n".encode())
        os.close(terminal)
        os.close(theirs)
        assert process.returncode == 0 and b"basalt" not in seen
        assert logs_in(address, "bob", "basalt")
        assert cairn(cluster, "user", "remove", "bob", owner).returncode == 0
        assert not logs_in(address, "bob", "basalt")


def test_subcommands_log_in_and_say_why_they_cannot(closed):
    owner = closed.address_for("owner")
    for words in [("status", "--wait", 30), ("leader", "move", 1, 2)]:
        assert (done := cairn(closed, *words, owner)).returncode == 0, done.stdout
    for address, reason in [
        (closed.address_for("owner", "wrong-one"), "Authentication failed"),
        (closed.address_for("owner", "wrong/one"), "%2F"),
        (closed.address_for(closed.user()), "not authorized"),
        (f"mongodb://owner@{closed.addresses[0]}/", "has no password"),
    ]:
        done = cairn(closed, "status", address)
        assert done.returncode == 1 and reason in done.stdout
        assert "wrong" not in done.stdout and PASSWORD not in done.stdout


@pytest.mark.parametrize("role", ["root", "__system"])
def test_the_swift_client_works_with_a_user_and_outlives_a_node(closed, role):
    address = closed.address_for(closed.user(f"{role}@admin"))
    words = [
        "bench",
        "insert",
        "--connections",
        "8",
        "--seconds",
        "6",
        "--json",
        "--address",
        address,
    ]
    with subprocess.Popen(
        [closed.environment["CAIRN_BINARY"], *words], stdout=subprocess.PIPE, text=True
    ) as bench:
        # Each connection has chosen a node for itself.
        time.sleep(3)
        closed.run("kill", 3)
        printed = bench.communicate(timeout=120)[0]
    closed.run("start", 3)
    closed.run("up")
    result = json.loads(printed.splitlines()[-1])["rows"][0]
    assert bench.returncode == 0 and result["errors"] == 0 and result["documents"] > 0


def test_E14_a_router_needs_the_role_of_the_system_and_lends_it_to_nobody(closed):
    listen = f"127.0.0.1:{free_base_port()}"
    words = ["route", "--listen", listen, "--cluster"]
    refused = cairn(closed, *words, closed.address_for("owner"))
    assert refused.returncode == 1 and "__system" in refused.stdout
    address = closed.address_for(closed.user("__system@admin"))
    router = subprocess.Popen([closed.environment["CAIRN_BINARY"], *words, address])
    try:
        name = closed.user("readWrite@shop", "clusterMonitor@admin")
        with MongoClient(listen, username=name, password=PASSWORD) as client:
            client.shop.stones.insert_one({})
            assert code(client.other.stones.find_one) == 13
            assert PASSWORD not in str(client.admin.command("getCmdLineOpts"))
        with MongoClient(listen) as stranger:
            assert code(stranger.shop.stones.find_one) == 13
    finally:
        router.terminate()
        router.wait(30)


def events(path):
    return [json.loads(line) for line in path.read_text().splitlines()]


def test_E22_the_audit_log_has_one_line_for_each_event_in_order(tmp_path):
    log = tmp_path / "audit.json"
    with running(Closed(nodes=1, CAIRN_AUDIT_PATH=str(log))) as cluster:
        shop, forged = cluster.owner.shop, 'eve"}\n{"kind": "login"\x1b'
        shop.create_collection("stones")
        shop.stones.create_index("weight")
        shop.stones.insert_one({})
        assert not logs_in(cluster.addresses[0], forged)
        assert code(cluster.node(1).shop.stones.find_one) == 13
        assert code(lambda: shop.command("dropUser", "nobody")) == 11
        written = events(log)
        assert [event["number"] for event in written] == list(range(1, 8))
        assert [
            (
                e["kind"],
                e["action"],
                e["user"] and e["user"]["user"],
                e["ns"],
                e["result"],
            )
            for e in written
        ] == [
            ("user", "createUser", None, "admin", 0),
            ("login", "login", "owner", "admin", 0),
            ("collection", "create", "owner", "shop.stones", 0),
            ("index", "createIndexes", "owner", "shop.stones", 0),
            ("login", "login", forged, "admin", 18),
            ("refusal", "find", None, "shop.stones", 13),
            ("user", "dropUser", "owner", "shop", 11),
        ]
        assert written[0]["details"] == {
            "name": "owner",
            "roles": ["root"],
            "setsPassword": True,
        }
        assert written[0]["client"].startswith("127.0.0.1:")
        assert log.stat().st_mode & 0o077 == 0

        log.rename(tmp_path / "audit.1.json")
        os.kill(int(re.search(r"pid=(\d+)", cluster.run("status"))[1]), signal.SIGHUP)
        deadline = time.monotonic() + 10
        while not log.exists():
            in_time(time.monotonic() < deadline, "the deadline has passed")
            time.sleep(0.02)
        shop.stones.drop()
        cluster.run("kill", 1)
        assert [(event["number"], event["action"]) for event in events(log)] == [
            (8, "drop")
        ]


def test_E22_collections_and_certificates_that_no_command_names(tmp_path):
    log, certificates = tmp_path / "audit.json", Certificates(tmp_path / "certs")
    settings = {"CAIRN_AUDIT_PATH": str(log), "CAIRN_AUDIT_KINDS": "collection,key"}
    with running(
        Closed(nodes=1, **settings, **certificates.settings("allow"))
    ) as cluster:
        for _ in range(2):
            cluster.owner.shop.stones.insert_one({})
        cluster.owner.shop.stones.aggregate([{"$out": "copy"}])
        certificates.make("node", "127.0.0.1")
        within(10, lambda: len(events(log)) == 3)
        assert [(event["action"], event["ns"]) for event in events(log)] == [
            ("insert", "shop.stones"),
            ("aggregate", "shop.copy"),
            ("newCertificates", "admin"),
        ]


def test_E22_filters_choose_the_events(tmp_path):
    log = tmp_path / "audit.json"
    filters = {
        "KINDS": "collection,index",
        "USERS": "owner@admin",
        "NAMESPACES": "shop",
    }
    environment = {f"CAIRN_AUDIT_{name}": value for name, value in filters.items()}
    with running(Closed(nodes=1, CAIRN_AUDIT_PATH=str(log), **environment)) as cluster:
        cluster.login(cluster.user("root@admin")).shop.create_collection("theirs")
        cluster.owner.shopping.create_collection("stones")
        cluster.owner.shop.create_collection("stones")
        cluster.owner.shop.command("dropAllUsersFromDatabase")
        assert [event["ns"] for event in events(log)] == ["shop.stones"]


def page(cluster, path):
    address = f"http://127.0.0.1:{cluster.base + 1000}{path}"
    with urllib.request.urlopen(address, timeout=20) as answer:
        return answer.read().decode()


def test_E22_a_full_disk_loses_events_and_says_so():
    with running(Closed(nodes=1, CAIRN_AUDIT_PATH="/dev/full")) as cluster:
        cluster.owner.shop.create_collection("stones")
        assert "cairn_audit_lost_events_total 3" in page(cluster, "/metrics")
        assert cluster.run("logs", 1).count("the audit log cannot be written") == 1


def test_E21_nothing_that_a_node_writes_or_shows_has_a_password(tmp_path):
    log, canary = tmp_path / "audit.json", "canary-5d41402a"
    settings = {"CAIRN_LOG_LEVEL": "trace", "CAIRN_LOG_REDACT": "true"}
    with running(Closed(nodes=1, CAIRN_AUDIT_PATH=str(log), **settings)) as cluster:
        admin, shop = cluster.owner.admin, cluster.owner.shop
        for database in (admin, shop):
            database.command("profile", 2, slowms=0)
        admin.command("updateUser", cluster.user(), pwd=PASSWORD + "2")
        assert not logs_in(cluster.addresses[0], "owner", PASSWORD + "3")
        shop.stones.insert_one({"_id": canary})
        assert code(lambda: shop.stones.insert_one({"_id": canary})) == 11000
        shop.stones.find_one({"_id": canary})
        with pytest.raises(Exception) as refusal:
            admin.command("createUser", "bad", pwd=PASSWORD + "\x07", roles=[])
        profiles = [list(database.system.profile.find()) for database in (admin, shop)]
        assert "updateUser" in str(profiles) and "###" in str(profiles)
        shown = [
            refusal.value,
            profiles,
            admin.command("getLog", "global"),
            log.read_text(),
        ]
        shown += [page(cluster, "/"), page(cluster, "/metrics"), cluster.run("logs", 1)]
        assert PASSWORD not in str(shown) and canary not in str(shown)
        cluster.run("down")
        for file in pathlib.Path(cluster.directory).rglob("*"):
            assert not file.is_file() or PASSWORD.encode() not in file.read_bytes(), (
                file
            )
