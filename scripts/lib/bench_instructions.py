"""Instructions that a node takes for an operation, as callgrind counts them (see scripts/bench).

Two runs of one build differ by several percent in time, and by far less in this count.
"""

import argparse
import contextlib
import os
import pathlib
import re
import socket
import statistics
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from bare_client import Connection
from peers import bench_folder, free_ports, wait_for
from report import geomean, machine, print_json, print_table

OPERATIONS = 200
COMMANDS: dict[str, Callable[[int], dict[str, Any]]] = {
    "insert": lambda n: {"insert": "c", "documents": [{"_id": n, "p": "x" * 1000}]},
    "update": lambda n: {
        "update": "c",
        "updates": [{"q": {"_id": n}, "u": {"$inc": {"n": 1}}}],
    },
    "read": lambda n: {"find": "c", "filter": {"_id": n}, "limit": 1},
}


class CountedNode:
    """A node of its own under callgrind, which needs a release with Swift's libraries linked in."""

    def __init__(self, binary: str, folder: pathlib.Path) -> None:
        folder.mkdir()
        self.folder, self.port = folder, free_ports(1103)
        # Debian's valgrind cannot read the debug information that Swift's compiler writes.
        bare = str(folder / "cairn")
        subprocess.run(["strip", "--strip-debug", "-o", bare, binary], check=True)
        counting = ["valgrind", "--tool=callgrind", "--instr-atstart=no"]
        counting.append(f"--callgrind-out-file={folder}/counts")
        serving = ["serve", "--data", str(folder / "data"), "--port", str(self.port)]
        with open(folder / "log", "wb") as log:
            self.process = subprocess.Popen(
                [*counting, bare, *serving], stdout=log, stderr=log
            )

    def control(self, option: str) -> None:
        command = ["callgrind_control", option, str(self.process.pid)]
        subprocess.run(command, check=True, capture_output=True)

    def is_listening(self) -> bool:
        if self.process.poll() is not None:
            raise RuntimeError((self.folder / "log").read_text())
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def begin(self) -> float:
        self.control("--zero")
        return time.monotonic()

    def count(self, began: float) -> tuple[int, float]:
        """The instructions and the seconds since `begin`."""
        self.control("--dump")
        seconds = time.monotonic() - began
        (dump,) = self.folder.glob("counts.*")
        (total,) = re.findall(r"^totals: (\d+)", dump.read_text(), re.MULTILINE)
        dump.unlink()
        return int(total), seconds

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()


def measure(node: CountedNode, rounds: int) -> dict[str, float]:
    """Medians for one operation, without what the node's timers take meanwhile."""
    wait_for("the node's start", 120, node.is_listening)
    client = Connection(node.port, "bench")
    client.ask({"create": "c"})
    # Under valgrind any operation may be slow enough for the log, which would be counted too.
    client.ask({"profile": 0, "slowms": 1_000_000})
    node.control("--instr=on")
    found: dict[str, list[float]] = {name: [] for name in COMMANDS}
    # The first round fills caches, and is left out.
    for first in range(0, (rounds + 1) * OPERATIONS, OPERATIONS):
        began = node.begin()
        time.sleep(2)
        idle, idle_seconds = node.count(began)
        for name, command in COMMANDS.items():
            began = node.begin()
            for number in range(first, first + OPERATIONS):
                client.ask(command(number))
            total, seconds = node.count(began)
            found[name].append((total - idle * seconds / idle_seconds) / OPERATIONS)
    return {name: statistics.median(counts[1:]) for name, counts in found.items()}


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench instructions")
    parser.add_argument("root", type=pathlib.Path, help=argparse.SUPPRESS)
    parser.add_argument("--before", required=True, metavar="BINARY")
    parser.add_argument("--rounds", type=int, default=5)
    given = parser.parse_args()
    with bench_folder(given.root) as folder, contextlib.ExitStack() as stack:
        # Counts do not depend on what else runs. The nodes end first, so that no thread waits for them.
        pool = stack.enter_context(ThreadPoolExecutor())
        nodes: list[CountedNode] = []
        for binary in (os.environ["CAIRN_BINARY"], given.before):
            nodes.append(CountedNode(binary, folder / str(len(nodes))))
            stack.callback(nodes[-1].stop)
        ours, before = pool.map(lambda node: measure(node, given.rounds), nodes)
    rows = [
        {
            "row": name,
            "ours": round(ours[name]),
            "before": round(before[name]),
            "ratio": round(before[name] / ours[name], 3),
        }
        for name in COMMANDS
    ]
    print(f"\n{machine()}; one node, one client; instructions an operation\n")
    cells = (tuple(map(str, row.values())) for row in rows)
    print_table([tuple(rows[0]), *cells], words=1)
    print_json("instructions", rows, geomean(row["ratio"] for row in rows))


if __name__ == "__main__":
    main()
