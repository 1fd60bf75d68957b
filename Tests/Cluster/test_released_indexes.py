"""Indexes and validators that a build made which had neither ICU nor PCRE2."""

import os
import pathlib
import signal

import pytest
from conftest import AS_INSTALLED, ROOT, Cluster
from pymongo.errors import DuplicateKeyError, WriteError
from test_membership import wait_until
from test_released import DATABASE, Alone, is_as_it_was, unpack

RELEASED = ROOT / "Tests/Released/2026-12-25"
CASELESS = {"locale": "en", "strength": 2}


@pytest.fixture
def db(tmp_path):
    unpack(RELEASED, "single", tmp_path / "data")
    with Alone(str(tmp_path / "data"), {}) as client:
        yield client[DATABASE]


def test_indexes_of_former_rules_are_rebuilt_unasked_and_serve_nothing_wrong_meanwhile(db, tmp_path):
    def is_rebuilt():
        assert db.members.count_documents({"name": "ann"}, collation=CASELESS, hint="name_1") == 2
        with pytest.raises(DuplicateKeyError):
            db.members.insert_one({"name": "MALMO"})
        return (tmp_path / "data.log").read_text().count("indexes were rebuilt") == 3

    wait_until(is_rebuilt)
    is_as_it_was(db.client, RELEASED)
    assert "IXSCAN" in str(db.members.find({"name": "ann"}, collation=CASELESS).explain())
    assert len(list(db.members.find({"name": "ann"}, collation=CASELESS))) == 2
    db.members.insert_one({"name": "Malmø", "roles": []})
    db.caseless.insert_one({"_id": "abc"})
    with pytest.raises(DuplicateKeyError):
        db.caseless.insert_one({"_id": "ABC"})


def test_a_rebuild_waits_for_all_nodes_and_goes_on_after_all_were_killed():
    cluster, count = Cluster(environment=AS_INSTALLED), 60_000
    folders = [pathlib.Path(cluster.directory, f"node-{number}") for number in (1, 2, 3)]

    def is_rebuilt():
        lines = [line for folder in folders for line in (folder / "log").read_text().splitlines()]
        return any("indexes were rebuilt" in line and f"{DATABASE}.members" in line for line in lines)

    def commits():
        return sum(group["commitIndex"] for group in observer.admin.command("cairnStatus")["groups"])

    def is_right():
        assert members.count_documents({"name": "ann"}, collation=CASELESS, hint="name_1") == 2
        assert members.count_documents({"name": "MEMBER 7"}, collation=CASELESS, hint="name_1") == 1
        with pytest.raises(DuplicateKeyError):
            members.insert_one({"name": f"Member {count - 1}"})

    try:
        unpack(RELEASED, "cluster", cluster.directory)
        for number in (1, 2):
            cluster.run("start", number)
        cluster.wait_for_leaders(among=[1, 2])
        observer = cluster.node(1)
        members = observer[DATABASE].members
        members.insert_many([{"name": f"member {n}"} for n in range(count)])
        before = commits()
        cluster.run("start", 3)
        assert not is_rebuilt()
        # The other collections take fewer entries than this. A client that reads makes the rebuild take its time.
        wait_until(lambda: members.find_one({"_id": 1}) and commits() > before + 100, pause=0)
        for folder in folders:
            os.kill(int((folder / "pid").read_text()), signal.SIGKILL)
        assert not is_rebuilt()
        wait_until(lambda: "state=up" not in cluster.run("status", check=False))
        cluster.mend()
        is_right()
        wait_until(is_rebuilt)
        is_right()
        assert members.database.command("validate", "members")["valid"]
    finally:
        cluster.remove()


def test_a_validator_that_is_none_any_more_says_so_and_can_be_changed(db):
    with pytest.raises(WriteError, match=r"collMod.*invalid flag"):
        db.lenient.insert_one({"mail": "b@c"})
    db.command("collMod", "lenient", validator={"mail": {"$regex": "@"}})
    db.lenient.insert_one({"mail": "b@c"})
    assert db.lenient.count_documents({}) == 2
