"""Usual commands, each with one of its parts blown up. Most of them are nonsense."""

import functools

import bson
from bson.raw_bson import RawBSONDocument

FILTER = {"a": {"$in": [1]}}
STATEMENT = {"q": {"a": 1}, "u": {"$set": {"b": 1}}, "upsert": True, "hint": {"_id": 1}}
READ = {"find": "c", "filter": FILTER, "sort": {"a": 1}, "projection": {"a": 1}}
INDEX = {"key": {"b": 1}, "name": "b", "partialFilterExpression": FILTER}
WILDCARD = {"key": {"$**": 1}, "name": "w", "wildcardProjection": {"a": 1}}
JOIN = {"from": "c", "localField": "a", "foreignField": "a", "as": "j"}


def aggregate(*stages):
    return {"aggregate": "c", "pipeline": list(stages), "cursor": {}}


# They run in a database that has the collection `c` and the view `v`.
COMMANDS = {
    "find": READ,
    "find by id": {"find": "c", "filter": {"_id": 1}},
    "find options": {
        "find": "c",
        "let": {"x": 1},
        "collation": {"locale": "de"},
        "comment": "x",
        "readConcern": {"level": "local"},
        "$readPreference": {"mode": "nearest", "tags": [{"a": "b"}]},
    },
    "find bounds": {"find": "c", "hint": {"_id": 1}, "min": {"_id": 1}},
    "find in view": {**READ, "find": "v"},
    "explain": {"explain": READ, "verbosity": "executionStats"},
    "count": {"count": "c", "query": {"a": 1}},
    "distinct": {"distinct": "c", "key": "a", "query": {"a": 1}},
    "distinct in view": {"distinct": "v", "key": "a"},
    "insert": {
        "insert": "c",
        "documents": [{"_id": 77, "a": 1}],
        "writeConcern": {"w": 1},
    },
    "update": {"update": "c", "updates": [STATEMENT], "let": {"x": 1}},
    "update by id": {"update": "c", "updates": [{"q": {"_id": 1}, "u": {"b": 1}}]},
    "delete": {"delete": "c", "deletes": [{"q": {"_id": 1}, "limit": 1}]},
    "findAndModify": {
        "findAndModify": "c",
        "query": {"a": 1},
        "sort": {"a": 1},
        "fields": {"a": 1},
        "update": [{"$set": {"b": 1}}],
    },
    "group": aggregate({"$group": {"_id": "$a", "n": {"$sum": 1}}}),
    "sort": aggregate({"$sort": {"a": 1}}, {"$unset": ["b"]}),
    "lookup": aggregate({"$lookup": JOIN}),
    "facet": aggregate({"$facet": {"f": [{"$limit": 1}]}}),
    "merge": aggregate({"$merge": {"into": "m", "on": ["_id"]}}),
    "watch": aggregate({"$changeStream": {"resumeAfter": {"_data": "00"}}}),
    "create": {"create": "n", "validator": FILTER, "validationLevel": "strict"},
    "create view": {"create": "n", "viewOn": "c", "pipeline": [{"$match": {"a": 1}}]},
    "collMod": {"collMod": "c", "validator": {"$jsonSchema": {"required": ["a"]}}},
    "hide": {"collMod": "c", "index": {"keyPattern": {"a": 1}, "hidden": True}},
    "index": {"createIndexes": "c", "indexes": [INDEX]},
    "wildcard": {"createIndexes": "c", "indexes": [WILDCARD]},
    "dropIndexes": {"dropIndexes": "c", "index": ["a"]},
    "listCollections": {"listCollections": 1, "filter": {"name": "c"}},
    "killCursors": {"killCursors": "c", "cursors": [bson.Int64(1)]},
    "profile": {"profile": 0, "filter": {"op": "none"}},
    "hello": {"hello": 1, "compression": ["none"], "saslSupportedMechs": "a.b"},
    "listIndexes": {"listIndexes": "c", "cursor": {"batchSize": 1}},
    "getMore": {"getMore": bson.Int64(1), "collection": "c"},
    "session": {"ping": 1, "lsid": {"id": 1}, "$clusterTime": {"clusterTime": 1}},
    "collStats": {"collStats": "c", "scale": 1},
    "dataSize": {"dataSize": "d.c", "keyPattern": {"_id": 1}},
    "planCacheClear": {"planCacheClear": "c", "query": {"a": 1}},
    "serverStatus": {"serverStatus": 1, "metrics": 1},
    "saslStart": {"saslStart": 1, "mechanism": "SCRAM-SHA-256", "payload": b"n"},
    "usersInfo": {"usersInfo": ["a"]},
}
ADMIN_COMMANDS = {
    "bulkWrite": {
        "bulkWrite": 1,
        "ops": [{"update": 0, "filter": {"a": 1}, "updateMods": {"b": 1}}],
        "nsInfo": [{"ns": "d.c"}],
    },
    "renameCollection": {"renameCollection": "d.x", "to": "d.y"},
    "shardCollection": {"shardCollection": "d.c", "key": {"_id": "hashed"}},
    "currentOp": {"currentOp": 1, "op": "none"},
    "getParameter": {"getParameter": 1, "logLevel": 1},
    "getLog": {"getLog": "global"},
    "listDatabases": {"listDatabases": 1, "filter": {"name": "d"}},
}


def raw(elements):
    return RawBSONDocument((len(elements) + 5).to_bytes(4, "little") + elements + b"\0")


@functools.lru_cache(maxsize=8)
def fields(element, size):
    """So many bytes of fields that all have the value of one element without a name."""
    kind, value = element[:1], element[2:]
    names = range(size // (len(element) + 7))
    return b"".join(b"%bf%d\0%b" % (kind, n, value) for n in names)


def wide(value, size):
    """A document with more fields like its last one; else one in the value's place."""
    given = value if isinstance(value, dict) else {}
    last = bson.encode({"": next(reversed(given.values()), 1)})[4:-1]
    return raw(bson.encode(given)[4:-1] + fields(last, size))


def long(value, size):
    """An array with more items like its first one; else one in the value's place."""
    item = value[0] if isinstance(value, list) else 1
    count = size // len(bson.encode({"f": item}))
    if isinstance(item, str):
        return [f"{item}{n}" for n in range(count * 2 // 3)]
    if isinstance(item, int):
        return [type(item)(n) for n in range(count, 0, -1)]
    return [item] * count


def text(value, size):
    return (value if isinstance(value, str) else "") + "é.a" * (size // 4)


def named(value, size):
    """A document with one more field, of a long name."""
    return {**value, text("", size): 1}


def places(value, path=()):
    yield path, value
    if isinstance(value, (dict, list)):
        for key in value if isinstance(value, dict) else range(len(value)):
            yield from places(value[key], (*path, key))


def replaced(value, path, way, size):
    if not path:
        return way(value, size)
    copy = value.copy()
    copy[path[0]] = replaced(value[path[0]], path[1:], way, size)
    return copy


def ways(value):
    if isinstance(value, dict):
        return wide, named
    return (long, wide) if isinstance(value, list) else (wide, long, text)


def cases():
    """By its name, what makes each command with a given size."""
    return {
        f"{name}: {way.__name__} {'/'.join(map(str, path))}": functools.partial(
            replaced, command, path, way
        )
        for name, command in (COMMANDS | ADMIN_COMMANDS).items()
        for path, value in places(command)
        for way in ways(value)
    }


def addressed(command, database):
    """With its database and a time limit, without decoding the command."""
    elements = bson.encode(command)[4:-1]
    if elements[1 : elements.index(0)].decode() in ADMIN_COMMANDS:
        database = "admin"
    return raw(elements + bson.encode({"$db": database, "maxTimeMS": 500})[4:-1])
