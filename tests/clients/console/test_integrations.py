"""The Integrations and Sources pages. Every sink is a loopback port that the test has bound."""

import base64
import os
import queue
import re
import socket
import struct
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlencode

import pytest
import requests
from paho.mqtt import publish
from playwright.sync_api import expect

ROOT = ("root", "taosdata")
PASSWORD = "Secret-pass-1"
SECRET = "s3cr3t-value"
HOSTILE = "<img src=x onerror=alert(1)> '\"` .. 电表"
WAIT_SEC = 45


class Receiver(BaseHTTPRequestHandler):
    """Records each request, and answers with the server's `status`."""

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        self.send_response(self.server.status)
        self.server.requests.put((self.command, self.path, self.headers, body))
        self.send_header("content-length", "0")
        self.end_headers()

    do_HEAD = do_PUT = do_POST

    def log_message(self, *_):
        pass


@pytest.fixture
def receiver():
    with ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as server:
        server.status, server.requests, server.url = 200, queue.Queue(), f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def port():
    """A bound socket. It refuses connections until the test calls `listen`."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        bound.settimeout(WAIT_SEC)
        yield bound


@pytest.fixture
def topic(sql, new_database, receiver, port):
    """A topic, and a database of the same name with the table `t`. All integrations end before their sinks do."""
    name = new_database("VGROUPS 1")
    sql(f"CREATE TABLE {name}.t (ts TIMESTAMP, note NCHAR(80))")
    sql(f"CREATE TOPIC {name} AS SELECT ts, tbname, note FROM {name}.t")
    yield name
    for row in sql("SHOW INTEGRATIONS"):
        sql(f"DROP INTEGRATION {quoted(row[0])}")


@pytest.fixture
def api(http):
    def call(path, body=None):
        response = requests.request("POST" if body else "GET", f"http://{http}/api/{path}", json=body, auth=ROOT)
        assert response.ok, response.text
        return response.json()

    return call


@pytest.fixture
def page(blank_page):
    return blank_page


def quoted(text):
    return "'" + text.replace("'", "''") + "'"


def press(page, name):
    page.get_by_role("button", name=name, exact=True).click()


def confirm(page, name, question):
    press(page, name)
    expect(page.get_by_role("dialog")).to_contain_text(question)
    press(page.get_by_role("dialog"), name)


def field(page, label):
    return page.get_by_label(label, exact=True)


def stat(page, label):
    return page.locator(".stat", has=page.get_by_text(label, exact=True)).locator(".value")


def test_an_http_integration_from_creation_to_deletion(page, sql, topic, receiver, screenshot):
    page.goto("/console/integrations")
    expect(page.get_by_text("No integrations")).to_be_visible()
    screenshot(page, "integrations-empty")
    page.get_by_role("link", name="HTTP").click()
    expect(field(page, "URL")).to_have_value("")
    field(page, "Name").fill(HOSTILE)
    field(page, "Topic").fill(topic)
    field(page, "URL").fill(receiver.url + "/in/${table}")
    press(page, "Add header")
    page.keyboard.type("X-Line")
    page.keyboard.press("Tab")
    page.keyboard.type("7")
    expect(field(page, "Token")).to_be_hidden()
    page.get_by_label("Authentication").select_option("bearer")
    field(page, "Token").fill(SECRET)
    field(page, "Body template").fill('{"text":\n "$[note]"}')
    expect(field(page, "Retries")).to_have_value("0")
    expect(page.get_by_label("When a message fails")).to_have_value("RETRY_ALL")
    page.get_by_label("When a message fails").select_option("SKIP_ALL")

    # An error leads to its field, also inside the closed section.
    page.get_by_text("Advanced").click()
    field(page, "Parallel requests").fill("5000")
    page.get_by_text("Advanced").click()
    press(page, "Create")
    expect(page.get_by_role("alert")).to_contain_text("0x7102")
    expect(field(page, "Parallel requests")).to_be_focused()
    screenshot(page, "integrations-form")
    field(page, "Parallel requests").fill("")

    # A check reports errors and warnings, and saves nothing.
    for status, outcome in [(503, "0x7103"), (405, "Warning")]:
        receiver.status = status
        press(page, "Check connection")
        expect(page.locator("form [data-output]")).to_contain_text(outcome)
        assert receiver.requests.get(timeout=WAIT_SEC)[0] == "HEAD"
    assert sql("SHOW INTEGRATIONS") == []

    receiver.status = 200
    press(page, "Create")
    expect(page.get_by_role("heading", level=1)).to_have_text(HOSTILE)
    sql(f"INSERT INTO {topic}.t VALUES (1, 'first')")
    _, path, headers, body = receiver.requests.get(timeout=WAIT_SEC)
    assert body == b'{"text":\n "first"}'
    assert (path, headers["x-line"], headers["authorization"]) == ("/in/t", "7", f"Bearer {SECRET}")
    expect(stat(page, "Processed")).to_have_text("1")
    assert SECRET not in page.content()
    screenshot(page, "integrations-detail")

    # Refused messages become dead letters and error events, 50 to a page.
    receiver.status = 500
    sql(f"INSERT INTO {topic}.t VALUES " + " ".join(f"({ts}, {quoted(HOSTILE)})" for ts in range(2, 55)))
    page.get_by_role("link", name="Dead letters").click()
    expect(page.locator("#dead-letter-count")).to_contain_text("53 kept")
    page.get_by_role("link", name="Show the newest").click()
    page.get_by_role("link", name="Next").click()
    expect(page.locator("tbody tr")).to_have_count(3)
    page.locator("summary").last.click()
    expect(page.locator("tbody tr").last).to_contain_text("500")
    expect(page.locator("pre").last).to_contain_text(re.compile('"ts":2,.*<img src=x'))
    screenshot(page, "integrations-dead-letters")
    receiver.status = 200
    press(page, "Retry all")
    expect(page.locator("#toast")).to_contain_text("53 dead letters")
    expect(page.locator("#dead-letter-count")).to_contain_text(re.compile(r"^0 kept"))
    page.get_by_role("link", name="Events").click()
    page.get_by_role("link", name="Errors").click()
    page.get_by_role("link", name="Next").click()
    expect(page.locator("tbody tr")).to_have_count(3)
    page.get_by_role("link", name="Lifecycle").click()
    press(page, "Restart")
    expect(page.locator("tbody")).to_contain_text("REINIT")

    # A disabled integration falls behind, until its backlog is skipped.
    confirm(page, "Disable", HOSTILE)
    expect(page.locator("tbody")).to_contain_text("UPDATED")
    expect(page.locator("h1 + .badge")).to_have_text("Disabled")
    screenshot(page, "integrations-events")
    sql(f"INSERT INTO {topic}.t VALUES (100, 'skipped')")
    page.get_by_role("navigation", name="Details").get_by_role("link", name="Overview").click()
    expect(stat(page, "Lag")).to_have_text(re.compile("^[1-9]"))
    page.get_by_text("Skip messages").click()
    confirm(page, "Skip", "never delivered")
    expect(stat(page, "Lag")).to_have_text("0")
    press(page, "Enable")
    expect(page.locator("h1 + .badge")).to_have_text("Active")
    confirm(page, "Delete", HOSTILE)
    expect(page.get_by_text("No integrations")).to_be_visible()


def sent_login(sink, receiver, port):
    """What a connection check sends to log in."""
    if sink == "HTTP":
        _, path, headers, _ = receiver.requests.get(timeout=WAIT_SEC)
        assert (path, headers["x-api-key"]) == (f"/?sig={SECRET}", SECRET)
        return base64.b64decode(headers["authorization"].split()[1])
    with port.accept()[0] as connection:
        greeting = connection.recv(4096)
        if sink == "MQTT":
            return greeting
        # AuthenticationCleartextPassword
        connection.sendall(struct.pack("!cii", b"R", 8, 3))
        return connection.recv(4096)


def test_an_edit_keeps_secrets_and_keys_that_the_form_lacks(page, api, topic, receiver, port):
    port.listen()
    server = {"host": "127.0.0.1", "port": str(port.getsockname()[1])}
    login = {"credentials": {"type": "BASIC", "username": "ann", "password": SECRET}}
    sasl = {"security.protocol": "sasl_plaintext", "sasl.mechanism": "PLAIN", "sasl.username": "ann"}
    sinks = {
        "HTTP": login | {"restEndpointUrl": f"{receiver.url}/?sig={SECRET}", "headers": {"X-Api-Key": SECRET, "N": 1}},
        "MQTT": login | server | {"clientId": HOSTILE, "qos": "2", "useMsgQoS": False, "retained": None},
        "POSTGRESQL": login | server | {"database": "d", "table": "t", "columns": {HOSTILE: "\n$[note]\r\n"}},
        "KAFKA": {
            "bootstrapServers": "{host}:{port}".format(**server),
            "acks": -1,
            "key": " two\nlines ",
            "otherProperties": sasl | {"sasl.password": SECRET, "linger.ms": 5},
        },
    }
    for sink, client in sinks.items():
        configuration = {"topicFilters": ["b/#", " a/+"]} if sink == "MQTT" else {"topics": [topic]}
        configuration |= {
            "clientConfiguration": client | {"future": [{"a": None}, 1.5]},
            "delivery": {"pollIntervalMs": 25, "ackStrategy": "retry_all"},
            "metadata": {"site": HOSTILE},
        }
        entity = {"name": sink, "type": sink, "enabled": False, "additionalInfo": {"note": "kept"}}
        path = "integration/" + api("integration", entity | {"configuration": configuration})["id"]
        before = api(path)

        page.goto(f"/console/integration/edit?name={sink}")
        assert SECRET not in page.content()
        press(page, "Save")
        expect(page.locator("#toast")).to_contain_text("Nothing was changed")
        assert SECRET not in page.content()
        assert api(path) == before
        assert api(f"events/INTEGRATION/{before['id']}/LC_EVENT")["totalElements"] == 1

        page.get_by_role("link", name="Edit").click()
        field(page, "Retries").fill("9")
        press(page, "Save")
        expect(page.locator("#toast")).to_contain_text(f"Saved {sink}")
        before["configuration"]["delivery"]["retries"] = 9
        assert api(path) == before
        if sink != "KAFKA":
            press(page, "Check connection")
            assert SECRET.encode() in sent_login(sink, receiver, port)
            expect(page.locator("#toast")).to_contain_text("works" if sink == "HTTP" else "0x7103")

    # Typing replaces a stored secret, and an outdated form is refused.
    page.goto("/console/integration/edit?name=HTTP")
    field(page, "Password").click()
    page.keyboard.type("new")
    press(page, "Check connection")
    assert sent_login("HTTP", receiver, port) == b"ann:new"
    expect(page.get_by_text("The connection works")).to_be_visible()
    changed = api("integrations?textSearch=HTTP")["data"][0]
    changed["configuration"]["metadata"] = {}
    api("integration", changed)
    press(page, "Save")
    expect(page.get_by_role("alert")).to_contain_text("changed after this form was opened")


def test_the_other_forms_and_a_list_with_the_failed_first(open_console, sql, api, topic, receiver, port, screenshot):
    page, number = open_console(color_scheme="dark"), port.getsockname()[1]
    server = {"Host": "127.0.0.1", "Port": str(number)}
    forms = {
        "Kafka": {"Bootstrap servers": f"127.0.0.1:{number}", "Kafka topic": "out"},
        "PostgreSQL": server | {"Database": "plant", "Table": "alerts", "User name": "ann"},
        "MQTT": server | {"Client id": "bridge"},
        "Redis": server | {"Stream": "alerts", "Entries to keep": "1000"},
        "RabbitMQ": server | {"Routing key": "alerts"},
        "E-mail": server | {"Sender": "db@plant.example", "Recipients": "ann@plant.example"},
    }
    sql(f"CREATE INTEGRATION alerts TYPE HTTP FROM TOPIC {topic} WITH ('restEndpointUrl' = '{receiver.url}')")
    for sink, values in forms.items():
        page.goto("/console/integration/new")
        page.get_by_role("link", name=re.compile(f"^{sink}")).click()
        for label, value in (values | {"Name": f"to {sink}", "Topic": topic}).items():
            field(page, label).fill(value)
        if sink == "MQTT":
            page.get_by_label("Source").select_option("MQTT messages")
            field(page, "Filter").fill("plant/#")
            page.get_by_label("Keep the message's QoS").uncheck()
            press(page, "Check connection")
            expect(page.get_by_role("alert")).to_contain_text("0x7103")
        else:
            page.get_by_label("Start at once").uncheck()
        screenshot(page, f"integrations-form-{sink.lower()}")
        press(page, "Create")
        expect(page.get_by_role("heading", level=1)).to_have_text(f"to {sink}")
    assert api("integrations?textSearch=MQTT")["data"][0]["configuration"] == {
        "topicFilters": ["plant/#"],
        "clientConfiguration": {"host": "127.0.0.1", "port": number, "clientId": "bridge", "useMsgQoS": False},
        "delivery": {"ackStrategy": "RETRY_ALL", "retries": 0},
    }

    page.goto("/console/integrations")
    expect(page.locator("tbody .badge")).to_have_text(["Failed", "Active", *["Disabled"] * 5])
    expect(page.locator("tbody tr").first).to_contain_text("refused")
    screenshot(page, "integrations")
    page.get_by_role("link", name="Disabled 5").click()
    page.get_by_role("searchbox").fill("KAF")
    page.keyboard.press("Enter")
    expect(page.locator("tbody a")).to_have_text(["to Kafka"])
    page.set_viewport_size({"width": 400, "height": 800})
    for name, path in [("list", "s"), ("detail", "?name=to+MQTT"), ("form", "/edit?name=alerts")]:
        page.goto(f"/console/integration{path}")
        assert page.evaluate("document.documentElement.scrollWidth") <= 400, name
        screenshot(page, f"integrations-narrow-{name}")


def test_a_source_from_creation_to_deletion(page, sql, new_database, port, screenshot):
    database, broker = new_database("VGROUPS 1"), int(os.environ["TIDEMARK_TEST_BROKER_PORT"])
    page.goto("/console/sources")
    page.get_by_role("link", name=re.compile("^MQTT")).click()
    values = {"Name": HOSTILE, "Host": "127.0.0.1", "Port": str(broker), "Topic filters": "plant/+/power\nother/#"}
    for label, value in (values | {"Database": database, "Super table": "meters", "Child table": "${key}"}).items():
        field(page, label).fill(value)
    press(page, "Create")
    expect(page.get_by_role("alert")).to_contain_text("unknown variable ${key}")
    field(page, "Child table").fill("m_$[meter]")
    press(page, "Add tag")
    page.keyboard.type("plant")
    page.keyboard.press("Tab")
    page.keyboard.type("${topic[1]}")
    press(page, "Check connection")
    expect(page.get_by_text("The connection works")).to_be_visible()
    screenshot(page, "sources-form")
    press(page, "Create")
    expect(page.locator("h1 + .badge")).to_have_text("Active")
    screenshot(page, "sources-detail")

    # A message that the mapping cannot store is retried after the mapping is corrected.
    publish.single("plant/7/power", '{"voltage": 231}', qos=1, hostname="127.0.0.1", port=broker)
    page.get_by_role("link", name="Dead letters").click()
    expect(page.locator("#dead-letter-count")).to_contain_text("1 kept")
    page.get_by_role("link", name="Edit").click()
    press(page, "Save")
    expect(page.locator("#toast")).to_contain_text("Nothing was changed")
    page.get_by_role("link", name="Edit").click()
    field(page, "Child table").fill("m_${topic[1]}")
    press(page, "Save")
    page.get_by_role("link", name="Dead letters").click()
    press(page, "Retry all")
    expect(page.locator("#toast")).to_contain_text("stored the rows of 1 dead letter")
    assert sql(f"SELECT tbname, plant, voltage FROM {database}.meters") == [["m_7", "7", 231]]
    confirm(page, "Delete", "Its tables stay")
    expect(page.get_by_text("No sources")).to_be_visible()

    # Line protocol needs no table.
    page.get_by_role("link", name=re.compile("^Kafka")).click()
    page.get_by_label("Payload format").select_option("LINE")
    page.get_by_label("Start at once").uncheck()
    servers = f"127.0.0.1:{port.getsockname()[1]}"
    values = {"Name": "lines", "Bootstrap servers": servers, "Kafka topics": "telegraf", "Database": database}
    for label, value in values.items():
        field(page, label).fill(value)
    press(page, "Create")
    expect(page.locator("h1 + .badge")).to_have_text("Disabled")
    page.get_by_role("navigation", name="Main").get_by_role("link", name="Devices").click()
    page.get_by_role("link", name="Sources").click()
    expect(page.locator("tbody tr")).to_contain_text(re.compile(f"lines.*Kafka.*telegraf.*{database}"))
    screenshot(page, "sources")
    sql("DROP SOURCE lines")


def test_a_user_sees_and_changes_only_their_own(open_console, sql, topic, receiver):
    sql(f"CREATE INTEGRATION roots TYPE HTTP FROM TOPIC {topic} DISABLED WITH ('restEndpointUrl' = '{receiver.url}')")
    sql(f"CREATE USER integrator PASS '{PASSWORD}'")
    page = open_console("integrator", PASSWORD)
    token = page.locator("meta[name=csrf-token]").get_attribute("content")

    def post(action, **form):
        return page.request.post(f"/console/integration/{action}", form=form, headers={"x-csrf-token": token})

    def get(path="", **params):
        return page.request.get(f"/console/integration{path}?{urlencode(params)}")

    form = {"type": "HTTP", "name": "own", "topics": topic, "clientConfiguration.restEndpointUrl": receiver.url}
    for response in [get("s"), get("/new", type="HTTP")]:
        assert response.ok and "GRANT CREATE INTEGRATION" in response.text() and "roots" not in response.text()
    assert [post(action, **form).status for action in ["save", "check-form"]] == [403, 403]
    assert receiver.requests.empty()

    sql("GRANT CREATE INTEGRATION TO integrator")
    sql(f"GRANT SUBSCRIBE ON {topic} TO integrator")
    assert post("save", **form).ok
    for tab in ["overview", "events", "dead-letters"]:
        response = get(name="own", tab=tab, page=10**30)
        assert response.ok and "error[" not in response.text()
        assert get(name="roots", tab=tab).status == 403
    for action in ["check", "enable", "disable", "restart", "skip", "delete"]:
        assert post(action, name="roots").status == 403
    assert post("save", stored="roots", **form).status == 403
    for change, message in [
        ({"name": "own"}, "already exists"),
        ({"name": "n" * 256}, "1 to 255 bytes"),
        ({"topics": ""}, "at least one topic"),
        ({"type": "FTP"}, "unknown type"),
        ({"delivery.retries": "-1"}, "must be an integer"),
        ({"metadata:name": "a", "metadata:value": "v" * 70_000}, "at most 65536"),
    ]:
        assert message in post("save", **form | change).text()

    # Without the privilege, the owner can still enable, disable and delete.
    sql("REVOKE CREATE INTEGRATION FROM integrator")
    page.goto("/console/integration?name=own")
    expect(page.locator("#integration .actions").locator("a, button")).to_have_text(["Enable", "Delete"])
    assert post("delete", name="own").ok
