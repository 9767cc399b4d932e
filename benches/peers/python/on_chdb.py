"""chDB, which is ClickHouse in this process, on a folder."""

from collections.abc import Iterator

import pyarrow as pa
from chdb.session import Session

from sql import Columns, Params, each_metric, filled

# As for DuckDB: it has no network to save on.
WRITE_ROWS = 100_000

QUERIES = {
    "count_avg_max": "SELECT count(), avg(current), max(voltage) FROM meters",
    "count_avg_max_scan": "SELECT count(), avg(current), max(voltage) FROM meters WHERE voltage > 200",
    "hourly_of_one": """WITH toStartOfHour(ts) AS hour SELECT toDateTime64(hour, 3), avg(current) FROM meters
        WHERE device = $device GROUP BY hour ORDER BY hour""",
    "last_of_each": """SELECT device, max(ts), argMax(current, ts), argMax(voltage, ts), argMax(phase, ts)
        FROM meters GROUP BY device""",
    "avg_by_tag": "SELECT groupid, avg(current) FROM meters GROUP BY groupid",
    "avg_by_tag_scan": "SELECT groupid, avg(current) FROM meters WHERE voltage > 200 GROUP BY groupid",
    "single_groupby": """WITH toStartOfMinute(ts) AS minute SELECT toDateTime64(minute, 3), max(usage_user) FROM cpu
        WHERE device = $device AND ts >= $begin AND ts < $end GROUP BY minute ORDER BY minute""",
    "double_groupby": """WITH toStartOfHour(ts) AS hour SELECT device, toDateTime64(hour, 3), avg(usage_user) FROM cpu
        WHERE ts >= $begin AND ts < $end GROUP BY device, hour""",
    "max_all": f"""WITH toStartOfHour(ts) AS hour SELECT toDateTime64(hour, 3), {each_metric("max({})")} FROM cpu
        WHERE device IN $devices AND ts >= $begin AND ts < $end GROUP BY hour ORDER BY hour""",
    "high_cpu": f"""SELECT ts, {each_metric("{}")} FROM cpu
        WHERE device = $device AND ts >= $begin AND ts < $end AND usage_user > 90""",
    "lastpoint": f"""SELECT device, max(ts), {each_metric("argMax({}, ts)")} FROM cpu GROUP BY device""",
}

TYPES = {
    "VARCHAR": "LowCardinality(String)",
    "TIMESTAMP": "DateTime64(3, 'UTC')",
    "INT": "Int32",
    "FLOAT": "Float32",
    "DOUBLE": "Float64",
}

FLEET_COLUMNS = """ts DateTime64(3, 'UTC'), name LowCardinality(String), fleet LowCardinality(String),
    model LowCardinality(String), load_capacity Int64, latitude Float64, longitude Float64, velocity Float64,
    fuel_consumption Nullable(Float64), fuel_state Float64, temperature Nullable(Float64), current_load Int64,
    status LowCardinality(Nullable(String))"""

HISTORY_COLUMNS = """ts DateTime64(3, 'UTC'), device LowCardinality(String), site LowCardinality(String),
    model LowCardinality(String), energy Int64, packets Int64, temperature Float64, voltage Float64, power Float64,
    status LowCardinality(String), error_code Nullable(Int64), note Nullable(String)"""

VEHICLE_COLUMNS = """ts DateTime64(3, 'UTC'), vehicle LowCardinality(String), depot LowCardinality(String),
    model LowCardinality(String), latitude Float64, longitude Float64, speed Float64, odometer Int64,
    fuel Nullable(Float64), driver LowCardinality(String), event LowCardinality(String)"""

# By workload: the columns, and the one that names a series.
PARQUET_TABLES = {"history": (HISTORY_COLUMNS, "device"), "vehicles": (VEHICLE_COLUMNS, "vehicle")}


class Database:
    def __init__(self, folder: str) -> None:
        self.folder = folder
        self.session = Session(folder)
        self.session.query("CREATE DATABASE peers")
        self.session.query("USE peers")

    def reopen(self) -> None:
        self.session.close()
        self.session = Session(self.folder)
        self.session.query("USE peers")

    def drop(self, table: str) -> None:
        self.session.query(f"DROP TABLE IF EXISTS {table} SYNC")

    def load_csv(self, file: str) -> None:
        self.session.query(f"CREATE TABLE readings ({FLEET_COLUMNS}) ENGINE = MergeTree ORDER BY (name, ts)")
        self.append_csv(file)

    def load_parquet(self, data: str, file: str) -> None:
        columns, series = PARQUET_TABLES[data]
        self.session.query(f"CREATE TABLE readings ({columns}) ENGINE = MergeTree ORDER BY ({series}, ts)")
        self.session.query(f"INSERT INTO readings SELECT * FROM file('{file}', Parquet)")

    def append_csv(self, file: str) -> None:
        self.session.query(f"INSERT INTO readings FROM INFILE '{file}' FORMAT CSVWithNames")

    def load_lookup(self, table: str, file: str) -> None:
        rows = f"SELECT * FROM file('{file}', CSVWithNames) SETTINGS schema_inference_make_columns_nullable = 0"
        self.session.query(f"CREATE TABLE {table} ENGINE = MergeTree ORDER BY () AS {rows}")

    def create(self, table: str, columns: Columns) -> None:
        self.drop(table)
        typed = ", ".join(f"{name} {TYPES[kind]}" for name, kind in columns)
        self.session.query(f"CREATE TABLE {table} ({typed}) ENGINE = MergeTree ORDER BY (device, ts)")

    def prepared(self, table: str, rows: pa.Table) -> Iterator[tuple[str, pa.Table]]:
        for first in range(0, rows.num_rows, WRITE_ROWS):
            yield table, rows.slice(first, WRITE_ROWS)

    def write(self, part: tuple[str, pa.Table]) -> None:
        table, rows = part  # The query finds `rows` among the local variables.
        self.session.query(f"INSERT INTO {table} SELECT * FROM Python(rows)")

    def settle(self, table: str) -> int:
        self.session.query(f"OPTIMIZE TABLE {table} FINAL")
        parts = f"SELECT sum(bytes_on_disk) FROM system.parts WHERE active AND table = '{table}'"
        return int(str(self.session.query(parts, "TSV")))

    def query(self, name: str, param: Params) -> str:
        return filled(QUERIES[name], param)

    def answer(self, sql: str) -> pa.Table:
        return self.session.query(sql, "ArrowTable")
