"""A minimal Debian in a folder, and machines that run from it in namespaces of their own. It takes root."""

import contextlib
import os
import platform
import shlex
import signal
import subprocess

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def bootstrap(folder, *packages):
    """Installs from the sources of this machine that are Debian's own."""
    release = platform.freedesktop_os_release()["VERSION_CODENAME"]
    query = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Origin: Debian", f"Codename: {release}"]
    listed = subprocess.check_output(query, text=True)
    words = ["mmdebstrap", "--quiet", "--variant=apt", f"--include={','.join(packages)}", release]
    subprocess.run([*words, folder, listed.split()[0]], check=True, timeout=1200)


class Network:
    """A bridge in a namespace of its own, so that nothing on it reaches or is reached from anywhere else."""

    def __init__(self, root, folder):
        self.root, self.folder = root, folder
        self.name = f"cairn-{os.getpid()}"
        self.machines = []
        self.hosts = folder / "hosts"
        self.hosts.write_text("127.0.0.1 localhost\n")
        ip("netns", "add", self.name)
        ip("-n", self.name, "link", "add", "name", "switch", "up", "type", "bridge")

    def add(self, host, volumes=()):
        """A machine. `volumes` are pairs of a folder's name and where the machine has that folder."""
        number = len(self.machines) + 1
        machine = Machine(self, f"{self.name}-{number}", host, volumes)
        self.machines.append(machine)
        ip("netns", "add", machine.namespace)
        pair = ["type", "veth", "peer", "name", "eth0", "netns", machine.namespace]
        ip("-n", self.name, "link", "add", f"port{number}", "up", "master", "switch", *pair)
        ip("-n", machine.namespace, "address", "add", f"10.0.0.{number}/24", "dev", "eth0")
        for device in ("lo", "eth0"):
            ip("-n", machine.namespace, "link", "set", device, "up")
        with self.hosts.open("a") as hosts:
            hosts.write(f"10.0.0.{number} {host}\n")
        return machine

    def close(self):
        for machine in self.machines:
            for process in machine.processes:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                process.wait()
            print(machine.log.read_text()[-3000:])
            ip("netns", "del", machine.namespace)
        ip("netns", "del", self.name)


class Machine:
    """It has a copy of the clean root, a host name, and an address on the network."""

    def __init__(self, network, namespace, host, volumes):
        self.namespace, self.host, self.processes = namespace, host, []
        self.home = network.folder / namespace
        self.files, self.log = self.home / "root", self.home / "log"
        self.home.mkdir()
        self.log.touch()
        subprocess.run(["cp", "--archive", network.root, self.files], check=True)
        self.mounts = [("/dev", "/dev"), (network.hosts, "/etc/hosts")]
        (self.files / "etc/hosts").touch()
        for name, place in volumes:
            (network.folder / name).mkdir(exist_ok=True)
            self.path(place).mkdir(parents=True, exist_ok=True)
            self.mounts.append((network.folder / name, place))

    def path(self, name):
        return self.files / name.lstrip("/")

    def write(self, name, text):
        self.path(name).parent.mkdir(parents=True, exist_ok=True)
        self.path(name).write_text(text)

    def run(self, script, status=0, **environment):
        done = subprocess.run(
            self._words(["bash", "-ec", script], environment),
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=180,
            check=False,
        )  # fmt: skip
        assert status is None or done.returncode == status, done.stdout
        return done

    def start(self, *words, **environment):
        with self.log.open("a") as log:
            process = subprocess.Popen(
                self._words(words, environment),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self.processes.append(process)
        return process

    def _words(self, words, environment):
        steps = [["hostname", self.host], ["mount", "-t", "proc", "proc", self.path("/proc")]]
        steps += [["mount", "--rbind", source, self.path(place)] for source, place in self.mounts]
        script = "".join(f"{shlex.join(map(str, step))} && " for step in steps) + 'exec "$@"'
        variables = [f"{name}={value}" for name, value in {"PATH": PATH, "HOME": "/root", **environment}.items()]
        inside = ["chroot", self.files, "env", "-i", *variables, *words]
        return ["ip", "netns", "exec", self.namespace, "unshare", "--mount", "--uts", "sh", "-c", script, "sh", *inside]


def ip(*words):
    subprocess.run(["ip", *words], check=True)
