"""Follows the links of the console as Ann, and collects the pages that show a marker."""

import html
import json
import re
from collections import Counter, deque
from urllib.parse import parse_qs, urlsplit

import requests

from .comparison import MARKED, Comparison
from .world import ANN, HOUR_MS, PASSWORD, START_MS

LINK = re.compile(r'="(/console/(?!assets/)[^"]*)"')
# Of the links with the same path and parameter names.
SIMILAR_MAX = 4


def dashboard(db: str) -> str:
    panels = [
        {"type": "chart", "sql": "SELECT ts, serial, v FROM meters"},
        {"type": "table", "sql": "SELECT tbname, note FROM meters"},
        {"type": "value", "sql": "SELECT serial, LAST(v) FROM hourly GROUP BY serial"},
        {"type": "alarms"},
    ]
    titled = [panel | {"title": panel["type"], "database": db} for panel in panels]
    return f"CREATE DASHBOARD {db} AS '{json.dumps({'tag': 'serial', 'panels': titled})}'"


def leaks(comparison: Comparison) -> list[str]:
    db, base = comparison.world.db, f"http://{comparison.root.node.http}"
    comparison.root.run(dashboard(db))
    view = f"name={db}&from={START_MS}&to={START_MS + 8 * HOUR_MS}"
    # Scripts ask for these, so no link leads there.
    pending = deque(["/console/", f"/console/dashboards/view?{view}", f"/console/dashboards/tags?{view}&tag=serial"])
    pending += [f"/console/query/schema?{query}" for query in ("", "search=z", "search=m")]
    pending += [f"/console/query/names?database={db}&list={kind}" for kind in ("databases", "catalog", "all")]
    seen, kinds, found, texts = set(pending), Counter[str](), [], {}
    with requests.Session() as browser:
        browser.trust_env = False
        login = {"user": ANN, "password": PASSWORD}
        browser.post(f"{base}/console/login", login, headers={"x-csrf-token": "none"}).raise_for_status()
        while pending:
            path = pending.popleft()
            response = browser.get(base + path)
            assert response.status_code < 500, f"{path}: {response.text}"
            texts[path] = response.text
            if leak := MARKED.search(response.text):
                found.append(f"console: {path}\n    {response.text[max(leak.start() - 100, 0) : leak.end() + 40]}")
            for link in map(html.unescape, LINK.findall(response.text)):
                url = urlsplit(link)
                kind = f"{url.path} {[*parse_qs(url.query)]} {parse_qs(url.query).get('list')}"
                if link not in seen and kinds[kind] < SIMILAR_MAX:
                    seen.add(link)
                    kinds[kind] += 1
                    pending.append(link)
    comparison.root.run(f"DROP DASHBOARD {db}")
    own = comparison.world.names("meters", True)[0]
    for page in ("dashboards/data", "query/schema"):
        assert any(page in path and re.search(rf"\b{own}\b", text) for path, text in texts.items()), (page, [*texts])
    return found
