"""Scans of large collections go by cached columns. Their answers follow every kind of change."""

import collections

import pytest

# So many that each of six groups has more than an event loop reads.
COUNT = 18_000


class Ledger:
    """A collection, and what it should have."""

    def __init__(self, db, placement):
        self.collection = db.create_collection("entries", placement=placement)
        self.documents = {}
        self.insert(range(COUNT))

    def insert(self, numbers):
        made = [{"_id": n, "to": {"city": f"c{n % 7}", "zip": n}, "cents": n * 7919 % 1_009} for n in numbers]
        self.collection.insert_many(made)
        self.documents |= {document["_id"]: document for document in made}

    def pay(self, number, cents, session=None):
        self.collection.update_one({"_id": number}, {"$inc": {"cents": cents}}, session=session)
        self.documents[number] = self.documents[number] | {"cents": self.documents[number]["cents"] + cents}

    def check(self, documents=None, session=None):
        """Twice, since the first time may only fill the cache."""
        documents, collection = list((documents or self.documents).values()), self.collection
        sums = collections.Counter()
        for document in documents:
            sums[document["to"]["city"]] += document["cents"]
        rare = [document for document in documents if document["cents"] > 1_005]
        grouping = [{"$group": {"_id": "$to.city", "cents": {"$sum": "$cents"}}}]
        for _ in range(2):
            assert {row["_id"]: row["cents"] for row in collection.aggregate(grouping, session=session)} == sums
            assert collection.count_documents({"cents": {"$gt": 1_005}}, session=session) == len(rare)
            assert list(collection.find({"cents": {"$gt": 1_005}}, batch_size=20, session=session)) == rare
            assert set(collection.distinct("to.city", session=session)) == set(sums)
            top = collection.find(sort=[("cents", -1), ("_id", 1)], limit=30, session=session)
            assert list(top) == sorted(documents, key=lambda document: (-document["cents"], document["_id"]))[:30]


@pytest.fixture(params=["single", "spread"])
def ledger(db, request):
    made = Ledger(db, request.param)
    made.check()
    return made


def test_answers_follow_writes_and_transactions_and_stay_at_snapshots(ledger):
    client = ledger.collection.database.client
    with client.start_session(snapshot=True) as snapshot:
        before = dict(ledger.documents)
        ledger.check(before, snapshot)
        ledger.pay(5, 2_000)
        ledger.insert([-1, COUNT])
        ledger.collection.delete_one({"_id": 9_000})
        del ledger.documents[9_000]
        ledger.check()
        ledger.check(before, snapshot)
    with client.start_session() as session, session.start_transaction():
        for number in range(100, COUNT, 1_500):
            ledger.pay(number, 3_000, session)
        ledger.check(session=session)
    ledger.check()


def test_answers_follow_the_collection_and_its_leaders(cluster, ledger):
    db = ledger.collection.database
    ledger.collection.create_index("to.zip")
    ledger.collection.rename("renamed")
    ledger.collection = db.renamed
    ledger.pay(1, 2_000)
    ledger.check()
    db.client.admin.command("shardCollection", f"{db.name}.renamed", key={"_id": "hashed"})
    ledger.pay(2, 2_000)
    ledger.check()
    # The node keeps its columns while it follows, and leads again later.
    ledger.collection = cluster.node(2)[db.name].renamed
    cluster.run("pause", 1)
    cluster.wait_for_leaders(among=[2, 3])
    for number in range(100, COUNT, 1_500):
        ledger.pay(number, 3_000)
    ledger.check()
    cluster.mend()
    cluster.settle()
    ledger.check()


def test_a_sample_has_as_many_different_documents_as_are_asked_for(ledger):
    drawn = [list(ledger.collection.aggregate([{"$sample": {"size": 150}}])) for _ in range(2)]
    for sample in drawn:
        assert len({document["_id"] for document in sample}) == 150
        assert all(document == ledger.documents[document["_id"]] for document in sample)
    assert drawn[0] != drawn[1]
