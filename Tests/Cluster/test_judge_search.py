"""Words and places on Cairn and on a real MongoDB: `scripts/test mongodb`."""

import os

import pytest
from judge.searches import Places, Texts
from mongodb import MongoDB
from pymongo.errors import OperationFailure

FIRST_SEED = int(os.environ.get("CAIRN_FIRST_SEED", "1"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("CAIRN_CASES", "10000")) // 100)
SCORE = {"$meta": "textScore"}
POINT = {"type": "Point", "coordinates": [1, 2]}
STONE = {"$text": {"$search": "stone"}}
SCAN = [("$natural", 1)]
NEAR = {"a": {"$near": [0, 0]}}
STAGE = {"near": [0, 0], "distanceField": "d"}


@pytest.fixture(scope="module")
def mongodb(tmp_path_factory):
    with MongoDB(tmp_path_factory.mktemp("mongodb")) as deployment:
        yield deployment.as_replica_set().client


def is_alike(ours, theirs):
    """The last digits of a distance depend on the way of computing it."""
    if isinstance(ours, float) and isinstance(theirs, float):
        return ours == pytest.approx(theirs, rel=1e-9, abs=1e-7, nan_ok=True)
    if isinstance(ours, dict) and isinstance(theirs, dict):
        return ours.keys() == theirs.keys() and all(is_alike(ours[name], theirs[name]) for name in ours)
    if isinstance(ours, list) and isinstance(theirs, list):
        return len(ours) == len(theirs) and all(map(is_alike, ours, theirs))
    return ours == theirs


class Both:
    def __init__(self, ours, theirs, placement):
        self.databases, self.placement, self.differences = (ours, theirs), placement, []

    def begin(self, *indexes, documents=()):
        for database, options in zip(self.databases, ({"placement": self.placement}, {}), strict=True):
            database.c.drop()
            database.create_collection("c", **options)
        self.setting = indexes
        for index in indexes:
            self.ask(index, lambda c, index=index: c.database.command("createIndexes", "c", indexes=[index])["ok"])
        self.ask("indexes", lambda c: [index.to_dict() for index in c.list_indexes()])
        if documents:
            self.ask("insert", lambda c: c.insert_many(documents).inserted_ids)

    def ask(self, label, action):
        def outcome(database):
            try:
                answer = action(database.c)
                return list(answer) if hasattr(answer, "next") else answer
            except OperationFailure as error:
                return f"code {error.code}"

        ours, theirs = map(outcome, self.databases)
        if not is_alike(ours, theirs):
            self.differences.append(f"{self.setting}\n{label}\n  Cairn:   {ours}\n  MongoDB: {theirs}")

    def find(self, query, *projection, hints=None, **options):
        """`hints` has one for Cairn and one for MongoDB."""

        def action(c):
            own = {"hint": hints[c.database is not self.databases[0]]} if hints else {}
            return c.find(query, *projection, **options, **own)

        self.ask((query, projection, hints, options), action)

    def aggregate(self, *stages):
        self.ask(stages, lambda c: c.aggregate(list(stages)))


@pytest.fixture(params=["single", "spread"])
def both(db, mongodb, request):
    both = Both(db, mongodb[request.param], request.param)
    yield both
    assert not both.differences, f"{len(both.differences)} differ:\n" + "\n".join(both.differences[:40])


def test_words_are_found_and_scored_as_in_mongodb(both):
    for seed in SEEDS:
        texts = Texts(seed)
        both.begin(texts.index(), documents=[texts.document(number) for number in range(24)])
        for query in (texts.filter() for _ in range(12)):
            both.find(query, {"s": SCORE, "k": 1}, sort=[("_id", 1)])
            both.find(query, {"s": SCORE, "k": 1, "_id": 0}, sort=[("s", SCORE)], limit=3)
            # Beside an `_id` the filter is asked of the document, without the index.
            both.find(query | {"_id": query["k"]}, {"s": SCORE, "k": 1})
        both.ask("delete", lambda c, query=query: c.delete_many(query).deleted_count)
        both.ask("validate", lambda c: c.database.command("validate", "c")["valid"])


def test_a_unique_text_index_refuses_the_documents_that_mongodb_does(both):
    for seed in SEEDS[:20]:
        texts = Texts(seed)
        both.begin(texts.index() | {"unique": True})
        for document in (texts.document(number) for number in range(24)):
            both.ask(document, lambda c, document=document: c.insert_one(document).inserted_id)
        for query in (texts.filter() for _ in range(6)):
            both.find(query, {"s": SCORE, "k": 1}, sort=[("_id", 1)])
        both.ask("validate", lambda c: c.database.command("validate", "c")["valid"])


def test_an_index_of_a_region_holds_the_documents_that_mongodb_has_in_it(both):
    for seed in SEEDS[:20]:
        places = Places(seed)
        region = places.region()
        index = {"name": "i", "key": {"k": 1}, "partialFilterExpression": {"at": region}}
        both.begin(index, documents=[places.document(number, "2dsphere") for number in range(120)])
        both.find({}, {"_id": 1}, sort=[("_id", 1)], hint="i")
        # MongoDB fails where it compares the index's region with a polygon that names its winding.
        for asked in (one for one in (region, *(places.region() for _ in range(5))) if "crs" not in str(one)):
            both.find({"k": 1, "at": asked}, {"_id": 1}, sort=[("_id", 1)], hints=(None, SCAN))


@pytest.mark.parametrize("kind", ["2dsphere", "2d"])
def test_places_are_found_and_measured_as_in_mongodb(both, kind):
    for seed in SEEDS:
        places = Places(seed)
        index = places.index(kind)
        both.begin(index, documents=[places.document(number, kind) for number in range(120)])
        # MongoDB needs a condition on the first field of an index.
        least = {"k": {"$gte": 0}} if next(iter(index["key"])) == "k" else {}
        for _ in range(6):
            query = {"at": places.region()} | places.beside()
            for hint in (None, SCAN):
                # MongoDB's `2d` index may miss what its scan finds beyond the date line.
                theirs = SCAN if kind == "2d" else hint
                both.find(query, {"_id": 1}, sort=[("_id", 1)], hints=(hint, theirs))
            near = {"$geoNear": places.near(kind) | {"distanceField": "d", "query": least | places.beside()}}
            both.aggregate(near, {"$project": {"d": 1, "_id": 0}}, {"$limit": 20})
            both.aggregate(near, {"$project": {"d": 1}}, {"$sort": {"_id": 1}})
        both.ask("validate", lambda c: c.database.command("validate", "c")["valid"])


def test_specifications_are_listed_or_refused_as_in_mongodb(both):
    options = {
        "text": [
            *({"weights": given} for given in ({"b": 2.7, "$**": 3}, "$**", "x", 5, {"a": 0}, {"a": 1e5}, {"a": "x"})),
            *({"weights": {name: 1}} for name in ("a..b", "$a", "")),
            *({"default_language": given} for given in ("EN", "x", 1, "")),
            *({"language_override": given} for given in ("a.b", 1, "")),
            *({"textIndexVersion": given} for given in (2.0, 4, "3")),
            {"sparse": True, "background": True},
            {"collation": {"locale": "en"}},
            {"collation": {"locale": "simple"}},
            {"bits": 5, "2dsphereIndexVersion": 2},
            {"wildcardProjection": {"a": 1}},
        ],
        "2dsphere": [
            *({"2dsphereIndexVersion": given} for given in (1, 4, "a")),
            {"unique": True, "sparse": True},
            {"finestIndexedLevel": 31},
            *({"finestIndexedLevel": level, "coarsestIndexedLevel": 5} for level in (2, 20)),
        ],
        "2d": [
            *({"bits": given} for given in (0, 33, "a")),
            {"min": 5, "max": 1},
            {"min": -500, "max": 500.5, "bits": 30},
            {"min": "a"},
            {"collation": {"locale": "en"}},
        ],
        1: [{"weights": {"a": 1}}, {"default_language": "en", "bits": 3, "2dsphereIndexVersion": 3}],
    }
    for kind, each in options.items():
        for given in each:
            both.begin({"name": "i", "key": {"a": kind}} | given)
    keys = [
        {"p": -1, "b": "text", "a": "text", "s": -1},
        {"a": "text", "p": 1, "b": "text"},
        *({name: kind} for name in ("a.$**", "$**", "_id") for kind in ("text", "2dsphere", "2d")),
        {"_fts": "text", "_ftsx": 1},
        {"_fts": 1, "a": "text"},
        *(
            {"a": first, "b": second}
            for first in ("text", "2d", "2dsphere", 1)
            for second in ("2d", "2dsphere", "hashed")
        ),
        {"$**": 1, "a": "text"},
        {"a": "geoHaystack"},
    ]
    for key in keys:
        both.begin({"name": "i", "key": key})
    text, plane = ({"name": "i", "key": {"a": kind}} for kind in ("text", "2d"))
    for second in ({}, {"name": "j"}, {"weights": {"a": 2}}, {"key": {"b": "text"}}):
        both.begin(text, text | second)
    both.begin(text, {"name": "j", "key": {"p": 1, "b": "text"}})
    both.begin(plane, plane | {"bits": 20})


def polygon(*rings):
    return {"type": "Polygon", "coordinates": list(rings)}


SQUARE = [[0, 0], [8, 0], [8, 8], [0, 8], [0, 0]]
ODD_PLACES = [
    *(None, [], {}, 5, "x", [1], [1, 2, 3], [1, "a"], {"x": 1, "y": 2, "z": "a"}, [None], {"a": [1, 2], "b": [3, 4]}),
    *([[1, 2], [3, 4]], [POINT, POINT], [[1, 2], None], [[1, 2], []], [200, 2], [180, 90], [float("nan"), 1]),
    *(POINT | {"coordinates": given} for given in ([1, 2], [1, 2, "a"], {"x": 1, "y": 2}, [1, 91], [1], None)),
    *(POINT | {"crs": given} for given in (5, {"type": "name", "properties": {"name": "EPSG:4326"}})),
    *({"coordinates": [1, 2]}, {"n": 1} | POINT, POINT | {"type": "point"}),
    *({"type": "LineString", "coordinates": given} for given in ([], [[1, 1], [1, 1]], [[1, 1], [1, 1], [2, 2]])),
    *({"type": kind, "coordinates": []} for kind in ("MultiPoint", "MultiLineString", "MultiPolygon", "Polygon")),
    *({"type": "GeometryCollection", "geometries": given} for given in ([], [POINT], [5])),
    *(polygon(SQUARE), polygon(SQUARE[:-1]), polygon([[0, 0], [1, 1], [0, 0]]), polygon(SQUARE, SQUARE)),
    polygon([[0, 0], [8, 8], [8, 0], [0, 8], [0, 0]]),
    polygon(SQUARE, [[20, 20], [21, 20], [21, 21], [20, 20]]),
    polygon(SQUARE, [[1, 1], [7, 1], [7, 7], [1, 7], [1, 1]], [[2, 2], [3, 2], [3, 3], [2, 2]]),
]


@pytest.mark.parametrize("kind", ["2dsphere", "2d", 1])
def test_odd_places_are_stored_or_refused_as_in_mongodb(both, kind):
    both.begin({"name": "i", "key": {"a": kind}})
    for number, value in enumerate(ODD_PLACES):
        both.ask(value, lambda c, number=number, value=value: c.insert_one({"_id": number, "a": value}).inserted_id)
        both.find({"a": {"$geoIntersects": {"$geometry": value}}}, {"_id": 1}, sort=[("_id", 1)])
    for region in ({"$box": [[0, 0], [9, 9]]}, {"$centerSphere": [[0, 0], 1]}, {"$geometry": polygon(SQUARE)}):
        both.find({"a": {"$geoWithin": region}}, {"_id": 1}, sort=[("_id", 1)])
    # MongoDB's `2d` takes a document of pairs, and then does not find it.
    found = {
        "spherical": True,
        "includeLocs": "l",
        "query": {"a.b": None, "a.coordinates": None} if kind == "2d" else {},
    }
    both.aggregate({"$geoNear": STAGE | found}, {"$sort": {"_id": 1}})


@pytest.mark.parametrize("kind", ["2dsphere", "2d"])
def test_odd_questions_about_places_are_answered_as_in_mongodb(both, kind):
    both.begin({"name": "i", "key": {"a": kind}}, documents=[{"_id": n, "a": [3 - n, 1]} for n in range(3)])
    box = {"$box": [[0, 0], [2, 2]]}
    conditions = [
        *({"$near": given} for given in ([0, 0], [0, 0, 2], [500, 0], 5, {"$geometry": POINT}, {"$geometry": [1, 2]})),
        *({"$near": [0, 0], name: value} for name in ("$maxDistance", "$minDistance", "$ne") for value in (2, -1, "a")),
        *({"$nearSphere": {"$geometry": POINT, "$maxDistance": value}} for value in (120_000, -1, "a")),
        *({"$nearSphere": [0, 0], "$maxDistance": 0.03}, {"$nearSphere": [500, 0]}, {"$geoNear": [0, 0]}),
        *({"$near": POINT, "$maxDistance": 120_000}, {"$near": {"$geometry": POINT}, "$maxDistance": 100}),
        *({"$maxDistance": 9, "$near": [0, 0]}, {"$not": NEAR["a"]}, {"$elemMatch": NEAR["a"]}),
        *({"$geoWithin": box, "$ne": 1}, {"$not": {"$geoWithin": box}}, {"$within": box}, {"$geoIntersects": box}),
        *(
            {"$geoWithin": given}
            for given in (5, {}, {"$geometry": POINT}, {"$center": [[0, 0], -1]}, {"$box": [[0, 0]]})
        ),
    ]
    for condition in conditions:
        both.find({"a": condition}, sort=None if "near" in str(condition).lower() else [("_id", 1)])
    for query in ({"$or": [NEAR, {"b": 1}]}, {"$or": [NEAR]}, NEAR | {"b": NEAR["a"]}):
        both.find(query)
    sphere = {"a": {"$nearSphere": [0, 0]}}
    both.find(sphere, {"d": {"$meta": "geoNearDistance"}, "p": {"$meta": "geoNearPoint"}})
    both.find({}, {"d": {"$meta": "geoNearDistance"}})
    for options in ({"hint": "_id_"}, {"hint": "i"}, {"sort": [("$natural", 1)]}, {"sort": [("_id", 1)]}, {"skip": 1}):
        both.find(sphere, **options)
    both.ask("count", lambda c: c.database.command("count", "c", query=sphere)["n"])
    both.ask("distinct", lambda c: sorted(c.distinct("_id", sphere)))
    both.aggregate({"$match": NEAR})
    both.aggregate({"$limit": 1}, {"$geoNear": STAGE})
    changes = [
        *({"includeLocs": "l.m", "distanceMultiplier": 2}, {"x": 1}, {"num": 1}, {"limit": 1}, {"query": NEAR}),
        *({"near": given} for given in (POINT, 5, "$a")),
        *({"key": given} for given in ("a", "b", "", 1)),
        *({name: value} for name in ("maxDistance", "minDistance", "distanceMultiplier") for value in (-1, "a")),
        *({name: 1} for name in ("query", "includeLocs", "distanceField")),
    ]
    for options in (
        5,
        {"near": [0, 0]},
        {"distanceField": "d"},
        *(STAGE | {"spherical": True} | one for one in changes),
    ):
        both.aggregate({"$geoNear": options})
    nearest = [{"$geoNear": {"near": "$$here", "distanceField": "d", "spherical": True}}, {"$skip": 2}]
    both.aggregate(
        {"$match": {"_id": 0}}, {"$lookup": {"from": "c", "let": {"here": "$a"}, "pipeline": nearest, "as": "far"}}
    )
    both.ask("nothing", lambda c: c.database.nothing.find(NEAR))
    both.ask("nothing", lambda c: c.database.nothing.aggregate([{"$geoNear": STAGE}]))
    both.ask("validator", lambda c: c.database.command("collMod", "c", validator=NEAR))
    both.ask("modify", lambda c: c.find_one_and_update(sphere, {"$set": {"b": 1}}))
    both.ask("delete", lambda c: c.delete_one(sphere).deleted_count)
    both.ask("update", lambda c: c.update_one(sphere, {"$set": {"b": 2}}).modified_count)
    both.find({}, sort=[("_id", 1)])


def test_odd_questions_about_words_are_answered_as_in_mongodb(both):
    documents = [{"_id": n, "a": "stones " + "roll " * n, "z": n % 2} for n in (2, 0, 1)]
    both.begin({"name": "i", "key": {"a": "text"}}, documents=documents)
    by_id, by_score = {"$sort": {"_id": 1}}, {"$sort": {"s": SCORE}}
    wrong = [{"x": 1}, {"$language": "x"}, {"$language": 1}, {"$language": ""}, {"$caseSensitive": 1}]
    for operand in (5, {}, {"$search": 5}, {"$search": ""}, *(STONE["$text"] | one for one in wrong)):
        both.find({"$text": operand}, sort=[("_id", 1)])
    for query in ({"$nor": [STONE]}, {"$and": [STONE, STONE]}, {"z": {"$elemMatch": STONE}}):
        both.find(query)
    for query in ({"$or": [STONE, {"_id": 2}]}, {}):
        both.find(query, {"s": SCORE}, sort=[("_id", 1)])
    for projection in (
        {"a": SCORE},
        {"a": 0, "s": SCORE},
        {"k": {"$meta": "sortKey"}},
        {"s": {"$add": [SCORE, 1]}},
        None,
    ):
        both.find(STONE, projection, sort=[("s", SCORE)])
    for order in (
        [("$natural", 1)],
        [("s", SCORE | {"a": 1})],
        [("s", {"$meta": "recordId"})],
        [("z", 1), ("s", SCORE)],
    ):
        both.find(STONE, sort=order)
    both.find(STONE, hint="i")
    both.find({}, hint="i", sort=[("_id", 1)])
    followers = [
        [by_score],
        [by_score, {"$skip": 1}, {"$limit": 1}],
        [{"$project": {"s": SCORE}}, by_id],
        [{"$project": {"s": SCORE, "_id": 0}}, by_score],
        [{"$project": {"a": 0, "s": SCORE}}, by_id],
        [{"$project": {"z": 1}}, by_score, {"$set": {"all": "$$ROOT", "s": SCORE}}],
        [{"$replaceWith": {"q": 1}}, {"$set": {"s": SCORE}}, by_score],
        [
            {
                "$group": {
                    "_id": "$z",
                    "best": {"$max": SCORE},
                    "one": {"$top": {"sortBy": {"s": SCORE}, "output": "$$ROOT"}},
                }
            },
            by_id,
        ],
        [{"$facet": {"f": [by_score, {"$limit": 2}], "n": [{"$count": "n"}]}}],
        [{"$lookup": {"from": "c", "localField": "z", "foreignField": "_id", "as": "l"}}, {"$unwind": "$l"}, by_score],
        [{"$match": {"z": 0}}, {"$set": {"s": SCORE}}, {"$match": {"s": {"$gt": 0.7}}}],
        [by_id, {"$unionWith": {"coll": "c", "pipeline": [{"$match": STONE}, by_score, {"$limit": 1}]}}],
        [{"$set": {"d": {"$meta": "geoNearDistance"}}}],
        [{"$count": "n"}],
    ]
    for stages in followers:
        both.aggregate({"$match": STONE}, *stages)
    for stage in ({"$limit": 1}, {"$match": {"z": 1}}):
        both.aggregate(stage, {"$match": STONE})
    both.aggregate({"$project": {"s": SCORE}})
    found = [{"$match": STONE}, by_score, {"$project": {"s": SCORE}}]
    both.aggregate({"$lookup": {"from": "c", "pipeline": found, "as": "l"}}, by_id)
    same_z = [*found[:2], {"$match": {"$expr": {"$eq": ["$z", "$$z"]}}}, found[2]]
    both.aggregate({"$lookup": {"from": "c", "let": {"z": "$z"}, "pipeline": same_z, "as": "l"}}, by_id)
    both.ask("nothing", lambda c: c.database.nothing.find(STONE))
    both.ask("validator", lambda c: c.database.command("collMod", "c", validator=STONE))
    both.ask("modify", lambda c: c.find_one_and_update(STONE, {"$set": {"z": 2}}, {"s": SCORE}, [("s", SCORE)]))
    both.ask("update", lambda c: c.update_many(STONE, {"$set": {"y": 2}}).modified_count)
    for language in ("x", 5, None, "EN", ""):
        both.ask(language, lambda c, language=language: c.insert_one({"a": "x", "language": language}).acknowledged)
    both.begin(documents=documents)
    both.find(STONE)
