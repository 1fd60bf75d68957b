"""The test suites of object mappers and of motor, for `scripts/test suites`; what may fail: `suites_expected.txt`.

They want a server on port 27017 and try addresses that are not ours, so each runs with a cluster of its own in a
network namespace that has nothing but loopback. `mapper_fixtures` has what a suite needs and its archive lacks."""

import os
import pathlib
import shutil
import subprocess
import sys

import pytest
from conftest import ROOT
from test_suites import Suite, check

# Package -> its tests, and what they need beside it.
SUITES = {
    "beanie==2.0.0": ("tests", [
        "pymongo==4.13.2", "pytest-asyncio<1", "pytest-cov", "pydantic[email]<2.12", "pydantic-settings",
        "pydantic-extra-types", "fastapi", "httpx", "asgi-lifespan", "flit-core<4"]),
    "mongoengine==0.29.3": ("tests", ["pymongo==4.13.2", "blinker", "pillow"]),
    "umongo==4.0.0": ("tests", ["pymongo==4.13.2", "motor", "mongomock", "flit-core<4"]),
    "pymodm==0.4.3": ("test", ["pillow"]),
    # Later releases of aiohttp round a file's time up, which two of the tests do not expect.
    "motor==3.7.1": ("test/asyncio_tests", [
        "pymongo==4.13.2", "aiohttp<3.12", "tornado", "mockupdb", "hatch-requirements-txt"]),
}
FIXTURES = pathlib.Path(__file__).with_name("mapper_fixtures")
WITH_CLUSTER = 'ip link set lo up; trap \'"$0" wipe\' EXIT; trap exit INT TERM; CAIRN_TEST_COMMANDS=1 "$0" up && "$@"'


@pytest.mark.parametrize("package", SUITES)
def test_suite_of(package, tmp_path):
    tests, needs = SUITES[package]
    python = tmp_path / "venv/bin/python"
    subprocess.run([sys.executable, "-m", "venv", tmp_path / "venv"], check=True)
    subprocess.run(
        [python, "-m", "pip", "install", "-q", package, "pytest<9", "pytest-timeout", "wheel", *needs], check=True)
    (tmp_path / "source").mkdir()
    suite = Suite(tmp_path / "source", package, own=[], python=python)
    fixtures = FIXTURES / package.split("==")[0]
    if fixtures.exists():
        shutil.copytree(fixtures, suite.folder, dirs_exist_ok=True)
    alone = ["unshare", "--net", *(["--map-root-user"] if os.geteuid() else [])]
    check(suite.run(
        tests, {"CAIRN_DIR": str(tmp_path / "cluster"), "CAIRN_BASE_PORT": "27017"},
        within=[*alone, "sh", "-c", WITH_CLUSTER, ROOT / "scripts/cluster"], seconds=3600))
