"""cairn import, export, find and run against real clusters. CairnExchangeTests has the spellings of files."""

import contextlib
import csv
import datetime
import fcntl
import gzip
import io
import json
import os
import pathlib
import pty
import stat
import struct
import subprocess
import termios
import time

import bson
import pytest
from bson import Binary, Decimal128, Int64, ObjectId, Regex, Timestamp
from closed import Closed, running
from conftest import ROOT, raw_command
from timing import in_time

CAIRN = str(pathlib.Path(os.environ.get("CAIRN_BINARY", ROOT / ".build/release/cairn")).absolute())
DAY = datetime.datetime(2024, 1, 31)
ROWS = 150_000


class Shell:
    """Runs cairn in a folder of its own, with the cluster's address last."""

    def __init__(self, folder, address):
        self.folder, self.address = folder, address
        self.options = {"cwd": folder, "env": {**os.environ, "XDG_STATE_HOME": str(folder / "state")}}

    def run(self, *words, status=0, stdin=b""):
        done = subprocess.run(
            [CAIRN, *words, self.address], input=stdin, capture_output=True, timeout=180, check=False, **self.options
        )
        done.stderr = done.stderr.decode()
        assert done.returncode == status, done.stderr
        return done

    @contextlib.contextmanager
    def started(self, *words):
        """A command that is killed at the end, if it has not ended."""
        with subprocess.Popen([CAIRN, *words, self.address], stderr=subprocess.DEVNULL, **self.options) as process:
            try:
                yield process
            finally:
                process.kill()

    def on_terminal(self, *words, columns=80):
        ours, theirs = pty.openpty()
        fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", 24, columns, 0, 0))
        subprocess.run([CAIRN, *words, self.address], stdout=theirs, timeout=60, check=True, **self.options)
        os.close(theirs)
        shown = b""
        with open(ours, "rb", buffering=0) as terminal, contextlib.suppress(OSError):
            while piece := terminal.read(4096):
                shown += piece
        return shown.decode().splitlines()

    @contextlib.contextmanager
    def slowed(self, command, but_first):
        """The node waits before each such command, so that a test can interrupt what would be over too soon."""
        data = {"failCommands": [command], "blockConnection": True, "blockTimeMS": 5_000}
        switch = {"configureFailPoint": "failCommand", "$db": "admin"}
        assert raw_command(self.address, {**switch, "mode": {"skip": but_first}, "data": data})["ok"]
        try:
            yield
        finally:
            raw_command(self.address, {**switch, "mode": "off"})

    @property
    def checkpoints(self):
        return list(self.folder.glob("state/cairn/*.bson"))


@pytest.fixture
def shell(tmp_path, shared_cluster):
    return Shell(tmp_path, shared_cluster.addresses[0])


def wait_until(what, holds):
    deadline = time.monotonic() + 60
    while not holds():
        in_time(time.monotonic() < deadline, what)
        time.sleep(0.005)


def write_rows(path, first=0):
    path.write_text("n,text\n" + "".join(f"{n},{'x' * 100}\n" for n in range(first, first + ROWS)))


def interrupt_import(shell, db):
    with shell.slowed("insert", but_first=3), shell.started("import", "rows.csv", "--to", db.c.full_name):
        wait_until("a second batch", lambda: db.c.estimated_document_count() > 20_000)
    assert db.c.count_documents({}) < ROWS


def numbers(collection):
    return [document["n"] for document in collection.find({}, {"n": 1}).sort("_id")]


def test_a_table_arrives_in_its_order_with_the_types_that_are_shown(shell, db):
    (shell.folder / "stones.csv").write_text("Stones\n\nzip;weight;found\n00501;1,5;31.01.2024\n10115;2;\n")
    said = shell.run("import", "stones.csv", "--to", db.c.full_name).stderr
    assert db.c.find({}, {"_id": 0}).sort("_id").to_list() == [
        {"zip": "00501", "weight": 1.5, "found": DAY},
        {"zip": "10115", "weight": 2.0},
    ]
    assert [line.split()[:2] for line in said.splitlines()[2:5]] == [
        ["zip", "string"], ["weight", "double"], ["found", "date"],
    ]  # fmt: skip
    assert "the header is line 3" in said
    assert "2 documents imported" in said
    assert shell.checkpoints == []


def test_an_ambiguous_table_changes_nothing_even_with_drop(shell, db):
    db.c.insert_one({"_id": 1})
    table = b"a,b\n" + b"x,2024-01-01\n" * 100_000 + b"x,01/02/2024\n"
    said = shell.run("import", "-", "--format", "csv", "--to", db.c.full_name, "--drop", stdin=table, status=1).stderr
    assert "line 100002: '01/02/2024'" in said
    assert "--dates dmy" in said
    assert "was not dropped" in shell.run("import", "-", "--to", db.c.full_name, "--drop").stderr
    assert db.c.find().to_list() == [{"_id": 1}]
    shell.run("import", "-", "--to", db.c.full_name, "--drop", stdin=gzip.compress(b'{"_id": 2}'))
    assert db.c.find().to_list() == [{"_id": 2}]


def test_rejected_records_are_kept_with_their_reasons(shell, db):
    db.create_collection("c", validator={"n": {"$gte": 0}}).create_index("n", unique=True)
    lines = ['{"n": 1}', '{"n": 1}', '{"n": -1}', '{"n": 2', '{"_id": [1], "n": 3}', '{"n": 4}']
    lines += [json.dumps({"n": 5, "text": "x" * (16 << 20)}), '{"n": 6, "a": ' + "[" * 190 + "]" * 190 + "}"]
    (shell.folder / "in.jsonl").write_text("\n".join(lines))
    for name, count in (("in.jsonl.rejected.jsonl", 6), ("in.jsonl.rejected-2.jsonl", 8)):
        said = shell.run("import", "in.jsonl", "--to", db.c.full_name, status=1).stderr
        assert f"{count} rejected (see {name})" in said
    assert numbers(db.c) == [1, 4]
    rejected = [json.loads(line) for line in (shell.folder / "in.jsonl.rejected.jsonl").read_text().splitlines()]
    assert [(entry["line"], entry["text"]) for entry in rejected] == [(n, lines[n - 1]) for n in (2, 3, 4, 5, 7, 8)]
    for entry, reason in zip(
        rejected, ["duplicate key", "validation", "no JSON", "_id", "16 MiB", "nest"], strict=True
    ):
        assert reason in entry["reason"]


def test_an_import_that_is_killed_goes_on_and_inserts_each_row_once(shell, db):
    write_rows(shell.folder / "rows.csv")
    interrupt_import(shell, db)
    said = shell.run("import", "rows.csv", "--to", db.c.full_name).stderr
    assert "going on behind" in said
    assert f"{ROWS} documents imported in" in said
    assert numbers(db.c) == list(range(ROWS))
    assert shell.checkpoints == []


def test_an_import_does_not_go_on_where_file_or_collection_are_others(shell, db):
    write_rows(shell.folder / "rows.csv")
    interrupt_import(shell, db)
    write_rows(shell.folder / "rows.csv", first=1)
    assert "--restart" in shell.run("import", "rows.csv", "--to", db.c.full_name, status=1).stderr
    db.c.drop()
    shell.run("import", "rows.csv", "--to", db.c.full_name)
    assert numbers(db.c) == list(range(1, ROWS + 1))


def test_an_import_goes_on_behind_a_line_that_is_mended(shell, db):
    file = shell.folder / "in.jsonl"
    file.write_bytes(b'{"n": 1}\n{"n": 2}\n{"n": 3, "kind": "Gnei\xdf"}\n')
    said = shell.run("import", "in.jsonl", "--to", db.c.full_name, status=1).stderr
    assert "in.jsonl: line 3: the text is not utf-8" in said
    shell.run("import", "in.jsonl", "--to", db.c.full_name, "--encoding", "windows-1252")
    assert numbers(db.c) == [1, 2, 3]
    assert db.c.find_one({"n": 3})["kind"] == "Gneiß"


def test_an_import_outlives_the_leader(shell, db, cluster):
    write_rows(shell.folder / "rows.csv")
    db.create_collection("c")
    group = int(db.client.config.databases.find_one({"_id": db.name})["primary"][1:])
    leader = cluster.wait_for_leaders()[group]
    with shell.started("import", "rows.csv", "--to", db.c.full_name) as process:
        wait_until("a first batch", db.c.estimated_document_count)
        cluster.run("kill", leader)
        assert process.wait(timeout=120) == 0
    assert numbers(db.c) == list(range(ROWS))


@pytest.mark.parametrize("name", ["all.json", "all.jsonl.gz", "all.bson.zst"])
def test_every_type_comes_back_from_an_export(shell, db, name):
    values = [Int64(1), 1.0, float("-inf"), Decimal128("1.10"), DAY, Binary(b"a", 128), Regex("^a", "i"), None]
    values += [Timestamp(1, 2), ObjectId(), [[], {}], "\x00\n🪨", bson.MinKey(), bson.Code("f", {"a": 1})]
    db.c.insert_many({"_id": n, "value": value} for n, value in enumerate(values))
    assert "14 documents exported" in shell.run("export", db.c.full_name, "--to", name, "--canonical").stderr
    shell.run("import", name, "--to", db.copy.full_name)
    assert list(db.copy.find_raw_batches(sort=[("_id", 1)])) == list(db.c.find_raw_batches(sort=[("_id", 1)]))
    assert sorted(path.name for path in shell.folder.glob("all*")) == [name]


def test_an_exported_table_has_the_fields_of_all_documents(shell, db):
    db.c.insert_many([{"_id": n, "at": {"x": n}} for n in range(30_000)] + [{"_id": 30_000, "note": "=1+1"}])
    shell.run("export", db.c.full_name, "--to", "c.csv.gz")
    rows = list(csv.reader(io.StringIO(gzip.decompress((shell.folder / "c.csv.gz").read_bytes()).decode())))
    assert (len(rows), rows[0], rows[-1]) == (30_002, ["_id", "at.x", "note"], ["30000", "", "'=1+1"])
    shell.run("import", "c.csv.gz", "--to", db.copy.full_name)
    assert db.copy.find().sort("_id").to_list() == db.c.find().sort("_id").to_list()
    words = ['{"_id": {"$lt": 9}}', "--format", "tsv", "--fields", "at.x,at", "--sort", '{"_id": -1}', "--limit", "1"]
    assert shell.run("export", db.c.full_name, *words).stdout == b'at.x\tat\n8\t"{""x"":8}"\n'


def test_views_and_capped_collections_are_exported_in_their_order(shell, db):
    db.create_collection("c", capped=True, size=10_000).insert_many({"_id": n} for n in (3, 1, 2))
    db.command("create", "v", viewOn="c", pipeline=[{"$sort": {"_id": -1}}, {"$project": {"n": "$_id", "_id": 0}}])
    for collection, expected in ((db.c, [{"_id": n} for n in (3, 1, 2)]), (db.v, [{"n": n} for n in (3, 2, 1)])):
        shell.run("export", collection.full_name, "--to", "out.json")
        assert json.loads((shell.folder / "out.json").read_text()) == expected


def test_an_export_that_fails_leaves_the_former_file(shell, db):
    file = shell.folder / "out.jsonl"
    file.write_text("former")
    file.chmod(0o640)
    assert "there is no collection" in shell.run("export", db.c.full_name, "--to", file.name, status=1).stderr
    db.c.insert_one({"_id": 1})
    assert "$no" in shell.run("export", db.c.full_name, '{"$no": 1}', "--to", file.name, status=1).stderr
    assert [(path.name, path.read_text()) for path in shell.folder.glob("out*")] == [(file.name, "former")]
    shell.run("export", db.c.full_name, "--to", file.name)
    assert (file.read_text(), stat.S_IMODE(file.stat().st_mode)) == ('{"_id":1}\n', 0o640)


@pytest.mark.parametrize("name", ["out.json.gz", "out.csv"])
def test_an_export_that_is_killed_goes_on_through_ids_of_all_types(shell, db, name):
    ids = [*range(ROWS), "text", ObjectId()]
    db.c.insert_many({"_id": key, "n": n} for n, key in enumerate(ids))
    with shell.slowed("getMore", but_first=1), shell.started("export", db.c.full_name, "--to", name):
        wait_until("a checkpoint", lambda: shell.checkpoints)
    assert not (shell.folder / name).exists()
    assert "going on behind" in shell.run("export", db.c.full_name, "--to", name).stderr
    stored = (shell.folder / name).read_bytes()
    rows = json.loads(gzip.decompress(stored)) if name.endswith("gz") else csv.DictReader(io.StringIO(stored.decode()))
    assert [int(row["n"]) for row in rows] == list(range(len(ids)))
    assert (shell.checkpoints, list(shell.folder.glob("*.partial"))) == ([], [])


def test_an_export_does_not_go_on_in_a_file_that_another_has_written_since(shell, db):
    db.c.insert_many({"_id": n} for n in range(ROWS))
    partial = shell.folder / "out.jsonl.partial"
    with shell.slowed("getMore", but_first=0), shell.started("export", db.c.full_name, "--to", "out.jsonl"):
        wait_until("a checkpoint", lambda: shell.checkpoints)
    written = partial.stat().st_size
    with (
        shell.slowed("getMore", but_first=1),
        shell.started("export", db.c.full_name, "--to", "out.jsonl", "--canonical"),
    ):
        wait_until("a longer file", lambda: partial.stat().st_size > written)
    shell.run("export", db.c.full_name, "--to", "out.jsonl")
    assert (shell.folder / "out.jsonl").read_text() == "".join(f'{{"_id":{n}}}\n' for n in range(ROWS))


def test_an_export_is_of_one_moment(shell, db):
    db.command("create", "c", placement="spread")
    db.c.insert_many({"_id": n, "v": 0, "text": "x" * 500} for n in range(70_000))
    words = [CAIRN, "export", db.c.full_name, shell.address]
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        first = process.stdout.readline()
        db.c.update_many({}, {"$set": {"v": 1}})
        assert [json.loads(line)["v"] for line in [first, *process.stdout]] == [0] * 70_000


def test_find_shows_a_table_on_a_terminal_and_json_in_a_pipe(shell, db):
    db.c.insert_many({"_id": n, "kind": "\x1b[2Jslate", "at": {"x": n / 2}, "far": "y" * 99} for n in range(25))
    words = ["find", db.c.full_name, '{"_id": {"$gt": 0}}', "--sort", '{"_id": -1}']
    assert shell.on_terminal(*words, "--limit", "2", columns=40) == [
        "_id  kind            at.x",
        " 24  \\u{1B}[2Jslate  12.0",
        " 23  \\u{1B}[2Jslate  11.5",
        "not shown: far; --json shows all",
    ]
    assert shell.on_terminal(*words, columns=100)[21:] == ["these are the first 20; --limit 0 shows all"]
    piped = shell.run(*words, "--projection", '{"_id": 1}').stdout
    assert [json.loads(line) for line in piped.splitlines()] == [{"_id": n} for n in range(24, 0, -1)]
    assert "there is no collection" in shell.run("find", db.none.full_name, status=1).stderr
    assert "single quotes" in shell.run("find", db.c.full_name, "{kind: 1}", status=64).stderr


def test_run_shows_replies_and_whole_cursors_and_fails_with_its_command(shell, db):
    db.c.insert_many({"_id": n} for n in range(300))
    assert shell.on_terminal("run", db.name, '{"count": "c"}') == ["field  value", "n      300", "ok     1.0"]
    assert json.loads(shell.run("run", db.name, "listCollections").stdout)["name"] == "c"
    assert len(shell.run("run", db.name, '{"aggregate": "c", "pipeline": [], "cursor": {}}').stdout.splitlines()) == 300
    assert "no such command" in shell.run("run", db.name, "nothing", status=1).stderr
    assert "11000" in shell.run("run", db.name, '{"insert": "c", "documents": [{"_id": 1}]}', status=1).stderr


def test_the_commands_have_the_rights_of_their_user(tmp_path):
    with running(Closed(nodes=1)) as cluster:
        writer = Shell(tmp_path, cluster.address_for(cluster.user("readWrite@hill")))
        reader = Shell(tmp_path, cluster.address_for(cluster.user(privileges=[("hill", "c", ["find"])])))
        writer.run("import", "-", "--to", "hill.c", stdin=b'{"_id": 1}')
        assert reader.run("export", "hill.c").stdout == reader.run("find", "hill.c").stdout == b'{"_id":1}\n'
        assert "not authorized" in reader.run("import", "-", "--to", "hill.c", stdin=b"{}", status=1).stderr
        assert "not authorized" in writer.run("export", "dale.c", status=1).stderr
        assert "requires a user" in Shell(tmp_path, cluster.addresses[0]).run("find", "hill.c", status=1).stderr
        assert list(tmp_path.glob("*.rejected*")) == []
