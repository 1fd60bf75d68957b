"""A node's event loop stands still while the rest of its process runs, as when it waits for a page or a file."""

import contextlib
import ctypes
import os
import pathlib
import time

import pytest
from test_much_to_do import Beside
from timing import in_time

PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT = 17, 0x4206, 0x4207
ALL_THREADS = 0x40000000  # __WALL of waitpid(2)


def ptrace(request, thread):
    if ctypes.CDLL(None, use_errno=True).ptrace(request, thread, None, None) != 0:
        raise OSError(ctypes.get_errno(), "ptrace")


@contextlib.contextmanager
def held(cluster, node):
    """Stops one thread: the first loop's. Threads that it has started bear its name, too."""
    process = pathlib.Path(cluster.directory, f"node-{node}", "pid").read_text().strip()
    thread = next(int(task.name) for task in pathlib.Path("/proc", process, "task").iterdir()
                  if (task / "comm").read_text().startswith("NIO-ELT"))
    try:
        ptrace(PTRACE_SEIZE, thread)
    except PermissionError:
        pytest.skip("this user may not stop a thread of another process")
    try:
        ptrace(PTRACE_INTERRUPT, thread)
        os.waitpid(thread, ALL_THREADS)
        yield
    finally:
        ptrace(PTRACE_DETACH, thread)


def test_loops_that_stand_still_for_longer_than_an_election_timeout_cost_no_leader(installed_cluster):
    beside = Beside(installed_cluster)
    terms = beside.terms()
    for nodes in ([1], [2, 3]):
        assert beside.client.everywhere.stones.count_documents({"weight": 1}) == 0
        with contextlib.ExitStack() as stack:
            for node in nodes:
                stack.enter_context(held(installed_cluster, node))
            time.sleep(1.3)
        time.sleep(1.5)
        in_time(beside.terms() == terms, f"an election took place while the loops of {nodes} were held")


def test_a_loop_that_hangs_loses_its_groups(installed_cluster):
    in_time(1 in installed_cluster.wait_for_leaders().values(), "elections have left node 1 without a group")
    with held(installed_cluster, 1):
        installed_cluster.wait_for_leaders(among=[2, 3], seconds=10)
        assert installed_cluster.node(2).held.stones.insert_one({}).acknowledged
