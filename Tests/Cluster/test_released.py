"""What was stored with an earlier build is there, whole, with this one; see the page Formats of CairnStorage."""

import json
import os
import pathlib
import signal
import subprocess
import sys
import tarfile
import time

import pytest
from conftest import AS_INSTALLED, ROOT, Cluster, free_base_port
from pymongo import MongoClient

sys.path.insert(0, str(ROOT / "Tests/Released"))

from content import DATABASE, differences
from later import KEEPS_CHANGES

RELEASED = sorted(path.parent for path in (ROOT / "Tests/Released").glob("*/expected.json"))
# How a node alone was set up, as Tests/Released/make says.
KINDS = {"single": {}, "logged": {"CAIRN_STORAGE_TABLET_WAL": "true"}, "encrypted": {"CAIRN_ENCRYPTION_KEY": f"{7:064}"}}
TABLES = ("plain", "spread", "single", "capped", "caseless", "clustered")
# Not every release has left a folder of each kind.
ALONE = [pytest.param(released, kind, id=f"{kind}-{released.name}")
         for kind in KINDS for released in RELEASED if (released / f"{kind}.tar.xz").exists()]


def unpack(released, name, folder):
    with tarfile.open(released / f"{name}.tar.xz") as archive:
        archive.extractall(folder, filter="data")


def is_as_it_was(client, released):
    assert differences(client[DATABASE], json.loads((released / "expected.json").read_text())) == []


def write(client):
    """Adds to every kind of collection, and changes, finds and deletes by way of their indexes."""
    db = client[DATABASE]
    for name in TABLES:
        db[name].insert_one({"_id": f"new in {name}", "n": -5, "int": -5, "name": "new", "text": f"new in {name}"})
    assert db.plain.update_one({"int": 17}, {"$set": {"changed": True}, "$inc": {"int": 100_000}}).modified_count == 1
    assert db.spread.delete_many({"n": {"$gte": 590}}).deleted_count == 10
    db.single.create_index([("pad", 1), ("n", 1)], name="made later")
    db.made_later.insert_many([{"_id": n} for n in range(100)])


def is_written(client):
    db = client[DATABASE]
    for name in TABLES:
        assert db[name].find_one({"_id": f"new in {name}"})["n"] == -5
        assert db.command("validate", name)["valid"]
    assert db.plain.find_one({"int": 100_017}, hint="by int")["changed"] is True
    assert db.plain.count_documents({"int": 17}, hint="by int") == 0
    assert db.spread.count_documents({"n": {"$gte": 580}}) == 10
    assert db.single.count_documents({"n": {"$gte": 0}}, hint="made later") == 600
    assert db.made_later.count_documents({}) == 100


class Alone:
    """A node without any configuration."""

    def __init__(self, data, environment):
        self.data, self.port = data, free_base_port()
        self.environment = {"CAIRN_BINARY": str(ROOT / ".build/release/cairn"), **os.environ, **environment}
        self.process = None

    def __enter__(self):
        """Started, with a driver."""
        with open(f"{self.data}.log", "a") as log:
            self.process = subprocess.Popen(
                [self.environment["CAIRN_BINARY"], "serve", "--data", self.data, "--port", str(self.port)],
                env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.client = MongoClient(f"mongodb://127.0.0.1:{self.port}/", serverSelectionTimeoutMS=30000)
        return self.client

    def __exit__(self, *_):
        self.end(signal.SIGKILL)

    def end(self, how):
        if self.process:
            self.client.close()
            self.process.send_signal(how)
            status, self.process = self.process.wait(30), None
            assert status == (0 if how == signal.SIGTERM else -how), pathlib.Path(f"{self.data}.log").read_text()[-2000:]


@pytest.mark.parametrize(("released", "kind"), ALONE)
def test_a_node_alone_has_all_that_a_released_one_stored_and_takes_more(released, kind, tmp_path):
    unpack(released, kind, tmp_path / "data")
    node = Alone(str(tmp_path / "data"), KINDS[kind] | KEEPS_CHANGES)
    with node as client:
        is_as_it_was(client, released)
        # Now it is this build's tables that hold it.
        node.end(signal.SIGTERM)
    with node as client:
        is_as_it_was(client, released)
        write(client)
    with node as client:
        is_written(client)


@pytest.mark.parametrize("released", RELEASED, ids=lambda path: path.name)
def test_released_collections_keep_the_order_of_id_until_they_are_converted(released, tmp_path):
    unpack(released, "single", tmp_path / "data")
    with Alone(str(tmp_path / "data"), KEEPS_CHANGES) as client:
        db = client[DATABASE]
        for name in ("plain", "spread", "single", "caseless"):
            assert db.command("collStats", name)["order"] == "_id"
            # A write waits for unique indexes of former rules to be rebuilt.
            db[name].delete_one({"_id": "nothing"})
            assert db.command("cairnConvert", name)["converted"]
        is_as_it_was(client, released)
        before = [document["_id"] for document in db.spread.find(sort=[("_id", 1)])]
        db.spread.insert_many([{"_id": "z"}, {"_id": "a"}])
        assert [document["_id"] for document in db.spread.find()] == [*before, "z", "a"]


@pytest.mark.parametrize("released", RELEASED, ids=lambda path: path.name)
def test_a_cluster_whose_nodes_come_up_one_by_one_has_all_that_a_released_one_stored(released):
    cluster = Cluster(environment=AS_INSTALLED | KEEPS_CHANGES)
    try:
        unpack(released, "cluster", cluster.directory)
        cluster.run("start", 1)
        time.sleep(1.5)  # longer than an election timeout
        assert cluster.leaders(among=[1]) == {}
        cluster.run("start", 2)
        cluster.wait_for_leaders(among=[1, 2])
        is_as_it_was(cluster.node(1), released)
        write(cluster.node(2))
        cluster.run("start", 3)
        cluster.wait_for_leaders()
        for number in (1, 2, 3):
            is_written(cluster.node(number))
        # One after another is replaced, and what the third has is its own.
        for number in (1, 2):
            cluster.run("kill", number)
            cluster.wait_for_leaders(among=[other for other in (1, 2, 3) if other != number])
            is_written(cluster.node(3))
            cluster.run("start", number)
            cluster.wait_for_leaders()
    finally:
        cluster.remove()
