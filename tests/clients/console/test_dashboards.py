"""Dashboards: building, filtering, arranging, sharing, failing panels, refreshing, export and import."""

import json
import math
import re
import time
from pathlib import Path
from urllib.parse import urlencode

import pytest
from playwright.sync_api import expect

HOSTILE = "<img src=x onerror=alert(1)>`\"'电表"
ROOMS = ["cellar", "kitchen", HOSTILE]
MINUTES = 180
DEMO = Path(__file__).parents[3] / "tools/demo/src/live/dashboard.json"


def quoted(text):
    return "'" + text.replace("'", "''").replace("\\", "\\\\") + "'"


def button(scope, name):
    return scope.get_by_role("button", name=name, exact=True)


def panel(page, title):
    return page.get_by_role("region", name=title, exact=True)


def choose(page, title, option):
    page.get_by_label(f"Options of {title}", exact=True).click()
    panel(page, title).get_by_text(option, exact=True).click()


@pytest.fixture(scope="module")
def create(sql):
    """Stores a dashboard and returns its URL. Each room of home.s has a row for every minute of three hours."""
    sql("CREATE DATABASE home PRECISION 'us'")
    sql("CREATE STABLE home.s (ts TIMESTAMP, t DOUBLE, battery INT) TAGS (room VARCHAR(64), floor INT)")
    now = int(time.time()) - 1
    for floor, room in enumerate(ROOMS):
        rows = [
            f"({(now - 60 * age) * 10**6}, {12.5 + 4 * floor + math.sin(age / 9)}, {90 - floor})"
            for age in range(MINUTES)
        ]
        sql(f"INSERT INTO home.s{floor} USING home.s TAGS ({quoted(room)}, {floor}) VALUES {''.join(rows)}")

    def create_(name, panels, **fields):
        sql(f"CREATE DASHBOARD {name} AS {quoted(json.dumps({'refresh': 'off', 'panels': panels} | fields))}")
        return f"/console/dashboards/view?name={name}"

    return create_


def test_a_dashboard_is_built_without_sql(sized_page, create, screenshot):
    page = sized_page
    name = f"{HOSTILE} {page.viewport_size['width']}"
    page.goto("/console/dashboards")
    page.get_by_role("form", name="New dashboard").get_by_label("Name").fill(name)
    button(page, "Create").click()
    page.locator("#builder-table").select_option(label="home.s")
    page.locator("#builder-split").select_option("room")
    expect(page.locator("#preview .chart-key")).to_have_text(sorted(ROOMS))
    page.get_by_label("Title").fill(HOSTILE)
    page.get_by_label("Unit").fill("<b>°C")
    screenshot(page, f"dashboard-editor-{page.viewport_size['width']}")
    button(page, "Save panel").click()
    expect(panel(page, HOSTILE).locator(".chart-series")).to_have_count(3)

    page.get_by_role("link", name="Add panel").click()
    page.locator("#builder-column").select_option("battery")
    expect(page.get_by_label("Title")).to_have_value("battery")
    page.get_by_label("Single value").check()
    expect(page.locator("#preview .tile-value")).to_have_text(["90", "89", "88"])
    button(page, "Save panel").click()
    page.get_by_label("Tag value").select_option(HOSTILE)
    expect(panel(page, "battery").locator(".tile-value")).to_have_text(["88"])
    expect(panel(page, HOSTILE).locator(".chart-key")).to_have_text([HOSTILE])
    expect(page.get_by_role("heading", level=1)).to_have_text(name)
    assert page.locator("main :is(img, b)").count() == 0
    assert page.evaluate("document.documentElement.scrollWidth") <= page.viewport_size["width"]


def test_a_query_is_saved_from_the_query_page(blank_page, create):
    page = blank_page
    page.goto("/console/query?" + urlencode({"sql": "SELECT room, MAX(battery) FROM home.s GROUP BY room;"}))
    page.get_by_text("Add to dashboard").click()
    expect(page.get_by_label("Single value")).to_be_checked()
    page.get_by_label("SQL", exact=True).fill("DROP DATABASE home")
    page.locator("[name=id]").select_option(label="New dashboard")
    page.get_by_label("Its name").fill("From the editor")
    button(page, "Save panel").click()
    expect(page.locator("[data-output]")).to_contain_text("exactly one SELECT")
    page.get_by_label("SQL", exact=True).fill("SELECT COUNT(*) FROM home.s WHERE ts > NOW - 90s")
    expect(page.locator("#preview")).to_contain_text("replaces the query's own bounds")
    page.get_by_label("Time range", exact=True).select_option("6h")
    button(page, "Save panel").click()
    expect(panel(page, "s").locator(".tile-value")).to_have_text(str(3 * MINUTES))


def test_plain_queries_follow_the_range_and_the_tag_in_both_modes(blank_page, create, sql, look):
    page = blank_page
    sql("CREATE VIEW home.warm AS SELECT ts, room, t FROM home.s WHERE t > 0")
    counts = [
        ("tdengine", "SELECT COUNT(*) FROM s WHERE ts > NOW - 1s"),
        ("tdengine", "SELECT SUM(n) FROM (SELECT COUNT(*) n FROM home.s PARTITION BY tbname INTERVAL($interval))"),
        ("tdengine", "SELECT COUNT(*) FROM s a JOIN s b ON a.ts = b.ts AND a.room = b.room"),
        ("standard", "WITH s AS (SELECT * FROM s WHERE ts > now()) SELECT count(*) FROM s"),
        ("standard", "SELECT count(*) FROM s a LEFT JOIN home.s b ON a.ts = b.ts AND a.room = b.room"),
        ("standard", "SELECT count(*) FROM warm"),
    ]
    charts = [
        ("tdengine", "SELECT ts, t FROM s"),
        ("tdengine", "SELECT _wstart, tbname, AVG(t) FROM home.s PARTITION BY tbname INTERVAL(1m)"),
        ("tdengine", "SELECT AVG(t) FROM s PARTITION BY floor INTERVAL(5m) FILL(NULL)"),
        ("standard", "SELECT ts, t FROM s"),
        ("standard", "SELECT time_bucket($interval, ts), avg(t) FROM s GROUP BY 1, room"),
        ("standard", "SELECT time_bucket_gapfill('5 min', ts), floor, avg(t) FROM s GROUP BY 1, 2"),
    ]
    panels = [
        {"title": text, "type": kind, "sql": text, "dialect": dialect, "database": "home"}
        for kind, queries in [("chart", charts), ("value", counts)]
        for dialect, text in queries
    ]
    page.goto(create("plain", panels, range="6h"))

    def shows(rooms, rows):
        expect(page.locator(".tile-value")).to_have_text([str(rooms * rows)] * len(counts))
        expect(page.locator(".chart-series")).to_have_count(rooms * len(charts))

    shows(3, MINUTES)
    page.get_by_label("Tag value").select_option(HOSTILE)
    shows(1, MINUTES)
    page.get_by_label("Time range").select_option("")
    start = sql("SELECT CAST(FIRST(ts) AS BIGINT) FROM home.s")[0][0] // 10**6
    for label, seconds in [("From", start), ("To", start + 1800)]:
        text = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds))
        page.get_by_label(label, exact=True).fill(text.removesuffix(":00"))
    button(page, "Apply").click()
    shows(1, 30)
    assert f"from={start}000" in page.url
    page.reload()
    shows(1, 30)
    expect(page.get_by_label("Tag value")).to_have_value(HOSTILE)
    page.get_by_label("Tag", exact=True).select_option("floor")
    shows(3, 30)
    look(page, "dashboard-plain")
    page.get_by_label("Tag value").select_option("1")
    expect(page.locator(".tile-value").first).to_have_text("30")
    expect(page.locator(".panel").last).to_contain_text("Not filtered by floor")

    box = page.locator(".chart-plot").first.bounding_box()
    page.mouse.move(box["x"] + box["width"] * 0.51, box["y"] + 20)
    page.mouse.down()
    page.mouse.move(box["x"] + box["width"] * 0.71, box["y"] + 20)
    page.mouse.up()
    expect(page.locator(".tile-value").first).to_have_text("6")
    page.go_back()
    expect(page.locator(".tile-value").first).to_have_text("30")

    page.goto("/console/dashboards/view?name=plain&from=2020-01-01&to=2020-01-02")
    button(page, "Go to that time").first.click()
    shows(3, MINUTES)


def test_calendar_bounds_decide_alone_in_the_zone_of_the_dashboard(blank_page, create, sql):
    page = blank_page
    sql("CREATE TABLE home.yields (ts TIMESTAMP, kwh INT)")
    # In Tokyo, only the second and the third row are from November.
    times = ["2025-10-31T14:00:00Z", "2025-10-31T15:00:00Z", "2025-10-31T21:00:00Z", "2025-11-30T15:00:00Z"]
    sql("INSERT INTO home.yields VALUES " + "".join(f"('{ts}', {2**n})" for n, ts in enumerate(times)))
    november = "FROM home.yields WHERE ts >= '2025-11-01' AND ts < '2025-12-01'"
    sql(f"CREATE VIEW home.november AS SELECT ts, kwh {november}")
    queries = [
        ("value", "standard", f"SELECT sum(kwh) {november}"),
        ("value", "tdengine", "SELECT SUM(kwh) FROM home.november"),
        (
            "value",
            "tdengine",
            f"SELECT MAX(n) FROM (SELECT _wduration / 3600e6 n, COUNT(*) {november} INTERVAL($interval))",
        ),
        ("table", "tdengine", "SELECT _wstart, SUM(kwh) FROM home.november INTERVAL($interval)"),
    ]
    panels = [{"title": text, "type": kind, "dialect": mode, "sql": text} for kind, mode, text in queries]
    for view in panels[1::2]:
        view["ignore_range"] = True
    filled = "SELECT _wstart, SUM(kwh) FROM home.yields INTERVAL(1h) FILL(VALUE_F, 0)"
    panels.append({"title": "view", "type": "table", "sql": "SELECT * FROM home.november"})
    panels.append({"title": "filled", "type": "table", "sql": filled})
    since = filled.replace("INTERVAL", "WHERE ts >= TODAY() INTERVAL")
    panels.append({"title": "since", "type": "table", "sql": since})
    page.goto(create("zoned", panels, range="today"))
    expect(page.locator(".tile-value")).to_have_text(["8", "8", "2"])

    page.get_by_role("link", name="Settings").click()
    page.get_by_label("Time zone", exact=True).fill("asia/tokyo")
    page.wait_for_load_state()
    button(page, "Save").click()
    expect(page.locator("#dashboard-zone")).to_have_text("Time zone: Asia/Tokyo")
    expect(page.get_by_label("Time range")).to_have_value("today")
    expect(page.locator(".tile-value")).to_have_text(["6", "6", "2"])
    expect(page.locator(".panel td").first).to_contain_text(re.compile("2025-11-01.00:00:00"))
    expect(page.get_by_text("The query has its own conditions on time")).to_have_count(3)
    expect(panel(page, "view")).to_contain_text("apply only within the time range")
    expect(panel(page, "view")).to_contain_text("No data in this time range")
    for title in ["filled", "since"]:
        expect(panel(page, title)).to_contain_text("reads only until now")


def test_a_query_that_fills_gaps_gets_its_missing_bound(blank_page, create):
    filled = "SELECT _wstart, AVG(t) FROM home.s WHERE {} INTERVAL(1h) FILL(VALUE_F, 0)"
    gapfill = "SELECT time_bucket_gapfill('1 hour', ts) AS hour, AVG(t) FROM home.s WHERE {} GROUP BY 1"
    panels = []
    for dialect, text, hour in [("tdengine", filled, "1h"), ("standard", gapfill, "INTERVAL '1 hour'")]:
        for bounds in ["ts < '2100-01-01'", f"ts >= '2020-01-01' AND ts > NOW() - {hour}"]:
            panels.append({"title": "", "type": "table", "dialect": dialect, "sql": text.format(bounds)})
    blank_page.goto(create("unbounded", panels))
    expect(blank_page.get_by_text("the time range supplies one")).to_have_count(2)
    expect(blank_page.get_by_text("reads only until now")).to_have_count(2)


def test_tables_that_share_their_tags_get_a_line_each(blank_page, create, sql):
    sql("CREATE STABLE home.twins (ts TIMESTAMP, v INT) TAGS (room VARCHAR(8))")
    for name in "ab":
        sql(f"INSERT INTO home.{name} USING home.twins TAGS ('hall') VALUES (NOW - 1m, 1)")
    queries = ["SELECT * FROM home.twins", "SELECT ts, floor, t FROM home.s"]
    panels = [{"title": "", "sql": text, "dialect": mode} for mode in ["tdengine", "standard"] for text in queries]
    blank_page.goto(create("twins", panels))
    expect(blank_page.locator(".chart-key")).to_have_text(["hall · a", "hall · b", "0", "1", "2"] * 2)


def test_panels_are_arranged_and_a_stale_edit_is_refused(blank_page, create, look):
    page = blank_page
    panels = [{"title": title, "type": "value", "sql": f"SELECT {ord(title)}"} for title in "abc"]
    page.goto(create("arranged", panels))
    other = page.context.new_page()
    choose(page, "a", "Edit")
    other.goto("/console/dashboards/view?name=arranged")
    choose(other, "a", "Move down")
    expect(other.locator(".tile-value")).to_have_text(["98", "97", "99"])
    page.get_by_label("Title").fill("lost")
    button(page, "Save panel").click()
    expect(page.locator("[data-output]")).to_contain_text("has changed")

    choose(other, "c", "Full width")
    expect(panel(other, "c")).to_have_class(re.compile("full"))
    choose(other, "b", "Remove")
    button(other.locator("#confirm"), "Remove").click()
    expect(other.locator(".tile-value")).to_have_text(["97", "99"])
    choose(other, "a", "Edit")
    other.get_by_label("Unit").fill("kWh")
    button(other, "Save panel").click()
    expect(other.locator(".tile-value")).to_have_text(["97 kWh", "99"])

    other.get_by_role("link", name="Settings").click()
    other.get_by_label("Name").fill("renamed")
    other.get_by_label("Time range").select_option("7d")
    look(other, "dashboard-settings")
    button(other, "Save").click()
    expect(other.get_by_role("heading", level=1)).to_have_text("renamed")
    expect(other.get_by_label("Time range")).to_have_value("7d")
    other.get_by_role("link", name="Settings").click()
    button(other, "Delete").click()
    button(other.locator("#confirm"), "Delete").click()
    expect(other.locator("#toast")).to_contain_text("Deleted renamed")
    expect(other.get_by_role("link", name="renamed")).to_have_count(0)


def test_a_viewer_gets_only_her_own_data_and_changes_nothing(open_console, create, sql, look):
    sql("CREATE DATABASE secret")
    sql("CREATE STABLE secret.s (ts TIMESTAMP, v INT) TAGS (room VARCHAR(16))")
    sql("INSERT INTO secret.a USING secret.s TAGS ('vault') VALUES (NOW, 1)")
    sql("CREATE USER ann PASS 'Ann-secret-1'")
    sql("GRANT ALL ON home.* TO ann")
    panels = [
        {"title": "forbidden", "sql": "SELECT ts, v FROM secret.s"},
        {"title": "writes", "sql": "DELETE FROM home.s"},
        {"title": "mistyped", "sql": "SELECT ts, nothing FROM home.s"},
        {"title": "timeless", "sql": "SELECT t FROM home.s"},
        {"title": "rows", "type": "table", "sql": "SELECT * FROM home.s", "width": "full"},
    ]
    page = open_console("ann", "Ann-secret-1")
    page.goto(create("shared", panels, range="6h"))
    errors = [re.compile(text) for text in ["error", "exactly one SELECT", "nothing", "needs a timestamp"]]
    expect(page.locator(".panel .error")).to_have_text(errors)
    expect(panel(page, "rows").locator("tbody tr")).to_have_count(500)
    expect(panel(page, "rows")).to_contain_text("more than these 500 rows")
    expect(page.get_by_label("Tag value").locator("option")).to_have_text(["All", *sorted(ROOMS)])
    expect(page.get_by_role("link", name="Add panel")).to_have_count(0)
    look(page, "dashboard-errors")
    assert sql("SELECT COUNT(*) FROM home.s") == [[3 * MINUTES]]

    token = {"x-csrf-token": page.locator("meta[name=csrf-token]").get_attribute("content")}
    for action, fields in [("delete", {}), ("import", {"json": "{}", "replace": "true"})]:
        answer = page.request.post(f"/console/dashboards/{action}", form={"name": "shared"} | fields, headers=token)
        assert answer.status == 403, answer.text()


def test_bars_thresholds_alarms_and_csv_for_a_reader(open_console, create, sql, look):
    sql("CREATE USER bea PASS 'Bea-secret-1'")
    for database in ["solar", "hidden"]:
        sql(f"CREATE DATABASE {database}")
        sql(f"CREATE STABLE {database}.s (ts TIMESTAMP, kwh INT) TAGS (room VARCHAR(64))")
        sql(f"CREATE ALERT {database}_low ON {database}.s WHEN kwh < 0")
        sql(f"INSERT INTO {database}.a USING {database}.s TAGS ('=1+1') VALUES (NOW - 1d, 30) (NOW, -5)")
    sql(f"INSERT INTO solar.b USING solar.s TAGS ({quoted(HOSTILE)}) VALUES (NOW, 10)")
    sql("GRANT READ ON solar.* TO bea")
    low = {"thresholds": {"base": "red", "steps": [{"from": 20, "colour": "green"}]}}
    sums = "SELECT room, SUM(kwh) AS kwh FROM solar.s GROUP BY room"
    panels = [
        {"title": "days", "type": "bar", "sql": "SELECT SUM(kwh) FROM solar.s PARTITION BY room INTERVAL(1d)"} | low,
        *({"title": kind, "type": kind, "sql": sums} | low for kind in ["bar", "value", "table"]),
        {"title": "trouble", "type": "alarms"},
        {"title": "forbidden", "sql": "SELECT ts, kwh FROM hidden.s"},
    ]
    page = open_console("bea", "Bea-secret-1")
    page.goto(create("solar", panels, range="7d", refresh="5s"))
    expect(panel(page, "days").locator(".chart-series rect")).to_have_count(3)
    panel(page, "days").locator(".chart-plot").press("Home")
    expect(page.locator(".chart-tooltip dd")).to_have_text(["✓ 30"])
    for title, cell in [("bar", "dd"), ("value", ".tile-value"), ("table", "td[data-signal]")]:
        expect(panel(page, title).locator(cell)).to_contain_text(["✓25"])
    expect(panel(page, "trouble").locator("tbody tr")).to_have_text([re.compile("solar_low")])
    expect(panel(page, "trouble")).to_contain_text("Not filtered by the time range")
    assert page.locator("main img").count() == 0
    look(page, "dashboard-bars")

    def download(title):
        with page.expect_download() as saved:
            choose(page, title, "Download CSV")
        assert saved.value.suggested_filename == f"{title}.csv"
        return Path(saved.value.path()).read_text()

    alarms = download("trouble")
    assert "solar_low" in alarms and "hidden_low" not in alarms
    page.get_by_label("Tag value").select_option("=1+1")
    expect(panel(page, "bar").locator("dt")).to_have_text(["=1+1"])
    assert download("bar") == "room,kwh\n'=1+1,25\n"
    choose(page, "forbidden", "Download CSV")
    expect(page.get_by_role("heading", level=1)).to_have_text("Download CSV")


def test_the_editor_sets_thresholds_and_adds_an_alarm_panel(blank_page, create, look):
    page = blank_page
    page.goto(create("coloured", [{"title": "level", "type": "bar", "sql": "SELECT 7"}]))
    choose(page, "level", "Edit")
    page.get_by_text("Colours by threshold").click()
    page.get_by_label("Threshold 1").fill("6.5")
    expect(page.locator("#preview rect[data-signal=red]")).to_have_count(1)
    look(page, "dashboard-thresholds")
    button(page, "Save panel").click()
    expect(panel(page, "level")).to_contain_text("6.5 or more")
    # On a slow line, the type is chosen before the script of the form runs.
    choose_alarms = "() => document.querySelector('[name=type][value=alarms]')?.click()"
    page.add_init_script(f"document.addEventListener('readystatechange', {choose_alarms}, {{ once: true }})")
    page.get_by_role("link", name="Add panel").click()
    expect(page.locator("#preview")).to_contain_text("Not filtered by the time range")
    expect(page.get_by_label("SQL", exact=True)).to_be_hidden()
    button(page, "Save panel").click()
    expect(panel(page, "Alarms")).to_contain_text("Not filtered by the time range")


def test_a_slow_panel_is_not_requested_again_and_a_hidden_tab_rests(blank_page, create):
    page, held, answered = blank_page, [], []
    page.clock.install()
    page.route("**/data?*panel=0*", lambda route: held.append(route))
    page.on("request", lambda sent: "panel=1" in sent.url and answered.append(sent))
    panels = [{"title": title, "type": "value", "sql": "SELECT 1"} for title in ["slow", "quick"]]
    page.goto(create("live", panels, refresh="1h"))
    idle = panel(page, "quick").locator(".panel-body:not([aria-busy]) .tile")
    for _ in range(2):
        expect(idle).to_be_visible()
        with page.expect_response("**/data?*panel=1*"):
            button(page, "Refresh").click()
    expect(idle).to_be_visible()
    assert (len(held), len(answered)) == (1, 3)

    set_hidden = """value => {
        Object.defineProperty(document, "hidden", { value, configurable: true });
        document.dispatchEvent(new Event("visibilitychange"));
    }"""
    with page.expect_response("**/data?*panel=1*"):
        page.clock.fast_forward("01:00:01")
    expect(idle).to_be_visible()
    page.evaluate(set_hidden, True)
    page.clock.fast_forward("03:00:00")
    expect(idle).to_be_visible()
    assert len(answered) == 4
    with page.expect_response("**/data?*panel=1*"):
        page.evaluate(set_hidden, False)


def test_export_and_import(blank_page, create, look):
    page = blank_page
    page.goto(create("original", [{"title": HOSTILE, "type": "value", "sql": "SELECT 42", "unit": "°C"}]))
    with page.expect_download() as download:
        page.get_by_role("link", name="Export").click()
    text = Path(download.value.path()).read_text()
    assert (download.value.suggested_filename, json.loads(text)["name"]) == ("original.json", "original")

    page.goto("/console/dashboards")
    form = page.get_by_role("form", name="Import")

    def submit(content):
        form.get_by_label("File").set_input_files({"name": "d.json", "mimeType": "text/plain", "buffer": content})
        expect(form.get_by_label("JSON")).not_to_be_empty()
        button(form, "Import").click()

    for content, cause in [
        (b'{"name": "x", "panel": []}', "unknown field `panel`"),
        (text.encode("utf-8-sig"), "already exists"),
    ]:
        submit(content)
        expect(form.locator("[data-output]")).to_contain_text(cause)
    look(page, "dashboard-list")
    form.get_by_label("Import as").fill("copy")
    submit(text.encode("utf-16"))
    expect(panel(page, HOSTILE).locator(".tile-value")).to_have_text("42 °C")


def test_the_dashboard_of_the_demo_shows_its_tables(blank_page, create, sql):
    for database, columns in [
        ("demo.meters", "current FLOAT, voltage INT"),
        ("plant.boilers", "temperature DOUBLE, p INT"),
    ]:
        sql(f"CREATE DATABASE {database.split('.')[0]}")
        sql(f"CREATE STABLE {database} (ts TIMESTAMP, {columns}) TAGS (location VARCHAR(24))")
        sql(f"INSERT INTO {database}1 USING {database} TAGS ('north') VALUES (NOW - 1m, 10, 240)")
    sql("CREATE TABLE plant.heat_meters (ts TIMESTAMP, kwh DOUBLE)")
    sql("INSERT INTO plant.heat_meters VALUES (NOW - 2m, 10) (NOW - 1m, 11)")
    sql("CREATE ALERT surge ON demo.meters WHEN voltage > 250")
    sql("INSERT INTO demo.meters1 VALUES (NOW, 10, 262)")
    demo = json.loads(DEMO.read_text()) | {"refresh": "2s"}
    blank_page.goto(create("demo", **demo))
    expect(blank_page.locator(".panel :is(.tiles, .chart, table)")).to_have_count(len(demo["panels"]))
