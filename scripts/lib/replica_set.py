"""A MongoDB replica set of three on this machine, run by the `mongod` on the PATH with its default settings."""

import pathlib
import shlex
import shutil
import subprocess
import sys
from typing import Any

from peers import wait_for
from ports import free_base_port
from pymongo import MongoClient

MEMBERS = range(3)


class ReplicaSet:
    name = "mongodb"

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder / self.name
        self.port = free_base_port()
        self._shell: subprocess.Popen[bytes] | None = None

    @property
    def pids(self) -> list[int]:
        return [int((self.folder / f"{member}/pid").read_text()) for member in MEMBERS]

    def start(self) -> None:
        self._launch()
        with MongoClient[dict[str, Any]]("127.0.0.1", self.port, directConnection=True) as client:
            refuse_slow_allocator(client.admin.command("serverStatus"))
            members = [{"_id": member, "host": f"127.0.0.1:{self.port + member}"} for member in MEMBERS]
            client.admin.command("replSetInitiate", {"_id": "bench", "members": members})

            def states() -> list[str]:
                return sorted(member["stateStr"] for member in client.admin.command("replSetGetStatus")["members"])

            wait_for("MongoDB's election", 120, lambda: states() == ["PRIMARY", "SECONDARY", "SECONDARY"])

    def stop(self) -> None:
        if self._shell:
            self._shell.terminate()
            self._shell.wait()

    def _launch(self) -> None:
        """Starts the members in one new session, as scripts/cluster starts Cairn's nodes.

        The kernel may share the processors between sessions first (autogroup in sched(7)), so both systems have to
        stand in the same relation to their clients.
        """
        script = "trap 'kill -KILL $(jobs -p); wait' TERM\n"
        for member in MEMBERS:
            home = self.folder / str(member)
            home.mkdir(parents=True)
            words = ["mongod", "--replSet", "bench", "--bind_ip", "127.0.0.1", "--port", str(self.port + member)]
            words += ["--nounixsocket", "--dbpath", str(home), "--pidfilepath", str(home / "pid")]
            script += f"{shlex.join(words)} >{shlex.quote(str(home / 'log'))} 2>&1 &\n"
        self._shell = subprocess.Popen(
            ["bash", "-c", script + "wait"], stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL, start_new_session=True
        )

        def logs() -> list[str]:
            return [log.read_text() for log in self.folder.glob("*/log")]

        def all_listen() -> bool:
            if self._shell and self._shell.poll() is not None:
                sys.exit(f"{shutil.which('mongod')} ended at once:\n{logs()[0][-2000:]}")
            return sum("Waiting for connections" in log for log in logs()) == len(MEMBERS)

        wait_for("the start of MongoDB", 120, all_listen)


def refuse_slow_allocator(status: dict[str, Any]) -> None:
    """From 8.0 on, MongoDB's allocator depends on per-CPU caches, which some kernels and C libraries deny it."""
    if int(status["version"].split(".")[0]) >= 8 and not status.get("tcmalloc", {}).get("usingPerCPUCaches"):
        sys.exit(
            f"{shutil.which('mongod')} is MongoDB {status['version']} without per-CPU caches "
            "(serverStatus().tcmalloc.usingPerCPUCaches).\nIt can be several times slower than it should be, which "
            "would flatter Cairn.\nPut a mongod 7.0 first on the PATH, or none: then micromamba installs one."
        )
