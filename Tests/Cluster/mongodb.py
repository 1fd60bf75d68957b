"""Real MongoDB servers, by the `mongod` and `mongos` on the PATH."""

import contextlib
import subprocess

from closed import PASSWORD
from conftest import free_base_port, release
from pymongo import MongoClient
from transfers import eventually


class MongoDB(contextlib.ExitStack):
    """A deployment that requires users. Its first is `mover`, with the role root."""

    def __init__(self, folder):
        super().__init__()
        self.folder, self.base, self.count = folder, free_base_port(), 0
        self.callback(release, self.base)
        self.key = folder / "key"
        self.key.touch(0o600)
        self.key.write_text("aKeyOfTheTests")

    def start(self, program, *words):
        port = self.base + self.count % 3 + self.count // 3 * 1000
        self.count += 1
        (home := self.folder / str(port)).mkdir()
        if program == "mongod":
            words += (
                "--dbpath",
                home,
                "--wiredTigerCacheSizeGB",
                "0.25",
                "--setParameter",
                "periodicNoopIntervalSecs=1",
            )
        common = ["--bind_ip", "127.0.0.1", "--port", str(port), "--nounixsocket", "--keyFile", self.key]
        process = self.enter_context(
            subprocess.Popen([program, *common, "--logpath", home / "log", *words], stdout=subprocess.DEVNULL)
        )
        self.callback(process.kill)
        return f"127.0.0.1:{port}"

    def replica_set(self, name, size, *words):
        hosts = [self.start("mongod", "--replSet", name, *words) for _ in range(size)]
        for host in hosts:
            with MongoClient(host, directConnection=True, serverSelectionTimeoutMS=60_000) as member:
                member.admin.command("ping")
        with MongoClient(hosts[0], directConnection=True) as first:
            members = [{"_id": number, "host": host} for number, host in enumerate(hosts)]
            settings = {"electionTimeoutMillis": 2000, "heartbeatIntervalMillis": 500}
            first.admin.command("replSetInitiate", {"_id": name, "members": members, "settings": settings})
        with MongoClient(hosts, replicaSet=name, serverSelectionTimeoutMS=60_000) as client:
            eventually(lambda: client.admin.command("hello")["isWritablePrimary"], "a primary")
        return hosts

    def open(self, hosts):
        with MongoClient(hosts, serverSelectionTimeoutMS=60_000) as first:
            first.admin.command("createUser", "mover", pwd=PASSWORD, roles=["root"])
        self.hosts = hosts
        self.client = self.enter_context(MongoClient(self.uri()))
        return self

    def uri(self, user="mover"):
        return f"mongodb://{user}:{PASSWORD}@{','.join(self.hosts)}/"

    def as_replica_set(self, size=1):
        return self.open(self.replica_set("rs0", size))

    def as_sharded_cluster(self):
        config = self.replica_set("config", 1, "--configsvr")
        shards = {name: self.replica_set(name, 1, "--shardsvr") for name in ("one", "two")}
        self.open([self.start("mongos", "--configdb", f"config/{config[0]}")])
        for name, hosts in shards.items():
            self.client.admin.command("addShard", f"{name}/{hosts[0]}")
        return self
