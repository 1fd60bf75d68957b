"""Backups in a bucket of SeaweedFS, which `scripts/test tools` puts on the PATH, also over a link that breaks."""

import collections
import contextlib
import http.client
import http.server
import json
import subprocess
import threading

import boto3
import pytest
from botocore.exceptions import BotoCoreError, ClientError
from closed import running
from conftest import Cluster, free_base_port, release
from test_backups import wait_for_archive
from transfers import Shell, contents, eventually, fill, fill_with_variety

KEYS = {"AWS_ACCESS_KEY_ID": "keeper", "AWS_SECRET_ACCESS_KEY": "granite/7f3a+91", "AWS_REGION": "eu-central-1"}


@pytest.fixture(scope="module")
def s3(tmp_path_factory):
    """A client of a server that checks signatures, and has the bucket `hill`."""
    folder, port = tmp_path_factory.mktemp("s3"), free_base_port()
    credentials = [{"accessKey": KEYS["AWS_ACCESS_KEY_ID"], "secretKey": KEYS["AWS_SECRET_ACCESS_KEY"]}]
    identity = {"name": "keeper", "credentials": credentials, "actions": ["Admin"]}
    (folder / "users.json").write_text(json.dumps({"identities": [identity]}))
    words = ["weed", "server", f"-dir={folder}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]
    words += ["-s3", f"-s3.config={folder}/users.json", "-s3.port.iceberg=0", "-master.volumeSizeLimitMB=256"]
    for place, part in enumerate(("s3", "master", "volume", "filer")):
        words += [f"-{part}.port={port + place}", f"-{part}.port.grpc={port + 1000 + place}"]
    client = boto3.client(
        "s3", KEYS["AWS_REGION"], None, False, None, f"http://127.0.0.1:{port}", *credentials[0].values()
    )

    def has_bucket():
        with contextlib.suppress(BotoCoreError, ClientError):
            return client.create_bucket(Bucket="hill")

    with (folder / "log").open("w") as log, subprocess.Popen(words, stdout=log, stderr=log, cwd=folder) as server:
        try:
            eventually(has_bucket, "SeaweedFS", seconds=120)
            client.port = port
            yield client
        finally:
            server.kill()
            release(port)


@contextlib.contextmanager
def bad_link(port):
    """A proxy at which the first try of each request fails, in one of the ways that S3's documentation names."""
    faults, seen, lock = collections.Counter(), set(), threading.Lock()
    kinds = ("SlowDown", "InternalError", "RequestTimeout", "cut upload", "lost answer", "cut answer", "changed byte")

    class Proxy(http.server.BaseHTTPRequestHandler):
        def relay(self):
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            with lock:
                fault = None if (self.command, self.path) in seen else kinds[len(seen) % len(kinds)]
                seen.add((self.command, self.path))
                faults[fault] += 1
            if status := {"SlowDown": 503, "InternalError": 500, "RequestTimeout": 400}.get(fault):
                return self.answer(status, f"<Error><Code>{fault}</Code></Error>".encode())
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as server:
                if fault == "changed byte" and body:
                    body = bytes([body[0] ^ 1]) + body[1:]
                server.request(
                    self.command, self.path, body[: -1 if fault == "cut upload" else None], dict(self.headers)
                )
                if fault == "cut upload":
                    return None
                answer = server.getresponse()
                content = answer.read()
            return None if fault == "lost answer" else self.answer(answer.status, content, fault == "cut answer")

        def answer(self, status, content, is_cut=False):
            self.send_response(status)
            self.send_header("content-length", len(content))
            self.end_headers()
            self.wfile.write(content[: len(content) // 2] if is_cut else content)

        def log_message(self, *_):
            pass

        do_GET = do_PUT = do_DELETE = relay

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{proxy.server_port}"
        finally:
            proxy.shutdown()
    assert set(faults) == {None, *kinds}


def test_a_backup_and_a_restore_outlast_a_bad_link(s3, cluster, tmp_path):
    client, place = cluster.client(), "s3://hill/a prefix/ü+&=/"
    fill_with_variety(client.shop)
    fill(client.shop.rows, 40_000)
    with bad_link(s3.port) as endpoint:
        shell = Shell(tmp_path, **KEYS, AWS_ENDPOINT_URL=endpoint)
        shell.run("backup", "create", place, cluster.uri)
        client.shop.rows.delete_many({"_id": {"$lt": 10_000}})
        shell.run("backup", "create", place, cluster.uri)
        assert "1 backup and" in shell.run("backup", "prune", place, "--keep", "0s")
        shell.run("backup", "verify", place)
        shell.run("restore", place, "--only", "shop=copy", cluster.uri)
    assert contents(client.copy) == contents(client.shop)
    assert s3.get_object(Bucket="hill", Key="a prefix/ü+&=/cairn-backups.json")


def test_listings_of_several_pages_and_messages_that_name_the_cause(s3, cluster, tmp_path):
    shell = Shell(tmp_path, **KEYS, AWS_ENDPOINT_URL=f"http://127.0.0.1:{s3.port}")
    cluster.client().paged.stones.insert_one({})
    shell.run("backup", "create", "s3://hill/paged", cluster.uri)
    # They sort before the backup's own, which are thus on a later page.
    for number in range(1_100):
        s3.put_object(Bucket="hill", Key=f"paged/data/1999-{number}", Body=b"")
    # Only the few bytes of sessions are new.
    assert " B written" in shell.run("backup", "create", "s3://hill/paged", cluster.uri)
    assert "1100 objects" in shell.run("backup", "prune", "s3://hill/paged", "--keep", "1d")
    shell.run("backup", "verify", "s3://hill/paged")
    assert "NoSuchBucket" in shell.run("backup", "list", "s3://dale", status=1)
    shell.environment["AWS_SECRET_ACCESS_KEY"] = "wrong"
    assert "SignatureDoesNotMatch" in shell.run("backup", "list", "s3://hill/paged", status=1)
    del shell.environment["AWS_SECRET_ACCESS_KEY"]
    assert "needs the variables" in shell.run("backup", "list", "s3://hill/paged", status=1)


def test_a_cluster_archives_into_a_bucket(s3, tmp_path):
    variables = {**KEYS, "AWS_ENDPOINT_URL": f"http://127.0.0.1:{s3.port}"}
    shell = Shell(tmp_path, **variables)
    with running(Cluster(nodes=1, environment={**variables, "CAIRN_BACKUP_TO": "s3://hill/own"})) as cluster:
        client = cluster.client()
        wait_for_archive(shell, "s3://hill/own")
        fill_with_variety(client.shop)
        wait_for_archive(shell, "s3://hill/own")
        shell.run("restore", "s3://hill/own", "--only", "shop=copy", cluster.uri)
        assert contents(client.copy) == contents(client.shop)
