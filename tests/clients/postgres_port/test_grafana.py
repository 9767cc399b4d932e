"""Replays what Grafana's PostgreSQL data source sends. Its drivers, lib/pq and pgx, use the simple protocol."""

import json
import os
import re
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import psycopg
import pytest
from psycopg.pq import ExecStatus

from postgres_port.port import HOST, PATIENCE_S, Port
from processes import BINARY

REPOSITORY = Path(__file__).parents[3]
START = datetime(2024, 1, 1, tzinfo=UTC)
START_S = int(START.timestamp())
# What lib/pq sets when it connects.
STARTUP = r"-c extra_float_digits=2 -c datestyle=ISO,\ MDY"

IN_SEARCH_PATH = """quote_ident(table_schema) IN (
    SELECT CASE WHEN trim(s[i]) = '"$user"' THEN user ELSE trim(s[i]) END
    FROM generate_series(array_lower(string_to_array(current_setting('search_path'),','),1),
                         array_upper(string_to_array(current_setting('search_path'),','),1)) as i,
         string_to_array(current_setting('search_path'),',') s)"""
TABLES = f"""SELECT CASE WHEN {IN_SEARCH_PATH} THEN quote_ident(table_name)
        ELSE quote_ident(table_schema) || '.' || quote_ident(table_name) END AS "table"
    FROM information_schema.tables
    WHERE quote_ident(table_schema) NOT IN ('information_schema', 'pg_catalog', '_timescaledb_cache')
    ORDER BY CASE WHEN {IN_SEARCH_PATH} THEN 0 ELSE 1 END, 1"""
COLUMNS = f"""SELECT quote_ident(column_name) AS "column", data_type AS "type" FROM information_schema.columns
    WHERE CASE WHEN array_length(parse_ident('NAME'),1) = 2
        THEN quote_ident(table_schema) = (parse_ident('NAME'))[1] AND quote_ident(table_name) = (parse_ident('NAME'))[2]
        ELSE quote_ident(table_name) = 'NAME' AND {IN_SEARCH_PATH} END"""


@dataclass
class Panel:
    """Expands variables and macros, and runs the result."""

    connection: psycopg.Connection[Any]
    start: datetime = START
    end: datetime = START + timedelta(minutes=4)
    interval: str = "1m"
    has_timescale: bool = False
    locations: str = "'Hamburg','Bremen'"

    def expand(self, sql: str) -> str:
        sql = sql.replace("$__interval", self.interval).replace("$location", self.locations)
        return re.sub(r"\$__(\w+)\(([^)]*)\)", lambda call: self.macro(call[1], *re.split(r", *", call[2])), sql)

    def macro(self, name: str, column: str, width: str = "1s", _fill: str = "") -> str:
        if name.endswith("Alias"):
            return f'{self.macro(name.removesuffix("Alias"), column, width)} AS "time"'
        count, unit = re.findall(r"(\d+)(\w+)", width)[0]
        seconds = int(count) * {"ms": 1, "s": 1000, "m": 60_000, "d": 86_400_000}[unit] / 1000
        # Go prints a million and more with an exponent.
        step = f"{seconds:g}"
        start, end = (f"'{time:%Y-%m-%dT%H:%M:%S.%f}{ns}Z'" for time, ns in [(self.start, ""), (self.end, "001")])
        first, last = (int(time.timestamp()) for time in [self.start, self.end])
        epoch_bucket = f"floor(extract(epoch from {column})/{step})*{step}"
        return {
            "time": f'{column} AS "time"',
            "timeEpoch": f'extract(epoch from {column}) as "time"',
            "timeFilter": f"{column} BETWEEN {start} AND {end}",
            "timeFrom": start,
            "timeTo": end,
            "timeGroup": f"time_bucket('{seconds:.3f}s',{column})" if self.has_timescale else epoch_bucket,
            "unixEpochFilter": f"{column} >= {first} AND {column} <= {last}",
            "unixEpochFrom": str(first),
            "unixEpochTo": str(last),
            "unixEpochNanoFilter": f"{column} >= {first * 10**9} AND {column} <= {last * 10**9}",
            "unixEpochNanoFrom": str(first * 10**9),
            "unixEpochNanoTo": str(last * 10**9),
            "unixEpochGroup": f"floor(({column})/{step})*{step}",
        }[name]

    def run(self, sql: str) -> psycopg.Cursor[Any]:
        cursor = self.connection.execute(self.expand(sql).encode(), prepare=False)
        # Grafana discards a result with another tag.
        assert cursor.statusmessage == f"SELECT {cursor.rowcount}"
        return cursor

    def rows(self, sql: str) -> list[tuple[Any, ...]]:
        return self.run(sql).fetchall()

    def series(self, sql: str) -> list[tuple[Any, ...]]:
        """The rows of a time series, with their times as seconds after the start."""
        cursor = self.run(sql)
        assert cursor.description and cursor.description[0].name == "time"
        rows = [(time.timestamp() if isinstance(time, datetime) else float(time), *rest) for time, *rest in cursor]
        assert rows == sorted(rows, key=lambda row: row[0])
        return [(round(time - self.start.timestamp(), 3), *rest) for time, *rest in rows]


@pytest.fixture(scope="module")
def reader(port: Port, sql: Callable[[str], Any]) -> Iterator[psycopg.Connection[Any]]:
    sql("CREATE DATABASE power KEEP 36500 VGROUPS 2 CACHEMODEL 'both'")
    sql("CREATE DATABASE other")
    sql("CREATE DATABASE hidden")
    sql("CREATE STABLE power.meters (ts TIMESTAMP, voltage INT, sent BIGINT) TAGS (location VARCHAR(24), floor INT)")
    sql("CREATE TABLE other.notes (ts TIMESTAMP, ok BOOL)")
    sql("CREATE TABLE hidden.secrets (ts TIMESTAMP, v INT)")
    readings = {"d1": [(-1, 100), (300, 220), (600, 222), (180_000, 260)], "d2": [(60_000, 230), (240_001, 231)]}
    for (child, rows), tags in zip(readings.items(), ["'Hamburg', 1", "'Bremen', 2"], strict=True):
        values = " ".join(f"({START_S * 1000 + ms}, {voltage}, {START_S + ms // 1000})" for ms, voltage in rows)
        sql(f"INSERT INTO power.{child} USING power.meters TAGS ({tags}) VALUES {values}")
    sql("CREATE USER grafana PASS 'Another-secret-2'")
    sql("GRANT READ ON power.* TO grafana")
    sql("GRANT READ ON other.* TO grafana")
    with port.connect("power", user="grafana", password="Another-secret-2", options=STARTUP) as connection:
        yield connection


@pytest.fixture
def panel(reader: psycopg.Connection[Any]) -> Panel:
    return Panel(reader)


def test_pings_and_probes(panel: Panel) -> None:
    for ping in [b";", b"-- ping"]:
        assert panel.connection.pgconn.exec_(ping).status == ExecStatus.EMPTY_QUERY
    assert panel.rows("SELECT current_setting('server_version_num')::int/100 as version") == [(1500,)]
    assert panel.rows("SELECT extversion FROM pg_extension WHERE extname = 'timescaledb'") == []


def test_lists_of_tables_and_columns(panel: Panel) -> None:
    assert panel.rows(TABLES) == [("meters",), ("other.notes",)]
    time, text = ("ts", "timestamp with time zone"), "character varying"
    own = [time, ("voltage", "integer"), ("sent", "bigint"), ("location", text), ("floor", "integer"), ("tbname", text)]
    assert panel.rows(COLUMNS.replace("NAME", "meters")) == own
    assert panel.rows(COLUMNS.replace("NAME", "other.notes")) == [time, ("ok", "boolean")]
    assert panel.rows(COLUMNS.replace("NAME", "hidden.secrets")) == []


@pytest.mark.parametrize("has_timescale", [False, True])
def test_time_groups(panel: Panel, has_timescale: bool) -> None:
    panel.has_timescale = has_timescale
    sql = "SELECT $__timeGroupAlias(ts,$__interval,NULL), avg(voltage) FROM meters WHERE $__timeFilter(ts) GROUP BY 1 "
    sql += "ORDER BY 1"
    assert panel.series(sql) == [(0, 221), (60, 230), (180, 260)]
    panel.interval = "100ms"
    assert panel.series(sql) == [(0.3, 220), (0.6, 222), (60, 230), (180, 260)]
    panel.interval = "30d"
    assert panel.series(sql) == [((-4 if has_timescale else -13) * 86_400, 233)]


@pytest.mark.parametrize(
    "condition",
    [
        "$__timeFilter(ts)",
        "ts >= $__timeFrom() AND ts <= $__timeTo()",
        "ts >= $__timeFrom()::timestamptz AND ts <= $__timeTo()::timestamp",
        "ts BETWEEN to_timestamp($__unixEpochFrom()) AND to_timestamp($__unixEpochTo())",
    ],
)
def test_the_time_range_reaches_the_scan(panel: Panel, condition: str) -> None:
    sql = f"SELECT $__time(ts), voltage FROM meters WHERE {condition} ORDER BY 1"
    assert panel.series(sql) == [(0.3, 220), (0.6, 222), (60, 230), (180, 260)]
    assert f"time=[{START_S * 1000}, {(START_S + 240) * 1000}]" in str(panel.rows(f"EXPLAIN {sql}"))


def test_epoch_macros(panel: Panel) -> None:
    assert panel.series("SELECT $__timeEpoch(ts), voltage FROM d2 ORDER BY 1") == [(60, 230), (240.001, 231)]
    for condition in [
        "$__unixEpochFilter(sent)",
        "$__unixEpochNanoFilter(sent * 1000000000)",
        "sent * 1000000000 BETWEEN $__unixEpochNanoFrom() AND $__unixEpochNanoTo()",
    ]:
        sql = f"SELECT $__unixEpochGroupAlias(sent,'2m'), count(*) FROM meters WHERE {condition} GROUP BY 1 ORDER BY 1"
        assert panel.series(sql) == [(0, 3), (120, 1), (240, 1)]


def test_queries_of_the_builder(panel: Panel) -> None:
    calls = "AVG(voltage), COUNT(*), MAX(voltage), MIN(voltage), SUM(voltage), STDDEV(voltage), VARIANCE(voltage)"
    where = "(floor IN ('1','2') AND location LIKE '%mb%' AND NOT (voltage > 250) AND $__timeFilter(ts))"
    sql = f'SELECT location AS "metric", {calls} FROM meters WHERE {where} GROUP BY location '
    sql += "ORDER BY location DESC LIMIT 50 "
    assert panel.rows(sql) == [("Hamburg", 221, 2, 222, 220, 442, pytest.approx(2**0.5), 2)]
    # The increase of a counter, as the builder wrote it until Grafana 9.
    before = "lag(max(voltage)) OVER (PARTITION BY location ORDER BY $__timeGroup(ts,1m))"
    increase = f"CASE WHEN max(voltage) >= {before} THEN max(voltage) - {before} WHEN {before} IS NULL THEN NULL END"
    sql = f"SELECT $__timeGroupAlias(ts,1m), location AS metric, ({increase}) FROM meters WHERE $__timeFilter(ts)"
    assert panel.series(f"{sql} GROUP BY 1,2 ORDER BY 1,2") == [
        (0, "Hamburg", None),
        (60, "Bremen", None),
        (180, "Hamburg", 38),
    ]


def test_variables_with_labels_and_regions(panel: Panel) -> None:
    sql = "SELECT DISTINCT location AS __text, floor AS __value FROM meters WHERE location ~ '(Bremen|Kiel)'"
    assert panel.rows(sql) == [("Bremen", 2)]
    sql = "SELECT min(ts) AS time, max(ts) AS timeend, 'on' AS text, concat_ws(',', tbname, floor) AS tags FROM d2"
    end = START + timedelta(milliseconds=240_001)
    assert panel.rows(f"{sql} GROUP BY 4") == [(START + timedelta(minutes=1), end, "on", "d2,2")]


def test_queries_of_the_guide(panel: Panel) -> None:
    guide = (REPOSITORY / "docs/guides/grafana.md").read_text()
    averages, filled = re.findall(r"```sql\n(.*?)```", guide, re.DOTALL)
    assert panel.series(averages) == [(0, "Hamburg", 221), (60, "Bremen", 230), (180, "Hamburg", 260)]
    by_table = sorted(panel.series(filled), key=lambda row: row[1])
    assert [row[2] for row in by_table] == [222, 222, 222, 260, 260, None, 230, 230, 230, 230]
    variable, latest, annotations = map(panel.rows, re.findall(r"`(SELECT .*?)`", guide))
    assert variable == [("Bremen",), ("Hamburg",)]
    assert sorted(latest) == [("d1", 260), ("d2", 231)]
    assert annotations == [(START + timedelta(minutes=3), "d1", "Hamburg")]


def test_the_latest_values_are_the_same_from_memory_and_files(panel: Panel, sql: Callable[[str], Any]) -> None:
    for _ in range(2):
        for calls, expected in [
            ("last(voltage, ts), last(ts, ts)", [(260, 180), (231, 240.001)]),
            ("first(voltage, ts), first(ts, ts)", [(100, -0.001), (230, 60)]),
        ]:
            rows = panel.rows(f"SELECT {calls} FROM meters GROUP BY tbname ORDER BY tbname")
            assert [(value, (time - START).total_seconds()) for value, time in rows] == expected
        sql("FLUSH DATABASE power")


@pytest.fixture
def demo(tmp_path: Path) -> Iterator[str]:
    """The URL of the live demo."""
    listeners = [part for name in ["grpc", "http", "postgres"] for part in [f"--{name}", f"{HOST}:0"]]
    command = ["setpriv", "--pdeathsig", "TERM", BINARY, "demo", "--keep", *listeners]
    env = os.environ | {"TMPDIR": str(tmp_path)}
    with subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            yield next(line.split()[-1] for line in process.stdout if line.startswith("psql:"))
        finally:
            process.terminate()
            process.wait(PATIENCE_S)


def test_the_dashboard_shows_the_live_demo(demo: str) -> None:
    dashboard = json.loads((REPOSITORY / "examples/grafana/demo.json").read_text())
    with psycopg.connect(demo, password="taosdata", autocommit=True) as connection:
        now = datetime.now(UTC)
        panel = Panel(connection, now - timedelta(hours=1), now)
        locations = panel.rows(dashboard["templating"]["list"][1]["query"])
        panel.locations = ",".join(f"'{name}'" for (name,) in locations)
        targets = [target for shown in dashboard["panels"] for target in shown["targets"]]
        for target in targets + [annotation["target"] for annotation in dashboard["annotations"]["list"]]:
            rows = (panel.series if target["format"] == "time_series" else panel.rows)(target["rawSql"])
            assert any(all(row[1:] or row) for row in rows), target["rawSql"]
