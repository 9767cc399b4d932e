"""Flight SQL through `adbc-driver-flightsql`."""

from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

import pandas as pd
import pyarrow as pa
import pytest
from adbc_driver_flightsql import dbapi

T0 = datetime(2024, 1, 1, tzinfo=UTC)
MS = 1_704_067_200_000
METERS = "CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (site VARCHAR(8))"


@pytest.fixture
def connect(grpc):
    connections = []

    def open_connection(user="root", password="taosdata", **headers):
        options = {f"adbc.flight.sql.rpc.call_header.{name}": value for name, value in headers.items()}
        options |= {"username": user, "password": password}
        connections.append(dbapi.connect(f"grpc://{grpc}", db_kwargs=options, autocommit=True))
        return connections[-1]

    yield open_connection
    for connection in connections:
        connection.close()


@pytest.fixture
def db(new_database):
    return new_database()


@pytest.fixture
def cursor(connect, db):
    with connect(database=db).cursor() as cursor:
        yield cursor


def times(count, first=0):
    return pa.array(range(MS + first, MS + first + count), pa.timestamp("ms", "UTC"))


def rows(cursor, query, *parameters):
    return cursor.execute(query, parameters).fetchall()


def test_data_frame_round_trip(connect, new_database):
    count = 70_000
    frame = pd.DataFrame(
        {"v": range(count), "Text": ["涛", None] * (count // 2), "kind": pd.Categorical(["a", "b"] * (count // 2))},
        index=pd.date_range(T0, periods=count, freq="ns", name="ts").tz_convert("Asia/Shanghai"),
    )
    with connect(database=new_database("PRECISION 'ns'")).cursor() as cursor:
        assert cursor.adbc_ingest("t", frame) == count
        read = cursor.execute("SELECT * FROM t").fetch_df()
    pd.testing.assert_frame_equal(read, frame.tz_convert("UTC").astype({"kind": "str"}).reset_index())


def test_ingest_maps_arrow_types(cursor):
    same = [(f"int{bits}", -(2 ** (bits - 1))) for bits in (8, 16, 32, 64)]
    same += [(f"uint{bits}", 2**bits - 1) for bits in (8, 16, 32, 64)]
    same += [("bool", True), ("float32", 1.5), ("float64", float("inf")), ("string", ""), ("binary", b"\0\xff")]
    others = [("large_string", "x" * 5000), ("string_view", "a long string view"), ("null", None), ("float16", 0.5)]
    others += [("large_binary", b"x"), ("binary_view", b"y"), (pa.binary(2), b"ab"), (pa.timestamp("s", "UTC"), T0)]
    columns = {f"c{n}": pa.array([value, None], kind) for n, (kind, value) in enumerate(same + others)}
    table = pa.table({"day": [date(2024, 1, 1)] * 2, "ts": times(2)} | columns)
    assert cursor.adbc_ingest("t", table) == 2
    read = cursor.execute("SELECT * FROM t").fetch_arrow_table()
    assert read.to_pydict() == table.to_pydict() | {"day": [T0] * 2}
    assert read.schema.types[2:][: len(same)] == table.schema.types[2:][: len(same)]


def test_decimals_stay_exact(cursor):
    values = [Decimal("1234567890123456789012345.67"), Decimal("1234567890123456789012345.68"), None]
    cursor.adbc_ingest("t", pa.table({"ts": times(3), "d": values}))
    assert rows(cursor, "SELECT d FROM t") == [(value,) for value in values]
    assert rows(cursor, "SELECT d FROM t WHERE d = ?", values[1]) == [(values[1],)]
    with pytest.raises(dbapi.Error, match="does not fit d DECIMAL"):
        cursor.execute("INSERT INTO t VALUES (now, ?)", [Decimal(10**25)])


def test_ingest_modes(cursor):
    def load(mode, first, **columns):
        cursor.adbc_ingest("t", pa.table({"ts": times(1, first)} | columns), mode=mode)
        return [row[1] for row in rows(cursor, "SELECT * FROM t")]

    with pytest.raises(dbapi.Error, match="Table does not exist"):
        load("append", 0, v=[1])
    assert load("create_append", 0, v=[1]) == [1]
    assert load("create_append", 1, v=[2.0]) == [1, 2]
    assert load("append", 2, V=[3]) == [1, 2, 3]
    with pytest.raises(dbapi.Error, match="already exists"):
        load("create", 3, v=[4])
    assert load("replace", 0, s=["x"]) == ["x"]
    empty = {"ts": times(0), "v": pa.array([], "int8")}
    assert cursor.adbc_ingest("t", pa.record_batch(empty), mode="replace") == 0
    assert rows(cursor, "SELECT v FROM t") == []


def test_an_empty_frame_is_zero_rows(cursor):
    empty = pa.table({"ts": times(0), "v": pa.array([], "int64")})
    assert cursor.adbc_ingest("t", empty) == 0
    assert cursor.adbc_ingest("t", pa.table({"ts": times(1), "v": [1]}), mode="create_append") == 1
    for mode in ("append", "create_append"):
        assert cursor.adbc_ingest("t", empty, mode=mode) == 0
    assert rows(cursor, "SELECT v FROM t") == [(1,)]


def test_a_new_table_keeps_rows_with_the_same_time_unless_its_key_is_declared(cursor):
    a, b = (pa.record_batch({"ts": times(2), "k": [1, 1], "sensor": [name] * 2, "v": [1.5, 2.5]}) for name in "ab")
    both = pa.Table.from_batches([a, b])
    for mode in ("create", "append"):
        assert cursor.adbc_ingest("t", both, mode=mode) == 4
        assert rows(cursor, "SELECT sensor FROM t ORDER BY sensor") == [("a",), ("a",), ("b",), ("b",)]
    rows(cursor, "CREATE TABLE keyed (ts TIMESTAMP, k BIGINT PRIMARY KEY, v DOUBLE)")
    with pytest.raises(dbapi.Error, match="overwrite each other.* differ in sensor"):
        cursor.adbc_ingest("keyed", both.combine_chunks(), mode="replace")


def test_refused_replace_keeps_the_table(cursor):
    cursor.adbc_ingest("t", pa.table({"ts": times(1), "v": [1]}))
    for columns, message in [
        ({"v": [2], "w": [3]}, "timestamp type"),
        ({"ts": times(1), "v": [[2]]}, "column v has the Arrow type List"),
        ({"ts": [T0 + timedelta(microseconds=1)], "v": [2]}, "round timestamps to ms"),
        ({"ts": [T0, None], "v": [2, 3]}, "ts row=2"),
        ({"ts": times(1), "v" * 513: [2]}, "0x2617"),
        ({"ts": times(1), "v": [2], "tbname": ["a"]}, "no tags"),
    ]:
        with pytest.raises(dbapi.Error, match=message):
            cursor.adbc_ingest("t", pa.table(columns), mode="replace")
    assert rows(cursor, "SELECT * FROM t") == [(T0, 1)]


def test_later_batches_widen_a_new_table_and_report_a_partial_load(cursor):
    def batches(*texts):
        return pa.Table.from_batches(pa.record_batch({"ts": times(1, n), "s": [s]}) for n, s in enumerate(texts))

    assert cursor.adbc_ingest("t", batches("a", "b" * 3000)) == 2
    with pytest.raises(dbapi.Error, match=r"length=3001 row=2 \(the first 1 rows took effect"):
        cursor.adbc_ingest("t", batches("cc", *["d" * 3001] * 500), mode="append")
    assert rows(cursor, "SELECT length(s) FROM t") == [(2,), (3000,)]


def test_ingest_into_super_tables(cursor, db):
    data = pa.table({"site": ["x", "y", "x"], "tbname": ["a", "B", "a"], "ts": times(3), "v": [1, 2, 3]})
    marked = data.cast(data.schema.set(0, data.field(0).with_metadata({"tidemark:tag": "true"})))
    for mode, table in [("create", marked), ("append", data), ("replace", data)]:
        assert cursor.adbc_ingest("m", table, mode=mode, db_schema_name=db) == 3
        assert cursor.execute("SELECT site, tbname, ts, v FROM m ORDER BY ts").fetch_arrow_table() == data
    assert rows(cursor, "SELECT * FROM a LIMIT 1") == [(T0, 1)]


@pytest.mark.parametrize("dialect", ["standard", "tdengine"])
def test_parameters_are_values(cursor, dialect):
    cursor.execute(f"SET sql_dialect = '{dialect}'")
    cursor.execute("CREATE TABLE t (ts TIMESTAMP, v INT, s VARCHAR(32), b VARBINARY(4))")
    data = [(T0 + timedelta(seconds=n), n, s, bytes([n])) for n, s in enumerate(["' OR ''='", "\\x41?", None])]
    cursor.executemany("INSERT INTO t VALUES (?, ?, ?, ?)", data)
    assert cursor.rowcount == 3
    for row in data[:2]:
        for name, value in zip(["ts", "v", "s", "b"], row, strict=True):
            assert rows(cursor, f"SELECT * FROM t WHERE {name} = ? /* ? */ AND s <> '?'", value) == [row]
    assert rows(cursor, "SELECT v FROM t WHERE v IN (?, ?, ?) LIMIT ? OFFSET ?", 0, None, 2, 1, 1) == [(2,)]
    if dialect == "tdengine":
        assert rows(cursor, "SELECT count(*) FROM t INTERVAL(?)", "2s") == [(2,), (1,)]
    else:
        assert rows(cursor, "SELECT v + $1 FROM t WHERE v = $1 AND s <> $2", 1, "") == [(2,)]
    assert rows(cursor, "SELECT ?, ? FROM t WHERE s LIKE ?", True, 1.5, "%OR%") == [(True, 1.5)]
    cursor.executemany("DELETE FROM t WHERE ts = ?", [(data[0][0],), (None,), (data[2][0],)])
    assert cursor.rowcount == 2
    assert rows(cursor, "SELECT * FROM t") == [data[1]]


def test_prepared_insert_survives_alter_table(cursor, db, sql):
    cursor.execute(METERS)
    insert = "INSERT INTO ? USING m TAGS (?) VALUES (?, ?)"
    assert cursor.adbc_prepare(insert).names == ["tbname", "site", "ts", "v"]
    sql(f"ALTER STABLE {db}.m ADD COLUMN w INT")
    sql(f"ALTER STABLE {db}.m ADD TAG n INT")
    assert cursor.execute(insert, ("a", "x", T0, 1)).rowcount == 1
    assert sql(f"SELECT tbname, v, w, site, n FROM {db}.m") == [["a", 1, None, "x", None]]
    sql(f"ALTER STABLE {db}.m DROP COLUMN v")
    with pytest.raises(dbapi.Error, match="Invalid column name: v"):
        cursor.execute(insert, ("a", "x", T0, 2))


def test_sql_mode_is_standard_unless_a_header_or_set_changes_it(connect):
    def half(cursor):
        return rows(cursor, "SELECT 7 / 2")[0][0]

    with connect().cursor() as first, connect().cursor() as second, connect(dialect="TDengine").cursor() as fixed:
        assert (half(first), half(fixed)) == (3, 3.5)
        first.execute("SET sql_dialect = 'tdengine'")
        assert (half(first), half(second)) == (3.5, 3)
        fixed.execute("SET sql_dialect = 'tdengine'")
        with pytest.raises(dbapi.Error, match="set the dialect header to standard"):
            fixed.execute("SET sql_dialect = 'standard'")
    with pytest.raises(dbapi.Error, match="unknown SQL dialect"), connect(dialect="mysql").cursor() as cursor:
        half(cursor)


def test_use_and_time_zone(connect, db):
    with connect(timezone="Asia/Shanghai").cursor() as cursor, connect(dialect="tdengine").cursor() as other:
        cursor.execute(f"USE {db}")
        cursor.executescript("CREATE TABLE t (ts TIMESTAMP, v INT)")
        cursor.executemany("INSERT INTO t VALUES ('2024-01-01 08:00:00', 1)", None)
        assert rows(cursor, "SELECT * FROM t") == [(T0, 1)]
        assert rows(cursor, "SHOW TABLES") == [("t",)]
        assert rows(other, "SELECT database()") == [(None,)]


def test_catalog_and_statements_follow_grants(connect, cursor, db, new_database, sql):
    other = new_database()
    sql(f"CREATE TABLE {other}.m (ts TIMESTAMP, hidden INT)")
    cursor.execute(METERS).execute("CREATE TABLE c USING m TAGS ('x')")
    cursor.execute(f"CREATE USER {db} PASS 'Secret-123'").execute(f"GRANT ALL ON {db}.* TO {db}")
    user = connect(db, "Secret-123", database=db)
    [catalog] = user.adbc_get_objects().read_all().to_pylist()
    [schema] = catalog["catalog_db_schemas"]
    tables = [(t["table_name"], t["table_type"], len(t["table_columns"])) for t in schema["db_schema_tables"]]
    assert (schema["db_schema_name"], tables) == (db, [("c", "TABLE", 2), ("m", "STABLE", 3)])
    assert connect(database=other).adbc_get_table_schema("m").names == ["ts", "hidden"]
    assert user.adbc_get_table_types() == ["STABLE", "TABLE", "VIEW"]
    assert user.adbc_get_info()["vendor_name"] == "Tidemark"
    with pytest.raises(dbapi.Error, match="NOT_FOUND"):
        user.adbc_get_table_schema("m", db_schema_filter=other)
    with user.cursor() as limited:
        assert limited.adbc_execute_schema("SELECT v, site FROM m").types == [pa.int32(), pa.string()]
        limited.execute("INSERT INTO c VALUES (?, 1)", [T0])
        sql(f"REVOKE WRITE ON {db}.* FROM {db}")
        with pytest.raises(dbapi.Error, match="UNAUTHORIZED"):
            limited.execute("INSERT INTO c VALUES (?, 1)", [T0])
        with pytest.raises(dbapi.Error, match="UNAUTHORIZED"):
            limited.adbc_ingest("t", pa.table({"ts": times(1), "v": [1]}))


@pytest.mark.parametrize("dialect", ["standard", "tdengine"])
def test_errors(connect, cursor, dialect):
    cursor.execute(f"SET sql_dialect = '{dialect}'")
    cursor.execute("CREATE TABLE t (ts TIMESTAMP, v TINYINT)")
    for query, parameters, message in [
        ("SELECT v FROM t WHERE )", [], "0x2600.*line 1"),
        ("SELECT * FROM missing WHERE v = ?", [1], "NOT_FOUND.*missing"),
        ("SELECT ?, ?", [1], "expected=2 bound=1"),
        ("SELECT ?", [], "expected=1 bound=0"),
        ("SELECT ?", pa.record_batch({"a": [1, 2]}), "2 rows are bound"),
        ("SELECT * FROM t LIMIT ?", [-1], "not negative|must be >= 0"),
        ("CREATE TOPIC x AS SELECT * FROM t WHERE v = ?", [], "not supported"),
        ("INSERT INTO t VALUES (now, ?)", [128], "'128' does not fit v TINYINT"),
    ]:
        with pytest.raises(dbapi.Error, match=message):
            cursor.execute(query, parameters)
    with pytest.raises(dbapi.Error, match="UNAUTHENTICATED"):
        connect(password="wrong")


def test_information_schema(cursor, db):
    cursor.execute(METERS)
    cursor.execute("CREATE TABLE d1 USING m TAGS ('a')")
    assert rows(cursor, "SELECT table_name FROM information_schema.tables WHERE table_schema = ?", db) == [("m",)]
    columns = "SELECT column_name FROM information_schema.columns WHERE table_schema = ? AND table_name = ?"
    for table, names in [("m", ["ts", "v", "site", "tbname"]), ("d1", ["ts", "v"])]:
        assert rows(cursor, f"{columns} ORDER BY ordinal_position", db, table) == [(name,) for name in names]
