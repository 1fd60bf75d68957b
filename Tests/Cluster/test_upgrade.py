"""A cluster of the previous release is upgraded node by node under load, and no client notices.

CAIRN_PREVIOUS_BINARY names that release's executable; `scripts/test upgrade` builds it."""

import collections
import contextlib
import os
import random
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from closed import running
from conftest import Cluster, raw_command
from timing import in_time

PREVIOUS = os.environ.get("CAIRN_PREVIOUS_BINARY")
PREVIOUS_LEVEL = 6
NODES = (1, 2, 3)
ACCOUNTS, OPENING_BALANCE = 30, 100
# More than one piece of a log entry.
LARGE_BYTES = 2 << 20


class Load:
    """Clients that each repeat one kind of request. An error that the driver does not retry by itself ends the test."""

    def __init__(self, client):
        self.db, self.done, self.is_over = client.upgrade, collections.Counter(), threading.Event()
        self.db.create_collection("ledger", placement="spread").create_index("n")
        self.db.create_collection("names", placement="single").create_index("name", unique=True)
        self.db.create_collection("accounts", placement="spread").insert_many(
            {"_id": n, "balance": OPENING_BALANCE} for n in range(ACCOUNTS))
        self.db.counters.insert_one({"_id": 1, "n": 0})
        self.stream = self.db.ledger.watch(max_await_time_ms=200)
        self.watched, self.clients = [], {}

    def insert(self, n):
        self.db.ledger.insert_one({"_id": n, "n": n})

    def insert_batch(self, n):
        self.db.names.insert_many([{"name": f"{n}/{part}"} for part in range(50)])

    def replace_large(self, n):
        document = {"_id": 1, "bytes": random.Random(n).randbytes(LARGE_BYTES)}
        self.db.large.replace_one({"_id": 1}, document, upsert=True)
        assert self.db.large.find_one(1) == document
        time.sleep(0.5)

    def increment(self, n):
        assert self.db.counters.find_one_and_update({"_id": 1}, {"$inc": {"n": 1}})["n"] == n

    def transfer(self, n):
        def move(session):
            for account, amount in zip(random.Random(n).sample(range(ACCOUNTS), 2), (-1, 1), strict=True):
                self.db.accounts.update_one({"_id": account}, {"$inc": {"balance": amount}}, session=session)
            balances = [account["balance"] for account in self.db.accounts.find(session=session)]
            assert sum(balances) == ACCOUNTS * OPENING_BALANCE

        with self.db.client.start_session() as session:
            session.with_transaction(move)

    def watch(self, _):
        if event := self.stream.try_next():
            self.watched.append(event["documentKey"]["_id"])

    def repeat(self, request):
        name = request.__name__
        while not self.is_over.is_set():
            request(self.done[name])
            self.done[name] += 1
            time.sleep(0.01)

    @contextlib.contextmanager
    def at_work(self):
        requests = (self.insert, self.insert_batch, self.replace_large, self.increment, self.transfer, self.watch)
        with ThreadPoolExecutor(len(requests)) as pool:
            self.clients = {request.__name__: pool.submit(self.repeat, request) for request in requests}
            try:
                yield
            finally:
                self.is_over.set()
        for client in self.clients.values():
            client.result()

    def wait_for_progress(self):
        goals = {name: self.done[name] + 5 for name in self.clients}

        def has_progressed():
            for client in self.clients.values():
                if client.done():
                    client.result()
            return all(self.done[name] >= goal for name, goal in goals.items())

        wait_until(has_progressed, "every client goes on")

    def check_stream(self):
        def has_all_events():
            self.watch(None)
            return len(self.watched) >= self.done["insert"]

        wait_until(has_all_events, "the stream has every insert", pause=0)
        assert self.watched == list(range(self.done["insert"]))
        self.stream.close()

    def check_documents(self, db):
        inserted = list(range(self.done["insert"]))
        assert [document["_id"] for document in db.ledger.find().sort("n").hint("n_1")] == inserted
        assert db.names.count_documents({}) == 50 * self.done["insert_batch"]
        assert db.large.find_one(1)["bytes"] == random.Random(self.done["replace_large"] - 1).randbytes(LARGE_BYTES)
        assert db.counters.find_one(1)["n"] == self.done["increment"]
        balances = [OPENING_BALANCE] * ACCOUNTS
        for n in range(self.done["transfer"]):
            payer, payee = random.Random(n).sample(range(ACCOUNTS), 2)
            balances[payer] -= 1
            balances[payee] += 1
        assert [account["balance"] for account in db.accounts.find().sort("_id")] == balances
        assert all(db.command("validate", name)["valid"] for name in ("ledger", "names"))


def wait_until(condition, what, pause=0.1):
    deadline = time.monotonic() + 60
    while not condition():
        in_time(time.monotonic() < deadline, f"not within a minute: {what}")
        time.sleep(pause)


def levels(cluster):
    return {raw_command(address, {"cairnStatus": 1, "$db": "admin"})["level"] for address in cluster.addresses}


def restart(cluster, node, load):
    """As the page Nodes says it. Then the node leads again, so that the others follow it under load."""
    cluster.run("stop", node)
    load.wait_for_progress()
    cluster.run("start", node)
    status = [cluster.environment["CAIRN_BINARY"], "status", "--wait", "60", cluster.addresses[node - 1]]
    subprocess.run(status, check=True, timeout=120)
    wait_until(lambda: node in cluster.leaders().values(), f"node {node} leads a group")
    load.wait_for_progress()


@pytest.mark.skipif(not PREVIOUS, reason="scripts/test upgrade builds the previous release")
@pytest.mark.largest_documents
def test_A52_a_cluster_of_the_previous_release_is_upgraded_node_by_node_under_load():
    cluster = Cluster(environment={"CAIRN_TEST_COMMANDS": "0"})
    present, cluster.environment["CAIRN_BINARY"] = cluster.environment["CAIRN_BINARY"], PREVIOUS
    with running(cluster):
        wait_until(lambda: levels(cluster) == {PREVIOUS_LEVEL}, "the previous release is at its level")
        load = Load(cluster.client())
        with load.at_work():
            load.wait_for_progress()
            cluster.environment["CAIRN_BINARY"] = present
            for node in NODES:
                assert levels(cluster) == {PREVIOUS_LEVEL}
                restart(cluster, node, load)
            wait_until(lambda: min(levels(cluster)) > PREVIOUS_LEVEL, "the level rises")
            load.wait_for_progress()
        load.check_stream()
        # Without each node in turn, so that others lead and answer from what they have stored.
        for node in NODES:
            cluster.run("kill", node)
            others = [other for other in NODES if other != node]
            cluster.wait_for_leaders(among=others)
            load.check_documents(cluster.node(others[0]).upgrade)
            cluster.run("start", node)
            cluster.wait_until_ready()
