"""The list of all series and the page of one, for root and for a customer."""

import re

import pytest
import requests
from playwright.sync_api import expect

MARKUP = "<img src=x onerror=alert(1)>'%"
PASSWORD = "Secret-pass-1"


@pytest.fixture
def db(sql):
    """Three meters of two customers, one of them silent and one too hot, a meter without rows, and a normal table."""
    sql("CREATE DATABASE heat VGROUPS 2")
    sql("CREATE STABLE heat.meters (ts TIMESTAMP, kwh DOUBLE, temp FLOAT, note NCHAR(40)) TAGS (ss_customer NCHAR(40))")
    for name, customer, age, temp in [("m10", "ann", 72 * 60, 60), ("m2", "ann", 2, 95), ("m3", "bob", 60, 96)]:
        rows = f"(now - {age + 60}m, 10, 50, NULL) (now - {age}m, 82617.5, {temp}, 'read')"
        sql(f"INSERT INTO heat.{name} USING heat.meters TAGS ('{customer}') VALUES {rows}")
    sql(f'CREATE TABLE heat.`{MARKUP}` USING heat.meters TAGS ("{MARKUP}")')
    sql("CREATE TABLE heat.tariff (ts TIMESTAMP, price DECIMAL(6, 2), peak BOOL)")
    sql("INSERT INTO heat.tariff VALUES (now - 2h, 1.25, true)")
    sql("CREATE ALERT too_hot ON heat.meters WHEN temp > 90 SEVERITY CRITICAL")
    sql("INSERT INTO heat.m2 VALUES (now, 82618.5, 97, NULL) heat.m3 VALUES (now - 1m, 82619, 97, NULL)")
    yield "heat"
    sql("DROP ALERT too_hot")
    sql("DROP DATABASE heat")


def names(page):
    return page.locator("tbody td:first-child a")


def search(page, text):
    page.get_by_label("Search").fill(text)
    with page.expect_navigation():
        page.keyboard.press("Enter")


def choose(page, label, option):
    with page.expect_navigation():
        page.get_by_label(label, exact=True).select_option(label=option)


def test_every_series_is_listed_searched_and_sorted(blank_page, sql, db, look):
    page = blank_page
    page.goto("/console/devices")
    expect(names(page)).to_have_text([MARKUP, "m2", "m3", "m10", "tariff"])
    expect(page.locator("tr", has_text="m2")).to_contain_text(re.compile("ann.*kwh 82618.5.*Critical: too_hot"))
    expect(page.locator("tr", has_text="m3")).to_contain_text("Critical")
    expect(page.locator("tr", has_text="m10")).to_contain_text("3 d 0 h ago")
    expect(page.locator("tr", has_text="tariff")).to_contain_text("price 1.25")
    expect(page.locator("main img")).to_have_count(0)
    look(page, "series")
    for order, expected in [
        ("Alarms first", ["m2", "m3", MARKUP, "m10", "tariff"]),
        ("Longest silent first", [MARKUP, "m10", "tariff", "m3", "m2"]),
        ("Newest reading first", ["m2", "m3", "tariff", "m10", MARKUP]),
    ]:
        choose(page, "Order", order)
        expect(names(page)).to_have_text(expected)
    choose(page, "Table", "heat.meters")
    choose(page, "Order", "By ss_customer")
    expect(names(page)).to_have_text([MARKUP, "m10", "m2", "m3"])
    choose(page, "Table", "All tables")
    for text, expected in [
        ("ANN", ["m2", "m10"]),
        ("ann m1", ["m10"]),
        ("ss_customer=an", []),
        ("ss_customer=bob", ["m3"]),
        ("'%", [MARKUP]),
        ("heat.tar", ["tariff"]),
    ]:
        search(page, text)
        expect(names(page)).to_have_text(expected)
    sql("CREATE TABLE heat.m4 USING heat.meters TAGS ('Øster(bro')")
    for text, expected in [("øSTER(", ["m4"]), ("ø.", []), ("ss_customer=øster(bro", ["m4"]), ("ss_customer=ø", [])]:
        search(page, text)
        expect(names(page)).to_have_text(expected)
    assert "sort=size" in page.request.get("/console/devices?sort=size").text()


def test_a_series_has_charts_alarms_and_rejected_values(blank_page, db, http, look):
    page = blank_page
    for line in ["air,room=hall co2=410", 'air,room=hall co2="broken"', "air,room=attic co2=500"]:
        requests.post(f"http://{http}/influxdb/v1/write?db={db}", line, auth=("root", "taosdata"))
    page.goto("/console/devices?search=air")
    expect(names(page)).to_have_text(["room=attic", "room=hall"])
    names(page).last.click()
    expect(page.get_by_role("region", name="Rejected values")).to_contain_text("broken")
    look(page, "series-rejected")
    page.go_back()
    names(page).first.click()
    expect(page.get_by_text("None was logged for this device")).to_be_visible()
    expect(page.get_by_role("link", name="All rejected values of air")).to_be_visible()
    page.goto(f"/console/device?database={db}&table=m2")
    expect(page.locator("figure.chart")).to_have_count(2)
    # Earlier tests have left cleared alarms under the same name.
    expect(page.get_by_role("region", name="Alarms").locator("tbody tr", has_text="Active")).to_have_count(1)
    expect(page.get_by_text("None was logged for this device")).to_be_visible()
    look(page, "series-detail")
    page.get_by_role("link", name="1 year").click()
    expect(page.get_by_text("1 year up to the last reading")).to_be_visible()
    page.get_by_role("button", name="Acknowledge").first.click()
    expect(page.get_by_role("region", name="Alarms")).to_contain_text(", acknowledged")
    page.goto(f"/console/device?database={db}&table=tariff")
    expect(page.locator("figure.chart .chart-series[data-points]")).to_have_count(2)
    expect(page.locator(".error")).to_have_count(0)
    assert page.goto(f"/console/device?database={db}&table=missing").status == 404


def test_the_results_of_a_view_come_last_without_their_hashes(blank_page, db, sql):
    query = f"SELECT time_bucket('1 day', ts) AS ts, tbname AS meter, MAX(kwh) AS kwh FROM {db}.meters GROUP BY 1, 2"
    sql(f"CREATE MATERIALIZED VIEW {db}.daily AS {query}")
    blank_page.goto("/console/devices")
    expect(names(blank_page)).to_have_text([MARKUP, "m2", "m3", "m10", "tariff", "m2", "m3", "m10"])
    blank_page.get_by_role("link", name="Streams").click()
    expect(blank_page.locator("tbody tr")).to_contain_text(f"{db}.daily")
    sql(f"DROP MATERIALIZED VIEW {db}.daily")


def test_a_long_list_is_paged_without_gaps(blank_page, sql, new_database):
    page, db = blank_page, new_database("VGROUPS 2")
    sql(f"CREATE STABLE {db}.many (ts TIMESTAMP, v INT) TAGS (k INT)")
    sql("CREATE TABLE " + " ".join(f"{db}.d{n:04} USING {db}.many TAGS ({n})" for n in range(1120)))
    sql(f"CREATE ALERT high ON {db}.many WHEN v > 0")
    sql(f"INSERT INTO {db}.d1119 VALUES (now, 1)")
    page.goto("/console/alarms?type=high")
    expect(page.locator("tbody tr")).to_have_count(1)
    page.goto(f"/console/devices?search={db}")
    expect(page.get_by_role("heading", name="Over 1,000 devices")).to_be_visible()
    choose(page, "Order", "Alarms first")
    expect(names(page).first).to_have_text("d1119")
    page.goto(f"/console/devices?search={db}&page=20")
    for first in [950, 1000, 1050]:
        expect(names(page)).to_have_text([f"d{n:04}" for n in range(first, first + 50)])
        page.get_by_role("link", name="Next").click()
    expect(page.get_by_text("1,101–1,120 of 1,120")).to_be_visible()
    sql("DROP ALERT high")
    sql(f"DROP DATABASE {db}")


def test_a_customer_sees_only_her_series(open_console, db, sql, look):
    sql(f"CREATE USER ann PASS '{PASSWORD}' SYSINFO 0")
    sql(f"GRANT READ ON {db}.* WITH ss_customer = CURRENT_USER TO PUBLIC")
    page = open_console(user=None)
    login = {"user": "ann", "password": PASSWORD}
    assert page.request.post("/console/login", form=login, headers={"x-csrf-token": "none"}).ok
    page.goto("/console/devices")
    expect(page.locator("tr", has_text="m2")).to_contain_text("Critical: too_hot")
    look(page, "series-customer")
    entries = page.get_by_role("navigation", name="Main").get_by_role("link")
    expect(entries).to_have_text(["Dashboards", "Query", "Devices", "Alarms"])
    expect(page.locator(".tabs")).to_have_count(0)
    for entry in entries.all():
        response = page.request.get(entry.get_attribute("href"))
        assert response.ok and "error[" not in response.text(), response.url
    for order in ["name", "alarms", "silent", "recent"]:
        page.goto(f"/console/devices?sort={order}")
        assert sorted(names(page).all_inner_texts()) == ["m10", "m2"]
        assert not re.search("bob|m3<|tariff|onerror", page.content())
    search(page, "bob")
    expect(page.get_by_text("Nothing matches")).to_be_visible()
    page.goto(f"/console/device?database={db}&table=m2")
    expect(page.locator("figure.chart")).to_have_count(2)
    expect(page.get_by_role("region", name="Alarms")).to_contain_text("too_hot")
    expect(page.get_by_text("Rejected values")).to_have_count(0)
    expect(page.get_by_role("button", name="Acknowledge")).to_have_count(0)
    look(page, "series-customer-detail")
    hidden, missing = (page.request.get(f"/console/device?database={db}&table={name}") for name in ["m3", "m4"])
    assert hidden.status == 404 and hidden.text().replace("m3", "m4") == missing.text().replace("m3", "m4")
