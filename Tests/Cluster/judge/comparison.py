"""Runs a case on both servers, says how their answers differ, and shrinks a case that they differ in."""

import contextlib
import dataclasses
import decimal
import math

import bson
from bson import CodecOptions, DatetimeConversion, Decimal128, json_util
from pymongo.errors import OperationFailure

from . import undefined

CODEC = CodecOptions(datetime_conversion=DatetimeConversion.DATETIME_MS, unicode_decode_error_handler="replace")
NO_PLAN = 291


@dataclasses.dataclass(frozen=True)
class Case:
    documents: list
    indexes: list
    command: dict

    def __str__(self):
        """For mongosh."""
        lines = [("insertMany", self.documents)] * bool(self.documents)
        lines += [("runCommand", {"createIndexes": "c", "indexes": named(self.indexes)})] * bool(self.indexes)
        return "\n".join(
            f"db{'.c' * (call == 'insertMany')}.{call}(EJSON.deserialize({text(argument)}, {{relaxed: false}}))"
            for call, argument in [*lines, ("runCommand", self.command)]
        )


@dataclasses.dataclass(frozen=True)
class Failure:
    code: int
    message: str


def text(value):
    return json_util.dumps(value, json_options=json_util.CANONICAL_JSON_OPTIONS, ensure_ascii=False)


def named(indexes):
    return [{**index, "name": f"i{number}"} for number, index in enumerate(indexes)]


def hinted(case, hint):
    if "update" in case.command:
        command = {**case.command, "updates": [{**each, "hint": hint} for each in case.command["updates"]]}
    else:
        command = {**case.command, "hint": hint}
    return dataclasses.replace(case, command=command)


class Server:
    """The collection `c` of a database."""

    def __init__(self, database):
        self.database = database.with_options(CODEC)
        self.database.c.insert_one({})
        self.documents, self.indexes = None, []
        self.built = []

    def prepare(self, case):
        collection = self.database.c
        if self.documents is not case.documents or self.indexes is not case.indexes:
            collection.delete_many({})
        else:
            return
        # An index that holds an array once stays multikey, and that changes MongoDB's plans.
        if text(self.indexes) != text(case.indexes):
            collection.drop_indexes()
            for index in named(case.indexes):
                with contextlib.suppress(OperationFailure):
                    self.database.command("createIndexes", "c", indexes=[index])
            self.built = [index for index in collection.list_indexes() if index["name"] != "_id_"]
        if case.documents:
            collection.insert_many(case.documents)
        self.documents, self.indexes = case.documents, case.indexes

    def answer(self, case, with_events):
        self.prepare(case)
        if "update" in case.command:
            return self.update(case.command, with_events)
        reply = self.database.command(case.command, check=False, codec_options=CODEC)
        if not reply["ok"]:
            return Failure(reply["code"], reply["errmsg"])
        return reply["cursor"]["firstBatch"] if "cursor" in reply else reply.get("values", reply.get("n"))

    def update(self, command, with_events):
        with self.database.c.watch(max_await_time_ms=20) if with_events else contextlib.nullcontext() as stream:
            reply = self.database.command(command, check=False, codec_options=CODEC)
            if failure := reply.get("writeErrors", [None])[0] if reply["ok"] else reply:
                return Failure(failure["code"], failure["errmsg"])
            count = reply["nModified"] + len(reply.get("upserted", []))
            events = [stream.next() for _ in range(count if stream else 0)]
        if count:
            self.documents = None
        return {
            "counts": [reply["n"], reply["nModified"]],
            "documents": list(self.database.c.find(sort=[("_id", 1)])),
            "events": [undefined.outline(each, command) for each in events],
        }


def exact(number):
    return number.to_decimal() if isinstance(number, Decimal128) else decimal.Decimal(number)


def is_number(value):
    return isinstance(value, int | float | Decimal128) and not isinstance(value, bool)


def same(ours, theirs, is_loose):
    """Values, types and the order of fields. Loosely, numbers only have to be close."""
    if isinstance(ours, dict) and isinstance(theirs, dict):
        return list(ours) == list(theirs) and same(list(ours.values()), list(theirs.values()), is_loose)
    if isinstance(ours, list) and isinstance(theirs, list):
        return len(ours) == len(theirs) and all(same(*pair, is_loose) for pair in zip(ours, theirs, strict=True))
    if is_loose and is_number(ours) and is_number(theirs):
        left, right = exact(ours), exact(theirs)
        return left.is_nan() and right.is_nan() or math.isclose(left, right, rel_tol=1e-9, abs_tol=1e-12)
    if isinstance(ours, float) and isinstance(theirs, float):
        # Two C libraries may differ in the last bit of a function.
        return repr(ours) == repr(theirs) or ours != theirs and math.isclose(ours, theirs, rel_tol=1e-15)
    if isinstance(ours, Decimal128) and isinstance(theirs, Decimal128):
        return str(ours) == str(theirs)
    return bson.encode({"": ours}) == bson.encode({"": theirs})


@dataclasses.dataclass(frozen=True)
class Difference:
    case: Case
    ours: object
    theirs: object
    hint: object = None

    @property
    def kind(self):
        """Which of the servers have failed."""
        return isinstance(self.ours, Failure), isinstance(self.theirs, Failure)

    def __str__(self):
        return f"{self.case}\n// hint: {self.hint}\n// Cairn:   {self.ours}\n// MongoDB: {self.theirs}"


class Judge:
    def __init__(self, cairn, mongodb):
        self.servers = Server(cairn), Server(mongodb)
        self.hints = 0

    def difference(self, case, with_events=False):
        ours, theirs = (server.answer(case, with_events) for server in self.servers)
        if isinstance(ours, Failure) and isinstance(theirs, Failure):
            return Difference(case, ours, theirs) if ours.code != theirs.code else None
        if case.indexes and not self.agree(case, ours, theirs):
            # Where an index changes MongoDB's answer, that without it is the right one.
            theirs = self.servers[1].answer(dataclasses.replace(case, indexes=[]), with_events)
        if not self.agree(case, ours, theirs):
            return Difference(case, ours, theirs)
        return None if with_events or "hint" in case.command else self.difference_under_hints(case, theirs)

    def difference_under_hints(self, case, right):
        """Every plan that a hint can force has to give the right answer too."""
        cairn, mongodb = self.servers
        for index in [{"name": {"$natural": 1}}, {"name": {"$natural": -1}}, {"name": "_id_"}, *cairn.built]:
            forced = hinted(case, index["name"])
            ours, theirs = cairn.answer(forced, False), right
            if "$**" in index.get("key", ()) and isinstance(ours, Failure) and ours.code == NO_PLAN:
                continue
            if index.keys() & {"sparse", "partialFilterExpression"} and not self.agree(case, ours, theirs):
                # Such a hint means the documents of that index.
                theirs = mongodb.answer(forced, False)
            self.hints += 1
            if not self.agree(case, ours, theirs):
                return Difference(case, ours, theirs, index["name"])
        return None

    @staticmethod
    def agree(case, ours, theirs):
        is_loose = undefined.has_loose_numbers(case.command)
        if "distinct" in case.command and isinstance(ours, list) and isinstance(theirs, list):
            return len(ours) == len(theirs) and all(any(same(a, b, True) for b in theirs) for a in ours)
        return not any(isinstance(each, Failure) for each in (ours, theirs)) and same(ours, theirs, is_loose)

    def shrunk(self, found, with_events):
        """A difference of the same kind from which nothing can be taken away."""
        while True:
            for case in smaller_cases(found.case):
                difference = self.difference(case, with_events)
                if difference and difference.kind == found.kind and codes(difference) == codes(found):
                    found = difference
                    break
            else:
                return found


def codes(difference):
    return [each.code for each in (difference.ours, difference.theirs) if isinstance(each, Failure)]


def smaller_cases(case):
    for number in range(len(case.indexes)):
        yield dataclasses.replace(case, indexes=case.indexes[:number] + case.indexes[number + 1 :])
    if len(case.documents) > 2:
        for document in case.documents:
            yield dataclasses.replace(case, documents=[document])
    for command in smaller(case.command):
        if "collation" in case.command and "collation" not in command or list(command) == list(case.command):
            yield dataclasses.replace(case, command=command)
    for documents in smaller(case.documents):
        if all(isinstance(each, dict) and "_id" in each for each in documents):
            yield dataclasses.replace(case, documents=documents)


def smaller(value):
    """The value without one of its parts. What makes an order defined stays."""
    if isinstance(value, list):
        for place, item in enumerate(value):
            if item != {"$sort": {"_id": 1}} and "$z._id" not in str(item):
                yield value[:place] + value[place + 1 :]
        for place, item in enumerate(value):
            if "$z._id" in str(item):
                continue
            yield from ([*value[:place], each, *value[place + 1 :]] for each in smaller(item))
    elif isinstance(value, dict):
        names = [name for name in value if name not in ("_id", "hint", "sort", "sortBy", "$sort", "$sortArray")]
        yield from ({other: item for other, item in value.items() if other != name} for name in names)
        for name in [*names, *value.keys() & {"$sortArray"}]:
            operands = value[name] if isinstance(value[name], list) else []
            if name.startswith("$") and len(value) == 1:
                yield from (each for each in operands if isinstance(each, dict))
            yield from ({**value, name: each} for each in smaller(value[name]))
