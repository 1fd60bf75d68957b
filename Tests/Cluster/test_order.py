"""Documents come back in the order of their insertion, as from a MongoDB on one machine."""

import pathlib
import random

import pytest
from closed import code
from conftest import AS_INSTALLED, Cluster
from pymongo import InsertOne, UpdateOne
from transfers import Shell, meanwhile


@pytest.fixture(params=["single", "spread"])
def collection(db, request):
    return db.create_collection("c", placement=request.param)


def ids(documents):
    return [document["_id"] for document in documents]


def shuffled(count):
    return random.Random(count).sample(range(count), count)


# More than 1,000 results are not read jointly: each group answers, and the router merges.
@pytest.mark.parametrize("count", [30, 2_500])
def test_every_way_of_reading_has_the_order_of_insertion(collection, count):
    order = shuffled(count)
    collection.insert_many({"_id": n, "prio": n % 3, "all": 1, "tags": [1, 2]} for n in order)
    collection.update_many({"prio": 1}, {"$set": {"grown": "x" * 100}})
    by_prio = sorted(order, key=lambda n: n % 3)
    last = {n % 3: n for n in order}

    def check():
        assert ids(collection.find()) == ids(collection.find({"all": 1}, batch_size=700)) == order
        assert ids(collection.find(sort=[("$natural", -1)])) == order[::-1]
        assert ids(collection.find(skip=7, limit=5)) == order[7:12]
        assert [d["prio"] for d in collection.find({}, {"_id": 0, "prio": 1})] == [n % 3 for n in order]
        assert ids(collection.find({"prio": 2})) == [n for n in order if n % 3 == 2]
        assert ids(collection.find(sort=[("prio", 1)])) == by_prio
        assert ids(collection.find(sort=[("prio", 1)], skip=8, limit=10)) == by_prio[8:18]
        assert ids(collection.aggregate([{"$set": {"x": 1}}])) == order
        assert ids(collection.aggregate([{"$project": {"p": "$prio"}}, {"$sort": {"p": 1}}])) == by_prio
        assert ids(collection.aggregate([{"$unwind": "$tags"}, {"$sort": {"prio": 1}}]))[::2] == by_prio
        join = {"from": "c", "localField": "_id", "foreignField": "_id", "as": "same"}
        assert ids(collection.aggregate([{"$lookup": join}, {"$sort": {"all": 1}}])) == order
        groups = collection.aggregate([{"$group": {"_id": "$prio", "n": {"$last": "$_id"}}}])
        assert {d["_id"]: d["n"] for d in groups} == last
        assert collection.aggregate([{"$group": {"_id": 0, "n": {"$push": "$_id"}}}]).next()["n"] == order
        # The index on `_id` has its own order.
        assert ids(collection.find({"_id": {"$gte": 5}})) == list(range(5, count))
        assert ids(collection.find({"_id": {"$in": order}})) == sorted(order)
        assert ids(collection.find(sort=[("_id", -1)])) == sorted(order, reverse=True)

    check()
    collection.create_index("prio")
    check()
    assert ids(collection.find(sort=[("prio", -1)])) == by_prio[::-1]
    assert collection.database.command("validate", "c")["valid"]


@pytest.mark.parametrize("is_indexed", [False, True])
def test_a_queue_gives_equal_jobs_first_in_first_out(collection, is_indexed):
    if is_indexed:
        collection.create_index("prio")
    for name in "mzaqb":
        collection.insert_one({"_id": name, "prio": 1})
    assert [collection.find_one_and_delete({}, sort=[("prio", 1)])["_id"] for _ in range(3)] == list("mza")
    collection.insert_one({"_id": "m", "prio": 1})
    assert [collection.find_one_and_delete({})["_id"] for _ in range(3)] == list("qbm")


def test_clients_of_different_nodes_take_turns(cluster, collection):
    clients = [cluster.node(number)[collection.database.name].c for number in (1, 2, 3)]
    order = shuffled(60)
    for place, n in enumerate(order):
        clients[place % 3].insert_one({"_id": n})
        # A read in between, as LangChain's history does.
        assert ids(clients[place % 3].find()) == order[: place + 1]


def test_upserts_bulks_and_transactions_have_their_place(collection):
    order = shuffled(40)
    collection.bulk_write([UpdateOne({"_id": n}, {"$set": {"a": 1}}, upsert=True) for n in order[:10]], ordered=False)
    collection.bulk_write([InsertOne({"_id": n}) for n in order[10:20]], ordered=False)
    for n in order[20:30]:
        collection.find_one_and_update({"_id": n}, {"$set": {"a": 1}}, upsert=True)
    with collection.database.client.start_session() as session, session.start_transaction():
        for n in order[30:]:
            collection.insert_one({"_id": n}, session=session)
        collection.delete_one({"_id": order[0]}, session=session)
        collection.insert_one({"_id": order[0]}, session=session)
        assert ids(collection.find(session=session)) == order[1:] + order[:1]
    assert ids(collection.find()) == order[1:] + order[:1]
    collection.aggregate([{"$out": "copy"}])
    assert ids(collection.database.copy.find()) == order[1:] + order[:1]


def test_two_transactions_cannot_insert_one_id(collection):
    client = collection.database.client
    with client.start_session() as first, client.start_session() as second:
        first.start_transaction()
        second.start_transaction()
        assert collection.find_one({}, session=second) is None
        collection.insert_one({"_id": 1, "by": "first"}, session=first)
        first.commit_transaction()
        assert code(lambda: collection.insert_one({"_id": 1, "by": "second"}, session=second)) == 112
    assert list(collection.find()) == [{"_id": 1, "by": "first"}]


def test_the_order_stays_when_a_collection_is_sharded_gathered_and_renamed(db):
    order, collection = shuffled(3_000), db.create_collection("c", placement="single")
    collection.insert_many({"_id": n, "n": n} for n in order)
    with meanwhile(lambda n: collection.insert_one({"_id": -1 - n, "n": -1 - n})) as counts:
        db.client.admin.command("shardCollection", collection.full_name, key={"_id": "hashed"})
    order += [-1 - n for n in range(counts[0])]
    assert db.command("collStats", "c")["sharded"]
    assert ids(collection.find()) == order
    collection.create_index("n", unique=True)
    collection.rename("d")
    db.d.insert_one({"_id": 0.5})
    assert ids(db.d.find()) == [*order, 0.5]


def test_a_collection_is_converted_both_ways(cluster, collection, tmp_path):
    db, shell, order = collection.database, Shell(tmp_path), shuffled(200)
    collection.insert_many({"_id": n, "n": n} for n in order)
    collection.create_index("n")
    before = db.command("collStats", "c")
    assert "is now" in shell.run("convert", collection.full_name, "--order", "_id", cluster.uri)
    assert ids(collection.find()) == sorted(order)
    assert db.command("collStats", "c")["order"] == "_id"
    assert "clusteredIndex" in collection.options()
    assert "is now" in shell.run("convert", collection.full_name, cluster.uri)
    assert "was already" in shell.run("convert", collection.full_name, cluster.uri)
    collection.insert_many([{"_id": -1}, {"_id": -2}])
    assert ids(collection.find()) == [*sorted(order), -1, -2]
    after = db.command("collStats", "c")
    assert (after["order"], after["sharded"], after["nindexes"]) == ("insertion", before["sharded"], 2)
    assert "clusteredIndex" not in collection.options()
    db.create_collection("capped", capped=True, size=4_096)
    assert "is capped" in shell.run("convert", f"{db.name}.capped", "--order", "_id", cluster.uri, status=1)
    assert "does not exist" in shell.run("convert", f"{db.name}.nothing", cluster.uri, status=1)


def test_a_collection_is_converted_with_the_duplicates_that_a_prepared_index_had(collection):
    db = collection.database
    collection.insert_many({"_id": -n, "a": n // 2} for n in range(4))
    collection.create_index("a")
    db.command("collMod", "c", index={"name": "a_1", "prepareUnique": True})
    assert db.command("cairnConvert", "c", order="_id")["converted"]
    assert ids(collection.find({"a": 0})) == [-1, 0]
    assert code(lambda: collection.insert_one({"a": 0})) == 11000


def test_ties_of_a_sort_that_spills_have_the_order_of_insertion(collection):
    order = shuffled(1_200)
    collection.insert_many({"_id": n, "same": 1, "ballast": "x" * 100_000} for n in order)
    stages = [{"$sort": {"same": 1}}, {"$set": {"ballast": {"$strLenBytes": "$$ROOT.ballast"}}}]
    assert ids(collection.aggregate(stages)) == order


def test_a_clustered_collection_has_the_order_of_its_ids(db):
    collection = db.create_collection("c", clusteredIndex={"key": {"_id": 1}, "unique": True})
    collection.insert_many({"_id": name} for name in "mza")
    assert ids(collection.find()) == list("amz")


def test_the_order_holds_from_the_first_write_of_a_cluster_and_over_a_change_of_leaders():
    cluster = Cluster(environment=AS_INSTALLED)
    try:
        collection, order = cluster.up().client().test.c, shuffled(40)
        collection.insert_many({"_id": n} for n in order[:10])
        for node in (1, 2, 3):
            cluster.run("kill", node)
            for n in order[10 * node : 10 * node + 10]:
                collection.insert_one({"_id": n})
            cluster.run("start", node)
        assert ids(collection.find()) == order
    finally:
        cluster.remove()


def test_the_order_holds_in_a_new_cluster_whose_third_node_has_never_run():
    cluster = Cluster(environment=AS_INSTALLED)
    try:
        (pathlib.Path(cluster.directory) / "nodes").write_text("3\n")
        cluster.run("start", 1)
        cluster.run("start", 2)
        collection, order = cluster.node(1).test.c, shuffled(20)
        collection.insert_many({"_id": n} for n in order)
        assert ids(collection.find()) == order
        cluster.run("start", 3)
        assert ids(cluster.node(3).test.c.find()) == order
    finally:
        cluster.remove()


def test_births_of_a_client_must_be_one_for_each_document(db):
    assert code(lambda: db.command("insert", "c", documents=[{}, {}], cairnBirths=b"12345678")) == 2


def test_a_write_sorted_by_natural_order_takes_the_first_or_the_last_inserted(collection):
    order = shuffled(3_000)
    collection.insert_many({"_id": n, "even": n % 2 == 0} for n in order)
    collection.create_index([("even", 1), ("_id", 1)])
    even = [n for n in order if n % 2 == 0]
    first, last = [("$natural", 1)], [("$natural", -1)]
    assert collection.find_one_and_update({}, {"$set": {"seen": 1}}, sort=last)["_id"] == order[-1]
    assert [collection.find_one_and_delete({"even": True}, sort=last)["_id"] for _ in range(3)] == even[:-4:-1]
    assert collection.find_one_and_delete({"even": True}, sort=first)["_id"] == even[0]
    # So far from the end that a worker searches.
    early = {"$expr": {"$in": ["$_id", even[1:4]]}}
    collection.update_one(early, {"$set": {"seen": 2}}, sort=dict(last))
    assert ids(collection.find({"seen": 2})) == [even[3]]
