"""The console over plain HTTP: who sees what, and what no request can do. test_console_browser.py uses it."""

import html
import http.client
import re
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import bson
import bson.json_util
import pytest
from bson import Decimal128, Int64
from closed import PASSWORD, Closed, code, running
from transfers import RAW, eventually

# U+0600 joins the next character to one, which an escaping by characters would pass over.
MARKUP = "\u0600<script>\u0600\"'&{{title}}"


class Visitor:
    """A browser's requests to one node."""

    def __init__(self, cluster, node=1):
        self.port, self.cookie = cluster.base + 999 + node, ""

    def ask(self, method, path, fields, **headers):
        query = urllib.parse.urlencode(fields)
        headers = {"Cookie": self.cookie, **{name.replace("_", "-"): value for name, value in headers.items()}}
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=30)
        try:
            connection.request(method, *([path, query] if method == "POST" else [f"{path}?{query}", None]), headers)
            answer = connection.getresponse()
            self.status, self.headers = answer.status, answer.headers
            self.cookie = answer.headers.get("Set-Cookie", self.cookie).split(";")[0]
            return answer.read().decode()
        finally:
            connection.close()

    def get(self, path="/", **fields):
        return self.ask("GET", path, fields)

    def post(self, path, **fields):
        return self.ask("POST", path, fields, Origin=f"http://127.0.0.1:{self.port}")

    def editor(self, **place):
        """The fields of a document's form."""
        page = self.get("/document", **place)
        text = html.unescape(re.search(r"<textarea[^>]*>(.*)</textarea>", page, re.DOTALL)[1])
        return {**place, "digest": re.search(r'name="digest" value="(\w+)"', page)[1], "document": text}


def test_the_first_line_says_what_is_wrong_and_what_to_do(cluster):
    visitor = Visitor(cluster)
    eventually(lambda: "All is well" in visitor.get(), "a whole cluster")
    cluster.run("kill", 3)
    eventually(lambda: "No answer from node 3; all data is served" in visitor.get(), "an election")
    cluster.run("kill", 2)
    page = eventually(lambda: (page := visitor.get()) and "No leader in groups 0, 1, 2" in page and page, "the loss")
    assert "Start nodes 2, 3" in page and "They cannot be listed" in page


def test_names_filters_and_documents_stay_text(cluster):
    visitor, name = Visitor(cluster), MARKUP.replace('"', "")
    collection = cluster.client()["\u0600<script>"][name]
    collection.insert_one({"_id": MARKUP, MARKUP: MARKUP})
    collection.create_index("a", name=MARKUP)
    place = {"db": collection.database.name, "collection": name}
    key = bson.json_util.dumps(MARKUP)
    pages = [
        visitor.get(),
        visitor.get("/database", db=place["db"]),
        visitor.get("/collection", **place, filter=f'{{"_id": {key}}}'),
        visitor.get("/collection", **place, filter=f'{{"_id": {key}}}', plan=1),
        visitor.get("/collection", **place, filter=MARKUP, sort=MARKUP, pipeline="</textarea>" + MARKUP),
        visitor.get("/document", **place, id=key),
        visitor.post("/document", **place, id=key, digest=MARKUP, document="</textarea>" + MARKUP),
    ]
    for page in pages:
        assert "<script>" not in page and '\u0600"' not in page and "<script>" in html.unescape(page)
    assert "default-src 'none'" in visitor.headers["Content-Security-Policy"]
    collection.drop()


def test_an_edit_changes_no_other_field_and_overwrites_nobody(cluster):
    visitor, stones = Visitor(cluster), cluster.client().edits.stones
    stone = {"_id": Int64(1), "long": Int64(2), "double": 3.0, "decimal": Decimal128("4.0"), "$odd": "a+b & c", "n": 1}
    stones.insert_one(stone)
    stones.database.command("collMod", "stones", validator={"n": {"$lt": 10}})
    form = visitor.editor(db="edits", collection="stones", id="1")

    def save(text):
        return visitor.post("/document", **{**form, "document": form["document"].replace('"n": 1', text)})

    for text, message in (('"n": 10', "failed validation"), ("n: 2", "is no JSON")):
        page = save(text)
        assert message in page and text in html.unescape(page)
    assert "Saved" in save('"n": 2')
    assert stones.with_options(RAW).find_one().raw == bson.encode({**stone, "n": 2})
    assert "Another has changed" in save('"n": 3') and stones.find_one()["n"] == 2


def test_no_other_site_and_no_link_can_make_it_act(cluster):
    visitor, stones = Visitor(cluster), cluster.client().links.stones
    stones.insert_one({"_id": 1, "n": 1})
    place = {"db": "links", "collection": "stones"}
    form = visitor.editor(**place, id="1") | {"document": '{"_id": 1}'}
    for origin in ("http://example.com", "null", f"http://127.0.0.1:{visitor.port + 7}"):
        visitor.ask("POST", "/document", form, Origin=origin)
        assert visitor.status == 403
    visitor.get("/document", **form)
    for stage in ('{"$out": "stones"}', '{"$merge": "stones"}'):
        assert "does not run" in visitor.get("/collection", **place, pipeline=f'[{{"$unset": "n"}}, {stage}]')
    assert "Another site" in visitor.ask("GET", "/collection", place, Sec_Fetch_Site="cross-site")
    assert stones.find_one() == {"_id": 1, "n": 1}


@pytest.fixture(scope="module")
def closed(tmp_path_factory):
    log = tmp_path_factory.mktemp("audit") / "audit.json"
    with running(Closed(CAIRN_AUDIT_PATH=str(log))) as cluster:
        cluster.owner.shop.stones.insert_one({"_id": 1, "kind": "granite"})
        cluster.owner.vault.gems.insert_one({"_id": 1, "kind": "opal"})
        cluster.audit = log
        yield cluster


def logged_in(cluster, name):
    visitor = Visitor(cluster)
    visitor.post("/login", user=name, password=PASSWORD, db="admin")
    assert visitor.status == 303 and "HttpOnly; SameSite=Strict" in visitor.headers["Set-Cookie"]
    return visitor


def test_users_log_in_and_have_their_own_rights(closed):
    stranger, place = Visitor(closed), {"db": "shop", "collection": "stones"}
    assert "shop" not in stranger.get() and stranger.status == 200
    assert "granite" not in stranger.get("/collection", **place) and stranger.status == 403
    name = closed.user("read@shop")
    for user in (name, "nobody"):
        assert "do not go together" in stranger.post("/login", user=user, password="wrong", db="admin")
    reader = logged_in(closed, name)
    page = reader.get()
    assert "shop" in page and "vault" not in page and "Running operations" not in page
    assert "granite" in reader.get("/collection", **place)
    assert "not authorized" in reader.get("/collection", db="vault", collection="gems")
    assert "not authorized" in reader.post("/document", **reader.editor(**place, id="1") | {"document": '{"_id": 1}'})
    reader.post("/end-operation", node=1, number=1)
    assert reader.status == 403
    eventually(lambda: re.search(f'"refusal".*{name}|{name}.*"refusal"', closed.audit.read_text()), "the audit")
    stolen = reader.cookie
    reader.post("/logout")
    reader.cookie = stolen
    assert "granite" not in reader.get("/collection", **place)
    reader = logged_in(closed, name)
    closed.owner.admin.command("dropUser", name)
    assert "granite" not in reader.get("/collection", **place)


def test_guessing_passwords_is_slowed_down(closed):
    name = closed.user()
    pages = [Visitor(closed).post("/login", user=name, password=f"guess {n}", db="admin") for n in range(30)]
    assert sum("too many tries" in page for page in pages) > 15


def test_an_operation_of_another_node_is_shown_and_ended(closed):
    owner, stones = logged_in(closed, "owner"), closed.login("owner", node=2).shop.stones
    numbers = {"$range": [0, 100_000]}
    endless = {"$reduce": {"input": numbers, "initialValue": 0, "in": {"$size": numbers}}}
    with ThreadPoolExecutor(1) as pool:
        ended = pool.submit(code, lambda: stones.find_one({"$expr": endless}, max_time_ms=60_000))
        form = r'(?s)shop.stones</td>.*?name="node" value="2">\s*<input type="hidden" name="number" value="(\d+)"'
        number = eventually(lambda: re.search(form, owner.get()), "the operation")[1]
        time.sleep(0.2)
        owner.post("/end-operation", node=2, number=number)
        assert ended.result() == 11601
    assert "shop.stones" in owner.get().split('id="slow"')[1]
