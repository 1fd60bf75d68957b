"""A client that inserts and reads single documents in a process of its own, and tells how long it waited for them."""

import dataclasses
import itertools
import json
import os
import select
import subprocess
import sys
import tempfile
import threading
import time

from pymongo import MongoClient
from pymongo.errors import PyMongoError

# A bare sync that takes so many seconds is a stall of the machine, which is taken off the longest wait.
STALL = 0.1


@dataclasses.dataclass
class Waits:
    """In seconds."""

    calls: int
    p99: float
    longest: float
    longest_without_stalls: float
    failures: list[str]

    def __str__(self):
        return (f"{self.longest * 1e3:.0f} ms at most ({self.longest_without_stalls * 1e3:.0f} without the machine's "
                f"stalls), {self.p99 * 1e3:.1f} ms at p99 of {self.calls}, {len(self.failures)} failed")


class Bystander:
    """Works while the body of its `with` does, and has `waits` afterwards."""

    def __init__(self, uri, *databases, pause):
        self.words = [sys.executable, __file__, str(pause), uri, *databases]

    def __enter__(self):
        # The kernel may divide processors by session. In the test's own it would wait behind hundreds of its threads.
        self.process = subprocess.Popen(
            self.words, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
        assert self.process.stdout.readline() == "ready\n"
        return self

    def __exit__(self, *_):
        try:
            self.waits = Waits(**json.loads(self.process.communicate(timeout=120)[0]))
        finally:
            self.process.kill()


def watch_machine(syncs, is_over):
    """Syncs 4 KiB every 20 ms, and notes from when to when each was due and not done."""
    with tempfile.TemporaryFile() as file:
        while not is_over.is_set():
            due = time.perf_counter() + 0.02
            time.sleep(0.02)
            os.pwrite(file.fileno(), bytes(4096), 0)
            os.fdatasync(file.fileno())
            syncs.append((due, time.perf_counter()))


def p99(spans):
    return sorted(ended - began for began, ended in spans)[int(len(spans) * 0.99)] if spans else 0


def stand_by(pause, uri, databases):
    """Goes on until the standard input ends."""
    collections = [MongoClient(uri)[name].stones for name in databases]
    for collection in collections:
        collection.replace_one({"_id": "stone"}, {"weight": 1}, upsert=True)
    calls, failures, syncs, is_over = [], [], [], threading.Event()
    watcher = threading.Thread(target=watch_machine, args=(syncs, is_over), daemon=True)
    watcher.start()
    print("ready", flush=True)
    for collection in itertools.cycle(collections):
        for call, argument in ((collection.insert_one, {}), (collection.find_one, {"_id": "stone"})):
            began = time.perf_counter()
            try:
                call(argument)
            except PyMongoError as failure:
                failures.append(f"{call.__name__}: {failure}"[:200])
            calls.append((began, time.perf_counter()))
        if select.select([sys.stdin], [], [], pause)[0]:
            break
    is_over.set()
    watcher.join()
    stalls = [(due, done) for due, done in syncs if done - due > STALL]
    without_stalls = max(ended - began - sum(max(0, min(ended, last) - max(began, first)) for first, last in stalls)
                         for began, ended in calls)
    longest = max(ended - began for began, ended in calls)
    return Waits(len(calls), p99(calls), longest, without_stalls, failures)


if __name__ == "__main__":
    print(json.dumps(dataclasses.asdict(stand_by(float(sys.argv[1]), sys.argv[2], sys.argv[3:]))))
