"""The test suites that others wrote for MongoDB, as they come with the sources of their packages, run against a cluster.

What may fail stands in `suites_expected.txt` with its reason. Everything else has to pass, and what stands there as a test has to fail: a
line that is no longer true goes."""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import tarfile
import xml.etree.ElementTree

import pytest
from closed import running
from conftest import AS_INSTALLED, Cluster
from pymongo import MongoClient
from timing import in_time

EXPECTED = pathlib.Path(__file__).with_name("suites_expected.txt")
PYTHON = os.environ.get("CAIRN_SUITES_PYTHON", sys.executable)

PYMONGO = [
    "bulk", "client_bulk_write", "collation", "collection", "collection_management", "command_monitoring", "comment", "crud_unified", "cursor",
    "custom_types", "database", "examples", "grid_file", "gridfs", "gridfs_bucket", "raw_bson", "read_concern", "read_preferences",
    "retryable_writes", "retryable_writes_unified", "run_command", "session", "sessions_unified", "streaming_protocol", "versioned_api_integration",
]
PYMONGO += ["causal_consistency", "transactions", "transactions_unified", "change_stream"]
# These run against a cluster that requires users and TLS.
PYMONGO_CLOSED = [
    "auth", "auth_spec", "credential_disclosure", "database", "saslprep", "session", "sessions_unified", "ssl",
]
# These run against nodes that answer as a replica set.
PYMONGO_SET = ["collection", "cursor", "read_preferences", "retryable_writes_unified", "session", "streaming_protocol"]
PYMONGO_SET += ["causal_consistency", "transactions"]
# Compares what it makes of each command itself with what the server says.
MONGOMOCK = ["_mongomock", "_bulk_operations", "_gridfs"]


class Suite:
    """The tests of one package, unpacked."""

    def __init__(self, folder, package, own, python=PYTHON):
        self.python = python
        subprocess.run(
            [python, "-m", "pip", "download", "-q", "--disable-pip-version-check", "--no-deps", "--no-binary", ":all:", "--no-build-isolation", package],
            cwd=folder, check=True, timeout=300)
        (archive,) = folder.glob("*.tar.gz")
        with tarfile.open(archive) as file:
            file.extractall(folder, filter="data")
        archive.unlink()
        (self.folder,) = folder.iterdir()
        # The package itself is installed, with its compiled parts.
        for name in own:
            shutil.rmtree(self.folder / name)

    def run(self, file, environment, within=(), seconds=900):
        """Runs one file of tests, as the arguments of the command `within`.

        Returns: test -> the message that it failed with, or None. Those that were skipped are left out."""
        report = self.folder / "report.xml"
        report.unlink(missing_ok=True)
        # What the suite's files share is compiled once.
        environment = {"PYTHONDONTWRITEBYTECODE": "", **environment}
        done = subprocess.run(
            [*within, self.python, "-m", "pytest", "-q", "--maxfail=0",
             # A client that one test leaves open would fail the test in which the garbage collector finds it.
             "-W", "ignore:Unclosed MongoClient:ResourceWarning",
             "-p", "no:cacheprovider", "--timeout", "120", "--tb=short", f"--junitxml={report}", file],
            cwd=self.folder, env={**os.environ, **environment}, text=True, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, timeout=seconds)
        assert report.exists(), done.stdout[-4000:]
        results = {}
        cases = list(xml.etree.ElementTree.parse(report).iter("testcase"))
        for case in cases:
            if case.find("skipped") is not None:
                continue
            failure = next((part for part in case if part.tag in ("failure", "error")), None)
            name = f"{case.get('classname', '').split('.')[-1]}.{case.get('name')}"
            # Files in different folders may have tests of one name, of which one that passes must hide no other.
            results[name] = results.get(name) if failure is None else f"{failure.get('message')}\n{failure.text}"
        assert cases, done.stdout[-4000:]
        return results


def expectations():
    """(kind, pattern) of each line. The file's head explains the kinds."""
    for line in EXPECTED.read_text().splitlines():
        if line and not line.startswith("#"):
            kind, pattern = line.split(None, 1)
            yield kind, pattern


@pytest.fixture(scope="module")
def pymongo_suite(tmp_path_factory):
    return Suite(tmp_path_factory.mktemp("pymongo"), "pymongo==4.20.3", ["pymongo", "bson", "gridfs"])


@pytest.fixture(scope="module")
def mongomock_suite(tmp_path_factory):
    return Suite(tmp_path_factory.mktemp("mongomock"), "mongomock==4.3.0", ["mongomock"])


def check(results):
    """Holds what failed against what may."""
    failed = {name: message for name, message in results.items() if message is not None}
    errors = [re.compile(pattern) for kind, pattern in expectations() if kind == "error"]
    known = {pattern: kind for kind, pattern in expectations() if kind in ("test", "maybe")}
    new = {
        name: message for name, message in failed.items()
        if name not in known and not any(error.search(message) for error in errors)
    }
    timed = re.compile("|".join(pattern for kind, pattern in expectations() if kind == "timed"))
    wrong = [name for name, message in new.items() if not timed.search(f"{name}: {message}".splitlines()[0])]
    told = "\n\n".join(f"{name}: {message[-1500:]}" for name, message in new.items())
    assert not wrong, told
    in_time(not new, told)
    passing = [name for name, kind in known.items() if kind == "test" and name in results and name not in failed]
    assert not passing, f"these pass now, so their lines in {EXPECTED.name} can go: {passing}"
    print(f"{len(results) - len(failed)} of {len(results)} pass")


@pytest.fixture
def empty_server(installed_cluster):
    """Nobody else's: the suites drop databases and have commands fail. What a file leaves behind must not be in the way of the next."""
    server = installed_cluster
    with MongoClient(server.addresses[0].split(":")[0], server.base) as client:
        for name in client.list_database_names():
            if name not in ("admin", "config", "local"):
                client.drop_database(name)
    return server


@pytest.mark.parametrize("file", PYMONGO)
@pytest.mark.largest_documents
def test_pymongo(file, pymongo_suite, empty_server):
    check(pymongo_suite.run(f"test/test_{file}.py", {"DB_IP": "127.0.0.1", "DB_PORT": str(empty_server.base)}))


@pytest.fixture(scope="module")
def closed_server(pymongo_suite):
    """With the certificates that come with the suite. It makes its first user itself."""
    files = pymongo_suite.folder / "test/certificates"
    settings = {"USERS": "require", "TLS": "require", "CERTIFICATE": files / "server.pem", "AUTHORITY": files / "ca.pem"}
    settings = {f"CAIRN_SECURITY_{name}": str(value) for name, value in settings.items()}
    with running(Cluster(environment={**AS_INSTALLED, **settings})) as cluster:
        yield cluster


@pytest.mark.parametrize("file", PYMONGO_CLOSED)
def test_pymongo_with_users_and_tls(file, pymongo_suite, closed_server):
    environment = {"DB_IP": "localhost", "DB_PORT": str(closed_server.base), "PYTEST_ADDOPTS": "-m 'default or auth'"}
    check(pymongo_suite.run(f"test/test_{file}.py", environment))


@pytest.fixture(scope="module")
def replica_set():
    with running(Cluster(environment={**AS_INSTALLED, "CAIRN_CLUSTER_REPLICA_SET": "rs0"})) as cluster:
        cluster.settle()
        yield cluster


@pytest.mark.parametrize("file", PYMONGO_SET)
@pytest.mark.largest_documents
def test_pymongo_with_a_replica_set(file, pymongo_suite, replica_set):
    check(pymongo_suite.run(f"test/test_{file}.py", {"DB_IP": "127.0.0.1", "DB_PORT": str(replica_set.base)}))


@pytest.mark.parametrize("file", MONGOMOCK)
def test_mongomock(file, mongomock_suite, empty_server):
    check(mongomock_suite.run(f"tests/test_{file}.py", {"TEST_MONGO_HOST": f"mongodb://127.0.0.1:{empty_server.base}"}))
