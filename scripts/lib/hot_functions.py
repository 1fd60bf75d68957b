"""Finds the functions that nodes run for single operations (see scripts/hot-functions)."""

import os
import pathlib
import re
import subprocess
import sys

from peers import Cairn, bench_folder

SECONDS = 4
# Clients, and their way: straight to the leaders, in one group or spread, or through any node as a driver does.
WAYS = [(1, []), (16, []), (16, ["--one-group"]), (16, ["--via-router"])]


def sample(cluster: Cairn, load: list[str], record: pathlib.Path) -> set[str]:
    """The functions of the executable that are on a stack of some node during `load`."""
    pids = ",".join(map(str, cluster.pids))
    recording = ["perf", "record", "-q", "-g", "-F", "2999", "-o", str(record)]
    subprocess.run(
        [*recording, "-p", pids, "--", *load], check=True, stdout=subprocess.DEVNULL
    )
    printing = ["perf", "script", "--no-demangle", "--no-inline", "-F", "ip,sym,dso"]
    stacks = subprocess.check_output([*printing, "-i", str(record)], text=True)
    executable = re.escape(os.path.realpath(cluster.binary))
    return set(re.findall(rf" ([^\s\[]+) \({executable}\)$", stacks, re.MULTILINE))


def main() -> None:
    root = pathlib.Path(sys.argv[1])
    found: set[str] = set()
    with bench_folder(root) as folder:
        cluster = Cairn(root, folder)
        try:
            cluster.start()
            for workload in ("insert", "update", "read"):
                for clients, options in WAYS:
                    load = cluster.load(workload, clients, SECONDS, keep=True) + options
                    found |= sample(cluster, load, folder / "samples")
                    print(workload, clients, *options, f"- {len(found)} functions")
        finally:
            cluster.stop()
    if not found:
        sys.exit("perf has named no function; the executable must not be stripped")
    # By name, so that a new list differs little from the last.
    lines = ["# Written by scripts/hot-functions.", *sorted(found), ""]
    (root / "scripts/lib/hot-functions.txt").write_text("\n".join(lines))


if __name__ == "__main__":
    main()
