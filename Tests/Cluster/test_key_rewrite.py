"""What a data folder still holds after `cairn key rotate --rewrite`."""

import secrets

import pytest
from closed import running
from conftest import Cluster
from test_disks import data
from test_encryption import new_key
from test_tls import cairn

pytestmark = pytest.mark.long


def holders(folder, pieces):
    """The files that have one of these in them."""
    found = []
    for file in folder.rglob("*"):
        if file.is_file() and (content := file.read_bytes()) and any(piece in content for piece in pieces):
            found.append(str(file.relative_to(folder)))
    return found


def samples(folder):
    """Some bytes from the middle of what each log and table holds; sealed, they are like no others."""
    pieces = []
    for pattern in ("raft/segment-*", "groups/**/*.wal", "groups/**/*.sst"):
        for file in folder.glob(pattern):
            content = file.read_bytes().rstrip(bytes(1))
            middle = [content[at : at + 32] for at in range(len(content) // 2, len(content) - 32, 32)]
            pieces += [piece for piece in middle if len(set(piece)) >= 30][:1]
    return pieces


@pytest.mark.parametrize("tablet_wal", ["false", "true"])
def test_E20_no_file_has_documents_in_the_clear_or_under_the_old_key(tmp_path, tablet_wal):
    canary = secrets.token_hex(12)
    with running(Cluster(1, {"CAIRN_STORAGE_TABLET_WAL": tablet_wal, "CAIRN_CLUSTER_GROUPS": "1"})) as cluster:
        folder, stones = data(cluster, 1), cluster.client().hill.stones

        def write():
            stones.insert_many([{"text": canary, "noise": secrets.token_bytes(500)} for _ in range(200)])

        def rewrite():
            assert "rotated and rewritten" in cairn("key", "rotate", "--rewrite", cluster.addresses[0])
            cluster.run("down")

        write()
        cluster.run("down")
        assert holders(folder, [canary.encode()])
        cluster.environment["CAIRN_ENCRYPTION_KEY_FILE"] = new_key(tmp_path / "master.key")
        cluster.run("up")
        rewrite()
        assert holders(folder, [canary.encode()]) == []

        cluster.run("up")
        write()
        cluster.run("down")
        sealed = samples(folder)
        assert any(name.startswith("raft/") for name in holders(folder, sealed))
        cluster.run("up")
        rewrite()
        assert holders(folder, sealed) == []
        cluster.run("up")
        assert stones.count_documents({"text": canary}) == 400
