"""Wall clocks that jump, and monotonic ones that stand still."""

import glob
import shutil
import time

from faults.fault import Fault, registered
from faults.shim import Suspension, build

FAKETIME = "/usr/lib/*/faketime/libfaketimeMT.so.1"


@registered
class ClockJumps(Fault):
    name = "clock-jumps"
    about = "one node's wall clock jumps, by a second or by an hour, forwards and back"
    seconds = (8.0, 15.0)
    # Versions that have run ahead stay there, and few transactions over several groups are left to check.
    comes_last = True

    @classmethod
    def missing(cls, nodes):
        return super().missing(nodes) or (None if glob.glob(FAKETIME) else "needs Debian's package faketime")

    def inject(self):
        self.victim = self.any_node()
        self.clock = self.cluster.folder / f"node-{self.victim}" / "clock"
        self.clock.write_text("+0")
        self.cluster.kill(self.victim)
        self.cluster.nodes[self.victim].environment = {
            "LD_PRELOAD": glob.glob(FAKETIME)[0], "FAKETIME_TIMESTAMP_FILE": str(self.clock), "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        self.cluster.start_node(self.victim)
        self.countdown = 0
        return f"node {self.victim}"

    def tick(self):
        self.countdown -= 1
        if self.countdown < 0:
            self.countdown = self.random.randrange(4, 12)
            self.clock.write_text(self.random.choice(("+0", "-2", "+2", "+20", "-20", "+3600", "-3600")))

    def mend(self):
        self.cluster.kill(self.victim)
        self.cluster.nodes[self.victim].environment = {}
        self.cluster.start_node(self.victim)


@registered
class Suspend(Fault):
    name = "suspend"
    about = ("one node's machine is suspended again and again, for a part of a second up to some: its monotonic clock does not show "
             "that, the one that counts since the start does")
    seconds = (12.0, 20.0)

    @classmethod
    def missing(cls, nodes):
        return super().missing(nodes) or (None if shutil.which("cc") else "needs a C compiler, cc")

    def inject(self):
        self.victim = self.cluster.busiest()
        node = self.cluster.nodes[self.victim]
        self.suspension = Suspension(build(self.cluster.folder), node.home / "suspended")
        self.cluster.kill(self.victim)
        node.environment = self.suspension.environment
        self.cluster.start_node(self.victim)
        # Its leaderships come back to it first.
        self.next = time.monotonic() + self.random.uniform(5.0, 7.0)
        return f"node {self.victim}"

    def tick(self):
        if time.monotonic() < self.next:
            return
        node = self.cluster.nodes[self.victim]
        if node.is_paused:
            self.wake()
            self.next = time.monotonic() + self.random.uniform(0.5, 4.0)
        elif node.is_running:
            self.suspension.suspend(node.process.pid)
            node.is_paused = True
            self.next = time.monotonic() + self.random.uniform(0.5, 4.0)

    def wake(self):
        node = self.cluster.nodes[self.victim]
        if node.is_running and node.is_paused:
            self.suspension.resume(node.process.pid)
        node.is_paused = False

    def mend(self):
        self.wake()
        # What it answers when it wakes counts too.
        time.sleep(1.0)
        self.cluster.kill(self.victim)
        self.cluster.nodes[self.victim].environment = {}
        self.cluster.start_node(self.victim)
