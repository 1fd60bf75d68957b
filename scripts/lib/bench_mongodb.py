"""Three nodes beside a MongoDB replica set of three, with the same driver and requests (see scripts/bench)."""

import argparse
import contextlib
import dataclasses
import datetime
import functools
import json
import os
import pathlib
import subprocess
import sys
import time
from typing import Any

from alternation import compared
from peers import Cairn, ask_node, bench_folder, cpu_seconds
from pymongo import MongoClient
from replica_set import ReplicaSet
from report import geomean, machine, print_json, print_table

# Those of mongodb_load.c. Inserts come last: they leave the faster side with the larger collection.
WORKLOADS = ("load", "read", "update", "ycsb-a", "ycsb-b", "transfer", "ycsb-e", "insert")
CLIENTS = (1, 16, 64)
# What Cairn does for every write, asked of MongoDB too.
DURABILITY = "w=majority&journal=true"
RUN_SECONDS_MAX = 600
# A side is at rest when its three servers take less than this share of a core.
REST_CORES_MAX = 0.25
REST_SAMPLE_SECONDS = 0.2

Row = dict[str, Any]


@dataclasses.dataclass(frozen=True)
class Plan:
    rounds: int
    seconds: float
    records: int


USUAL = Plan(rounds=3, seconds=1.5, records=100_000)
QUICK = Plan(rounds=1, seconds=1, records=64_000)


class Side:
    """One system, and what its collection must hold after the writes that it has acknowledged."""

    def __init__(self, servers: Cairn | ReplicaSet, program: pathlib.Path, plan: Plan) -> None:
        self._servers, self._program, self._plan = servers, program, plan
        self._addresses = [("127.0.0.1", servers.port + n) for n in range(3)]
        self._uri = f"mongodb://{','.join(f'{host}:{port}' for host, port in self._addresses)}/?{DURABILITY}"
        self._client = MongoClient[dict[str, Any]](self._uri, readConcernLevel="majority")
        self._records = self._updates = self._runs = 0

    def close(self) -> None:
        self._client.close()

    def version(self) -> str:
        return str(self._client.server_info()["version"])

    def measure(self, workload: str, clients: int) -> float:
        """Operations a second. The n-th run of each side has the same seed."""
        plan = self._plan
        if workload == "load":
            self._client.bench.drop_collection("records")
            self._client.bench.create_collection("records")
            self._records = self._updates = 0
        self._runs += 1
        words = (self._program, self._uri, workload, clients, plan.seconds, plan.records, self._records, self._runs)
        run = subprocess.run(
            list(map(str, words)), stdout=subprocess.PIPE, timeout=plan.seconds + RUN_SECONDS_MAX, check=False
        )
        if run.returncode != 0:
            sys.exit(f"{self._servers.name} failed in {workload} with {clients} clients")
        done = json.loads(run.stdout)
        self._records += done["inserts"]
        self._updates += done["updates"]
        if workload == "load":
            # The next load drops these records.
            self.check()
        self._rest(plan.seconds * (2 if workload == "load" else 0.5))
        return float(done["operations"] / done["seconds"])

    def check(self) -> None:
        """Exits unless all three servers answer, and the stored totals are those of the acknowledged writes."""
        for address in self._addresses:
            try:
                ask_node(address, "ping")
            except (OSError, RuntimeError) as problem:
                sys.exit(f"{self._servers.name} has lost its server on port {address[1]}: {problem}")
        sums = {"records": {"$sum": 1}, "updates": {"$sum": "$version"}, "balance": {"$sum": "$balance"}}
        stored = list(self._client.bench.records.aggregate([{"$group": {"_id": None, **sums}}]))
        wanted = [{"_id": None, "records": self._records, "updates": self._updates, "balance": 0}]
        if stored != wanted:
            sys.exit(f"{self._servers.name} has stored {stored}, but acknowledged {wanted}")

    def _rest(self, seconds_max: float) -> None:
        """Waits for compactions, checkpoints and lagging replicas, which would slow the other side's run."""
        end = time.monotonic() + seconds_max
        while time.monotonic() < end:
            before = cpu_seconds(self._servers.pids)
            time.sleep(REST_SAMPLE_SECONDS)
            if cpu_seconds(self._servers.pids) - before < REST_CORES_MAX * REST_SAMPLE_SECONDS:
                return


def output_of(*words: str | pathlib.Path) -> str:
    return subprocess.check_output(words, text=True).strip()


def compile_clients(folder: pathlib.Path) -> pathlib.Path:
    program = folder / "mongodb_load"
    source = pathlib.Path(__file__).with_name("mongodb_load.c")
    driver = output_of("pkg-config", "--cflags", "--libs", "libmongoc-1.0").split()
    output_of("gcc", "-O2", "-Wall", "-Wextra", "-pthread", "-o", program, source, *driver, "-lm")
    return program


def measure(ours: Side, theirs: Side, rounds: int) -> dict[tuple[str, int], Row]:
    rows = {}
    for workload in WORKLOADS:
        for clients in CLIENTS:
            pair = (
                functools.partial(ours.measure, workload, clients),
                functools.partial(theirs.measure, workload, clients),
            )
            unit = "records/s" if workload == "load" else "op/s"
            rows[workload, clients] = compared(f"{workload}, {clients} at a time", unit, pair, rounds)
        ours.check()
        theirs.check()
    return rows


def report(rows: dict[tuple[str, int], Row]) -> None:
    table = [["clients:"], ["workload"]]
    for clients in CLIENTS:
        table[0] += [str(clients)] * 3
        table[1] += ["Cairn", "MongoDB", "ratio"]
    for workload in WORKLOADS:
        table.append([workload])
        for row in (rows[workload, clients] for clients in CLIENTS):
            table[-1] += [f"{row['ours']:,.0f}", f"{row['peer']:,.0f}", f"{row['ratio']:.2f}"]
    print_table(table, words=1)
    mean, lowest, highest = (geomean(row[key] for row in rows.values()) for key in ("ratio", "lowest", "highest"))
    print(f"geometric mean of the ratios: {mean:.2f} (of the lowest rounds {lowest:.2f}, the highest {highest:.2f})\n")
    print_json("mongodb", list(rows.values()), mean)


def parse_arguments() -> tuple[pathlib.Path, Plan]:
    parser = argparse.ArgumentParser(prog="scripts/bench mongodb")
    parser.add_argument("root", type=pathlib.Path, help=argparse.SUPPRESS)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--rounds", type=int)
    parser.add_argument("--seconds", type=float)
    parser.add_argument("--records", type=int)
    given = parser.parse_args()
    chosen = {name: value for name in dataclasses.asdict(USUAL) if (value := getattr(given, name)) is not None}
    plan = dataclasses.replace(QUICK if given.quick else USUAL, **chosen)
    if plan.rounds < 1 or not plan.seconds > 0 or plan.records < 100:
        parser.error("it takes a round, more than 0 seconds, and 100 records or more")
    return given.root, plan


def main() -> None:
    root, plan = parse_arguments()
    with bench_folder(root) as folder, contextlib.ExitStack() as stack:
        program = compile_clients(folder)

        def started(servers: Cairn | ReplicaSet) -> Side:
            print(f"starting {servers.name} ...", file=sys.stderr)
            stack.callback(servers.stop)
            servers.start()
            return stack.enter_context(contextlib.closing(Side(servers, program, plan)))

        theirs = started(ReplicaSet(folder))
        cairn = Cairn(root, folder)
        ours = started(cairn)
        driver = output_of("pkg-config", "--modversion", "libmongoc-1.0")
        versions = f"Cairn {output_of(cairn.binary, '--version')}; MongoDB {theirs.version()}; libmongoc {driver}"
        rows = measure(ours, theirs, plan.rounds)
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    print(f"\n{versions}\n{machine()}, {memory:.0f} GiB; {datetime.datetime.now(datetime.UTC):%Y-%m-%d}")
    print(f"three servers each, {DURABILITY}; {plan.records:,} records; rounds: {plan.rounds} of {plan.seconds:g} s\n")
    report(rows)


if __name__ == "__main__":
    main()
