"""Remote rows through the ports whose clients are in Python. tests/it/tiering/rows.rs describes `d.m`."""

import os
import random
from contextlib import contextmanager
from pathlib import Path

import pytest
from adbc_driver_flightsql import dbapi

from test_prometheus_messages import Remote, bits, series
from test_taosws import connect, consume, subscribe

SCAN, SCAN_SUM = "SELECT SUM(v) FROM d.m WHERE v * v > 25", 8_001_985
NOT_MOUNTED = "is not mounted"


@contextmanager
def without_the_store():
    cold = Path(os.environ["TIDEMARK_TEST_COLD"])
    away = cold.rename(cold.with_name("away"))
    try:
        yield
    finally:
        away.rename(cold)


def test_flight_sql_and_websocket(http, grpc):
    """One test, because the first query that succeeds fills the cache."""
    login = {"username": "root", "password": "taosdata"}
    with dbapi.connect(f"grpc://{grpc}", db_kwargs=login, autocommit=True) as flight, flight.cursor() as cursor:
        websocket = connect(http)
        with without_the_store():
            with pytest.raises(Exception, match=NOT_MOUNTED):
                cursor.execute(SCAN).fetchall()
            with pytest.raises(Exception, match=NOT_MOUNTED):
                list(websocket.query(SCAN))
        assert cursor.execute(SCAN).fetchall() == [(SCAN_SUM,)]
        assert list(websocket.query(SCAN)) == [(SCAN_SUM,)]


def test_snapshot_over_websocket(http, sql):
    sql("CREATE TOPIC history AS STABLE d.m")
    consumer = subscribe(http, "history", "&experimental.snapshot.enable=true")
    assert sorted(row[1] for row in consume(consumer, 4_000)) == list(range(1, 4_001))
    consumer.close()


def test_prometheus_remote_read(http, sql, new_database):
    remote = Remote(http, new_database("VGROUPS 1 SS_KEEPLOCAL 1d"))
    values = random.Random(1)
    samples = [(1_700_000_000_000 + n * 1_000, values.random()) for n in range(20_000)]
    remote.write(series("load", samples))
    sql(f"SSMIGRATE DATABASE {remote.db}")
    wanted = ("__name__", "=", "load")
    with without_the_store():
        assert NOT_MOUNTED in remote.read(wanted, status=503)
    assert remote.read(wanted) == {"load": [(time, bits(value)) for time, value in samples]}
