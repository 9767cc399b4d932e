"""InfluxDB 1.x, over the network: lines in, JSON out."""

import contextlib
import http.client
import json
import os
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import pyarrow as pa
import pyarrow.compute as pc

from sql import METRICS, Columns, Param, Params, Rows, each_metric, filled

CONNECTIONS = 4
WRITE_ROWS = 10_000
# Writes whose text is made before they are sent, so that making it is not counted.
PREPARED = 40
# Files that have not changed for so long are what is left of the rows.
SETTLED_S = 5

IN_TIME = "time >= $begin AND time < $end"
QUERIES = {
    "count_avg_max": "SELECT COUNT(current), MEAN(current), MAX(voltage) FROM meters",
    "count_avg_max_scan": "SELECT COUNT(current), MEAN(current), MAX(voltage) FROM meters WHERE voltage > 200",
    "hourly_of_one": f"""SELECT MEAN(current) FROM meters WHERE device = $device AND {IN_TIME}
        GROUP BY time(1h) fill(none)""",
    "last_of_each": "SELECT LAST(current), voltage, phase FROM meters GROUP BY device",
    "avg_by_tag": "SELECT MEAN(current) FROM meters GROUP BY groupid",
    "avg_by_tag_scan": "SELECT MEAN(current) FROM meters WHERE voltage > 200 GROUP BY groupid",
    "single_groupby": f"""SELECT MAX(usage_user) FROM cpu WHERE device = $device AND {IN_TIME}
        GROUP BY time(1m) fill(none)""",
    "double_groupby": f"SELECT MEAN(usage_user) FROM cpu WHERE {IN_TIME} GROUP BY time(1h), device fill(none)",
    "max_all": f"""SELECT {each_metric("MAX({})")} FROM cpu WHERE device =~ $devices AND {IN_TIME}
        GROUP BY time(1h) fill(none)""",
    "high_cpu": f"""SELECT {each_metric("{}")} FROM cpu
        WHERE device = $device AND {IN_TIME} AND usage_user > 90""",
    "lastpoint": f"SELECT LAST(usage_user), {', '.join(METRICS[1:])} FROM cpu GROUP BY device",
}


def literal(value: Param) -> str:
    """InfluxQL has no IN: several names are a pattern."""
    if isinstance(value, list):
        return f"/^({'|'.join(value)})$/"
    return f"{value}ms" if isinstance(value, int) else f"'{value}'"


class Database:
    def __init__(self, folder: str, port: str) -> None:
        self.folder = folder
        self.connections = [http.client.HTTPConnection("127.0.0.1", int(port)) for _ in range(CONNECTIONS)]
        self.threads = ThreadPoolExecutor(CONNECTIONS)

    def ask(self, path: str, body: bytes | None = None, connection: http.client.HTTPConnection | None = None) -> bytes:
        connection = connection or self.connections[0]
        connection.request("POST", path, body)
        answer = connection.getresponse()
        text = answer.read()
        if answer.status >= 300:
            raise RuntimeError(f"{answer.status}: {text[:500]!r}")
        return text

    def create(self, _table: str, columns: Columns) -> None:
        self.columns = columns
        self.ask("/query?q=" + quote("DROP DATABASE peers"))
        self.ask("/query?q=" + quote("CREATE DATABASE peers"))

    def prepared(self, table: str, rows: pa.Table) -> Iterator[list[bytes]]:
        parts = []
        for first in range(0, rows.num_rows, WRITE_ROWS):
            parts.append(lines(table, rows.slice(first, WRITE_ROWS)))
            if len(parts) == PREPARED:
                yield parts
                parts = []
        yield parts

    def write(self, parts: list[bytes]) -> None:
        def send(connection: http.client.HTTPConnection, mine: list[bytes]) -> None:
            for part in mine:
                self.ask("/write?db=peers&precision=ms", part, connection)

        mine = [parts[number::CONNECTIONS] for number in range(CONNECTIONS)]
        list(self.threads.map(send, self.connections, mine))

    def settle(self, _table: str) -> int:
        """Its files are written and merged in the background: waits until they are let alone."""
        bytes_before, since = 0, time.monotonic()
        while time.monotonic() - since < SETTLED_S:
            time.sleep(0.2)
            now = disk_bytes(f"{self.folder}/data")
            if now != bytes_before:
                bytes_before, since = now, time.monotonic()
        return bytes_before

    def query(self, name: str, param: Params) -> str:
        return "/query?db=peers&epoch=ms&q=" + quote(filled(QUERIES[name], param, literal))

    def answer(self, path: str) -> Rows:
        result = json.loads(self.ask(path))["results"][0]
        if "error" in result:
            raise RuntimeError(result["error"])
        series = result.get("series", [])
        names = series[0]["columns"][1:] if series else []
        return names, [row[1:] for part in series for row in part["values"]]


def disk_bytes(folder: str) -> int:
    """What its files take; some are longer than what is in them."""
    total = 0
    for at, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                total += os.stat(os.path.join(at, name)).st_blocks * 512
    return total


def lines(table: str, rows: pa.Table) -> bytes:
    """The line protocol of a few rows."""
    text = {name: rows[name].combine_chunks().cast(pa.string()) for name in rows.column_names if name != "ts"}
    whole = {name for name in rows.column_names if pa.types.is_integer(rows[name].type)}
    names = rows.column_names
    parts = [table]
    for name in names[:3]:
        parts += [f",{name}=", text[name]]
    for place, name in enumerate(names[4:]):
        parts += [f"{',' if place else ' '}{name}=", text[name], "i" if name in whole else ""]
    parts += [" ", rows["ts"].combine_chunks().cast(pa.int64()).cast(pa.string()), ""]
    joined = pc.binary_join_element_wise(*parts)
    return "\n".join(joined.to_pylist()).encode()
