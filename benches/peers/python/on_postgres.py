"""PostgreSQL, over the network. Tags stand in a table of devices, as they do not fit beside each row."""

import io
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import numpy
import psycopg2
import pyarrow as pa
import pyarrow.csv

from sql import Columns, Params, Rows, each_metric, filled

CONNECTIONS = 4
WRITE_ROWS = 10_000
# Writes whose text is made before they are sent, so that making it is not counted.
PREPARED = 40

ONE = "id = (SELECT id FROM devices WHERE device = $device)"
LAST = """SELECT device, last.* FROM devices CROSS JOIN LATERAL
    (SELECT {} FROM {} AS rows WHERE rows.id = devices.id ORDER BY ts DESC LIMIT 1) AS last"""
QUERIES = {
    "count_avg_max": "SELECT count(*), avg(current), max(voltage) FROM meters",
    "count_avg_max_scan": "SELECT count(*), avg(current), max(voltage) FROM meters WHERE voltage > 200",
    "hourly_of_one": f"""SELECT date_trunc('hour', ts) AS hour, avg(current) FROM meters
        WHERE {ONE} GROUP BY hour ORDER BY hour""",
    "last_of_each": LAST.format("ts, current, voltage, phase", "meters"),
    "avg_by_tag": "SELECT groupid, avg(current) FROM meters JOIN devices USING (id) GROUP BY groupid",
    "avg_by_tag_scan": """SELECT groupid, avg(current) FROM meters JOIN devices USING (id)
        WHERE voltage > 200 GROUP BY groupid""",
    "single_groupby": f"""SELECT date_trunc('minute', ts) AS minute, max(usage_user) FROM cpu
        WHERE {ONE} AND ts >= $begin AND ts < $end GROUP BY minute ORDER BY minute""",
    "double_groupby": """SELECT device, hour, avg FROM devices JOIN
        (SELECT id, date_trunc('hour', ts) AS hour, avg(usage_user) FROM cpu
        WHERE ts >= $begin AND ts < $end GROUP BY id, hour) AS hours USING (id)""",
    "max_all": f"""SELECT date_trunc('hour', ts) AS hour, {each_metric("max({})")} FROM cpu
        WHERE id IN (SELECT id FROM devices WHERE device IN $devices) AND ts >= $begin AND ts < $end
        GROUP BY hour ORDER BY hour""",
    "high_cpu": f"""SELECT ts, {each_metric("{}")} FROM cpu
        WHERE {ONE} AND ts >= $begin AND ts < $end AND usage_user > 90""",
    "lastpoint": LAST.format(f"ts, {each_metric('{}')}", "cpu"),
}

# Tables, each with the text to COPY into it.
Parts = list[tuple[str, bytes]]


class Database:
    def __init__(self, _folder: str, port: str) -> None:
        place = f"host=127.0.0.1 port={port} user=peers dbname=postgres"
        self.connections = [psycopg2.connect(place) for _ in range(CONNECTIONS)]
        for connection in self.connections:
            connection.autocommit = True
        self.cursor = self.connections[0].cursor()
        self.threads = ThreadPoolExecutor(CONNECTIONS)

    def create(self, table: str, columns: Columns) -> None:
        _, *tags = columns[:3]
        self.cursor.execute(f"DROP TABLE IF EXISTS devices, {table}")
        self.cursor.execute(f"CREATE TABLE devices (id INT PRIMARY KEY, device VARCHAR UNIQUE, {typed(tags)})")
        values = typed(columns[3:]).replace("FLOAT", "REAL").replace("DOUBLE", "DOUBLE PRECISION")
        self.cursor.execute(f"CREATE TABLE {table} (id INT, {values}, PRIMARY KEY (id, ts))")

    def prepared(self, table: str, rows: pa.Table) -> Iterator[Parts]:
        yield [("devices", self.devices(rows))]
        parts = []
        for first in range(0, rows.num_rows, WRITE_ROWS):
            part = rows.slice(first, WRITE_ROWS)
            values = part.drop_columns(part.column_names[:3])
            parts.append((table, text(values.add_column(0, "id", device_ids(part)))))
            if len(parts) == PREPARED:
                yield parts
                parts = []
        yield parts

    def devices(self, rows: pa.Table) -> bytes:
        """Each device once, with the tags of its first row."""
        ids, first = numpy.unique(device_ids(rows).to_numpy(), return_index=True)
        return text(rows.select(rows.column_names[:3]).take(first).add_column(0, "id", pa.array(ids)))

    def write(self, parts: Parts) -> None:
        def send(connection: psycopg2.extensions.connection, mine: Parts) -> None:
            with connection.cursor() as cursor:
                for table, rows in mine:
                    cursor.copy_expert(f"COPY {table} FROM STDIN (FORMAT csv)", io.BytesIO(rows))

        mine = [parts[number::CONNECTIONS] for number in range(CONNECTIONS)]
        list(self.threads.map(send, self.connections, mine))

    def settle(self, table: str) -> int:
        self.cursor.execute(f"VACUUM ANALYZE devices, {table}")
        self.cursor.execute("CHECKPOINT")
        self.cursor.execute("SELECT pg_total_relation_size('devices') + pg_total_relation_size(%s)", [table])
        return int(self.cursor.fetchone()[0])

    def query(self, name: str, param: Params) -> str:
        return filled(QUERIES[name], param)

    def answer(self, sql: str) -> Rows:
        self.cursor.execute(sql)
        return [column.name for column in self.cursor.description], self.cursor.fetchall()


def typed(columns: Columns) -> str:
    return ", ".join(f"{name} {kind}" for name, kind in columns)


def device_ids(rows: pa.Table) -> pa.ChunkedArray:
    """Their places among the names, which all batches share."""
    return pa.chunked_array([chunk.indices for chunk in rows["device"].chunks])


def text(rows: pa.Table) -> bytes:
    """As COPY reads it."""
    plain = pa.table(
        {
            name: column.cast(pa.string()) if pa.types.is_dictionary(column.type) else column
            for name, column in zip(rows.column_names, rows.columns, strict=True)
        }
    )
    sink = io.BytesIO()
    pa.csv.write_csv(plain, sink, pa.csv.WriteOptions(include_header=False))
    return sink.getvalue()
