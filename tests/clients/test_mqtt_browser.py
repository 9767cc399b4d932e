"""MQTT.js in pages in Chromium. The server accepts anonymous clients, and allows the origin of one page."""

import contextlib
import os
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from playwright.sync_api import Page

from chromium import chromium

URLS = [f"ws://{os.environ['TIDEMARK_TEST_MQTT_WS']}/mqtt", f"wss://{os.environ['TIDEMARK_TEST_MQTT_WSS']}/"]
# Returns the message that the client has sent to itself, or the reason code of its refusal.
ROUND_TRIP = """async ([url, options]) => {
    let client;
    try {
        client = await mqtt.connectAsync(url, { reconnectPeriod: 0, ...options }, false);
    } catch (error) {
        return error.code ?? error.message;
    }
    const received = new Promise((resolve) => client.on("message", (topic, payload) => resolve(`${topic} ${payload}`)));
    await client.subscribeAsync("page/+", { qos: 2 });
    await client.publishAsync("page/a", "grüß", { qos: 2 });
    const message = await received;
    await client.endAsync();
    return message;
}"""


class EmptyPage(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()


@contextlib.contextmanager
def web_server(port: int) -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", port), EmptyPage) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture(scope="module")
def page(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Page]:
    with chromium(tmp_path_factory.mktemp("browser")) as browser:
        yield browser.new_page(ignore_https_errors=True)


def load(page: Page, port: int) -> None:
    """Opens a page of this port, with MQTT.js."""
    with web_server(port) as origin:
        page.goto(origin)
    page.add_script_tag(path=Path(os.environ["NODE_PATH"]) / "mqtt/dist/mqtt.min.js")


def test_a_page_of_an_allowed_origin_subscribes_and_publishes(page: Page) -> None:
    load(page, int(os.environ["TIDEMARK_TEST_ALLOWED_PORT"]))
    for url in URLS:
        for options in ({"protocolVersion": 3, "protocolId": "MQIsdp"}, {"protocolVersion": 4}, {"protocolVersion": 5}):
            assert page.evaluate(ROUND_TRIP, [url, options]) == "page/a grüß", (url, options)


def test_a_page_of_a_foreign_origin_needs_a_password(page: Page) -> None:
    load(page, 0)
    for url in URLS:
        assert page.evaluate(ROUND_TRIP, [url, {"protocolVersion": 4}]) == 0x05
        assert page.evaluate(ROUND_TRIP, [url, {"protocolVersion": 5}]) == 0x87
        assert page.evaluate(ROUND_TRIP, [url, {"username": "root", "password": "taosdata"}]) == "page/a grüß"
