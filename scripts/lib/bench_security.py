"""What users and TLS cost, in alternation with a cluster that has neither (see scripts/bench)."""

import argparse
import base64
import contextlib
import hashlib
import hmac
import json
import os
import pathlib
import re
import shutil
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from typing import Any

import bson
from ports import free_base_port
from report import geomean, machine, print_json, print_table

ROOT = pathlib.Path(__file__).resolve().parents[2]
CAIRN = os.environ.get("CAIRN_BINARY", "cairn")
PASSWORD = "of-this-benchmark"
CONNECTIONS = 64
# Requests that are sent without waiting for their answers, so that the node's own time is what counts.
PIPELINED = 2000


def run(*words: object, **environment: str) -> str:
    command = [str(word) for word in words]
    return subprocess.check_output(command, env=os.environ | environment, text=True)


@contextlib.contextmanager
def cluster(folder: pathlib.Path, *words: str, **settings: str) -> Iterator[str]:
    """The connection string of a cluster that scripts/cluster runs."""
    settings |= {"CAIRN_DIR": str(folder), "CAIRN_BASE_PORT": str(free_base_port())}
    try:
        said = run(ROOT / "scripts/cluster", "up", *words, **settings)
        yield re.findall(r"Cairn is up.*(mongodb://\S+)", said)[0]
    finally:
        run(ROOT / "scripts/cluster", "wipe", **settings)


def throughput(address: str, workload: str, seconds: float) -> float:
    """Documents a second, over connections like a driver's."""
    options = ["--connections", CONNECTIONS, "--seconds", seconds, "--via-router"]
    said = run(CAIRN, "bench", workload, "--address", address, "--json", *options)
    (row,) = json.loads(said.splitlines()[-1])["rows"]
    if row["errors"]:
        sys.exit(f"{row['errors']} errors in {workload}")
    return float(row["ours"])


class Connection:
    """Commands without a driver, whose own time would hide the node's."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.answers = self.socket.makefile("rb", buffering=1 << 20)

    def ask(self, command: dict[str, Any], times: int = 1) -> dict[str, Any]:
        body = bson.encode({**command, "$db": command.get("$db", "admin")})
        message = struct.pack("<iiiiIB", 21 + len(body), 1, 0, 2013, 0, 0) + body
        if times == 1:
            self.socket.sendall(message)
        else:
            threading.Thread(target=self.socket.sendall, args=[message * times]).start()
        for _ in range(times):
            answer = self.answers.read(struct.unpack("<i", self.answers.read(4))[0] - 4)
        reply: dict[str, Any] = bson.decode(answer[17:])
        if not reply["ok"]:
            sys.exit(f"{command}: {reply}")
        return reply

    def log_in(self, salted: dict[bytes, bytes]) -> None:
        """SCRAM-SHA-256. As drivers do, it keeps in `salted` what it has derived from the password."""
        bare = b"n=bench,r=" + base64.b64encode(os.urandom(18))
        start = {"saslStart": 1, "mechanism": "SCRAM-SHA-256", "payload": b"n,," + bare}
        challenge = self.ask(start)["payload"]
        nonce, salt, count = (part[2:] for part in challenge.split(b","))
        if salt not in salted:
            arguments = PASSWORD.encode(), base64.b64decode(salt), int(count)
            salted[salt] = hashlib.pbkdf2_hmac("sha256", *arguments)
        key = hmac.digest(salted[salt], b"Client Key", "sha256")
        unproved = b"c=biws,r=" + nonce
        transcript = b",".join([bare, challenge, unproved])
        signature = hmac.digest(hashlib.sha256(key).digest(), transcript, "sha256")
        proof = base64.b64encode(bytes(a ^ b for a, b in zip(key, signature)))
        last = unproved + b",p=" + proof
        self.ask({"saslContinue": 1, "conversationId": 1, "payload": last})

    def close(self) -> None:
        self.answers.close()
        self.socket.close()


def logins_and_checks(address: str, seconds: float) -> tuple[float, float]:
    """Logins a second at one node, and the microseconds by which a user's read takes longer than a stranger's."""
    port = int(re.findall(r":(\d+)", address)[0])
    stranger, user = Connection(port), Connection(port)
    roles = [{"role": "readWrite", "db": "shop"}]
    stranger.ask({"createUser": "bench", "pwd": PASSWORD, "roles": roles})
    salted: dict[bytes, bytes] = {}
    user.log_in(salted)
    count, end = 0, time.monotonic() + seconds
    while time.monotonic() < end:
        with contextlib.closing(Connection(port)) as connection:
            connection.log_in(salted)
        count += 1

    # It is answered by the node that is asked, so no other process has a part in the time.
    command = {"find": "system.profile", "filter": {"_id": 1}, "$db": "shop"}
    profile = {"db": "shop", "collection": "system.profile"}
    privileges = [{"resource": profile, "actions": ["find"]}]
    stranger.ask({"createRole": "looker", "privileges": privileges, "roles": []})
    stranger.ask({"grantRolesToUser": "bench", "roles": ["looker"]})

    def microseconds(connection: Connection) -> float:
        began = time.perf_counter()
        connection.ask(command, PIPELINED)
        return (time.perf_counter() - began) * 1e6 / PIPELINED

    longer = [microseconds(user) - microseconds(stranger) for _ in range(101)]
    return count / seconds, statistics.median(longer)


def measure(folder: pathlib.Path, rounds: int, seconds: float) -> list[dict[str, Any]]:
    run(CAIRN, "cert", "ca", "--dir", folder)
    run(CAIRN, "cert", "node", "127.0.0.1", "--dir", folder)
    between_peers = {
        "CAIRN_SECURITY_PEERS": "require",
        "CAIRN_SECURITY_AUTHORITY": str(folder / "ca.pem"),
        "CAIRN_SECURITY_CERTIFICATE": str(folder / "node-127.0.0.1.pem"),
    }
    rows: list[dict[str, Any]] = []

    def add(name: str, ours: float, bound: float, unit: str, ratio: float) -> None:
        figures = {"ours": round(ours, 2), "bound": bound, "ratio": round(ratio, 3)}
        rows.append({"row": name, "unit": unit, **figures})

    with (
        cluster(folder / "open", CAIRN_SECURITY_USERS="allow") as plain,
        cluster(folder / "closed", "--secure") as closed,
        cluster(folder / "peers", **between_peers) as peers,
    ):
        for name, address, workload, bound in [
            ("reads with TLS and a user", closed, "read", 75),
            ("writes with TLS and a user", closed, "update", 75),
            ("writes with TLS between nodes", peers, "update", 90),
        ]:
            shares = []
            for number in range(rounds):
                order = (address, plain) if number % 2 else (plain, address)
                rates = {each: throughput(each, workload, seconds) for each in order}
                shares.append(100 * rates[address] / rates[plain])
            share = statistics.median(shares)
            spread = f"{min(shares):.0f} to {max(shares):.0f}"
            add(f"{name} ({spread})", share, bound, "% of without", share / bound)
        logins, check = logins_and_checks(plain, 2 * seconds)
    add("logins, one after the other", logins, 300, "a second", logins / 300)
    add("the check of a user's command", check, 1, "us", 1 / max(check, 0.01))
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench security")
    parser.add_argument("root", help=argparse.SUPPRESS)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--rounds", type=int)
    given = parser.parse_args()
    parent = pathlib.Path(os.environ.get("CAIRN_BENCH_DIR", ROOT / ".cairn-bench"))
    parent.mkdir(parents=True, exist_ok=True)
    folder = pathlib.Path(tempfile.mkdtemp(dir=parent)).resolve()
    try:
        rounds = given.rounds or (7 if given.quick else 15)
        rows = measure(folder, rounds, 1 if given.quick else 3)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    print(f"{machine()}; three nodes, {CONNECTIONS} connections, {rounds} rounds\n")
    columns = ["row", "unit", "ours", "bound", "ratio"]
    print_table([columns] + [[str(row[name]) for name in columns] for row in rows], 2)
    print_json("security", rows, geomean(row["ratio"] for row in rows))


if __name__ == "__main__":
    main()
