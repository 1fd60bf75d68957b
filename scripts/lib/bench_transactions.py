"""Transactions beside PostgreSQL's and etcd's, in alternation, and commits beside a single update (see scripts/bench)."""

import argparse
import contextlib
import json
import pathlib
import re
import subprocess
import sys
from typing import Any

from alternation import Measure, compared
from peers import Cairn, Etcd, PostgreSQL, bench_folder
from report import geomean, machine, print_json, print_table

ACCOUNTS_OF_BRANCH = 100_000
# Clients, and the ratio to PostgreSQL that is the goal.
TPCB = {1: 0.9, 16: 1.0, 64: 1.2}


class Loads:
    def __init__(
        self, cairn: Cairn, postgres: PostgreSQL, etcd: Etcd, scale: int, seconds: int
    ) -> None:
        self.cairn, self.postgres, self.etcd = cairn, postgres, etcd
        self.scale, self.seconds = scale, seconds
        self.pgbench("-i", "-s", scale)
        postgres.sql(
            "alter role cairn set default_transaction_isolation = 'repeatable read'"
        )

    def ours(self, workload: str, clients: int, figure: str = "ours") -> Measure:
        words = [
            self.cairn.binary,
            "bench",
            workload,
            "--address",
            f"127.0.0.1:{self.cairn.port}",
            "--json",
            "--keep",
        ]
        words += [
            "--connections",
            str(clients),
            "--seconds",
            str(self.seconds),
            "--one-group",
        ]
        if workload == "tpcb":
            words += ["--documents", str(self.scale * ACCOUNTS_OF_BRANCH)]

        def measure() -> float:
            (row,) = json.loads(
                subprocess.check_output(words, text=True).splitlines()[-1]
            )["rows"]
            if row["errors"]:
                sys.exit(f"{row['errors']} errors in {workload}")
            return float(row[figure])

        return measure

    def pgbench(self, *words: object) -> str:
        place = ["-h", "127.0.0.1", "-p", self.postgres.port, "-U", "cairn"]
        return str(self.postgres.run("pgbench", *place, *words, "postgres"))

    def of_postgres(self, clients: int) -> Measure:
        """It tries again after a conflict, as Cairn's client does."""
        words = [
            "-n",
            "-M",
            "prepared",
            "--max-tries",
            0,
            "-c",
            clients,
            "-j",
            min(clients, 2),
            "-T",
            self.seconds,
        ]
        return lambda: float(re.findall(r"tps = ([\d.]+)", self.pgbench(*words))[0])

    def of_etcd(self, clients: int) -> Measure:
        return lambda: float(self.etcd.measure("txn", clients, self.seconds).rate)


def measure(loads: Loads, rounds: int) -> list[dict[str, Any]]:
    ours = loads.ours
    rows = [
        (
            f"TPC-B, {clients} at a time, beside PostgreSQL",
            "1/s",
            goal,
            (ours("tpcb", clients), loads.of_postgres(clients)),
        )
        for clients, goal in TPCB.items()
    ]
    rows += [
        (
            f"three writes, {clients} at a time, beside etcd",
            "1/s",
            1.5,
            (ours("threeWrites", clients), loads.of_etcd(clients)),
        )
        for clients in (1, 64)
    ]
    update, one, two = (
        ours(workload, 1, "p50")
        for workload in ("update", "commitOneGroup", "commitTwoGroups")
    )
    rows += [
        ("commit of four writes, beside one update", "ms", 1 / 1.2, (one, update)),
        ("commit in two groups, beside one group", "ms", 1 / 1.6, (two, one)),
    ]
    return [
        {**compared(name, unit, pair, rounds), "goal": round(goal, 2)}
        for name, unit, goal, pair in rows
    ]


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench transactions")
    parser.add_argument("root", type=pathlib.Path, help=argparse.SUPPRESS)
    parser.add_argument("--quick", action="store_true", help="three rounds of 2 s")
    parser.add_argument("--rounds", type=int, help="of each row (default 5)")
    given = parser.parse_args()
    rounds, seconds, scale = (
        given.rounds or (3 if given.quick else 5),
        2 if given.quick else 5,
        20,
    )
    with bench_folder(given.root) as folder, contextlib.ExitStack() as stack:
        systems = (
            Cairn(given.root, folder),
            PostgreSQL(given.root, folder),
            Etcd(given.root, folder),
        )
        for system in systems:
            stack.callback(system.stop)
            system.start()
        rows = measure(Loads(*systems, scale, seconds), rounds)
    print(
        f"\n{machine()}; three nodes each; scale {scale}; medians of {rounds} rounds of {seconds} s\n"
    )
    columns = ("row", "unit", "ours", "peer", "ratio", "lowest", "highest", "goal")

    def cell(value: str | float) -> str:
        return (
            value if isinstance(value, str) else f"{value:,.{0 if value > 100 else 2}f}"
        )

    print_table(
        [columns, *(tuple(cell(row[column]) for column in columns) for row in rows)],
        words=2,
    )
    print_json("transactions", rows, geomean(row["ratio"] for row in rows))


if __name__ == "__main__":
    main()
