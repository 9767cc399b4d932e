"""The class of each route of the HTTP port, with the requests that show it.

A request is a method and a route, followed by its parameters. These are the form of a POST to the console, and
otherwise the query. `{name}` stands for a value that `test_http.py` looks up.
"""

from dataclasses import dataclass

import pyarrow

from restricted.plant import CHAIN, HERS, SELECT
from test_prometheus_messages import field, series


@dataclass
class Request:
    line: str
    body: str | bytes | None = None
    # A part of her answer. For a filtered route, the default is the name of her table.
    shown: str | None = None


def snappy(message: bytes) -> bytes:
    return bytes(pyarrow.compress(message, "snappy", asbytes=True))


NO_PRIVILEGE, DENIED = "error[0x0303]", "error[0x2644]"
LINE = "meters,ss_customer=ann,site=annex _value=1"
POINT = '{"metric": "meters", "timestamp": 1700000000, "value": 1, "tags": {"site": "annex"}}'
ALL_SERIES = snappy(field(1, field(2, 2**62) + field(3, field(1, 2) + field(2, "__name__") + field(3, ".+"))))
PANEL = f"title=t&type=table&sql={SELECT}"
DASHBOARD = "id={dashboard}&revision={revision}"
ALERT = "name=own&kind=threshold&database=plant&table=meters&condition=_value > 1&severity=MAJOR"
MAPPING = "name=own&filter=own/%2B&database=plant&stable=meters&table=annex&format=JSON&columns=*"
NODE = "index=0&type=log&title=own&change=rename&configuration={empty_json}"
SINK = "name=own&type=HTTP&topics=zqxjvk_topic&clientConfiguration.restEndpointUrl=http://{http}/ping"

# She gets her part, and root gets more.
FILTERED: list[str | Request] = [
    Request("POST /rest/sql", SELECT),
    Request("POST /rest/sql/", SELECT),
    Request("POST /rest/sql/{db}", "SELECT site FROM sites"),
    *(
        Request(f"{method} {prefix}/query db=plant&q={statement}", shown=shown)
        for method, prefix in [("GET", ""), ("POST", ""), ("GET", "/influxdb/v1"), ("POST", "/influxdb/v1")]
        for statement, shown in [
            ("SELECT * FROM /./", HERS),
            ("SELECT last(_value) FROM meters GROUP BY *", HERS),
            ("SHOW DATABASES", "plant"),
            ("SHOW MEASUREMENTS", "meters"),
            ("SHOW SERIES", HERS),
            ("SHOW TAG KEYS", "site"),
            ("SHOW TAG VALUES WITH KEY = site", HERS),
            ("SHOW FIELD KEYS", "note"),
        ]
    ),
    Request("POST /prometheus/v1/remote_read/{db}", ALL_SERIES),
    "GET /console/alarms",
    "GET /console/alarms search=high",
    Request("GET /console/alert/tables database=plant&table=", shown="meters"),
    Request("GET /console/dashboards/builder database=plant", shown="meters"),
    f"GET /console/dashboards/csv {DASHBOARD}&panel=0",
    *(f"GET /console/dashboards/data {DASHBOARD}&panel={panel}" for panel in range(3)),
    "GET /console/dashboards/tags id={dashboard}&tag=site",
    f"POST /console/dashboards/preview {PANEL}",
    "GET /console/devices",
    "GET /console/devices search=x",
    Request("GET /console/query", shown="plant"),
    "GET /console/query/chart result={result}",
    "GET /console/query/csv result={result}",
    "GET /console/query/table result={result}",
    Request("GET /console/query/names list=databases", shown="plant"),
    Request("GET /console/query/names list=catalog&database=plant", shown="sites"),
    "GET /console/query/names list=tables&database=plant",
    Request(f"POST /console/query/run sql={SELECT}", shown="plant"),
    Request("GET /console/query/schema", shown="plant"),
    Request("GET /console/query/schema list=catalog&database=plant", shown="meters"),
    Request("GET /console/query/schema list=normal&database=plant", shown="tariff"),
    "GET /console/query/schema list=children&database=plant&table=meters",
    "GET /console/query/schema search=x",
    Request("GET /console/query/upload", shown="Upload"),
]

# She gets a page or list without what root finds there.
EMPTY: list[str | Request] = [
    "GET /api/integrations pageSize=10&page=0",
    "GET /api/sources pageSize=10&page=0",
    "GET /api/ruleChains pageSize=10&page=0",
    "GET /api/ruleChains/export",
    "GET /console/",
    "GET /console/alert/new",
    "GET /console/alerts",
    "GET /console/dashboards/panel",
    "GET /console/integrations",
    "GET /console/rejected",
    "GET /console/rules",
    "GET /console/sources",
    "GET /console/streams",
    "GET /console/topics",
    "GET /console/topics/new",
]

# They read no database: they are the same for all users, or about her own session.
NEUTRAL: list[str | Request] = [
    *(f"GET {path}" for path in ["/", "/-/ping", "/ready", "/api/version"]),
    *(f"GET {prefix}/{name}" for prefix in ["", "/influxdb/v1"] for name in ["ping", "health"]),
    "GET /rest/login/{user}/{password}",
    "POST /rest/login/{user}/{password}",
    "POST /rest/logout",
    "GET /console",
    "GET /console/assets/{name}",
    "GET /console/dashboards",
    "GET /console/dashboards/export id={dashboard}",
    "GET /console/dashboards/settings id={dashboard}",
    "GET /console/dashboards/view id={dashboard}",
    "GET /console/login",
    "POST /console/login user={user}&password={password}",
    "POST /console/logout",
    "POST /console/query/cancel",
    "GET /console/query/saved",
    "POST /console/query/saved name=own&sql=SELECT 1",
    "POST /console/query/saved/delete id={saved}",
    "GET /console/query/words",
    Request("POST /console/query/upload/file name=a.csv", "ts,v\n2027-01-01,1\n"),
    f"POST /console/alert/statement {ALERT}",
]

# She lacks a privilege, or is told that the object does not exist. Some pages say so with the status 200.
REFUSED: list[str | Request] = [
    Request("POST /write db=plant", LINE),
    Request("POST /influxdb/v1/write db=plant", LINE),
    Request("POST /api/v2/write bucket=plant", LINE),
    Request("POST /api/v3/write_lp db=plant", LINE),
    Request("POST /api/put db=plant", POINT),
    Request("POST /opentsdb/v1/put/json/{db}", POINT),
    Request("POST /opentsdb/v1/put/telnet/{db}", "meters 1700000000 1 site=annex"),
    Request("POST /prometheus/v1/remote_write/{db}", snappy(series("meters", [(1, 1.0)], site=HERS))),
    Request("POST /api/v1/{token}/telemetry", '{"v": 1}'),
    Request("POST /api/v1/{token}/attributes", '{"v": 1}'),
    "GET /api/v1/{token}/attributes",
    *(
        request
        for noun in ["integration", "source"]
        for request in [
            Request(f"POST /api/{noun}", f"{{{noun}_json}}"),
            Request(f"POST /api/{noun}/check", f"{{{noun}_json}}"),
            *(f"{method} /api/{noun}/{{id}}" for method in ["GET", "POST", "DELETE"]),
            f"GET /api/{noun}/{{id}}/deadLetters pageSize=10&page=0",
            f"POST /api/{noun}/{{id}}/deadLetters/retry",
            f"GET /api/events/{noun.upper()}/{{id}}/{{type}} pageSize=10&page=0",
            Request(f"GET /console/{noun}/new", shown=NO_PRIVILEGE),
        ]
    ),
    "GET /api/queues pageSize=10&page=0",
    Request("POST /api/queues", '{"name": "own"}'),
    "GET /api/queues/{id}",
    "DELETE /api/queues/{id}",
    "GET /api/queues/{id}/deadLetters pageSize=10&page=0",
    "POST /api/queues/{id}/deadLetters/retry",
    Request("POST /api/ruleChain", '{"name": "own"}'),
    Request("POST /api/ruleChain/metadata", "{metadata_json}"),
    Request("POST /api/ruleChain/testScript", '{"script": "return true;", "scriptType": "filter"}'),
    "GET /api/ruleChain/{id}",
    "DELETE /api/ruleChain/{id}",
    "GET /api/ruleChain/{id}/metadata",
    "POST /api/ruleChain/{id}/root",
    Request("POST /api/ruleChains/import", "{chains_json}"),
    *(f"POST /console/alarms/{action} id={{alarm}}" for action in ["acknowledge", "acknowledge-page", "clear"]),
    "POST /console/alert/drop name=zqxjvk_alert",
    "GET /console/alert/edit name=zqxjvk_alert",
    "GET /console/alert/hold name=zqxjvk_alert",
    "POST /console/alert/hold name=zqxjvk_alert&pause=true",
    "POST /console/alert/resume name=zqxjvk_alert",
    f"POST /console/alert/save {ALERT}",
    "GET /console/chain name=zqxjvk_chain",
    "GET /console/chain/export name=zqxjvk_chain",
    *(
        f"POST /console/chain/{action} name=zqxjvk_chain&id={{rulechain_id}}&revision=1&queue=Main&{NODE}"
        for action in ["add", "change", "delete", "node", "root"]
    ),
    *(
        Request(f"GET /console/{page}", shown="Only super users")
        for page in ["connections", "devices/registered", "mappings", "sessions"]
    ),
    "POST /console/dashboards/create name=own",
    "POST /console/dashboards/import name=own&json={empty_json}",
    f"POST /console/dashboards/arrange {DASHBOARD}&panel=0&change=remove",
    f"POST /console/dashboards/delete {DASHBOARD}",
    f"POST /console/dashboards/panel {DASHBOARD}&{PANEL}",
    f"POST /console/dashboards/settings {DASHBOARD}&name=own",
    "GET /console/device database=plant&table=zqxjvk_child",
    "GET /console/device/new",
    "POST /console/device/new name=own&database=plant&stable=meters",
    "POST /console/device/drop name=zqxjvk_device",
    "POST /console/device/token name=zqxjvk_device",
    "GET /console/group name=g&topic=zqxjvk_topic",
    "POST /console/group/drop name=g&topic=zqxjvk_topic",
    "POST /console/group/reset name=g&topic=zqxjvk_topic&to=earliest",
    *(f"GET /console/integration{page} name=zqxjvk_sink" for page in ["", "/edit"]),
    *(f"GET /console/source{page} name=zqxjvk_source" for page in ["", "/edit"]),
    *(
        f"POST /console/integration/{action} name=zqxjvk_sink&vgroup=2&version=1"
        for action in ["check", "delete", "disable", "enable", "restart", "retry", "skip"]
    ),
    f"POST /console/integration/check-form {SINK}",
    f"POST /console/integration/save {SINK}",
    "GET /console/mapping name=zqxjvk_mapping",
    "GET /console/mapping/create",
    "GET /console/mapping/new",
    "POST /console/mapping/drop name=zqxjvk_mapping",
    *(
        f"POST /console/mapping/{action} {MAPPING}&topic=own/1&payload={{empty_json}}"
        for action in ["create", "preview", "propose"]
    ),
    "GET /console/query/names list=columns&database=plant&table=zqxjvk_stable",
    "GET /console/query/schema list=columns&database=plant&table=zqxjvk_child",
    "GET /console/query/schema list=catalog&database=zqxjvk_db",
    Request("POST /console/query/upload/run file={file}&database=plant&table=tariff&write=true", shown=DENIED),
    Request("GET /console/queue name=zqxjvk_queue", shown="ask root"),
    Request("GET /console/queues", shown="ask root"),
    *(
        f"POST /console/queue/{action} name=zqxjvk_queue&queue=zqxjvk_queue&topic=zqxjvk_topic&partition=2&version=1"
        for action in ["bind", "retry", "skip", "unbind"]
    ),
    "POST /console/rules/import text={chain_json}&name=own",
    "POST /console/rules/new name=own",
    "POST /console/session/drop client_id=c&owner=root&owner_type=USER",
    *(f"POST /console/streams/{action} name=zqxjvk_stream" for action in ["drop", "pause", "resume"]),
    "GET /console/topic name=zqxjvk_topic",
    "GET /console/topic/tail name=zqxjvk_topic",
    "POST /console/topic/drop name=zqxjvk_topic",
    "POST /console/topics/new name=own&database=plant&source=stable&stable=meters",
]

# `test_websocket.py` has the classes of their actions.
WEBSOCKETS = ["/ws", "/rest/ws", "/rest/stmt", "/rest/schemaless", "/rest/tmq"]
# These do not look at the user. On loopback, `/metrics` needs no login.
WITHOUT_LOGIN = ["GET /metrics", "POST /api/v2/query", "GET /console/{*path}"]

FILES = {"chain_json": CHAIN, "empty_json": "{}"}
