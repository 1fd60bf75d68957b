"""Whichever value or name in a command is an awkward one, the node answers, and with no internal error."""

import functools
import math

import inflation
import pytest
import search_commands
from bson import Int64
from conftest import raw_command

pytestmark = pytest.mark.sharded

INTERNAL_ERROR = 1
NAMES = ["", "$", "$a", "a.", ".a", "a..b", "0", "a.$", "_id", ".".join("a" * 201)]
# A zero byte may be in a string, and not in the name of a field that is made of that.
TEXTS = [*NAMES, "a\0b", "$a\0b", "$$a", "\u0301", "*"]
NUMBERS = [0, -1, 0.5, 2**31 - 1, Int64(2**63 - 1), Int64(-(2**63)), 1e308, -math.inf, math.nan]
COMMANDS = inflation.COMMANDS | search_commands.COMMANDS


def substitutes(value):
    yield from (None, [], {}, [[]])
    if isinstance(value, str):
        yield from TEXTS
    elif isinstance(value, dict):
        for old in value:
            yield from ({new if name == old else name: inner for name, inner in value.items()} for new in NAMES)
    elif isinstance(value, (int, float)):
        yield from NUMBERS


def distorted(command):
    for path, value in list(inflation.places(command))[1:]:
        for substitute in substitutes(value):
            yield inflation.replaced(command, path, functools.partial(lambda new, *_: new, substitute), 0)


@pytest.mark.parametrize("name", COMMANDS)
def test_E25_one_value_or_name_of_a_command_is_awkward(alone, name):
    def renew():
        client.d.n.drop()
        if "indexes" in COMMANDS[name]:
            client.d.n.insert_one(dict(search_commands.STONE))

    def ask(command):
        reply = raw_command(alone.addresses[0], inflation.addressed(command, "d"))
        assert reply["ok"] or reply["code"] != INTERNAL_ERROR, (command, reply)
        if reply["ok"] and "'n'" in repr(command):
            renew()
        return reply

    with alone.node(1) as client:
        client.drop_database("d")
        search_commands.prepare(client.d)
        client.d.command("create", "v", viewOn="c")
        renew()
        if name in search_commands.COMMANDS:
            reply = ask(COMMANDS[name])
            assert reply["ok"] and "writeErrors" not in reply, reply
        for command in distorted(COMMANDS[name]):
            ask(command)
        client.d.command("profile", 0, filter="unset")
