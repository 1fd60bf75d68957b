"""TLS for clients, between nodes and for the page: who gets in, who does not, and certificates that change."""

import contextlib
import os
import pathlib
import re
import selectors
import shutil
import socket
import ssl
import struct
import subprocess
import sys
import threading
import time
import urllib.request

import bson
import pytest
from closed import PASSWORD, code, running
from conftest import ROOT, Cluster, free_base_port
from pymongo import MongoClient
from pymongo.errors import PyMongoError
from timing import in_time

CAIRN = os.environ.get("CAIRN_BINARY", str(ROOT / ".build/release/cairn"))
FAKETIME = ["faketime", "-f"]
# On a slow machine twice as many take the 10 s after which a node ends a handshake.
HERD = 400


def cairn(*words, before=(), check=True, **environment):
    done = subprocess.run(
        [*before, CAIRN, *map(str, words)],
        env={**os.environ, **environment},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0 or not check, done.stdout
    return done.stdout


class Certificates:
    """An authority with a node's certificate and that of the user ada."""

    def __init__(self, folder):
        self.folder, self.authority = folder, str(folder / "ca.pem")
        if not folder.exists():
            cairn("cert", "ca", "--dir", folder)
        self.node, self.ada = self.make("node", "127.0.0.1"), self.make("client", "ada")
        self.revoked = folder / "revoked.pem"
        self.revoked.touch()

    def make(self, kind, name, *words, **options):
        cairn("cert", kind, name, "--dir", self.folder, *words, **options)
        return str(self.folder / f"{kind}-{name}.pem")

    def settings(self, mode="require", **others):
        named = {"TLS": mode, "AUTHORITY": self.authority, "CERTIFICATE": self.node}
        named |= {"REVOKED": self.revoked, **others}
        return {f"CAIRN_SECURITY_{name}": str(value) for name, value in named.items()}

    def context(self, own=None):
        context = ssl.create_default_context(cafile=self.authority)
        if own:
            context.load_cert_chain(own)
        return context


@pytest.fixture
def certificates(tmp_path):
    return Certificates(tmp_path / "certs")


@pytest.fixture(scope="module")
def secure():
    """As `scripts/cluster up --secure` leaves it."""
    cluster = Cluster()
    try:
        cluster.address = re.search(
            r"Cairn is up: (\S+)", cluster.run("up", "--secure")
        )[1]
        cluster.certificates = Certificates(pathlib.Path(cluster.directory, "certs"))
        yield cluster
    finally:
        cluster.remove()


def connect(port, context=None):
    plain = socket.create_connection(("127.0.0.1", port), timeout=10)
    return context.wrap_socket(plain, server_hostname="127.0.0.1") if context else plain


def is_answered(port, context, message):
    try:
        with connect(port, context) as connection:
            connection.sendall(message)
            return connection.recv(4096) != b""
    except (ssl.SSLError, ConnectionError):
        return False


BODY = bson.encode({"hello": 1, "$db": "admin"})
HELLO = struct.pack("<iiiiIB", 21 + len(BODY), 1, 0, 2013, 0, 0) + BODY
# A Raft frame where a hello belongs: a node that listens to the caller answers with a refusal.
PEER_FRAME = struct.pack("<IIB", 1, 0, 2)


def within(seconds, check):
    deadline = time.monotonic() + seconds
    while not check():
        in_time(time.monotonic() < deadline, "the deadline has passed")
        time.sleep(0.1)


class Newcomer:
    """A connection whose handshake goes on only when it is told to."""

    def __init__(self, port, context):
        self.socket = connect(port)
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(
            self.incoming, self.outgoing, server_hostname="127.0.0.1"
        )
        with contextlib.suppress(ssl.SSLWantReadError):
            self.tls.do_handshake()

    def send(self):
        self.socket.sendall(self.outgoing.read())

    def complete(self, step):
        while True:
            try:
                return step()
            except ssl.SSLWantReadError:
                received = self.socket.recv(65536)
                in_time(received, "the node has ended a handshake")
                self.incoming.write(received)


def test_F08_a_herd_of_handshakes_keeps_nobody_waiting(secure):
    context = secure.certificates.context(secure.certificates.ada)
    with contextlib.ExitStack() as stack, selectors.DefaultSelector() as answered:
        bystander = stack.enter_context(connect(secure.base, context))
        herd = [Newcomer(secure.base, context) for _ in range(HERD)]
        for newcomer in herd:
            stack.enter_context(newcomer.socket)
            answered.register(newcomer.socket, selectors.EVENT_READ)
        # Connections are taken in order, so all of the herd's are by now.
        assert is_answered(secure.base, context, HELLO)
        for newcomer in herd:
            newcomer.send()
        bystander.sendall(HELLO)
        assert bystander.recv(4096)
        in_time(len(answered.select(0)) < HERD, "the bystander came behind the herd")
        for newcomer in herd:
            newcomer.complete(newcomer.tls.do_handshake)
            newcomer.tls.write(HELLO)
        for newcomer in herd:
            newcomer.send()
        assert all(b"isWritablePrimary" in one.complete(one.tls.read) for one in herd)


def test_F08_a_herd_that_leaves_in_its_handshakes_holds_no_loop(secure):
    context = secure.certificates.context(secure.certificates.ada)
    with contextlib.ExitStack() as stack:
        stack.callback(secure.run, "resume", 1)
        herd = [Newcomer(secure.base, context) for _ in range(HERD * 3 // 2)]
        for newcomer in herd:
            stack.enter_context(newcomer.socket)
            newcomer.send()
        for newcomer in herd:
            newcomer.complete(newcomer.tls.do_handshake)
        # So the node finds all last words and all ends at once.
        secure.run("pause", 1)
        for newcomer in herd:
            newcomer.send()
    assert is_answered(secure.base, context, HELLO)


@pytest.mark.parametrize("says_so", [True, False])
def test_a_client_that_ends_its_half_of_the_connection_is_let_go(secure, says_so):
    with connect(secure.base, secure.certificates.context()) as connection:
        connection.sendall(HELLO)
        assert connection.recv(4096)
        if says_so:
            # It sends TLS's own last word, waits for the node's, and keeps the socket open.
            connection.unwrap()
        else:
            connection.shutdown(socket.SHUT_WR)
        while connection.recv(4096):
            pass
    assert is_answered(secure.base, secure.certificates.context(), HELLO)


def test_the_connection_string_of_a_secure_cluster_works_and_outlives_a_node(secure):
    with MongoClient(secure.address) as client:
        stones, long = client.hill.stones, os.urandom(3 << 20)
        stones.insert_many({"_id": number, "a": long} for number in range(3))
        secure.run("kill", 2)
        stones.insert_one({"_id": 3, "a": long})
        secure.run("start", 2)
        assert [stone["a"] == long for stone in stones.find()] == [True] * 4
    assert secure.address in secure.run("up")
    assert "errors" in cairn(
        "bench",
        "read",
        "--seconds",
        0.2,
        "--connections",
        2,
        "--address",
        secure.address,
    )


def test_a_certificate_logs_in_as_the_user_of_its_subject(secure):
    own, subject = secure.certificates.ada, "CN=ada,OU=users,O=Cairn"
    assert subject in cairn("cert", "show", own)
    options = f"tlsCAFile={secure.certificates.authority}&authMechanism=MONGODB-X509"
    address = f"mongodb://{secure.addresses[1]}/?{options}&tlsCertificateKeyFile={own}"
    with MongoClient(address) as client:
        assert code(client.hill.stones.find_one) == 18
    roles = ("--role", "read@hill", "--role", "clusterMonitor@admin")
    cairn("user", "add", subject, "--database", "$external", *roles, secure.address)
    with MongoClient(address) as client:
        assert code(client.hill.stones.find_one) == 0
        assert code(lambda: client.hill.stones.insert_one({})) == 13
    with MongoClient(address, username="CN=bob,OU=users,O=Cairn") as client:
        assert code(client.hill.stones.find_one) == 18
    assert "cluster level" in cairn("status", "--wait", 30, address)


def test_E15_the_client_port_takes_tls_from_1_2_on_and_no_bad_certificate(
    secure, certificates
):
    ours, port = secure.certificates, secure.base
    newest, twelve, eleven = ours.context(), ours.context(), ours.context()
    twelve.maximum_version = ssl.TLSVersion.TLSv1_2
    with pytest.warns(DeprecationWarning):
        eleven.minimum_version = eleven.maximum_version = ssl.TLSVersion.TLSv1_1
    eleven.set_ciphers("ALL:@SECLEVEL=0")
    expired = ours.make("client", "old", "--days", 1, before=[*FAKETIME, "-3d"])
    assert is_answered(port, newest, HELLO) and is_answered(port, twelve, HELLO)
    for context in (
        None,
        eleven,
        ours.context(expired),
        ours.context(certificates.ada),
    ):
        assert not is_answered(port, context, HELLO)
    assert "a connection was refused" in secure.run("logs", 1)


def test_E14_the_peer_port_listens_to_nodes_alone(secure, certificates):
    ours, port = secure.certificates, secure.base + 100
    assert is_answered(
        port, ours.context(ours.make("node", "other.example")), PEER_FRAME
    )
    for own in (None, ours.make("client", "eve"), certificates.node):
        assert not is_answered(port, ours.context(own), PEER_FRAME)
    assert not is_answered(port, None, PEER_FRAME)


def test_E15_the_swift_client_believes_no_other_authority_and_no_other_name(
    secure, certificates
):
    wrong = secure.address.replace(
        secure.certificates.authority, certificates.authority
    )
    assert "certificate verify failed" in cairn("status", wrong, check=False)
    assert "add ?tlsCAFile" in cairn("user", "list", secure.addresses[0], check=False)
    settings = certificates.settings(
        CERTIFICATE=certificates.make("node", "other.example")
    )
    with running(Cluster(1, settings)) as cluster:
        address = f"{cluster.uri}?tlsCAFile={certificates.authority}"
        assert "for another host" in cairn("status", address, check=False)


@contextlib.contextmanager
def two_machines():
    """Two network namespaces with a wire between them: the commands that run a program in the one and in the other."""
    names = [f"cairn-tls-{os.getpid()}-{side}" for side in (1, 2)]
    inside = [["ip", "netns", "exec", name] for name in names]

    def ip(*words):
        return subprocess.run(["ip", *words], check=False).returncode == 0

    try:
        if (
            os.geteuid() != 0
            or not shutil.which("ip")
            or not all(ip("netns", "add", name) for name in names)
        ):
            pytest.skip("network namespaces need root and iproute2")
        assert ip(
            "link",
            "add",
            "eth0",
            "netns",
            names[0],
            "type",
            "veth",
            "peer",
            "eth0",
            "netns",
            names[1],
        )
        for side, name in enumerate(names, 1):
            assert ip("-n", name, "address", "add", f"10.9.9.{side}/24", "dev", "eth0")
            assert ip("-n", name, "link", "set", "eth0", "up") and ip(
                "-n", name, "link", "set", "lo", "up"
            )
        yield inside
    finally:
        for name in names if shutil.which("ip") else []:
            ip("netns", "del", name)


GET = """
import ssl, sys, urllib.request
context = ssl.create_default_context(cafile=sys.argv[2])
for own in sys.argv[3:]:
    context.load_cert_chain(own)
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
try:
    print(opener.open(sys.argv[1], timeout=10).status)
except OSError as error:
    print(getattr(error, "code", "ended"))
"""


def test_E14_another_machine_gets_no_first_user_and_no_page_without_a_certificate(
    certificates, tmp_path
):
    settings = certificates.settings(
        USERS="require", CERTIFICATE=certificates.make("node", "10.9.9.1")
    )
    settings["CAIRN_CLUSTER_NODES"] = (
        "1 client=10.9.9.1:27017 peer=10.9.9.1:27117 http=10.9.9.1:28017"
    )
    (tmp_path / "password").write_text(PASSWORD)
    with two_machines() as (here, there):

        def get(machine, address, *own):
            words = [
                *machine,
                sys.executable,
                "-c",
                GET,
                address,
                certificates.authority,
                *own,
            ]
            return subprocess.check_output(words, text=True).strip()

        with (tmp_path / "log").open("w") as log:
            node = subprocess.Popen(
                [*here, CAIRN, "serve", "--data", tmp_path / "data"],
                env=os.environ | settings,
                stderr=log,
            )
        try:
            within(60, lambda: get(there, "https://10.9.9.1:28017/readyz") == "200")
            for path in ("/", "/metrics"):
                assert get(there, f"https://10.9.9.1:28017{path}") == "403"
                assert (
                    get(there, f"https://10.9.9.1:28017{path}", certificates.ada)
                    == "200"
                )
                assert get(there, f"http://10.9.9.1:28017{path}") == "ended"
                assert get(here, f"http://10.9.9.1:28017{path}") == "200"
            add = [
                "user",
                "add",
                "ada",
                "--role",
                "root",
                "--password-file",
                tmp_path / "password",
            ]
            add.append(f"mongodb://10.9.9.1/?tlsCAFile={certificates.authority}")
            assert "requires a user" in cairn(*add, before=there, check=False)
            assert cairn(*add, before=here) == "ada@admin is added\n"
            assert "beyond loopback" not in (tmp_path / "log").read_text()
        finally:
            node.kill()
            node.wait()

        settings = {"CAIRN_CLUSTER_NODES": settings["CAIRN_CLUSTER_NODES"]}
        settings["CAIRN_SECURITY_OPEN"] = "true"
        with (tmp_path / "log").open("w") as log:
            node = subprocess.Popen(
                [*here, CAIRN, "serve", "--data", tmp_path / "open"],
                env=os.environ | settings,
                stderr=log,
            )
        try:
            warning = "whoever reaches its client port owns the data"
            assert warning in cairn(
                "status", "--wait", 60, "10.9.9.1:27017", before=there
            )
            assert warning in (tmp_path / "log").read_text().splitlines()[0]
        finally:
            node.kill()
            node.wait()


@pytest.mark.parametrize(
    "change, words",
    [
        ({"AUTHORITY": None}, "security.authority: TLS needs it"),
        ({"CERTIFICATE": "ca.pem"}, "it has no private key"),
        ({"CERTIFICATE": "client-ada.pem"}, "it is a client's certificate"),
        ({"CERTIFICATE": "absent.pem"}, "it cannot be read"),
        ({"PRIVATE_KEY": "ca.key"}, "is not that of the certificate"),
        ({"KEY_FILE": "ca.pem"}, "every user of the machine can read it"),
        ({"TLS": "on"}, "write off, allow, prefer or require"),
    ],
)
def test_E15_a_node_does_not_start_with_tls_that_cannot_work(
    certificates, tmp_path, change, words
):
    settings = certificates.settings()
    for name, value in change.items():
        settings.pop(f"CAIRN_SECURITY_{name}", None)
        if value:
            settings[f"CAIRN_SECURITY_{name}"] = (
                value if name == "TLS" else str(certificates.folder / value)
            )
    data = tmp_path / "data"
    assert words in cairn(
        "serve", "--data", data, "--port", free_base_port(), check=False, **settings
    )
    assert not data.exists()


def serial_number(cluster, certificates):
    with connect(cluster.base, certificates.context()) as connection:
        return connection.getpeercert()["serialNumber"]


def test_E16_certificates_change_without_a_restart(certificates):
    with running(Cluster(1, certificates.settings())) as cluster:
        address = f"{cluster.uri}?tlsCAFile={certificates.authority}"
        first, file = (
            serial_number(cluster, certificates),
            pathlib.Path(certificates.node),
        )
        whole = file.read_text()
        file.write_text(whole[:-100])
        assert "goes on with what it had" in cairn(
            "cert", "reload", address, check=False
        )
        assert serial_number(cluster, certificates) == first
        # As a Windows editor saves it.
        file.write_bytes(b"\xef\xbb\xbf" + whole.replace("\n", "\r\n").encode())
        assert cairn("cert", "reload", address) == "node 1: has read its files\n"

        certificates.make("node", "127.0.0.1", "--days", 20)
        within(20, lambda: serial_number(cluster, certificates) != first)
        assert "ends in 20 days" in cairn("status", address)
        within(20, lambda: "ends in 20 days" in cluster.run("logs", 1))
        with urllib.request.urlopen(
            f"http://127.0.0.1:{cluster.base + 1000}/metrics"
        ) as page:
            ends = re.search(
                r"^cairn_certificate_end_seconds (\d+)",
                page.read().decode(),
                re.MULTILINE,
            )
        assert abs(int(ends[1]) - time.time() - 20 * 86400) < 600


def revocation_list(certificates, revoked):
    """As an authority that is run with OpenSSL makes it."""
    folder = certificates.folder
    (folder / "index").touch()
    (folder / "ca.cnf").write_text(
        f"[ca]\ndefault_ca = own\n[own]\ndatabase = {folder}/index\ndefault_md = sha256\ndefault_crl_days = 9\n"
    )
    authority = [
        "openssl",
        "ca",
        "-config",
        "ca.cnf",
        "-cert",
        "ca.pem",
        "-keyfile",
        "ca.key",
    ]
    subprocess.run(
        [*authority, "-revoke", revoked], cwd=folder, check=True, capture_output=True
    )
    return subprocess.check_output([*authority, "-gencrl"], cwd=folder, text=True)


@pytest.mark.parametrize("form", ["certificate", "list"])
def test_E16_a_revoked_certificate_is_refused_and_its_connections_end(
    certificates, form
):
    ada, bob = (
        certificates.context(own)
        for own in (certificates.ada, certificates.make("client", "bob"))
    )
    with (
        running(Cluster(1, certificates.settings())) as cluster,
        connect(cluster.base, ada) as before,
    ):
        before.sendall(HELLO)
        assert before.recv(4096)
        if form == "list":
            certificates.revoked.write_text(
                revocation_list(certificates, certificates.ada)
            )
        else:
            shutil.copy(certificates.ada, certificates.revoked)
        assert before.recv(4096) == b""
        assert not is_answered(cluster.base, ada, HELLO)
        assert is_answered(cluster.base, bob, HELLO)


def test_E14_nodes_know_each_other_by_a_shared_key(tmp_path):
    key, other = tmp_path / "peers.key", tmp_path / "other.key"
    for file in (key, other):
        file.touch(0o600)
        file.write_text(cairn("key", "generate"))
    with running(Cluster(3, {"CAIRN_SECURITY_KEY_FILE": str(key)})) as cluster:
        stones = cluster.client().hill.stones
        stones.insert_one({"a": os.urandom(3 << 20)})
        unchecked = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        unchecked.check_hostname, unchecked.verify_mode = False, ssl.CERT_NONE
        for context in (None, unchecked):
            assert not is_answered(cluster.base + 100, context, PEER_FRAME)
        cluster.run("stop", 3)
        cluster.environment["CAIRN_SECURITY_KEY_FILE"] = str(other)
        cluster.run("start", 3)
        within(20, lambda: "TLS with a peer has failed" in cluster.run("logs", 3))
        cluster.wait_for_leaders(among=[1, 2])
        assert cluster.node(1).hill.stones.count_documents({}) == 1
        with pytest.raises(PyMongoError):
            cluster.node(3).hill.stones.find_one(max_time_ms=1000)


@pytest.mark.long
def test_an_open_cluster_gets_tls_node_by_node_while_a_client_writes(certificates):
    with running(Cluster(3)) as cluster:
        written, failures, wanted = [], [], {}

        def write():
            while (options := dict(wanted)) != {"is_over": True}:
                with MongoClient(cluster.uri, **options) as client:
                    while wanted == options:
                        try:
                            written.append(
                                client.hill.stones.insert_one({}).inserted_id
                            )
                        except PyMongoError as failure:
                            failures.append(failure)
                        time.sleep(0.01)

        writer = threading.Thread(target=write)
        writer.start()
        try:
            for mode in ("allow", "prefer", "require"):
                cluster.environment |= certificates.settings(mode)
                for node in (1, 2, 3):
                    cluster.run("stop", node)
                    cluster.run("start", node)
                    cluster.run("up")
                wanted["tlsCAFile"] = certificates.authority
        finally:
            wanted = {"is_over": True}
            writer.join()
        assert not failures and not is_answered(cluster.base, None, HELLO)
        stones = cluster.client(tlsCAFile=certificates.authority).hill.stones
        assert stones.count_documents({}) == len(written) > 0


def test_a_router_has_tls_on_both_sides(secure):
    ours, listen = secure.certificates, f"127.0.0.1:{free_base_port()}"
    with MongoClient(secure.address) as owner:
        owner.admin.command("createUser", "router", pwd=PASSWORD, roles=["__system"])
    address = re.sub(r"//.*@", f"//router:{PASSWORD}@", secure.address)
    files = [
        "--certificate",
        ours.folder / "node-127.0.0.1.pem",
        "--authority",
        ours.authority,
    ]
    router = subprocess.Popen(
        [CAIRN, "route", "--listen", listen, "--cluster", address, *files]
    )
    try:
        with MongoClient(re.sub(r"@[^/]*", f"@{listen}", secure.address)) as client:
            assert client.hill.routed.insert_one({}).acknowledged
    finally:
        router.terminate()
        router.wait(30)
