"""Writes the CSV files of `src/workload/imported/dataset.rs`. The rows are in time order, as a collector has them."""

import sys
from collections.abc import Callable, Iterable, Iterator

import pyarrow as pa
import pyarrow.csv

import fleet_data
import machine_data
import many_series_data

GENERATORS: dict[str, Callable[[int], Iterator[pa.Table]]] = {
    "fleet": fleet_data.tables,
    "machines": machine_data.tables,
    "many-series": many_series_data.tables,
}


def write(data: str, path: str, steps: int) -> None:
    """`steps` is the number of rows of each series."""
    write_tables(GENERATORS[data](steps), path)


def write_tables(tables: Iterable[pa.Table], path: str) -> None:
    options = pyarrow.csv.WriteOptions(include_header=False, quoting_style="none")
    with open(path, "wb") as file:
        for number, table in enumerate(tables):
            if number == 0:
                file.write((",".join(table.column_names) + "\n").encode())
            pyarrow.csv.write_csv(table, file, options)


if __name__ == "__main__":
    write(sys.argv[1], sys.argv[2], int(sys.argv[3]))
