"""$search, $searchMeta and $rankFusion. A plain MongoDB has no search indexes, so a model here says what is right."""

import datetime
import math
import random

import pytest
from closed import code

SCORE = {"$meta": "searchScore"}
DYNAMIC = {"mappings": {"dynamic": True}}


@pytest.fixture(params=["single", "spread"])
def collection(db, request):
    return db.create_collection("c", placement=request.param)


def index(collection, definition=None, **fields):
    collection.create_search_index({"definition": definition or {"mappings": {"fields": fields}}})


def scores(collection, operator, *stages, session=None):
    stages = [{"$search": operator}, *stages, {"$project": {"score": SCORE}}]
    return {one["_id"]: one["score"] for one in collection.aggregate(stages, session=session)}


def ids(collection, operator):
    return sorted(scores(collection, operator))


def text(query, path="a", **options):
    return {"text": {"query": query, "path": path} | options}


def fill(collection, *values):
    collection.insert_many({"_id": n, "a": value} for n, value in enumerate(values))


class Model(random.Random):
    """Documents of few words, random operators, and what BM25 makes of them."""

    WORDS = ("ash", "birch", "cedar", "elm", "fir", "larch", "oak", "pine", "yew")

    def __init__(self, count):
        super().__init__(count)
        self.documents = {n: self.document(n) for n in range(count)}

    def word(self):
        return self.WORDS[min(int(self.expovariate(0.5)), 8)]

    def document(self, key):
        words = {name: " ".join(self.word() for _ in range(self.randint(1, 7))) for name in "ab" if self.random() < 0.8}
        return {"_id": key, "n": self.randrange(40)} | words

    def operator(self, depth=0):
        path, kind = self.choice("ab"), self.randrange(7 if depth < 2 else 5)
        leaves = [
            text(f"{self.word()} {self.word()}", path, score={"boost": {"value": self.randint(1, 3)}}),
            text(self.word(), path),
            {"phrase": {"query": " ".join(self.sample(self.WORDS[:4], 2)), "path": path}},
            {"range": {"path": "n", "gte": self.randrange(20), "lt": self.randrange(20, 41)}},
            {"exists": {"path": path}},
        ]
        if kind < 5:
            return leaves[kind]
        names = self.sample(["must", "should", "filter", "mustNot"], self.randint(1, 3))
        clauses = {name: [self.operator(depth + 1) for _ in range(self.randint(1, 2))] for name in names}
        return {"compound": clauses | {"minimumShouldMatch": self.randint(0, len(clauses.get("should", [])))}}

    def bm25(self, path, phrase):
        fields = {key: one[path].split() for key, one in self.documents.items() if path in one}
        average = sum(map(len, fields.values())) / len(fields)
        having = [sum(word in words for words in fields.values()) for word in phrase]
        weight = sum(math.log(1 + (len(fields) - count + 0.5) / (count + 0.5)) for count in having)
        counts = {
            key: sum(words[start : start + len(phrase)] == phrase for start in range(len(words)))
            for key, words in fields.items()
        }
        return {
            key: weight * count / (count + 1.2 * (0.25 + 0.75 * len(fields[key]) / average))
            for key, count in counts.items()
            if count
        }

    def scores(self, operator):
        ((name, own),) = operator.items()
        if name == "text":
            each = [self.bm25(own["path"], [word]) for word in own["query"].split()]
            boost = own.get("score", {}).get("boost", {}).get("value", 1)
            return {key: boost * sum(one.get(key, 0) for one in each) for key in set().union(*each)}
        if name == "phrase":
            return self.bm25(own["path"], own["query"].split())
        if name == "range":
            return {key: 1 for key, one in self.documents.items() if own["gte"] <= one["n"] < own["lt"]}
        if name == "exists":
            return {key: 1 for key, one in self.documents.items() if own["path"] in one}
        must, should, others, never = (
            [self.scores(clause) for clause in own.get(kind, [])] for kind in ("must", "should", "filter", "mustNot")
        )
        least = max(own["minimumShouldMatch"], 1 if should and not must + others else 0)
        return {
            key: sum(one.get(key, 0) for one in must + should)
            for key in self.documents
            if all(key in one for one in must + others)
            and not any(key in one for one in never)
            and sum(key in one for one in should) >= least
        }


def test_operators_find_and_score_what_a_model_does(db):
    whole, spread = (db.create_collection(name, placement=name) for name in ("single", "spread"))
    model = Model(2_300)
    for collection in (whole, spread):
        collection.insert_many(model.documents.values())
        index(collection, DYNAMIC)
    for _ in range(40):
        operator, key = model.operator(), model.randrange(2_400)
        model.documents[key] = model.document(key)
        for collection in (whole, spread):
            collection.replace_one({"_id": key}, model.documents[key], upsert=True)
        right, given = model.scores(operator), scores(whole, operator)
        assert given == pytest.approx(right), operator
        assert list(given.values()) == sorted(given.values(), reverse=True)
        # These pass over what cannot be among the best.
        assert list(scores(whole, operator, {"$limit": 5}).items()) == list(given.items())[:5], operator
        odd = scores(whole, operator, {"$match": {"n": 7}}, {"$limit": 5})
        assert list(odd) == [key for key in given if model.documents[key]["n"] == 7][:5], operator
        # Each group has statistics of its own.
        given = scores(spread, operator)
        assert given.keys() == right.keys() and list(given.values()) == sorted(given.values(), reverse=True)


@pytest.mark.parametrize(
    ("analyzer", "query", "expected"),
    [
        ("standard", "CLIMBING", [0]),
        ("standard", "天气", [2]),
        ("standard", "cafe l'eau", [3]),
        ("english", "the climber's climbs", [0, 1]),
        ("french", "eaux", [3]),
        ("simple", "l", [3]),
        ("whitespace", "Climbing, climb", [0, 1]),
        ("keyword", "a climb", [1]),
        ("keyword", "climb", []),
    ],
)
def test_an_analyzer_says_what_the_words_are(db, analyzer, query, expected):
    fill(db.c, "Climbing, the end", "a climb", "今天天气很好", "l'eau du café")
    index(db.c, a={"type": "string", "analyzer": f"lucene.{analyzer}"})
    assert ids(db.c, text(query)) == expected


def test_misspelt_and_unfinished_words_and_loose_phrases_are_found(collection):
    fill(collection, "Matterhorn north face", "Mönch south ridge", ["north", "ridge"], "the north east ridge", "nort")
    index(collection, a=[{"type": "string"}, {"type": "autocomplete"}])
    expected = [
        (text("Mattehrorn", fuzzy={"maxEdits": 1}), [0]),
        (text("worth", fuzzy={"maxEdits": 1}), [0, 2, 3]),
        (text("worth", fuzzy={}), [0, 1, 2, 3, 4]),
        (text("worth", fuzzy={"prefixLength": 1}), []),
        (text("north ridge", matchCriteria="all"), [2, 3]),
        ({"phrase": {"query": "north ridge", "path": "a"}}, []),
        ({"phrase": {"query": "north ridge", "path": "a", "slop": 1}}, [3]),
        ({"phrase": {"query": "north north", "path": "a", "slop": 3}}, []),
        ({"autocomplete": {"query": "mon", "path": "a"}}, [1]),
        ({"autocomplete": {"query": "m", "path": "a"}}, []),
        ({"autocomplete": {"query": "mater", "path": "a", "fuzzy": {"maxEdits": 1}}}, [0]),
        ({"autocomplete": {"query": "nor f", "path": "a", "tokenOrder": "sequential"}}, [0]),
    ]
    assert [ids(collection, operator) for operator, _ in expected] == [found for _, found in expected]


def test_the_nearest_misspellings_are_taken_first_and_score_less_than_the_word(db):
    collection = db.create_collection("c", placement="single")
    fill(collection, "nort", "north", "worth", "worth")
    index(collection, DYNAMIC)
    assert list(scores(collection, text("worth", fuzzy={}))) == [2, 3, 1, 0]
    assert ids(collection, text("worth", fuzzy={"maxExpansions": 2})) == [1, 2, 3]


def test_mappings_say_which_fields_and_values_can_be_searched(collection):
    day = datetime.datetime(2027, 1, 1, tzinfo=datetime.UTC)
    collection.insert_many(
        [
            {"_id": 1, "kind": "Hut", "at": day, "in": [{"name": "Boval", "beds": 90, "open": True}], "secret": "x"},
            {"_id": 2, "kind": ["bivouac", None], "in": {"name": "Solvay", "beds": 10.0, "deep": {"er": "boval"}}},
        ]
    )
    inner = {"type": "document", "dynamic": True}
    index(collection, kind={"type": "token", "normalizer": "lowercase"}, at={"type": "date"}, **{"in": inner})
    expected = [
        (text("boval", "in.name"), [1]),
        (text("boval", {"wildcard": "in.*"}), [1, 2]),
        (text("x", ["secret", "kind"]), []),
        ({"equals": {"path": "kind", "value": "HUT"}}, [1]),
        ({"equals": {"path": "kind", "value": None}}, [2]),
        ({"equals": {"path": "in.open", "value": True}}, [1]),
        ({"in": {"path": "in.beds", "value": [10, 11]}}, [2]),
        ({"range": {"path": "at", "lte": day}}, [1]),
        ({"range": {"path": "at", "lt": day}}, []),
        ({"range": {"path": "kind", "gt": "c"}}, [1]),
        ({"exists": {"path": "in.deep"}}, [2]),
        ({"exists": {"path": "in.de"}}, []),
    ]
    assert [ids(collection, operator) for operator, _ in expected] == [found for _, found in expected]
    assert list(scores(collection, {"exists": {"path": "in"}, "sort": {"in.beds": 1}})) == [2, 1]
    assert code(ids, collection, {"equals": {"path": "in.name", "value": "Boval"}}) == 8


def test_highlights_are_the_sentences_with_words_of_the_query(collection):
    fill(collection, "Über den Grat. No path here. Stones, and a stone wall.")
    index(collection, a={"type": "string", "analyzer": "lucene.english"})
    search = text("stone über") | {"highlight": {"path": "a"}}
    (found,) = collection.aggregate([{"$search": search}, {"$set": {"marks": {"$meta": "searchHighlights"}}}])
    assert list(found) == ["_id", "a", "marks"] and {mark["path"] for mark in found["marks"]} == {"a"}
    shown = [
        "".join(f"[{part['value']}]" if part["type"] == "hit" else part["value"] for part in mark["texts"])
        for mark in found["marks"]
    ]
    assert shown == ["[Stones], and a [stone] wall.", "[Über] den Grat. "]


def test_search_meta_counts_documents_and_their_facets(collection):
    collection.insert_many(
        {"a": "stone" if n < 90 else "sand", "n": n, "k": ["x", "x", "yz"[n % 3 > 0]]} for n in range(99)
    )
    index(collection, DYNAMIC)

    def meta(options):
        return list(collection.aggregate([{"$searchMeta": options}]))

    assert meta(text("sand") | {"count": {"type": "total"}}) == [{"count": {"total": 9}}]
    assert meta(text("none")) == [{"count": {"lowerBound": 0}}]
    facets = {
        "k.inds": {"type": "string", "path": "k", "numBuckets": 2},
        "n": {"type": "number", "path": "n", "boundaries": [10, 20, 95, 96], "default": "other"},
    }
    (found,) = meta({"facet": {"operator": text("stone"), "facets": facets}})
    buckets = {name: [tuple(one.values()) for one in own["buckets"]] for name, own in found["facet"].items()}
    assert buckets == {"k.inds": [("x", 90), ("z", 60)], "n": [(10, 10), (20, 70), (95, 0), ("other", 10)]}
    assert found["count"] == {"lowerBound": 90}
    assert meta({"facet": {"facets": facets}})[0]["count"] == {"lowerBound": 99}


def test_rank_fusion_adds_up_the_ranks_by_words_and_by_vectors(collection):
    vectors = [[1, 0], [1, 1], [0, 1]]
    collection.insert_many({"_id": n, "a": a, "v": vectors[n]} for n, a in enumerate(["sand", "stone", "gravel"]))
    index(collection, DYNAMIC)
    field = {"type": "vector", "path": "v", "numDimensions": 2, "similarity": "cosine"}
    collection.create_search_index({"name": "v", "type": "vectorSearch", "definition": {"fields": [field]}})
    near = {"$vectorSearch": {"index": "v", "path": "v", "queryVector": [1, 0], "exact": True, "limit": 2}}
    inputs = {"near": [near], "words": [{"$search": text("stone")}, {"$limit": 5}]}
    fusion = {"input": {"pipelines": inputs}, "combination": {"weights": {"words": 2}}, "scoreDetails": True}
    shown = {"$set": {"score": {"$meta": "score"}, "why": {"$meta": "scoreDetails"}}}
    fused = list(collection.aggregate([{"$rankFusion": fusion}, shown]))
    assert [(one["_id"], one["score"]) for one in fused] == [(1, pytest.approx(1 / 62 + 2 / 61)), (0, 1 / 61)]
    assert [one["rank"] for one in fused[1]["why"]["details"]] == [1, "NA"]
    plain = [collection.find_one(key) for key in (1, 0)]
    assert list(collection.aggregate([{"$rankFusion": fusion}])) == plain
    union = {"$unionWith": {"coll": "c", "pipeline": [{"$rankFusion": fusion}]}}
    assert list(collection.database.none.aggregate([union])) == plain
    command = {"aggregate": "c", "pipeline": [{"$rankFusion": fusion}, shown], "cursor": {}}
    first, later = collection.database.command("explain", command)["stages"]
    explained = first["$rankFusion"]["input"]["pipelines"]
    assert "VECTOR_SEARCH" in str(explained["near"]) and "'SEARCH'" in str(explained["words"]) and later == shown
    assert code(collection.aggregate, [{"$rankFusion": {"input": {"pipelines": {"a": [near, shown]}}}}]) == 9191103


def test_a_transaction_finds_its_own_words_and_nobody_else_does(collection):
    index(collection, DYNAMIC)
    fill(collection, *["sand"] * 400)
    with collection.database.client.start_session() as session, session.start_transaction():
        collection.update_one({"_id": 7}, {"$set": {"a": "stone"}}, session=session)
        assert (list(scores(collection, text("stone"), session=session)), ids(collection, text("stone"))) == ([7], [])
    assert ids(collection, text("stone")) == [7]


def test_what_is_not_built_is_refused_by_its_name_and_mistakes_are_too(collection):
    fill(collection, "stone")
    for name, definition in (
        ("synonyms", DYNAMIC | {"synonyms": []}),
        ("lucene.klingon", DYNAMIC | {"analyzer": "lucene.klingon"}),
        ("embeddedDocuments", {"mappings": {"fields": {"a": {"type": "embeddedDocuments"}}}}),
    ):
        with pytest.raises(Exception, match=f"{name}.* is not supported"):
            index(collection, definition)
    assert code(index, collection, {"mappings": {"fields": {"a": {"type": "text"}}}}) == 8
    index(collection, DYNAMIC)
    for name, operator in (
        ("regex", {"regex": {"query": "s.*", "path": "a"}}),
        ("near", {"compound": {"must": {"near": {}}}}),
        ("function", text("stone", score={"function": {}})),
        ("searchAfter", text("stone") | {"searchAfter": "x"}),
        ("returnStoredSource", text("stone") | {"returnStoredSource": True}),
        ("count", text("stone") | {"count": {}}),
    ):
        with pytest.raises(Exception, match=f"'{name}'.* is not supported"):
            ids(collection, operator)
    for operator in ({}, text(""), text("a", fuzzy={"maxEdits": 3}), {"compound": {}}, text("w " * 5_000)):
        assert code(ids, collection, operator) == 8
    assert code(ids, collection, text("stone") | {"index": "other"}) == 27
