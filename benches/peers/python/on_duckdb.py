"""DuckDB, in this process, on a file."""

import os
from collections.abc import Iterator

import duckdb
import pyarrow as pa

from duckdb_series import SERIES
from sql import Columns, Params, each_metric, filled

# It has no network to save on, so that it is given more at once than the servers are.
WRITE_ROWS = 100_000

QUERIES = {
    "count_avg_max": "SELECT count(*), avg(current), max(voltage) FROM meters",
    "count_avg_max_scan": "SELECT count(*), avg(current), max(voltage) FROM meters WHERE voltage > 200",
    "hourly_of_one": """SELECT date_trunc('hour', ts) AS hour, avg(current) FROM meters
        WHERE device = $device GROUP BY hour ORDER BY hour""",
    "last_of_each": """SELECT device, max(ts), arg_max(current, ts), arg_max(voltage, ts), arg_max(phase, ts)
        FROM meters GROUP BY device""",
    "avg_by_tag": "SELECT groupid, avg(current) FROM meters GROUP BY groupid",
    "avg_by_tag_scan": "SELECT groupid, avg(current) FROM meters WHERE voltage > 200 GROUP BY groupid",
    "single_groupby": """SELECT date_trunc('minute', ts) AS minute, max(usage_user) FROM cpu
        WHERE device = $device AND ts >= $begin AND ts < $end GROUP BY minute ORDER BY minute""",
    "double_groupby": """SELECT device, date_trunc('hour', ts) AS hour, avg(usage_user) FROM cpu
        WHERE ts >= $begin AND ts < $end GROUP BY device, hour""",
    "max_all": f"""SELECT date_trunc('hour', ts) AS hour, {each_metric("max({})")} FROM cpu
        WHERE device IN $devices AND ts >= $begin AND ts < $end GROUP BY hour ORDER BY hour""",
    "high_cpu": f"""SELECT ts, {each_metric("{}")} FROM cpu
        WHERE device = $device AND ts >= $begin AND ts < $end AND usage_user > 90""",
    "lastpoint": f"""SELECT device, max(ts), {each_metric("arg_max({}, ts)")} FROM cpu GROUP BY device""",
    **SERIES,
}


class Database:
    def __init__(self, folder: str) -> None:
        self.path = os.path.join(folder, "rows.duckdb")
        self.connection = duckdb.connect(self.path)

    def reopen(self) -> None:
        self.connection.close()
        self.connection = duckdb.connect(self.path)

    def drop(self, table: str) -> None:
        self.connection.execute(f"DROP TABLE IF EXISTS {table}")

    def load_csv(self, file: str) -> None:
        self.connection.execute("CREATE TABLE readings AS FROM read_csv(?)", [file])

    def load_parquet(self, _data: str, file: str) -> None:
        self.connection.execute("CREATE TABLE readings AS FROM read_parquet(?)", [file])
        self.connection.execute("CHECKPOINT")

    def append_csv(self, file: str) -> None:
        self.connection.execute(f"COPY readings FROM '{file}' (HEADER)")

    def load_lookup(self, table: str, file: str) -> None:
        self.connection.execute(f"CREATE TABLE {table} AS FROM read_csv(?)", [file])

    def fleet_parquet(self, file: str) -> int:
        rows = "SELECT * EXCLUDE (fleet, model, load_capacity) FROM readings ORDER BY name, ts"
        self.connection.execute(f"COPY ({rows}) TO '{file}' (FORMAT parquet, COMPRESSION zstd)")
        return os.path.getsize(file)

    def create(self, table: str, columns: Columns) -> None:
        self.drop(table)
        typed = ", ".join(f"{name} {kind}" for name, kind in columns)
        self.connection.execute(f"CREATE TABLE {table} ({typed})")

    def prepared(self, table: str, rows: pa.Table) -> Iterator[tuple[str, pa.Table]]:
        for first in range(0, rows.num_rows, WRITE_ROWS):
            yield table, rows.slice(first, WRITE_ROWS)

    def write(self, part: tuple[str, pa.Table]) -> None:
        table, rows = part  # The query finds `rows` among the local variables.
        self.connection.execute(f"INSERT INTO {table} SELECT * FROM rows")

    def settle(self, table: str) -> int:
        self.connection.execute("CHECKPOINT")
        blocks = "SELECT (used_blocks * block_size)::BIGINT FROM pragma_database_size()"
        return int(self.connection.execute(blocks).fetchall()[0][0])

    def parquet(self, table: str, file: str) -> int:
        rows = f"SELECT * EXCLUDE ({', '.join(self.tags_of(table))}) FROM {table} ORDER BY device, ts"
        self.connection.execute(f"COPY ({rows}) TO '{file}' (FORMAT parquet, COMPRESSION zstd)")
        return os.path.getsize(file)

    def tags_of(self, table: str) -> list[str]:
        described = self.connection.execute(f"DESCRIBE {table}").fetchall()
        return [row[0] for row in described[1:3]]

    def query(self, name: str, param: Params) -> str:
        return filled(QUERIES[name], param)

    def answer(self, sql: str) -> pa.Table:
        return self.connection.sql(sql).to_arrow_table()
