"""Loads three-node clusters in turn and prints medians and ratios (see scripts/compare)."""

import argparse
import contextlib
import json
import os
import pathlib
import shutil
import signal
import statistics
import sys
import tempfile
import time

from peers import Cairn, Etcd, PostgreSQL, cpu_seconds
from report import machine
from turns import run_in_turns
from verdict import print_verdicts

# In a new cluster leaders move to the nodes that are preferred for them.
SETTLING_SECONDS = 2


def beside_peers(systems, given):
    """Yields each round's figures: documents a second."""
    for system in systems:
        print(f"starting {system.name} ...", file=sys.stderr)
        system.start()
    # All rounds of a workload come together: single inserts would else meet the compactions of the last bulk.
    for workload in given.workloads.split(","):
        for round_number in range(given.rounds):
            for connections in map(int, given.connections.split(",")):
                # Whoever comes second finds what the first one left to the disk, so they take turns.
                for system in systems if round_number % 2 == 0 else reversed(systems):
                    if workload in system.workloads:
                        rate = system.measure(workload, connections, given.seconds).rate
                        yield round_number, system, workload, connections, {"rate": rate}


def beside_a_build(builds, given):
    """The same with the nodes' processor time for each document, in microseconds.

    Two clusters of one build differ for as long as they run, so each round has new ones.
    """
    for round_number in range(given.rounds):
        builds = builds[::-1]
        for build in builds:
            build.start()
            # The documents to read stay, or loading them would count.
            build.measure("read", 1, 0.1, keep=True)
        time.sleep(SETTLING_SECONDS)
        for workload in given.workloads.split(","):
            for connections in map(int, given.connections.split(",")):
                spent = [cpu_seconds(build.pids) for build in builds]
                loads = [build.load(workload, connections, given.seconds * len(builds), keep=True) for build in builds]
                for build, before, printed in zip(builds, spent, run_in_turns(loads), strict=True):
                    done = build.outcome(printed)
                    yield round_number, build, workload, connections, {
                        "rate": done.rate * len(builds),
                        "processor": (cpu_seconds(build.pids) - before) / done.operations * 1e6}
        for build in builds:
            build.stop()


def table(found, names, figure, more_is_better):
    """Prints each system's median of a figure and the rounds' ratios (median, lowest, highest); returns the rows."""
    print(f"{'workload':<11}{'connections':>11}" + "".join(f"{name:>12}" for name in names)
          + "".join(f"{'/ ' + name:>28}" for name in names[1:]))
    rows = []
    for (workload, connections), measured in found.items():
        values = {name: [figures[figure] for figures in rounds] for name, rounds in measured.items()}
        line = f"{workload:<11}{connections:>11}"
        row = {"workload": workload, "connections": connections}
        for name in names:
            median = statistics.median(values[name]) if name in values else None
            row[name] = median
            line += f"{median:>12.0f}" if median is not None else f"{'-':>12}"
        for name in names[1:]:
            if name not in values:
                line += f"{'-':>28}"
                continue
            ratios = [ours / theirs if more_is_better else theirs / ours
                      for ours, theirs in zip(values["cairn"], values[name])]
            row[f"ratio_{name}"] = statistics.median(ratios)
            line += f"{f'{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})':>28}"
        rows.append(row)
        print(line)
    return rows


def main():
    parser = argparse.ArgumentParser(prog="scripts/compare")
    parser.add_argument("root", type=pathlib.Path, help=argparse.SUPPRESS)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=4)
    parser.add_argument("--connections", default="1,16,64")
    parser.add_argument("--workloads", default="insert,update,read,insertMany")
    parser.add_argument("--peers", default="etcd,postgresql")
    parser.add_argument("--before", type=pathlib.Path)
    parser.add_argument("--json", action="store_true")
    given = parser.parse_args()
    # SIGTERM ends the servers like an error does.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    folder = pathlib.Path(os.environ.get("CAIRN_COMPARE_DIR", given.root / ".cairn-compare"))
    folder.mkdir(exist_ok=True)
    folder = pathlib.Path(tempfile.mkdtemp(dir=folder))
    folder.chmod(0o755)
    if given.before:
        peers = [Cairn(given.root, folder, "before", given.before.resolve())]
    else:
        kinds = {"etcd": Etcd, "postgresql": PostgreSQL}
        peers = [kinds[name](given.root, folder) for name in given.peers.split(",") if name]
    systems = [Cairn(given.root, folder), *peers]
    found = {}
    try:
        rounds = beside_a_build if given.before else beside_peers
        for round_number, system, workload, connections, figures in rounds(systems, given):
            found.setdefault((workload, connections), {}).setdefault(system.name, []).append(figures)
            print(f"round {round_number + 1}: {system.name} {workload} {connections}: {figures['rate']:.0f}",
                  file=sys.stderr)
    finally:
        for system in systems:
            system.stop()
        shutil.rmtree(folder, ignore_errors=True)
        with contextlib.suppress(OSError):
            folder.parent.rmdir()
    names = [system.name for system in systems]
    print(f"\n{machine()}; three nodes each; {given.rounds} rounds of {given.seconds} s in alternation; documents/s, medians;")
    print("ratios are the medians of cairn / peer round by round (lowest to highest)\n")
    result = {"compare": table(found, names, "rate", more_is_better=True), "machine": machine()}
    if given.before:
        print("\nthe nodes' processor time for each document in microseconds; above 1 this build takes less\n")
        result["processor"] = table(found, names, "processor", more_is_better=False)
        print_verdicts({
            f"{workload} {connections}": [
                ours["rate"] / theirs["rate"] for ours, theirs in zip(measured["cairn"], measured["before"])]
            for (workload, connections), measured in found.items()})
    if given.json:
        print(json.dumps(result))


if __name__ == "__main__":
    main()
