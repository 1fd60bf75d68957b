"""A cluster in a network namespace of its own, where a large entry travels for longer than an election timeout."""

import json
import random
import subprocess
import sys
import time

import pytest
from conftest import AS_INSTALLED, Cluster
from test_much_to_do import NEARLY_16_MIB, Beside
from timing import in_time

pytestmark = pytest.mark.long

# The largest document takes 1.3 s to reach both followers.
THROTTLE = "ip link set lo up && tc qdisc add dev lo root tbf rate 200mbit burst 256k latency 50ms"


def in_slow_network(*command):
    words = ["unshare", "--net", "sh", "-c", f'{THROTTLE} && exec "$@"', "sh", *command]
    return subprocess.run(words, text=True, capture_output=True, check=False)


def write_large_documents():
    """Prints the groups' terms before and after."""
    cluster = Cluster(environment=AS_INSTALLED)
    try:
        beside = Beside(cluster.up())
        before = beside.terms()
        for seed in range(3):
            noise = random.Random(seed).randbytes(NEARLY_16_MIB)
            beside.db.large.insert_one({"text": noise})
            time.sleep(0.5)
        print(json.dumps([before, beside.terms()]))
    finally:
        cluster.remove()


def test_F02_heartbeats_that_wait_behind_a_large_entry_cost_no_leader():
    if (tried := in_slow_network("true")).returncode != 0:
        pytest.skip(f"no throttled network can be made here: {tried.stderr}")
    done = in_slow_network(sys.executable, __file__)
    in_time("timing.Late" not in done.stderr, done.stderr)
    assert done.returncode == 0, done.stderr
    before, after = json.loads(done.stdout.splitlines()[-1])
    in_time(before == after, f"terms went from {before} to {after}")


if __name__ == "__main__":
    write_large_documents()
