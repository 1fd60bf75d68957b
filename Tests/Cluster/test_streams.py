"""Change streams through a driver: which events there are, what they hold, and from where a stream can go on."""

import json
import os
import subprocess
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from bson import Timestamp
from conftest import Cluster, raw_command
from pymongo.collation import Collation
from pymongo.errors import OperationFailure
from timing import in_time

pytestmark = pytest.mark.sharded

IMAGES = {"changeStreamPreAndPostImages": {"enabled": True}}
HISTORY_LOST = 286


@pytest.fixture(params=["single", "spread"])
def c(db, request):
    db.command("create", "c", placement=request.param)
    return db.c


def take(stream, count, seconds=60):
    events, deadline = [], time.monotonic() + seconds
    while len(events) < count:
        in_time(time.monotonic() < deadline, f"{len(events)} of {count}: {events[-3:]}")
        if event := stream.try_next():
            events.append(event)
    return events


def kinds(events):
    return [event["operationType"] for event in events]


def ids(events):
    return [event["documentKey"]["_id"] for event in events]


def code(call, *arguments, **options):
    with pytest.raises(OperationFailure) as raised:
        call(*arguments, **options)
    return raised.value.code


def now(db):
    """A time after all that this client has written."""
    time_ = db.command("ping")["operationTime"]
    return Timestamp(time_.time, time_.inc + 1)


def metric(cluster, name):
    """Its values on all nodes."""
    values = []
    for number in range(cluster.size):
        address = f"http://127.0.0.1:{cluster.base + 1000 + number}/metrics"
        with urllib.request.urlopen(address) as page:
            lines = page.read().decode().splitlines()
        values += [int(line.split()[-1]) for line in lines if line.startswith(name)]
    return values


def flushing(cluster, complaint):
    """Has all nodes write their tables before each round. Only tables count towards a log's bytes, and a node that is
    behind at one round may lead at the next."""
    deadline = time.monotonic() + 60
    while True:
        in_time(time.monotonic() < deadline, complaint)
        for address in cluster.addresses:
            assert raw_command(address, {"fsync": 1, "$db": "admin"})["ok"]
        yield
        time.sleep(0.2)


def test_each_kind_of_write_is_an_event_and_what_changes_nothing_is_none(c):
    c.insert_one({"_id": "before"})
    with c.watch() as stream:
        c.insert_one({"_id": 1, "a": 1, "l": [1]})
        c.update_one({"_id": 1}, {"$set": {"a": 1}})
        c.update_one({"_id": 1}, {"$unset": {"a": 1}, "$push": {"l": 2}})
        c.find_one_and_replace({"_id": 1}, {"b": 1})
        c.update_one({"_id": 2}, {"$set": {"a": 1}}, upsert=True)
        assert code(c.insert_one, {"_id": 2}) == 11000
        c.delete_many({"_id": 1})
        c.drop()
        events = list(stream)
    assert kinds(events) == [
        "insert",
        "update",
        "replace",
        "insert",
        "delete",
        "drop",
        "invalidate",
    ]
    assert ids(events[:5]) == [1, 1, 1, 2, 1]
    assert events[1]["updateDescription"] == {
        "updatedFields": {"l.1": 2},
        "removedFields": ["a"],
        "truncatedArrays": [],
    }
    assert events[2]["fullDocument"] == {"_id": 1, "b": 1}
    assert events[0]["ns"] == {"db": c.database.name, "coll": "c"}
    for field in (lambda e: e["_id"]["_data"], lambda e: e["clusterTime"]):
        assert [field(e) for e in events] == sorted(field(e) for e in events)


def test_C28_a_stream_goes_on_from_each_of_its_tokens_at_any_node(c, cluster):
    with c.watch() as stream:
        start = stream.resume_token
        c.insert_many({"_id": n} for n in range(12))
        c.update_many({}, {"$set": {"n": 1}})
        events = take(stream, 24)
    for place, token in enumerate([start] + [event["_id"] for event in events]):
        other = cluster.node(1 + place % 3)[c.database.name].c
        with other.watch(resume_after=token, max_await_time_ms=10) as stream:
            assert take(stream, 24 - place) == events[place:]
            assert stream.try_next() is None


@pytest.mark.parametrize("count", [6, 3000])
def test_C28_the_events_of_a_transaction_are_together_and_an_aborted_one_has_none(
    c, count
):
    db = c.database
    db.other.insert_one({"_id": 0})
    with db.watch() as stream, db.client.start_session() as session:
        session.start_transaction()
        c.insert_one({"_id": "aborted"}, session=session)
        session.abort_transaction()
        with session.start_transaction():
            c.insert_many(({"_id": n} for n in range(count)), session=session)
            db.other.insert_one({"_id": "between"})
            c.update_one({"_id": 0}, {"$set": {"a": 1}}, session=session)
            c.delete_one({"_id": 0}, session=session)
            db.other.delete_one({"_id": 0}, session=session)
        c.insert_one({"_id": "after"})
        first, *own, last = take(stream, count + 5)
        assert ids([first, last]) == ["between", "after"]
        assert {(e["clusterTime"], e["lsid"]["id"]) for e in own} == {
            (own[0]["clusterTime"], session.session_id["id"])
        }
    zero = [e for e in own if e["documentKey"] == {"_id": 0} and e["ns"]["coll"] == "c"]
    assert kinds(zero) == ["insert", "update", "delete"]


@pytest.mark.largest_documents
def test_a_transaction_may_be_as_large_when_it_is_watched(db):
    db.command("create", "c", placement="single")
    with db.c.watch([{"$project": {"documentKey": 1}}]) as stream:
        with db.client.start_session() as session, session.start_transaction():
            for n in range(80):
                db.c.insert_one({"_id": n, "text": "x" * 500_000}, session=session)
        assert ids(take(stream, 80)) == list(range(80))


def test_a_transaction_that_wrote_before_anybody_watched_is_run_again(db):
    db.c.insert_one({"_id": 0})
    streams = []

    def body(session):
        db.c.insert_one({"_id": 1}, session=session)
        streams.append(db.c.watch())

    with db.client.start_session() as session:
        session.with_transaction(body)
    assert ids(take(streams[0], 1)) == [1]


def test_C28_a_collection_is_spread_and_gathered_unnoticed(cluster):
    db = cluster.client()[f"moving{time.monotonic_ns()}"]
    db.c.insert_many({"_id": n, "u": n, "n": 0} for n in range(300))
    with db.c.watch(show_expanded_events=True) as stream, ThreadPoolExecutor(1) as pool:
        start = stream.resume_token
        writes = pool.submit(
            lambda: [
                db.c.update_one({"_id": n % 7}, {"$inc": {"n": 1}}) for n in range(700)
            ]
        )
        db.c.create_index("u", unique=True)
        db.c.drop_index("u_1")
        db.client.admin.command(
            "shardCollection", db.c.full_name, key={"_id": "hashed"}
        )
        writes.result()
        events = take(stream, 703)
    updates = [event for event in events if event["operationType"] == "update"]
    others = [kind for kind in kinds(events) if kind != "update"]
    assert others == ["createIndexes", "dropIndexes", "shardCollection"]
    for key in range(7):
        own = [e for e in updates if e["documentKey"]["_id"] == key]
        counts = [e["updateDescription"]["updatedFields"]["n"] for e in own]
        assert counts == list(range(1, 101))
    with db.c.watch(resume_after=start, show_expanded_events=True) as stream:
        assert take(stream, 703) == events
    db.client.drop_database(db)


def test_changes_of_the_catalog_and_the_ends_of_streams(db):
    db.kept.insert_one({"_id": 0})
    streams = {name: db[name].watch() for name in ("a", "b", "never")}
    with db.watch(show_expanded_events=True) as expanded, db.watch() as plain:
        db.a.insert_one({"_id": 1})
        db.command("collMod", "a", validationLevel="off")
        db.create_collection("b")
        db.a.rename("b", dropTarget=True)
        db.b.insert_one({"_id": 2})
        db.command("create", "view", viewOn="b")
        db.view.drop()
        db.kept.aggregate([{"$out": "b"}])
        db.client.drop_database(db)
        events, plain_events = list(expanded), list(plain)
    assert kinds(events) == [
        "create",
        "insert",
        "modify",
        "create",
        "rename",
        "insert",
        "create",
        "drop",
        "create",
        "insert",
        "rename",
        "drop",
        "drop",
        "dropDatabase",
        "invalidate",
    ]
    assert kinds(plain_events) == [
        k for k in kinds(events) if k not in ("create", "modify")
    ]
    assert events[2]["operationDescription"] == {"validationLevel": "off"}
    assert events[4]["to"] == events[5]["ns"] == {"db": db.name, "coll": "b"}
    assert (
        events[4]["operationDescription"]["dropTarget"] == events[3]["collectionUUID"]
    )
    assert kinds(streams["a"]) == ["insert", "rename", "invalidate"]
    assert kinds(streams["never"]) == ["invalidate"]
    rename, invalidate = streams["b"]
    assert kinds(db.b.watch(resume_after=rename["_id"])) == ["invalidate"]
    assert code(db.b.watch, resume_after=invalidate["_id"]) == 260
    assert kinds(db.b.watch(start_after=invalidate["_id"])) == [
        "insert",
        "rename",
        "invalidate",
    ]


def test_what_a_cap_and_a_time_to_live_delete_is_told(db):
    db.create_collection("capped", capped=True, size=4096, max=2)
    with db.capped.watch() as stream:
        db.capped.insert_many({"_id": n} for n in range(3))
        events = take(stream, 4)
    assert (kinds(events)[3], ids(events)) == ("delete", [0, 1, 2, 0])


def test_documents_before_and_after_and_as_they_are_now(c):
    def both(mode):
        return c.watch(full_document=mode, full_document_before_change=mode)

    c.insert_many([{"_id": 1, "n": 0}, {"_id": 2, "n": 0}])
    available, required = both("whenAvailable"), both("required")
    looked_up = c.watch(
        [{"$match": {"fullDocument.n": {"$ne": 1}}}], full_document="updateLookup"
    )
    c.database.command("collMod", "c", **IMAGES)
    c.update_one({"_id": 1}, {"$inc": {"n": 1}})
    c.database.command("collMod", "c", changeStreamPreAndPostImages={"enabled": False})
    c.update_one({"_id": 1}, {"$inc": {"n": 1}})
    c.update_one({"_id": 2}, {"$inc": {"n": 1}})
    c.delete_one({"_id": 2})
    images = [
        (e["fullDocumentBeforeChange"], e["fullDocument"]) for e in take(available, 2)
    ]
    assert images == [({"_id": 1, "n": 0}, {"_id": 1, "n": 1}), (None, None)]
    assert take(required, 1)[0]["fullDocument"]["n"] == 1
    assert code(take, required, 1) == 47
    current = [event["fullDocument"] for event in take(looked_up, 3)]
    assert current == [{"_id": 1, "n": 2}, {"_id": 1, "n": 2}, None]


def test_a_pipeline_with_a_collation_and_a_token_that_moves_on_without_events(c):
    stages = [
        {"$match": {"fullDocument.name": "ÄPFEL"}},
        {"$project": {"name": {"$concat": ["$fullDocument.name", "!"]}}},
    ]
    # The driver's watch() does not send its collation.
    with c.aggregate(
        [{"$changeStream": {}}, *stages], collation=Collation("de", strength=1)
    ) as stream:
        c.insert_many([{"name": "birnen"}, {"name": "apfel"}, {"name": "pflaumen"}])
        (event,) = take(stream, 1)
        assert event == {"_id": event["_id"], "name": "apfel!"}
    with c.watch(stages, max_await_time_ms=50) as stream:
        first, deadline = stream.resume_token["_data"], time.monotonic() + 20
        while stream.resume_token["_data"] <= first:
            assert stream.try_next() is None
            in_time(time.monotonic() < deadline, "the token stood still for 20 s")


@pytest.mark.largest_documents
def test_a_large_event_is_an_error_or_split_and_resumed_between_its_fragments(db):
    c = db.create_collection("c", **IMAGES)
    c.insert_one({"_id": 1, "v": "a" * 9_000_000})
    split, options = (
        [{"$changeStreamSplitLargeEvent": {}}],
        {"full_document_before_change": "required"},
    )
    whole, parts = c.watch(**options), c.watch(split, **options)
    c.replace_one({}, {"v": "b" * 9_000_000})
    assert code(take, whole, 1) == 10334
    first, second = take(parts, 2)
    assert [e["splitEvent"] for e in (first, second)] == [
        {"fragment": n, "of": 2} for n in (1, 2)
    ]
    assert (
        first["fullDocument"]["v"][0],
        second["fullDocumentBeforeChange"]["v"][0],
    ) == ("b", "a")
    assert take(c.watch(split, resume_after=first["_id"], **options), 1) == [second]


def test_a_stream_begins_before_anybody_watched_from_the_history_of_the_tables(c):
    c.insert_one({"_id": "before", "n": 0})
    start = now(c.database)
    c.insert_many({"_id": n} for n in range(2500))
    for n in range(1, 4):
        c.update_one({"_id": "before"}, {"$set": {"n": n}})
    c.delete_one({"_id": "before"})
    with c.watch(start_at_operation_time=start) as stream:
        c.insert_one({"_id": "after"})
        events = take(stream, 2505)
    assert sorted(ids(events[:2500])) == list(range(2500))
    assert [
        e["updateDescription"]["updatedFields"]["n"] for e in events[2500:2503]
    ] == [1, 2, 3]
    assert (kinds(events[2503:]), ids(events[2503:])) == (
        ["delete", "insert"],
        ["before", "after"],
    )
    # The database's recording has the collection's as they are.
    assert take(c.database.watch(start_at_operation_time=start), 2505) == events


def test_a_time_of_which_nothing_is_known_is_refused_at_once(db):
    db.c.insert_one({})
    start = now(db)
    db.c.insert_one({})
    db.c.drop()
    assert code(db.c.watch, start_at_operation_time=start) == HISTORY_LOST
    assert code(db.c.watch, start_at_operation_time=Timestamp(1, 1)) == HISTORY_LOST


@pytest.mark.parametrize(
    "stages, expected",
    [
        ([{"$changeStream": {"other": 1}}], 40415),
        ([{"$changeStream": {"fullDocument": "x"}}], 2),
        ([{"$changeStream": {"allChangesForCluster": True}}], 72),
        ([{"$changeStream": {"resumeAfter": {}}}], 40647),
        ([{"$changeStream": {"resumeAfter": {"_data": "zz"}}}], 9),
        ([{"$changeStream": {"resumeAfter": {"_data": "82" * 30}}}], 280),
        ([{"$changeStream": {}}, {"$limit": 1}], 20),
        ([{"$changeStream": {}}, {"$out": "x"}], 20),
        ([{"$changeStream": {}}, {"$nothing": 1}], 40324),
        ([{"$match": {}}, {"$changeStream": {}}], 40602),
        ([{"$changeStreamSplitLargeEvent": {}}], 20),
    ],
)
def test_what_makes_no_sense_is_refused(db, stages, expected):
    assert code(db.c.aggregate, stages) == expected


def test_views_and_the_servers_own_databases_are_not_watched(db):
    db.command("create", "view", viewOn="c")
    assert code(db.view.watch) == 166
    assert code(db.client.admin.watch) == code(db.client.config.c.watch) == 73


def test_many_streams_that_fall_behind_get_all_and_hold_no_node(db, cluster):
    c = cluster.node(1)[db.name].c
    keep = [{"$match": {"fullDocument.last": True}}, {"$project": {"documentKey": 1}}]
    streams = [c.watch(keep) for _ in range(24)]
    assert sum(metric(cluster, "cairn_change_streams_open")) >= 24
    for n in range(20):
        c.insert_many({"text": "x" * 100_000, "last": k == 9} for k in range(10))
    # The router hears of changes after their writer has its answer.
    deadline = time.monotonic() + 10
    while max(metric(cluster, "cairn_change_stream_lag_milliseconds")) == 0:
        in_time(time.monotonic() < deadline, "no stream is said to be behind")
        c.insert_one({"last": False})
        time.sleep(0.1)
    with ThreadPoolExecutor(24) as pool:
        seen = list(pool.map(lambda stream: ids(take(stream, 20)), streams))
    assert all(other == seen[0] for other in seen)
    for stream in streams:
        stream.close()


def test_cairn_watch_prints_lines_and_goes_on_after_one(db, cluster):
    def watch(*words):
        command = [
            cluster.environment["CAIRN_BINARY"],
            "watch",
            db.c.full_name,
            cluster.addresses[0],
            *words,
        ]
        return subprocess.Popen(
            command, text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE
        )

    with watch() as first:
        assert first.stderr.readline().startswith("watching")
        db.c.insert_many({"_id": n, "text": "two\nlines"} for n in range(3))
        db.c.drop()
        lines = first.communicate(timeout=60)[0].splitlines()
    assert first.returncode == 0
    assert kinds(map(json.loads, lines)) == ["insert"] * 3 + ["drop", "invalidate"]
    for token in (lines[0], json.loads(lines[0])["_id"]["_data"]):
        with watch("--after", token) as second:
            assert second.communicate(timeout=60)[0].splitlines() == lines[1:]
    with watch("--after", "nonsense") as third:
        assert "hex" in third.communicate(timeout=60)[1] and third.returncode == 1


def test_a_log_is_measured_on_nodes_that_never_read_it(cluster, db):
    db.command("create", "c", placement="single")
    (shard,) = db.command("collStats", "c")["shards"]
    name = f'cairn_change_log_bytes{{group="{shard[1:]}"}}'
    db.c.watch().close()
    before = min(metric(cluster, name))
    db.c.insert_many({"noise": os.urandom(10_000)} for _ in range(200))
    for _ in flushing(cluster, "a node does not count its records"):
        if sum(size > before + 1_500_000 for size in metric(cluster, name)) == 3:
            break


@pytest.fixture(scope="module")
def recording_cluster():
    settings = {"RECORD": "always", "KEEP_SECONDS": "100", "KEEP_BYTES": str(1 << 20)}
    cluster = Cluster(
        environment={f"CAIRN_CHANGE_STREAMS_{k}": v for k, v in settings.items()}
    )
    try:
        cluster.up()
        deadline = time.monotonic() + 30
        while sum(metric(cluster, "cairn_change_log_recordings")) < 21:
            in_time(time.monotonic() < deadline, "the deadline has passed")
            time.sleep(0.1)
        cluster.wait_for_times()
        yield cluster
    finally:
        cluster.remove()


def test_C28_all_is_recorded_on_request_and_outlives_all_nodes(recording_cluster):
    cluster = recording_cluster
    db = cluster.client().always
    db.c.insert_one({"_id": 0})
    start = now(db)
    db.c.replace_one({}, {"a": 1})
    db.c.rename("d")
    with db.watch(start_at_operation_time=start) as stream:
        assert kinds(take(stream, 2)) == ["replace", "rename"]
        for word in ("kill", "start"):
            for number in (1, 2, 3):
                cluster.run(word, number)
        cluster.wait_for_leaders()
        db.d.insert_one({"_id": 1})
        assert ids(take(stream, 1)) == [1]


def test_a_log_stays_within_its_bytes_and_says_so_to_who_has_fallen_out(
    recording_cluster,
):
    cluster = recording_cluster
    db = cluster.client().bounded
    db.command("create", "c", placement="single")
    with db.c.watch() as stream:
        old = stream.resume_token
    for _ in range(30):
        db.c.insert_many({"noise": os.urandom(10_000)} for _ in range(20))
    with pytest.raises(OperationFailure) as raised:
        for _ in flushing(cluster, "the log was not trimmed"):
            db.c.watch(resume_after=old).close()
    assert raised.value.code == HISTORY_LOST
    assert min(metric(cluster, "cairn_change_log_keep_bytes")) == 1 << 20
    with db.c.watch() as stream:
        db.c.insert_one({"_id": "new"})
        assert ids(take(stream, 1)) == ["new"]
