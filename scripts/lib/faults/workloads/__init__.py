"""All workloads; importing this enters them in `workload.REGISTRY`."""

from faults.workloads import (  # noqa: F401
    backups, banks, bulks, counters, cursors, indexed, large_requests, lists, queues, registers, retries, rotations,
    sets, swift_client, transactions, uniques, watchers)
