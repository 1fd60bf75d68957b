"""README and the manual say what is: their commands run, their links lead somewhere, their tables match the code.

The `sh` and `python` blocks of a page run in their order, in a folder that looks like a checkout and on ports of its
own. An HTML comment on the line above a block makes an exception: `not run: REASON`, or `needs: PROGRAM...`.
"""

import contextlib
import functools
import io
import os
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import threading
import urllib.request
import warnings
from typing import NamedTuple

import pytest
from conftest import ROOT, free_base_port
from pymongo import MongoClient

CAIRN = str(
    pathlib.Path(
        os.environ.get("CAIRN_BINARY", ROOT / ".build/release/cairn")
    ).absolute()
)
MANUAL = ROOT / "Sources/cairn/Cairn.docc"
PAGES = {
    "README": ROOT / "README.md",
    **{page.stem: page for page in sorted(MANUAL.glob("*.md"))},
}
# These pages have to put `cairn` on the PATH themselves. The others assume that GettingStarted has.
FIRST_PAGES = {"README", "GettingStarted"}
# These pages start their own nodes. The others find the cluster of GettingStarted.
WITHOUT_CLUSTER = FIRST_PAGES | {"Configuration", "Security", "Users", "TLS", "Audit"}
# Settings of the person who runs the tests are not those of a page's reader.
ENVIRONMENT = {
    name: value for name, value in os.environ.items() if not name.startswith("CAIRN_")
}

FENCE = re.compile(
    r"^(?:<!-- ([^\n]*) -->\n)?```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL
)
# The client, peer and HTTP ports of five local nodes: those for which `free_base_port` finds free ones.
LOCAL_PORT = re.compile(r"(?<=127\.0\.0\.1:)(?:270|271|280)(?:1[7-9]|2[01])\b")


class Block(NamedTuple):
    mark: str
    language: str
    code: str

    @property
    def runs(self):
        return self.language in ("sh", "python") and not self.mark.startswith(
            "not run: "
        )

    @property
    def missing_programs(self):
        needed = self.mark.split()[1:] if self.mark.startswith("needs: ") else []
        return [program for program in needed if not shutil.which(program)]


def text_of(page):
    return PAGES[page].read_text()


def blocks_of(page):
    return [Block(*found) for found in FENCE.findall(text_of(page))]


def prose_of(page):
    return FENCE.sub("", text_of(page))


def source(name):
    """The text of a file of the server, wherever it is in the module."""
    (file,) = (ROOT / "Sources/CairnServer").rglob(name)
    return file.read_text()


def cairn(*words, **environment):
    """What the executable prints."""
    return subprocess.run(
        [CAIRN, *map(str, words)],
        env={**ENVIRONMENT, **environment},
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        timeout=60,
        check=False,
    ).stdout


class Reader:
    """Somebody who follows a page: a folder like a built checkout, a shell's variables, and a Python session."""

    def __init__(self, folder):
        self.folder = folder
        self.base = free_base_port()
        self.shells = []
        self.session = {}
        (folder / "scripts").symlink_to(ROOT / "scripts")
        (folder / ".build/release").mkdir(parents=True)
        (folder / ".build/release/cairn").symlink_to(CAIRN)
        for file in ROOT.glob("cluster-configs/*/cluster.yaml"):
            copy = folder / file.relative_to(ROOT)
            copy.parent.mkdir(parents=True)
            copy.write_text(self.on_own_ports(file.read_text()))
        path = [
            entry
            for entry in os.get_exec_path()
            if not shutil.which("cairn", path=entry)
        ]
        self.environment = {
            **ENVIRONMENT,
            "PATH": os.pathsep.join(path),
            "CAIRN_BINARY": CAIRN,
            "CAIRN_DIR": str(folder / ".cairn"),
            "CAIRN_BASE_PORT": str(self.base),
            "CAIRN_NODE_PORT": str(self.base),
        }

    def on_own_ports(self, text):
        return LOCAL_PORT.sub(lambda port: str(int(port[0]) - 27017 + self.base), text)

    def put_cairn_on_path(self):
        self.environment["PATH"] = (
            f"{self.folder}/.build/release{os.pathsep}{self.environment['PATH']}"
        )

    def shell(self, code):
        """Runs commands, of which each has to succeed. What they export and what they leave running stays."""
        output, exported = (
            self.folder / f"output-{len(self.shells)}",
            self.folder / "exported",
        )
        # A file and no pipe: a node in the background keeps it open.
        with output.open("w") as file:
            shell = subprocess.Popen(
                [
                    "bash",
                    "-euxo",
                    "pipefail",
                    "-c",
                    f"{self.on_own_ports(code)}\nenv -0 > {shlex.quote(str(exported))}",
                ],
                cwd=self.folder,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )
        self.shells.append(shell)
        with contextlib.suppress(subprocess.TimeoutExpired):
            shell.wait(timeout=180)
        assert shell.returncode == 0, f"{code}\n{output.read_text()[-4000:]}"
        self.environment = dict(
            entry.split("=", 1) for entry in exported.read_text().split("\0") if entry
        )

    def python(self, code):
        """Runs statements. The comments behind their `print`s are what they have to print."""
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            exec(self.on_own_ports(code), self.session)  # noqa: S102
        assert printed.getvalue().splitlines() == re.findall(
            r"^ *print\(.*\)  # (.*)$", code, re.MULTILINE
        ), code

    def leave(self):
        # A driver whose nodes are down looks for them for half a minute, to end its sessions there.
        for client in self.session.values():
            if isinstance(client, MongoClient):
                closing = threading.Thread(target=client.close, daemon=True)
                closing.start()
                closing.join(timeout=1)
        for shell in self.shells:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
            shell.wait()
        try:
            self.shell("scripts/cluster wipe")
        finally:
            shutil.rmtree(self.folder, ignore_errors=True)


@pytest.fixture
def reader(tmp_path):
    reader = Reader(tmp_path)
    yield reader
    reader.leave()


# Commands


@pytest.mark.parametrize(
    "page", [page for page in PAGES if any(block.runs for block in blocks_of(page))]
)
def test_the_commands_of_a_page_work_in_their_order(page, reader):
    blocks = [block for block in blocks_of(page) if block.runs]
    for block in blocks:
        assert_stays_on_own_ports(block)
    if page not in FIRST_PAGES:
        reader.put_cairn_on_path()
    if "CAIRN_TEST_COMMANDS=1 scripts/cluster up" in text_of(page):
        reader.environment["CAIRN_TEST_COMMANDS"] = "1"
    if page not in WITHOUT_CLUSTER:
        reader.shell("scripts/cluster up")
    for block in blocks:
        if block.missing_programs:
            warnings.warn(
                f"{page}: a block was not run for want of {', '.join(block.missing_programs)}",
                stacklevel=1,
            )
        elif block.language == "sh":
            reader.shell(block.code)
        else:
            reader.python(block.code)


def assert_stays_on_own_ports(block):
    """A block that names another address, or falls back on the default one, would reach somebody else's cluster."""
    for address in re.findall(r"[\w.]+:\d{4,5}\b", block.code):
        assert LOCAL_PORT.search(address), f"{address} is none of a local cluster"
    for words in commands_in(block.code) if block.language == "sh" else []:
        if words[0] == "cairn" and re.search(
            r"default:\s+127\.0\.0\.1", help_of(words)
        ):
            assert LOCAL_PORT.search(" ".join(words)), (
                f"{' '.join(words)} names no address"
            )


def commands_in(code):
    """The words of each call of `cairn` or a script, without those that a script passes on after `--`."""
    calls = re.findall(
        r"(?:^|[ (])((?:cairn|scripts/\w+)(?: [^\n#&|;>)]*|$))",
        code.replace("\\\n", ""),
        re.MULTILINE,
    )
    return [call.split(" -- ")[0].split() for call in calls]


@functools.cache
def cairn_help(*subcommands):
    return cairn(*subcommands, "--help")


def help_of(words):
    """The help of the script or the subcommand that the words call."""
    if words[0] != "cairn":
        # From the script's text: nothing is built or installed, whatever the script does first.
        script = (ROOT / words[0]).read_text()
        return script[script.index("usage: ") :].split("\nHELP\n")[0]
    subcommands = []
    for word in words[1:]:
        listed = cairn_help(*subcommands).partition("SUBCOMMANDS:")[2]
        if not listed or word.startswith("-"):
            break
        assert re.search(rf"^  {re.escape(word)} ", listed, re.MULTILINE), (
            f"there is no {' '.join(words)}"
        )
        subcommands.append(word)
    return cairn_help(*subcommands)


@pytest.mark.parametrize("page", PAGES)
def test_the_flags_of_a_page_are_in_the_help(page):
    code = [block.code for block in blocks_of(page) if block.language == "sh"]
    for words in commands_in(
        "\n".join(code + re.findall(r"`([^`]+)`", prose_of(page)))
    ):
        known = re.findall(r"--[a-z-]+", help_of(words))
        assert [
            flag
            for flag in re.findall(r"(?<![\w-])--[a-z-]+", " ".join(words))
            if flag not in known
        ] == [], words


def test_getting_started_lists_every_subcommand():
    subcommands = re.findall(
        r"^  (\w+) {2,}", cairn_help().partition("SUBCOMMANDS:")[2], re.MULTILINE
    )
    assert set(
        re.findall(r"^\| `cairn (\w+)` \|", text_of("GettingStarted"), re.MULTILINE)
    ) == set(subcommands)


# Links and form


@pytest.mark.parametrize("page", PAGES)
def test_the_links_of_a_page_lead_somewhere(page):
    prose = prose_of(page)
    defined = dict(re.findall(r"^\[(\w+)\]: (\S+)$", prose, re.MULTILINE))
    paths = [
        PAGES[page].parent / link
        for link in [*re.findall(r"\]\(([^)#]+)", prose), *defined.values()]
    ]
    paths += [MANUAL / f"{name}.md" for name in re.findall(r"<doc:(\w+)", prose)]
    paths += [
        ROOT / path
        for path in re.findall(
            r"`((?:Sources|Tests|scripts|cluster-configs)/[^` ]+)", prose
        )
    ]
    assert [path for path in paths if not path.exists()] == []
    assert set(re.findall(r"\[(\w+)\](?![(:])", re.sub(r"`[^`]*`", "", prose))) <= set(
        defined
    )


def test_readme_and_the_landing_page_list_every_page():
    pages = set(PAGES) - {"README", "Cairn"}
    assert set(re.findall(r"^\| \[(\w+)\]", text_of("README"), re.MULTILINE)) == pages
    assert set(re.findall(r"^- <doc:(\w+)>", text_of("Cairn"), re.MULTILINE)) == pages


@pytest.mark.parametrize("page", PAGES)
def test_a_page_keeps_to_120_columns_and_to_known_marks(page):
    assert [line for line in text_of(page).splitlines() if len(line) > 120] == []
    assert "<!--" not in prose_of(page), "a mark stands on the line above its block"
    for block in blocks_of(page):
        assert block.language in (
            "sh",
            "python",
            "yaml",
            "swift",
            "js",
            "java",
            "go",
            "text",
        ), block.code
        assert re.fullmatch(r"((not run|needs): .+)?", block.mark), block.mark


# Tables


def test_the_figures_of_readme_are_those_of_performance():
    figures = re.findall(
        r"^\|.*\|(.*)\| `scripts/.*` \|$", text_of("README"), re.MULTILINE
    )
    assert len(figures) == 5

    def numbers(text):
        return set(re.findall(r"\d+(?:\.\d+)?", text.replace(",", "")))

    assert numbers(" ".join(figures)) <= numbers(text_of("Performance"))


def test_monitoring_lists_every_metric(reader):
    reader.shell("scripts/cluster up 1")
    with urllib.request.urlopen(
        f"http://127.0.0.1:{reader.base + 1000}/metrics", timeout=20
    ) as answer:
        served = re.findall(r"^# TYPE (\w+)", answer.read().decode(), re.MULTILINE)
    assert set(
        re.findall(r"^\| `(cairn_\w+)` \|", text_of("Monitoring"), re.MULTILINE)
    ) == set(served)


def test_deploying_lists_every_shared_library():
    dynamic = subprocess.run(
        ["readelf", "--dynamic", CAIRN], text=True, capture_output=True, check=True
    ).stdout
    # The build for the tests has Swift's libraries beside it, not in it, and some others by way of those.
    of_swift_or_c = re.compile(
        r"libswift|lib_?Foundation|libdispatch|libBlocks|libTesting|libXCTest|lib[cm]\.|ld-"
    )
    needed = {
        name
        for name in re.findall(r"\(NEEDED\).*\[(.*)\]", dynamic)
        if not of_swift_or_c.match(name)
    }
    assert needed and needed <= set(
        re.findall(r"^\| `(lib\S+)` \|", text_of("Deploying"), re.MULTILINE)
    )


# Configuration


class Key(NamedTuple):
    default: str
    range: str
    later: str


KEYS = {
    name: Key(*cells)
    for name, *cells in re.findall(
        r"^\| `([\w-]+\.[\w-]+)` \| (.*) \| (.*) \| (.*) \|$",
        text_of("Configuration"),
        re.MULTILINE,
    )
}
RANGE = re.compile(
    r"(0, or )?(\d+(?:[KMGT]iB)?|five heartbeats|four memtables) (?:to (\w+)|or more)"
)


def variable(key):
    return "CAIRN_" + re.sub(r"\W", "_", key).upper()


def number(text):
    """What a number of the page stands for."""
    if text == "five heartbeats":
        return 5 * number(KEYS["raft.heartbeat-ms"].default)
    if text == "four memtables":
        return 4 * number(KEYS["storage.memtable-bytes"].default)
    digits, unit = re.fullmatch(r"(\d+)(?:([KMGT])iB)?", text).groups()
    return int(digits) << 10 * " KMGT".index(unit or " ")


def is_accepted(folder, *words, **settings):
    """Whether `cairn serve` takes the settings. It checks the log level last, so a wrong one keeps it from starting."""
    said = cairn(
        "serve", "--data", folder / "unused", "--log-level", "none", *words, **settings
    )
    assert "Error:" in said, said
    return "'none' is no level" in said


def test_configuration_and_the_example_file_have_every_key():
    listed = re.search(
        r"let keys: Set<String> = \[(.*?)\]",
        source("ConfigurationLoader.swift"),
        re.DOTALL,
    )[1]
    assert set(KEYS) == set(re.findall(r'"(.*?)"', listed))
    in_file, section = set(), None
    for line in (
        (ROOT / "cluster-configs/local-3/cluster.yaml").read_text().splitlines()
    ):
        if found := re.fullmatch(r"(?:# )?([\w-]+):", line):
            section = found[1]
        elif found := re.match(r"(?:  |  # |#   )([a-z-]+):", line):
            in_file.add(f"{section}.{found[1]}")
    assert in_file == set(KEYS)


def test_configuration_has_the_defaults_of_the_code():
    loader, settings = (
        source("ConfigurationLoader.swift"),
        source("NodeConfiguration.swift"),
    )
    properties = dict(
        re.findall(r'reader\.\w+\("([\w.-]+)"\) \{\s+result\.(\w+) = ', loader)
    )
    defaults = dict(
        re.findall(r"^    public var (\w+) = (.*)$", settings, re.MULTILINE)
    )
    for name, key in KEYS.items():
        written = defaults.get(properties.get(name))
        if written is None:
            assert key.default in ("none", "by memory"), name
        elif found := re.fullmatch(
            r"(?:NodeID\(rawValue: )?([\d_]+)(?: << (\d+))?\)?", written
        ):
            assert number(key.default) == int(found[1]) << int(found[2] or 0), name
        else:
            assert key.default == re.sub(r"^\w+Mode\.", "", written.strip('"')), name


@pytest.mark.parametrize(
    "name", [name for name, key in KEYS.items() if RANGE.fullmatch(key.range)]
)
def test_E24_a_node_takes_the_range_of_a_key_and_nothing_beside_it(name, tmp_path):
    has_zero, least, most = RANGE.fullmatch(KEYS[name].range).groups()
    wanted = {0: bool(has_zero), number(least) - 1: False, number(least): True}
    wanted |= {number(most): True, number(most) + 1: False} if most else {1 << 50: True}
    # Five of the longest heartbeats have to fit.
    beside = (
        {"CAIRN_RAFT_ELECTION_TIMEOUT_MS": "60000"}
        if name == "raft.heartbeat-ms"
        else {}
    )
    assert {
        value: is_accepted(tmp_path, **beside, **{variable(name): str(value)})
        for value in wanted
    } == wanted


@pytest.mark.parametrize("file", ["three-machines/cluster.yaml", "package/cairn.yaml"])
def test_a_node_takes_the_files_of_deploying_and_installing(file, tmp_path):
    assert is_accepted(tmp_path, "--config", ROOT / "cluster-configs" / file, "--node", 1)


def test_a_folder_refuses_other_values_of_the_keys_that_cannot_change_and_takes_those_of_the_rest(
    reader,
):
    lines = [
        f"{n + 1} client=127.0.0.1:{27017 + n} peer=127.0.0.1:{27117 + n} http=127.0.0.1:{28017 + n}"
        for n in range(4)
    ]
    fixed = {
        "cluster.name": "other",
        "cluster.nodes": reader.on_own_ports(",".join(lines)),
        "cluster.groups": "7",
        "cluster.replicas": "1",
        "node.id": "2",
    }
    assert {name for name, key in KEYS.items() if key.later == "no"} == set(fixed)
    reader.put_cairn_on_path()
    reader.shell("scripts/cluster up")
    reader.python(
        'from pymongo import MongoClient\nclient = MongoClient("mongodb://127.0.0.1:27017/")'
    )
    reader.python('client.hill.stones.insert_one({"_id": 1})\nclient.close()')
    reader.shell("scripts/cluster down")

    file, data = (
        reader.folder / "cluster-configs/local-3/cluster.yaml",
        reader.folder / ".cairn/node-1/data",
    )
    for name, value in fixed.items():
        said = cairn(
            "serve",
            "--config",
            file,
            "--data",
            data,
            **{"CAIRN_NODE_ID": "1", variable(name): value},
        )
        assert "was made with" in said, (name, said)

    for name, key in KEYS.items():
        # The default level is the highest; test_levels.py changes it.
        if key.later != "no" and RANGE.fullmatch(key.range) and name != "node.level":
            is_number = key.default[0].isdigit() and number(key.default) > 0
            reader.environment[variable(name)] = str(
                2 * number(key.default) if is_number else 512 << 20
            )
    reader.environment["CAIRN_STORAGE_MEMORY_BYTES"] = "1GiB"
    reader.shell(
        "CAIRN_STORAGE_TABLET_WAL=true CAIRN_ENCRYPTION_KEY=$(cairn key generate) scripts/cluster up"
    )
    reader.python(
        "client = MongoClient(\"mongodb://127.0.0.1:27017/\")\nprint(client.hill.stones.find_one())  # {'_id': 1}"
    )
