"""Master keys that are wrong or change, and what somebody reads who has a node's disk or taps its wires."""

import concurrent.futures
import contextlib
import ctypes
import os
import pathlib
import resource
import secrets
import shutil
import socket
import subprocess
import threading

import pytest
from closed import PASSWORD, running
from conftest import AS_INSTALLED, Cluster
from test_faults import Load
from test_tls import Certificates, cairn

pytestmark = pytest.mark.sharded

# Of the kernel; Python 3.11 has no names for them.
CLONE_NEWNET, ETH_P_IP, SO_RCVBUFFORCE = 0x40000000, 0x0800, 33


def new_key(path):
    path.touch(0o600)
    path.write_text(cairn("key", "generate"))
    return str(path)


def contents(folder):
    return {
        file: file.read_bytes()
        for file in pathlib.Path(folder).rglob("*")
        if file.is_file()
    }


def test_E19_a_node_without_its_master_key_says_why_and_touches_nothing(tmp_path):
    key, short, public = (
        new_key(tmp_path / "master.key"),
        tmp_path / "short.key",
        tmp_path / "public.key",
    )
    digits = pathlib.Path(key).read_text().strip()
    short.write_text(digits[:50])
    public.write_text(digits)
    public.chmod(0o644)
    with running(Cluster(1, {"CAIRN_ENCRYPTION_KEY_FILE": key})) as cluster:
        cluster.client().hill.stones.insert_one({})
        cluster.run("down")
        usual, data = (
            cluster.environment,
            pathlib.Path(cluster.directory, "node-1/data"),
        )
        del usual["CAIRN_ENCRYPTION_KEY_FILE"]
        before, wrong = contents(data), new_key(tmp_path / "wrong.key")
        for settings, cause in [
            ({}, "no master key was given"),
            ({"ENCRYPTION_KEY_FILE": tmp_path / "missing.key"}, "missing.key"),
            (
                {"ENCRYPTION_KEY_FILE": wrong},
                "give the master key that the folder was made with",
            ),
            (
                {"ENCRYPTION_KEY_FILE": wrong, "ENCRYPTION_PREVIOUS_KEY_FILE": wrong},
                "the folder was made with",
            ),
            ({"ENCRYPTION_PREVIOUS_KEY_FILE": key}, "encryption cannot be turned off"),
            ({"ENCRYPTION_KEY_FILE": short}, "not 50 bytes"),
            ({"ENCRYPTION_KEY_COMMAND": f"cat {key}; exit 3"}, "ended with 3"),
            ({"ENCRYPTION_KEY_FILE": public, "SECURITY_USERS": "require"}, "chmod 600"),
        ]:
            cluster.environment = usual | {
                f"CAIRN_{name}": str(value) for name, value in settings.items()
            }
            (data.parent / "log").unlink()
            said = cluster.run("start", 1, check=False)
            assert "ended at once" in said and cause in said and digits[:50] not in said
            assert contents(data) == before
        cluster.environment = usual | {"CAIRN_ENCRYPTION_KEY_FILE": str(public)}
        cluster.run("up")
        assert "chmod 600" in (data.parent / "log").read_text()
        assert cluster.client().hill.stones.count_documents({}) == 1


def test_E20_all_keys_change_under_load_and_the_old_ones_open_nothing(tmp_path):
    old, new = new_key(tmp_path / "old.key"), new_key(tmp_path / "new.key")
    with running(Cluster(3, {"CAIRN_ENCRYPTION_KEY_FILE": old})) as cluster:
        data = pathlib.Path(cluster.directory, "node-3/data")
        stolen = (data / "keyring").read_bytes()
        with Load(cluster, "keys", writers=2) as load:
            load.wait(200)
            cluster.environment |= {
                "CAIRN_ENCRYPTION_KEY_FILE": new,
                "CAIRN_ENCRYPTION_PREVIOUS_KEY_FILE": old,
            }
            for node in (1, 2, 3):
                cluster.run("kill", node)
                load.wait(50)
                if node == 3:
                    said = cairn(
                        "key", "rotate", "--rewrite", cluster.addresses[0], check=False
                    )
                    assert said.count("rotated and rewritten") == 2
                cluster.run("up")
            cairn("key", "rotate", "--rewrite", cluster.addresses[0])
            load.wait(50)
        cluster.run("down")
        assert "master key" in cairn("inspect", data, "--key-file", old, check=False)
        copy = shutil.copytree(data, tmp_path / "copy")
        (copy / "keyring").write_bytes(stolen)
        rows = [
            row.split() for row in cairn("key", "list", "--data", copy).splitlines()[1:]
        ]
        assert {row[2] for row in rows if row[3] != "0"} == {"MISSING"}

        os.remove(old)
        cluster.run("up")
        load.check(*map(cluster.node, (1, 2, 3)))


def in_a_network_of_its_own(work):
    """Runs it on a thread in a new network namespace, which the threads and processes that it starts inherit."""

    def inside():
        if ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
            pytest.skip("a network namespace needs root")
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        return work()

    with concurrent.futures.ThreadPoolExecutor(1) as thread:
        return thread.submit(inside).result()


@contextlib.contextmanager
def packets():
    """All that goes over the loopback device meanwhile."""
    heard, is_over = bytearray(), threading.Event()
    with socket.socket(
        socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_IP)
    ) as tap:
        tap.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 64 << 20)
        tap.settimeout(0.1)

        def listen():
            while not is_over.is_set():
                with contextlib.suppress(TimeoutError):
                    heard.extend(tap.recv(1 << 17))

        thread = threading.Thread(target=listen)
        thread.start()
        try:
            yield heard
        finally:
            is_over.set()
            thread.join()


@pytest.mark.long
@pytest.mark.parametrize("protection", ["none", "certificates", "shared key"])
def test_E21_no_disk_and_no_wire_shows_a_canary(tmp_path, protection):
    """Without protection they all do, so the search can find them."""
    canaries = {
        name: secrets.token_hex(12) for name in ("value", "field", "index key", "user")
    }
    settings, options = {"CAIRN_RAFT_LOG_ENTRIES": "16"}, {}
    key = new_key(tmp_path / "master.key")
    if protection != "none":
        certificates = Certificates(tmp_path / "certs")
        settings |= {"CAIRN_ENCRYPTION_KEY_FILE": key, **certificates.settings()}
        options = {"tlsCAFile": certificates.authority}
    if protection == "shared key":
        settings["CAIRN_SECURITY_KEY_FILE"] = new_key(tmp_path / "peers.key")

    def work():
        with (
            packets() as heard,
            running(Cluster(3, {**settings, **AS_INSTALLED})) as cluster,
        ):
            # It gets what it misses as a snapshot, which has data keys in it.
            cluster.run("kill", 3)
            client = cluster.client(**options)
            client.admin.command("createUser", canaries["user"], pwd=PASSWORD, roles=[])
            stones = client.hill.stones
            stones.create_index("key")
            for number in range(200):
                stones.insert_one(
                    {
                        canaries["field"]: canaries["value"],
                        "key": f"{canaries['index key']}{number}",
                    }
                )
            cluster.run("up")
            pid = int(pathlib.Path(cluster.directory, "node-1/pid").read_text())
            assert (
                protection == "none"
                or resource.prlimit(pid, resource.RLIMIT_CORE)[0] <= 1
            )
            cluster.close_clients()
            for node in (1, 2, 3):
                cluster.run("kill", node)
            # Without the logs: a command that was slow stands there with the user's name.
            folders = pathlib.Path(cluster.directory).glob("node-*/data")
            stored = [part for data in folders for part in contents(data).values()]
            return bytes(heard), b"".join(stored)

    wire, disk = in_a_network_of_its_own(work)
    for place in (wire, disk):
        found = {name for name, canary in canaries.items() if canary.encode() in place}
        assert found == (set(canaries) if protection == "none" else set())
        digits = pathlib.Path(key).read_text().strip()
        assert digits.encode() not in place and bytes.fromhex(digits) not in place
    assert PASSWORD.encode() not in disk and (PASSWORD.encode() in wire) == (
        protection == "none"
    )
