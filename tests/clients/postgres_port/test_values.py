"""Types in text and binary, and COPY, with real drivers."""

import asyncio
import csv
import io
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal

import asyncpg
import pandas
import psycopg
import psycopg2
import pytest
import sqlalchemy

import processes

TYPES = """ts TIMESTAMP, t TIMESTAMP, b BOOL, i1 TINYINT, i2 SMALLINT, i4 INT, i8 BIGINT, u1 TINYINT UNSIGNED,
    u2 SMALLINT UNSIGNED, u4 INT UNSIGNED, u8 BIGINT UNSIGNED, f4 FLOAT, f8 DOUBLE, d DECIMAL(38, 10), v VARCHAR(32),
    n NCHAR(8), vb VARBINARY(8), bl BLOB, g GEOMETRY(64)"""
OIDS = [1184, 1184, 16, 21, 21, 23, 20, 21, 23, 20, 1700, 700, 701, 1700, 1043, 1043, 17, 17, 17]
START = datetime.now(UTC).replace(microsecond=0)
POINT = bytes.fromhex("0101000000000000000000f03f0000000000000040")
NAN = float("nan")


def at(seconds):
    return START + timedelta(seconds=seconds)


ROWS = [
    (
        *(at(0), datetime(1969, 7, 20, 20, 17, 40, 1, UTC), True, -(2**7), -(2**15), -(2**31), -(2**63), 0, 0, 0),
        *(
            Decimal(0),
            -1.5,
            5e-324,
            Decimal("-" + "9" * 28 + "." + "9" * 10),
            "a\t\\N,\"'\n",
            "ä€😀",
            b"\0\xff",
            b"\\",
            POINT,
        ),
    ),
    (
        *(
            at(1),
            datetime(2262, 5, 1, tzinfo=UTC),
            False,
            2**7 - 1,
            2**15 - 1,
            2**31 - 1,
            2**63 - 1,
            2**8 - 1,
            2**16 - 1,
        ),
        *(2**32 - 1, Decimal(2**64 - 1), NAN, float("-inf"), Decimal("0.0000000001"), "", "NULL", b"", b"", POINT),
    ),
    (at(2), *[None] * 18),
]


def same(rows):
    """NaN differs from itself."""
    return [tuple("NaN" if value != value else value for value in row) for row in rows]  # noqa: PLR0124


def with_asyncpg(port, database, work):
    async def run():
        connection = await asyncpg.connect(port.url(database))
        try:
            return await work(connection)
        finally:
            await connection.close()

    return asyncio.run(run())


def create_with_all_types(connection, table):
    connection.execute("SET sql_dialect = 'tdengine'")
    connection.execute(f"CREATE TABLE {table} ({TYPES})")
    connection.execute("SET sql_dialect = 'standard'")


@pytest.fixture
def types(connection):
    create_with_all_types(connection, "types")


@pytest.fixture
def meters(connection):
    connection.execute("CREATE STABLE meters (ts TIMESTAMP, voltage INT, note VARCHAR(8)) TAGS (site VARCHAR(8))")


@pytest.mark.parametrize("placeholder", ["%t", "%b"])
def test_every_type_round_trips_with_psycopg(connection, types, placeholder):
    connection.execute("SET TIME ZONE 'Asia/Kolkata'")
    for row in ROWS:
        connection.execute(f"INSERT INTO types VALUES ({', '.join([placeholder] * len(row))})", row)
    for binary in (False, True):
        cursor = connection.execute("SELECT * FROM types ORDER BY ts", binary=binary)
        assert [column.type_code for column in cursor.description] == OIDS
        assert same(cursor) == same(ROWS)
    assert (cursor.description[13].precision, cursor.description[13].scale) == (38, 10)


def test_every_type_round_trips_with_asyncpg(port, database, types):
    async def work(connection):
        await connection.executemany(f"INSERT INTO types VALUES ({', '.join(f'${n + 1}' for n in range(19))})", ROWS)
        return await connection.fetch("SELECT * FROM types ORDER BY ts")

    assert same(with_asyncpg(port, database, work)) == same(ROWS)


@pytest.mark.parametrize("placeholder", ["%t", "%b"])
def test_dates_and_intervals_keep_their_types(connection, placeholder):
    connection.execute("SET TIME ZONE 'America/New_York'")
    row = (date(1969, 12, 31), time(1, 2, 3, 4), START.replace(tzinfo=None), timedelta(days=-2, microseconds=5))
    for binary in (False, True):
        assert connection.execute(f"SELECT {', '.join([placeholder] * 4)}", row, binary=binary).fetchone() == row


def test_a_json_tag_is_json(connection):
    connection.execute("CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (info JSON)")
    with connection.cursor().copy("COPY s FROM STDIN") as copy:
        copy.write_row((START, 1, '{"a": 1}', "c"))
    for binary in (False, True):
        assert connection.execute("SELECT info FROM s", binary=binary).fetchall() == [({"a": 1},)]


@pytest.mark.parametrize("options", ["", "CSV HEADER", "(FORMAT csv, NULL 'NULL', ESCAPE '\\')", "BINARY"])
def test_every_type_survives_a_dump_and_a_load(connection, types, options):
    cursor = connection.cursor()
    with cursor.copy("COPY types FROM STDIN") as copy:
        for row in ROWS:
            copy.write_row(row)
    with cursor.copy(f"COPY public.types TO STDOUT {options}") as copy:
        dump = b"".join(copy)
    assert cursor.rowcount == 3
    create_with_all_types(connection, "again")
    with cursor.copy(f"COPY again FROM STDIN {options}") as copy:
        copy.write(dump)
    assert cursor.rowcount == 3
    assert same(connection.execute("SELECT * FROM again ORDER BY ts")) == same(ROWS)


def test_asyncpg_copies_records(port, database, types):
    async def work(connection):
        assert await connection.copy_records_to_table("types", records=ROWS) == "COPY 3"
        output = io.BytesIO()
        await connection.copy_from_query("SELECT u1, b FROM types WHERE u1 > $1", 0, output=output, format="csv")
        assert output.getvalue() == b"255,f\n"
        return await connection.fetch("SELECT * FROM types ORDER BY ts")

    assert same(with_asyncpg(port, database, work)) == same(ROWS)


def test_psql_loads_a_super_table_and_dumps_it(port, database, meters, tmp_path):
    source, dump = tmp_path / "in.csv", tmp_path / "out.csv"
    # More rows than one batch has.
    lines = [f"{at(n // 50):%F %T}+00,{n},,s{n % 50},d{n % 50}\n" for n in range(40_000)]
    source.write_text("ts,voltage,note,site,tbname\n" + "".join(lines))
    assert port.psql(database, "-c", f"\\copy meters FROM '{source}' CSV HEADER") == "COPY 40000\n"
    port.psql(database, "-c", "SET TIME ZONE 'UTC'", "-c", f"\\copy meters TO '{dump}' CSV HEADER")
    assert sorted(dump.read_text().splitlines()) == sorted(source.read_text().splitlines())
    script = f"COPY d7 (ts, voltage) FROM STDIN;\n{at(-1)}\t-1\n\\.\nSELECT min(voltage), max(site) FROM d7;"
    assert port.psql(database, "-At", script=script) == "COPY 1\n-1|s7\n"


def test_pandas_loads_with_psycopg2(port, database, meters):
    def insert_by_copy(table, connection, keys, rows):
        text = io.StringIO()
        csv.writer(text).writerows(rows)
        text.seek(0)
        columns = ", ".join(f'"{key}"' for key in keys)
        connection.connection.cursor().copy_expert(f"COPY {table.name} ({columns}) FROM STDIN WITH CSV", text)

    frame = pandas.DataFrame({"tbname": ["a", "b"], "ts": [at(0), at(1)], "voltage": [220, None], "site": ["x", "y"]})
    engine = sqlalchemy.create_engine(port.url(database, "postgresql+psycopg2"), poolclass=sqlalchemy.NullPool)
    frame.to_sql("meters", engine, if_exists="append", index=False, method=insert_by_copy)
    connection = psycopg2.connect(**port.options(database))
    cursor, output = connection.cursor(), io.StringIO()
    cursor.copy_from(io.StringIO(f"{at(2)}\t\\N\tlate\n"), "a")
    cursor.copy_to(output, "meters", sep="|", columns=("tbname", "site", "voltage", "note"))
    connection.close()
    assert sorted(output.getvalue().splitlines()) == ["a|x|220|\\N", "a|x|\\N|late", "b|y|\\N|\\N"]


@pytest.mark.parametrize(
    ("option", "stored", "outcome"),
    [
        ("", [1, 3, 5], r"at line 2 \(rows stored: 3, rejected: 2\)"),
        (", ON_ERROR stop", [1], r"at line 2 \(rows stored: 1, "),
        (", ON_ERROR ignore", [1, 3, 5], None),
    ],
)
def test_bad_rows_are_named_and_counted(connection, meters, option, stored, outcome):
    connection.execute("CREATE TABLE plain (ts TIMESTAMP, v INT)")
    notices, cursor = [], connection.cursor()
    connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))

    def load():
        with cursor.copy(f"COPY meters (tbname, ts, voltage) FROM STDIN (FORMAT csv{option})") as copy:
            for n, (table, voltage) in enumerate([("a", 1), ("plain", 2), ("b", 3), ("a", "high"), ("a", 5)]):
                copy.write(f"{table},{at(n)},{voltage}\n")

    if outcome:
        with pytest.raises(psycopg.Error, match=outcome):
            load()
    else:
        load()
        assert cursor.rowcount == 3
    assert any('"high" at line 4, column voltage' in notice for notice in notices) or "stop" in option
    assert [voltage for (voltage,) in connection.execute("SELECT voltage FROM meters ORDER BY 1")] == stored


def test_an_abandoned_load_says_what_it_has_stored(connection, meters):
    link = connection.pgconn
    link.exec_(b"COPY meters (tbname, ts) FROM STDIN")
    link.nonblocking = 0
    link.put_copy_data("".join(f"a\t{at(n)}\n" for n in range(33_000)).encode())
    link.put_copy_end(b"the source is gone")
    message = link.get_result().error_message.decode()
    assert link.get_result() is None
    (count,) = connection.execute("SELECT count(*) FROM meters").fetchone()
    assert count > 0
    assert f"(rows stored: {count}, rejected: 0)" in message


def test_cut_and_repeated_timestamps_give_warnings(port, new_database):
    with port.connect(new_database("PRECISION 'ms'")) as connection:
        notices = []
        connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        connection.execute("CREATE TABLE t (ts TIMESTAMP, v INT)")
        with connection.cursor().copy("COPY t FROM STDIN") as copy:
            copy.write(f"{at(0)}\t1\n{at(0.0005)}\t2\n")
        assert connection.execute("SELECT v FROM t").fetchall() == [(2,)]
    assert [notice.split()[0] for notice in notices] == ["timestamps", "rows"]


def test_one_row_that_replaces_a_row_of_an_earlier_batch_gives_a_warning(connection):
    notices = []
    connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    connection.execute("CREATE TABLE t (ts TIMESTAMP, v INT)")
    with connection.cursor().copy("COPY t FROM STDIN") as copy:
        copy.write("".join(f"{at(n)}\t1\n" for n in [*range(33_000), 7]))
    assert ["at least 1 replaced" in notice for notice in notices] == [True]


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("COPY meters TO '{file}'", "cannot use the server's files"),
        ("COPY meters FROM '{file}'", "cannot use the server's files"),
        ("COPY meters (ts, voltage) FROM STDIN", "tbname"),
        ("COPY meters (tbname, voltage) FROM STDIN", "timestamp"),
        ("COPY meters (tbname, ts, other) FROM STDIN", "Invalid column name: other"),
        ("COPY missing FROM STDIN", "does not exist"),
    ],
)
def test_a_wrong_statement_fails_before_any_data(port, database, meters, tmp_path, statement, message):
    with pytest.raises(processes.Failed, match=message):
        port.psql(database, "-c", statement.format(file=tmp_path / "rows"))
    assert not (tmp_path / "rows").exists()
