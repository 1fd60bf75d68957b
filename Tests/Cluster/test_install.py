"""What scripts/package makes, installed in a clean Debian: one node, three machines, and the container's entry point.

Neither systemd nor a container engine runs here. The tests read the unit and the compose file, and do what they say.
"""

import configparser
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import tarfile
import time

import pytest
import yaml
from clean_root import Network, bootstrap
from conftest import ROOT
from test_readme import blocks_of
from timing import in_time

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can make a clean root and namespaces")

CONTAINER = ROOT / "cluster-configs/container"
INSTALL = "dpkg --install /tmp/cairn.deb"
PASSWORD = "gr@nite/ü %41"


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    made = subprocess.check_output([ROOT / "scripts/package", tmp_path_factory.mktemp("packages")], text=True)
    return [pathlib.Path(path) for path in made.splitlines()]


@pytest.fixture(scope="module")
def clean_root(packages, tmp_path_factory):
    """It has what the package says that it needs, and the package as a file."""
    root = tmp_path_factory.mktemp("debian") / "root"
    needs = subprocess.check_output(["dpkg-deb", "--field", packages[0], "Depends"], text=True)
    bootstrap(root, *(need.split()[0] for need in needs.split(",")))
    shutil.copy(packages[0], root / "tmp/cairn.deb")
    yield root
    shutil.rmtree(root)


@pytest.fixture
def network(clean_root, tmp_path):
    network = Network(clean_root, tmp_path)
    yield network
    network.close()
    shutil.rmtree(tmp_path)


def start_unit(machine):
    unit = configparser.ConfigParser()
    unit.read(machine.path("/lib/systemd/system/cairn.service"))
    service = unit["Service"]
    variables = machine.path(service["EnvironmentFile"].removeprefix("-"))
    environment = dict(line.split("=") for line in variables.read_text().split()) if variables.exists() else {}
    user = ["setpriv", "--reuid", service["User"], "--regid", service["Group"], "--init-groups", "--no-new-privs"]
    return machine.start(*user, *shlex.split(service["ExecStart"]), **environment)


def stop(process):
    process.terminate()
    assert process.wait(timeout=30) == 0


def test_the_files_are_small_and_lintian_finds_no_error(packages, tmp_path):
    deb, archive, symbols = packages
    subprocess.run(["lintian", "--fail-on", "error", deb], check=True)
    with tarfile.open(archive) as files:
        files.extractall(tmp_path, filter="tar")
    (binary,) = tmp_path.glob("*/usr/bin/cairn")
    print(f"the executable has {binary.stat().st_size / 1e6:.0f} MB, the package {deb.stat().st_size / 1e6:.0f} MB")
    assert binary.stat().st_size < 100e6
    assert "level" in subprocess.check_output([binary, "--version"], text=True)
    build = re.search(r"Build ID: (..)(\w+)", subprocess.check_output(["readelf", "--notes", binary], text=True))
    with tarfile.open(symbols) as files:
        assert files.getnames() == [f"usr/lib/debug/.build-id/{build[1]}/{build[2]}.debug"]
    assert list(tmp_path.glob("*/usr/share/man/man1/cairn.import.1.gz"))
    # The unit is sound if all that systemd misses is the executable.
    (unit,) = tmp_path.glob("*/lib/systemd/system/cairn.service")
    unit.write_text(unit.read_text().replace("/usr/bin/cairn", str(binary)))
    verified = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", unit], capture_output=True, text=True, check=True
    )
    assert "cairn" not in verified.stdout + verified.stderr


def test_data_outlasts_a_second_installation_and_a_purge(network):
    machine = network.add("alone")
    began = time.monotonic()
    machine.run(INSTALL)
    node = start_unit(machine)
    machine.run("""cairn status --wait 60 && echo '{"_id": "granite"}' | cairn import - --to hill.stones""")
    print(f"from the package to the first write: {time.monotonic() - began:.1f} s")
    zoned = '{"$dateToString": {"date": {"$toDate": 0.0}, "timezone": "Asia/Tokyo", "format": "%H"}}'
    assert '"hour":"09"' in machine.run(f"""cairn find hill.stones --projection '{{"hour": {zoned}}}'""").stdout
    assert "cairn" in machine.run("source /usr/share/bash-completion/completions/cairn && complete -p cairn").stdout
    machine.run("echo '# mine' >> /etc/cairn/cairn.yaml")
    for steps in (f"{INSTALL} && grep -q '# mine' /etc/cairn/cairn.yaml", f"dpkg --purge cairn && {INSTALL}"):
        stop(node)
        machine.run(steps)
        node = start_unit(machine)
        assert '{"_id":"granite"}' in machine.run("cairn status --wait 60 && cairn find hill.stones").stdout
    assert machine.run("stat -c '%U %a' /var/lib/cairn").stdout == "cairn 700\n"


def test_three_machines_are_set_up_as_deploying_says_and_outlast_one(network):
    blocks = [block.code for block in blocks_of("Deploying") if block.mark == "not run: test_install.py runs it"]
    make_certificates, configure, first_user = blocks
    desk = network.add("desk")
    desk.run(f"{INSTALL}\ncd /root\n{make_certificates}")
    machines = [network.add(f"db{number}.example.net") for number in (1, 2, 3)]
    nodes = []
    for number, machine in enumerate(machines, 1):
        for name in ("ca.pem", f"node-{machine.host}.pem"):
            shutil.copy(desk.path(f"/root/certs/{name}"), machine.path("/root"))
        steps = configure.replace("db1", f"db{number}").replace("ID=1", f"ID={number}")
        machine.run(f"{INSTALL}\ncd /root\nsystemctl() {{ :; }}\n{steps}")
        nodes.append(start_unit(machine))
    for machine in (desk, machines[0]):
        machine.write("/root/password", PASSWORD)
    machines[0].run(f"cd /root\n{first_user}")
    address = (
        "'mongodb://ada@db1.example.net,db2.example.net/?tlsCAFile=/root/certs/ca.pem&passwordFile=/root/password'"
    )
    desk.run(f"""echo '{{"_id": 1}}' | cairn import - --to hill.stones {address}""")
    nodes[0].kill()
    desk.run(f"""echo '{{"_id": 2}}' | cairn import - --to hill.stones {address}""")
    assert desk.run(f"cairn find hill.stones {address}").stdout == '{"_id":1}\n{"_id":2}\n'
    stranger = "'mongodb://db2.example.net/?tlsCAFile=/root/certs/ca.pem'"
    assert "requires a user" in desk.run(f"cairn find hill.stones {stranger}", status=1).stdout


def container(network, host, volumes):
    """What the Containerfile makes of the clean root."""
    machine = network.add(host, [volume.split(":")[:2] for volume in volumes])
    machine.run(INSTALL)
    shutil.copy(CONTAINER / "entrypoint", machine.path("/usr/local/bin"))
    return machine


def wait_until_healthy(machine, process):
    deadline = time.monotonic() + 90
    while machine.run("entrypoint ready", status=None).returncode != 0:
        assert process.poll() is None
        in_time(time.monotonic() < deadline, f"{machine.host} is not healthy")
        time.sleep(0.2)


def test_a_container_is_closed_and_is_set_up_once(network):
    machine = container(network, "0f3a91", ["data:/data/db"])
    assert "needs MONGO_INITDB_ROOT_USERNAME" in machine.run("entrypoint serve", status=1).stdout
    assert "is for mongod" in machine.run("entrypoint mongod --auth", status=1).stdout
    machine.write("/run/secrets/password", PASSWORD + "\n")
    machine.path("/run/secrets/password").chmod(0o400)
    environment = {
        "MONGO_INITDB_ROOT_USERNAME": "a@b", "MONGO_INITDB_ROOT_PASSWORD_FILE": "/run/secrets/password",
        "MONGO_INITDB_DATABASE": "hill", "CAIRN_HOSTS": "mongo,10.0.0.1",
    }  # fmt: skip
    machine.write("/docker-entrypoint-initdb.d/seed.js", "db.stones.insertOne({})")
    assert "runs no JavaScript" in machine.run("entrypoint serve", status=1, **environment).stdout
    machine.path("/docker-entrypoint-initdb.d/seed.js").unlink()
    machine.write("/docker-entrypoint-initdb.d/stones.csv", "_id\ngranite\n")
    machine.write("/docker-entrypoint-initdb.d/then.sh", 'echo {} | cairn import - --to hill.stones "$CAIRN_URI"')
    client = container(network, "client", ["data:/server"])
    client.write("/password", PASSWORD)
    address = "'mongodb://a%40b@10.0.0.1/?tlsCAFile=/server/certs/ca.pem&passwordFile=/password'"
    for start in (1, 2):
        node = machine.start("entrypoint", "serve", **environment)
        wait_until_healthy(machine, node)
        # The node's own address is 127.0.0.1, which is of no use on another machine.
        client.run(f"""echo '{{"_id": {start}}}' | cairn import - --to hill.stones {address}""")
        assert len(client.run(f"cairn find hill.stones {address}").stdout.splitlines()) == 2 + start
        client.run("cairn find hill.stones 10.0.0.1", status=1)
        assert machine.run("stat -c %U /data/db/cairn/NODE_ID").stdout == "cairn\n"
        stop(node)
    assert list(machine.path("/tmp").glob("tmp.*")) == []


def test_a_container_takes_passwords_without_tls_only_when_it_is_told_to(network):
    machine = container(network, "mongo", [])
    machine.write("/password", PASSWORD)
    environment = {"MONGO_INITDB_ROOT_USERNAME": "root", "MONGO_INITDB_ROOT_PASSWORD": PASSWORD}
    environment["CAIRN_SECURITY_TLS"] = "off"
    assert "CAIRN_SECURITY_OPEN" in machine.run("entrypoint serve", status=1, **environment).stdout
    wait_until_healthy(machine, machine.start("entrypoint", "serve", **environment, CAIRN_SECURITY_OPEN="true"))
    machine.run("cairn run admin listDatabases 'mongodb://root@mongo/?passwordFile=/password'")
    assert "requires a user" in machine.run("cairn run admin listDatabases mongo", status=1).stdout


def test_the_compose_file_makes_a_closed_cluster_of_three(network):
    services = yaml.safe_load((CONTAINER / "compose.yaml").read_text())["services"]
    issuer = services.pop("certificates")
    container(network, "issuer", issuer["volumes"]).run(shlex.join(["entrypoint", *issuer["command"]]))
    given = {"MONGO_INITDB_ROOT_USERNAME": "root", "MONGO_INITDB_ROOT_PASSWORD": PASSWORD}
    nodes = {}
    # A name resolves only once its container is there.
    for service in services.values():
        machine = container(network, service["hostname"], service["volumes"])
        environment = {name: given.get(name, value) for name, value in service["environment"].items()}
        nodes[machine] = machine.start("entrypoint", "serve", **environment)
    for machine, process in nodes.items():
        wait_until_healthy(machine, process)
    client = container(network, "client", ["ca:/ca"])
    client.write("/password", PASSWORD)
    address = "'mongodb://root@cairn-1,cairn-2,cairn-3/?tlsCAFile=/ca/ca.pem&passwordFile=/password'"
    client.run(f"cairn status --wait 60 {address}")
    stop(next(iter(nodes.values())))
    client.run(f"""echo '{{"_id": 1}}' | cairn import - --to hill.stones {address}""")
    assert [path.name for path in network.folder.glob("*/**/ca.key") if "authority" not in path.parts] == []
