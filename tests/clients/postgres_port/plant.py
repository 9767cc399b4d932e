"""The database that the tests of tools browse."""

from collections.abc import Callable

# Of `meters`.
COLUMNS = ["ts", "current", "voltage", "location", "tbname"]


def create(sql: Callable[[str], object], name: str) -> None:
    """Adds the super table `meters` with three rows, the table `events` and the view `hot`."""
    sql(f"CREATE STABLE {name}.meters (ts TIMESTAMP, current FLOAT, voltage INT) TAGS (location VARCHAR(24))")
    sql(f"CREATE TABLE {name}.events (ts TIMESTAMP, message VARCHAR(100))")
    sql(f"CREATE VIEW {name}.hot AS SELECT ts, voltage FROM {name}.meters WHERE voltage > 220")
    for table, second, voltage in [("d1", 1, 219), ("d1", 2, 221), ("d2", 3, 223)]:
        row = f"('2024-01-01T00:00:0{second}Z', 10.5, {voltage})"
        sql(f"INSERT INTO {name}.{table} USING {name}.meters TAGS ('hall') VALUES {row}")
