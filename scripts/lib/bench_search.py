"""Asks three nodes and a MongoDB replica set of three about words and places (see scripts/bench)."""

import argparse
import contextlib
import dataclasses
import pathlib

from bench_questions import COLUMNS, Row, ask_all, print_rows
from peers import Cairn, bench_folder
from questions.search import PLACES, TEXTS
from replica_set import ReplicaSet
from report import geomean, machine, print_json


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench search")
    parser.add_argument("root", type=pathlib.Path, help=argparse.SUPPRESS)
    parser.add_argument("--quick", action="store_true", help="the usual size only")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", default="", help="a regular expression for the names of the questions")
    given = parser.parse_args()
    rows: list[Row] = []
    with bench_folder(given.root) as folder, contextlib.ExitStack() as started:
        cluster, peer = Cairn(given.root, folder), ReplicaSet(folder)
        for system in (cluster, peer):
            started.callback(system.stop)
            system.start()
        print(f"{machine()}; times are medians of repetitions, and ratios are MongoDB's time over Cairn's")
        for scale in [1] if given.quick else [1, 10]:
            found = [row for dataset in (TEXTS, PLACES) for row in ask_all(dataset, scale, cluster, peer, given)]
            print(f"\nat {scale} times the size")
            print_rows(found)
            rows += found
    print_json("search", [dataclasses.asdict(row) for row in rows], geomean(row.ratio(*COLUMNS[1]) for row in rows))


if __name__ == "__main__":
    main()
