"""Rule chains, queues, alarms and streams."""

import json
import re
from pathlib import Path

import pytest
import requests
from playwright.sync_api import expect

EXAMPLE = (Path(__file__).parents[3] / "examples/chains/high_temperature.json").read_text()
HOSTILE = "<img src=x onerror=alert(1)> '\"`../温度"
PASSWORD = "Secret-pass-1"
PREFIX = "org.thingsboard.rule.engine."


class Client:
    """The console without a browser."""

    def __init__(self, http, user="root", password="taosdata"):
        self.base, self.session = f"http://{http}/console/", requests.Session()
        self.session.headers["x-csrf-token"] = "none"
        self.post("login", user=user, password=password)
        self.session.headers["x-csrf-token"] = re.search(r'csrf-token" content="([^"]+)', self.get("rules").text)[1]

    def get(self, path, **params):
        return self.session.get(self.base + path, params=params)

    def post(self, path, **fields):
        return self.session.post(self.base + path, fields)

    def edit(self, name, index, configuration, **fields):
        node = re.search(r"node=(\d+)", self.get("chain", name=name).text)[1]
        revision = re.search(r'data-revision="(\d+)', self.get("chain", name=name).text)[1]
        fields = {"revision": revision, "node": node, "configuration": json.dumps(configuration)} | fields
        return self.post("chain/node", name=name, index=index, **fields)


@pytest.fixture
def page(blank_page):
    return blank_page


def chain_file(name, *nodes):
    nodes = [{"type": PREFIX + kind, "name": kind, "configuration": configuration} for kind, configuration in nodes]
    return json.dumps({"ruleChain": {"name": name}, "metadata": {"firstNodeIndex": 0, "nodes": nodes}})


def confirm(page, text):
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text(text)
    dialog.locator("[value=confirm]").click()


def row_of(page, table, text):
    return page.get_by_role("region", name=table, exact=True).get_by_role("row").filter(has_text=text)


def selection(page):
    return page.evaluate("(e = document.activeElement, [e.name, e.value.slice(e.selectionStart, e.selectionEnd)])")


def test_a_chain_is_imported_fed_and_edited(page, sql, new_database, screenshot):
    db = new_database("VGROUPS 1")
    sql(f"CREATE STABLE {db}.climate (ts TIMESTAMP, temperature DOUBLE) TAGS (site INT)")
    sql(f"CREATE TOPIC climate AS STABLE {db}.climate")
    sql("CREATE QUEUE alerts")

    def write(*temperatures):
        rows = (f"{db}.t{t} USING {db}.climate TAGS (1) VALUES (now, {t})" for t in temperatures)
        sql("INSERT INTO " + " ".join(rows))

    def choose(content):
        page.get_by_label("File", exact=False).first.set_input_files(
            {"name": "chain.json", "mimeType": "application/json", "buffer": content}
        )

    # Files are decoded as on the command line.
    page.goto("/console/rules")
    choose(b'{\r\n"a\xff')
    expect(page.get_by_role("alert")).to_contain_text("not valid UTF-8 at line 2, column 3")
    choose(b"")
    expect(page.get_by_role("alert")).to_contain_text("it is empty")
    choose(EXAMPLE.encode("utf-16-be"))
    expect(page.get_by_role("alert")).to_contain_text("UTF-16 without a byte order mark")
    for encoding in ["utf-8", "utf-16-be", "utf-16-le"]:
        choose(("\ufeff" + EXAMPLE + encoding).replace("\n", "\r\n").encode(encoding))
        expect(page.get_by_label("Or paste")).to_have_value(EXAMPLE + encoding)
    page.get_by_label("Or paste").fill(EXAMPLE)
    screenshot(page, "rules")
    page.get_by_role("button", name="Import", exact=True).click()

    # The chain's page leads to a flow of messages.
    page.wait_for_url("**/console/chain?*")
    page.get_by_label("Root chain of").select_option("alerts")
    page.get_by_role("button", name="Make root").click()
    confirm(page, "The messages of queue alerts no longer enter Default")
    page.get_by_label("Topic", exact=True).fill("climate")
    page.get_by_label("Start with").select_option("The oldest retained row")
    write(40, 60, 70)
    page.get_by_role("button", name="Bind", exact=True).click()
    compare = row_of(page, "Nodes", re.compile("^Compare with 50switch"))
    expect(compare.locator(".number")).to_have_text(["3", "0"])
    expect(page.locator("#chain-graph")).to_contain_text("2 messages")

    # Errors select their place, and a saved node keeps its counts.
    page.locator("#chain-graph a", has_text="Compare with 50").click()
    script, settings, save = page.get_by_label("jsScript"), page.get_by_label("(JSON)"), page.get_by_text("Save").first
    for area, text, error, place in [
        (settings, '{\n  "温度": x\n}', "line 2, column 9", ["configuration", "x"]),
        (settings, '{"scriptLang": "Lua"}', "scriptLang", ["configuration", '"']),
        (script, "var a = 1;\nreturn );", "line 2", ["jsScript", ")"]),
    ]:
        before = area.input_value()
        area.fill(text)
        save.click()
        expect(page.locator("#node .error")).to_contain_text(error)
        assert selection(page) == place
        area.fill(before)
    script.fill("if (msg.temperature > 99) throw new Error('sensor fault');\nreturn ['Hot'];")
    save.click()
    expect(page.locator("#toast")).to_contain_text("Saved")
    write(100)
    expect(compare.locator(".number")).to_have_text(["4", "1"])
    screenshot(page, "rules-chain")
    page.set_viewport_size({"width": 400, "height": 800})
    page.emulate_media(color_scheme="dark")
    assert page.evaluate("document.documentElement.scrollWidth") <= 400
    screenshot(page, "rules-chain-narrow")
    page.set_viewport_size({"width": 1360, "height": 900})

    # A concurrent change is not overwritten.
    script.fill("return [];")
    sql("CREATE OR REPLACE RULE CHAIN FROM JSON '" + EXAMPLE.replace("'", "''") + "'")
    expect(page.locator("#node-stale")).to_be_visible()
    save.click()
    expect(page.locator("#node .error")).to_contain_text("has changed since it was read")
    expect(script).to_have_value("return [];")
    with page.expect_download() as download:
        page.get_by_role("link", name="Export").click()
    assert download.value.suggested_filename == "High temperature.json"
    assert "msg.temperature > 50" in Path(download.value.path()).read_text()

    page.once("dialog", lambda unsaved: unsaved.accept())
    page.goto("/console/queues")
    expect(row_of(page, "Queues", "alerts")).to_contain_text(re.compile("Running.*sensor fault"))
    screenshot(page, "rules-queues")
    page.get_by_role("link", name="alerts", exact=True).click()
    expect(row_of(page, "Dead letters", "sensor fault")).to_contain_text("climate")
    expect(row_of(page, "Errors", "sensor fault")).to_be_visible()
    expect(row_of(page, "Partitions", "climate")).to_be_visible()
    screenshot(page, "rules-queue")
    page.get_by_role("button", name="Unbind").click()
    confirm(page, "Unbind climate from queue alerts")
    expect(page.locator("#queue-status")).to_contain_text("Unused")
    page.get_by_role("button", name="Retry all").click()
    expect(page.locator("#toast")).to_contain_text("put 1 dead letter back")


def test_several_files_are_imported_together(page, sql):
    foreign = "11111111-2222-3333-4444-555555555555"
    caller = chain_file("caller", ("flow.TbRuleChainInputNode", {"ruleChainId": foreign}))
    texts = [caller, chain_file("called", ("flow.TbAckNode", {}))]
    files = [{"name": "chain.json", "mimeType": "application/json", "buffer": text.encode()} for text in texts]
    page.goto("/console/rules")
    page.locator("#import [type=file]").set_input_files(files)
    expect(page.get_by_label("Or paste")).to_have_value(re.compile("called"))
    page.get_by_label("Refuse unsupported").check()
    page.get_by_role("button", name="Import", exact=True).click()
    expect(page.get_by_role("alert")).to_contain_text(foreign)
    page.locator("#import [name=links]").fill(f"{foreign}=called")
    page.get_by_role("button", name="Import", exact=True).click()
    expect(page.locator("#import")).to_contain_text("Imported caller, called.")
    for name in ["caller", "called"]:
        sql(f"DROP RULE CHAIN {name}")


def test_replacing_and_deleting_ask_first(page, sql):
    def submit(configuration):
        page.get_by_label("Or paste").fill(chain_file(HOSTILE, ("flow.TbAckNode", configuration)))
        page.get_by_role("button", name="Import", exact=True).click()

    page.goto("/console/rules")
    submit({"first": 1})
    expect(page.locator("#import")).to_contain_text(re.compile("Imported.*Warning.*first"))
    submit({})
    expect(page.locator("#import")).to_contain_text(f"The stored chain {HOSTILE} is replaced")
    stored = page.request.get("/console/chain/export", params={"name": HOSTILE}).json()
    assert stored["metadata"]["nodes"][0]["configuration"] == {"first": 1}
    page.get_by_role("button", name="Replace and import").click()
    expect(page.get_by_role("heading", level=1)).to_have_text(HOSTILE)
    page.get_by_role("button", name="Delete").click()
    confirm(page, HOSTILE)
    page.wait_for_url("**/console/rules")
    assert HOSTILE not in [row[0] for row in sql("SHOW RULE CHAINS")]


def test_an_edit_keeps_secrets_and_stubs(http, sql):
    for user in ["author", "guest"]:
        sql(f"CREATE USER {user} PASS '{PASSWORD}'")
    sql("GRANT CREATE INTEGRATION TO author")
    root, author, guest = Client(http), Client(http, "author", PASSWORD), Client(http, "guest", PASSWORD)
    # No queue feeds this chain, so it calls nothing.
    call = {"restEndpointUrlPattern": f"http://{http}/hook", "headers": {"Authorization": "hidden-value"}}
    file = chain_file("calls", ("rest.TbRestApiCallNode", call), ("sms.TbSendSmsNode", {}))
    assert "0x7121" in author.post("rules/import", text=file, strict="true").text
    assert "Imported" in author.post("rules/import", text=file).text

    page = author.get("chain", name="calls").text
    editor = author.get("chain", name="calls", node=re.search(r"node=(\d+)", page)[1]).text
    assert "***" in editor and "hidden-value" not in editor
    masked = call | {"headers": {"Authorization": "***"}}
    assert author.edit("calls", 0, masked | {"requestMethod": "PUT"}).json()["notice"] == "Saved."
    moved = root.edit("calls", 0, masked | {"restEndpointUrlPattern": f"http://{http}/other"})
    assert "only the owner author" in moved.text
    assert "nodes[9]" in author.edit("calls", 9, {}).text
    assert "0x03d3" in author.edit("calls", 0, masked, revision=0).text
    assert json.loads(author.get("chain/export", name="calls").text)["metadata"]["nodes"][0]["configuration"] == (
        masked | {"requestMethod": "PUT"}
    )

    for path in ["rules", "queues", "queue?name=Main", "alerts", "alert/new", "alarms", "streams"]:
        for client in [author, guest]:
            response = client.get(path)
            assert response.ok and "error[" not in response.text, path
    assert "GRANT CREATE INTEGRATION TO guest" in guest.get("rules").text
    assert "does not exist" in guest.get("chain/export", name="calls").text
    assert "only root" in author.post("chain/root", name="calls", queue="Main").text


def test_alarms_are_filtered_acknowledged_and_cleared(page, http, sql, new_database, screenshot):
    db = new_database("VGROUPS 1")
    sql(f"CREATE STABLE {db}.pumps (ts TIMESTAMP, level VARCHAR(16)) TAGS (site INT)")
    sql(f"CREATE TOPIC pumps AS STABLE {db}.pumps")
    sql("CREATE QUEUE pumps")
    raising = {"alarmType": HOSTILE, "severity": "$[level]", "dynamicSeverity": True}
    file = chain_file("pumps", ("action.TbCreateAlarmNode", raising))
    root = Client(http)
    root.post("rules/import", text=file)
    root.post("chain/root", name="pumps", queue="pumps")
    root.post("queue/bind", queue="pumps", topic="pumps")
    levels = ["MAJOR"] + ["MINOR"] * 52
    rows = (f"{db}.pump{n} USING {db}.pumps TAGS (1) VALUES (now, '{level}')" for n, level in enumerate(levels))
    sql("INSERT INTO " + " ".join(rows))

    page.goto("/console/alarms?severity=MINOR")
    expect(page.locator(".pager")).to_contain_text("of 52")
    page.get_by_role("link", name="Next").click()
    expect(row_of(page, "Alarms", HOSTILE)).to_have_count(2)
    page.get_by_role("link", name="Previous").click()
    expect(row_of(page, "Alarms", HOSTILE)).to_have_count(50)
    page.get_by_role("button", name="Acknowledge this page").click()
    confirm(page, "Acknowledge 50 alarms")
    expect(page.locator("#alarm-counts")).to_contain_text("52active, 2 not acknowledged")
    page.get_by_label("Severity").select_option("Major")
    page.get_by_role("button", name="Search").click()
    major = row_of(page, "Alarms", "pump0")
    major.get_by_text(HOSTILE).click()
    screenshot(page, "rules-alarms")

    # READ shows an alarm, and changing it takes WRITE.
    sql(f"CREATE USER watcher PASS '{PASSWORD}'")
    watcher = Client(http, "watcher", PASSWORD)
    assert "No alarms" in watcher.get("alarms").text
    sql(f"GRANT READ ON {db}.* TO watcher")
    assert "Needs WRITE" in watcher.get("alarms").text
    assert not watcher.post("alarms/clear", id=major.get_attribute("data-key")).ok
    assert "0 of 1 alarms" in watcher.post("alarms/acknowledge-page", id=major.get_attribute("data-key")).text
    assert "1 to 50" in root.post("alarms/acknowledge-page", id=[major.get_attribute("data-key")] * 51).text

    major.get_by_role("button", name="Acknowledge").click()
    expect(major).to_contain_text("Active, acknowledged")
    major.get_by_role("button", name="Clear").click()
    confirm(page, f"{HOSTILE} of pump0")
    expect(page.locator("#alarms")).to_contain_text("No alarm matches")
    assert sql("SELECT `status` FROM _executor.alarms WHERE originator = 'pump0'") == [["CLEARED_ACK"]]
    assert "pump0" in root.get("alarms", status="cleared").text


def test_a_stuck_partition_is_skipped(page, http, sql, new_database, screenshot):
    """It uses up the rate limit of error events, so tests that read those come before it."""
    db = new_database("VGROUPS 1")
    sql(f"CREATE TABLE {db}.meter (ts TIMESTAMP, volts INT)")
    sql(f"CREATE TOPIC strict AS SELECT ts, volts FROM {db}.meter")
    retries = "'retries' = 0, 'pauseBetweenRetries' = 0, 'maxPauseBetweenRetries' = 0"
    sql(f"CREATE QUEUE strict WITH ('processingStrategy.type' = 'RETRY_FAILED', {retries})")
    script = {"scriptLang": "JS", "jsScript": "if (msg.volts < 0) throw new Error('negative'); return true;"}
    root = Client(http)
    root.post("rules/import", text=chain_file("strict", ("filter.TbJsFilterNode", script)))
    root.post("chain/root", name="strict", queue="strict")
    root.post("queue/bind", queue="strict", topic="strict")
    sql(f"INSERT INTO {db}.meter VALUES (now, -1)")

    page.goto("/console/queue?name=strict")
    expect(row_of(page, "Partitions", "strict")).to_contain_text("Stuck")
    assert "enabled" not in page.get_by_role("link", name="ALTER QUEUE").get_attribute("href")
    assert "nothing was changed" in root.post("queue/skip", queue="strict", partition=0, version=1).text
    assert "no partition=9" in root.post("queue/skip", queue="strict", partition=9).text
    version = int(re.search(r"version=(\d+)", page.locator("#queue-status").inner_text())[1])
    page.get_by_text("Skip messages").click()
    page.get_by_label("Partition", exact=True).fill("0")
    page.get_by_label("Continue at version").fill(str(version + 1))
    screenshot(page, "rules-queue-stuck")
    page.keyboard.press("Enter")
    confirm(page, "never processed")
    expect(page.locator("#queue-status .badge")).to_have_text("Running")
    expect(page.locator("#queue-status .value").first).to_have_text("0")


def test_a_stream_shows_its_lag_and_is_paused_resumed_and_dropped(page, sql, new_database, screenshot):
    page.goto("/console/streams")
    expect(page.get_by_text("No streams")).to_be_visible()
    db = new_database("VGROUPS 1")
    sql(f"CREATE TABLE {db}.meter (ts TIMESTAMP, volts INT)")
    query = f"SELECT _wstart AS ts, MAX(volts) AS volts FROM {db}.meter INTERVAL(1m)"
    sql(f"CREATE STREAM peaks TRIGGER AT_ONCE INTO {db}.peaks AS {query}")
    stream = row_of(page, "Streams", "peaks")
    stream.get_by_role("button", name="Pause").click()
    expect(stream).to_contain_text("Paused")
    sql(f"INSERT INTO {db}.meter VALUES (now, 230)")
    lag = stream.locator(".number").first
    expect(lag).not_to_have_text("0")
    stream.locator("summary").click()
    expect(stream.locator("pre")).to_contain_text(query)
    screenshot(page, "rules-streams")
    stream.get_by_role("button", name="Resume", exact=True).click()
    expect(lag).to_have_text("0")
    assert sql(f"SELECT volts FROM {db}.peaks") == [[230]]

    stream.get_by_role("button", name="Pause").click()
    expect(stream).to_contain_text("Paused")
    sql(f"INSERT INTO {db}.meter VALUES (now - 1h, 111)")
    stream.get_by_role("button", name="Skip and resume").click()
    confirm(page, "skip its backlog")
    expect(stream).to_contain_text("Ready")
    sql(f"INSERT INTO {db}.meter VALUES (now + 1h, 240)")
    page.reload()
    expect(lag).to_have_text("0")
    assert sql(f"SELECT volts FROM {db}.peaks ORDER BY ts") == [[230], [240]]
    stream.get_by_role("button", name="Drop").click()
    confirm(page, "Drop the stream peaks")
    expect(page.get_by_text("No streams")).to_be_visible()
