"""Large requests: thousands of statements in one command, one statement for thousands of documents, a large document."""

import time

import bson
from pymongo import UpdateOne

from faults.checkers.verdict import judged
from faults.history import FAILED, OK
from faults.workload import Workload, registered

STATEMENTS = 1_000
# In a collection that is spread over groups, each of these waits for the one before it.
ORDERED_STATEMENTS = 100
# Each of these looks at all documents that there are, in all groups.
SEARCHES = 30
# From so many on, a document that does not compress goes through the log in pieces.
LARGE_BYTES = 2 << 20
# So that they are part of the load and not all of it.
ONE_IN = 25
KEPT = 4
SETTLED_SECONDS = 3.0


@registered
class LargeRequests(Workload):
    name = "large-requests"
    about = ("bulk writes of up to a thousand $inc that upsert, by _id or by a field without an index, updateMany and "
             "deleteMany of what they made, and $push into a document of 2 MiB")
    clients = 3

    def act(self, client, elapsed):
        if client.random.randrange(ONE_IN):
            return
        # Loads that were acknowledged and not deleted yet, the oldest first. Of others something may come in late.
        loads = client.memory = client.memory or []
        choice = client.random.random()
        if len(loads) > KEPT:
            load, name = loads.pop(0)
            client.record("unload", load, name, lambda: client.db[name].delete_many({"load": load}).deleted_count)
        elif choice < 0.2:
            value, blob = client.fresh(), bson.Binary(client.random.randbytes(LARGE_BYTES))
            client.record("push", client.name, value, lambda: client.db.large_documents.update_one(
                {"_id": client.name}, {"$push": {"values": value}, "$setOnInsert": {"blob": blob}}, upsert=True).acknowledged and None)
        elif choice < 0.5 and loads:
            load, name = client.random.choice(loads)
            client.record("change", load, name, lambda: client.db[name].update_many(
                {"load": load}, {"$inc": {"count": 1}}).modified_count)
        else:
            load, by_id = client.fresh(), client.random.random() < 0.7
            name = "large_requests" if by_id else "large_searches"
            ordered = client.random.random() < 0.5
            count, field = (ORDERED_STATEMENTS if ordered else STATEMENTS, "_id") if by_id else (SEARCHES, "key")
            statements = [UpdateOne({field: f"{load}/{number}"}, {"$inc": {"count": 1}, "$set": {"load": load}}, upsert=True)
                          for number in range(count)]
            done = client.record("load", load, count, lambda: client.db[name].bulk_write(statements, ordered=ordered).upserted_count)
            if done.outcome == OK:
                loads.append((load, name))

    def read_back(self, db):
        """Clients give up sooner than the cluster does, so this waits until nothing more comes in."""
        last, found = None, self.read(db)
        while found != last:
            time.sleep(SETTLED_SECONDS)
            last, found = found, self.read(db)
        return found

    @staticmethod
    def read(db):
        """How often each number stands in the documents of each load, and what was pushed."""
        counts = {}
        for name in ("large_requests", "large_searches"):
            for document in db[name].find({}, {"load": 1, "count": 1}):
                of_load = counts.setdefault(document["load"], {})
                of_load[document["count"]] = of_load.get(document["count"], 0) + 1
        return counts, {document["_id"]: document["values"] for document in db.large_documents.find({}, {"values": 1})}

    def verdicts(self, operations, final, budget):
        """Every statement happened once, for every document."""
        counts, values = final
        loads = {o.key: o for o in operations if o.name == "load"}
        unloads = {o.key: o for o in operations if o.name == "unload"}
        problems = [f"{load} was never loaded" for load in counts if load not in loads]
        for key, load in loads.items():
            problems += self.problems_of_load(load, [o for o in operations if o.name == "change" and o.key == key],
                                              unloads.get(key), counts.get(key, {}))
        for client in {o.key for o in operations if o.name == "push"} | set(values):
            pushes, found = [o for o in operations if o.name == "push" and o.key == client], values.get(client, [])
            possible = [o.argument for o in pushes if o.outcome != FAILED]
            problems += [f"{value} stands {found.count(value)} times in the list of {client}"
                         for value in set(found) if found.count(value) > 1 or value not in possible]
            problems += [f"not in the list of {client}: {o}" for o in pushes if o.outcome == OK and o.argument not in found]
        statements = sum(o.argument for o in loads.values())
        return [judged("each statement of a large request happens once", problems,
                       f"{len(loads)} bulk writes of {statements} statements, {len(operations) - len(loads)} other requests", loads)]

    @staticmethod
    def problems_of_load(load, changes, unload, counts):
        there = sum(counts.values())
        if load.outcome == FAILED:
            return [f"{there} documents are there: {load}"] if there else []
        least = 1 + sum(change.outcome == OK for change in changes)
        most = 1 + sum(change.outcome != FAILED for change in changes)
        problems = [f"{number} documents of {load.key} were changed {count} times, not {least} to {most}: {load}"
                    for count, number in counts.items() if not least <= count <= most]
        if load.outcome != OK:
            return problems
        told = [load, *changes, *([unload] if unload else [])]
        problems += [f"not {load.argument}: {o}" for o in told if o.outcome == OK and o.result != load.argument]
        gone = unload.outcome if unload else FAILED
        if (gone == OK and there) or (gone == FAILED and there != load.argument):
            problems.append(f"{there} of {load.argument} documents are there: {load}, {unload}")
        return problems
