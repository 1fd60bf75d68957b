"""What is stored beside documents: users, the results of transactions, an index by ICU's rules, resume tokens.

It is written in two rounds, so that `make` leaves one in tables and one in the log's tail.
"""

import datetime
import hashlib
import time
from typing import Any

from bson import encode
from pymongo import MongoClient
from pymongo.client_session import ClientSession
from pymongo.collation import Collation
from pymongo.database import Database
from pymongo.errors import DuplicateKeyError

DATABASE = "released_later"
# A node needs this, the most there is, or it forgets the events behind a token after a day.
KEEPS_CHANGES = {"CAIRN_CHANGE_STREAMS_KEEP_SECONDS": str(365 * 86_400)}
TOKEN_LIFE = datetime.timedelta(days=360)
# Stands for what no build can still have.
EXPIRED = "expired"
PHONEBOOK = Collation("de@collation=phonebook", strength=1)
NAMES = (["Müller", "Muffler", "Straße", "Ångström", "東京"], ["Öl", "Ofen", "Émile", "Ζεύς", "İpek"])
ACCOUNTS = 12


def write(db: Database) -> None:
    """The next of the two rounds."""
    turn = db.token.count_documents({})
    if turn == 0:
        db.command("create", "accounts", placement="spread")
        db.accounts.insert_many([{"_id": n, "balance": 100} for n in range(ACCOUNTS)])
        db.names.create_index("name", unique=True, collation=PHONEBOOK, name="phonebook")
    db.names.insert_many([{"_id": f"{turn} {n}", "name": name} for n, name in enumerate(NAMES[turn])])
    right = {"resource": {"db": db.name, "collection": "names"}, "actions": ["find"]}
    db.command("createRole", f"role {turn}", privileges=[right], roles=["role 0"][:turn])
    roles = [f"role {turn}", {"role": "read", "db": "released"}]
    db.command("createUser", f"user {turn}", pwd="at first", roles=roles, customData={"round": turn})
    db.command("updateUser", f"user {turn}", pwd=f"granite {turn}")
    db.command("createUser", "gone", pwd="gone", roles=[])
    db.command("dropUser", "gone")
    with db.accounts.watch() as stream:
        stream.try_next()
        db.token.insert_one({"_id": turn, "token": stream.resume_token, "when": datetime.datetime.now(datetime.UTC)})
    with db.client.start_session() as session:
        for step in (2 * turn, 2 * turn + 1):
            session.with_transaction(lambda session, step=step: transfer(db, step, session))
        session.start_transaction()
        transfer(db, 9, session)
        session.abort_transaction()


def transfer(db: Database, step: int, session: ClientSession) -> None:
    """All other accounts pay into number `step`."""
    for account in range(ACCOUNTS):
        amount = (step + 1) * (ACCOUNTS - 1 if account == step else -1)
        db.accounts.update_one({"_id": account}, {"$inc": {"balance": amount}, "$set": {"step": step}}, session=session)
    db.ledger.insert_one({"_id": step}, session=session)


def read(db: Database) -> dict[str, Any]:
    """What a driver sees, by what it is about."""
    users, roles = db.command("usersInfo")["users"], db.command("rolesInfo", showPrivileges=True)["roles"]
    names = db.names.find({}, collation=PHONEBOOK).sort("name").hint("phonebook")
    seen = {
        "accounts": list(db.accounts.find().sort("_id")),
        "ledger": list(db.ledger.find().sort("_id")),
        "names in order": [document["name"] for document in names],
        "names valid": db.command("validate", "names").get("valid"),
        "names refused": [twin for twin in ("MUELLER", "strasse", "oel", "emile") if is_taken(db, twin)],
        "users": sorted(([user["user"], user["roles"], user.get("customData")] for user in users), key=str),
        "roles": sorted(([role["role"], role["roles"], role["privileges"]] for role in roles), key=str),
    }
    for stored in db.token.find().sort("_id"):
        turn = stored["_id"]
        for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-1"):
            seen[f"user {turn} by {mechanism}"] = log_in(db, turn, mechanism)
        age = datetime.datetime.now(datetime.UTC) - stored["when"].replace(tzinfo=datetime.UTC)
        count = ACCOUNTS * (len(seen["ledger"]) - 2 * turn)
        seen[f"stream {turn}"] = resume(db, stored["token"], count) if age < TOKEN_LIFE else EXPIRED
    return {f"later: {name}": value for name, value in seen.items()}


def is_taken(db: Database, name: str) -> bool:
    try:
        db.names.delete_one({"_id": db.names.insert_one({"name": name}).inserted_id})
    except DuplicateKeyError:
        return True
    return False


def log_in(db: Database, turn: int, mechanism: str) -> list[dict[str, str]]:
    host, port = min(db.client.nodes)
    with MongoClient(
        host, port, directConnection=True, username=f"user {turn}", password=f"granite {turn}", authSource=db.name,
        authMechanism=mechanism,
    ) as client:
        return client.admin.command("connectionStatus")["authInfo"]["authenticatedUsers"]


def resume(db: Database, token: dict[str, Any], count: int) -> dict[str, str]:
    """The events behind a token: the order of their transactions, and a hash of all that they say.

    It waits for `count` of them, and then until no more come.
    """
    events, deadline = [], time.monotonic() + 60
    with db.accounts.watch(resume_after=token, max_await_time_ms=300) as stream:
        while (event := stream.try_next()) or (len(events) < count and time.monotonic() < deadline):
            if event:
                fields = event["updateDescription"]["updatedFields"]
                events.append((fields["step"], event["documentKey"]["_id"], fields["balance"], "txnNumber" in event))
    hashed = hashlib.sha256(b"".join(encode({"e": event}) for event in sorted(events)))
    return {"steps": " ".join(str(event[0]) for event in events), "events": f"{len(events)} {hashed.hexdigest()}"}
