"""Transactions that append to lists in all groups and read them, at each level of isolation."""

from faults.checkers.isolation import isolation_verdict
from faults.workload import Workload, generation, registered

KEYS = 6


@registered
class Transactions(Workload):
    name = "txn"
    about = "transactions of up to four appends and reads, under snapshot isolation"
    clients = 3
    level = "snapshot"
    promise = "transactions are isolated by snapshots"

    def act(self, client, elapsed):
        lists, steps = client.db[self.name], []

        def body(session):
            for _ in range(client.random.randint(1, 4)):
                key = (
                    f"{client.random.randrange(KEYS)}/{generation(elapsed, (2.0, 3.0))}"
                )
                if client.random.random() < 0.5:
                    steps.append(
                        [
                            "read",
                            key,
                            (lists.find_one({"_id": key}, session=session) or {}).get(
                                "values", []
                            ),
                        ]
                    )
                else:
                    steps.append(["append", key, client.fresh()])
                    lists.update_one(
                        {"_id": key},
                        {"$push": {"values": steps[-1][2]}},
                        upsert=True,
                        session=session,
                    )

        client.record(
            "transaction", "", steps, lambda: client.transact(body, self.level)
        )

    def read_back(self, db):
        return {
            document["_id"]: document["values"] for document in db[self.name].find()
        }

    def verdicts(self, operations, final, budget):
        return [
            isolation_verdict(
                self.promise, operations, final, self.level == "linearizable"
            )
        ]


@registered
class SerializableTransactions(Transactions):
    name = "serial"
    about = "the same, serializable"
    level = "linearizable"
    promise = "transactions are serializable"
