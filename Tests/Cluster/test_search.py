"""Text and geo indexes beside writers, transactions, moves, renames and changes of leaders.

`test_judge_search.py` compares answers with MongoDB's. Here they are compared with what needs no index."""

import math
import threading

import pytest
from closed import code
from judge.searches import Places, Texts
from pymongo.errors import DuplicateKeyError

SCORE = {"$meta": "textScore"}
BY_SCORE = [("score", SCORE)]
EARTH_METRES = 6_378_100


@pytest.fixture(params=["single", "spread"])
def collection(db, request):
    return db.create_collection("c", placement=request.param)


def words(search, **options):
    return {"$text": {"$search": search} | {f"${name}": value for name, value in options.items()}}


def near(pair):
    return {"at": {"$near": {"$geometry": {"type": "Point", "coordinates": pair}}}}


def ids(documents):
    return [document["_id"] for document in documents]


def is_valid(collection):
    return collection.database.command("validate", collection.name)["valid"]


def metres(first, second):
    (x, y), (u, v) = ([math.radians(degrees) for degrees in pair] for pair in (first, second))
    haversine = math.sin((v - y) / 2) ** 2 + math.cos(y) * math.cos(v) * math.sin((u - x) / 2) ** 2
    return 2 * EARTH_METRES * math.asin(math.sqrt(haversine))


def test_words_are_stemmed_folded_weighed_and_negated(collection):
    collection.create_index([("title", "text"), ("notes.text", "text")], weights={"title": 4})
    collection.insert_many(
        [
            {"_id": 1, "title": "Stone"},
            {"_id": 2, "title": "The rolling stones", "notes": [{"text": "a café"}]},
            {"_id": 3, "notes": [{"text": "Häuser aus Stein", "language": "de"}, {"text": "stone stone wall"}]},
        ]
    )
    scored = collection.find(words("stones"), {"score": SCORE}, sort=BY_SCORE)
    assert [found["score"] for found in scored] == pytest.approx([4.4, 3, 1.25])
    expected = [
        (words("CAFE"), [2]),
        (words("cafe", diacriticSensitive=True), []),
        (words("Stone", caseSensitive=True), [1]),
        (words("haus", language="german"), [3]),
        (words("stone -roll"), [1, 3]),
        (words('"stone wall"'), [3]),
        (words('stone -"stone wall"'), [1, 2]),
        (words("the"), []),
        ({"$or": [words("wall"), {"_id": 1}]}, [1, 3]),
        ({"$or": [words("wall"), {"title": "Stone"}]}, [1, 3]),
    ]
    for query, found in expected:
        assert sorted(ids(collection.find(query))) == found, query
        assert collection.count_documents(query) == len(found)


def test_a_wildcard_leaves_out_the_names_that_no_path_spells(collection):
    collection.create_index([("$**", "text")])
    collection.insert_many([{"_id": 1, "a.b": "oak"}, {"_id": 2, "a": {"$b": "oak"}}, {"_id": 3, "a": {"b": "oak"}}])
    assert ids(collection.find(words("oak"))) == [3]


def test_a_unique_text_index_takes_a_term_with_one_score_once(collection):
    collection.insert_many([{"_id": 1, "t": "red fox"}, {"_id": 2, "t": "red dog"}])
    key = [("t", "text"), ("s", -1)]
    assert code(lambda: collection.create_index(key, name="i", unique=True)) == 11000
    collection.update_one({"_id": 2}, {"$set": {"t": "big red dog"}})
    collection.create_index(key, name="i", unique=True)
    collection.insert_many([{"_id": 3, "t": "red cat", "s": 1}, {"_id": 4, "t": "the"}, {"_id": 5, "t": "the"}])
    with pytest.raises(DuplicateKeyError) as refusal:
        collection.insert_one({"t": "red hen"})
    assert refusal.value.details["keyValue"] == {"_fts": "red", "_ftsx": 0.75, "s": None}
    assert code(lambda: collection.update_one({"_id": 3}, {"$unset": {"s": 1}})) == 11000
    found = collection.find(words("red cat fox"), {"score": SCORE}, sort=[*BY_SCORE, ("_id", 1)])
    assert [(one["_id"], one["score"]) for one in found] == [(1, 1.5), (3, 1.5), (2, pytest.approx(2 / 3))]
    with collection.database.client.start_session() as session, session.start_transaction():
        collection.delete_many(words("fox"), session=session)
        collection.insert_one({"_id": 6, "t": "red hen"}, session=session)
    assert sorted(ids(collection.find(words("red")))) == [2, 3, 6] and is_valid(collection)


@pytest.mark.parametrize(("is_unique", "change"), [(True, "forceNonUnique"), (False, "prepareUnique")])
def test_a_text_index_stays_unique_or_not_as_it_was_made(db, is_unique, change):
    db.c.create_index([("t", "text")], name="i", unique=is_unique)
    assert code(lambda: db.command("collMod", "c", index={"name": "i", change: True})) == 67


def test_a_partial_index_of_a_region_serves_what_lies_within_it(collection):
    def square(low, high):
        ring = [[low, low], [high, low], [high, high], [low, high], [low, low]]
        return {"$geoWithin": {"$geometry": {"type": "Polygon", "coordinates": [ring]}}}

    collection.create_index("k", partialFilterExpression={"at": square(0, 9)})
    collection.insert_many({"_id": n, "k": 1, "at": [n + 0.5, n + 0.5]} for n in range(20))
    cap = {"$geoWithin": {"$centerSphere": [[15.5, 15.5], 0.001]}}
    for region, expected, is_served in (
        (square(0, 9), range(9), True),
        (square(2, 4), [2, 3], True),
        (square(7, 12), range(7, 12), False),
        (cap, [15], False),
    ):
        found = collection.find({"k": 1, "at": region})
        assert ("IXSCAN" in str(found.explain())) == is_served
        assert sorted(ids(found)) == list(expected)
    collection.update_one({"_id": 3}, {"$set": {"at": [30, 30]}})
    assert ids(collection.find({"k": 1, "at": square(2, 4)})) == [2] and is_valid(collection)


def test_the_best_scores_are_those_of_a_sort_and_only_they_are_looked_up(collection):
    texts = Texts(3)
    collection.insert_many({"_id": n, "a": texts.text(), "k": n % 50} for n in range(3_000))
    collection.create_index([("a", "text")], default_language="none")
    query = words(" ".join(texts.words[:4]))
    for asked in (query, query | {"k": 7}):
        whole = list(collection.find(asked, {"score": SCORE}, sort=BY_SCORE))
        assert len(whole) > 10
        assert whole == sorted(collection.find(asked, {"score": SCORE}), key=lambda found: -found["score"])
        for skip, limit in ((0, 5), (3, 400)):
            assert (
                list(collection.find(asked, {"score": SCORE}, skip, limit, sort=BY_SCORE)) == whole[skip : skip + limit]
            )
        stages = [{"$match": asked}, {"$sort": dict(BY_SCORE)}, {"$limit": 5}, {"$set": {"score": SCORE}}]
        assert list(collection.aggregate(stages)) == whole[:5]
    # Here every document is read, by several threads where one group has them.
    scanned = [{"$match": {"$or": [query, {"k": -1}]}}, {"$sort": dict(BY_SCORE)}, {"$limit": 5}]
    assert list(collection.aggregate(scanned)) == list(collection.find(query, sort=BY_SCORE, limit=5))
    explained = collection.find(query, sort=BY_SCORE, limit=5).explain()
    assert "TEXT_MATCH" in str(explained) and explained["executionStats"]["totalDocsExamined"] <= 6 * 5


def test_a_score_passes_through_stages_and_shows_nowhere_else(collection):
    collection.create_index([("a", "text")])
    documents = [{"_id": 1, "a": "stone wall"}, {"_id": 2, "a": "stone"}]
    collection.insert_many(documents)

    def behind_search(*stages):
        return list(collection.aggregate([{"$match": words("stone")}, *stages]))

    best_first = {"$sort": dict(BY_SCORE)}
    assert behind_search(best_first) == list(collection.find(words("stone"), sort=BY_SCORE)) == documents[::-1]
    assert behind_search({"$project": {"_id": 1}}, {"$replaceWith": {"n": "$_id"}}, best_first) == [{"n": 2}, {"n": 1}]
    grouped = behind_search(best_first, {"$group": {"_id": 0, "all": {"$push": "$$ROOT"}, "most": {"$max": SCORE}}})
    assert grouped == [{"_id": 0, "all": documents[::-1], "most": 1.1}]
    assert behind_search({"$facet": {"f": [best_first]}}) == [{"f": documents[::-1]}]
    own = {"from": "c", "localField": "_id", "foreignField": "_id", "as": "own"}
    scored = [{"$match": words("stone")}, {"$project": {"_id": 0, "score": SCORE}}]
    joined = behind_search({"$lookup": own | {"pipeline": scored}}, best_first)
    assert [found["own"] for found in joined] == [[{"score": 1.1}], [{"score": 0.75}]]
    behind_search(best_first, {"$limit": 1}, {"$out": "best"})
    assert list(collection.database.best.find()) == documents[1:]
    assert code(lambda: collection.find_one({}, {"score": SCORE})) == 40218


@pytest.mark.parametrize("kind", ["2dsphere", "2d"])
@pytest.mark.parametrize("seed", range(4))
def test_an_index_finds_the_places_that_a_scan_finds(collection, kind, seed):
    places = Places(seed)
    collection.insert_many(places.document(number, kind) for number in range(400))
    collection.database.command("createIndexes", "c", indexes=[places.index(kind)])
    found = 0
    for _ in range(15):
        query = {"at": places.region()} | places.beside()
        scanned = sorted(ids(collection.find(query, {"_id": 1}).hint([("$natural", 1)])))
        assert sorted(ids(collection.find(query, {"_id": 1}))) == scanned, query
        assert collection.count_documents(query) == len(scanned), query
        found += len(scanned)
    assert found > 0 and is_valid(collection)


def test_the_positions_in_entries_decide_while_all_places_are_points(collection):
    collection.insert_many({"_id": n, "k": n % 2, "at": [n % 40 / 4, n // 40 / 4]} for n in range(1_600))
    collection.create_index([("k", 1), ("at", "2dsphere")])
    first, second = ({"$geoWithin": {"$centerSphere": [[x, 5], 0.04]}} for x in (4, 6))
    queries = [{"k": 1, "at": first}, {"k": {"$in": [0, 1]}, "$and": [{"at": first}, {"at": second}]}]

    def examined(query):
        scanned = sorted(ids(collection.find(query).hint([("$natural", 1)])))
        assert sorted(ids(collection.find(query))) == scanned and collection.count_documents(query) == len(scanned) > 50
        explained = collection.database.command("explain", {"count": "c", "query": query}, verbosity="executionStats")
        return explained["executionStats"]["totalDocsExamined"], len(scanned)

    assert [examined(query)[0] for query in queries] == [0, 0]
    # The first shape, which lies partly outside, is one that only its transaction knows of.
    count, line = collection.count_documents(queries[0]), {"type": "LineString", "coordinates": [[4, 5], [4, 9]]}
    with collection.database.client.start_session() as session, session.start_transaction():
        collection.insert_many([{"k": 1, "at": line}, {"k": 1, "at": [4, 5]}], session=session)
        assert collection.count_documents(queries[0], session=session) == count + 1
        assert len(list(collection.find(queries[0], session=session))) == count + 1
        session.abort_transaction()
    for end in (5.1, 9):
        collection.insert_one({"_id": -end, "k": 1, "at": {"type": "LineString", "coordinates": [[5, 5], [5, end]]}})
    for query in queries:
        documents, found = examined(query)
        assert documents <= found + 1


@pytest.mark.parametrize("spot", [(180, -17), (30, 90)])
def test_the_nearest_come_first_over_the_date_line_and_at_a_pole(collection, spot):
    places = Places(1)
    places.spot, places.reach = spot, 3
    pairs = [places.pair() for _ in range(3_000)] + [list(spot)] * 100
    collection.create_index([("at", "2dsphere")])
    collection.insert_many({"_id": n, "at": pair} for n, pair in enumerate(pairs))
    center = places.pair()
    expected = sorted(range(len(pairs)), key=lambda n: metres(center, pairs[n]))
    assert ids(collection.find(near(center), batch_size=500)) == expected
    assert ids(collection.find(near(center), skip=20, limit=10)) == expected[20:30]
    least, most = (metres(center, pairs[expected[place]]) for place in (1_000, 1_500))
    stage = {"near": near(center)["at"]["$near"]["$geometry"], "distanceField": "d", "minDistance": least - 1e-3}
    ring = collection.aggregate([{"$geoNear": stage | {"maxDistance": most + 1e-3}}])
    distances = [metres(center, pairs[n]) for n in expected]
    assert [found["d"] for found in ring] == pytest.approx([far for far in distances if least <= far <= most])
    explained = collection.find(near(center), limit=5).explain()
    assert "GEO_NEAR_2DSPHERE" in str(explained) and explained["executionStats"]["totalDocsExamined"] <= 6 * 5


def test_the_nearest_of_several_pairs_counts(collection):
    collection.create_index([("at", "2d")])
    places = [{"only": [0, 1]}, [[9, 9], [0, 2]], {"home": [9, 9], "work": [0, 3]}]
    collection.insert_many({"at": at} for at in places)
    stage = {"$geoNear": {"near": [0, 0], "distanceField": "d", "includeLocs": "pair"}}
    assert [(found["d"], found["pair"]) for found in collection.aggregate([stage])] == [(n, [0, n]) for n in (1, 2, 3)]


def searchable(collection, count=20):
    collection.create_index([("a", "text")])
    collection.create_index([("at", "2dsphere")])
    collection.insert_many({"_id": n, "a": "stone " + "wall " * n, "at": [n, 0]} for n in reversed(range(count)))


def test_writes_take_the_best_and_the_nearest(collection):
    searchable(collection)
    best = collection.find_one_and_update(words("stone"), {"$set": {"a": "sand"}}, {"score": SCORE, "a": 1}, BY_SCORE)
    assert best == {"_id": 0, "a": "stone ", "score": 1}
    assert collection.find_one_and_delete(near([7.1, 0]))["_id"] == 7
    collection.update_one(near([7.1, 0]), {"$set": {"at": [100, 0]}})
    assert ids(collection.find(near([90, 0]), limit=2)) == [8, 19]
    assert collection.update_many(words("wall"), {"$set": {"a": "walls of sand"}}).modified_count == 18
    assert collection.delete_many(words("sand")).deleted_count == 19
    assert is_valid(collection)


def test_a_transaction_finds_what_it_has_written_and_nobody_else_does(collection):
    searchable(collection)
    line = {"type": "LineString", "coordinates": [[50, -5], [50, 5]]}
    crossing = {"at": {"$geoIntersects": {"$geometry": {"type": "LineString", "coordinates": [[49, 1], [51, 1]]}}}}

    def found(session=None):
        return [
            ids(collection.find(query, limit=1, session=session)) for query in (words("sand"), near([49, 0]), crossing)
        ]

    with collection.database.client.start_session() as session, session.start_transaction():
        collection.insert_one({"_id": "new", "a": "sand", "at": line}, session=session)
        assert found(session) == [["new"]] * 3
        assert found() == [[], [19], []]
    assert found() == [["new"]] * 3


def test_what_cannot_be_indexed_is_refused_and_leaves_nothing(collection):
    searchable(collection)
    bow_tie = {"type": "Polygon", "coordinates": [[[0, 0], [8, 8], [8, 0], [0, 8], [0, 0]]]}
    for wrong, expected in (({"at": bow_tie}, 16755), ({"at": [0, 91]}, 16755), ({"language": "elvish"}, 17262)):
        assert code(lambda wrong=wrong: collection.insert_one({"a": "sand"} | wrong)) == expected
        assert code(lambda wrong=wrong: collection.update_one({"_id": 3}, {"$set": {"a": "sand"} | wrong})) == expected
    assert collection.count_documents(words("sand")) == 0 and is_valid(collection)
    collection.insert_one({"b": [500, 0]})
    assert code(lambda: collection.create_index([("b", "2d")])) == 13027
    assert len(collection.index_information()) == 3
    assert code(lambda: collection.find_one(words(" ".join(f"w{n}" for n in range(5_000))))) == 2


def test_long_texts_and_large_shapes_are_indexed_away_from_the_loop(collection):
    searchable(collection)
    ring = [Places.moved((60, 10), 5, math.tau * n / 20_000) for n in range(20_000)]
    circle = {"type": "Polygon", "coordinates": [ring + ring[:1]]}
    collection.insert_one({"_id": "large", "a": " ".join(f"w{n}" for n in range(100_000)), "at": circle})
    nested = words('w7 "w99998 w99999"')
    for _ in range(40):
        nested = {"$and": [nested, {"b": None}]}
    for query in (nested, {"at": {"$geoIntersects": {"$geometry": circle}}}, near([61, 11])):
        assert ids(collection.find(query, {"_id": 1}, limit=1)) == ["large"]
    assert collection.delete_many(words("w7")).deleted_count == 1 and is_valid(collection)


def test_a_new_leader_finds_and_removes_the_entries_that_a_killed_one_made(cluster, db):
    collection, places = db.create_collection("c", placement="spread"), Places(5)
    searchable(collection)
    collection.insert_many({"_id": f"shape {n}", "a": "Sands of the café", "at": places.geometry()} for n in range(60))
    nearest = ids(collection.find(near([0, 0])))
    leaders = list(cluster.wait_for_leaders().values())
    killed = max(leaders, key=leaders.count)
    cluster.run("kill", str(killed))
    cluster.wait_for_leaders(among=[node for node in (1, 2, 3) if node != killed])
    survivor = cluster.node(killed % 3 + 1)[db.name].c
    assert ids(survivor.find(near([0, 0]))) == nearest
    assert survivor.delete_many(words("sand")).deleted_count == 60
    assert ids(survivor.find(near([0, 0]))) == list(range(20)) and is_valid(survivor)


def test_indexes_are_built_beside_a_writer_and_follow_a_move_and_a_rename(db):
    collection, places, is_done = db.create_collection("c", placement="single"), Places(2), threading.Event()
    collection.insert_many({"_id": n, "a": f"stone n{n % 9}", "at": places.pair()} for n in range(4_000))

    def write():
        while not is_done.is_set():
            collection.update_one({"_id": places.randrange(4_000)}, {"$set": {"a": "sand", "at": places.geometry()}})

    writer = threading.Thread(target=write)
    writer.start()
    try:
        collection.create_index([("a", "text")])
        collection.create_index([("at", "2dsphere")])
        db.client.admin.command("shardCollection", collection.full_name, key={"_id": "hashed"})
    finally:
        is_done.set()
        writer.join()
    collection.rename("moved")
    assert db.moved.count_documents(words("sand")) == db.moved.count_documents({"a": "sand"}) > 0
    assert sorted(ids(db.moved.find(near(places.pair()), {"_id": 1}))) == list(range(4_000))
    assert is_valid(db.moved)


def test_a_unique_text_index_and_one_of_a_region_outlast_a_move_a_rename_and_a_leader(cluster, db):
    collection, inside = db.create_collection("c", placement="spread"), {"$geoWithin": {"$box": [[0, 0], [5, 5]]}}
    collection.insert_many({"_id": n, "t": f"peak{n}", "at": [n, n]} for n in range(20))
    collection.create_index("t", partialFilterExpression={"at": inside})
    # A unique index moves its collection into one group.
    collection.create_index([("t", "text")], unique=True)
    collection.rename("moved")
    home = db.client.config.databases.find_one({"_id": db.name})["primary"]
    killed = cluster.wait_for_leaders()[int(home[1:])]
    cluster.run("kill", str(killed))
    cluster.wait_for_leaders(among=[node for node in (1, 2, 3) if node != killed])
    survivor = cluster.node(killed % 3 + 1)[db.name].moved
    assert code(lambda: survivor.insert_one({"t": "peak7"})) == 11000
    assert ids(survivor.find(words("peak7"))) == [7]
    assert sorted(ids(survivor.find({"at": inside}, hint="t_1"))) == list(range(6)) and is_valid(survivor)
