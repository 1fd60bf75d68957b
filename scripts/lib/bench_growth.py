"""Fills a cluster with ever more small documents and prints what each costs at each size (see scripts/bench)."""

import argparse
import datetime
import os
import pathlib
import random
import shutil
import signal
import socket
import statistics
import struct
import sys
import tempfile
import threading
import time

import bson
from pymongo import MongoClient

from peers import Cairn, settled_bytes_written
from report import geomean, machine, print_json, print_table

SIZES = {"usual": [400_000, 4_000_000], "large": [400_000, 4_000_000, 40_000_000]}
MINUTES = {"usual": 30, "large": 240}
# How much dearer a document may be than at the smallest size.
GROWTH_MAX = 1.5
BATCH = 1000
LOADERS = 4
TENANT_DOCUMENTS = 400
KINDS = 10
READS = 2000
# So often a question about all documents is asked; the quickest answer counts.
ROUNDS = 3
FIRST_MOMENT = 1_700_000_000_000


class Documents:
    """The bytes of documents, made faster than an encoder makes them: the nodes are measured, not the client."""

    # Of each field its type and name, and then its value.
    layout = struct.Struct("<i 5s i 8s i 4s q 6s i 8s i x")

    @classmethod
    def make(cls, numbers, tenants):
        size, pack = cls.layout.size, cls.layout.pack
        return b"".join(
            pack(size, b"\x10_id\0", number, b"\x10tenant\0", number % tenants,
                 b"\x09at\0", FIRST_MOMENT + 1000 * number, b"\x10kind\0", number * 7919 % KINDS,
                 b"\x10amount\0", number * 31 % 1000)
            for number in numbers)


class Loader(threading.Thread):
    """Inserts every batch whose turn it is, until there are no more."""

    def __init__(self, port, batches, tenants):
        super().__init__(daemon=True)
        self.port, self.batches, self.tenants = port, batches, tenants
        self.problem = None

    def run(self):
        try:
            with socket.create_connection(("127.0.0.1", self.port), timeout=120) as connection:
                # An iterator over a range is safe to share: a step of it is one step of the interpreter.
                for start in self.batches:
                    self.insert(connection, Documents.make(range(start, start + BATCH), self.tenants))
        except Exception as problem:  # noqa: BLE001  whatever it was, the main thread raises it
            self.problem = problem

    @staticmethod
    def insert(connection, documents):
        command = bson.encode({"insert": "events", "$db": "growth", "writeConcern": {"w": "majority"}})
        sequence = b"documents\0" + documents
        message = struct.pack("<I", 0) + b"\0" + command + b"\1" + struct.pack("<i", 4 + len(sequence)) + sequence
        connection.sendall(struct.pack("<iiii", 16 + len(message), 1, 0, 2013) + message)
        reply = b""
        while len(reply) < 4 or len(reply) < struct.unpack("<i", reply[:4])[0]:
            piece = connection.recv(65536)
            if not piece:
                raise RuntimeError("a node closed the connection")
            reply += piece
        outcome = bson.decode(reply[21:])
        if outcome.get("n") != BATCH or "writeErrors" in outcome:
            raise RuntimeError(f"an insert failed: {outcome}")


def seconds_of(work, times=1):
    """The shortest of several runs."""
    runs = []
    for _ in range(times):
        began = time.monotonic()
        work()
        runs.append(time.monotonic() - began)
    return min(runs)


class Size:
    """A cluster with so many documents; what is measured of it goes to `rows`, in the order of the table."""

    def __init__(self, cluster, count):
        self.cluster, self.count = cluster, count
        self.tenants = count // TENANT_DOCUMENTS
        self.random = random.Random(count)
        # name -> (what the table shows, its unit, the cost of a document)
        self.rows = {}

    def note_all(self, name, seconds):
        """Something that is done with all documents."""
        self.rows[name] = (f"{seconds:.2f}", "s", seconds / self.count)

    def note_each(self, name, work):
        """Something that is done with a few: the median of many times."""
        seconds = statistics.median(seconds_of(work) for _ in range(READS))
        self.rows[name] = (f"{1000 * seconds:.3f}", "ms", seconds)

    def note_bytes(self, name, total):
        self.rows[name] = (f"{total / 2**20:.0f}", "MiB", total / self.count)

    def connect(self):
        port = self.cluster.port
        return MongoClient(f"mongodb://127.0.0.1:{port},127.0.0.1:{port + 1},127.0.0.1:{port + 2}/")

    def rest(self):
        """Waits until the nodes have sorted what they were given into tables."""
        self.cluster.flush()
        settled_bytes_written(self.cluster.pids, seconds=60 + self.count // 50_000)

    def measure(self):
        self.load()
        with self.connect() as client:
            events = client.growth.events
            keys = [("tenant", 1), ("at", -1)]
            self.note_all("index on tenant and time", seconds_of(lambda: events.create_index(keys)))
            self.rest()
            self.ask(events)
        self.note_bytes("on the disks", sum(
            path.stat().st_blocks * 512 for path in self.cluster.folder.glob("node-*/data/**/*") if path.is_file()))
        self.note_bytes("in memory", sum(self.resident_bytes(pid) for pid in self.cluster.pids))
        self.restart()

    def load(self):
        batches = iter(range(0, self.count, BATCH))
        loaders = [Loader(self.cluster.port + n % 3, batches, self.tenants) for n in range(LOADERS)]
        began = time.monotonic()
        for loader in loaders:
            loader.start()
        for loader in loaders:
            loader.join()
            if loader.problem:
                raise loader.problem
        seconds = time.monotonic() - began
        self.rows["load"] = (f"{self.count / seconds:,.0f}", "1/s", seconds / self.count)

    def ask(self, events):
        def read():
            number = self.random.randrange(self.count)
            check(events.find_one({"_id": number})["tenant"] == number % self.tenants, "a document is not what it was")

        def newest():
            tenant = self.random.randrange(self.tenants)
            found = list(events.find({"tenant": tenant}).sort("at", -1).limit(20))
            check(found[0]["_id"] == self.count - self.tenants + tenant, "the newest document is not the first")
            check(len(found) == 20, "documents are missing")

        def group():
            found = list(events.aggregate([{"$group": {"_id": "$kind", "n": {"$sum": 1}, "sum": {"$sum": "$amount"}}}]))
            check(sum(line["n"] for line in found) == self.count, "documents are missing in groups")

        self.note_each("read by _id", read)
        self.note_each("a tenant's newest 20", newest)
        self.note_all("count", seconds_of(
            lambda: check(events.count_documents({}) == self.count, "the count is wrong"), ROUNDS))
        self.note_all("group by kind", seconds_of(group, ROUNDS))

    def restart(self):
        """Kills all nodes at once, and measures until they answer with what they had."""
        for pid in self.cluster.pids:
            os.kill(pid, signal.SIGKILL)

        def start():
            self.cluster.start()
            with self.connect() as client:
                check(client.growth.events.find_one({"_id": self.count - 1}) is not None, "a document is lost")

        self.note_all("restart after SIGKILL", seconds_of(start))

    @staticmethod
    def resident_bytes(pid):
        return int(pathlib.Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def check(holds, problem):
    if not holds:
        raise RuntimeError(problem)


def report(sizes):
    """Prints the table, and returns the rows of the last line."""
    counts = [size.count for size in sizes]
    table = [["", "unit", *(f"{count:,}" for count in counts), *(f"x{count // counts[0]}" for count in counts[1:]), ""]]
    rows = []
    for name, (_, unit, smallest) in sizes[0].rows.items():
        growths = [size.rows[name][2] / smallest for size in sizes[1:]]
        verdict = "" if max(growths) <= GROWTH_MAX else f"more than x{GROWTH_MAX}"
        values = [size.rows[name][0] for size in sizes]
        table.append([name, unit, *values, *(f"{growth:.2f}" for growth in growths), verdict])
        rows.append({"row": name, "unit": unit, "documents": counts,
                     "ours": [float(value.replace(",", "")) for value in values],
                     "growth": [round(growth, 3) for growth in growths], "ratio": round(GROWTH_MAX / max(growths), 3)})
    print_table(table, 2)
    print(f"\nUnder an x stands what a document costs beside one of {counts[0]:,}; the bound is {GROWTH_MAX}.\n")
    return rows


def main():
    parser = argparse.ArgumentParser(prog="scripts/bench growth")
    parser.add_argument("root", type=pathlib.Path, help=argparse.SUPPRESS)
    modes = parser.add_mutually_exclusive_group()
    modes.add_argument("--quick", action="store_const", dest="mode", const="usual",
                       help="400,000 and 4 million documents, as without it: some minutes")
    modes.add_argument("--large", action="store_const", dest="mode", const="large",
                       help="40 million documents as well: half an hour or more, and 30 GB of disk")
    parser.set_defaults(mode="usual")
    given = parser.parse_args()

    def give_up(*_):
        sys.exit(f"scripts/bench growth: not done after {MINUTES[given.mode]} minutes")

    # Either ends the nodes as an error does.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    signal.signal(signal.SIGALRM, give_up)
    signal.alarm(60 * MINUTES[given.mode])
    parent = pathlib.Path(os.environ.get("CAIRN_BENCH_DIR", given.root / ".cairn-bench"))
    parent.mkdir(parents=True, exist_ok=True)
    print(f"{machine()}; three nodes, {datetime.date.today()}\n")
    sizes = []
    for count in SIZES[given.mode]:
        folder = pathlib.Path(tempfile.mkdtemp(dir=parent))
        cluster = Cairn(given.root, folder)
        try:
            cluster.start()
            size = Size(cluster, count)
            size.measure()
            sizes.append(size)
            print(f"{count:,} documents are measured", file=sys.stderr)
        finally:
            cluster.stop()
            shutil.rmtree(folder, ignore_errors=True)
    rows = report(sizes)
    print_json("growth", rows, geomean(row["ratio"] for row in rows))


if __name__ == "__main__":
    main()
