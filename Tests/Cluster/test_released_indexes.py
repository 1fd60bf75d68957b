"""Indexes and validators of the release at 3415180, which had neither ICU nor PCRE2."""

import pytest
from conftest import AS_INSTALLED, ROOT, Cluster
from pymongo.errors import DuplicateKeyError, WriteError
from test_membership import wait_until
from test_released import DATABASE, Alone, is_as_it_was, unpack

RELEASED = ROOT / "Tests/Released/2026-12-22-collations"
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


def test_a_write_waits_for_the_rebuild_which_needs_only_a_majority():
    cluster = Cluster(environment=AS_INSTALLED)

    def is_right(members):
        with pytest.raises(DuplicateKeyError):
            members.insert_one({"name": "MALMO"})
        assert members.count_documents({"name": "ann"}, collation=CASELESS, hint="name_1") == 2
        assert "IXSCAN" in str(members.find({"name": "ann"}, collation=CASELESS).explain())
        assert members.database.command("validate", "members")["valid"]

    try:
        unpack(RELEASED, "cluster", cluster.directory)
        for number in (1, 2):
            cluster.run("start", number)
        cluster.wait_for_leaders(among=[1, 2])
        is_right(cluster.node(1)[DATABASE].members)
        for number in (1, 2):
            cluster.run("kill", number)
        cluster.mend()
        is_right(cluster.node(3)[DATABASE].members)
    finally:
        cluster.remove()


def test_a_validator_that_is_none_any_more_says_so_and_can_be_changed(db):
    with pytest.raises(WriteError, match=r"collMod.*invalid flag"):
        db.lenient.insert_one({"mail": "b@c"})
    db.command("collMod", "lenient", validator={"mail": {"$regex": "@"}})
    db.lenient.insert_one({"mail": "b@c"})
    assert db.lenient.count_documents({}) == 2
