"""What the tests of backups, restores and migrations share: data of every kind, writers, and the command line."""

import contextlib
import datetime
import os
import pathlib
import random
import subprocess
import threading
import time

from bson import Binary, Code, Decimal128, Int64, MaxKey, MinKey, ObjectId, Regex, Timestamp
from bson.codec_options import CodecOptions
from bson.raw_bson import RawBSONDocument
from conftest import ROOT
from pymongo.errors import PyMongoError
from timing import in_time

CAIRN = str(pathlib.Path(os.environ.get("CAIRN_BINARY", ROOT / ".build/release/cairn")).absolute())
RAW = CodecOptions(document_class=RawBSONDocument)
ACCOUNTS = 20


class Shell:
    """Runs cairn with a state folder of its own."""

    def __init__(self, folder, **environment):
        self.folder = folder
        self.environment = {**os.environ, "XDG_STATE_HOME": str(folder / "state"), **environment}

    def run(self, *words, status=0):
        """All that it has printed; the last line of its standard output is also in `last`."""
        words = [CAIRN, *map(str, words)]
        done = subprocess.run(words, capture_output=True, text=True, timeout=600, check=False, env=self.environment)
        assert status is None or done.returncode == status, done.stdout + done.stderr
        self.status, self.last = done.returncode, done.stdout.rstrip().rpartition("\n")[2]
        return done.stdout + done.stderr

    @contextlib.contextmanager
    def started(self, *words):
        """A command that is killed at the end, if it has not ended. `printed()` has its lines so far."""
        log = self.folder / f"log-{time.monotonic_ns()}"
        with log.open("w") as output:
            process = subprocess.Popen([CAIRN, *map(str, words)], stdout=output, stderr=output, env=self.environment)
        process.printed = log.read_text
        try:
            yield process
        finally:
            process.kill()
            process.wait()
            print(log.read_text()[-2000:])


def eventually(condition, what, seconds=60, pause=0.1):
    deadline = time.monotonic() + seconds
    while not (found := condition()):
        in_time(time.monotonic() < deadline, f"{what} has not come in {seconds} s")
        time.sleep(pause)
    return found


def now():
    """A moment between what was written and what will be. The archive looks at the clock twice a second."""
    time.sleep(0.7)
    moment = datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")
    time.sleep(0.1)
    return moment


def fill_with_variety(db):
    """Always the same, in Cairn and in MongoDB."""
    ids = [MinKey(), None, -1.5, 7, Int64(8), "text", {"a": 1}, Binary(b"\0", 4 * 32), ObjectId("0" * 24), MaxKey()]
    values = {"long": Int64(1), "double": 1.0, "decimal": Decimal128("1.10"), "pattern": Regex("^a", "i")}
    db.odd.insert_many({"_id": key, "z": 1, "a": [key], **values, "$price": 1, "a.b": 2} for key in ids)
    db.odd.update_one({"_id": 7}, {"$set": {"empty": Timestamp(0, 0)}})
    db.people.insert_many({"_id": n, "mail": f"p{n}@example.com", "tags": [n % 7, "x"], "age": n} for n in range(3000))
    db.people.create_index("mail", unique=True)
    db.people.create_index([("tags", 1), ("age", -1)], name="by tags", sparse=True, hidden=True)
    db.people.create_index("age", partialFilterExpression={"age": {"$gt": 10}})
    db.people.create_index([("$**", 1)], wildcardProjection={"tags": 1})
    db.people.create_index("seen", expireAfterSeconds=3600)
    db.huts.insert_many({"_id": n, "about": f"Hütte {n}", "at": [n, 46], "plan": [n * 100, 0]} for n in range(9))
    db.huts.create_index([("_id", 1), ("about", "text")], weights={"about": 2}, default_language="german")
    db.huts.create_index([("at", "2dsphere"), ("about", -1)])
    db.huts.create_index([("plan", "2d")], min=0, max=1000)
    # Most of them would not pass it.
    db.command("collMod", "people", validator={"age": {"$lt": 100}}, validationLevel="strict", validationAction="error")
    db.create_collection("recent", capped=True, size=1 << 20, max=50)
    db.recent.insert_many({"_id": (n * 37) % 101, "n": n} for n in range(80))
    db.create_collection("words", collation={"locale": "de", "strength": 2})
    db.words.insert_many({"_id": word, "w": word} for word in ("Äpfel", "apfel", "Zebra", "birne"))
    db.words.create_index("w")
    db.words.create_index([("w", -1)], collation={"locale": "simple"})
    db.create_collection("ordered", clusteredIndex={"key": {"_id": 1}, "unique": True, "name": "key"})
    db.ordered.insert_many({"_id": n} for n in range(5))
    db.create_collection("empty", changeStreamPreAndPostImages={"enabled": True})
    db.create_collection("young", viewOn="people", pipeline=[{"$match": {"age": {"$lt": 5}}}, {"$sort": {"_id": 1}}])
    db["system.js"].insert_one({"_id": "twice", "value": Code("function(x) { return 2 * x }")})
    db["ünï/cödé 1.x"].insert_one({"_id": 1})


def contents(db, in_order=True):
    """Options, indexes and the bytes of the documents, by collections. A capped one is always in order."""
    found = {}
    for listed in db.list_collections():
        name, options = listed["name"], listed["options"]
        if name in ("system.views", "system.profile"):
            continue
        documents = [bytes(document.raw) for document in db.get_collection(name, codec_options=RAW).find()]
        indexes = [] if listed["type"] == "view" else sorted(db[name].list_indexes(), key=lambda index: index["name"])
        found[name] = (
            options,
            [dict(index) for index in indexes],
            documents if in_order or "size" in options else sorted(documents),
        )
    return found


def fill(collection, count, length=500):
    noise = random.Random(count)
    for start in range(0, count, 10_000):
        numbers = range(start, min(count, start + 10_000))
        collection.insert_many({"_id": n, "v": 0, "text": noise.randbytes(length // 2).hex()} for n in numbers)


@contextlib.contextmanager
def meanwhile(*steps):
    """Calls each step again and again, in a thread of its own. A failure of the cluster ends none."""
    stopped, counts = threading.Event(), [0] * len(steps)

    def work(place):
        while not stopped.wait(0.002):
            with contextlib.suppress(PyMongoError):
                steps[place](counts[place])
            counts[place] += 1

    threads = [threading.Thread(target=work, args=(place,)) for place in range(len(steps))]
    for thread in threads:
        thread.start()
    try:
        yield counts
    finally:
        stopped.set()
        for thread in threads:
            thread.join()


class Bank:
    """Accounts in two collections, and a receipt in a third for each transfer between them."""

    def __init__(self, db):
        self.db = db
        for side in (db.left, db.right):
            side.insert_many({"_id": n, "balance": 0, "pad": "x" * 100} for n in range(ACCOUNTS))
        db.create_collection("receipts")

    def transfer(self, _):
        giver, taker, amount = random.randrange(ACCOUNTS), random.randrange(ACCOUNTS), random.randint(1, 100)

        def body(session):
            self.db.left.update_one({"_id": giver}, {"$inc": {"balance": -amount}}, session=session)
            self.db.receipts.insert_one({"amount": amount}, session=session)
            self.db.right.update_one({"_id": taker}, {"$inc": {"balance": amount}}, session=session)

        with self.db.client.start_session() as session:
            session.with_transaction(body)

    @staticmethod
    def audit(db):
        """The number of transfers, if each is there wholly."""
        left, right = ([account["balance"] for account in side.find()] for side in (db.left, db.right))
        amounts = [receipt["amount"] for receipt in db.receipts.find()]
        assert (len(left), len(right), -sum(left), sum(right)) == (ACCOUNTS, ACCOUNTS, sum(amounts), sum(amounts))
        return len(amounts)
