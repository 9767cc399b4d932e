"""The page of rejected values."""

import requests
from playwright.sync_api import expect


def test_rejected_values_stay_text_and_can_be_filtered(page, http, new_database):
    database = new_database()
    markup = "<img src=x onerror=alert(1)>"
    lines = ["m v=1", f'm v="{markup}"'] + [f'm v="text{n}"' for n in range(50)]
    answer = requests.post(f"http://{http}/write?db={database}", "\n".join(lines), auth=("root", "taosdata"))
    assert answer.status_code == 400

    page.get_by_role("navigation", name="Main").get_by_role("link", name="Devices").click()
    page.get_by_role("link", name="Registered").click()
    expect(page.get_by_text("The MQTT listener is off")).to_be_visible()
    page.get_by_role("link", name="Rejected values").click()
    page.get_by_label("Column").select_option("db_name")
    page.get_by_label("Text").fill(database)
    page.get_by_role("button", name="Filter").click()
    page.wait_for_url("**text=*")
    rows = page.locator("tr.rejected")
    expect(rows).to_have_count(50)
    page.get_by_role("link", name="Older").click()
    expect(rows).to_have_count(1)
    expect(rows.locator("code")).to_contain_text(markup)
    expect(rows.locator("img")).to_have_count(0)

    page.goto("/console/rejected?column=db_name&text=%25")
    expect(page.get_by_text("No value matches")).to_be_visible()
