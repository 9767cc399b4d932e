"""Every route of the HTTP port has a class, and treats a restricted user accordingly."""

import os
import re
import uuid
from pathlib import Path
from urllib.parse import parse_qsl

import pyarrow
import pytest
import requests

from restricted.http_routes import EMPTY, FILES, FILTERED, NEUTRAL, REFUSED, WEBSOCKETS, WITHOUT_LOGIN, Request
from restricted.plant import ANN, HERS, ROOT, assert_filtered, assert_nothing_hidden
from test_prometheus_messages import split_varint


def as_requests(entries):
    return [entry if isinstance(entry, Request) else Request(entry) for entry in entries]


def each(entries):
    return pytest.mark.parametrize("case", as_requests(entries), ids=lambda case: case.line)


class Browser:
    """Logs in to the console. Other routes get the password."""

    def __init__(self, http, login, names):
        self.url, self.login, self.session = f"http://{http}", login, requests.Session()
        self.names = names | {"user": login[0], "password": login[1]}
        self.session.headers["x-csrf-token"] = "none"
        assert self.send(Request("POST /console/login user={user}&password={password}")).ok
        page = self.send(Request("GET /console/query")).text
        self.session.headers["x-csrf-token"] = re.findall(r'csrf-token" content="([^"]+)', page)[0]
        report = self.send(Request("POST /console/query/run sql=SELECT _ts, _value, site FROM plant.meters")).text
        self.names["result"] = re.findall(r"result=(\w+)", report)[0]
        upload = Request("POST /console/query/upload/file name=a.csv", "ts,price\n2027-01-01,1\n")
        query = Request(f"POST /console/query/saved name={uuid.uuid4()}&sql=SELECT 1")
        self.names["saved"] = self.send(query).json()["id"]
        self.names["file"] = self.send(upload).json()["file"]

    def send(self, case):
        method, route, params = [*case.line.split(" ", 2), ""][:3]
        kind = next((kind for kind in ["integration", "source", "queue", "rulechain"] if kind in route.lower()), "")
        names = self.names | {"id": self.names.get(f"{kind}_id")}

        def filled(text):
            return re.sub(r"\{(\w+)\}", lambda found: str(names[found[1]]), text)

        fields = {name: filled(value) for name, value in parse_qsl(params, keep_blank_values=True)}
        is_console, body = route.startswith("/console"), case.body
        if route.startswith("/console/query"):
            fields["tab"] = "1"
        if is_console and method == "POST" and body is None:
            fields, body = {}, fields
        options = {"params": fields, "auth": None if is_console else self.login, "allow_redirects": False}
        if route == "/rest/logout":
            token = self.send(Request("GET /rest/login/{user}/{password}")).json()["desc"]
            options |= {"auth": None, "headers": {"Authorization": f"Bearer {token}"}}
        body = filled(body) if isinstance(body, str) else body
        return self.session.request(method, self.url + filled(route), data=body, **options)

    def read(self, case):
        """The text of a successful answer."""
        response = self.send(case)
        assert response.ok, response.text
        if "remote_read" in case.line:
            return pyarrow.decompress(response.content, split_varint(response.content)[0], "snappy", asbytes=True)
        return response.text


@pytest.fixture(scope="module")
def names(http, sql):
    def get(path):
        return requests.get(f"http://{http}/api/{path}", {"pageSize": 10, "page": 0}, auth=ROOT)

    names = FILES | {"http": http, "db": "plant", "name": "icon.svg", "type": "ERROR"}
    for kind in ["integration", "source", "queue", "ruleChain"]:
        [found] = [found for found in get(f"{kind}s").json()["data"] if found["name"].startswith("zqxjvk")]
        id = found["id"]["id"] if isinstance(found["id"], dict) else found["id"]
        names[f"{kind.lower()}_id"] = id
        names[f"{kind}_json"] = get(f"{kind}/{id}").text
    names["metadata_json"] = get(f"ruleChain/{names['rulechain_id']}/metadata").text
    names["chains_json"] = get("ruleChains/export").text
    names["token"] = sql("CREATE TOKEN own FROM USER ann")[0][0]
    [[names["alarm"]]] = sql("SELECT id FROM _executor.alarms WHERE originator = 'annex' AND `type` = 'high'")
    names["dashboard"] = sql("SHOW DASHBOARDS")[0][1]
    settings = Browser(http, ROOT, names).read(Request("GET /console/dashboards/settings id={dashboard}"))
    names["revision"] = re.findall(r'name="revision" value="(\d+)', settings)[0]
    return names


@pytest.fixture(scope="module")
def browsers(http, names):
    return {login: Browser(http, login, names) for login in [ANN, ROOT]}


def test_every_route_has_a_class(http):
    table = Path(os.environ["TIDEMARK_TEST_ROUTE_TABLE"]).read_text()
    served = set()
    for path in re.findall(r'RouteId\(\d+\): "([^"]+)"', table.split("fallback_router")[0]):
        # No route has this method.
        allowed = requests.patch(f"http://{http}{re.sub(r'{[^}]*}', 'x', path)}").headers["Allow"]
        served |= {f"{method} {path}" for method in allowed.split(",") if method != "HEAD"}
    cases = as_requests([*FILTERED, *EMPTY, *NEUTRAL, *REFUSED, *WITHOUT_LOGIN, *(f"GET {p}" for p in WEBSOCKETS)])
    classified = {" ".join(case.line.split(" ")[:2]) for case in cases}
    assert sorted(served - classified) == [], "decide in http_routes.py what a restricted user gets there"
    assert sorted(classified - served) == []


@each(FILTERED)
def test_filtered(browsers, case):
    assert_filtered(lambda login: browsers[login].read(case), case.shown or HERS)


@each(EMPTY)
def test_empty(browsers, case):
    assert_filtered(lambda login: browsers[login].read(case), "")


@each(NEUTRAL)
def test_neutral(http, names, case):
    for login in [ANN, ROOT]:
        assert_nothing_hidden(Browser(http, login, names).read(case))


@each(REFUSED)
def test_refused(browsers, case):
    response = browsers[ANN].send(case)
    is_refused = case.shown in response.text if case.shown else response.status_code in (401, 403, 404)
    assert is_refused, re.sub(r"(?s).*<main|<[^>]*>", " ", response.text)
    assert_nothing_hidden(response.text, case.line)
