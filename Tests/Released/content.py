#!/usr/bin/env python3
"""A bit of everything that is stored: written to a server, or compared with what was written to a released one.

usage: content.py write URI EXPECTED.json     content.py check URI EXPECTED.json

What is compared is what a driver sees: documents byte for byte, options, indexes, and answers that come by way of indexes.
`write` may come to write more; what folders of older builds hold is compared as far as their expected.json goes.
"""

import contextlib
import datetime
import hashlib
import json
import sys

import later
from bson import (
    Binary,
    Code,
    DBRef,
    Decimal128,
    Int64,
    MaxKey,
    MinKey,
    ObjectId,
    Regex,
    Timestamp,
    encode,
    json_util,
)
from pymongo import ASCENDING, DESCENDING, HASHED, MongoClient
from pymongo.collation import Collation
from pymongo.errors import OperationFailure

DATABASE = "released"
CASELESS = Collation("en", strength=2)


def everything(i):
    """A document with a value of every type."""
    return {
        "_id": i, "int": i, "long": Int64(2**40 + i), "double": i / 7, "decimal": Decimal128(f"{i}.{i:03}"),
        "text": f"Zürich {i} – ✓", "none": None, "true": i % 2 == 0,
        "when": datetime.datetime(1969, 12, 31) + datetime.timedelta(days=i, milliseconds=i),
        "oid": ObjectId(f"{i:024x}"), "bytes": Binary(bytes([i % 256] * (i % 40)), 0),
        "uuid": Binary(hashlib.md5(str(i).encode()).digest(), 4), "regex": Regex("^a.b$", "i"), "code": Code("f()"),
        "ts": Timestamp(i, 1), "min": MinKey(), "max": MaxKey(), "tags": [f"t{i % 5}", f"t{i % 7}", [i, {"deep": i}]],
        "sub": {"a": {"b": i % 10}, "c.d": 1}, "ref": DBRef("other", i), "nan": float("nan"), "minus": -0.0,
    }


def write(db):
    db.client.drop_database(DATABASE)
    plain = db.plain
    plain.insert_many([everything(i) for i in range(400)])
    plain.create_index([("int", ASCENDING)], name="by int")
    plain.create_index([("sub.a.b", ASCENDING), ("double", DESCENDING)])
    plain.create_index([("tags", ASCENDING)])
    plain.create_index([("text", ASCENDING)], unique=True, collation=CASELESS)
    plain.create_index([("oid", HASHED)])
    plain.create_index([("sub.$**", ASCENDING)])
    plain.create_index([("decimal", ASCENDING)], partialFilterExpression={"int": {"$gt": 200}})
    plain.create_index([("nothing", ASCENDING)], sparse=True)
    plain.create_index([("when", ASCENDING)], expireAfterSeconds=2**31 - 1, hidden=True)
    plain.update_many({"int": {"$mod": [3, 0]}}, {"$inc": {"long": 1}, "$push": {"tags": "more"}})
    plain.delete_many({"int": {"$mod": [11, 0]}})
    for placement in ("spread", "single"):
        db.command("create", placement, placement=placement)
        db[placement].insert_many([{"_id": f"{placement} {i}", "n": i, "pad": "x" * 200} for i in range(600)])
        db[placement].create_index("n")
    db.command("create", "ids of all kinds", placement="spread")
    db["ids of all kinds"].insert_many([{"_id": value} for value in (
        1, 2.5, "a", None, True, Decimal128("7.5"), {"a": 1}, ObjectId("0" * 24), datetime.datetime(2026, 1, 1), Binary(b"x", 0),
        MinKey(), MaxKey(), Timestamp(1, 1))])
    db.create_collection("capped", capped=True, size=100_000, max=50)
    db.capped.insert_many([{"_id": i} for i in range(80)])
    db.create_collection("checked", validationLevel="moderate", validationAction="error", validator={
        "$jsonSchema": {"bsonType": "object", "required": ["n"], "properties": {"n": {"bsonType": "int"}}}})
    db.checked.insert_many([{"_id": i, "n": i} for i in range(20)])
    db.create_collection("caseless", collation=CASELESS)
    db.caseless.insert_many([{"_id": i, "name": name} for i, name in enumerate(["Ann", "ann", "Bob", "éva", "Eva"])])
    db.members.create_index("name", unique=True, collation=CASELESS)
    db.members.create_index("roles.id", unique=True, sparse=True)
    db.members.insert_many([{"_id": 1, "name": "Malmo", "roles": []}, {"_id": 2, "name": "Ann", "roles": [{"id": 1}]}])
    # What builds took before they had ICU and PCRE2.
    with contextlib.suppress(OperationFailure):
        db.members.insert_one({"_id": 3, "name": "\N{FULLWIDTH LATIN CAPITAL LETTER A}nn"})
        db.create_collection("lenient", validator={"mail": {"$regex": "@", "$options": "g"}})
        db.lenient.insert_one({"_id": 1, "mail": "a@b"})
    db.command("create", "clustered", clusteredIndex={"key": {"_id": 1}, "unique": True})
    db.clustered.insert_many([{"_id": i, "n": -i} for i in range(50)])
    db.create_collection("seen", viewOn="plain", pipeline=[
        {"$match": {"int": {"$lt": 20}}}, {"$project": {"int": 1, "text": 1}}])
    db.large.insert_many([{"_id": i, "blob": Binary(hashlib.sha256(str(i).encode()).digest() * 8000)} for i in range(4)])
    db.renamed_before.insert_one({"_id": 1})
    db.renamed_before.rename("renamed")
    db.dropped.insert_one({"_id": 1})
    db.dropped.drop()
    db.command("dropAllUsersFromDatabase")
    db.command("dropAllRolesFromDatabase")
    right = {"resource": {"db": db.name, "collection": "plain"}, "actions": ["insert"]}
    db.command("createRole", "filler", privileges=[right], roles=["read"])
    db.command("createUser", "ada", pwd="granite", roles=["filler"])


def digest(documents):
    """Their number and a hash of all their bytes."""
    count, hashed = 0, hashlib.sha256()
    for document in documents:
        hashed.update(encode(document))
        count += 1
    return f"{count} {hashed.hexdigest()}"


def plain_json(value):
    return json.loads(json_util.dumps(value, sort_keys=True))


def read(db):
    """What a driver sees, as texts and numbers by what they are about."""
    infos = {info["name"]: info for info in db.list_collections()}
    seen = {"collections": sorted(infos)}
    for name, info in infos.items():
        collection = db[name]
        seen[f"{name}: options"] = plain_json({"type": info["type"], "options": info["options"]})
        seen[f"{name}: documents"] = digest(collection.find().sort([("$natural" if name == "capped" else "_id", 1)]))
        seen[f"{name}: count"] = collection.count_documents({})
        if info["type"] != "view":
            seen[f"{name}: indexes"] = plain_json(sorted(collection.list_indexes(), key=lambda index: index["name"]))
            seen[f"{name}: valid"] = db.command("validate", name).get("valid")
    users = db.command("usersInfo", "ada", showPrivileges=True)["users"]
    seen["users"] = [plain_json({name: user[name] for name in ("roles", "mechanisms", "inheritedRoles")}) for user in users]
    plain = db.plain
    answers = {
        "by int": plain.find({"int": {"$gte": 17, "$lt": 40}}).hint("by int"),
        "by tag": plain.find({"tags": "t3"}).sort("_id"),
        "by text": plain.find({"text": "ZÜRICH 9 – ✓"}).collation(CASELESS),
        "by part": plain.find({"decimal": {"$gt": Decimal128("390")}, "int": {"$gt": 200}}).sort("_id"),
        "spread by n": db.spread.find({"n": {"$lt": 30}}).sort("n"),
        "group": plain.aggregate([
            {"$group": {"_id": "$sub.a.b", "n": {"$sum": 1}, "s": {"$sum": "$long"}}}, {"$sort": {"_id": 1}}]),
    }
    if later.DATABASE in db.client.list_database_names():
        seen |= later.read(db.client[later.DATABASE])
    return seen | {name: digest(documents) for name, documents in answers.items()}


def differences(db, expected):
    """A line for each thing that is not as `expected`, which `read` once returned."""
    seen = read(db)
    return [f"{name}: was {json.dumps(value)[:300]}, is {json.dumps(seen.get(name))[:300]}"
            for name, value in expected.items() if seen.get(name) not in (value, later.EXPIRED)]


def main():
    if len(sys.argv) != 4 or sys.argv[1] not in ("write", "check"):
        sys.exit(__doc__)
    what, uri, path = sys.argv[1:]
    with MongoClient(uri, serverSelectionTimeoutMS=30000) as client:
        if what == "write":
            write(client[DATABASE])
            later.write(client[later.DATABASE])
            with open(path, "w") as file:
                json.dump(read(client[DATABASE]), file, indent=1, sort_keys=True, ensure_ascii=False)
            return
        with open(path) as file:
            found = differences(client[DATABASE], json.load(file))
    print("\n".join(found) or "all as written")
    sys.exit(1 if found else 0)


if __name__ == "__main__":
    main()
