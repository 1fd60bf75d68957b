"""Whichever part of a command is a megabyte long, a node answers and holds no loop.

CAIRN_FULL=1 sends all such commands, else a sample goes that changes with the seeds.
"""

import os
import random

import inflation
import pytest
from conftest import FULL, raw_command
from pymongo.errors import OperationFailure

pytestmark = pytest.mark.sharded

CASES = inflation.cases()
# Each of these stands for a way in which a loop can be held.
ALWAYS = [
    "find: text find",
    "find in view: wide projection",
    "findAndModify: named sort",
    "findAndModify: wide update/0/$set",
    "index: text indexes/0/name",
    "index: wide indexes/0/key",
    "update: wide let",
    "update: wide updates/0/u/$set",
]
INTERNAL_ERROR = 1


def chosen():
    if FULL:
        return list(CASES)
    drawn = random.Random(os.environ.get("CAIRN_FIRST_SEED", "1"))
    return sorted({*ALWAYS, *drawn.sample(list(CASES), 30)})


@pytest.fixture
def d(alone):
    with alone.node(1) as client:
        client.d.c.insert_many({"_id": n, "a": n} for n in range(9))
        client.d.command("create", "v", viewOn="c")
        yield client.d
        client.d.command("profile", 0, filter="unset")
        client.drop_database("d")


@pytest.mark.parametrize("case", chosen())
def test_F04_one_part_of_a_command_is_long(alone, d, case):
    size = 4 << 20 if case in ALWAYS else 1 << 20
    command = inflation.addressed(CASES[case](size), d.name)
    reply = raw_command(alone.addresses[0], command, seconds=120)
    assert reply["ok"] or reply["code"] != INTERNAL_ERROR
    assert len(reply.get("errmsg", "")) < 70_000
    assert d.c.find_one({"_id": 8})["a"] == 8


def test_limits_are_named_in_their_refusals(d):
    variables = {f"v{n}": n for n in range(10_000)}
    assert d.c.find_one({"$expr": {"$eq": ["$a", "$$v3"]}}, let=variables)["a"] == 3
    with pytest.raises(OperationFailure, match="10000 variables"):
        d.c.find_one({}, let={**variables, "more": 1})
    d.c.create_index("a", name="n" * 32_000)
    with pytest.raises(OperationFailure, match="32768 bytes"):
        d.c.create_index("b", name="n" * 33_000)
