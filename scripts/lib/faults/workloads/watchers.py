"""Change streams: collections are rebuilt from their events alone, and a second reader resumes from every token."""

import time

from pymongo.errors import OperationFailure

from faults.checkers.verdict import judged
from faults.history import OK
from faults.workload import Workload, registered

DATABASE = "faults_watched"
# The last one is spread while it is watched.
COLLECTIONS = ("single", "spread", "moving")
KEYS = 6
SPREAD_AFTER_SECONDS = 10
# So that the reader which opens a stream for each event keeps up.
WRITE_PAUSE_SECONDS = 0.1
DRAIN_SECONDS = 60
CLOCK_FAR_AHEAD = 2


def brief(event):
    """[token, time, transaction, kind, collection, key, the fields that are new]"""
    stamp = event["clusterTime"]
    fields = event.get("updateDescription", {}).get("updatedFields")
    return [
        event["_id"]["_data"],
        [stamp.time, stamp.inc],
        f"{event['lsid']['id'].hex()}.{event['txnNumber']}"
        if "lsid" in event
        else None,
        event["operationType"],
        event["ns"]["coll"],
        event["documentKey"]["_id"],
        event.get("fullDocument", fields),
    ]


def contents(db, session=None):
    return {
        f"{name} {document['_id']}": document
        for name in COLLECTIONS
        for document in db[name].find(session=session)
    }


def differences(events, snapshots):
    """What is wrong with the events, by themselves and beside what the collections held at some times."""
    state, ended, last = {}, set(), ["", None, None]
    pending = sorted(snapshots, key=lambda snapshot: snapshot[0])
    for event in [*events, None]:
        while pending and (event is None or pending[0][0] < event[1]):
            moment, held = pending.pop(0)
            if held != state:
                yield f"at {moment} the collections had {held}, and their events say {state}"
        if event is None:
            return
        token, _, transaction, kind, name, key, fields = event
        if last[2] and transaction != last[2]:
            ended.add(last[2])
        if token <= last[0] or transaction in ended:
            yield f"{event} comes after {last}"
        place, last = f"{name} {key}", event
        old = state.pop(place, None)
        if (old is None) != (kind == "insert"):
            yield f"{event} meets {old}"
        elif kind == "update" and fields["n"] != old["n"] + 1:
            yield f"{event} does not follow {old}"
        if kind != "delete":
            state[place] = {**(old or {}), **fields}


@registered
class Watchers(Workload):
    name = "watch"
    about = "writes and transactions, a reader that rebuilds the collections from events, and one that resumes from each"

    def prepare(self, db):
        db = db.client[DATABASE]
        db.command("create", "single", placement="single")
        db.command("create", "spread", placement="spread")
        db.create_collection("moving")
        with db.watch() as stream:
            db.client.faults.starts.insert_one({"token": stream.resume_token})

    def act(self, client, elapsed):
        if client.number < 2:
            self.write(client, elapsed)
        elif client.number == 2:
            client.record("events", "all", None, lambda: self.read(client, 1000))
        else:
            client.record("events", "each", None, lambda: self.read(client, 1))

    def write(self, client, elapsed):
        time.sleep(WRITE_PAUSE_SECONDS)
        db, choice = client.driver[DATABASE], client.random.random()

        def change(session=None):
            collection = db[client.random.choice(COLLECTIONS)]
            key = {"_id": client.random.randrange(KEYS)}
            if client.random.random() < 0.15:
                collection.delete_one(key, session=session)
            else:
                collection.update_one(
                    key, {"$inc": {"n": 1}}, upsert=True, session=session
                )

        def snapshot():
            with client.driver.start_session(snapshot=True) as session:
                held = contents(db, session)
                stamp = session._snapshot_time
            return [[stamp.time, stamp.inc], held]

        def spread():
            name, key = f"{DATABASE}.moving", {"_id": "hashed"}
            client.driver.admin.command("shardCollection", name, key=key)

        if client.number == 0 and elapsed > SPREAD_AFTER_SECONDS and not client.memory:
            client.memory = client.record("spread", None, None, spread).outcome == OK
        elif choice < 0.1:
            client.record("snapshot", None, None, snapshot)
        elif choice < 0.4:
            client.record(
                "transaction",
                None,
                None,
                lambda: client.transact(lambda s: [change(s) for _ in range(3)]),
            )
        else:
            client.record("write", None, None, change)

    def read(self, client, most):
        """Some events. With one at a time, each comes from a new stream that resumes after the last."""
        if client.memory is None:
            client.memory = {
                "token": client.db.starts.find_one()["token"],
                "stream": None,
            }
        memory = client.memory
        stream, memory["stream"] = memory["stream"], None
        if stream is None:
            stream = client.driver[DATABASE].watch(
                resume_after=memory["token"], max_await_time_ms=300
            )
        event = stream.try_next()
        # What has been taken is kept only with its token, so that a failure loses neither.
        events = [event] if event else []
        while events and len(events) < most and stream._cursor._has_next():
            events.append(stream.next())
        memory["token"] = events[-1]["_id"] if events else stream.resume_token
        if most == 1 and events:
            stream.close()
        else:
            memory["stream"] = stream
        return [brief(event) for event in events]

    def read_back(self, db):
        """All events from the start, and the collections; without these while a group's clock is far ahead."""
        start, db = db.starts.find_one()["token"], db.client[DATABASE]
        try:
            db.watch().close()
            final, seconds = contents(db), DRAIN_SECONDS
            db.ends.insert_one({})
        except OperationFailure as failure:
            if failure.code != CLOCK_FAR_AHEAD:
                raise
            final, seconds = None, 5
        events, deadline = [], time.monotonic() + seconds
        with db.watch(resume_after=start) as stream:
            while time.monotonic() < deadline:
                if event := stream.try_next():
                    if event["ns"]["coll"] == "ends":
                        break
                    events.append(brief(event))
                    deadline = time.monotonic() + seconds
        return events, final

    def verdicts(self, operations, final, budget):
        events, held = final
        done = [operation for operation in operations if operation.outcome == OK]
        end = events[-1][1] if events else [0, 0]
        snapshots = [
            o.result for o in done if o.name == "snapshot" and o.result[0] < end
        ]
        problems = list(
            differences(events, snapshots + ([] if held is None else [[end, held]]))
        )
        counts = []
        for key in ("all", "each"):
            seen = [event for o in done if o.key == key for event in o.result]
            counts.append(len(seen))
            if seen != events[: len(seen)]:
                odd = next(
                    (pair for pair in zip(seen, events) if pair[0] != pair[1]),
                    "more at the end",
                )
                problems.append(f"the reader '{key}' has seen other events: {odd}")
        problems += [
            str(o)
            for o in operations
            if o.name == "events" and o.error.startswith(("280 ", "286 "))
        ]
        good = f"{len(events)} events, {counts[0]} seen live, {counts[1]} resumes, {len(snapshots)} snapshots"
        if held is None:
            good += "; not the end, since a clock has run ahead"
        return [judged("events rebuild their collections", problems, good, all(counts))]
