"""cluster-configs/monitoring with a real Prometheus. `scripts/test tools` puts that on the PATH."""

import json
import pathlib
import re
import shutil
import subprocess
import time
import urllib.parse
import urllib.request

import pytest
import yaml
from conftest import ROOT, Cluster, free_base_port, release
from test_readme import CAIRN
from timing import in_time

MONITORING = ROOT / "cluster-configs/monitoring"
RULES = {rule["alert"]: rule for rule in yaml.safe_load((MONITORING / "rules.yaml").read_text())["groups"][0]["rules"]}
# Series with a sample a minute: what a healthy node gives, and what makes each alert fire.
SERIES = {
    "CairnNodeDown": {'up{job="cairn"}': ("1x120", "0x120")},
    "CairnGroupWithoutLeader": {
        'cairn_raft_leader{instance="a"}': ("0x120",) * 2,
        "cairn_raft_leader": ("1x120", "0x120"),
    },
    "CairnReadOnly": {"cairn_read_only": ("0x120", "1x120")},
    "CairnStorageFailing": {"cairn_storage_background_failing": ("0x120", "1x120")},
    "CairnReplicaDamaged": {"cairn_replica_damaged": ("0x120", "1x120")},
    "CairnClockSkewed": {"cairn_clock_skewed": ("0x120", "1x120")},
    "CairnDiskFillsUp": {
        "cairn_disk_free_bytes": ("9000-1x120", "9000-9x120"),
        "cairn_disk_reserve_bytes": ("9x120",) * 2,
    },
    "CairnCertificateEnds": {"cairn_certificate_end_seconds": ("0x120", "90000x120")},
    "CairnReplicaLags": {
        'cairn_raft_commit_index{instance="a"}': ("0+9x120",) * 2,
        'cairn_raft_applied_index{instance="b"}': ("0 0+9x120", "0+1x120"),
    },
    "CairnFrequentElections": {"cairn_raft_term": ("1x110 2x10", "0+1x120")},
    "CairnSlowWrites": {
        'cairn_command_duration_seconds_bucket{command="insert",le="0.1"}': ("0+100x120", "0+90x120"),
        'cairn_command_duration_seconds_bucket{command="insert",le="2.5"}': ("0+100x120",) * 2,
        'cairn_command_duration_seconds_bucket{command="insert",le="+Inf"}': ("0+100x120",) * 2,
    },
    "CairnBackupsFailing": {"cairn_backup_failing": ("0x120", "1x120")},
    "CairnBackupOld": {"cairn_backup_age_seconds": ("0+60x120", "130000+60x120")},
    "CairnAuditEventsLost": {"cairn_audit_lost_events_total": ("5x120", "0+1x120")},
}


@pytest.mark.parametrize("alert", RULES)
def test_an_alert_fires_for_its_fault_and_not_without_it(alert, tmp_path):
    firing = f'count(ALERTS{{alertname="{alert}", alertstate="firing"}}) or vector(0)'
    tests = [
        {
            "interval": "1m",
            "input_series": [{"series": name, "values": values[count]} for name, values in SERIES[alert].items()],
            "promql_expr_test": [
                {"expr": firing, "eval_time": "2h", "exp_samples": [{"labels": "{}", "value": count}]}
            ],
        }
        for count in (0, 1)
    ]
    (tmp_path / "test").write_text(yaml.safe_dump({"rule_files": [str(MONITORING / "rules.yaml")], "tests": tests}))
    subprocess.run(["promtool", "test", "rules", tmp_path / "test"], check=True)


@pytest.fixture
def closed():
    cluster = Cluster()
    try:
        cluster.uri_of_owner = re.search(r"Cairn is up: (\S+)", cluster.run("up", "--secure"))[1]
        yield cluster
    finally:
        cluster.remove()


def test_prometheus_scrapes_a_closed_cluster_and_every_panel_has_data(closed, tmp_path):
    (authority,) = pathlib.Path(closed.directory).rglob("ca.key")
    subprocess.run([CAIRN, "cert", "client", "prometheus", "--dir", authority.parent], check=True)
    for file in (
        authority.with_name("ca.pem"),
        authority.with_name("client-prometheus.pem"),
        MONITORING / "rules.yaml",
    ):
        shutil.copy(file, tmp_path)
    settings = (MONITORING / "prometheus.yaml").read_text().replace("15s", "1s")
    settings = re.sub(
        r"db(\d).example.net:28017", lambda host: f"127.0.0.1:{closed.base + 999 + int(host[1])}", settings
    )
    (tmp_path / "prometheus.yaml").write_text(settings)
    subprocess.run(["promtool", "check", "config", tmp_path / "prometheus.yaml"], check=True)
    port = free_base_port()

    def query(expression):
        address = f"http://127.0.0.1:{port}/api/v1/query?{urllib.parse.urlencode({'query': expression})}"
        with urllib.request.urlopen(address, timeout=20) as answer:
            return json.load(answer)["data"]["result"]

    def cairn(*words, **options):
        subprocess.run([CAIRN, *words, closed.uri_of_owner], check=True, capture_output=True, **options)

    cairn("import", "-", "--to", "hill.stones", input=b'{"text": "granite"}\n' * 200_000)
    cairn("run", "admin", "fsync")
    cairn("backup", "create", tmp_path / "backups")
    panels = json.loads((MONITORING / "grafana.json").read_text())["panels"]
    empty = [
        panel["targets"][0]["expr"].replace("$cluster", "hill").replace("$__rate_interval", "1m") for panel in panels
    ]
    # A rule about a metric that no node has would never fire.
    empty += {name for rule in RULES.values() for name in re.findall(r"cairn_\w+", rule["expr"])}
    words = ["prometheus", "--config.file=prometheus.yaml", "--storage.tsdb.path=data"]
    with subprocess.Popen([*words, f"--web.listen-address=127.0.0.1:{port}"], cwd=tmp_path) as prometheus:
        try:
            deadline = time.monotonic() + 60
            while empty:
                in_time(time.monotonic() < deadline, f"no data for {empty}")
                time.sleep(1)
                cairn("find", "hill.stones", "--limit", "1")
                try:
                    empty = [expression for expression in empty if not query(expression)]
                except OSError:
                    assert prometheus.poll() is None
            assert query('ALERTS{alertstate="firing"}') == []
        finally:
            prometheus.terminate()
            release(port)
