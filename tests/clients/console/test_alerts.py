"""Alerts, and the search in their alarms."""

import pytest
from playwright.sync_api import expect

HOSTILE = "<img src=x onerror=alert(1)> '\"温度"


@pytest.fixture
def db(sql, new_database):
    name = new_database("VGROUPS 1")
    sql(f"CREATE STABLE {name}.rooms (ts TIMESTAMP, temperature DOUBLE, `<b>` INT) TAGS (floor INT)")
    return name


def rows_of(page, table):
    return page.get_by_role("region", name=table, exact=True).locator("tbody > tr")


def write(sql, db, temperatures):
    rows = (f"{db}.`{room}` USING {db}.rooms TAGS (1) VALUES (now, {t}, 0)" for room, t in temperatures.items())
    sql("INSERT INTO " + " ".join(rows))


def test_an_alert_is_created_fires_and_is_edited_and_dropped(sized_page, http, sql, db, look):
    page, hook = sized_page, f"<i>{db}"
    page.goto("/console/alerts")
    page.get_by_role("link", name="New alert").click()
    page.get_by_label("Name").fill(HOSTILE)
    page.get_by_label("Database").select_option(db)
    expect(page.locator("[name=table]")).to_have_value("rooms")
    page.get_by_role("button", name="<b> int").click()
    condition = page.locator("[name=condition]")
    expect(condition).to_have_value("`<b>` ")

    # An integration that is created meanwhile appears in the form.
    settings = f"'restEndpointUrl' = 'http://{http}/no-such-hook'"
    sql(f"CREATE INTEGRATION '{hook}' TYPE HTTP FROM ALERTS WITH ({settings})")
    page.locator("[name=notify]").select_option(hook)
    page.locator("[name=severity]").select_option("Critical")

    # An error keeps the input, and selects its cause.
    condition.fill("floor = 1 AND temprature > 30")
    page.get_by_role("button", name="Create alert").click()
    expect(page.locator("#alert .error")).to_contain_text("temprature")
    assert condition.evaluate("e => e.value.slice(e.selectionStart, e.selectionEnd)") == "temprature"
    condition.fill("floor = 1 AND temperature > 30")
    expect(page.locator("#alert-sql")).to_have_text(
        f"CREATE ALERT `{HOSTILE}` ON {db}.rooms WHEN floor = 1 AND temperature > 30 SEVERITY CRITICAL NOTIFY `{hook}`"
    )
    look(page, "alerts-form")
    page.get_by_role("button", name="Create alert").click()

    alert = rows_of(page, "Alerts").filter(has_text=HOSTILE)
    expect(alert).to_contain_text("OK")
    write(sql, db, {"<u>attic": 35.5, "cellar": 12})
    expect(alert).to_contain_text("Firing 1 alarm")
    expect(alert).to_contain_text(f"notifications fail in integration {hook}")
    look(page, "alerts-list")
    alert.get_by_role("link", name="1 alarm").click()
    expect(rows_of(page, "Alarms")).to_have_count(1)
    expect(rows_of(page, "Alarms")).to_contain_text(f"{db}.<u>attic")
    expect(page.locator(".alarm-reading")).to_contain_text("temperature = 35.5")
    assert page.locator("main :is(img, b, i, u)").count() == 0

    page.get_by_role("navigation", name="Alerts and alarms").get_by_role("link", name="Alerts").click()
    alert.get_by_role("link", name="Edit").click()
    expect(condition).to_have_value("floor = 1 AND temperature > 30")
    page.get_by_label("Raise an alarm when").select_option("No data arrives")
    expect(condition).to_be_hidden()
    page.get_by_label("Duration").fill("soon")
    page.get_by_role("button", name="Save alert").click()
    expect(page.locator("#alert .error")).to_contain_text("30s, 5m")
    page.get_by_label("Duration").fill("10m")
    page.get_by_role("button", name="Save alert").click()
    expect(alert).to_contain_text("No data for 10m")
    expect(alert).to_contain_text(hook)

    alert.get_by_role("button", name="Drop").click()
    page.get_by_role("dialog").locator("[value=confirm]").click()
    expect(page.locator("#alerts")).to_contain_text("No alerts")
    assert sql("SHOW ALERTS") == []
    sql(f"DROP INTEGRATION '{hook}'")


def test_editing_keeps_every_option_and_an_alert_is_silenced_and_resumed(blank_page, sql, db, look):
    page = blank_page
    definitions = {
        "by_day": f"ON {db}.rooms WHEN NO DATA FOR 1h WHERE floor>0 BETWEEN '08:00' AND '24:00' TIME ZONE 'Asia/Tokyo'",
        "by_floor": f"EVERY 5m KEY (floor) FOR 10m AS SELECT floor, MAX(`<b>`) FROM {db}.rooms GROUP BY floor",
        "band": f"ON {db}.rooms WHEN temperature>8 FOR 30m CLEAR WHEN temperature<6",
        "blind": f"ON {db}.rooms WHEN NO DATA IN `<b>` FOR 1h",
        "held": f"EVERY 5m WHEN n>8 CLEAR WHEN n<6 AS SELECT tbname, COUNT(*) AS n FROM {db}.rooms GROUP BY tbname",
    }
    for name, definition in definitions.items():
        sql(f"CREATE ALERT {name} {definition}")
        before = sql(f"SHOW CREATE ALERT {name}")[0][1]
        page.goto(f"/console/alert/edit?name={name}")
        page.locator("[name=severity]").select_option("Minor")
        look(page, f"alerts-{name}")
        page.get_by_role("button", name="Save alert").click()
        page.wait_for_url("**/console/alerts")
        assert sql(f"SHOW CREATE ALERT {name}")[0][1] == before.replace("MAJOR", "MINOR")

    alert = rows_of(page, "Alerts").filter(has_text="by_day")
    expect(alert).to_contain_text("08:00 to 24:00, Asia/Tokyo")
    alert.get_by_role("link", name="Silence or pause").click()
    page.locator("[name=until]").fill("2099-01-31T08:00")
    look(page, "alerts-hold")
    page.get_by_role("button", name="Apply").click()
    expect(alert).to_contain_text("until 2099-01-31 08:00:00")
    look(page, "alerts-silenced")
    assert page.locator("main b").count() == 0
    alert.get_by_role("button", name="Resume").click()
    expect(alert).not_to_contain_text("2099")
    for name in definitions:
        sql(f"DROP ALERT {name}")


def test_many_alarms_are_searched_and_paged(blank_page, sql, db, look):
    page = blank_page
    sql(f"CREATE ALERT warm ON {db}.rooms WHEN temperature > 25 SEVERITY WARNING")
    sql(f"CREATE ALERT warmer ON {db}.rooms WHEN temperature > 30")
    write(sql, db, {f"Hall_{n}": 26 for n in range(120)} | {"Küche 100%": 31, "Hallway": 31})

    def search(text, count):
        page.get_by_role("searchbox").fill(text)
        page.get_by_role("button", name="Search").click()
        expect(rows_of(page, "Alarms")).to_have_count(count)

    page.goto("/console/alarms")
    expect(page.get_by_role("navigation", name="Main").locator("[aria-current]")).to_have_text("Alerts")
    # Neither "_" nor "%" is a wildcard.
    search("hall_", 50)
    expect(page.locator(".pager")).to_contain_text("of 120")
    for _ in range(2):
        page.get_by_role("link", name="Next").click()
    expect(rows_of(page, "Alarms")).to_have_count(20)
    search("%", 2)
    search(f"WARMER {db}.küche", 1)
    search("hall_11", 11)
    rows_of(page, "Alarms").first.locator("summary").click()
    look(page, "alerts-alarms")

    page.get_by_label("Severity").select_option("Major")
    search("hall", 1)
    page.get_by_label("Status").select_option("Cleared")
    search("hallway", 0)
    page.get_by_role("link", name="any status and severity").click()
    expect(rows_of(page, "Alarms")).to_have_count(2)
    page.goto("/console/alarms?type=warm&search=hallway")
    expect(rows_of(page, "Alarms")).to_have_count(1)
    for name in ["warm", "warmer"]:
        sql(f"DROP ALERT {name}")
