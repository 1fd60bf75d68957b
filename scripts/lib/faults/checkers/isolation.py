"""Anomalies among transactions that append to lists, as Adya has defined them.

Each value is appended once. A list at the end tells the order of its writes, and a read tells its place among them.
From both follow the dependencies between transactions, and the anomalies are cycles of those. Real time
counts too: a transaction sees all that was acknowledged before it began.

An operation's argument is its steps: ["append", key, value] or ["read", key, values].
"""

import collections
import itertools
from collections.abc import Callable, Iterator

from faults.checkers.verdict import Verdict, judged
from faults.history import FAILED, OK, Operation

Lists = dict[str, list[str]]
# To which transaction, and "ww", "wr" or "rw".
Edge = tuple[int, str]
Follows = Callable[[str, str], bool]

# Which dependency may follow which in a cycle of that name.
CYCLES: dict[str, Follows] = {
    "G0": lambda _, kind: kind == "ww",
    "G1c": lambda _, kind: kind != "rw",
    "G-single or a long fork": lambda last, kind: (last, kind) != ("rw", "rw"),
}


def steps_of(operation: Operation) -> list:
    assert isinstance(operation.argument, list)
    return operation.argument


def cycle(edges: dict[int, list[Edge]], follows: Follows) -> list[Edge] | None:
    """Depth first, with a stack of its own."""
    on_path: dict[Edge, bool] = {}
    for first in itertools.chain.from_iterable(edges.values()):
        if first in on_path:
            continue
        on_path[first] = True
        path = [(first, iter(edges.get(first[0], ())))]
        while path:
            edge, onward = path[-1]
            step = next(
                (
                    step
                    for step in onward
                    if follows(edge[1], step[1]) and on_path.get(step, True)
                ),
                None,
            )
            if step is None:
                on_path[path.pop()[0]] = False
            elif step in on_path:
                found = [edge for edge, _ in path]
                return found[found.index(step) :]
            else:
                on_path[step] = True
                path.append((step, iter(edges.get(step[0], ()))))
    return None


def anomalies(
    operations: list[Operation], lists: Lists, is_serializable: bool
) -> Iterator[str]:
    there = collections.Counter(itertools.chain.from_iterable(lists.values()))
    writers: dict[str, int] = {}
    for place, operation in enumerate(operations):
        appended = [value for kind, _, value in steps_of(operation) if kind == "append"]
        kept = [value for value in appended if value in there]
        if kept and operation.outcome == FAILED:
            yield f"G1a, an aborted write is there: {operation}"
        if kept != appended and (kept or operation.outcome == OK):
            yield f"a lost update, only {kept} is left: {operation}"
        writers |= dict.fromkeys(kept, place)
    yield from (
        f"{value} is there {count} times"
        for value, count in there.items()
        if count > (value in writers)
    )

    edges: dict[int, list[Edge]] = {}

    def link(source: int | None, target: int | None, kind: str) -> None:
        if source is not None and target is not None and source != target:
            edges.setdefault(source, []).append((target, kind))

    for values in lists.values():
        for one, other in itertools.pairwise(values):
            link(writers.get(one), writers.get(other), "ww")
    written = set(writers.values())
    for place, operation in enumerate(operations):
        own = collections.defaultdict(list)
        for kind, key, values in steps_of(operation):
            if kind == "append":
                own[key].append(values)
                continue
            final, count = lists.get(key, []), len(values) - len(own[key])
            if count < 0 or values != final[:count] + own[key]:
                yield f"G1a or a miss of its own writes, {key} is {final} at the end: {operation}"
                continue
            last = writers.get(final[count - 1]) if count else None
            following = writers.get(final[count]) if count < len(final) else None
            if last is not None and last == following:
                yield f"G1b, a read of half a transaction in {key}: {operation}"
            missed = (operations[writers[value]] for value in final[count:] if value in writers)
            for earlier in missed:
                if earlier.outcome == OK and earlier.ended < operation.began:
                    yield f"a stale read of {key}: {operation}, after {earlier}"
                    break
            # One that is aborted has had a snapshot too, but nothing was validated for it.
            if not is_serializable or operation.outcome == OK or place in written:
                link(last, place, "wr")
                link(place, following, "rw")
    for name, follows in {
        **CYCLES,
        "write skew": lambda _, __: is_serializable,
    }.items():
        if found := cycle(edges, follows):
            yield f"{name}: " + ", ".join(
                f"{kind} {steps_of(operations[place])}" for place, kind in found
            )
            return


def isolation_verdict(
    name: str, operations: list[Operation], lists: Lists, is_serializable: bool
) -> Verdict:
    commits = sum(operation.outcome == OK for operation in operations)
    problems = list(anomalies(operations, lists, is_serializable))
    return judged(
        name,
        problems,
        f"{commits} of {len(operations)} committed, on {len(lists)} lists",
        commits,
    )
