"""Finds the functions that nodes run for single operations and short queries (see scripts/hot-functions)."""

import json
import os
import pathlib
import re
import subprocess
import sys

from peers import Cairn, bench_folder

SECONDS = 4
# Clients, and their way: straight to the leaders, in one group or spread, or through any node as a driver does.
WAYS = [(1, []), (16, []), (16, ["--one-group"]), (16, ["--via-router"])]

INDEX = {"createIndexes": "stones", "indexes": [{"key": {"n": 1}, "name": "n"}]}
INSERTION = {"insert": "stones", "documents": [{"n": {"$random": 300}}] * 100}
RANGE = {"n": {"$gte": {"$random": 300}}}
QUERIES = [
    {"find": "stones", "filter": RANGE, "sort": {"n": 1}, "limit": 50},
    {"find": "stones", "filter": {"n": {"$random": 300}}, "limit": 10},
]


def sending(cluster: Cairn, command: object, clients: int, seconds: int) -> list[str]:
    load: list[str] = cluster.load("command", clients, seconds, min(clients, 4))
    return [*load, "--database", "bench", "--command", json.dumps(command)]


def sample(cluster: Cairn, load: list[str], record: pathlib.Path) -> set[str]:
    """The functions of the executable that are on a stack of some node during `load`."""
    pids = ",".join(map(str, cluster.pids))
    recording = ["perf", "record", "-g", "-F", "2999", "-o", str(record), "-p", pids]
    # perf may give up when a thread ends while it attaches.
    for _ in range(3):
        done = subprocess.run(
            [*recording, "--", *load], check=False, capture_output=True, text=True
        )
        if done.returncode == 0:
            break
        print(done.stderr, file=sys.stderr)
    done.check_returncode()
    printing = ["perf", "script", "--no-demangle", "--no-inline", "-F", "ip,sym,dso"]
    stacks = subprocess.check_output([*printing, "-i", str(record)], text=True)
    executable = re.escape(os.path.realpath(cluster.binary))
    return set(re.findall(rf" ([^\s\[]+) \({executable}\)$", stacks, re.MULTILINE))


def of_single_operations(cluster: Cairn, record: pathlib.Path) -> set[str]:
    found: set[str] = set()
    for workload in ("insert", "update", "read"):
        for clients, options in WAYS:
            load = cluster.load(workload, clients, SECONDS, keep=True) + options
            found |= sample(cluster, load, record)
            print(workload, clients, *options, f"- {len(found)} functions")
    return found


def of_queries(cluster: Cairn, record: pathlib.Path) -> set[str]:
    """In the spread collection that single operations have left."""
    for command in (INDEX, INSERTION):
        load = sending(cluster, command, 1, SECONDS)
        subprocess.run(load, check=True, stdout=subprocess.DEVNULL)
    cluster.flush()
    found: set[str] = set()
    for query in QUERIES:
        for clients in (1, 16):
            found |= sample(cluster, sending(cluster, query, clients, SECONDS), record)
            print("query", clients, f"- {len(found)} functions")
    return found


def main() -> None:
    root = pathlib.Path(sys.argv[1])
    with bench_folder(root) as folder:
        cluster = Cairn(root, folder)
        try:
            cluster.start()
            single = of_single_operations(cluster, folder / "samples")
            queries = of_queries(cluster, folder / "samples") - single
        finally:
            cluster.stop()
    if not single:
        sys.exit("perf has named no function; the executable must not be stripped")
    # What only queries run stands apart. By name, so that a new list differs little from the last.
    lines = ["# Written by scripts/hot-functions.", *sorted(single), *sorted(queries)]
    path = root / "scripts/lib/hot-functions.txt"
    fresh = path.with_suffix(".new")
    fresh.write_text("\n".join(lines) + "\n")
    fresh.replace(path)


if __name__ == "__main__":
    main()
