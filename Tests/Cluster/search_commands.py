"""Valid commands about words, places, vectors and time series, with all their options, for tests to distort."""

import datetime

from inflation import aggregate

DAY = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)
POINT = {"type": "Point", "coordinates": [1, 2]}
POLYGON = {"type": "Polygon", "coordinates": [[[0, 0], [3, 0], [3, 3], [0, 0]]]}
STONE = {"t": "grey stone", "language": "en", "at": POINT, "pair": [1, 2], "v": [1.0, 2.0], "k": 1, "day": DAY}
TEXT_INDEX = {"key": {"t": "text"}, "name": "t", "weights": {"t": 2}, "default_language": "en"}
TEXT_INDEX |= {"language_override": "language", "textIndexVersion": 3}
SPHERE_INDEX = {"key": {"at": "2dsphere", "k": 1}, "name": "at", "2dsphereIndexVersion": 3, "finestIndexedLevel": 20}
PLANE_INDEX = {"key": {"pair": "2d"}, "name": "pair", "bits": 20, "min": -9, "max": 9}
VECTOR = {"type": "vector", "path": "v", "numDimensions": 2, "similarity": "cosine"}
VECTOR_INDEX = {"name": "v", "type": "vectorSearch"}
VECTOR_INDEX |= {"definition": {"fields": [VECTOR, {"type": "filter", "path": "k"}]}}
WORDS = [{"type": "string", "analyzer": "lucene.english"}, {"type": "autocomplete", "minGrams": 2, "maxGrams": 5}]
SEARCH_INDEX = {"name": "default", "definition": {"mappings": {"dynamic": True, "fields": {"t": WORDS}}}}
SERIES = {"timeField": "day", "metaField": "k", "bucketMaxSpanSeconds": 60, "bucketRoundingSeconds": 60}

GEO_NEAR = {"near": POINT, "key": "at", "distanceField": "d", "includeLocs": "l", "distanceMultiplier": 2}
GEO_NEAR |= {"minDistance": 0, "maxDistance": 9e6, "spherical": True, "query": {"k": 1}}
SIMILAR = {"index": "v", "path": "v", "queryVector": [1, 1], "limit": 2, "numCandidates": 5, "filter": {"k": 1}}
FUZZY = {"query": "stone", "path": "t", "fuzzy": {"maxEdits": 1, "prefixLength": 1, "maxExpansions": 9}}
CLAUSES = {
    "must": [{"text": FUZZY | {"score": {"boost": {"value": 2}}}}, {"exists": {"path": "k"}}],
    "should": [
        {"phrase": {"query": "grey stone", "path": {"wildcard": "t*"}, "slop": 1}},
        {"autocomplete": {"query": "sto", "path": "t", "score": {"constant": {"value": 1}}}},
    ],
    "filter": [{"range": {"path": "k", "gte": 0, "lt": 9}}, {"in": {"path": "k", "value": [1]}}],
    "mustNot": [{"equals": {"path": "k", "value": 2}}],
    "minimumShouldMatch": 1,
}
HIGHLIGHT = {"path": "t", "maxCharsToExamine": 99, "maxNumPassages": 1}
FACETS = {
    "words": {"type": "string", "path": "t", "numBuckets": 2},
    "numbers": {"type": "number", "path": "k", "boundaries": [0, 5], "default": "other"},
}
INPUTS = {"near": [{"$geoNear": {"near": POINT, "key": "at", "distanceField": "d"}}], "sorted": [{"$sort": {"k": 1}}]}
FUSION = {"input": {"pipelines": INPUTS}, "combination": {"weights": {"near": 2}}, "scoreDetails": True}


def prepare(database):
    database.c.insert_many(STONE | {"_id": n} for n in range(3))
    database.command("createIndexes", "c", indexes=[TEXT_INDEX, SPHERE_INDEX, PLANE_INDEX])
    database.command("createSearchIndexes", "c", indexes=[VECTOR_INDEX, SEARCH_INDEX])


def find(**condition):
    return {"find": "c", "filter": condition}


# They run in a database that `prepare` has filled. What they make is the collection `n`.
COMMANDS = {
    "text": {
        "find": "c",
        "filter": {"$text": {"$search": 'stone "grey" -sand', "$language": "en", "$caseSensitive": True}},
        "projection": {"s": {"$meta": "textScore"}},
        "sort": {"s": {"$meta": "textScore"}},
    },
    "within": find(at={"$geoWithin": {"$geometry": POLYGON}}),
    "intersects": find(at={"$geoIntersects": {"$geometry": {"type": "LineString", "coordinates": [[0, 0], [1, 2]]}}}),
    "cap": find(at={"$geoWithin": {"$centerSphere": [[1, 2], 0.1]}}),
    "box": find(pair={"$geoWithin": {"$box": [[0, 0], [3, 3]]}}),
    "circle": find(pair={"$geoWithin": {"$center": [[1, 2], 1]}}),
    "flat polygon": find(pair={"$geoWithin": {"$polygon": [[0, 0], [0, 3], [3, 3]]}}),
    "near": find(at={"$near": {"$geometry": POINT, "$minDistance": 0, "$maxDistance": 9}}),
    "flat near": find(pair={"$near": [1, 2], "$maxDistance": 9}),
    "near sphere": find(pair={"$nearSphere": [1, 2], "$maxDistance": 1}),
    "geoNear": aggregate({"$geoNear": GEO_NEAR}),
    "vectorSearch": aggregate({"$vectorSearch": SIMILAR}, {"$set": {"s": {"$meta": "vectorSearchScore"}}}),
    "search": aggregate(
        {"$search": {"index": "default", "compound": CLAUSES, "highlight": HIGHLIGHT, "sort": {"k": 1}}},
        {"$set": {"h": {"$meta": "searchHighlights"}}},
    ),
    "searchMeta": aggregate({"$searchMeta": {"facet": {"facets": FACETS}, "count": {"type": "total"}}}),
    "rankFusion": aggregate({"$rankFusion": FUSION}, {"$set": {"s": {"$meta": "scoreDetails"}}}),
    "explain rankFusion": {"explain": aggregate({"$rankFusion": {"input": {"pipelines": INPUTS}}})},
    "listSearchIndexes": aggregate({"$listSearchIndexes": {"name": "v"}}),
    "indexed document": {"update": "c", "updates": [{"q": {"_id": 0}, "u": STONE}]},
    "text index": {"createIndexes": "n", "indexes": [TEXT_INDEX]},
    "geo indexes": {"createIndexes": "n", "indexes": [SPHERE_INDEX, PLANE_INDEX]},
    "search indexes": {"createSearchIndexes": "n", "indexes": [VECTOR_INDEX, SEARCH_INDEX]},
    "series": {"create": "n", "timeseries": SERIES, "expireAfterSeconds": 60},
    "out to series": aggregate({"$out": {"db": "d", "coll": "n", "timeseries": SERIES}}),
}
