"""Loads three nodes of Cairn and of a peer in turn with the same writes and prints medians and ratios (see
scripts/bench)."""

import argparse
import contextlib
import os
import pathlib
import shutil
import signal
import statistics
import sys
import tempfile
import time

from peers import VALUE_BYTES, Cairn, Etcd, bytes_written, cpu_seconds, settled_bytes_written
from report import geomean, machine, print_json, print_table
from turns import run_in_turns
from verdict import print_verdicts

# What is measured, and by how many clients. Cairn's documents are in one Raft group, as all of etcd's are, and requests are sent
# once to its leader, as h2load sends them to etcd's. Those that are spread go through the client library, which finds each one's
# leader and numbers the writes, so that one that is repeated is not applied twice.
SPREAD = ", spread over all groups"
LOADS = [("write", 1), ("write", 16), ("write", 64), ("write", 256), ("write" + SPREAD, 64), ("write" + SPREAD, 256),
         ("read", 64), ("read" + SPREAD, 64)]
# Connections that clients share where that is faster than one each.
SHARED = 4
# Of one processor, what the nodes of two builds take at most while they rest.
RESTING_SHARE = 0.15
# Figure: unit, and whether more is better.
FIGURES = {
    "throughput": ("op/s", True),
    "p50": ("ms", False),
    "p99": ("ms", False),
    "processor time per operation": ("us", False),
}


def load_options(workload):
    # The documents to read are there from the first load on; later ones find them and begin at once.
    in_one_group = not workload.endswith(SPREAD)
    return {"keep": True, "one_group": in_one_group, "bare": in_one_group}


def operation(workload):
    return "read" if workload.startswith("read") else "insert"


def await_rest(builds, seconds=20):
    """Waits for the flushes and compactions of earlier writes, which would be counted as the cost of reads."""
    pids = [pid for build in builds for pid in build.pids]
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        spent = cpu_seconds(pids)
        time.sleep(0.5)
        if cpu_seconds(pids) - spent < RESTING_SHARE * 0.5:
            return


def measure_in_turns(builds, workload, clients, connections, seconds):
    """As `measure`, for each build. Without latencies: those would include the other build's turns."""
    spent = [cpu_seconds(build.pids) for build in builds]
    loads = [build.load(operation(workload), clients, seconds * len(builds), connections, **load_options(workload))
             for build in builds]
    outcomes = map(Cairn.outcome, run_in_turns(loads))
    return [({"throughput": done.rate * len(builds),
              "processor time per operation": (cpu_seconds(build.pids) - before) / done.operations * 1e6},
             done.operations) for build, before, done in zip(builds, spent, outcomes, strict=True)]


def measure(system, workload, clients, connections, seconds):
    """One load: figures by name, and how many operations it was."""
    options = load_options(workload) if isinstance(system, Cairn) else {}
    before = cpu_seconds(system.pids)
    done = system.measure(operation(workload), clients, seconds, connections, **options)
    processor = cpu_seconds(system.pids) - before
    return {
        "throughput": done.rate, "p50": done.p50, "p99": done.p99,
        "processor time per operation": processor / done.operations * 1e6,
    }, done.operations


def main():
    parser = argparse.ArgumentParser(prog="scripts/bench replication")
    parser.add_argument("root", type=pathlib.Path, help=argparse.SUPPRESS)
    parser.add_argument("--quick", action="store_true", help="two rounds of 3 s, less than five minutes in all")
    parser.add_argument("--rounds", type=int, help="passes over everything, in alternation (default 5)")
    parser.add_argument("--seconds", type=int, help="how long each load lasts (default 6)")
    parser.add_argument("--before", type=pathlib.Path, help="another build of Cairn, in etcd's place")
    given = parser.parse_args()
    rounds = given.rounds or (2 if given.quick else 5)
    seconds = given.seconds or (3 if given.quick else 6)
    # SIGTERM ends the servers like an error does.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    parent = pathlib.Path(os.environ.get("CAIRN_BENCH_DIR", given.root / ".cairn-bench"))
    parent.mkdir(parents=True, exist_ok=True)
    folder = pathlib.Path(tempfile.mkdtemp(dir=parent))
    peer = Cairn(given.root, folder, "before", given.before.resolve()) if given.before else Etcd(given.root, folder)
    systems = [Cairn(given.root, folder), peer]
    found, written, user = {}, {}, {}
    # How many connections suit each system best, by load.
    suits = {}
    trials = sum(clients > SHARED for _, clients in LOADS) * 2 * len(systems)
    done, total = 0, trials + rounds * len(LOADS) * len(systems)
    try:
        for system in systems:
            print(f"starting {system.name} ...", file=sys.stderr)
            system.start()
            if isinstance(system, Cairn):
                for one_group in (True, False):
                    system.measure("read", 1, 1, keep=True, one_group=one_group)
            written[system.name] = -bytes_written(system.pids)
            user[system.name] = 0
        for workload, clients in LOADS:
            for system in systems:
                rates = {clients: 0}
                for connections in (SHARED, clients) if clients > SHARED else ():
                    figures, operations = measure(system, workload, clients, connections, min(seconds, 3))
                    if workload.startswith("write"):
                        user[system.name] += operations * VALUE_BYTES
                    rates[connections] = figures["throughput"]
                    done += 1
                    print(f"{done}/{total} {system.name}, {clients} clients with {connections} connections, {workload}: "
                          f"{figures['throughput']:,.0f} op/s", file=sys.stderr)
                suits[system.name, workload, clients] = max(rates, key=rates.get)
            if given.before:
                suits["cairn", workload, clients] = suits[peer.name, workload, clients]
        for round_number in range(rounds):
            for workload, clients in LOADS:
                # Whoever comes second finds what the first one left to the disk, so they take turns.
                order = systems if round_number % 2 == 0 else systems[::-1]
                in_turns = [({}, 0)] * len(order)
                if given.before:
                    if operation(workload) == "read":
                        await_rest(order)
                    in_turns = measure_in_turns(order, workload, clients, suits[peer.name, workload, clients], seconds)
                for system, (steadier, further) in zip(order, in_turns, strict=True):
                    connections = suits[system.name, workload, clients]
                    figures, operations = measure(system, workload, clients, connections, seconds)
                    figures |= steadier
                    if workload.startswith("write"):
                        user[system.name] += (operations + further) * VALUE_BYTES
                    for name, value in figures.items():
                        found.setdefault((workload, clients, name), {}).setdefault(system.name, []).append(value)
                    done += 1
                    print(f"{done}/{total} round {round_number + 1}: {system.name}, {clients} clients, {workload}: "
                          f"{figures['throughput']:,.0f} op/s", file=sys.stderr)
                    time.sleep(0.5)
        for system in systems:
            system.flush()
        for system in systems:
            written[system.name] += settled_bytes_written(system.pids)
    finally:
        for system in systems:
            system.stop()
        shutil.rmtree(folder, ignore_errors=True)
        with contextlib.suppress(OSError):
            parent.rmdir()

    rows, pairs = [], {}
    for (workload, clients, name), values in found.items():
        unit, more_is_better = FIGURES[name]
        ours, theirs = values["cairn"], values[peer.name]
        ratios = [a / b if more_is_better else b / a for a, b in zip(ours, theirs)]
        rows.append({"row": f"{workload}, {clients} client{'s' if clients > 1 else ''}: {name}",
                     "ours": round(statistics.median(ours), 3), "peer": round(statistics.median(theirs), 3), "unit": unit,
                     "ratio": round(statistics.median(ratios), 3), "lowest": round(min(ratios), 3),
                     "highest": round(max(ratios), 3)})
        pairs[rows[-1]["row"]] = ratios
    ours, theirs = (written[name] / user[name] for name in ("cairn", peer.name))
    rows.append({"row": "bytes written to disk per byte of user data", "ours": round(ours, 3), "peer": round(theirs, 3),
                 "unit": "B/B", "ratio": round(theirs / ours, 3), "lowest": round(theirs / ours, 3),
                 "highest": round(theirs / ours, 3)})
    if given.before:
        print("\nBeside another build of Cairn, which takes etcd's place in what follows.")
        print("Both have the connections that suit that one. Throughput and processor time are from short turns.")
    print(f"\n{machine()}; three nodes each on one disk; medians of {rounds} rounds of {seconds} s in alternation; values of")
    print("1 KiB, each on a majority's disks, Cairn's in one Raft group like all of etcd's unless the row says otherwise. The loads")
    print("(cairn bench, h2load) share the processors and send each request once, to the leader; where documents are spread, Cairn's")
    print("client library routes them and numbers the writes for retries. A ratio is the median of the rounds', above 1 where Cairn is")
    print("ahead; processor time and bytes are of all three nodes together.")
    print("Each system's clients have a connection each or share four, whichever a trial before found to be faster:")
    for system in systems:
        chosen = ", ".join(f"{workload} {clients}: {suits[system.name, workload, clients]}" for workload, clients in LOADS)
        print(f"connections of {system.name}: {chosen}")
    print()
    table = [("row", "unit", "Cairn", peer.name, "ratio", "lowest", "highest")]
    for row in rows:
        digits = {"op/s": 0, "us": 0}.get(row["unit"], 2)
        table.append((row["row"], row["unit"], f"{row['ours']:,.{digits}f}", f"{row['peer']:,.{digits}f}",
                      f"{row['ratio']:.2f}", f"{row['lowest']:.2f}", f"{row['highest']:.2f}"))
    print_table(table, words=2)
    mean = geomean(row["ratio"] for row in rows if row["unit"] == "op/s")
    print(f"\ngeometric mean of the throughputs {mean:.2f}, lowest ratio {min(row['ratio'] for row in rows):.2f}\n")
    if given.before:
        print_verdicts(pairs)
    print_json("replication", rows, mean)


if __name__ == "__main__":
    main()
