"""The console in Chromium, which `scripts/test tools` installs. CAIRN_PICTURES names a folder for screenshots."""

import os
import shutil

import pytest
from closed import PASSWORD, Closed, running
from playwright.sync_api import expect, sync_playwright
from transfers import meanwhile


@pytest.fixture(scope="module")
def closed():
    with running(Closed()) as cluster:
        stones = cluster.owner.hill.stones
        stones.insert_many({"_id": n, "kind": ("slate", "flint")[n % 2], "weight": n} for n in range(45))
        stones.insert_one({"_id": "odd", "kind": "\u0600<img src=x onerror=alert(1)>"})
        stones.create_index("weight")
        yield cluster


@pytest.fixture(params=["light", "dark"])
def page(request, closed):
    """Logged in by the keyboard alone. It may ask no other host, and has to break none of its own policies."""
    home, troubles = f"http://127.0.0.1:{closed.base + 1000}", []
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        page = browser.new_page(base_url=home, color_scheme=request.param, viewport={"width": 1200, "height": 800})
        page.on("request", lambda asked: asked.url.startswith(home) or troubles.append(asked.url))
        page.on("pageerror", lambda error: troubles.append(error))
        page.on("console", lambda message: "Content Security Policy" in message.text and troubles.append(message.text))
        page.scheme = request.param
        page.goto("/login")
        expect(page.get_by_label("User", exact=True)).to_be_focused()
        for text, key in (("owner", "Tab"), (PASSWORD, "Enter")):
            page.keyboard.type(text)
            page.keyboard.press(key)
        expect(page.get_by_text("All is well")).to_be_visible(timeout=30_000)
        yield page
        browser.close()
    assert troubles == []


def look(page, name):
    if folder := os.environ.get("CAIRN_PICTURES"):
        page.screenshot(path=f"{folder}/{name}-{page.scheme}.png", full_page=True)


def press(page, role, name):
    """Gets to a link or a button by the tabulator, and presses it."""
    target = page.get_by_role(role, name=name).first
    for _ in range(60):
        if target.evaluate("element => element === document.activeElement"):
            with page.expect_navigation():
                return page.keyboard.press("Enter")
        page.keyboard.press("Tab")
    raise AssertionError(f"the keyboard does not reach {name}")


def test_documents_are_found_sorted_paged_explained_and_edited(page, closed):
    press(page, "link", "hill")
    expect(page.get_by_role("row").filter(has_text="stones")).to_contain_text("weight_1")
    look(page, "database")
    press(page, "link", "stones")
    page.get_by_label("Filter", exact=True).fill('{"weight": {"$gte": 5}}')
    page.get_by_label("Sort", exact=True).fill('{"weight": -1}')
    press(page, "button", "Run")
    expect(page.locator("article").first).to_contain_text('"weight": 44')
    look(page, "documents")
    press(page, "link", "Next")
    expect(page.locator("article")).to_have_count(20)
    expect(page.get_by_role("link", name="Next")).to_have_count(0)
    press(page, "button", "Plan")
    expect(page.locator(".verdict")).to_contain_text("IXSCAN")
    look(page, "plan")
    page.get_by_text("Pipeline").click()
    page.locator("textarea").fill('[{"$sortByCount": "$kind"}]')
    press(page, "button", "Run")
    expect(page.locator("article").first).to_contain_text('"count": 20')
    page.goto('/collection?db=hill&collection=stones&filter={"_id":"odd"}')
    expect(page.locator("article")).to_contain_text("<img src=x")
    press(page, "link", "Edit")
    editor = page.get_by_label("The document")
    editor.fill(editor.input_value().replace('"kind"', f'"{page.scheme}": "a + b",\n"kind"'))
    press(page, "button", "Save")
    expect(page.get_by_role("status")).to_have_text("Saved.")
    look(page, "editor")
    assert closed.owner.hill.stones.find_one({"_id": "odd"})[page.scheme] == "a + b"


def test_the_overview_follows_the_cluster_and_fits_a_telephone(page, closed):
    lightness = page.evaluate("getComputedStyle(document.body).backgroundColor.match(/\\d+/)[0]")
    assert (int(lightness) > 128) == (page.scheme == "light")
    with meanwhile(lambda _: closed.owner.hill.stones.find_one()):
        expect(page.locator("figure").first.locator("b")).not_to_have_text("0", timeout=40_000)
    closed.run("kill", 3)
    try:
        expect(page.locator("#verdict")).to_contain_text("No answer from node 3", timeout=20_000)
        look(page, "overview")
    finally:
        closed.run("start", 3)
    expect(page.locator("#verdict")).to_contain_text("All is well", timeout=30_000)
    page.set_viewport_size({"width": 380, "height": 700})
    assert page.evaluate("document.documentElement.scrollWidth") <= 380
    look(page, "telephone")
