"""taospy's REST connector, and pandas and SQLAlchemy over REST and WebSocket."""

import importlib.util
import sys
from datetime import UTC, datetime

import pandas
import pytest
import sqlalchemy
import taosrest

# The REST dialect imports `taos.sqlalchemy`, and `taos/__init__.py` loads TDengine's native library, which REST does
# not use. This registers the package without running that file.
sys.modules["taos"] = importlib.util.module_from_spec(importlib.util.find_spec("taos"))


@pytest.fixture
def db(sql, new_database):
    name = new_database("PRECISION 'us'")
    sql(f"CREATE STABLE {name}.meters (ts TIMESTAMP, volts INT, note NCHAR(8)) TAGS (site VARCHAR(8))")
    sql(f"CREATE TABLE {name}.events (ts TIMESTAMP, ok BOOL)")
    rows = "('2024-03-10 06:59:59.000001', 220, '涛') ('2024-03-10 07:00:00', NULL, NULL)"
    sql(f"INSERT INTO {name}.d1 USING {name}.meters TAGS ('north') VALUES {rows}")
    return name


def test_cursor(http, db):
    connection = taosrest.connect(url=http, database=db, timezone=UTC)
    assert connection.server_info.startswith("3.")
    cursor = connection.cursor()
    assert cursor.execute("INSERT INTO events VALUES (1000000, true)", req_id=2**63) == 1
    cursor.execute("SELECT * FROM events")
    assert cursor.description == [["ts", "TIMESTAMP", 8], ["ok", "BOOL", 1]]
    assert cursor.fetchall() == [[datetime.fromtimestamp(1, UTC), True]]


def test_time_zone_across_daylight_saving(http, db):
    result = taosrest.connect(url=http, database=db, timezone="America/New_York").query("SELECT ts FROM d1")
    assert [ts.isoformat() for (ts,) in result] == ["2024-03-10T01:59:59.000001-05:00", "2024-03-10T03:00:00-04:00"]


def test_errors(http, db):
    with pytest.raises(taosrest.ConnectError, match="0x2662|0x2603"):
        taosrest.connect(url=http, database=db).query("SELECT * FROM missing")
    with pytest.raises(taosrest.ConnectError, match="0x0357"):
        taosrest.connect(url=http, password="wrong").query("SELECT 1")


@pytest.fixture(params=["taosrest", "taosws"])
def engine(request, http, db):
    return sqlalchemy.create_engine(f"{request.param}://root:taosdata@{http}/{db}")


def test_pandas(engine):
    with engine.connect() as connection:
        frame = pandas.read_sql(sqlalchemy.text("SELECT * FROM meters ORDER BY ts"), connection)
    assert frame["ts"].dtype.kind == "M"
    assert frame.iloc[0].tolist()[1:] == [220, "涛", "north"]
    assert frame["volts"].isna().tolist() == [False, True]


def test_reflection(engine, db):
    inspector = sqlalchemy.inspect(engine)
    assert db in inspector.get_schema_names()
    assert inspector.get_table_names(db) == ["meters", "events"]
    meters = sqlalchemy.Table("meters", sqlalchemy.MetaData(), autoload_with=engine)
    assert {column.name: column.type.python_type for column in meters.c} == {
        "ts": datetime,
        "volts": int,
        "note": str,
        "site": str,
    }
    qualified = sqlalchemy.Table("meters", sqlalchemy.MetaData(), schema=db, autoload_with=engine)
    with engine.connect() as connection:
        for table in (meters, qualified.alias()):
            query = sqlalchemy.select(table.c.volts).order_by(table.c.ts)
            assert connection.execute(query).fetchall() == [(220,), (None,)]
