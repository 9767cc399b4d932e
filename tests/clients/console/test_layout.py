"""What every page must do at the width of a phone."""

from playwright.sync_api import expect

# The texts of placeholders and numbers that do not fit their boxes.
CUT_OFF = """() => {
  const pen = document.createElement("canvas").getContext("2d");
  const fields = [...document.querySelectorAll("input[placeholder]")].filter((field) => {
    pen.font = getComputedStyle(field).font;
    return field.clientWidth > 0 && pen.measureText(field.placeholder).width > field.clientWidth - 20;
  });
  const tables = [...document.querySelectorAll(".scroll:has(.records)")];
  const wide = tables.filter((table) => table.scrollWidth > table.clientWidth + 1);
  return [...fields.map((field) => field.placeholder), ...wide.map((table) => table.ariaLabel)];
}"""


def test_every_page_fits(sized_page, sql, new_database):
    page, db = sized_page, new_database("VGROUPS 1")
    sql(f"CREATE TOPIC {db}_with_a_rather_long_name_for_a_phone AS DATABASE {db}")
    page.goto("/console/topics")
    entries = page.get_by_role("navigation", name="Main").get_by_role("link")
    expect(entries).to_have_count(9)
    paths = [entry.get_attribute("href") for entry in entries.all()]
    for path in [*paths, "/console/queues", "/console/devices/registered", "/console/sources", "/console/rejected"]:
        page.goto(path)
        assert page.locator("header.top").bounding_box()["height"] < 80, path
        assert page.evaluate("document.documentElement.scrollWidth") == page.viewport_size["width"], path
        assert page.evaluate(CUT_OFF) == [], path
    if page.viewport_size["width"] < 600:
        page.get_by_role("button", name="Menu").click()
    page.get_by_role("button", name="Log out").click()
    page.wait_for_url("**/console/login*")
