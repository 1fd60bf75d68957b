"""Measures what clients lose while the cluster works for itself (see scripts/bench)."""

import argparse
import datetime
import json
import os
import pathlib
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import threading

from bench_growth import Size, seconds_of
from peers import Cairn, settled_bytes_written
from pymongo import MongoClient
from report import machine, print_json, print_table

DOCUMENTS = {"quick": 400_000, "usual": 4_000_000}
CLIENTS = 16
# Of the collection that is worked on, which nobody writes to. The other two share a small collection.
READ_THERE = "read there"
WORKLOADS = ("read", "update", READ_THERE)
TURN_SECONDS = 1
QUIET_TURNS = 4
# The promise: how many times as long an index build may take on busy nodes as on idle ones.
INDEX_SLOWDOWN_MAX = 3


class Work(threading.Thread):
    """Something that the cluster does for itself, from its beginning to its end."""

    def __init__(self, do):
        super().__init__(daemon=True)
        self.do, self.problem = do, None

    def run(self):
        try:
            self.do()
        except Exception as problem:  # noqa: BLE001  whatever it was, the main thread raises it
            self.problem = problem


class Newcomer:
    """A fourth node, which takes over everything that the third one has."""

    def __init__(self, cluster):
        self.cluster, self.process = cluster, None

    def tool(self, *words):
        known = f"127.0.0.1:{self.cluster.port}"
        subprocess.run([self.cluster.binary, "node", *words, known], check=True, stdout=subprocess.DEVNULL)

    def fill(self):
        folder = self.cluster.folder / "node-4"
        self.tool("add", "--data", str(folder), "--client", f"127.0.0.1:{self.cluster.port + 3}")
        with open(self.cluster.folder / "node-4.log", "w") as log:
            self.process = subprocess.Popen(
                [self.cluster.binary, "serve", "--data", folder], env=self.cluster.environment, stdout=log, stderr=log)
        self.tool("replace", "3", "4")

    def stop(self):
        if self.process:
            self.process.kill()
            self.process.wait()


def measure(size, workload):
    cluster = size.cluster
    if workload == READ_THERE:
        find = {"find": "events", "filter": {"_id": {"$random": size.count}}, "limit": 1, "singleBatch": True}
        words = [*cluster.load("command", CLIENTS, TURN_SECONDS), "--database", "growth", "--command", json.dumps(find)]
        done = cluster.outcome(subprocess.check_output(words, text=True))
    else:
        done = cluster.measure(workload, CLIENTS, TURN_SECONDS, keep=True)
    return done.rate, done.p99


def medians(turns):
    return tuple(map(statistics.median, zip(*turns)))


def quiet_turns(size):
    rounds = [[measure(size, workload) for workload in WORKLOADS] for _ in range(QUIET_TURNS)]
    return dict(zip(WORKLOADS, map(medians, zip(*rounds))))


def busy_turns(size, work):
    """Workload -> its figures, and how many turns ended before the work. Only those count, where there are any."""
    found = {workload: [] for workload in WORKLOADS}
    while work.is_alive() or not found[WORKLOADS[0]]:
        for workload in WORKLOADS:
            found[workload].append((measure(size, workload), work.is_alive()))
    busy = {}
    for workload, turns in found.items():
        whole = [figures for figures, is_whole in turns if is_whole]
        busy[workload] = medians(whole or [turns[0][0]]), len(whole)
    return busy


def beside(size, name, do):
    """What clients got before some work, after it and during it."""
    size.cluster.flush()
    before = quiet_turns(size)
    work = Work(do)
    work.start()
    busy = busy_turns(size, work)
    work.join()
    if work.problem:
        raise work.problem
    # What the work has left to flushes and compactions is not to count as quiet.
    settled_bytes_written(size.cluster.pids[:2])  # the third node is replaced
    after = quiet_turns(size)
    print(f"{name}: done", file=sys.stderr)
    return [(name, workload, before[workload], after[workload], *busy[workload]) for workload in WORKLOADS]


def report(found):
    """Prints the table, and returns its rows for the last line. They have no bound, and so no ratio."""
    table = [("work", f"{CLIENTS} clients", "op/s before", "after", "meanwhile", "share",
              "p99 quiet", "meanwhile", "times", "turns", "")]
    rows = []
    for name, workload, before, after, (busy_rate, busy_p99), turns in found:
        # Quiet means before and after: the clients' own updates leave versions behind that slow their reads down.
        rate, p99 = map(statistics.mean, zip(before, after))
        share, times = busy_rate / rate, busy_p99 / p99
        table.append((name, workload, f"{before[0]:,.0f}", f"{after[0]:,.0f}", f"{busy_rate:,.0f}", f"{share:.2f}",
                      f"{p99:.1f} ms", f"{busy_p99:.1f} ms", f"{times:.1f}", str(turns),
                      "" if turns else "over too soon to tell"))
        rows.append({"row": f"{name}: {workload}, throughput", "unit": "op/s", "ours": round(busy_rate, 1),
                     "peer": round(rate, 1)})
        rows.append({"row": f"{name}: {workload}, p99", "unit": "ms", "ours": round(busy_p99, 2),
                     "peer": round(p99, 2)})
    print_table(table, 2)
    return rows


def report_index(idle, busy):
    """Prints the seconds of the two builds beside the promise, and returns their row."""
    print(f"\nThe index took {idle:.1f} s on idle nodes and {busy:.1f} s beside the clients: "
          f"{busy / idle:.1f} times as long, where {INDEX_SLOWDOWN_MAX} is the bound.\n")
    return {"row": "an index is built beside clients", "unit": "s", "ours": round(busy, 2), "peer": round(idle, 2),
            "ratio": round(INDEX_SLOWDOWN_MAX * idle / busy, 3)}


def main():
    parser = argparse.ArgumentParser(prog="scripts/bench background")
    parser.add_argument("root", type=pathlib.Path, help=argparse.SUPPRESS)
    parser.add_argument("--quick", action="store_const", dest="mode", const="quick", default="usual",
                        help="400,000 documents instead of 4 million")
    given = parser.parse_args()
    # SIGTERM ends the nodes like an error does.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    parent = pathlib.Path(os.environ.get("CAIRN_BENCH_DIR", given.root / ".cairn-bench"))
    parent.mkdir(parents=True, exist_ok=True)
    folder = pathlib.Path(tempfile.mkdtemp(dir=parent))
    cluster = Cairn(given.root, folder)
    newcomer = Newcomer(cluster)
    count = DOCUMENTS[given.mode]
    print(f"{machine()}; three nodes, {count:,} documents, {datetime.date.today()}\n")
    found, index_seconds = [], []
    try:
        cluster.start()
        size = Size(cluster, count)
        size.load()
        size.rest()

        def merge():
            for node in range(3):
                with MongoClient("127.0.0.1", cluster.port + node, directConnection=True) as client:
                    client.growth.command("compact", "events")

        with size.connect() as client:
            events = client.growth.events

            def build_index():
                index_seconds.append(seconds_of(lambda: events.create_index([("tenant", 1), ("at", -1)])))

            build_index()
            events.drop_indexes()
            size.rest()
            found += beside(size, "an index is built", build_index)
            found += beside(size, "tables are merged", merge)
            found += beside(size, "the collection is spread", lambda: client.admin.command(
                "shardCollection", "growth.events", key={"_id": "hashed"}))
            found += beside(size, "a node is filled", newcomer.fill)
            if events.count_documents({}) != count:
                raise RuntimeError("documents are missing")
    finally:
        newcomer.stop()
        cluster.stop()
        shutil.rmtree(folder, ignore_errors=True)
    rows = report(found)
    index = report_index(*index_seconds)
    print_json("background", [*rows, index], index["ratio"])


if __name__ == "__main__":
    main()
