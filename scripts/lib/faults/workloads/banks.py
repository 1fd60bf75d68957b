"""Transfers between accounts, in a collection in one group and in one that is spread; and audits of snapshots."""

import collections

from pymongo.read_concern import ReadConcern

from faults.checkers.verdict import judged
from faults.history import FAILED, OK
from faults.workload import Workload, registered

ACCOUNTS = 8
PLACEMENTS = ("single", "spread")


@registered
class Banks(Workload):
    name = "bank"
    about = "transfers in one group and over several, each with a receipt, and sums at snapshots"

    def prepare(self, db):
        db.create_collection("receipts")
        for placement in PLACEMENTS:
            db.command("create", f"bank_{placement}", placement=placement)
            db[f"bank_{placement}"].insert_many(
                {"_id": number, "balance": 0} for number in range(ACCOUNTS)
            )

    def act(self, client, elapsed):
        placement = client.random.choice(PLACEMENTS)
        accounts = client.db.get_collection(f"bank_{placement}")
        if client.random.random() < 0.3:
            snapshot = accounts.with_options(read_concern=ReadConcern("snapshot"))
            client.record(
                "audit",
                placement,
                None,
                lambda: [account["balance"] for account in snapshot.find()],
            )
            return
        source, target = client.random.sample(range(ACCOUNTS), 2)
        amount, receipt = client.random.randint(1, 100), client.fresh()

        def body(session):
            # Read and set, not incremented: that needs isolation as well as atomicity.
            for number, change in ((source, -amount), (target, amount)):
                balance = accounts.find_one({"_id": number}, session=session)["balance"]
                changes = {"$set": {"balance": balance + change}}
                if placement == "single":
                    changes["$push"] = {"receipts": receipt}
                accounts.update_one({"_id": number}, changes, session=session)
            if placement == "spread":
                client.db.receipts.insert_one({"_id": receipt}, session=session)

        client.record(
            "transfer",
            placement,
            [receipt, source, target, amount],
            lambda: client.transact(body),
        )

    def read_back(self, db):
        accounts = {
            placement: list(db[f"bank_{placement}"].find()) for placement in PLACEMENTS
        }
        receipts = {
            receipt
            for account in accounts["single"]
            for receipt in account.get("receipts", [])
        }
        return accounts, receipts | {receipt["_id"] for receipt in db.receipts.find()}

    def verdicts(self, operations, final, budget):
        accounts, receipts = final
        problems, balances = [], collections.Counter()
        audits = [
            operation
            for operation in operations
            if operation.name == "audit" and operation.outcome == OK
        ]
        problems += [
            str(audit)
            for audit in audits
            if sum(audit.result) != 0 or len(audit.result) != ACCOUNTS
        ]
        for transfer in (
            operation for operation in operations if operation.name == "transfer"
        ):
            receipt, source, target, amount = transfer.argument
            if transfer.outcome == (FAILED if receipt in receipts else OK):
                problems.append(f"{transfer}: its receipt says otherwise")
            if receipt in receipts:
                balances[transfer.key, source] -= amount
                balances[transfer.key, target] += amount
        for placement in PLACEMENTS:
            problems += [
                f"{placement} {account['_id']} has {account['balance']}, by its receipts {expected}"
                for account in accounts[placement]
                if account["balance"]
                != (expected := balances[placement, account["_id"]])
            ]
        good = f"{len(receipts)} transfers, {len(audits)} snapshots"
        return [judged("transfers keep the sum", problems, good, receipts and audits)]
