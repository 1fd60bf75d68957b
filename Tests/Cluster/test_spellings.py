"""Names are bytes: a composed and a decomposed "é" are two names, though Swift's `String` takes them for one.

Each scenario runs with these two, and with two plain names that sort the same way. The answers may differ in nothing
but the names.
"""

import uuid

import pytest
from bson import Regex, json_util
from pymongo import UpdateOne
from pymongo.errors import OperationFailure

LOOKALIKES, PLAIN = ("caf\u00e9", "cafe\u0301"), ("caff_", "cafe__")
SCENARIOS = []


def scenario(function):
    SCENARIOS.append(function)
    return function


def outcome(call, *arguments, **options):
    try:
        call(*arguments, **options)
    except OperationFailure as failure:
        return failure.code
    return "done"


def filled(db, a, b, *indexes, **options):
    for index in indexes:
        db.c.create_index(index, **options)
    db.c.insert_many({"_id": n, a: n % 5, b: 10 - n % 7, "in": [{a: n, b: -n}]} for n in range(40))
    return db.c


def ids(cursor):
    return [document["_id"] for document in cursor]


@scenario
def finds(db, a, b):
    c = filled(db, a, b, a, f"in.{a}")
    for query in [
        {b: 9},
        {a: 2, b: 9},
        {b: {"$gt": 8}, a: {"$gt": 2}},
        {"in": {"$elemMatch": {b: -3}}},
        {"$or": [{a: 1}, {b: 4}]},
        {"$or": [{a if n % 2 else b: n} for n in range(3, 80)]},
        {"$or": [{a if n % 2 else b: {"$gte": n, "$lt": n + 1}} for n in range(3, 80)]},
    ]:
        yield sorted(ids(c.find(query))), c.count_documents(query)
    yield ids(c.find().sort([(b, 1), ("_id", 1)])), [found[b] for found in c.find({a: 1}).sort(b)]
    yield list(c.find({a: 1}, {"_id": 0, a: 1, b: 1}).sort("_id")), sorted(map(repr, c.find({a: 1}, {"_id": 0, b: 1})))
    yield c.distinct(b), c.distinct(b, {a: 1})
    yield outcome(list, c.find().hint([(a, 1)]).min([(b, 2)]))


@scenario
def partial_and_sparse_indexes(db, a, b):
    db.c.create_index("k", partialFilterExpression={a: {"$gt": 0}})
    db.c.create_index(a, sparse=True)
    db.c.insert_many([{"_id": 1, "k": 1, a: 1}, {"_id": 2, "k": 1, b: 1}])
    yield ids(db.c.find({"k": 1, b: {"$gt": 0}})), ids(db.c.find({b: {"$exists": True}}))


@scenario
def wildcard_indexes(db, a, b):
    c = filled(db, a, b, "$**")
    yield sorted(ids(c.find({a: {"$gt": 2}, b: 9}))), [found[b] for found in c.find({a: 2}).sort(b)]
    db.d.create_index(f"{a}.$**")
    db.d.insert_one({"_id": 1, a: {"x": 1}, b: {"x": 2}})
    yield ids(db.d.find({f"{b}.x": 2}))


@scenario
def pipelines(db, a, b):
    c = filled(db, a, b, a)
    window = {"sortBy": {"_id": 1}, "output": {a: {"$max": f"${a}"}, b: {"$min": f"${b}"}}}
    shown = {"$project": {"_id": 0, "x": f"${a}", "y": f"${b}"}}
    for stages in [
        [{"$sort": {a: 1, "_id": 1}}, shown],
        [{"$sort": {"_id": 1}}, {"$facet": {a: [shown], b: [{"$count": "n"}]}}],
        [{"$match": {a: 1}}, {"$group": {"_id": f"${b}"}}, {"$sort": {"_id": 1}}],
        [{"$sort": {a: 1, "_id": 1}}, {"$group": {"_id": f"${b}", "n": {"$first": "$_id"}}}, {"$sort": {"_id": 1}}],
        [{"$group": {"_id": {a: "$no", b: "$no"}, a: {"$sum": f"${a}"}, b: {"$sum": f"${b}"}}}],
        [{"$setWindowFields": window}],
        [{"$set": {a: 7}}, {"$match": {b: 9}}, {"$sort": {"_id": 1}}],
        [{"$unset": [a, b, "in"]}, {"$sort": {"_id": 1}}],
        [{"$sort": {a: 1, b: 1, "_id": 1}}, {"$project": {a: 1, b: 1}}],
        [{"$fill": {"output": {a: {"value": 1}, b: {"value": 2}}}}, {"$sort": {"_id": 1}}],
        [{"$densify": {"field": a, "partitionByFields": [b], "range": {"step": 1, "bounds": "full"}}}, {"$count": "n"}],
        [{"$limit": 1}, {"$replaceWith": {"$arrayToObject": [[[a, 1], [b, 2]]]}}],
        [{"$limit": 1}, {"$replaceWith": {"$mergeObjects": [{a: 1}, {b: 2}]}}],
        [{"$limit": 1}, {"$replaceWith": {"$setField": {"input": {a: 1}, "field": b, "value": 2}}}],
    ]:
        yield list(c.aggregate(stages))


@scenario
def variables(db, a, b):
    db.c.insert_one({"_id": 1})
    both = [f"$${a}", f"$${b}"]
    yield list(db.c.aggregate([{"$set": {"x": both}}], let={a: 1, b: 2}))
    yield list(db.c.aggregate([{"$set": {"x": {"$let": {"vars": {a: 1, b: 2}, "in": both}}}}]))
    yield list(db.c.aggregate([{"$set": {"x": {"$let": {"vars": {a: 1}, "in": both}}}}], let={b: 2}))
    join = {"from": "c", "let": {a: 1, b: 2}, "pipeline": [{"$set": {"x": both}}], "as": "j"}
    yield list(db.c.aggregate([{"$lookup": join}]))


@scenario
def updates(db, a, b):
    c = filled(db, a, b, a)
    c.update_one({"_id": 1}, {"$inc": {a: 100, b: 200}})
    c.update_one({"_id": 2}, {"$rename": {a: b}})
    c.update_one({a: 70, b: 80}, {"$set": {"_id": 50}}, upsert=True)
    c.insert_one({"_id": 51, a: [1, 2], b: [2, 1]})
    c.update_one({b: 2, a: 2, "_id": 51}, {"$set": {f"{a}.$": 9}})
    c.bulk_write([UpdateOne({"_id": 52}, {"$set": {"x": 1, f"u{a}": 1, f"u{b}": 2}}, upsert=True)])
    names = [f"u{a}", f"u{b}"] * 40
    c.bulk_write([UpdateOne({name: n % 3}, {"$inc": {name[:2]: 1 + n}}) for n, name in enumerate(names)], ordered=False)
    yield list(c.find().sort("_id")), c.delete_many({b: 9}).deleted_count
    yield c.find_one({"_id": 51, b: 2}, {f"{b}.$": 1})


@scenario
def patterns(db, a, b):
    db.c.insert_many([{"_id": 1, "s": a}, {"_id": 2, "s": b}, {"_id": 3, "s": Regex(a)}])
    yield [sorted(ids(db.c.find({"s": Regex(name)}))) for name in (a, b)]
    matches = {"$regexMatch": {"input": a, "regex": "$s"}}
    yield list(db.c.aggregate([{"$sort": {"_id": 1}}, {"$project": {"is": matches}}]))


@scenario
def schemas(db, a, b):
    schema = {"required": [a, b], "properties": {"_id": {}, a: {"type": "string"}, b: {"type": "number"}}}
    db.create_collection("c", validator={"$jsonSchema": schema | {"additionalProperties": False}})
    yield [outcome(db.c.insert_one, document) for document in ({a: "x", b: 1}, {a: "x"}, {a: 1, b: "x"})]


@scenario
def names_of_indexes(db, a, b):
    filled(db, a, b, a, b)
    db.c.create_index("x", name=a)
    db.c.create_index("y", name=b)
    db.c.create_index([(a, 1), (b, 1)])
    yield sorted(db.c.index_information()), sorted(db.command("collStats", "c")["indexSizes"])
    yield sorted(db.command("validate", "c")["keysPerIndex"].items())
    yield sorted((found["name"], found["spec"]["key"]) for found in db.c.aggregate([{"$indexStats": {}}]))
    db.command("collMod", "c", index={"name": b, "hidden": True})
    yield {name: "hidden" in index for name, index in db.c.index_information().items()}
    db.c.drop_index(b)
    yield sorted(db.c.index_information()), outcome(db.c.drop_index, b), outcome(list, db.c.find().hint(b))


@scenario
def merges(db, a, b):
    db.target.create_index(a, unique=True)
    db.c.insert_one({"_id": 1, a: 1, b: 2})
    yield [outcome(db.c.aggregate, [{"$merge": {"into": "target", "on": on}}]) for on in (a, b, [a, b])]


@scenario
def collections(db, a, b):
    db[a].insert_one({"_id": 1, "k": 1})
    db[b].insert_one({"_id": 2, "k": 1})
    db.c.insert_one({"_id": 3, "k": 1})
    joins = [{"$lookup": {"from": name, "localField": "k", "foreignField": "k", "as": name}} for name in (a, b)]
    for source in ("c", a, b):
        yield list(db[source].aggregate(joins)), ids(db[source].aggregate([{"$unionWith": a}, {"$unionWith": b}]))
    yield sorted(db.list_collection_names()), db.list_collection_names(filter={"name": b})
    db[a].aggregate([{"$merge": b}])
    yield sorted(ids(db[b].find()))
    db[a].rename(b, dropTarget=True)
    yield ids(db[a].find()), ids(db[b].find())


@scenario
def views(db, a, b):
    db[a].insert_one({"_id": 1})
    db.command("create", b, viewOn=a, pipeline=[{"$set": {"seen": True}}])
    db.command("create", "v", viewOn=b, pipeline=[{"$unionWith": a}])
    yield list(db[b].find()), list(db.v.find())


@scenario
def transactions_and_streams(db, a, b):
    for name in (a, b):
        db.create_collection(name)
    with db[b].watch() as narrow, db[a].watch() as other, db.watch() as wide:
        with db.client.start_session() as session, session.start_transaction():
            db[a].insert_one({"_id": 1, a: 1, b: 1}, session=session)
            db[b].insert_one({"_id": 2}, session=session)
        db[a].update_one({}, {"$set": {a: 2, b: 3}})
        yield narrow.next()["documentKey"], other.next()["documentKey"], other.next()["updateDescription"]
        yield sorted(wide.next()["ns"]["coll"] for _ in range(3))
        db[a].drop()
        db[b].insert_one({"_id": 3})
        yield narrow.next()["operationType"]


@scenario
def databases(db, a, b):
    first, second = (db.client[db.name + name] for name in (a, b))
    try:
        first.c.insert_one({"_id": 1})
        second.c.insert_one({"_id": 2})
        yield sorted(name[len(db.name) :] for name in db.client.list_database_names() if name.startswith(db.name))
        first.c.aggregate([{"$out": {"db": second.name, "coll": "out"}}])
        yield first.list_collection_names(), sorted(second.list_collection_names())
        with second.watch() as stream:
            first.c.insert_one({"_id": 3})
            db.client.drop_database(first)
            second.c.insert_one({"_id": 4})
            yield stream.next().get("documentKey"), sorted(ids(second.c.find()))
    finally:
        for database in (first, second):
            db.client.drop_database(database)


def answers(client, steps, names):
    db = client[f"test_{uuid.uuid4().hex}"]
    try:
        texts = [json_util.dumps(answer, ensure_ascii=False) for answer in steps(db, *names)]
    finally:
        client.drop_database(db)
    return [text.replace(names[0], "<first>").replace(names[1], "<second>") for text in texts]


@pytest.mark.parametrize("steps", SCENARIOS, ids=lambda steps: steps.__name__)
def test_two_spellings_are_two_names(shared_client, steps):
    assert answers(shared_client, steps, LOOKALIKES) == answers(shared_client, steps, PLAIN)
