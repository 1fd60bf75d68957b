"""Numbers and times at the ends of their types, wherever a command takes one."""

import math

import pytest
from bson import Binary, Decimal128, Int64, Timestamp
from conftest import raw_command

pytestmark = pytest.mark.sharded

NUMBERS = [
    -1,
    0,
    2**31 - 1,
    -(2**31),
    Int64(2**63 - 1),
    Int64(-(2**63)),
    2.0**63,
    1e308,
    0.5,
]
NUMBERS += [math.inf, -math.inf, math.nan, Decimal128("1E+6000"), Decimal128("NaN")]
INTERNAL_ERROR = 1


def commands(n):
    stages = [
        {"$limit": n},
        {"$skip": n},
        {"$sample": {"size": n}},
        {"$bucketAuto": {"groupBy": "$a", "buckets": n}},
    ]
    stages.append(
        {
            "$graphLookup": {
                "from": "c",
                "startWith": "$a",
                "connectFromField": "a",
                "connectToField": "_id",
                "as": "b",
                "maxDepth": n,
            }
        }
    )
    yield from (
        {"aggregate": "c", "pipeline": [stage, stage], "cursor": {}} for stage in stages
    )
    yield {"aggregate": "c", "pipeline": [], "cursor": {"batchSize": n}}
    for name in ("limit", "skip", "batchSize", "maxTimeMS"):
        yield {"find": "c", name: n}
        yield {"count": "c", name: n}
    yield {"find": "c", "sort": {"a": 1}, "limit": n, "skip": n, "batchSize": n}
    yield {"count": "c", "limit": n, "skip": n}
    yield {
        "find": "c",
        "projection": {"list": {"$slice": [n, n]}},
        "filter": {"a": {"$mod": [n, n]}},
    }
    yield {"listCollections": 1, "cursor": {"batchSize": n}}
    yield {"listIndexes": "c", "cursor": {"batchSize": n}}
    yield {"collStats": "c", "scale": n}
    yield {"dbStats": 1, "scale": n}
    yield {"delete": "none", "deletes": [{"q": {}, "limit": n}]}
    yield {"insert": "d", "documents": [{}], "writeConcern": {"w": n, "wtimeout": n}}
    yield {
        "insert": "d",
        "documents": [{}],
        "lsid": {"id": Binary(bytes(16), 4)},
        "txnNumber": n,
    }
    yield {
        "update": "c",
        "updates": [
            {
                "q": {"_id": 0},
                "u": {"$push": {"list": {"$each": [1], "$slice": n, "$position": n}}},
            }
        ],
    }
    yield {
        "createIndexes": "timed",
        "indexes": [{"key": {"at": 1}, "name": "at", "expireAfterSeconds": n}],
    }
    yield {"collMod": "timed", "index": {"name": "at", "expireAfterSeconds": n}}
    yield {"create": "capped", "capped": True, "size": n, "max": n}
    yield {"insert": "capped", "documents": [{}]}
    yield {"hello": 1, "maxAwaitTimeMS": n}


@pytest.mark.parametrize("number", NUMBERS, ids=str)
def test_E24_an_extreme_number_gets_an_answer_or_an_error_that_says_why(
    db, shared_cluster, number
):
    def ask(command):
        reply = raw_command(shared_cluster.addresses[0], {**command, "$db": db.name})
        assert reply["ok"] or (reply["errmsg"] and reply["code"] != INTERNAL_ERROR), (
            command,
            reply,
        )
        return reply

    db.c.insert_many({"_id": n, "a": n, "list": [1, 2]} for n in range(5))
    for command in commands(number):
        ask(command)
    for name in ("batchSize", "maxTimeMS"):
        ask(
            {
                "getMore": ask({"find": "c", "batchSize": 1})["cursor"]["id"],
                "collection": "c",
                name: number,
            }
        )
    assert db.c.count_documents({}) == 5
    assert shared_cluster.run("status").count("state=up") == 3


@pytest.mark.parametrize("name", ["limit", "skip", "batchSize", "maxTimeMS"])
def test_E24_a_negative_count_is_refused_by_its_name(db, name):
    reply = db.command({"find": "c", name: -1}, check=False)
    assert not reply["ok"] and name.lower() in reply["errmsg"].lower()


@pytest.mark.parametrize(
    "signature",
    [
        None,
        {"hash": bytes(20), "keyId": Int64(0)},
        {"hash": b"forged", "keyId": Int64(7)},
    ],
)
def test_E18_a_time_that_a_client_names_moves_no_clock(db, shared_cluster, signature):
    def ask(address, **command):
        return raw_command(address, {**command, "$db": db.name})

    future = Timestamp(2**32 - 1, 2**32 - 1)
    poison = {
        "$clusterTime": {
            "clusterTime": future,
            **({"signature": signature} if signature else {}),
        }
    }
    first = shared_cluster.addresses[0]
    before = ask(first, insert="c", documents=[{"_id": 0}])["operationTime"].time
    assert ask(first, insert="c", documents=[{"_id": 1}], **poison)["n"] == 1
    ask(first, find="c", readConcern={"afterClusterTime": future}, **poison)
    for address in shared_cluster.addresses:
        reply = ask(
            address,
            findAndModify="c",
            query={"_id": 1},
            update={"$currentDate": {"at": {"$type": "timestamp"}}},
            new=True,
        )
        for time in (
            reply["operationTime"],
            reply["$clusterTime"]["clusterTime"],
            reply["value"]["at"],
        ):
            assert abs(time.time - before) < 60
