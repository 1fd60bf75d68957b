"""What change streams take of time and processors (see scripts/bench). The clients speak the wire protocol themselves."""

import argparse
import contextlib
import os
import pathlib
import selectors
import statistics
import sys
import threading
import time
from typing import Any

from bare_client import Connection
from peers import Cairn, bench_folder
from report import geomean, machine, print_json, print_table

WATCHERS = 1000
WRITES_A_SECOND = 1000
Row = tuple[str, str, float, float | None, bool]


class Stream(Connection):
    def __init__(
        self,
        port: int,
        database: str,
        name: str,
        *stages: dict[str, Any],
        **options: Any,
    ) -> None:
        super().__init__(port, database)
        pipeline = [{"$changeStream": options}, *stages]
        cursor = self.ask({"aggregate": name, "pipeline": pipeline, "cursor": {}})[
            "cursor"
        ]
        self.token = dict(cursor["postBatchResumeToken"])
        self.closing = {"killCursors": name, "cursors": [cursor["id"]]}
        self.more = self.message({"getMore": cursor["id"], "collection": name})

    def wait(self) -> None:
        self.socket.sendall(self.more)

    def count(self) -> int:
        """The events of the answer."""
        return self.receive().count(b"\x02operationType\x00")

    def close(self) -> None:
        self.ask(self.closing)
        self.socket.close()


def delays(port: int, placement: str, count: int) -> list[float]:
    """Milliseconds from the sending of a write to the arrival of its event. All writes go to one group."""
    writer = Connection(port, "streams")
    writer.ask({"create": placement, "placement": placement})
    stream, found = Stream(port, "streams", placement), []
    for number in range(count):
        statement = {"q": {"_id": 1}, "u": {"$set": {"n": number}}, "upsert": True}
        write = writer.message({"update": placement, "updates": [statement]})
        stream.wait()
        time.sleep(0.002)
        began = time.perf_counter()
        writer.socket.sendall(write)
        while not stream.count():
            stream.wait()
        found.append((time.perf_counter() - began) * 1e3)
        writer.receive()
    stream.close()
    return sorted(found)


def commit_delay(port: int, count: int) -> float:
    """The median time of the same write to its answer, where nobody watches."""
    writer, found = Connection(port, "streams"), []
    for number in range(count):
        statement = {"q": {"_id": 1}, "u": {"$set": {"n": number}}, "upsert": True}
        time.sleep(0.002)
        began = time.perf_counter()
        writer.ask({"update": "unwatched", "updates": [statement]})
        found.append((time.perf_counter() - began) * 1e3)
    return statistics.median(found)


def share_when_watched(
    plain: Cairn, watched: Cairn, rounds: int, seconds: int
) -> float:
    """Inserts of 1 KiB by 16 clients, while a stream takes each event. A recording stays, so it takes two clusters."""

    def rate(cluster: Cairn) -> float:
        return float(
            cluster.measure("insert", 16, seconds, keep=True, one_group=True).rate
        )

    for cluster in (plain, watched):
        rate(cluster)
    stream, is_over = (
        Stream(watched.port, "bench", "stones_in_one_group"),
        threading.Event(),
    )

    def drain() -> None:
        while not is_over.is_set():
            stream.wait()
            stream.receive()

    thread = threading.Thread(target=drain)
    thread.start()
    shares = []
    for number in range(rounds):
        rates = {
            cluster: rate(cluster)
            for cluster in (plain, watched)[:: 1 if number % 2 else -1]
        }
        shares.append(100 * rates[watched] / rates[plain])
    is_over.set()
    thread.join()
    stream.close()
    return statistics.median(shares)


def processor_seconds(cluster: Cairn) -> float:
    fields = (
        pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
        for pid in cluster.pids
    )
    return sum(int(row[11]) + int(row[12]) for row in fields) / os.sysconf("SC_CLK_TCK")


def cores(cluster: Cairn, watchers: int, seconds: int) -> float:
    """Of all nodes, for single writes at a steady rate. Each is for one of the watchers."""
    name = f"watchers{watchers}"
    writers = [Connection(cluster.port, "streams") for _ in range(32)]
    writers[0].ask({"create": name})
    streams = [
        Stream(cluster.port, "streams", name, {"$match": {"fullDocument.k": k}})
        for k in range(watchers)
    ]
    selector = selectors.DefaultSelector()
    for connection in (*writers, *streams):
        selector.register(connection.socket, selectors.EVENT_READ, connection)
    for stream in streams:
        stream.wait()
    total, sent, seen = seconds * WRITES_A_SECOND, 0, 0
    began, used = time.monotonic(), processor_seconds(cluster)
    while sent < total or (watchers and seen < total):
        while writers and sent < min(
            total, (time.monotonic() - began) * WRITES_A_SECOND
        ):
            writer = writers.pop()
            writer.socket.sendall(
                writer.message({"insert": name, "documents": [{"k": sent % WATCHERS}]})
            )
            sent += 1
        for key, _ in selector.select(0.001):
            if isinstance(key.data, Stream):
                seen += key.data.count()
                key.data.wait()
            else:
                key.data.receive()
                writers.append(key.data)
    took = time.monotonic() - began
    if took > 1.1 * seconds:
        sys.exit(
            f"{total} writes and their events took {took:.1f} s instead of {seconds}"
        )
    for key in list(selector.get_map().values()):
        key.data.socket.close()
    return (processor_seconds(cluster) - used) / took


def resume_seconds(port: int, count: int) -> float:
    writer = Connection(port, "streams")
    writer.ask({"create": "history"})
    first = Stream(port, "streams", "history")
    first.close()
    for start in range(0, count, 10_000):
        writer.ask(
            {
                "insert": "history",
                "documents": [{"_id": n, "n": n} for n in range(start, start + 10_000)],
            }
        )
    began, seen = time.monotonic(), 0
    stream = Stream(port + 1, "streams", "history", resumeAfter=first.token)
    while seen < count:
        stream.wait()
        seen += stream.count()
    return time.monotonic() - began


def measure(plain: Cairn, watched: Cairn, rounds: int, seconds: int) -> list[Row]:
    """Name, unit, figure, bound, and whether more is better."""
    commit = commit_delay(watched.port, 400 * seconds)
    one, six = (
        delays(watched.port, placement, 400 * seconds)
        for placement in ("single", "spread")
    )
    share = share_when_watched(plain, watched, rounds, seconds)
    alone = cores(plain, 0, 2 * seconds)
    return [
        ("from write to its answer, unwatched: p50", "ms", commit, None, False),
        ("from write to event, one group: p50", "ms", statistics.median(one), 2, False),
        (
            "from write to event, one group: p99",
            "ms",
            one[len(one) * 99 // 100],
            20,
            False,
        ),
        (
            "from write to event, six groups: p50",
            "ms",
            statistics.median(six),
            5,
            False,
        ),
        ("inserts into a watched collection", "% of unwatched", share, 85, True),
        (
            "1,000 watchers at 1,000 writes a second",
            "cores",
            cores(plain, WATCHERS, 2 * seconds) - alone,
            1,
            False,
        ),
        (
            "a resume a million events back, until the last",
            "s",
            resume_seconds(plain.port, 1_000_000),
            None,
            False,
        ),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench streams")
    parser.add_argument("root", type=pathlib.Path, help=argparse.SUPPRESS)
    parser.add_argument("--quick", action="store_true", help="five rounds of 2 s")
    parser.add_argument("--rounds", type=int, help="of the watched inserts (default 9)")
    given = parser.parse_args()
    rounds, seconds = given.rounds or (5 if given.quick else 9), 2 if given.quick else 4
    with bench_folder(given.root) as folder, contextlib.ExitStack() as stack:
        clusters = []
        for name in ("plain", "watched"):
            clusters.append(Cairn(given.root, folder, name))
            stack.callback(clusters[-1].stop)
            clusters[-1].start()
        figures = measure(clusters[0], clusters[1], rounds, seconds)
    rows = [
        {
            "row": name,
            "unit": unit,
            "ours": round(ours, 2),
            "bound": bound,
            "ratio": bound
            and round(ours / bound if is_more_better else bound / ours, 2),
        }
        for name, unit, ours, bound, is_more_better in figures
    ]
    print(f"\n{machine()}; three nodes\n")
    cells = (
        tuple("-" if value is None else str(value) for value in row.values())
        for row in rows
    )
    print_table([tuple(rows[0]), *cells], words=2)
    print_json("streams", rows, geomean(row["ratio"] for row in rows if row["ratio"]))


if __name__ == "__main__":
    main()
