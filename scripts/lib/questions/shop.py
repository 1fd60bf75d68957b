"""A shop from a fixed seed: orders with arrays and nested documents, users, products and a tree of categories."""

import datetime
import random
from collections.abc import Iterator, Mapping
from typing import Any

import gridfs
from pymongo import IndexModel
from pymongo.client_session import ClientSession
from pymongo.database import Database

from .question import Dataset, Document, Question, aggregate, count, distinct, find, lookup

_ORDERS, _USERS, _PRODUCTS, _CATEGORIES = 200_000, 20_000, 2_000, 400
_OPENING = datetime.datetime(2024, 1, 1, tzinfo=datetime.UTC)
_TAGS = [f"tag{number}" for number in range(40)]
_COUNTRIES = ["DE", "FR", "US", "GB", "JP", "BR", "IN", "PL"]
_STATES = ["delivered"] * 16 + ["shipped", "shipped", "open", "returned"]


def _orders(orders: int, users: int) -> Iterator[Document]:
    chance = random.Random(1)
    for number in range(orders):
        items = [
            {
                "product": int(_PRODUCTS * chance.random() ** 2),
                "quantity": chance.randint(1, 4),
                "price": chance.randint(100, 20_000) / 100,
            }
            for _ in range(chance.randint(1, 6))
        ]
        yield {
            "_id": number,
            "number": f"A-{number:08}",
            "user": chance.randrange(users),
            "at": _OPENING + datetime.timedelta(seconds=number * 730 * 86_400 // orders),
            "state": chance.choice(_STATES),
            "tags": chance.sample(_TAGS, chance.randint(0, 4)),
            "items": items,
            "total": round(sum(item["quantity"] * item["price"] for item in items), 2),
            "address": {"country": chance.choice(_COUNTRIES), "zip": f"{chance.randrange(100_000):05}"},
        }


def _documents(scale: float) -> Mapping[str, Iterator[Document]]:
    users = int(_USERS * scale)
    return {
        "orders": _orders(int(_ORDERS * scale), users),
        "users": (
            {"_id": n, "email": f"user{n}@example.com", "team": n % 50, "profile": {"about": "stone " * (n % 40)}}
            for n in range(users)
        ),
        "products": ({"_id": n, "name": f"product {n}", "category": n % _CATEGORIES} for n in range(_PRODUCTS)),
        "categories": ({"_id": n, "parent": (n - 1) // 4 if n else None} for n in range(_CATEGORIES)),
    }


def _build_index(database: Database[Document]) -> list[Any]:
    name = database.orders.create_index("address.zip")
    found = database.orders.count_documents({"address.zip": {"$lt": "00100"}}, hint=name)
    database.orders.drop_index(name)
    return [found]


def _update_many(database: Database[Document]) -> list[Any]:
    """There and back again, so that each run meets the same documents."""
    changes: list[Document] = [{"$set": {"seen": True}}, {"$unset": {"seen": ""}}]
    return [database.orders.update_many({"state": "returned"}, change).modified_count for change in changes]


def _merge(database: Database[Document]) -> list[Any]:
    database.orders.aggregate([{"$group": {"_id": "$user", "spent": {"$sum": "$total"}}}, {"$merge": "spending"}])
    return [database.spending.find_one({"_id": 7})]


def _store_file(database: Database[Document]) -> list[Any]:
    bucket, content = gridfs.GridFSBucket(database), random.Random(2).randbytes(4 << 20)
    file = bucket.upload_from_stream("catalogue", content)
    is_whole = bucket.open_download_stream(file).read() == content
    bucket.delete(file)
    return [is_whole]


def _transact(database: Database[Document]) -> list[Any]:
    def check_out(session: ClientSession) -> list[Any]:
        user = database.users.find_one({"email": "user77@example.com"}, session=session)
        database.baskets.update_one({"_id": 77}, {"$inc": {"n": 1}}, upsert=True, session=session)
        return [user, *database.orders.find({"user": 77}, sort=[("at", -1)], limit=3, session=session)]

    with database.client.start_session() as session:
        return session.with_transaction(check_out)


_N = {"$sum": 1}
_JUNE = {"$gte": _OPENING + datetime.timedelta(days=152), "$lt": _OPENING + datetime.timedelta(days=182)}

_BY_INDEX = [
    find("a user by e-mail", "users", {"email": "user77@example.com"}, limit=1, singleBatch=True),
    find("a user's newest five", "orders", {"user": 77}, sort={"at": -1}, limit=5),
    find("a page of 20", "orders", {"at": _JUNE}, sort={"at": 1}, skip=40, limit=20),
    find("the newest ten of five users", "orders", {"user": {"$in": [3, 5, 8, 13, 21]}}, sort={"at": -1}, limit=10),
    find("the newest of a tag", "orders", {"tags": "tag7"}, sort={"at": -1}, limit=20),
    find("two tags", "orders", {"tags": {"$all": ["tag1", "tag2"]}}, projection={"total": 1}),
    find("$elemMatch", "orders", {"items": {"$elemMatch": {"product": 1_500, "quantity": {"$gte": 3}}}}),
    count("count of a value of an array", "orders", {"tags": "tag3"}),
    count("count of a month", "orders", {"at": _JUNE}),
    distinct("distinct of an indexed array", "orders", "tags"),
    distinct("distinct within a user", "orders", "address.country", {"user": 77}),
    aggregate(
        "each user's newest order, by group",
        "orders",
        {"$sort": {"user": 1, "at": -1}},
        {"$group": {"_id": "$user", "total": {"$first": "$total"}}},
    ),
]

_SCANS = [
    count(
        "count by a nested field",
        "orders",
        {"address.country": "JP", "total": {"$gt": 1_000}},
        sql="select count(*) from orders where address.country = 'JP' and total > 1000",
    ),
    count("count within an array", "orders", {"items.price": {"$gt": 199.5}}),
    aggregate(
        "revenue by month",
        "orders",
        {"$group": {"_id": {"$dateTrunc": {"date": "$at", "unit": "month"}}, "revenue": {"$sum": "$total"}}},
        sql="select date_trunc('month', \"at\"::timestamp), sum(total) from orders group by 1",
    ),
    aggregate(
        "revenue by country and state",
        "orders",
        {"$group": {"_id": {"in": "$address.country", "state": "$state"}, "n": _N, "mean": {"$avg": "$total"}}},
        sql="select address.country, state, count(*), avg(total) from orders group by 1, 2",
    ),
    aggregate(
        "revenue by product",
        "orders",
        {"$unwind": "$items"},
        {"$group": {"_id": "$items.product", "revenue": {"$sum": {"$multiply": ["$items.price", "$items.quantity"]}}}},
        sql="select i.product, sum(i.price * i.quantity) from (select unnest(items) i from orders) group by 1",
    ),
    aggregate("orders by tag", "orders", {"$unwind": "$tags"}, {"$sortByCount": "$tags"}),
    aggregate(
        "$filter and $map",
        "orders",
        {"$match": {"at": _JUNE}},
        {"$set": {"dear": {"$filter": {"input": "$items", "cond": {"$gt": ["$$this.price", 150]}}}}},
        {"$project": {"products": {"$map": {"input": "$dear", "in": "$$this.product"}}}},
    ),
    aggregate(
        "$replaceWith and $redact",
        "orders",
        {"$match": {"user": {"$lt": 100}}},
        {"$redact": {"$cond": [{"$gt": ["$price", 100]}, "$$PRUNE", "$$DESCEND"]}},
        {"$replaceWith": {"$mergeObjects": ["$address", {"items": "$items"}]}},
    ),
    aggregate(
        "running total of each user",
        "orders",
        {
            "$setWindowFields": {
                "partitionBy": "$user",
                "sortBy": {"at": 1},
                "output": {"spent": {"$sum": "$total", "window": {"documents": ["unbounded", "current"]}}},
            }
        },
        {"$match": {"spent": {"$gt": 18_000}}},
        {"$count": "n"},
    ),
    find("all users", "users", {}),
]

_JOINS = [
    aggregate(
        "an order with its user and products",
        "orders",
        {"$match": {"_id": 4_711}},
        lookup("users", "user", "_id", "user", {"$project": {"email": 1}}),
        lookup("products", "items.product", "_id", "products"),
        {"$set": {"products": {"$sortArray": {"input": "$products", "sortBy": {"_id": 1}}}}},
    ),
    aggregate(
        "100 users' last orders, by let",
        "users",
        {"$match": {"_id": {"$lt": 100}}},
        {
            "$lookup": {
                "from": "orders",
                "let": {"user": "$_id"},
                "pipeline": [{"$match": {"$expr": {"$eq": ["$user", "$$user"]}}}, {"$sort": {"at": -1}}, {"$limit": 1}],
                "as": "last",
            }
        },
    ),
    aggregate(
        "a team's numbers of orders",
        "users",
        {"$match": {"team": 7}},
        lookup("orders", "_id", "user", "orders", {"$count": "n"}),
    ),
    aggregate(
        "a month's revenue by category",
        "orders",
        {"$match": {"at": _JUNE}},
        {"$unwind": "$items"},
        lookup("products", "items.product", "_id", "product"),
        {"$group": {"_id": {"$first": "$product.category"}, "revenue": {"$sum": "$items.price"}}},
    ),
    aggregate(
        "$graphLookup",
        "categories",
        {"$match": {"parent": 0}},
        {
            "$graphLookup": {
                "from": "categories",
                "startWith": "$_id",
                "connectFromField": "_id",
                "connectToField": "parent",
                "as": "below",
            }
        },
        {"$project": {"below": {"$size": "$below"}}},
    ),
]

_WRITES = [
    Question("update_many", _update_many),
    Question("$merge", _merge),
    Question("build an index", _build_index),
    Question("GridFS, 4 MiB", _store_file),
    Question("a transaction", _transact),
]

SHOP = Dataset(
    "shop",
    _documents,
    {
        "orders": [
            IndexModel([("user", 1), ("at", -1)]),
            IndexModel("at"),
            IndexModel("tags"),
            IndexModel("items.product"),
        ],
        "users": [IndexModel("email")],
        "categories": [IndexModel("parent")],
    },
    _BY_INDEX + _SCANS + _JOINS + _WRITES,
)
