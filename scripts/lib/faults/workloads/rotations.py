"""Rotations: long writes to collections that are renamed away, changed, dropped and replaced meanwhile."""

import collections
import functools
import time
from typing import Any

from pymongo import UpdateOne
from pymongo.database import Database

from faults.checkers.verdict import Verdict, judged
from faults.history import FAILED, OK, Operation
from faults.workload import Client, Workload, registered

DATABASE = "faults_rotated"
# Collections of the first name are only renamed and changed. Those of the second are also dropped and replaced.
KEPT, LOSSY = "log", "scratch"
STATEMENTS = 200
ORDERED_STATEMENTS = 40
# So that they are part of the load and not all of it.
WRITE_PAUSE_SECONDS = 0.6
CHANGE_PAUSE_SECONDS = 0.8
SETTLED_SECONDS = 3.0
NAMESPACE_NOT_FOUND, NAMESPACE_EXISTS = 26, 48

# For each write, how many documents have its mark, and how many marks of it there are.
Marks = dict[str, tuple[int, int]]
Document = dict[str, Any]


@registered
class Rotations(Workload):
    name = "rotate"
    about = "insertMany, bulks of updateOne and updateMany beside renameCollection, collMod, drop and $out"
    clients = 3

    def act(self, client: Client, elapsed: float) -> None:
        assert client.driver is not None
        db, name = client.driver[DATABASE], client.random.choice((KEPT, KEPT, LOSSY))
        if client.number == 0:
            self.change(client, db, name)
        else:
            self.write(client, db, name)
        time.sleep(client.random.random() * (WRITE_PAUSE_SECONDS if client.number else CHANGE_PAUSE_SECONDS))

    @staticmethod
    def change(client: Client, db: Database[Document], name: str) -> None:
        full, admin = f"{DATABASE}.{name}", db.client.admin
        changes: list[tuple[Database[Document], Document]] = [
            (admin, {"renameCollection": full, "to": f"{full}.{client.fresh()}"}),
            # What a first write makes is spread here.
            (db, {"create": name, "placement": "single"}),
            (db, {"collMod": name, "validationLevel": client.random.choice(("strict", "moderate"))}),
        ]
        if name == LOSSY:
            changes.append((db, {"drop": name}))
            changes.append((db, {"aggregate": "nothing", "pipeline": [{"$out": name}], "cursor": {}}))
        database, command = client.random.choice(changes)
        send = functools.partial(database.command, command, allowable_errors=[NAMESPACE_NOT_FOUND, NAMESPACE_EXISTS])
        client.record("change", name, next(iter(command)), lambda: send()["ok"])

    @staticmethod
    def write(client: Client, db: Database[Document], name: str) -> None:
        """Each write leaves its own mark in the documents that it makes or changes."""
        loads = client.memory = client.memory or {}
        mark, ordered = client.fresh(), client.random.random() < 0.3
        kind = client.random.choice(("insert", "upsert", "update", "update-many") if name in loads else ("insert",))
        load = mark if kind in ("insert", "upsert") else loads[name]
        ids = [f"{load}/{number}" for number in range(ORDERED_STATEMENTS if ordered else STATEMENTS)]
        change = {"$push": {"marks": mark}}

        def reached() -> int:
            if kind == "insert":
                return len(db[name].insert_many([{"_id": key, "marks": [mark]} for key in ids], ordered).inserted_ids)
            if kind == "update-many":
                return db[name].update_many({"marks": load}, change).modified_count
            statements = [UpdateOne({"_id": key}, change, upsert=kind == "upsert") for key in ids]
            done = db[name].bulk_write(statements, ordered)
            return done.modified_count + done.upserted_count

        if client.record(kind, name, mark, reached).outcome == OK:
            loads[name] = load

    def read_back(self, db: Database[Document]) -> Marks:
        """Clients give up sooner than the cluster does, so this waits until nothing more comes in."""
        read = functools.partial(self.read, db.client[DATABASE])
        last, found = None, read()
        while found != last:
            time.sleep(SETTLED_SECONDS)
            last, found = found, read()
        return found

    @staticmethod
    def read(db: Database[Document]) -> Marks:
        marked = collections.defaultdict(list)
        for name in db.list_collection_names():
            for document in db[name].find(batch_size=10_000):
                for mark in document["marks"]:
                    marked[mark].append(document["_id"])
        return {mark: (len(set(ids)), len(ids)) for mark, ids in marked.items()}

    def verdicts(self, operations: list[Operation], final: Marks, budget: float) -> list[Verdict]:
        """All collections together hold what each write was told; less only where some were dropped."""
        writes, problems = [operation for operation in operations if operation.name != "change"], []
        for write in writes:
            documents, marks = final.get(str(write.argument), (0, 0))
            if marks > documents:
                problems.append(f"{marks - documents} statements happened twice: {write}")
            told = {OK: write.result, FAILED: 0}.get(write.outcome)
            if isinstance(told, int) and (documents > told or (documents < told and write.key == KEPT)):
                problems.append(f"{documents} documents were reached: {write}")
        renames = sum(o.argument == "renameCollection" and o.result == 1 for o in operations)
        return [judged("writes beside changes of the catalog happen once and are counted", problems,
                       f"{len(writes)} writes beside {renames} renames", writes)]
