"""The editor's colours, completion and saved queries, and the upload of files."""

import gzip
import re
import socket

import pytest
from playwright.sync_api import expect
from test_query import HOSTILE, Client, backticked, button, cells, editor

# The text area lays out its text like the drawing if it needs the same height, and no more width.
IS_ALIGNED = """() => {
  const [text, drawing] = [document.querySelector("#sql"), document.querySelector("#colours")];
  text.style.height = "0";
  const size = [text.scrollHeight - drawing.offsetHeight, text.scrollWidth - drawing.offsetWidth];
  text.style.height = "";
  return [...size, text.scrollTop, [...drawing.children].map((line) => line.textContent).join("\\n") === text.value];
}"""


@pytest.fixture(scope="module")
def plant(sql):
    sql("CREATE DATABASE plant VGROUPS 2")
    sql(f"CREATE STABLE plant.meters (ts TIMESTAMP, voltage INT, {backticked(HOSTILE)} INT) TAGS (site VARCHAR(16))")
    sql("CREATE TABLE " + " ".join(f"plant.d{n:03} USING plant.meters TAGS ('north')" for n in range(600)))
    sql("INSERT INTO plant.d599 VALUES (now, 230, 7)")
    sql("CREATE USER outsider PASS 'Outsider-pass1'")


def suggestions(page):
    return page.get_by_role("listbox", name="Suggestions").locator("code")


def complete(page, typed, first):
    page.keyboard.type(typed)
    expect(suggestions(page).first).to_have_text(first)
    page.keyboard.press("Tab")


def test_colours_stay_under_the_text(blank_page, look):
    page = blank_page
    page.goto("/console/query")
    wide = "avg(电表\t+ 1.5e3), " * 20 + "x" * 200
    editor(page).fill(f"/* <b>\n*/ SELECT '<i>;\\'', {wide}\n\nFROM `t` -- end\n" * 20)
    expect(page.locator(".sql-keyword")).to_have_count(40)
    expect(page.locator(".sql-string").first).to_have_text("'<i>;\\''")
    assert page.evaluate("document.querySelector('.editor').scrollTop") > 0
    for wraps in [True, False]:
        page.get_by_label("Wrap lines").set_checked(wraps)
        for width in [390, 1280]:
            page.set_viewport_size({"width": width, "height": 844})
            assert page.evaluate(IS_ALIGNED) == [0, 0, 0, True]
    look(page, "editor-unwrapped")

    # An open quote changes all later lines, and undo restores them.
    editor(page).fill("SELECT 1\nFROM t")
    editor(page).press("Control+Home")
    page.keyboard.type("'")
    expect(page.locator(".sql-keyword")).to_have_count(0)
    page.keyboard.press("Control+z")
    expect(page.locator(".sql-keyword")).to_have_text(["SELECT", "FROM"])


def test_completion(sized_page, plant, screenshot):
    page = sized_page
    page.goto("/console/query")
    editor(page).fill("")
    complete(page, "SEL", "SELECT")
    complete(page, "  FROM met", "meters")
    complete(page, " m WHERE m.s", "site")
    page.keyboard.type(" IS NOT NULL")
    editor(page).evaluate("text => text.setSelectionRange(7, 7)")
    complete(page, "ma", "max")
    page.keyboard.type("img")
    expect(suggestions(page)).to_have_text([HOSTILE])
    screenshot(page, f"completion-{page.viewport_size['width']}")
    suggestions(page).click()
    page.keyboard.type(")")
    expect(editor(page)).to_have_value(
        f"SELECT max({backticked(HOSTILE)}) FROM plant.meters m WHERE m.site IS NOT NULL"
    )
    page.keyboard.press("Control+Enter")
    expect(cells(page)).to_have_text(["7"])

    # Enter breaks the line unless a suggestion was chosen. A table beyond the first 500 is searched for.
    editor(page).fill("USE plant; DESCRIBE ")
    page.keyboard.type("d59")
    expect(suggestions(page)).to_have_count(10)
    page.keyboard.press("Enter")
    page.keyboard.press("Backspace")
    page.keyboard.press("Control+Space")
    page.keyboard.press("ArrowUp")
    page.keyboard.press("Enter")
    expect(editor(page)).to_have_value("USE plant; DESCRIBE d599")
    page.keyboard.press("Tab")
    expect(editor(page)).not_to_be_focused()

    page.get_by_label("SQL mode").select_option("standard")
    editor(page).fill("SELECT ")
    complete(page, "date_tr", "date_trunc")


def test_users_see_only_their_own_names_and_queries(http, plant):
    root, outsider = Client(http), Client(http, "outsider", "Outsider-pass1")
    assert "plant" not in outsider.get("/names", list="databases").text
    for names in ["catalog", "tables", "columns"]:
        assert root.get("/names", list=names, database="plant", table="meters").json()["names"]
        assert not outsider.get("/names", list=names, database="plant", table="meters").ok
    saved = root.session.post(f"{root.base}/query/saved", {"name": "mine", "sql": "SELECT 1"}).json()
    assert outsider.get("/saved").json() == []
    assert not outsider.session.post(f"{root.base}/query/saved/delete", saved).ok
    assert root.session.post(f"{root.base}/query/saved", saved | {"sql": "SELECT 2"}).ok
    assert not root.session.post(f"{root.base}/query/saved", saved | {"sql": "a stale tab"}).ok
    assert root.session.post(f"{root.base}/query/saved/delete", saved).ok


def test_saved_queries_and_panels(blank_page, plant, look):
    page, script = blank_page, "SELECT ts, voltage FROM meters; -- <b>\nSELECT ';'"
    page.goto("/console/query")
    page.get_by_label("Database", exact=True).select_option("plant")
    editor(page).fill("SELECT 1")
    button(page, "Save").click()
    page.get_by_label("Name", exact=True).fill(HOSTILE)
    page.keyboard.press("Enter")
    expect(page.locator("#open-query")).to_have_text(HOSTILE)
    editor(page).fill(script)
    expect(page.locator("#open-query")).to_contain_text("(edited)")
    page.keyboard.press("Control+s")
    expect(page.locator("#open-query")).to_have_text(HOSTILE)

    editor(page).fill("")
    page.get_by_label("Database", exact=True).select_option("")
    page.reload()
    button(page, "Saved queries").click()
    expect(page.locator("#saved b")).to_have_text([HOSTILE])
    look(page, "saved-queries")
    button(page, f"Rename {HOSTILE}").click()
    page.get_by_label("Name", exact=True).fill("Voltage")
    page.keyboard.press("Enter")
    button(page, "Open Voltage").click()
    expect(editor(page)).to_have_value(script)
    expect(page.get_by_label("Database", exact=True)).to_have_value("plant")
    button(page, "Saved queries").click()
    button(page, "Delete Voltage").click()
    button(page.get_by_role("dialog"), "Delete").click()
    expect(page.locator("#saved")).to_contain_text("No saved queries")

    button(page, "Add to dashboard").click()
    page.wait_for_url(re.compile(r"panel\?sql=SELECT\+ts%2C\+voltage\+FROM\+meters&database=plant"))


def test_from_a_file_to_a_table(sized_page, screenshot):
    page, width = sized_page, sized_page.viewport_size["width"]
    rows = [f"2026-01-13 {hour:02}:00;{site};{hour},5;<b>ok</b>" for hour in range(23, -1, -1) for site in "abcd"]
    lines = ["time;site;temp;<i>note</i>", *rows, "<img src=x>;a;1,0;x", rows[0]]
    page.goto("/console/query")
    page.get_by_role("link", name="Upload file").click()
    file = {"name": "Air 2026.csv", "mimeType": "text/csv", "buffer": "\r\n".join(lines).encode()}
    page.get_by_label("Choose a file").set_input_files(file)
    report = page.get_by_role("region", name="Report")
    expect(page.get_by_role("checkbox", name="site")).to_be_checked()
    expect(report).to_contain_text("delimiter ';'")
    page.get_by_label("Database", exact=True).fill(f"air{width}")
    page.get_by_label("Time zone").fill("Europe/Berlin")
    expect(cells(page).first).to_have_text("2026-01-13T23:00:00.000+01:00")
    expect(report.locator(".stat .value")).to_have_text(["97", "1", "1"])
    expect(page.get_by_role("list", name="Rejected lines")).to_contain_text("line=98 column=time value=<img src=x>")
    screenshot(page, f"upload-{width}")
    assert page.evaluate("document.documentElement.scrollWidth") <= width

    button(page, "Import").click()
    expect(report).to_contain_text(f"Imported 97 rows into air{width}.air_2026")
    page.get_by_role("link", name="Query the table").click()
    expect(page.locator(".sql-keyword").first).to_have_text("SELECT")
    editor(page).fill(f"SELECT count(*), sum(temp), first(`time`), last(`<i>note</i>`) FROM air{width}.air_2026")
    button(page, "Run").click()
    expect(cells(page)).to_have_text(["96", "1152", "2026-01-12 23:00:00.000", "<b>ok</b>"])


def test_an_upload_is_imported_in_the_chosen_encoding(page, plant):
    rows = [f"2026-01-13 {hour:02}:00;{hour},5;{site}" for hour in range(24) for site in ["Třebíč", "Plzeň"]]
    content = "\r\n".join(["čas;spotřeba;město", *rows]).encode("cp1250")
    page.goto("/console/query/upload?database=plant")
    page.get_by_label("Choose a file").set_input_files({"name": "cz.csv", "mimeType": "text/csv", "buffer": content})
    report, encoding = page.get_by_role("region", name="Report"), page.locator("select[name=encoding]")
    expect(report).to_contain_text("line=1 is not valid UTF-8")
    expect(report).to_contain_text("under Encoding")
    expect(report).not_to_contain_text("--encoding")
    expect(button(page, "Import")).to_be_disabled()

    # The tag of a wrong choice does not stay.
    encoding.select_option("windows-1252")
    expect(page.get_by_role("checkbox", name="mìsto")).to_be_checked()
    encoding.select_option("windows-1250")
    expect(page.get_by_role("checkbox", name="město")).to_be_checked()
    button(page, "Import").click()
    expect(report).to_contain_text("Imported 48 rows into plant.cz")
    page.get_by_role("link", name="Query the table").click()
    expect(page.locator(".sql-keyword").first).to_have_text("SELECT")
    editor(page).fill("SELECT count(`spotřeba`) FROM plant.cz WHERE `město` = 'Třebíč'")
    button(page, "Run").click()
    expect(cells(page)).to_have_text(["24"])


def upload(client, content, **fields):
    file = client.session.post(f"{client.base}/query/upload/file?name=f", content).json()
    return client.session.post(f"{client.base}/query/upload/run", file | {"database": "plant", "write": "1"} | fields)


def test_an_upload_keeps_to_the_table_the_privileges_and_the_limit(http, sql, plant):
    root, outsider = Client(http), Client(http, "outsider", "Outsider-pass1")
    sql("CREATE STABLE plant.keyed (ts TIMESTAMP, k VARCHAR(4) COMPOSITE KEY, v FLOAT) TAGS (id INT UNSIGNED)")
    content = gzip.compress(b"ts,k,v,id\n2026-01-02,b,1,7\n2026-01-02,a,2,7\n2026-01-01,c,3,8\n2026-01-01,c,4,7\n")
    assert not upload(outsider, content, table="keyed").json()["isValid"]
    for _ in range(2):
        answer = upload(root, content, table="keyed").json()
        assert answer["isValid"], answer["markup"]
    stored = root.get("/table", result=root.result("SELECT k FROM plant.keyed WHERE id = 7 ORDER BY ts, k")).text
    assert re.findall(r">([abc])<", stored) == ["c", "a", "b"]
    preview = upload(root, content, table="keyed", write="false").json()["markup"]
    assert "tags = [&quot;id&quot;]" in preview and "v = &quot;FLOAT&quot;" in preview

    # The refusal does not wait for the body.
    host, port = http.rsplit(":", 1)
    cookie = "; ".join(f"{name}={value}" for name, value in root.session.cookies.items())
    head = f"Host: {http}\r\nCookie: {cookie}\r\nx-csrf-token: {root.session.headers['x-csrf-token']}"
    with socket.create_connection((host, int(port)), timeout=30) as connection:
        line = "POST /console/query/upload/file?name=f HTTP/1.1"
        connection.sendall(f"{line}\r\n{head}\r\nContent-Length: {101 << 20}\r\n\r\n".encode())
        assert b" 413 " in connection.recv(4096)
