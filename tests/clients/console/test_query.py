"""The Query page: the tree, scripts, errors, confirmation, cancelling, results, charts and downloads."""

import csv
import re
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
import requests
from playwright.sync_api import expect

HOSTILE = "<img src=x onerror=alert(1)>`\"'电表"
START_MS = 1_767_225_600_000
ROWS = 12_000


def backticked(name):
    return "`" + name.replace("`", "``") + "`"


def editor(page):
    return page.get_by_role("textbox", name="SQL", exact=True)


def button(scope, name):
    return scope.get_by_role("button", name=name, exact=True)


def run(page, script):
    editor(page).fill(script)
    editor(page).press("Control+Enter")


def cells(page):
    return page.locator(".grid td")


class Client:
    """A console session without a browser."""

    def __init__(self, http, user="root", password="taosdata"):
        self.base, self.session = f"http://{http}/console", requests.Session()
        self.session.headers["x-csrf-token"] = "none"
        self.session.post(f"{self.base}/login", {"user": user, "password": password}).raise_for_status()
        self.session.headers["x-csrf-token"] = re.findall(r'"csrf-token" content="([^"]+)"', self.get("").text)[0]

    def get(self, path, **params):
        return self.session.get(f"{self.base}/query{path}", params=params)

    def run(self, sql, **fields):
        return self.session.post(f"{self.base}/query/run", {"sql": sql} | fields)

    def result(self, sql, **fields):
        markup = self.run(sql, **fields).json()["markup"]
        return (re.findall(r"result=(\d+)", markup) or pytest.fail(markup))[-1]


@pytest.fixture(scope="module")
def power(sql):
    """Three meters with one spike, and 150 without rows."""
    sql("CREATE DATABASE power KEEP 36500 VGROUPS 2")
    sql("CREATE STABLE power.meters (ts TIMESTAMP, current FLOAT, voltage INT) TAGS (site VARCHAR(16))")
    for meter in range(3):
        values = [
            f"({START_MS + row * 1000}, {10 * meter + abs(row % 800 - 400) / 50 + 60 * (row == 2500 and meter == 1)}, "
            f"{220 + row % 7})"
            for row in range(ROWS // 3)
        ]
        sql(f"INSERT INTO power.d{meter} USING power.meters TAGS ('north') VALUES {''.join(values)}")
    sql("CREATE TABLE " + " ".join(f"power.spare{n:03} USING power.meters TAGS ('depot')" for n in range(150)))
    sql(f"CREATE TABLE power.{backticked(HOSTILE)} (ts TIMESTAMP, `select` INT)")
    sql(f"INSERT INTO power.{backticked(HOSTILE)} VALUES ({START_MS}, 42)")
    sql("CREATE VIEW power.peaks AS SELECT max(current) AS peak FROM power.meters")


def test_from_the_tree_to_a_table_a_chart_and_a_file(page, power, screenshot):
    page.goto("/console/query")
    tree = page.locator("#tree")
    for name in ["Expand power", "Expand meters", "Child tables", "Show more (53 left)"]:
        button(tree, name).click()
    expect(button(tree, "spare149")).to_be_attached()
    expect(tree).to_contain_text("VARCHAR(16)")
    button(tree, "Child tables").click()
    for mode in ["standard", "tdengine"]:
        page.get_by_label("SQL mode").select_option(mode)
        button(tree, f"Query {HOSTILE}").click()
        page.keyboard.press("Control+Enter")
        expect(page.locator(".statements")).to_contain_text('"power"' if mode == "standard" else "power.`")
        expect(cells(page)).to_have_text(["2026-01-01 00:00:00.000", "42"])

    editor(page).fill("SELECT tbname, * FROM")
    button(tree, "meters").click()
    page.keyboard.type(" ORDER BY ts, tbname")
    button(page, "Run").click()
    expect(page.locator(".statements")).to_contain_text("12,000 rows")
    button(page, "Last").click()
    expect(page.get_by_role("rowheader").last).to_have_text("12,000")
    page.get_by_label("Page", exact=True).fill("83")
    page.keyboard.press("Enter")
    expect(page.get_by_role("rowheader").first).to_have_text("8,201")
    screenshot(page, "query")
    with page.expect_download() as download:
        button(page, "Download CSV").click()
    lines = list(csv.reader(download.value.path().open()))
    assert (len(lines), lines[1]) == (ROWS + 1, ["d0", "2026-01-01T00:00:00.000Z", "8", "220", "north"])

    button(page, "Chart").click()
    expect(page.locator("#charted")).to_contain_text("12,000 rows.")
    expect(page.locator(".chart")).to_contain_text("d2")
    button(page, "Switch theme").click()
    screenshot(page, "query-chart")
    page.locator(".chart-plot").press("+")
    expect(page.locator("#charted")).to_contain_text("in this range")
    expect(page.locator("#charted")).not_to_contain_text("12,000")
    page.get_by_label("voltage", exact=True).check()
    expect(page.locator(".chart")).to_contain_text("d2 · voltage")
    button(page, "Reset zoom").click()
    expect(page.locator("#charted")).to_contain_text("12,000 rows.")

    page.get_by_label("Find a table").fill("ARE14")
    expect(tree.locator(".sample")).to_have_count(10)
    page.set_viewport_size({"width": 400, "height": 800})
    screenshot(page, "query-narrow")
    assert page.evaluate("document.documentElement.scrollWidth") == 400


def test_a_script_asks_first_stops_at_its_error_and_enters_the_history(page, sql, screenshot):
    script = "CREATE DATABASE lab;\nUSE lab; CREATE TABLE t (ts TIMESTAMP, v INT);\nSET sql_dialect = 'standard';"
    page.goto(f"/console/query?sql={requests.utils.quote(script)}")
    expect(page.get_by_text("internal databases")).to_be_visible()
    assert ["lab"] not in sql("SHOW DATABASES")
    button(page, "Run").click()
    expect(page.get_by_label("Database", exact=True)).to_have_value("lab")
    expect(page.get_by_label("SQL mode")).to_have_value("standard")
    expect(button(page, "Expand lab")).to_be_visible()

    # Only the selection runs. Its error stands behind characters that take two UTF-16 units.
    text = "oops\n/* 😀 */ SELECT 1; SELECT '😀电', nope FROM t; DROP TABLE t"
    editor(page).fill(text)
    editor(page).evaluate("e => e.setSelectionRange(e.value.indexOf('SELECT'), e.value.length)")
    page.keyboard.press("Control+Enter")
    expect(page.get_by_role("dialog")).to_contain_text("Drop the table lab.t")
    button(page.get_by_role("dialog"), "Run").click()
    expect(page.get_by_role("alert")).to_contain_text("line 2, column 32")
    expect(page.locator("#output")).to_contain_text("1 of 3 statements finished")
    assert editor(page).evaluate("e => e.value.slice(e.selectionStart)").startswith("nope")
    expect(cells(page)).to_have_text(["1"])
    screenshot(page, "query-error")

    run(page, "INSERT INTO t VALUES (now, 1); DROP DATABASE lab")
    button(page.get_by_role("dialog"), "Cancel").click()
    expect(button(page, "Run")).to_be_enabled()
    assert sql("SELECT * FROM lab.t") == []
    run(page, "CREATE USER ann PASS 'Secret-pass-1'")
    expect(page.locator(".statements")).to_contain_text("CREATE …")
    assert "Secret" not in page.evaluate("JSON.stringify([localStorage, sessionStorage])")

    page.goto("/console/query")
    editor(page).fill("")
    button(page, "History").click()
    expect(page.locator("#history li")).to_have_count(2)
    page.locator("#history li button").last.click()
    expect(editor(page)).to_have_value(script)
    expect(page.get_by_label("SQL mode")).to_have_value("tdengine")


def test_a_draft_survives_leaving_the_page_unless_it_may_hold_a_secret(page, power):
    page.goto("/console/query?sql=SELECT+1")
    page.get_by_label("Database", exact=True).select_option("power")
    editor(page).fill("SELECT unfinished")
    page.reload()
    expect(editor(page)).to_have_value("SELECT unfinished")
    page.get_by_role("link", name="Topics").click()
    page.get_by_role("link", name="Query").click()
    expect(editor(page)).to_have_value("SELECT unfinished")
    expect(page.get_by_label("Database", exact=True)).to_have_value("power")

    editor(page).fill("ALTER USER ann PASS 'Secret-pass-1'")
    page.reload()
    expect(editor(page)).to_have_value("")
    assert "Secret" not in page.evaluate("JSON.stringify([localStorage, sessionStorage])")


def test_a_plan_is_not_folded(http, power):
    client = Client(http)
    plan = client.get("/table", result=client.result("EXPLAIN SELECT avg(current) FROM power.meters")).text
    assert "Exec" in plan and "<details>" not in plan


def test_cancel_ends_a_query_and_lets_a_write_finish(page, power, sql):
    page.goto("/console/query")
    page.get_by_label("SQL mode").select_option("standard")
    tables = "power.d0 a, power.d0 b, power.d0 c, power.d0 d"
    run(page, f"SELECT sum(a.current * b.current * c.current * d.current) FROM {tables}; CREATE DATABASE never")

    def is_running():
        return "power.d0 a" in str(sql("SHOW QUERIES"))

    while not is_running():
        expect(button(page, "Cancel")).to_be_enabled()
    button(page, "Cancel").click()
    expect(page.locator("#output")).to_contain_text("Cancelled. 0 of 2")
    assert not is_running()

    asked, released = threading.Event(), threading.Event()

    class Endpoint(BaseHTTPRequestHandler):
        def do_HEAD(self):
            asked.set()
            released.wait()
            self.send_response(200)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Endpoint) as endpoint:
        threading.Thread(target=endpoint.handle_request, daemon=True).start()
        sql("CREATE TOPIC readings AS SELECT * FROM power.meters")
        settings = f"('restEndpointUrl' = 'http://127.0.0.1:{endpoint.server_port}/')"
        run(page, f"CREATE INTEGRATION hook TYPE HTTP FROM TOPIC readings CHECK WITH {settings}; CREATE DATABASE never")
        assert asked.wait(45), page.locator("#output").inner_text()
        button(page, "Cancel").click()
        expect(page.locator("#progress")).to_contain_text("cannot be cancelled")
        released.set()
        expect(page.locator("#output")).to_contain_text("Cancelled. 1 of 2")
    assert ["never"] not in sql("SHOW DATABASES")


def test_values_are_exact_and_stay_text(page, new_database, sql):
    db = new_database("PRECISION 'ns'")
    sql(f"CREATE TABLE {db}.t (ts TIMESTAMP, n BIGINT UNSIGNED, d DECIMAL(30, 4), `=a` VARCHAR(999), b VARCHAR(99))")
    decimal, long = "-12345678901234567890123.4500", "=" + "x" * 900
    rows = f"({START_MS}000001, {2**64 - 1}, {decimal}, '{long}', NULL) ({START_MS}000002, 0, 0, '', '<b>NULL</b>')"
    sql(f"INSERT INTO {db}.t VALUES {rows}")
    page.goto("/console/query")
    run(page, f"SELECT * FROM {db}.t")
    expect(cells(page)).to_contain_text(["00:00:00.000000001", str(2**64 - 1), decimal, "<b>NULL</b>"])
    expect(page.locator("td.null")).to_have_count(1)
    page.locator("td summary").click()
    expect(page.locator("td pre")).to_have_text(long)
    with page.expect_download() as download:
        button(page, "Download CSV").click()
    assert download.value.path().read_text().splitlines() == [
        "ts,n,d,'=a,b",
        f"2026-01-01T00:00:00.000000001Z,{2**64 - 1},{decimal},'{long},",
        '2026-01-01T00:00:00.000000002Z,0,0.0000,"",<b>NULL</b>',
    ]


def test_the_question_before_a_delete_has_its_range_and_rows(http, power):
    question = Client(http).run("DELETE FROM power.d0 WHERE ts < '2001-01-01'").json()["question"]
    assert "Times: up to 2000-12-31T23:59:59.999" in question and "Rows now: 0." in question


def test_a_result_belongs_to_its_session_until_the_next_run(http, power):
    client, other = Client(http), Client(http)
    result = client.result("SELECT * FROM power.d0", tab="a")
    client.result("SELECT 1", tab="b")
    for view in ["/table", "/chart", "/csv"]:
        assert client.get(view, result=result).ok
        assert "no longer kept" in other.get(view, result=result).text
    assert client.get("/chart", result=result, time=1).status_code == 400
    assert client.get("/table", result=result, page=2**64 - 1).ok
    assert "Showing 12 of" in client.get("/chart", result=result, time=0, value=[1, 2], split=2).text
    assert "cannot be charted" in client.get("/chart", result=client.result("SELECT 1", tab="a")).text
    assert "no longer kept" in client.get("/table", result=result).text
    assert "column 1" not in client.run("KILL QUERY '1:1'", confirmed="true").json()["markup"]
    assert "line 2, column 1" in client.run("SELECT 1;\nKILL QUERY '1:1'", confirmed="true").json()["markup"]
    assert "at most 1000 statements" in client.run("SELECT 1;" * 1001).text
    assert 'data-line="3" data-column="2"' in client.run("SELECT 1;\r\nSELECT\r\n nope FROM power.d0").json()["markup"]


def test_a_cut_result_says_so_and_downloads_whole(http, power):
    client = Client(http)
    result = client.result("SELECT repeat('x', 24000) FROM power.meters")
    assert "at most 256.0 MiB" in client.get("/table", result=result).text
    with client.session.get(f"{client.base}/query/csv", params={"result": result}, stream=True) as download:
        assert sum(chunk.count(b"\n") for chunk in download.iter_content(1 << 20)) == ROWS + 1


def test_the_tree_shows_only_what_the_user_may_see(http, power, sql):
    sql("CREATE USER guest PASS 'Secret-pass-1'")
    client = Client(http, "guest", "Secret-pass-1")
    assert "ask root for READ" in client.get("/schema").text
    assert "power" not in client.get("/schema", search="meters").text
    for branch in ["catalog", "children", "stable", "all"]:
        assert client.get("/schema", database="power", table="meters", list=branch).status_code in (403, 404)
    sql("GRANT READ ON power.* TO guest")
    assert "meters" in client.get("/schema", search="meters").text
    assert "peak" in client.get("/schema", database="power", table="peaks", list="columns").text
