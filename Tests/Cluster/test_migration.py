"""cairn migrate from a real MongoDB, which `scripts/test tools` puts on the PATH."""

import contextlib
import random
import time

import pytest
from closed import PASSWORD, Closed, code, logs_in, running
from measurements import OPTIONS, canonical, measurements
from mongodb import MongoDB
from pymongo.errors import PyMongoError
from transfers import Bank, Shell, contents, eventually, fill, fill_with_variety, meanwhile


@pytest.fixture
def cairn():
    with running(Closed()) as cluster:
        yield cluster


@pytest.fixture
def mongodb(tmp_path):
    with MongoDB(tmp_path) as servers:
        yield servers


def comparable(db):
    """Without the version of ICU, and the order: each shard and each member of a MongoDB has its own."""

    def plain(fields):
        return {name: value | {"version": 0} if name == "collation" else value for name, value in fields.items()}

    return {
        name: (plain(options), [plain(index) for index in indexes], documents)
        for name, (options, indexes, documents) in contents(db, in_order=False).items()
    }


def test_all_that_cannot_come_along_is_listed_at_once_and_nothing_is_copied(mongodb, cairn, tmp_path):
    shell, db = Shell(tmp_path), mongodb.as_replica_set().client.shop
    db.posts.insert_one({"_id": 1, "body": "granite", "at": [1, 2]})
    db.posts.create_index([("body", "text")], textIndexVersion=1)
    db.posts.create_index([("at", "2dsphere")], name="it's near", expireAfterSeconds=5)
    db.posts.create_index("body")
    db.create_collection("readings", timeseries={"timeField": "$at"})
    function = {"$function": {"body": "function() { return 1 }", "args": [], "lang": "js"}}
    db.create_collection("computed", viewOn="posts", pipeline=[{"$set": {"one": function}}])
    db.taken.insert_one({})
    mongodb.client.admin.notes.insert_one({})
    cairn.owner.shop.taken.insert_one({"_id": "own"})
    words = ("migrate", "--from", mongodb.uri(), cairn.address_for("owner"))
    printed = shell.run(*words, status=1)
    names = [
        "admin.notes",
        "shop.computed",
        "shop.posts/body_text",
        "shop.posts/it's near",
        "shop.readings",
        "shop.taken",
    ]
    assert sorted(line.split(": ")[0] for line in printed.splitlines() if line.startswith(("shop", "admin"))) == names
    assert PASSWORD not in printed
    assert cairn.owner.shop.list_collection_names() == ["taken"]
    assert set(cairn.owner.list_database_names()) == {"admin", "config", "shop"}
    skips = [word for name in names for word in ("--skip", name)]
    assert "all can come along: 1 collection" in shell.run(*words, *skips, "--check")
    assert "switch now" in shell.run(*words, *skips, "--verify")
    assert list(cairn.owner.shop.posts.index_information()) == ["_id_", "body_1"]
    # What differs is found, and is copied anew once it is dropped.
    cairn.owner.shop.posts.update_one({}, {"$set": {"at.0": 1.0}})
    cairn.owner.shop.posts.insert_one({})
    printed = shell.run(*words, *skips, "--verify", status=1)
    assert "differ or are missing, such as _id 1" in printed and "the cluster has 2" in printed
    cairn.owner.shop.posts.drop()
    assert "switch now" in shell.run(*words, *skips, "--verify")
    # An obstacle that comes later stops it too.
    db.posts.create_index([("at", "2d")], expireAfterSeconds=5)
    assert "shop.posts/at_2d" in shell.run(*words, *skips, status=1)
    wrong = mongodb.uri().replace(PASSWORD, "wrong")
    assert "cannot log in" in shell.run("migrate", "--from", wrong, cairn.address_for("owner"), status=1)


def test_a_migration_keeps_the_order_of_insertion(mongodb, cairn, tmp_path):
    client, order = mongodb.as_replica_set().client, random.Random(1).sample(range(500), 500)
    client.ordered.jobs.insert_many({"_id": n} for n in order[:400])
    words = ("migrate", "--from", mongodb.uri("mover"), cairn.address_for("owner"), "--verify")
    assert "switch now" in Shell(tmp_path).run(*words)
    # These come by the stream.
    client.ordered.jobs.insert_many({"_id": n} for n in order[400:])
    assert "switch now" in Shell(tmp_path).run(*words)
    cairn.owner.ordered.jobs.insert_one({"_id": -1})
    assert list(cairn.owner.ordered.jobs.find()) == [{"_id": n} for n in [*order, -1]]


def test_a_migration_keeps_fields_that_are_named_like_metadata(mongodb, cairn, tmp_path):
    client = mongodb.as_replica_set().client
    documents = [{"_id": -n, "$recordId": "mine", "$sortKey": 3, "$textScore": 2.5} for n in range(4)]
    words = ("migrate", "--from", mongodb.uri("mover"), cairn.address_for("owner"), "--verify")
    for some in (documents[:2], documents[2:]):
        client.named.c.insert_many(some)
        assert "switch now" in Shell(tmp_path).run(*words)
    assert list(cairn.owner.named.c.find()) == documents


def test_a_migration_follows_the_buckets_of_a_time_series(mongodb, cairn, tmp_path):
    series = mongodb.as_replica_set().client.plant.create_collection("s", timeseries=OPTIONS)
    series.create_index("int")
    words = ("migrate", "--from", mongodb.uri("mover"), cairn.address_for("owner"), "--verify")
    for change in (
        lambda: series.insert_many(measurements(2_100)),
        lambda: series.insert_many(measurements(2_100, seed=2)),
        lambda: series.update_many({"m": "plain"}, {"$set": {"m": "renamed"}}),
        lambda: series.delete_many({"flag": True}),
        lambda: series.delete_many({"m": "renamed"}),
    ):
        change()
        assert "switch now" in Shell(tmp_path).run(*words)
        assert canonical(cairn.owner.plant.s) == canonical(series)
    assert cairn.owner.plant.s.index_information() == series.index_information()


@pytest.mark.parametrize("kind", ["replica set", "sharded cluster"])
def test_a_migration_beside_writers_catalog_changes_and_interruptions_ends_equal(mongodb, cairn, tmp_path, kind):
    shell = Shell(tmp_path)
    client = (mongodb.as_replica_set(3) if kind == "replica set" else mongodb.as_sharded_cluster()).client
    db = client.shop
    fill_with_variety(db)
    if kind == "sharded cluster":
        client.admin.command("shardCollection", "shop.rows", key={"_id": "hashed"})
    fill(db.rows, 60_000)
    db.seats.insert_many({"_id": n, "seat": n} for n in range(30))
    db.seats.create_index("seat", unique=True)
    db.peaks.insert_many({"name": f"peak{n}", "at": [n, 46]} for n in range(9))
    db.peaks.create_index([("name", "text")], unique=True)
    db.peaks.create_index("name", partialFilterExpression={"at": {"$geoWithin": {"$box": [[0, 40], [5, 50]]}}})
    bank = Bank(client.bank)
    db.command(
        "createRole",
        "clerk",
        privileges=[{"resource": {"db": "shop", "collection": "rows"}, "actions": ["find"]}],
        roles=[],
    )
    for name in ("ada", "bob"):
        db.command("createUser", name, pwd=PASSWORD, roles=["clerk"])
    client.admin.command("createUser", "reader", pwd=PASSWORD, roles=["backup", "readAnyDatabase"])

    def write(turn):
        db.rows.update_one({"_id": random.randrange(60_000)}, {"$inc": {"v": 1}})
        db.rows.delete_one({"_id": random.randrange(60_000)})
        db.rows.insert_one({"_id": random.uniform(0, 60_000)})
        db.recent.insert_one({"_id": random.random(), "n": turn})

    def exchange_seats(_):
        one, other = (db.seats.find_one({"_id": key}) for key in random.sample(range(30), 2))
        for document, seat in ((one, -random.random()), (other, one["seat"]), (one, other["seat"])):
            db.seats.update_one({"_id": document["_id"]}, {"$set": {"seat": seat}})

    def change_catalog(turn):
        changes = (
            lambda: db[f"new{turn % 3}"].insert_many({"n": n} for n in range(100)),
            lambda: db.people.aggregate([{"$sample": {"size": 20}}, {"$out": "sample"}]),
            lambda: [db[old].rename(new) for old, new in (("odd", "aside"), ("empty", "odd"), ("aside", "empty"))],
            lambda: db.words.create_index(f"field{turn % 4}"),
            lambda: db.command("collMod", "people", validator={"age": {"$lt": 100 + turn}}),
            lambda: db.command("collMod", "young", viewOn="people", pipeline=[{"$match": {"age": turn}}]),
            lambda: db["system.js"].replace_one({"_id": "twice"}, {"value": turn}),
            lambda: db.words.drop_index(f"field{random.randrange(4)}_1"),
            lambda: db[f"new{random.randrange(3)}"].drop(),
            lambda: client.drop_database("passing") if turn % 2 else client.passing.stones.insert_one({}),
            lambda: db.command("collMod", "people", index={"name": "seen_1", "expireAfterSeconds": 4000 + turn}),
        )
        changes[turn % len(changes)]()
        time.sleep(0.2)

    words = ("migrate", "--from", mongodb.uri("reader"), cairn.address_for("owner"))
    with meanwhile(write, exchange_seats, bank.transfer, change_catalog) as counts:
        with shell.started(*words) as migration:
            eventually(lambda: migration.poll() or cairn.owner.shop.rows.estimated_document_count(), "the copy", 180)
            assert migration.poll() is None
        with shell.started(*words) as migration:
            eventually(lambda: migration.poll() or "s behind" in migration.printed(), "the end of the copy", 300)
            cairn.run("kill", 2)
            if kind == "replica set":
                with contextlib.suppress(PyMongoError):
                    client.admin.command("replSetStepDown", 5, secondaryCatchUpPeriodSecs=4)
            else:
                client.admin.command("moveChunk", "shop.rows", find={"_id": 1}, to="one")
            turns = counts[3]
            eventually(lambda: counts[3] > turns + 22, "more changes", 180)
            assert migration.poll() is None and "going on" in migration.printed()
        assert "do not switch yet" in shell.run(*words, "--verify", status=1)
    db.command("updateUser", "ada", pwd="newer")
    db.command("dropUser", "bob")
    assert "switch now" in shell.run(*words, "--verify")
    for name in ("shop", "bank", "passing"):
        assert comparable(cairn.owner[name]) == comparable(client[name])
    assert Bank.audit(cairn.owner.bank)
    ada = cairn.login("ada", password="newer", authSource="shop")
    assert ada.shop.rows.find_one() and code(ada.shop.people.find_one) == 13
    assert not logs_in(cairn.addresses[0], "bob", authSource="shop") and logs_in(cairn.addresses[0], "owner")
