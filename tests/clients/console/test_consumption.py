"""Dashboards of meters: windows at local midnight, the builder's consumption, and a reader's first page."""

import csv
import html
import json
import math
import re
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import expect

PASSWORD = "Reader-secret-1"
COPENHAGEN = ZoneInfo("Europe/Copenhagen")
METERS = {"Flat": "ann", "Workshop": "ann", "Bakery": "bob"}
DAILY = {
    "tdengine": "SELECT _wstart, SUM(day) FROM daily INTERVAL($interval)",
    "standard": "SELECT time_bucket($interval, ts), sum(day) FROM daily GROUP BY 1",
}
FILLED = {
    "tdengine": DAILY["tdengine"] + " FILL(NULL)",
    "standard": DAILY["standard"].replace("time_bucket", "time_bucket_gapfill"),
}


def store(sql, name, panels, **fields):
    definition = json.dumps({"refresh": "off", "panels": panels} | fields, ensure_ascii=False)
    sql(f"CREATE OR REPLACE DASHBOARD '{name}' AS '{definition}'")


def panel(page, title):
    return page.get_by_role("region", name=title, exact=True)


def used(meter, hour):
    """The kWh of the hour that ends at a Unix hour, in halves, which add up exactly."""
    return round(2 * (len(meter) / 4 + math.sin(hour / 37) ** 2 + math.sin(hour / 110) ** 2)) / 2


@pytest.fixture(scope="module")
def last_month(sql):
    """Writes hourly counters from before last month until now, and returns each meter's use in that month."""
    sql("CREATE DATABASE heat VGROUPS 1")
    sql("CREATE STABLE heat.meters (ts TIMESTAMP, kwh DOUBLE) TAGS (meter VARCHAR(16), ss_customer VARCHAR(16))")
    now = datetime.now(COPENHAGEN)
    month = (now.replace(day=1) - timedelta(days=1)).month
    hours = range(int(now.timestamp()) // 3600 - 64 * 24, int(now.timestamp()) // 3600)
    totals = {}
    for meter, customer in METERS.items():
        counter, rows = 82_600, []
        for hour in hours:
            counter += used(meter, hour)
            rows.append(f"({hour * 3_600_000}, {counter})")
        sql(f"INSERT INTO heat.{meter} USING heat.meters TAGS ('{meter}', '{customer}') VALUES {''.join(rows)}")
        billed = [hour for hour in hours if datetime.fromtimestamp(hour * 3600 - 1, COPENHAGEN).month == month]
        totals[meter] = sum(used(meter, hour) for hour in billed)
    return totals


@pytest.mark.parametrize(
    ("zone", "is_viewers"),
    [
        ("Europe/Copenhagen", False),
        ("Europe/Copenhagen", True),
        ("Asia/Kolkata", False),
        ("+05:30", False),
        ("America/New_York", False),
        ("Australia/Lord_Howe", False),
    ],
)
def test_a_daily_total_is_dated_its_own_day(blank_page, sql, new_database, http, zone, is_viewers):
    page, database, local = blank_page, new_database("VGROUPS 1"), ZoneInfo(zone.replace("+05:30", "Asia/Kolkata"))
    # Each day's total is its number in the year.
    midnights = [datetime(2025, 1, 1, tzinfo=local) + timedelta(days=day) for day in range(365)]
    rows = "".join(f"({int(time.timestamp()) * 1000}, {day})" for day, time in enumerate(midnights))
    sql(f"CREATE TABLE {database}.daily (ts TIMESTAMP, day INT)")
    sql(f"INSERT INTO {database}.daily VALUES {rows}")
    panels = [
        {"title": kind, "type": kind, "sql": queries[dialect], "dialect": dialect, "database": database}
        for kind, queries in [("chart", DAILY), ("bar", DAILY), ("table", DAILY), ("bar", FILLED)]
        for dialect in queries
    ]
    store(sql, "days", panels, **({} if is_viewers else {"time_zone": zone}))
    page.context.add_cookies([{"name": "tidemark_zone", "value": zone, "url": f"http://{http}/console/"}])
    view = page.request.get("/console/dashboards/view?name=days").text()
    sources = [html.unescape(source) for source in re.findall(r'data-source="([^"]*?)&amp;range', view)]
    assert len(sources) == len(panels)
    # Winter, summer, and the clock changes of each zone.
    for first, days in [(0, 7), (0, 30), (180, 4), (60, 40), (86, 3), (84, 14), (296, 2), (270, 40), (294, 14)]:
        bounds = [int(midnights[day].timestamp()) * 1000 for day in (first, first + days)]
        expected = [f"{time:%Y-%m-%d} 00:00:00" for time in midnights[first : first + days]]
        for source, shown in zip(sources, panels, strict=True):
            url = f"{source}&from={bounds[0]}&to={bounds[1]}"
            markup, case = page.request.get(url).text(), (shown, first, days)
            times = re.findall(r"(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d:\d\d)\.", markup)
            assert sorted(" ".join(time) for time in times) == expected, (case, markup)
            assert "warning" not in markup, case
            assert ("Each bar covers" in markup) == (shown["type"] == "bar"), case
            _, *lines = csv.reader(page.request.get(url.replace("/data?", "/csv?")).text().splitlines())
            totals = sorted((time[:19].replace("T", " "), int(total)) for time, total in lines if total)
            assert totals == list(zip(expected, range(first, first + days), strict=True)), case


def test_a_fixed_window_says_that_a_clock_change_moves_it(blank_page, sql, last_month):
    panels = [{"title": "t", "type": "bar", "sql": "SELECT COUNT(*) FROM heat.meters INTERVAL(6h)"}]
    store(sql, "fixed", panels, time_zone="Europe/Copenhagen", range="365d")
    blank_page.goto("/console/dashboards/view?name=fixed")
    expect(panel(blank_page, "t")).to_contain_text("not all windows of 6h are aligned to midnight")


def test_the_builder_shows_last_months_consumption(blank_page, sql, last_month, look):
    page = blank_page
    store(sql, "built", [], time_zone="Europe/Copenhagen")
    page.goto("/console/dashboards/view?name=built")
    page.get_by_role("link", name="Add panel").click()
    page.get_by_label("Time range", exact=True).select_option(label="Last month")
    page.get_by_label("Bar chart").check()
    page.locator("#builder-table").select_option(label="heat.meters")
    expect(page.get_by_label("SQL", exact=True)).to_have_value(re.compile("heat.meters"))
    page.locator("#builder-split").select_option("meter")
    expect(page.locator("#preview dt")).to_have_text(sorted(METERS))
    page.locator("#builder-function").select_option("CONSUMPTION")
    page.get_by_label("Most in an hour").click()
    page.get_by_label("Most in an hour").press_sequentially("12.5", delay=100)
    expect(page.get_by_label("SQL", exact=True)).to_have_value(re.compile(r"CONSUMPTION\(kwh, 12\.5\)"))
    page.get_by_label("Single value").check()
    expect(page.locator("#preview .tile-value")).to_have_count(len(METERS))
    page.get_by_label("Bar chart").check()
    page.locator("#builder-window").select_option(label="Month")
    page.get_by_label("Stack the bars").check()
    page.get_by_label("Decimals").fill("2")
    expect(page.locator("#preview")).to_contain_text("Each bar covers one month.")
    for meter, total in last_month.items():
        expect(page.locator(f"#preview [data-name={meter}]")).to_have_attribute(
            "data-points", re.compile(rf"\|{total:,.2f}$")
        )
    page.locator("#builder-window").select_option(label="Day")
    expect(page.locator("#preview")).to_contain_text("Each bar covers one day.")
    page.get_by_text("Colours by threshold").click()
    look(page, "consumption-editor")
    page.get_by_role("button", name="Save panel").click()
    bars = panel(page, "kwh").locator(".chart-series rect:first-child")
    expect(bars).to_have_count(len(METERS))
    assert len({bar.get_attribute("x") for bar in bars.all()}) == 1
    expect(page.get_by_label("Time range")).to_have_value("last_month")
    look(page, "consumption-built")


@pytest.mark.parametrize(
    ("user", "grant", "meters"),
    [
        ("clerk", "heat.*", sorted(METERS)),
        ("ann", "heat.meters WITH ss_customer = CURRENT_USER", ["Flat", "Workshop"]),
    ],
)
def test_a_reader_lands_on_her_dashboard_and_sees_a_number(open_console, sql, last_month, look, user, grant, meters):
    sql("CREATE DATABASE IF NOT EXISTS office VGROUPS 1")
    sql("CREATE TABLE IF NOT EXISTS office.costs (ts TIMESTAMP, eur DOUBLE)")
    total = {"type": "value", "width": "narrow", "sql": "SELECT CONSUMPTION(kwh, 50) FROM heat.meters"}
    by_meter = "SELECT meter, CONSUMPTION(kwh, 50) AS kwh FROM heat.meters"
    panels = [
        total | {"title": "Heat used", "unit": "kWh", "decimals": 1},
        total | {"title": "Cost", "unit": "€", "decimals": 2, "sql": total["sql"].replace(")", ") * 0.11")},
        {
            "title": "Meters",
            "type": "table",
            "sql": by_meter.replace(" FROM", ", LAST(kwh) AS reading FROM") + " GROUP BY meter ORDER BY meter",
            "decimals": 1,
            "thresholds": {"base": "green", "steps": [{"from": 2000, "colour": "amber"}], "columns": ["kwh"]},
        },
        {"title": "Daily use", "type": "bar", "unit": "kWh", "width": "full", "stacked": True}
        | {"sql": f"{by_meter} PARTITION BY meter INTERVAL(1d)"},
    ]
    store(sql, "Accounts", [*panels, {"title": "Costs", "sql": "SELECT * FROM office.costs"}])
    store(sql, "All my heat", panels, range="last_month", time_zone="Europe/Copenhagen")
    sql(f"CREATE USER {user} PASS '{PASSWORD}' SYSINFO 0")
    sql(f"GRANT READ ON {grant} TO {user}")
    page = open_console(user, PASSWORD, viewport={"width": 360, "height": 400})
    expect(page.get_by_role("heading", level=1)).to_have_text("All my heat")
    value = panel(page, "Heat used").locator(".tile-value")
    expect(value).to_have_text(f"{sum(last_month[meter] for meter in meters):,.1f} kWh")
    expect(page.get_by_label("Tag value").locator("option")).to_have_text(["All", *meters])
    expect(value).to_be_in_viewport(ratio=1)
    expect(panel(page, "Cost").locator(".tile-value")).to_be_in_viewport(ratio=1)
    expect(panel(page, "Meters").locator("td[data-signal]")).to_have_count(len(meters))
    expect(panel(page, "Daily use").locator(".chart-key")).to_have_text(meters)
    look(page, f"consumption-{user}")
    page.get_by_label("Options of Heat used").click()
    assert panel(page, "Heat used").locator(".panel-options").bounding_box()["x"] >= 0
    page.get_by_role("navigation", name="Main").get_by_role("link", name="Dashboards").click()
    expect(page.get_by_role("link", name="Accounts")).to_be_visible()
