"""Random documents, indexes and commands. Most fields keep their type, so most commands succeed."""

import datetime
import random

from bson import Binary, Decimal128, Int64, MaxKey, MinKey, ObjectId, Regex, Timestamp

SMALL = [0, 1, 2, 3, -1, 5, 10]
NUMBERS = [
    *SMALL,
    *SMALL,
    *(2**31 - 1, -(2**31), Int64(2), Int64(2**53 + 1), Int64(2**63 - 1), Int64(-7)),
    *(1.0, 2.5, -0.5, 0.1, 1234.5678, 1.5e25, -0.0, 1e-7, float("inf"), float("nan")),
    *map(Decimal128, ("1", "7.5", "2.50", "-0.1", "0", "1E+3", "123456789.123456789", "NaN", "-Infinity")),
]
STRINGS = ["", "a", "A", "b", "ab", "abc", "a b", " x ", "é", "É", "10", "9", "2.5", "a,b,,c", "日本語"]
DATES = [
    datetime.datetime(*parts, tzinfo=datetime.UTC)
    for parts in [(1970, 1, 1), (2020, 2, 29, 23, 59, 59, 999_000), (2021, 3, 28, 1, 30), (2024, 12, 30), (1969, 7, 20)]
]
OTHERS = [None, None, True, False, ObjectId("5f" * 12), Binary(b"ab", 5), Timestamp(5, 1), MinKey(), MaxKey()]
PATHS = [
    "n",
    "m",
    "s",
    "t",
    "d",
    "a",
    "a",
    "a.0",
    "a.1",
    "o",
    "o.x",
    "o.y",
    "r",
    "r.x",
    "r.y",
    "r.0.x",
    "v",
    "v",
    "v.x",
]
UNITS = ["year", "quarter", "month", "week", "day", "hour", "minute", "second", "millisecond"]
ZONES = ["UTC", "Europe/Berlin", "America/New_York", "+05:30"]
TYPES = ["int", "long", "double", "decimal", "string", "bool", "date"]
COLLATIONS = [
    {"locale": "en", "strength": 1},
    {"locale": "en", "strength": 2},
    {"locale": "en", "numericOrdering": True},
]

# For each kind of result its operators, with the kinds of their operands.
OPERATORS = {
    "number": [
        ("$add $subtract $multiply $divide $mod $pow $log $atan2", "number number"),
        ("$abs $ceil $floor $sqrt $exp $ln $log10 $sin $acos $tanh", "number"),
        ("$degreesToRadians $toInt $toLong $toDouble $toDecimal $bitNot", "number"),
        ("$round $trunc $bitAnd $bitXor", "number small"),
        ("$size $sum $avg $stdDevPop $stdDevSamp", "array"),
        ("$year $month $dayOfYear $dayOfWeek $week $isoWeek $isoWeekYear $toLong", "date"),
        ("$strLenBytes $strLenCP $binarySize $toDouble $toDecimal", "string"),
        ("$strcasecmp $indexOfBytes $indexOfCP", "string string"),
        *(("$add", "number number number"), ("$cmp", "any any"), ("$indexOfArray", "array any")),
        *(("$subtract", "date date"), ("$bsonSize", "object"), ("$toHashedIndexKey", "any")),
    ],
    "string": [
        *(("$toUpper", "string"), ("$toLower", "any"), ("$toString", "any"), ("$toString", "number"), ("$type", "any")),
        *(("$concat", "string string"), ("$substrCP", "string small small"), ("$substrBytes", "string small small")),
    ],
    "bool": [
        ("$eq $ne $lt $lte $gt $gte $and $or", "any any"),
        ("$not $isArray $isNumber $toBool", "any"),
        *(("$lt", "number number"), ("$in", "any array"), ("$anyElementTrue", "array"), ("$allElementsTrue", "array")),
        *(("$setEquals", "array array"), ("$setIsSubset", "array array")),
    ],
    "array": [
        *(("$concatArrays", "array array"), ("$reverseArray", "array"), ("$slice", "array small")),
        *(("$slice", "array small small"), ("$range", "small small"), ("$split", "string string")),
        *(("$objectToArray", "object"), ("$setDifference", "array array")),
    ],
    "date": [("$add", "date number"), ("$subtract", "date number"), ("$toDate", "date")],
    "object": [("$mergeObjects", "object object")],
    "any": [
        *(("$arrayElemAt", "array small"), ("$first", "array"), ("$last", "array"), ("$ifNull", "any any")),
        *(("$cond", "bool any any"), ("$min", "array"), ("$max", "any any")),
    ],
}
FIELDS = {
    "number": ["$n", "$m", "$o.x"],
    "string": ["$s", "$t"],
    "array": ["$a", "$a", "$r", "$r.x"],
    "date": ["$d"],
    "object": ["$o"],
    "bool": ["$v"],
    "any": ["$v", "$v", "$v.x", "$o.y", "$r.y", "$absent"],
}


class Cases(random.Random):
    """All that it gives depends on its seed alone."""

    def one(self, *makers):
        return self.choice(makers)()

    def some(self, make, least=0, most=3):
        return [make() for _ in range(self.randint(least, most))]

    def sometimes(self, fields, chance=0.3):
        return {name: value for name, value in fields.items() if self.random() < chance}

    def scalar(self):
        return self.choice(self.choice([SMALL, SMALL, NUMBERS, STRINGS, STRINGS, DATES, OTHERS]))

    def value(self, depth=2):
        if depth == 0 or self.random() < 0.6:
            return self.scalar()
        return self.one(lambda: self.some(lambda: self.value(depth - 1)), lambda: self.object(depth - 1))

    def object(self, depth=1):
        return self.sometimes({"x": self.choice(self.choice([SMALL, NUMBERS])), "y": self.value(depth)}, 0.8)

    def document(self, number):
        fields = {
            **{name: self.choice(NUMBERS) for name in "nm"},
            **{name: self.choice(STRINGS) for name in "st"},
            "d": self.choice(DATES),
            "a": self.some(self.choice([lambda: self.choice(SMALL), self.scalar, self.value]), most=4),
            "o": self.object(),
            "r": self.some(self.object),
            "v": self.value(),
        }
        return {"_id": number, **self.sometimes(fields, 0.9)}

    def index(self):
        paths = self.sample(["n", "m", "s", "o.x", "d"], self.randint(0, 2))
        paths.insert(self.randint(0, len(paths)), self.choice(["a", "r.x", "v", "t", "t"]))
        plain = {"key": {path: self.choice([1, -1]) for path in paths}}
        kinds = [{}, {}, {}, {"sparse": True}, {"partialFilterExpression": {"n": {"$gt": 1}}}]
        kinds += [{"collation": self.choice(COLLATIONS)}, {"key": {"$**": 1}}, {"key": {"s": "hashed"}}]
        return {**plain, **self.choice(kinds)}

    def condition(self, depth=1):
        makers = [
            lambda: {self.choice(["$eq", "$ne", "$lt", "$lte", "$gt", "$gte"]): self.value(1)},
            lambda: {self.choice(["$gt", "$gte"]): self.choice(SMALL), "$lt": self.choice(NUMBERS)},
            lambda: {self.choice(["$in", "$nin", "$all"]): self.some(lambda: self.value(1))},
            lambda: {"$exists": self.random() < 0.5},
            lambda: {"$type": self.choice([*TYPES, "number", "array", "object", "null"])},
            lambda: {"$size": self.randint(0, 3)},
            lambda: {"$mod": [self.choice([2, 3]), self.randint(0, 1)]},
            lambda: {"$regex": self.choice(["^a", "b$", "^a.c", r"\d", "É"]), "$options": self.choice(["", "i"])},
            lambda: {self.choice(["$bitsAllSet", "$bitsAnyClear"]): self.choice([1, 3, [0, 63]])},
        ]
        if depth:
            makers += [
                lambda: {"$not": self.condition(depth - 1)},
                lambda: {"$elemMatch": self.condition(depth - 1)},
                lambda: {"$elemMatch": {self.choice("xy"): self.condition(depth - 1)}},
            ]
        return self.one(*makers)

    def filter(self, depth=1):
        def clause():
            if depth and self.random() < 0.2:
                return {self.choice(["$and", "$or", "$nor"]): self.some(lambda: self.filter(depth - 1), 1)}
            if self.random() < 0.05:
                rule = self.choice([{"maximum": 2}, {"bsonType": "array", "minItems": 2}, {"enum": [1, "a", None]}])
                return {"$jsonSchema": {"properties": {self.choice("nav"): rule}}}
            return {self.choice(PATHS): self.one(self.condition, self.condition, self.value, lambda: Regex("^a"))}

        return {name: value for each in self.some(clause, 1, 2) for name, value in each.items()}

    def order(self):
        paths = self.sample(["n", "s", "d", "o.x", self.choice(["a", "r.x", "v"])], self.randint(0, 2))
        return {path: self.choice([1, -1]) for path in [*paths, "_id"]}

    def expression(self, kind="any", depth=2):
        if kind == "small":
            return self.choice(SMALL)
        if kind == "any" and self.random() < 0.6 or self.random() < 0.03:
            kind = self.choice(list(OPERATORS))
        if depth <= 0:
            literals = {"number": NUMBERS, "string": STRINGS, "date": DATES}.get(kind)
            return self.choice(literals if literals and self.random() < 0.3 else FIELDS[kind])

        def of(kind):
            return self.expression(kind, depth - self.randint(1, 2))

        if self.random() < 0.3:
            return self.named(kind, of)
        signatures = [(name, operands) for names, operands in OPERATORS[kind] for name in names.split()]
        name, operands = self.choice(signatures)
        return {name: [of(each) for each in operands.split()]}

    def named(self, kind, of):
        """An operator that takes a document."""
        unit, zone = {"unit": self.choice(UNITS)}, self.sometimes({"timezone": self.choice(ZONES)})
        number, regex = self.randint(1, 3), {"input": of("string"), "regex": self.choice(["a", "(a)(x)?", r"\w*", "^"])}
        choices = {
            "number": [
                {"$dateDiff": {"startDate": of("date"), "endDate": of("date"), **unit, **zone}},
                {"$median": {"input": of("array"), "method": "approximate"}},
                {"$hour": {"date": of("date"), **zone}},
            ],
            "string": [
                {self.choice(["$trim", "$ltrim"]): {"input": of("string"), **self.sometimes({"chars": of("string")})}},
                {"$replaceAll": {"input": of("string"), "find": of("string"), "replacement": of("string")}},
                {"$dateToString": {"date": of("date"), "format": "%Y %j %U %V %G %u %H %L %z %Z %b", **zone}},
            ],
            "bool": [{"$regexMatch": regex}],
            "array": [
                {
                    "$map": {
                        "input": of("array"),
                        "in": self.choice(["$$this.x", {"$type": "$$this"}, ["$$this", "$v"]]),
                    }
                },
                {"$filter": {"input": of("array"), "cond": {"$gt": ["$$this", of("any")]}, "limit": number}},
                {"$sortArray": {"input": of("array"), "sortBy": self.choice([1, -1, {"x": 1}, {"y": -1}])}},
                {self.choice(["$firstN", "$lastN", "$minN", "$maxN"]): {"input": of("array"), "n": number}},
                {"$zip": {"inputs": [of("array"), of("array")], "useLongestLength": self.random() < 0.5}},
                {
                    "$sortArray": {
                        "input": {self.choice(["$setUnion", "$setIntersection"]): ["$a", "$r.x"]},
                        "sortBy": 1,
                    }
                },
                {"$regexFindAll": regex},
            ],
            "date": [
                {"$dateAdd": {"startDate": of("date"), "amount": of("small"), **unit, **zone}},
                {"$dateTrunc": {"date": of("date"), "binSize": number, **unit, **zone}},
                {"$dateFromParts": {"year": 2021, "month": of("small"), "day": of("small"), "hour": 2, **zone}},
            ],
            "object": [
                {"x": of("any"), "z": of("any")},
                {"$setField": {"input": of("object"), "field": self.choice("xz"), "value": of("any")}},
                {"$dateToParts": {"date": of("date"), "iso8601": self.random() < 0.5, **zone}},
            ],
            "any": [
                {"$convert": {"input": of("any"), "to": self.choice(TYPES), "onError": "no", "onNull": 0}},
                {"$reduce": {"input": of("array"), "initialValue": of("any"), "in": {"$max": ["$$value", "$$this"]}}},
                {"$let": {"vars": {"q": of("any")}, "in": self.choice(["$$q", "$$q.x", ["$$q"]])}},
                {"$getField": {"input": of("object"), "field": "y"}},
            ],
        }
        return self.choice(choices[kind])

    def accumulator(self):
        field, number = self.choice(["$n", "$m", "$v", "$s", "$o.x", "$a"]), self.randint(1, 3)
        return self.one(
            lambda: {self.choice(["$sum", "$avg", "$min", "$max", "$first", "$last", "$push", "$stdDevPop"]): field},
            lambda: {self.choice(["$sum", "$avg", "$min", "$max", "$first", "$last", "$push", "$count"]): {}},
            lambda: {self.choice(["$firstN", "$lastN", "$minN", "$maxN"]): {"input": field, "n": number}},
            lambda: {self.choice(["$topN", "$bottomN"]): {"output": field, "sortBy": self.order(), "n": number}},
        )

    def window(self):
        bounds = [self.choice(["unbounded", -2, "current"]), self.choice(["current", 1, "unbounded"])]
        return self.one(
            lambda: {**self.accumulator(), "window": {self.choice(["documents", "range"]): bounds}},
            lambda: {self.choice(["$rank", "$documentNumber"]): {}},
            lambda: {"$shift": {"output": "$v", "by": self.choice(SMALL), **self.sometimes({"default": 0}, 0.5)}},
            lambda: {"$locf": "$v"},
            lambda: {"$expMovingAvg": {"input": "$n", "N": 2}},
            lambda: {"$covariancePop": ["$n", "$_id"]},
        )

    def stages(self):
        """A stage, and whatever it takes for the order behind it to be defined."""
        key, path, by_id = self.choice(["$s", "$n", "$o.x", "$v"]), self.choice(PATHS), {"$sort": {"_id": 1}}
        join = {"localField": path, "foreignField": self.choice(PATHS), "pipeline": [by_id, {"$project": {"_id": 1}}]}
        equality = {"$match": {"$expr": {"$eq": [self.choice(["$n", "$s", "$v", "$a"]), "$$key"]}}}
        if self.random() < 0.4:
            join = {"let": {"key": self.choice([key, "$a"])}, "pipeline": [equality, *join["pipeline"]]}
        graph = {"startWith": key, "connectFromField": self.choice("amv"), "connectToField": self.choice("anv")}
        target = self.choice(["z", "n", "o.z", "r.z", "a", "v.x"])
        return self.one(
            lambda: [{"$match": self.filter()}],
            lambda: [{"$set": {target: self.expression(depth=1)}}],
            lambda: [{"$project": {path: self.randint(0, 1)}}],
            lambda: [{"$sort": self.order()}, {self.choice(["$limit", "$skip"]): self.randint(1, 4)}],
            lambda: [{"$group": {"_id": self.choice([key, None, {"k": key}]), "z": self.accumulator()}}, by_id],
            lambda: [{"$bucketAuto": {"groupBy": key, "buckets": 3, "output": {"z": self.accumulator()}}}],
            lambda: [{"$bucket": {"groupBy": key, "boundaries": [0, 2, 10], "default": "other"}}],
            lambda: [{"$lookup": {"from": "c", **join, "as": "z"}}],
            lambda: [
                {"$graphLookup": {"from": "c", **graph, "as": "z", "maxDepth": 1}},
                {"$set": {"z": {"$sortArray": {"input": "$z._id", "sortBy": 1}}}},
            ],
            lambda: [
                {
                    "$setWindowFields": {
                        **self.sometimes({"partitionBy": "$s"}),
                        "sortBy": {"_id": 1},
                        "output": {target: self.window()},
                    }
                },
                by_id,
            ],
            lambda: [
                {"$fill": {"partitionByFields": ["t"], "sortBy": {"_id": 1}, "output": {"v": {"method": "locf"}}}},
                by_id,
            ],
        )

    def pipeline(self):
        stages = [{"$sort": {"_id": 1}}] + [stage for each in self.some(self.stages, 1, 2) for stage in each]
        unwind = {"path": self.choice(["$a", "$r", "$v", "$o.y"]), "preserveNullAndEmptyArrays": self.random() < 0.5}
        stages += [{"$unwind": {**unwind, "includeArrayIndex": "i"}}] * (self.random() < 0.2)
        return [{"$match": self.filter()}] * (self.random() < 0.3) + stages

    def update(self):
        path = self.choice([*PATHS, "z", "z.y", "a.5", "a.$[]", "r.$[].x"])
        array, number = self.choice(["a", "a", "r", "v", "z"]), self.choice(["n", "m", "o.x", "z", "r.$[].x"])
        modifiers = {
            "$slice": self.choice(SMALL),
            "$position": self.choice(SMALL),
            "$sort": self.choice([1, {"x": -1}]),
        }
        return self.one(
            lambda: {self.choice(["$set", "$min", "$max", "$setOnInsert"]): {path: self.value()}},
            lambda: {"$unset": {path: 1}},
            lambda: {self.choice(["$inc", "$mul"]): {number: self.choice(NUMBERS)}},
            lambda: {"$bit": {number: {self.choice(["and", "or", "xor"]): self.choice([1, Int64(6)])}}},
            lambda: {"$push": {array: {"$each": self.some(self.value), **self.sometimes(modifiers)}}},
            lambda: {"$addToSet": {array: self.one(self.value, lambda: {"$each": self.some(self.value)})}},
            lambda: {"$pull": {array: self.one(self.value, self.condition, lambda: {"x": self.condition()})}},
            lambda: {"$pullAll": {array: self.some(self.value)}},
            lambda: {"$pop": {array: self.choice([1, -1])}},
            lambda: {"$rename": {self.choice(["n", "o.x", "v", "r.x"]): self.choice(["z", "m", "o.z", "v.z"])}},
        )

    def write(self):
        # One document at a time: where a statement about many fails, the order says what it has changed.
        statement = self.one(
            lambda: {"u": self.update()},
            lambda: {"u": {**self.update(), **self.update()}},
            lambda: {"u": [{"$set": {"z": self.expression(depth=1)}}, {"$unset": self.choice(["n", "o.x", "r.y"])}]},
            lambda: {"u": {"$set": {"a.$[e]": self.scalar()}}, "arrayFilters": [{"e": self.condition(0)}]},
            lambda: {"u": {"$set": {"a.$": self.scalar()}}, "q": {"a": self.condition()}},
            lambda: {"u": self.update(), "upsert": True, "q": {self.choice(["n", "o.x", "a"]): self.value()}},
        )
        return {**statement, "q": {"_id": self.randrange(10), **statement.get("q", {})}}

    def projection(self):
        return self.one(
            lambda: {path: 1 for path in self.sample(PATHS, 2)},
            lambda: {self.choice(PATHS): 0},
            lambda: {self.choice(["a", "r", "o.y"]): {"$slice": self.choice([1, -2, [1, 1], [-3, 2]])}},
            lambda: {"r": {"$elemMatch": {"x": self.condition(0)}}},
        )

    def command(self):
        def find():
            options = {"projection": self.projection(), "skip": 1, "limit": 3}
            return {"find": "c", "filter": self.filter(), "sort": self.order(), **self.sometimes(options)}

        def in_natural_order():
            """Without an index, whose choice is not defined."""
            scan = {"hint": {"$natural": self.choice([1, 1, -1])}}
            stages = [{"$match": self.filter()}, {"$group": {"_id": None, "z": self.accumulator()}}]
            return self.one(
                lambda: {"find": "c", "filter": self.filter(), **self.sometimes({"skip": 1, "limit": 3}), **scan},
                lambda: {"aggregate": "c", "pipeline": stages, "cursor": {}, **scan},
            )

        def ends_of_groups():
            key, end = self.choice("tttnsd"), self.choice(["$first", "$last"])
            stages = [{"$match": self.filter(0)}] * (self.random() < 0.3)
            stages += [{"$sort": {key: self.choice([1, -1])}}, {"$group": {"_id": f"${key}", "z": {end: f"${key}"}}}]
            return {"aggregate": "c", "pipeline": [*stages, {"$sort": {"_id": 1}}], "cursor": {}}

        def compute():
            stages = [{"$match": {"_id": {"$in": self.sample(range(8), 2)}}}, {"$sort": {"_id": 1}}]
            return {"aggregate": "c", "pipeline": [*stages, {"$project": {"z": self.expression()}}], "cursor": {}}

        collation = self.sometimes({"collation": self.choice(COLLATIONS)}, 0.1)
        return self.one(
            *[lambda: {**find(), **collation}] * 2,
            *[lambda: {**compute(), **collation}] * 3,
            *[lambda: {"aggregate": "c", "pipeline": self.pipeline(), "cursor": {}, **collation}] * 2,
            *[lambda: {"update": "c", "updates": [{**self.write(), **collation}]}] * 2,
            in_natural_order,
            ends_of_groups,
            lambda: {"count": "c", "query": self.filter(), **collation},
            lambda: {"distinct": "c", "key": self.choice(PATHS), "query": self.filter()},
        )
