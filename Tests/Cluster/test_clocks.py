"""What must hold when a machine is suspended: the clock that its node reads first may not show it."""

import os
import pathlib
import shutil
import subprocess
import sys
import time

import pytest
from conftest import ROOT

sys.path.insert(0, str(ROOT / "scripts/lib"))

from faults.shim import Suspension, build
from faults.wire import Connection
from timing import Late

pytestmark = [pytest.mark.skipif(not shutil.which("cc"), reason="no C compiler is installed"), pytest.mark.sharded]
REGISTERS = 40


def test_a_suspended_process_sees_by_one_clock_alone_how_long_it_was(tmp_path):
    suspension = Suspension(build(tmp_path, "-Wall", "-Wextra", "-Werror"), tmp_path / "suspended")
    program = (
        "import sys, time\n"
        "def moments():\n"
        "    return [time.clock_gettime(clock) for clock in (time.CLOCK_MONOTONIC, time.CLOCK_BOOTTIME, time.CLOCK_REALTIME)]\n"
        "before = moments()\n"
        "print('ready', flush=True)\n"
        "sys.stdin.readline()\n"
        "print(*[after - before for before, after in zip(before, moments(), strict=True)])\n")
    with subprocess.Popen(
        [sys.executable, "-c", program], env={**os.environ, **suspension.environment}, text=True,
        stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == "ready\n"
        suspension.suspend(process.pid)
        time.sleep(2)
        suspension.resume(process.pid)
        monotonic, since_start, wall = map(float, process.communicate("\n", timeout=20)[0].split())
    assert 0 <= monotonic < 1 and since_start >= 2 and wall >= 2


@pytest.mark.long
def test_A17_a_suspended_leader_that_wakes_serves_no_stale_read(cluster, tmp_path):
    registers = cluster.client().ledger.suspended
    registers.drop()
    registers.insert_many([{"_id": n, "value": 0} for n in range(REGISTERS)])
    victim, others = 1, (2, 3)
    suspension = Suspension(build(tmp_path), tmp_path / "suspended")
    restart(cluster, victim, suspension.environment)
    process = int(pathlib.Path(cluster.directory, f"node-{victim}", "pid").read_text())
    led = wait_until_it_leads(cluster, victim, registers)
    readers = [Connection(cluster.addresses[victim - 1], 5.0) for _ in range(REGISTERS)]
    assert read(readers, seconds=10) == [0] * REGISTERS

    suspension.suspend(process)
    # What the others say to it gets lost: it is to know by its clock alone that its time is over.
    cluster.run("partition", *others, "/", victim)
    assert led <= set(cluster.wait_for_leaders(among=others))
    writer = cluster.node(others[0])
    for number in range(REGISTERS):
        assert writer.ledger.suspended.update_one({"_id": number}, {"$set": {"value": 1}}).modified_count == 1
    # The questions wait in its sockets when it wakes.
    answers = read(readers, seconds=3, meanwhile=lambda: suspension.resume(process))
    assert answers.count(0) == 0, f"{answers.count(0)} reads were stale, {answers.count(1)} were not, of {REGISTERS}"

    cluster.run("heal")
    cluster.wait_for_leaders()
    assert cluster.node(victim).ledger.suspended.count_documents({"value": 1}) == REGISTERS
    for reader in readers:
        reader.close()
    restart(cluster, victim, {})


def restart(cluster, number, environment):
    cluster.run("stop", number)
    plain, cluster.environment = cluster.environment, {**cluster.environment, **environment}
    try:
        cluster.run("start", number)
    finally:
        cluster.environment = plain


def wait_until_it_leads(cluster, number, collection):
    """Leaderships come back to the node that is to have them, those of groups that somebody uses. Returns its groups, of
    which one at least has documents."""
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        collection.count_documents({"value": 0})
        led = {group for group, leader in cluster.wait_for_leaders().items() if leader == number}
        if led - {0}:
            return led
        time.sleep(0.1)
    raise Late(f"node {number} leads nothing")


def read(connections, seconds, meanwhile=lambda: None):
    """Each asks for a register of its own. None where no answer came in time, or none that says a value."""
    for number, connection in enumerate(connections):
        connection.send({"find": "suspended", "filter": {"_id": number}, "limit": 1, "singleBatch": True}, "ledger")
    meanwhile()
    deadline, values = time.monotonic() + seconds, []
    for connection in connections:
        try:
            reply = connection.receive(deadline)
        except OSError:
            reply = None
        found = reply["cursor"]["firstBatch"] if reply and reply.get("ok") == 1 else []
        values.append(found[0]["value"] if found else None)
    return values
