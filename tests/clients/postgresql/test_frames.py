"""pandas, polars and ADBC load random frames with their defaults, and Tidemark stores what PostgreSQL stores."""

import os
import random
from collections import Counter
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta

import adbc_driver_flightsql.dbapi as flight
import adbc_driver_postgresql.dbapi as adbc
import pandas as pd
import polars as pl
import psycopg
import pyarrow as pa
import pytest
import sqlalchemy as sa

SEEDS = int(os.environ.get("SEEDS", "8"))
START = datetime(2024, 1, 1, tzinfo=UTC)
# Names of devices, of values and of neither.
COLUMNS: dict[str, Callable[[random.Random], object]] = {
    "site": lambda rng: rng.choice("ab"),
    "sensor_id": lambda rng: rng.randrange(3),
    "status": lambda rng: rng.choice(["on", "off", "", None]),
    "message": lambda rng: rng.choice(["x", "y"]),
    "is_open": lambda rng: rng.random() < 0.5,
    "lat": lambda rng: rng.choice([48.5, 49.0]),
    "kwh": lambda rng: rng.choice([rng.random(), 1.0]),
    "valid": lambda rng: START + timedelta(days=rng.randrange(3)),
}


def random_frame(rng: random.Random) -> pd.DataFrame:
    """A long frame has several statements, and repeats its times only in the last."""
    times = [rng.randrange(6) for _ in range(rng.randrange(8, 40))]
    if rng.random() < 0.3:
        times = [*range(2_100), *times]
    names = rng.sample(sorted(COLUMNS), rng.randrange(1, 4))
    columns = {name: [COLUMNS[name](rng) for _ in times] for name in names}
    return pd.DataFrame({"ts": [START + timedelta(seconds=time) for time in times], **columns})


def with_sqlalchemy(driver: str, **options: object) -> Callable[[pd.DataFrame, str, str], None]:
    def load(frame: pd.DataFrame, url: str, mode: str) -> None:
        engine = sa.create_engine(url.replace("postgresql", f"postgresql+{driver}", 1))
        frame.to_sql("frame", engine, if_exists=mode, index=False, **options)
        engine.dispose()

    return load


def with_adbc(frame: pd.DataFrame, url: str, mode: str) -> None:
    with adbc.connect(url) as connection:
        frame.to_sql("frame", connection, schema="public", if_exists=mode, index=False)


def with_polars(engine: str) -> Callable[[pd.DataFrame, str, str], None]:
    def load(frame: pd.DataFrame, url: str, mode: str) -> None:
        pl.from_pandas(frame).write_database("frame", url, if_table_exists=mode, engine=engine)

    return load


LOADERS = {
    "psycopg2": with_sqlalchemy("psycopg2"),
    "psycopg": with_sqlalchemy("psycopg"),
    "chunks": with_sqlalchemy("psycopg2", chunksize=7, method="multi"),
    "adbc": with_adbc,
    "polars": with_polars("sqlalchemy"),
    "polars over adbc": with_polars("adbc"),
}


@pytest.fixture(scope="module")
def urls(sql: Callable[[str], object]) -> Iterator[tuple[str, str]]:
    sql("CREATE DATABASE frames VGROUPS 2 KEEP 36500")
    port = os.environ["TIDEMARK_TEST_POSTGRES"].rpartition(":")[2]
    yield (
        f"postgresql://root:taosdata@127.0.0.1:{port}/frames",
        f"postgresql://postgres@127.0.0.1:{os.environ['TIDEMARK_TEST_POSTGRES_PORT']}/postgres",
    )
    sql("DROP DATABASE frames")


def stored(url: str) -> tuple[list[str], Counter[tuple[object, ...]]]:
    with psycopg.connect(url) as connection:
        cursor = connection.execute("SELECT * FROM frame")
        return [column.name for column in cursor.description or []], Counter(cursor.fetchall())


@pytest.mark.parametrize("seed", range(SEEDS))
@pytest.mark.parametrize("loader", LOADERS)
def test_a_load_keeps_every_row(urls: tuple[str, str], loader: str, seed: int) -> None:
    ours, theirs = urls
    frame, load = random_frame(random.Random(f"{loader} {seed}")), LOADERS[loader]
    for url in urls:
        load(frame, url, "replace")
    assert stored(ours) == stored(theirs)
    engine = sa.create_engine(ours.replace("postgresql", "postgresql+psycopg", 1))
    assert list(pd.read_sql_table("frame", engine).columns) == list(frame.columns)
    engine.dispose()
    # Here PostgreSQL would have each row twice.
    load(frame, ours, "append")
    assert stored(ours) == stored(theirs)


@pytest.mark.parametrize("seed", range(SEEDS))
def test_flight_sql_keeps_every_row(urls: tuple[str, str], grpc: str, seed: int) -> None:
    ours, theirs = urls
    frame = random_frame(random.Random(seed))
    with_adbc(frame, theirs, "replace")
    batches = pa.Table.from_batches(pa.Table.from_pandas(frame).to_batches(max_chunksize=500))
    options = {"username": "root", "password": "taosdata", "adbc.flight.sql.rpc.call_header.database": "frames"}
    with flight.connect(f"grpc://{grpc}", db_kwargs=options, autocommit=True) as connection:
        for mode in ("replace", "append"):
            with connection.cursor() as cursor:
                assert cursor.adbc_ingest("frame", batches, mode=mode) == len(frame)
            assert stored(ours) == stored(theirs)
        assert connection.adbc_get_table_schema("frame", db_schema_filter="frames").names == list(frame.columns)


def test_a_grouped_frame_keeps_its_groups(urls: tuple[str, str]) -> None:
    days = pd.date_range(START, periods=4).repeat(3)
    frame = pd.DataFrame({"day": days, "status": ["on", "off", "idle"] * 4, "kwh": range(12)})
    for url in urls:
        engine = sa.create_engine(url.replace("postgresql", "postgresql+psycopg2", 1))
        frame.groupby(["day", "status"]).kwh.sum().to_sql("frame", engine, if_exists="replace")
        engine.dispose()
    assert stored(urls[0]) == stored(urls[1])
