"""What /metrics says of commands and collections. test_readme.py holds its names to the manual."""

import os
import re
import time
import urllib.request

from closed import code
from timing import in_time


def samples(cluster, name):
    """Labels -> value, of the first node."""
    with urllib.request.urlopen(f"http://127.0.0.1:{cluster.base + 1000}/metrics", timeout=20) as answer:
        page = answer.read().decode()
    return {labels: float(value) for labels, value in re.findall(rf"^{name}\{{(.*)\}} (\S+)$", page, re.MULTILINE)}


def test_each_command_has_a_histogram_and_a_count_of_failures(shared_cluster, db):
    nodes = [shared_cluster.node(1)[db.name] for _ in range(2)]
    for node in nodes:
        node.c.distinct("a")
    assert code(lambda: nodes[0].c.distinct("a", {"$no": 1})) == 2
    buckets = samples(shared_cluster, "cairn_command_duration_seconds_bucket")
    counts = [count for labels, count in buckets.items() if labels.startswith('command="distinct"')]
    assert counts == sorted(counts)
    assert counts[-2:] == [3, 3]
    assert 0 < samples(shared_cluster, "cairn_command_duration_seconds_sum")['command="distinct"'] < 60
    assert samples(shared_cluster, "cairn_command_failures_total")['command="distinct"'] == 1


def test_a_collection_has_its_size_under_its_name_whatever_that_is(shared_cluster, db):
    db['a"b\\c\nd'].insert_many({"noise": os.urandom(10_000)} for _ in range(2_000))
    labels = f'database="{db.name}",collection="a\\"b\\\\c\\nd"'
    deadline = time.monotonic() + 30
    while (size := samples(shared_cluster, "cairn_collection_bytes").get(labels, 0)) < 19e6:
        in_time(time.monotonic() < deadline, f"the collection has {size} bytes")
        shared_cluster.node(1).admin.command("fsync")
        time.sleep(0.2)
    assert size < 22e6
