"""Drives the console in headless Chromium. A script error, CSP violation or request to another host fails a test."""

import os
import re
from pathlib import Path

import pytest
from playwright.sync_api import expect

from chromium import chromium

TIMEOUT_MS = 45_000
VIEWPORTS = {"desktop": {"width": 1280, "height": 900}, "phone": {"width": 390, "height": 844}}
expect.set_options(timeout=TIMEOUT_MS)


@pytest.fixture(scope="session")
def browser(tmp_path_factory):
    with chromium(tmp_path_factory.mktemp("browser")) as launched:
        yield launched


@pytest.fixture
def open_console(browser, http):
    """Opens the console in a new profile, and logs in unless `user` is None. `page.goto` takes paths."""
    contexts, problems = [], []

    def note_message(message):
        # Chromium logs every status from 400 on, and the tests provoke those.
        if message.type == "error" and "Failed to load resource" not in message.text:
            problems.append(message.text)

    def open_(user="root", password="taosdata", address=http, **options):
        base = f"http://{address}"
        options = {"viewport": {"width": 1360, "height": 900}, "timezone_id": "UTC", "locale": "en-US"} | options
        context = browser.new_context(base_url=base, **options)
        contexts.append(context)
        context.set_default_timeout(TIMEOUT_MS)
        context.on("weberror", lambda error: problems.append(str(error.error)))
        context.on("console", note_message)
        context.on("request", lambda sent: sent.url.removeprefix("blob:").startswith(base) or problems.append(sent.url))
        page = context.new_page()
        if user is not None:
            page.goto("/")
            page.get_by_label("User").fill(user)
            page.get_by_label("Password").fill(password)
            page.get_by_role("button", name="Log in").click()
            page.wait_for_url(re.compile(r"/console/(dashboards(/view\?id=\d+)?)?$"))
        return page

    yield open_
    for context in contexts:
        context.close()
    assert problems == []


@pytest.fixture
def page(open_console):
    """The Overview, logged in as root."""
    return open_console()


@pytest.fixture
def blank_page(open_console):
    """Logged in as root, with nothing loaded. It is quicker than `page`."""
    page, login = open_console(user=None), {"user": "root", "password": "taosdata"}
    assert page.request.post("/console/login", form=login, headers={"x-csrf-token": "none"}).ok
    return page


@pytest.fixture(params=VIEWPORTS)
def sized_page(blank_page, request):
    """Like `blank_page`. The test runs twice: at the width of a desktop and at that of a phone."""
    blank_page.set_viewport_size(VIEWPORTS[request.param])
    return blank_page


@pytest.fixture
def screenshot():
    """Saves a picture of the whole page for people to look at."""

    def save(page, name):
        page.screenshot(path=Path(os.environ["TIDEMARK_TEST_SCREENSHOTS"]) / f"{name}.png", full_page=True)

    return save


@pytest.fixture
def look(screenshot):
    """Saves a picture at each width, the phone's in the dark theme. Fails if the page scrolls sideways."""

    def save(page, name):
        original = page.viewport_size
        for (device, viewport), scheme in zip(VIEWPORTS.items(), ["light", "dark"], strict=True):
            page.set_viewport_size(viewport)
            page.emulate_media(color_scheme=scheme)
            page.evaluate("new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))")
            screenshot(page, f"{name}-{device}")
            assert page.evaluate("document.documentElement.scrollWidth") <= viewport["width"], f"{name} on a {device}"
        page.emulate_media(color_scheme="null")
        page.set_viewport_size(original)

    return save
