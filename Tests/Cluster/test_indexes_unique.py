"""Unique indexes on collections that have documents in several groups, and copies that take a collection's place."""

import random
import threading
import time

import pytest
from pymongo.errors import DuplicateKeyError, PyMongoError
from timing import in_time

pytestmark = pytest.mark.sharded

CONVERSIONS = {
    "createIndexes": lambda db: db.command(
        {"createIndexes": "users", "indexes": [{"key": {"mail": 1}, "name": "mail_1", "unique": True}]}),
    "convertToCapped": lambda db: db.command("convertToCapped", "users", size=1 << 30),
}


def fill(users, count):
    for start in range(0, count, 5000):
        users.insert_many([{"_id": i, "mail": f"m{i}", "n": 0} for i in range(start, min(start + 5000, count))])


def eventually(check, seconds):
    deadline = time.monotonic() + seconds
    while not check():
        in_time(time.monotonic() < deadline, "the deadline has passed")
        time.sleep(0.2)


def test_C20_a_unique_index_on_a_filled_collection(cluster, db):
    fill(db.users, 20_000)
    db.users.create_index("n")
    uuid = next(db.list_collections())["info"]["uuid"]
    assert cluster.node(2)[db.name].users.count_documents({}) == 20_000
    assert db.users.create_index("mail", unique=True) == "mail_1"
    assert db.users.create_index("mail", unique=True) == "mail_1"
    assert set(db.users.index_information()) == {"_id_", "n_1", "mail_1"}
    assert next(db.list_collections())["info"]["uuid"] == uuid
    assert db.list_collection_names() == ["users"]
    for number in (1, 2, 3):
        users = cluster.node(number)[db.name].users
        assert users.count_documents({}) == 20_000
        assert users.find_one({"mail": "m777"})["_id"] == 777
        with pytest.raises(DuplicateKeyError):
            users.insert_one({"mail": "m777"})
    assert db.command("validate", "users")["valid"]


def test_C20_duplicates_are_told_and_nothing_changes(db):
    fill(db.users, 3000)
    db.users.insert_one({"_id": "twin", "mail": "m17"})
    with pytest.raises(DuplicateKeyError) as caught:
        db.users.create_index("mail", unique=True)
    assert caught.value.details["keyPattern"] == {"mail": 1}
    assert caught.value.details["keyValue"] == {"mail": "m17"}
    assert f"{db.name}.users" in str(caught.value) and "tmp." not in str(caught.value)
    assert list(db.users.index_information()) == ["_id_"]
    db.users.insert_one({"mail": "m17"})
    assert db.users.count_documents({}) == 3002
    db.users.delete_many({"mail": "m17"})
    db.users.create_index("mail", unique=True)


def test_C20_the_same_value_through_all_nodes_while_the_index_is_made(cluster, db):
    """Either the build meets duplicates and says so, or one insert of each value wins; afterwards one wins in any case."""
    fill(db.users, 10_000)
    results, stopped = [], threading.Event()

    def compete(number):
        users = cluster.node(1 + number % 3)[db.name].users
        value = 0
        while not stopped.is_set():
            try:
                users.insert_one({"mail": f"race{value}", "by": number})
                results.append(value)
            except DuplicateKeyError:
                pass
            value += 1
            time.sleep(0.002)

    threads = [threading.Thread(target=compete, args=(number,)) for number in range(6)]
    for thread in threads:
        thread.start()
    time.sleep(0.2)
    try:
        db.users.create_index("mail", unique=True)
        assert False, "there are duplicates from before"
    except DuplicateKeyError:
        pass
    finally:
        stopped.set()
        for thread in threads:
            thread.join()
    assert db.users.count_documents({"by": {"$exists": True}}) == len(results)
    db.users.delete_many({"by": {"$exists": True}})

    # Now the inserts begin at a value that nobody has, and as the index is about to be in force.
    winners, losers, errors = [], [], []
    barrier = threading.Barrier(7)

    def once(number):
        users = cluster.node(1 + number % 3)[db.name].users
        barrier.wait()
        for value in range(100):
            try:
                users.insert_one({"mail": f"once{value}", "by": number})
                winners.append(value)
            except DuplicateKeyError:
                losers.append(value)
            except PyMongoError as error:
                errors.append(error)

    threads = [threading.Thread(target=once, args=(number,)) for number in range(6)]
    for thread in threads:
        thread.start()
    barrier.wait()
    try:
        db.users.create_index("mail", unique=True)
        is_unique = True
    except DuplicateKeyError:
        is_unique = False
    for thread in threads:
        thread.join()
    assert not errors
    assert len(winners) + len(losers) == 600
    assert db.users.count_documents({"by": {"$exists": True}}) == len(winners)
    if is_unique:
        assert sorted(winners) == list(range(100))
    else:
        assert len(set(winners)) < len(winners)


def test_no_write_is_lost_or_doubled_while_a_unique_index_is_made(cluster, db):
    fill(db.users, 20_000)
    stopped, counts, inserted, deleted, errors = threading.Event(), {}, [], [], []

    def write(number):
        users, choice = cluster.client()[db.name].users, random.Random(number)
        i = 0
        while not stopped.is_set():
            i += 1
            try:
                changed = choice.randrange(5000) * 4 + number
                assert users.update_one({"_id": changed}, {"$inc": {"n": 1}}).matched_count == 1
                counts[changed] = counts.get(changed, 0) + 1
                users.insert_one({"_id": f"{number}-{i}", "mail": f"{number}-{i}"})
                inserted.append(f"{number}-{i}")
                if i % 10 == 0:
                    assert users.delete_one({"mail": f"{number}-{i}"}).deleted_count == 1
                    deleted.append(f"{number}-{i}")
            except Exception as error:
                errors.append(error)
                return

    threads = [threading.Thread(target=write, args=(number,)) for number in range(4)]
    for thread in threads:
        thread.start()
    time.sleep(0.3)
    db.users.create_index("mail", unique=True)
    time.sleep(0.3)
    stopped.set()
    for thread in threads:
        thread.join()
    assert not errors
    found = {document["_id"]: document.get("n", 0) for document in db.users.find()}
    assert set(found) == set(range(20_000)) | (set(inserted) - set(deleted))
    assert {key: n for key, n in found.items() if n} == counts
    assert db.command("validate", "users")["valid"]


@pytest.mark.long
@pytest.mark.parametrize("name", CONVERSIONS)
@pytest.mark.parametrize("after", [0.02, 0.15, 0.4, 0.8])
def test_a_router_that_is_killed_midway_leaves_the_old_or_the_new(cluster, db, name, after):
    fill(db.users, 30_000)
    outcome = []

    def convert():
        try:
            CONVERSIONS[name](cluster.node(1, retryWrites=False)[db.name])
            outcome.append("done")
        except PyMongoError as error:
            outcome.append(type(error).__name__)

    thread = threading.Thread(target=convert)
    thread.start()
    time.sleep(after)
    cluster.run("kill", 1)
    thread.join()
    users = cluster.node(2)[db.name].users

    def takes_writes():
        try:
            users.insert_one({"_id": "after", "mail": "after"})
            return True
        except DuplicateKeyError:
            return True
        except PyMongoError:
            return False

    eventually(takes_writes, 40)
    assert users.count_documents({}) == 30_001, outcome
    cluster.run("start", 1)
    cluster.wait_for_leaders()
    assert db.list_collection_names() == ["users"]
    if name == "createIndexes":
        # Again, as an application does that starts anew.
        CONVERSIONS[name](db)
        with pytest.raises(DuplicateKeyError):
            users.insert_one({"mail": "m5"})
    assert db.users.count_documents({}) == 30_001
    assert db.command("validate", "users")["valid"]
