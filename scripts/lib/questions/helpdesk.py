"""A help desk from a fixed seed: tickets with comments, and agents. These questions are held out: they say what the
engine does for one that it was not tuned to. The count by `$ne` is the exception."""

import datetime
import random
from collections.abc import Iterator, Mapping
from typing import Any

from bson import ObjectId
from pymongo import IndexModel
from pymongo.database import Database

from .question import Agreement, Dataset, Document, Question, aggregate, count, distinct, find, lookup

_TICKETS, _AGENTS, _TENANTS = 150_000, 600, 300
_OPENING = datetime.datetime(2025, 1, 1, tzinfo=datetime.UTC)
_WORDS = ["login", "invoice", "export", "crash", "slow", "password", "refund"]
_WORDS += ["upgrade", "mail", "sync", "report", "mobile", "timeout", "licence"]
_LABELS = [f"{area}/{kind}" for area in ("web", "app", "api", "billing") for kind in ("bug", "question", "wish")]


def _tickets(tickets: int) -> Iterator[Document]:
    chance = random.Random(3)
    for number in range(tickets):
        opened = _OPENING + datetime.timedelta(seconds=number * 365 * 86_400 // tickets)
        ticket: Document = {
            "_id": ObjectId(f"{number:024x}"),
            "tenant": f"tenant-{int(_TENANTS * chance.random() ** 3)}",
            "subject": " ".join(chance.sample(_WORDS, 4)),
            "status": chance.choices(["closed", "open", "waiting"], [85, 10, 5])[0],
            "priority": chance.choices([1, 2, 3, 4], [5, 20, 50, 25])[0],
            "opened": opened,
            "agent": chance.randrange(_AGENTS),
            "labels": chance.sample(_LABELS, chance.randint(1, 3)),
            "comments": [
                {"by": chance.randrange(_AGENTS), "minutes": chance.randint(1, 45), "text": "word " * (5 + place * 7)}
                for place in range(chance.randint(0, 5))
            ],
        }
        if ticket["status"] == "closed":
            ticket["closed"] = opened + datetime.timedelta(minutes=int(chance.expovariate(1 / 900)))
            ticket["survey"] = {"score": chance.randint(1, 5)}
        yield ticket


def _documents(scale: float) -> Mapping[str, Iterator[Document]]:
    return {
        "tickets": _tickets(int(_TICKETS * scale)),
        "agents": ({"_id": n, "name": f"agent {n}", "office": f"office {n % 12}"} for n in range(_AGENTS)),
    }


def _take_next(database: Database[Document]) -> list[Any]:
    """A work queue: the oldest open ticket of a tenant is taken, and put back."""
    queue = {"tenant": "tenant-2", "status": "open"}
    taken = database.tickets.find_one_and_update(queue, {"$set": {"status": "taken"}}, sort=[("opened", 1)])
    assert taken
    database.tickets.update_one({"_id": taken["_id"]}, {"$set": {"status": "open"}})
    return [taken]


_N = {"$sum": 1}
_MARCH = {"$gte": _OPENING + datetime.timedelta(days=59), "$lt": _OPENING + datetime.timedelta(days=90)}
_HOURS = {"$dateDiff": {"startDate": "$opened", "endDate": "$closed", "unit": "hour"}}

HELPDESK = Dataset(
    "helpdesk",
    _documents,
    {
        "tickets": [
            IndexModel([("tenant", 1), ("status", 1), ("opened", -1)]),
            IndexModel([("labels", 1), ("opened", -1)]),
            IndexModel("agent"),
        ]
    },
    [
        find("an inbox", "tickets", {"tenant": "tenant-1", "status": "open"}, sort={"opened": -1}, limit=25),
        find("the newest of a label", "tickets", {"labels": "api/bug"}, sort={"opened": -1}, limit=25),
        find(
            "mine or my tenant's",
            "tickets",
            {"$or": [{"agent": 17}, {"tenant": "tenant-200", "status": "waiting"}]},
            sort={"opened": -1},
            limit=25,
        ),
        find(
            "a search in subjects",
            "tickets",
            {"subject": {"$regex": "refund.*timeout", "$options": "i"}, "priority": 1},
            projection={"subject": 1},
        ),
        count("count of a large tenant's open ones", "tickets", {"tenant": "tenant-0", "status": {"$ne": "closed"}}),
        count("count without a comment", "tickets", {"comments": {"$size": 0}, "opened": _MARCH}),
        distinct("a tenant's agents", "tickets", "agent", {"tenant": "tenant-5"}),
        aggregate(
            "tickets by day and priority",
            "tickets",
            {"$group": {"_id": [{"$dateToString": {"date": "$opened", "format": "%Y-%m-%d"}}, "$priority"], "n": _N}},
        ),
        aggregate(
            "hours to close, by priority",
            "tickets",
            {"$match": {"status": "closed"}},
            {"$group": {"_id": "$priority", "mean": {"$avg": _HOURS}, "most": {"$max": _HOURS}}},
        ),
        aggregate(
            "the ten who comment longest",
            "tickets",
            {"$unwind": "$comments"},
            {"$group": {"_id": "$comments.by", "minutes": {"$sum": "$comments.minutes"}}},
            {"$sort": {"minutes": -1, "_id": 1}},
            {"$limit": 10},
            agreement=Agreement.IN_ORDER,
        ),
        aggregate(
            "scores by office",
            "tickets",
            {"$group": {"_id": "$agent", "score": {"$avg": "$survey.score"}}},
            lookup("agents", "_id", "_id", "agent"),
            {"$group": {"_id": {"$first": "$agent.office"}, "score": {"$avg": "$score"}}},
        ),
        aggregate(
            "a page with its total",
            "tickets",
            {"$match": {"tenant": "tenant-3"}},
            {"$facet": {"page": [{"$sort": {"opened": -1}}, {"$skip": 50}, {"$limit": 25}], "all": [{"$count": "n"}]}},
        ),
        aggregate(
            "each agent's two most urgent",
            "tickets",
            {"$match": {"status": "waiting"}},
            {"$sort": {"priority": 1, "opened": 1}},
            {"$group": {"_id": "$agent", "tickets": {"$push": "$subject"}}},
            {"$project": {"tickets": {"$slice": ["$tickets", 2]}}},
        ),
        aggregate(
            "an office's open tickets",
            "agents",
            {"$match": {"office": "office 4"}},
            lookup("tickets", "_id", "agent", "open", {"$match": {"status": "open"}}, {"$count": "n"}),
        ),
        Question("take the next ticket", _take_next),
    ],
)
