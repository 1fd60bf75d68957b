"""A package outside the tree gets CairnClient by a git URL, builds the pages' examples, and runs them on a cluster."""

import os
import pathlib
import re
import shutil
import subprocess
import sys

import pytest

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "Cluster"))

from conftest import AS_INSTALLED, ROOT, Cluster

PAGES = [ROOT / "README.md", ROOT / "Sources/cairn/Cairn.docc/SwiftClient.md"]
# All of Cairn that a client is made of. The engine, the Raft core and their host are not among them.
CLIENT_MODULES = {
    "CairnBSON",
    "CairnCertificates",
    "CairnClient",
    "CairnDefects",
    "CairnBase",
    "CairnNetwork",
    "CairnProtocol",
    "CairnQuery",
    "CairnScheduling",
    "CairnSecurity",
    "CairnRouter",
    "CairnWire",
}
# A user has none of the tests' settings, such as the one that opens the modules to tests.
ENVIRONMENT = {
    name: value for name, value in os.environ.items() if not name.startswith("CAIRN_")
}


def run(*words, folder):
    done = subprocess.run(
        words,
        cwd=folder,
        env=ENVIRONMENT,
        text=True,
        capture_output=True,
        timeout=1200,
        check=False,
    )
    assert done.returncode == 0, (done.stdout + done.stderr)[-4000:]
    return done.stdout


def publish(repository):
    """Commits the tree as it stands, with changes that are not committed here, to a repository of its own."""
    git = ("git", f"--git-dir={repository}", f"--work-tree={ROOT}")
    author = ("-c", "user.name=test", "-c", "user.email=test@localhost")
    run("git", "init", "--bare", "--initial-branch=main", repository, folder=ROOT)
    run(*git, "add", "Package.swift", "Sources", "Tests", ".gitignore", folder=ROOT)
    run(*git, *author, "commit", "--no-gpg-sign", "-m", "the tree", folder=ROOT)


def example(page, cluster):
    """The page's program for CairnClient, with the addresses of the test's cluster."""
    (code,) = re.findall(
        r"^```swift\n(import CairnClient\n.*?)^```$",
        page.read_text(),
        re.MULTILINE | re.DOTALL,
    )
    return re.sub(r"mongodb://[^\"]+", cluster.uri, code)


@pytest.fixture(scope="module")
def programs(tmp_path_factory):
    """The folder with the built examples; their cluster is up."""
    folder, cluster = tmp_path_factory.mktemp("stones"), Cluster(3, AS_INSTALLED)
    try:
        publish(folder / "cairn.git")
        shutil.copy(HERE / "Package.swift", folder)
        for page in PAGES:
            (folder / "Sources" / page.stem).mkdir(parents=True)
            main = folder / "Sources" / page.stem / "main.swift"
            main.write_text(example(page, cluster))
        run("swift", "build", "--disable-index-store", folder=folder)
        cluster.up()
        yield folder / ".build/debug"
    finally:
        cluster.remove()
        shutil.rmtree(folder, ignore_errors=True)


def test_the_example_of_the_readme_runs(programs):
    assert run(programs / "README", folder=programs) == "slate 14\n"


def test_the_example_of_the_manual_runs(programs):
    assert 'kind: "granite"' in run(programs / "SwiftClient", folder=programs)


def test_a_client_builds_and_links_no_engine_and_no_raft_host(programs):
    built = {module.stem for module in programs.glob("Modules/Cairn*.swiftmodule")}
    objects = (programs / "README.product/Objects.LinkFileList").read_text()
    linked = set(re.findall(r"/(Cairn\w+)\.build/", objects))
    assert built == linked == CLIENT_MODULES
