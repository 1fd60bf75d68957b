"""Collections begin whole in one group, and are spread over all of them once they are large."""

import re
import threading
import urllib.request

import pytest
from pymongo.errors import OperationFailure

from conftest import Cluster
from test_disks import wait
from test_indexes import code

MIB = 1 << 20


@pytest.fixture(scope="module")
def growing():
    """A cluster in which a few thousand documents are many."""
    cluster = Cluster(environment={"CAIRN_CLUSTER_SPREAD_AT_BYTES": str(MIB), "CAIRN_STORAGE_MEMTABLE_BYTES": str(MIB)})
    try:
        yield cluster.up()
    finally:
        cluster.remove()


def is_spread(client, name):
    return client.config.collections.find_one({"_id": name})["unsplittable"] is False


def test_a_collection_that_grows_is_spread_while_clients_use_it(growing):
    client = growing.client()
    stones = client.growth.stones
    stones.create_index("weight")
    text = "granite and slate " * 20

    def documents(start):
        # Text that does not compress to nothing.
        return [{"_id": n, "weight": n % 100, "text": f"{text}{n * 7919 ** 5 % 10 ** 40:040d}" * 2, "changes": 0} for n in range(start, start + 500)]

    stones.insert_many(documents(0))
    assert not is_spread(client, "growth.stones")
    cursor = stones.find({}, batch_size=100)
    seen = [next(cursor)["_id"]]

    stop, count, rounds, failures = threading.Event(), [500], [0], []

    def write():
        try:
            while not stop.is_set():
                stones.insert_many(documents(count[0]))
                count[0] += 500
                rounds[0] += 1
                # All that are there, also those that are on their way to another group.
                assert stones.update_many({}, {"$inc": {"changes": 1}}).modified_count == count[0]
                stop.wait(0.5)
        except Exception as error:
            failures.append(error)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        wait("the collection is spread", lambda: failures or is_spread(client, "growth.stones"), seconds=240)
    finally:
        stop.set()
        writer.join()
    assert not failures, failures
    # What was open before goes on.
    seen += [document["_id"] for document in cursor]
    assert sorted(seen) == list(range(500))
    # The original stays for that, and its room is shown.
    pages = [urllib.request.urlopen(f"http://127.0.0.1:{growing.base + 1000 + n}/metrics").read() for n in range(3)]
    assert sum(int(re.search(rb"\ncairn_storage_replaced_bytes (\d+)", page)[1]) for page in pages) > 0
    assert stones.count_documents({}) == count[0]
    # Each round changes those that it finds.
    assert rounds[0] > 0
    assert stones.count_documents({"changes": rounds[0]}) == 1000
    assert client.growth.command("validate", "stones")["valid"]
    assert [index["name"] for index in stones.list_indexes()] == ["_id_", "weight_1"]


def test_a_collection_is_sharded_when_a_client_asks_for_it(growing):
    client = growing.client()
    small = client.growth.small
    small.insert_many([{"_id": n} for n in range(1000)])
    assert not is_spread(client, "growth.small")
    assert client.admin.command("enableSharding", "growth")["ok"] == 1
    reply = client.admin.command("shardCollection", "growth.small", key={"_id": "hashed"})
    assert reply["collectionsharded"] == "growth.small"
    assert is_spread(client, "growth.small")
    assert [d["_id"] for d in small.find().sort("_id")] == list(range(1000))
    assert code(client.admin.command, "shardCollection", "growth.small", key={"weight": 1}) == 115
    client.growth.unique.create_index("mail", unique=True)
    with pytest.raises(OperationFailure, match="unique index"):
        client.admin.command("shardCollection", "growth.unique", key={"_id": "hashed"})


def test_what_asked_for_one_group_stays_there(growing):
    client = growing.client()
    client.growth.create_collection("held", placement="single")
    client.growth.create_collection("wide", placement="spread")
    assert not is_spread(client, "growth.held") and is_spread(client, "growth.wide")
