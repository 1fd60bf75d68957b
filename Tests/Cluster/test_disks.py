"""What must hold when disks fill up, or give back other bytes than were written."""

import os
import pathlib
import shutil
import subprocess
import time

import pytest
from conftest import Cluster, raw_command
from pymongo.errors import OperationFailure, PyMongoError, WriteError
from timing import Late

pytestmark = pytest.mark.sharded

MIB = 1 << 20


def wait(what, condition, seconds=60):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        found = condition()
        if found:
            return found
        time.sleep(0.2)
    raise Late(f"not within {seconds} s: {what}")


def data(cluster, number):
    return pathlib.Path(cluster.directory) / f"node-{number}" / "data"


class SmallDisks(Cluster):
    """A cluster whose nodes have a file system of 320 MiB each; skipped where nobody may mount one."""

    def __init__(self, **environment):
        super().__init__(environment={"CAIRN_STORAGE_RESERVE_BYTES": str(32 * MIB), **environment})
        self.mounted = []
        for number in (1, 2, 3):
            data(self, number).mkdir(parents=True)
            done = subprocess.run(
                ["mount", "-t", "tmpfs", "-o", "size=320m", "cairn-test", str(data(self, number))], capture_output=True)
            if done.returncode != 0:
                self.remove()
                pytest.skip("no tmpfs can be mounted here")
            self.mounted.append(number)

    def up(self):
        """Also waits for the logs' spare segments: on a disk that fills, a node gives up one that is half made, and
        so has more room than it was left."""
        super().up()
        wait("the spare segments are whole", lambda: all(
            [spare.stat().st_size for spare in data(self, number).glob("raft/spare-*")] == [64 * MIB]
            for number in (1, 2, 3)))
        return self

    def leave_free(self, number, free):
        """Makes the ballast such that so many bytes are left."""
        ballast = data(self, number) / "ballast"
        ballast.unlink(missing_ok=True)
        with open(ballast, "wb") as file:
            # In steps, each measured anew: the node may write meanwhile.
            while (excess := shutil.disk_usage(ballast).free - free) > 0:
                os.posix_fallocate(file.fileno(), ballast.stat().st_size, min(excess, 4 * MIB))

    def make_room(self, number):
        (data(self, number) / "ballast").unlink(missing_ok=True)

    def space(self, number):
        return raw_command(self.addresses[number - 1], {"cairnStatus": 1, "$db": "admin"})["space"]["state"]

    def wait_for_room(self, collection):
        """Waits until every group takes writes to the collection again.

        A leader hears of its followers' disks with their next answers, so a moment later than their own status says.
        """
        wait("there is room", lambda: all(self.space(n) == "ample" for n in (1, 2, 3)))

        def is_taken(document):
            try:
                collection.insert_one(document)
            except (WriteError, OperationFailure) as refused:
                assert refused.code == 14031, refused
                return False
            return True

        # So many that each group gets some.
        for n in range(100):
            wait("writes are taken", lambda: is_taken({"_id": f"probe{n}"}), seconds=10)
        collection.delete_many({"_id": {"$regex": "^probe"}})

    def remove(self):
        self.close_clients()
        self.run("down", check=False)
        for number in self.mounted:
            subprocess.run(["umount", str(data(self, number))], check=False)
        super().remove()


@pytest.mark.long
def test_A41_C28_a_stream_has_each_write_that_full_disks_took_and_none_that_they_refused():
    cluster = SmallDisks()
    try:
        cluster.up()
        hill = cluster.client().hill
        hill.command("create", "stones", placement="spread")
        pids = [(data(cluster, n).parent / "pid").read_text() for n in (1, 2, 3)]
        stream, seen = hill.stones.watch([{"$match": {"documentKey._id": {"$type": "number"}}}]), []

        def has(count):
            while event := stream.try_next():
                seen.append((event["operationType"], event["documentKey"]["_id"]))
            return len(seen) >= count

        def fill(free, state):
            for number in (1, 2, 3):
                cluster.leave_free(number, free)
            wait(f"all are {state}", lambda: all(cluster.space(n) == state for n in (1, 2, 3)))
            time.sleep(2)

        def is_refused(write, document):
            with pytest.raises(OperationFailure) as refused:
                write(document)
            return refused.value.code == 14031

        hill.stones.insert_many([{"_id": 1}, {"_id": 2}])
        fill(24 * MIB, "low")
        assert is_refused(hill.stones.insert_one, {"_id": 3})
        hill.stones.delete_one({"_id": 1})
        wait("the deletion is told", lambda: has(3))
        fill(0, "exhausted")
        assert is_refused(hill.stones.delete_one, {"_id": 2})

        def entries():
            statuses = [cluster.status(n) for n in (1, 2, 3)]
            return {group: max(status[group]["appliedIndex"] for status in statuses) for group in statuses[0]}

        # For longer than a promised version lasts, the stream waits and writes nothing.
        before, end = entries(), time.monotonic() + 7
        while time.monotonic() < end:
            assert not has(4)
        assert entries() == before

        for number in (1, 2, 3):
            cluster.make_room(number)
        cluster.wait_for_room(hill.stones)
        hill.stones.insert_one({"_id": 4})
        wait("the stream goes on", lambda: has(4))
        assert sorted(seen[:2]) == [("insert", 1), ("insert", 2)] and seen[2:] == [("delete", 1), ("insert", 4)]
        assert pids == [(data(cluster, n).parent / "pid").read_text() for n in (1, 2, 3)]
    finally:
        cluster.remove()


def test_A41_full_disks_make_nodes_read_only_until_there_is_room_and_nothing_is_lost():
    cluster = SmallDisks()
    try:
        cluster.up()
        stones = cluster.client().hill.stones
        stones.insert_many([{"_id": n} for n in range(2000)])
        written = set(range(2000))
        pids = [(data(cluster, n).parent / "pid").read_text() for n in (1, 2, 3)]

        # One node is short of space: it leads nothing, and clients notice nothing.
        cluster.leave_free(1, 24 * MIB)
        wait("node 1 is low", lambda: cluster.space(1) == "low")
        wait("node 1 leads nothing", lambda: all(r["role"] != "leader" for r in cluster.status(1).values()))
        cluster.wait_for_leaders(among=[2, 3])
        stones.insert_many([{"_id": n} for n in range(2000, 3000)])
        written |= set(range(2000, 3000))
        assert "read-only" in subprocess.run(
            [cluster.environment["CAIRN_BINARY"], "status", cluster.addresses[1]], capture_output=True, text=True).stdout

        # All are: only what makes room is taken, and reads go on.
        for number in (2, 3):
            cluster.leave_free(number, 24 * MIB)
        wait("all are low", lambda: all(cluster.space(n) == "low" for n in (1, 2, 3)))
        time.sleep(2)
        with pytest.raises((WriteError, OperationFailure)) as refused:
            for n in range(20):
                stones.insert_one({"_id": f"refused{n}"})
        assert refused.value.code == 14031 and "reserve" in str(refused.value), refused.value
        assert stones.delete_one({"_id": 0}).deleted_count == 1
        written.discard(0)
        assert {d["_id"] for d in stones.find() if isinstance(d["_id"], int)} == written

        # Quite full: nothing is written, documents are read, nobody ends.
        for number in (1, 2, 3):
            cluster.leave_free(number, 0)
        wait("all are exhausted", lambda: all(cluster.space(n) == "exhausted" for n in (1, 2, 3)))
        with pytest.raises(PyMongoError) as refused:
            stones.delete_one({"_id": 1})
        assert getattr(refused.value, "code", None) == 14031, refused.value
        # (A scan over several groups needs the promise of a version, which is a log entry: not now.)
        assert all(stones.find_one({"_id": n}) == {"_id": n} for n in range(1, 3000, 50))

        for number in (1, 2, 3):
            cluster.make_room(number)
        cluster.wait_for_room(stones)
        for n in range(3000, 3500):
            stones.insert_one({"_id": n})
            written.add(n)
        assert {d["_id"] for d in stones.find() if isinstance(d["_id"], int)} == written
        assert pids == [(data(cluster, n).parent / "pid").read_text() for n in (1, 2, 3)]
        assert all(cluster.run("status").splitlines()[n].find("state=up") > 0 for n in range(3))
    finally:
        cluster.remove()


@pytest.mark.long
def test_A41_a_drop_makes_room_on_disks_that_take_no_other_writes():
    cluster = SmallDisks(CAIRN_STORAGE_MEMTABLE_BYTES=str(4 * MIB))
    try:
        cluster.up()
        hill = cluster.client().hill
        hill.stones.insert_one({})
        for name, count in (("dropped", 400), ("emptied", 100)):
            documents = [{"noise": os.urandom(100_000)} for _ in range(count)]
            hill.create_collection(name, placement="single").insert_many(documents)
        for number in (1, 2, 3):
            # So that no merge is under way which holds room, and frees it later.
            cluster.node(number).hill.command("compact", "dropped")
        time.sleep(2)
        for number in (1, 2, 3):
            cluster.leave_free(number, 28 * MIB)
        wait("all are low", lambda: all(cluster.space(n) == "low" for n in (1, 2, 3)))

        hill.emptied.delete_many({})
        hill.dropped.drop()
        wait("there is room", lambda: all(cluster.space(n) == "ample" for n in (1, 2, 3)), seconds=200)
        cluster.node(1).hill.command("compact", "emptied")
        cluster.wait_for_room(hill.stones)
        cluster.run("down")
        assert sum(table.stat().st_size for table in data(cluster, 1).rglob("*.sst")) < MIB
    finally:
        cluster.remove()


@pytest.mark.long
def test_A41_an_update_of_many_documents_that_fills_the_disks_changes_each_once_or_not_at_all():
    # What is in memory has to fit into the reserve.
    cluster = SmallDisks(CAIRN_STORAGE_MEMTABLE_BYTES=str(MIB))
    try:
        cluster.up()
        hill = cluster.client().hill
        hill.stones.create_index("n")
        hill.stones.insert_many([{"_id": n, "n": 0, "text": f"{n} " * 40} for n in range(10_000)], ordered=False)
        for number in (1, 2, 3):
            cluster.leave_free(number, 50 * MIB)

        def change_until_it_is_refused():
            for round in range(50):
                try:
                    hill.stones.update_many({"n": round}, {"$inc": {"n": 1}})
                except (WriteError, OperationFailure) as refused:
                    assert refused.code == 14031, refused
                    return round
            pytest.fail("the disks took everything")

        round = change_until_it_is_refused()
        for number in (1, 2, 3):
            cluster.make_room(number)
        cluster.wait_for_room(hill.stones)
        assert set(hill.stones.distinct("n")) <= {round, round + 1}
        left = hill.stones.count_documents({"n": round})
        assert hill.stones.update_many({"n": round}, {"$inc": {"n": 1}}).modified_count == left
        assert hill.stones.count_documents({"n": round + 1}) == 10_000
        assert hill.command("validate", "stones")["valid"]
    finally:
        cluster.remove()


def expect_its_own(cluster, number, expected):
    """The node has all that is expected: the others die in turn, so that what it serves is its own."""
    for other in {1, 2, 3} - {number}:
        cluster.run("kill", other)
        cluster.wait_for_leaders(among=[n for n in (1, 2, 3) if n != other])
        assert {d["_id"]: d["text"] for d in cluster.node(number).hill.stones.find()} == expected
        cluster.run("start", other)
        cluster.wait_for_leaders()


def flip(path, offset):
    with open(path, "r+b") as file:
        file.seek(offset)
        byte = file.read(1)[0]
        file.seek(offset)
        file.write(bytes([byte ^ 0x10]))


def test_B28_a_node_with_damaged_files_starts_says_so_and_is_rebuilt_from_its_peers():
    cluster = Cluster(environment={"CAIRN_STORAGE_MEMTABLE_BYTES": str(1 << 20)})
    try:
        cluster.up()
        stones = cluster.client().hill.stones
        stones.insert_many([{"_id": n, "text": f"{n} " * 100} for n in range(20_000)])
        expected = {n: f"{n} " * 100 for n in range(20_000)}
        victim = 3
        # Only what it leads when all is well does it come to read again.
        layout = raw_command(cluster.addresses[0], {"cairnLayout": 1, "$db": "admin"})
        led = [group["id"] for group in layout["groups"] if group["preferredLeader"] == victim and group["id"] > 0]
        groups = data(cluster, victim) / "groups"
        # However slow the disk is, there have to be tables to damage.
        cluster.node(victim).admin.command("fsync")
        wait("there are tables", lambda: list((groups / str(led[0]) / "tablet").glob("*.sst")))
        cluster.run("stop", victim)
        # One group cannot be opened; of another a table is damaged, which only a read finds out.
        unreadable = next(g for g in range(1, 7) if g != led[0])
        flip(next((groups / str(unreadable) / "tablet").glob("MANIFEST-*")), 60)
        tables = list((groups / str(led[0]) / "tablet").glob("*.sst"))
        assert tables
        for table in tables:
            flip(table, table.stat().st_size // 2)
        cluster.run("start", victim)
        log = data(cluster, victim).parent / "log"
        assert "a tablet is damaged" in log.read_text()

        def tablet(group):
            pointer = groups / str(group) / "TABLET"
            return pointer.read_text() if pointer.exists() else "tablet"

        wait("the unreadable group is rebuilt", lambda: tablet(unreadable) == "tablet-1")

        def read():
            try:
                found = {d["_id"]: d["text"] for d in stones.find()}
            except PyMongoError as error:
                print("a read ended with", error)
                return False  # A cursor may end with the replica that it was open on, but never early.
            assert found == expected
            return tablet(led[0]) != "tablet"

        wait("the group with a damaged table is rebuilt", read, seconds=120)
        wait("no replica complains", lambda: not any("failure" in r for r in cluster.status(victim).values()))
        cluster.wait_for_leaders()
        expect_its_own(cluster, victim, expected)
    finally:
        # Shown where the test fails.
        print((data(cluster, 3).parent / "log").read_text()[-4000:])
        cluster.remove()


@pytest.mark.long
def test_A33_a_node_with_damage_in_its_raft_log_leaves_that_group_and_joins_it_anew_while_clients_write():
    cluster = Cluster()
    try:
        cluster.up()
        stones = cluster.client().hill.stones
        stones.insert_many([{"_id": n, "text": f"{n} " * 100} for n in range(5_000)])
        victim = 3
        # A log that rests says so: what is bad then was not merely under way.
        time.sleep(1)
        # SIGKILL: nothing was flushed, so the log is all that there is of it.
        cluster.run("kill", victim)
        raft = data(cluster, victim) / "raft"
        segment = min(path for path in raft.glob("segment-*") if not path.name.endswith(".new"))
        used = len(segment.read_bytes().rstrip(bytes(1)))
        # Several places: what a later record made void is no loss.
        for place in (3, 5, 7):
            flip(segment, used * place // 10)
        cluster.run("start", victim)
        log = data(cluster, victim).parent / "log"
        wait("the node says so", lambda: "a replica stays out" in log.read_text())
        assert log.read_text().count("a replica stays out") <= 3, "one record is one group's affair"

        written = 5_000

        def write():
            nonlocal written
            stones.insert_many([{"_id": n, "text": f"{n} " * 100} for n in range(written, written + 100)])
            written += 100
            replicas = cluster.status(victim).values()
            whole = [r for r in replicas if "failure" not in r and r["voters"] == [1, 2, 3]]
            return "a lost replica is made anew" in log.read_text() and len(whole) == 7

        wait("the replica is made anew", write)
        expected = {n: f"{n} " * 100 for n in range(written)}
        cluster.wait_for_leaders()
        expect_its_own(cluster, victim, expected)
    finally:
        cluster.remove()
