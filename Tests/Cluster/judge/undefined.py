"""What MongoDB leaves undefined or gets wrong itself, and where Cairn refuses on purpose, each with its reason."""

import re

# These may give any of several equal numbers, or sum in any order.
LOOSE = re.compile(
    r"\$(group|bucketAuto|setWindowFields|setUnion|setIntersection|sortArray|m(in|ax)N|stdDev|avg|sum)|'\$sort': 1"
)

# The reason, and a pattern for the text of a shrunk difference.
KNOWN = {
    "MongoDB computes constants in advance, and fails for one in a branch that is never taken": (
        r"MongoDB: Failure.*Failed to optimize"
    ),
    "MongoDB's sort behind a $group compares arrays in _id as wholes": r"'\$group'.*Cairn:.*'_id': \[",
    "MongoDB's $group wraps MinKey and MaxKey in a document": r"MongoDB:.*\{'': M(in|ax)Key",
    "MongoDB's $ceil and $floor make NaN of large decimals": r"\$(ceil|floor).*MongoDB:.*Decimal128\('NaN",
    "For null at a position in an array of documents MongoDB's scans and its indexes disagree": (
        r"command=.*'[ar]\.\d[.\w]*': [^}]*(None|M(in|ax)Key)"
    ),
    "MongoDB's $top and $bottom order arrays that are empty or lack the path otherwise than its sort": (
        r"'r': \[(\]|[^]]*\{\}).*\$(top|bottom)N"
    ),
    "MongoDB counts as a change a product of NaN, the unsetting of a null element, and a sort that moves nothing": (
        r"((nan|NaN).*\$(mul|inc)'|'\$unset'|'\$each': \[\]).*Cairn: \{'counts': \[1, 0\], ('documents': .*), 'events'"
        r".*MongoDB: \{'counts': \[1, 1\], \4"
    ),
    "MongoDB's $dateAdd is a second off before 1970": (
        r"\$dateAdd.*'\$(add|subtract|dateAdd)'.*Cairn: \[.*DatetimeMS\(-.*MongoDB: \["
    ),
    "MongoDB's $dateAdd is a second off from a start just before 1970": (
        r"'\$dateAdd': \{'startDate': \{'\$(add|subtract)'.*Cairn: .*DatetimeMS\(\d*(?P<part>(?!000)\d{3})\)"
        r".*MongoDB: .*DatetimeMS\(\d*(?P=part)\)"
    ),
    "MongoDB moves a $match before a stage that would fail": r"'\$set'.*'\$match'.*Cairn: Failure",
    "Cairn moves a $match before a stage that would fail": r"'\$set'.*'\$match'.*MongoDB: Failure.*PlanExecutor",
    "MongoDB's sliding $stdDev is null beside an infinity or NaN, and wrong behind one": (
        r"(nan|inf|NaN|Infinity).*'\$stdDev\w+': [^}]*'window'"
    ),
    "MongoDB's sliding sums lose small numbers when a large one leaves the window": (
        r"(\d{16}|e\+\d\d).*'\$(avg|sum)': [^}]*'window'.*MongoDB:.*: -?0\.0\b"
    ),
    "MongoDB lets a difference of dates wrap around": r"Cairn: Failure.*date overflow in \$subtract.*MongoDB: \[",
    "An event may name a field that $rename, or a $push that keeps nothing new, has given the value that it had": (
        r"('\$rename'|'\$each': \[\]|'\$slice': ).*Cairn: (?P<stored>\{'counts.*), 'events'.*MongoDB: (?P=stored)"
    ),
    "MongoDB's $graphLookup finds a field by an empty array only until it has cached that value": (
        r"\[\].*\[\].*'\$graphLookup'"
    ),
    "MongoDB keeps the place of a field that is missing from one expression and set by the next": (
        r"\{'\$set': \{'(?P<field>[\w.]+)': .*\{'\$set': \{'(?P=field)': |'\$setField': \{'input': \{'x': '\$"
    ),
    "It is not defined whether operands behind a null are evaluated": (
        r"\$(add|multiply|concat|bit|set[A-Z]|zip).*Cairn: Failure.*'z': None"
    ),
    "Cairn adds no months to a date that is more than 290 million years away": (
        r"'\$dateAdd'.*Cairn: Failure\(code=5166406.*MongoDB: .*DatetimeMS\(-?9\d{18}\)"
    ),
    "MongoDB's $median and $percentile skip NaN in arrays and groups, and give it back where it stands alone": (
        r"(nan|NaN).*'\$(median|percentile)'.*Cairn: .*None.*MongoDB: .*nan"
    ),
    "MongoDB prints no year outside 0 to 9999": r"MongoDB: Failure\(code=18537",
    "MongoDB refuses $not in a $pull, and an array filter that can never match": (
        r"MongoDB: Failure.*(top level operator: \$not|without a top-level field name)"
    ),
}


def outline(event, command):
    """What is defined of a change event. It may name an element or its array, and a pipeline may be a replacement."""
    if isinstance(command["updates"][0]["u"], list) or "updateDescription" not in event:
        return [event["operationType"] == "insert", event["documentKey"]]
    description = event["updateDescription"]
    paths = [*description["updatedFields"], *description["removedFields"]]
    return [event["operationType"], event["documentKey"], sorted({path.split(".")[0] for path in paths})]


def has_loose_numbers(command):
    return bool(LOOSE.search(repr(command)))


def reason(difference):
    """None for a difference that has to be mended."""
    text = f"{difference.case!r}\nCairn: {difference.ours!r}\nMongoDB: {difference.theirs!r}"
    return next((why for why, pattern in KNOWN.items() if re.search(pattern, text, re.DOTALL)), None)
