"""Backups while transfers go on and faults happen. At the end each is restored, and its accounts are summed."""

import os
import pathlib
import subprocess
import time
from typing import Any

from pymongo.client_session import ClientSession
from pymongo.database import Database
from pymongo.errors import PyMongoError

from faults import closing
from faults.checkers.verdict import Verdict, judged
from faults.cluster import die_with_parent
from faults.history import OK, Operation
from faults.workload import DATABASE, Client, Workload, registered

ACCOUNTS = 8
# The folder of the backups. The workers inherit it.
PLACE = "CAIRN_FAULT_BACKUPS"
PAUSE_SECONDS = 2.0
# Below the time for which the rig waits for a workload to end.
PATIENCE_SECONDS = 15


def cairn(*words: str, seconds: float = PATIENCE_SECONDS) -> str:
    """The last line that it prints."""
    environment = {**os.environ, "XDG_STATE_HOME": f"{os.environ[PLACE]}-state"}
    try:
        done = subprocess.run(
            [os.environ["CAIRN_BINARY"], *words],
            capture_output=True,
            text=True,
            timeout=seconds,
            check=False,
            env=environment,
            preexec_fn=die_with_parent,
        )
    except subprocess.TimeoutExpired as failure:
        raise PyMongoError("interrupted") from failure
    if done.returncode != 0:
        raise PyMongoError(done.stderr.strip()[-300:])
    return done.stdout.rstrip().rpartition("\n")[2]


@registered
class Backups(Workload):
    name = "backup"
    about = "incremental backups beside transfers over several groups; each is restored and summed"
    clients = 2

    def prepare(self, db: Database[Any]) -> None:
        db.command("create", "backed_accounts", placement="spread")
        db.backed_accounts.insert_many({"_id": number, "balance": 0} for number in range(ACCOUNTS))
        db.create_collection("backed_receipts")

    def act(self, client: Client, elapsed: float) -> None:
        if client.number == 0:
            address = closing.uri(",".join(client.all_addresses()))
            client.record("backup", None, None, lambda: cairn("backup", "create", os.environ[PLACE], address))
            time.sleep(PAUSE_SECONDS)
            return
        source, target = client.random.sample(range(ACCOUNTS), 2)
        receipt = {"_id": client.fresh(), "from": source, "to": target, "amount": client.random.randint(1, 100)}

        def body(session: ClientSession) -> None:
            for number, change in ((source, -receipt["amount"]), (target, receipt["amount"])):
                client.db.backed_accounts.update_one({"_id": number}, {"$inc": {"balance": change}}, session=session)
            client.db.backed_receipts.insert_one(receipt, session=session)

        client.record("transfer", None, receipt["_id"], lambda: client.transact(body))

    def read_back(self, db: Database[Any]) -> dict[str, tuple[list[Any], list[Any]]]:
        """The accounts and the receipts of every backup, whether or not its client has heard of its end."""
        place, copy = os.environ[PLACE], db.client["restored"]
        address = closing.uri(
            ",".join(f"{host}:{port}" for host, port in db.client.topology_description.server_descriptions())
        )
        only = [f"--only={DATABASE}.backed_{name}=restored.{name}" for name in ("accounts", "receipts")]
        found = {}
        for manifest in sorted(pathlib.Path(place).glob("backups/*[0-9]")):
            cairn("restore", place, "--backup", manifest.name, "--drop", *only, address, seconds=120)
            found[manifest.name] = (copy.accounts.find().sort("_id").to_list(), copy.receipts.find().to_list())
        if found:
            cairn("backup", "verify", place, seconds=600)
        return found

    def verdicts(
        self, operations: list[Operation], final: dict[str, tuple[list[Any], list[Any]]], budget: float
    ) -> list[Verdict]:
        problems = []
        for name, (accounts, receipts) in final.items():
            expected = [{"_id": number, "balance": 0} for number in range(ACCOUNTS)]
            for receipt in receipts:
                expected[receipt["from"]]["balance"] -= receipt["amount"]
                expected[receipt["to"]]["balance"] += receipt["amount"]
            if accounts != expected:
                problems.append(f"backup {name} has {accounts}, and by its receipts {expected}")
        done = [operation for operation in operations if operation.outcome == OK]
        for backup in (operation for operation in done if operation.name == "backup"):
            kept = {receipt["_id"] for receipt in final.get(str(backup.result), ([], []))[1]}
            before = {each.argument for each in done if each.name == "transfer" and each.ended < backup.began}
            if backup.result not in final or before - kept:
                problems.append(f"{backup} lacks {len(before - kept)} transfers that were acknowledged before it")
        return [judged("each backup is one moment", problems, f"{len(final)} backups were restored", final)]
