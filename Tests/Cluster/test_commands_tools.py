"""What MongoDB's shell, its tools and monitors send."""

import datetime
import re
import time

import pytest
from bson import Timestamp
from pymongo import DeleteOne, InsertOne
from pymongo.errors import OperationFailure, PyMongoError
from test_membership import wait_until
from timing import in_time

pytestmark = pytest.mark.sharded

EMPTY = Timestamp(0, 0)


@pytest.fixture
def on_node(db, shared_cluster):
    """The test's database through one node, for what each node counts by itself."""
    return shared_cluster.node(1)[db.name]


def test_a_mixed_bulk_write_may_bypass_validation(db):
    db.create_collection("c", validator={"a": 1})
    assert db.c.bulk_write([InsertOne({}), DeleteOne({})], bypass_document_validation=True).deleted_count == 1


@pytest.mark.parametrize("keeps", [True, False])
def test_every_write_obeys_bypass_empty_ts_replacement(db, keeps):
    option = {"bypassEmptyTsReplacement": keeps}
    db.command("insert", "c", documents=[{"t": EMPTY}], **option)
    db.command("update", "c", updates=[{"q": {"_id": 1}, "u": {"t": EMPTY}, "upsert": True}], **option)
    db.command("findAndModify", "c", query={"_id": 2}, update={"t": EMPTY}, upsert=True, **option)
    db.client.admin.command("bulkWrite", nsInfo=[{"ns": db.c.full_name}], **option, ops=[
        {"insert": 0, "document": {"t": EMPTY}},
        {"update": 0, "filter": {"_id": 3}, "updateMods": {"t": EMPTY}, "upsert": True}])
    assert [document["t"] == EMPTY for document in db.c.find()] == [keeps] * 5


def test_index_options_of_old_dumps_are_ignored_on_request(db):
    index = {"key": {"a": 1}, "name": "a", "w": 1, "safe": True, "storageEngine": {"wiredTiger": {}}}
    with pytest.raises(OperationFailure, match="'w' is not valid"):
        db.command("createIndexes", "c", indexes=[index])
    db.command("createIndexes", "c", indexes=[index], ignoreUnknownIndexOptions=True)
    assert set(db.c.index_information()["a"]) == {"v", "key", "storageEngine"}


def test_commands_have_their_second_spellings(db):
    admin = db.client.admin
    admin.command("enablesharding", db.name)
    admin.command("shardcollection", db.c.full_name, key={"_id": "hashed"})
    db.command("findandmodify", "c", update={"a": 1}, upsert=True)
    assert db.command("dbstats")["objects"] == db.command("collstats", "c")["count"] == 1
    assert db.command("deleteIndexes", "c", index="*")["nIndexesWas"] == 1
    assert db.name in str(admin.command("listdatabases", nameOnly=True))


def test_server_status_has_the_figures_that_monitors_read(on_node):
    before = on_node.command("serverStatus")
    on_node.c.insert_many([{"text": "x" * 10_000} for _ in range(5)])
    on_node.c.update_one({}, {"$set": {"a": 1}})
    on_node.c.delete_one({})
    list(on_node.c.find())
    on_node.command("nothing", check=False)
    after = on_node.command("serverStatus")
    documents = {name: n - before["metrics"]["document"][name] for name, n in after["metrics"]["document"].items()}
    assert documents == {"inserted": 5, "updated": 1, "deleted": 1, "returned": 4}
    assert all(40_000 < after["network"][way] - before["network"][way] < 70_000 for way in ("bytesIn", "bytesOut"))
    assert after["asserts"]["user"] == before["asserts"]["user"] + 1
    assert after["extra_info"]["user_time_us"] > 0 and after["uptimeEstimate"] == after["uptime"]


def test_coll_stats_has_latencies(on_node):
    for _ in range(3):
        on_node.c.insert_one({})
    shards = on_node.c.aggregate([{"$collStats": {"latencyStats": {"histograms": True}}}])
    writes = [shard["latencyStats"]["writes"] for shard in shards]
    assert sum(part["ops"] for part in writes) == sum(bucket["count"] for bucket in writes[0]["histogram"]) == 3


def test_the_shells_db_stats_and_show_dbs(db):
    db.c.insert_one({})
    stats = db.command("dbStats", scale=1, freeStorage=0)
    assert 0 < stats["fsUsedSize"] <= stats["fsTotalSize"]
    listed = db.client.admin.command("listDatabases", filter={"name": db.name})["databases"]
    assert listed[0]["sizeOnDisk"] > 0


def test_the_shells_sh_status_and_shard_distribution(db):
    config = db.client.config
    db.spread.insert_many([{"_id": n} for n in range(100)])
    db.create_collection("whole", placement="single")
    assert config.version.find_one({}, {"currentVersion": 0})["clusterId"]
    assert len({router["_id"] for router in config.mongos.find(sort=[("ping", -1)])}) == 3
    with pytest.raises(OperationFailure, match="does not sign"):
        db.client.admin.system.keys.find_one()
    for unused in ("settings", "locks", "actionlog", "changelog", "tags"):
        assert config[unused].find_one(sort=[("ping", -1)]) is None
        assert list(config[unused].aggregate([{"$group": {"_id": {"msg": "$details.errmsg"}}}])) == []
    assert db.name in [database["_id"] for database in config.databases.find().sort("name")]
    spread, whole = config.collections.find({"_id": re.compile(f"^{db.name}\\.")}).sort("_id")
    assert (spread["key"], whole["key"], whole["unsplittable"]) == ({"_id": "hashed"}, {"_id": 1}, True)
    assert len(list(config.chunks.find({"uuid": spread["uuid"]}).sort("min"))) == 6
    shards = list(db.spread.aggregate([{"$collStats": {"storageStats": {}}}]))
    assert len(shards) == 6 and sum(shard["storageStats"]["count"] for shard in shards) == 100
    for shard in shards:
        assert config.shards.find_one({"_id": shard["shard"]})["host"]
        assert config.chunks.count_documents({"uuid": spread["uuid"], "shard": shard["shard"]}) == 1


def test_the_profile_has_the_comments_of_updates_and_deletes(on_node):
    on_node.command("profile", 2)
    on_node.c.update_one({}, {"$set": {"a": 1}}, comment="why")
    on_node.c.delete_one({}, comment="why")
    on_node.command("profile", 0)
    assert [entry["op"] for entry in on_node.system.profile.find({"command.comment": "why"})] == ["update", "remove"]


def test_the_ttl_monitor_can_be_hurried_at_run_time(db, shared_cluster):
    nodes = [shared_cluster.node(number).admin for number in (1, 2, 3)]
    db.c.create_index("at", expireAfterSeconds=0)
    try:
        assert [node.command("setParameter", ttlMonitorSleepSecs=1)["was"] for node in nodes] == [60] * 3
        for _ in range(2):
            db.c.insert_one({"at": datetime.datetime.now(datetime.UTC)})
            wait_until(lambda: db.c.find_one() is None, seconds=10)
    finally:
        for node in nodes:
            node.command("setParameter", ttlMonitorSleepSecs=60)


def test_map_reduce_names_the_aggregation_to_use(db):
    with pytest.raises(OperationFailure, match=r"use aggregate.*\$group"):
        db.command("mapReduce", "c", map="", reduce="", out={"inline": 1})


def test_a_write_without_a_majority_waits_once_or_as_long_as_its_client_says(on_node, cluster):
    on_node.c.insert_one({})
    cluster.run("partition", 1, "/", 2, 3)
    for client, seconds, code in [(on_node.client, 20, 6), (cluster.node(1, timeoutMS=1_000), 3, 50)]:
        began = time.monotonic()
        with pytest.raises(PyMongoError) as raised:
            client[on_node.name].c.insert_one({})
        assert getattr(raised.value, "code", 50) == code
        in_time(time.monotonic() - began < seconds, f"no answer within {seconds} s")
