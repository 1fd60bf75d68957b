"""Nodes are lost for good, and several survivors go on: each group from the one that has most of it."""

import subprocess

import pytest
from closed import running
from conftest import Cluster
from test_disks import data, wait
from test_full_disks import readiness

pytestmark = pytest.mark.sharded

ACCOUNTS = 600
# What a replica leaves behind that had gone further than any log of these tests.
PROMISE = "term 90 vote 0\nlast 90/9000\n"


def cairn(cluster, *words, status=0):
    done = subprocess.run(
        [cluster.environment["CAIRN_BINARY"], *map(str, words)], env=cluster.environment, text=True,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=120, check=False)
    assert done.returncode == status, done.stdout
    return done.stdout


def recover(cluster, number, *words, status=0):
    return cairn(
        cluster, "recover", "--config", f"{cluster.directory}/cluster.yaml", "--node", number,
        "--data", data(cluster, number), *words, status=status)


def open_accounts(cluster, first=0, through=1):
    cluster.node(through).bank.accounts.insert_many([{"_id": n} for n in range(first, first + ACCOUNTS)])


def wait_until_all_have(cluster, nodes):
    """Waits until the replicas on these nodes have applied what any of them has by now."""
    replicas = [replica for number in nodes for replica in cluster.status(number).values()]
    wanted = {g: max(r["appliedIndex"] for r in replicas if r["group"] == g) for g in {r["group"] for r in replicas}}
    wait("all have everything", lambda: all(
        replica["appliedIndex"] >= wanted[group]
        for number in nodes for group, replica in cluster.status(number).items()))


def start(cluster, nodes):
    for number in nodes:
        cluster.run("start", number)
    cluster.wait_for_leaders(among=nodes)


def wait_until_each_votes_in_all_groups(cluster, nodes):
    wait("the copies are back", lambda: all(
        [replica["voters"] for replica in cluster.status(number).values()] == 7 * [nodes] for number in nodes))


@pytest.mark.long
def test_A53_three_of_five_keep_every_group_that_one_of_them_has(tmp_path):
    reports, survivors = ("--survivors", tmp_path / "reports"), [3, 4, 5]
    with running(Cluster(5)) as cluster:
        open_accounts(cluster)
        vault = cluster.node(1).vault
        for name in ("indexed", "renamed", "dropped"):
            vault[name].insert_many([{"_id": n, "n": n} for n in range(30)])
        wait_until_all_have(cluster, range(1, 6))
        # Node 3 is the meta group's only survivor, and does not hear of these changes. Some data groups keep them.
        cluster.run("stop", 3)
        vault.forgotten.insert_many([{"_id": n} for n in range(100)])
        vault.indexed.create_index("n")
        vault.renamed.rename("elsewhere")
        vault.dropped.drop()
        vault.client.close()
        for number in (1, 2, 4, 5):
            cluster.run("kill", number)
        (data(cluster, 5) / "groups/4.left").write_text(PROMISE)

        # No survivor has all groups, and none gives up in passing what another has.
        identity = (data(cluster, 3) / "NODE_ID").read_text()
        assert "--survivors" in recover(cluster, 3, "--accept-data-loss", status=1)
        assert "no report of node 3" in recover(cluster, 3, *reports, "--accept-data-loss", status=1)
        recover(cluster, 3, *reports)
        assert "do not have every group" in recover(cluster, 3, *reports, "--accept-data-loss", status=1)
        assert (data(cluster, 3) / "NODE_ID").read_text() == identity

        recover(cluster, 4, *reports)
        plan = recover(cluster, 5, *reports)
        assert [plan.count(fate) for fate in ("with its majority", "from node 3", "from node 5")] == [4, 2, 1], plan
        for number in survivors:
            recover(cluster, number, *reports, "--accept-data-loss")
            assert "has begun without it" in recover(cluster, 1, *reports, status=1)
        start(cluster, survivors)
        assert cluster.node(4).bank.accounts.count_documents({}) == ACCOUNTS
        assert list(cluster.node(4).bank.create_collection("fresh").find()) == []
        vault = cluster.node(4).vault
        counts = [len(list(vault[name].find(max_time_ms=30_000))) for name in ("indexed", "renamed", "dropped")]
        assert counts == [30, 30, 0] and "n_1" in vault.indexed.index_information()
        vault.indexed.create_index([("n", -1)])
        wait("the indexes are whole", lambda: vault.command("validate", "indexed")["valid"])
        open_accounts(cluster, first=ACCOUNTS, through=4)
        wait_until_each_votes_in_all_groups(cluster, survivors)
        wait_until_all_have(cluster, survivors)

        # The same command once more would make node 3 the only voter of groups that have gone on.
        cluster.run("stop", 3)
        assert "already" in recover(cluster, 3, *reports, "--accept-data-loss")
        assert cluster.node(5).bank.accounts.count_documents({}) == 2 * ACCOUNTS
        cluster.run("start", 1, check=False)
        wait("a lost node is turned away", lambda: "was recovered without it" in cluster.run("logs", 1))


@pytest.mark.long
def test_A53_of_two_copies_the_one_that_goes_further_counts_and_the_other_follows(tmp_path):
    reports, survivors = ("--survivors", tmp_path / "reports"), [4, 5]
    with running(Cluster(5, {"CAIRN_CLUSTER_REPLICAS": "5"})) as cluster:
        open_accounts(cluster)
        cluster.run("stop", 4)
        open_accounts(cluster, first=ACCOUNTS)
        wait_until_all_have(cluster, [1, 2, 3, 5])
        for number in (1, 2, 3, 5):
            cluster.run("kill", number)
        for words in ([], ["--accept-data-loss"]):
            for number in survivors:
                recover(cluster, number, *reports, *words)
        start(cluster, survivors)
        wait_until_each_votes_in_all_groups(cluster, survivors)
        wait("node 4 leads again", lambda: 4 in cluster.leaders(among=survivors).values())
        assert cluster.node(4).bank.accounts.count_documents({}) == 2 * ACCOUNTS


def test_A53_a_promise_that_keeps_the_only_voter_from_leading_is_named_and_a_recovery_ends_it():
    with running(Cluster(1)) as cluster:
        open_accounts(cluster)
        cluster.run("down")
        (data(cluster, 1) / "groups/4.left").write_text(PROMISE)
        cluster.run("start", 1)
        wait("the node says why", lambda: "4.left" in readiness(cluster, 1)[1], seconds=10)
        assert "cairn recover" in cluster.status(1)[4]["failure"] and "4.left" in cluster.run("logs", 1)
        cluster.run("down")
        recover(cluster, 1, "--accept-data-loss")
        assert cluster.up().node(1).bank.accounts.count_documents({}) == ACCOUNTS


def test_the_folder_of_a_node_that_was_added_is_not_damaged(tmp_path):
    folder = tmp_path / "added"
    with running(Cluster(1)) as cluster:
        open_accounts(cluster)
        address = f"127.0.0.1:{cluster.base + 1}"
        cairn(cluster, "node", "add", "--data", folder, "--client", address, cluster.addresses[0])
        with open(tmp_path / "log", "w") as log:
            node = subprocess.Popen(
                [cluster.environment["CAIRN_BINARY"], "serve", "--data", folder], env=cluster.environment, stderr=log,
                stdout=log)
        try:
            wait("it has replicas", lambda: list(folder.glob("groups/*/newcomer")))
        finally:
            node.terminate()
            node.wait()
        # What a crash leaves of replicas on their way in and out.
        (folder / "groups/8.rejoins").touch()
        (folder / "groups/9.gone/tablet").mkdir(parents=True)
        (folder / "groups/9.gone/tablet/CURRENT").write_text("MANIFEST-000001\n")
        said = cairn(cluster, "inspect", "--verify", folder)
        assert "no damage" in said and "no files of a node" not in said, said
        assert "DAMAGE" not in cairn(cluster, "inspect", folder)
