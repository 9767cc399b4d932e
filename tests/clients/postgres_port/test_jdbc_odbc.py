"""Debian's pgJDBC and psqlODBC. Part of the extended suite, which needs a JDK on the PATH."""

import ctypes
import os
import platform
import subprocess
import time
from datetime import datetime
from pathlib import Path

import pytest

from postgres_port import plant
from postgres_port.port import HOST, PATIENCE_S


@pytest.fixture
def database(database, sql):
    plant.create(sql, database)
    return database


def jdbc(port, check, database, token=""):
    tls = f"?sslmode=verify-full&sslrootcert={port.ca}" if port.ca else ""
    url = f"jdbc:postgresql://{HOST}:{port.number}/{database}{tls}"
    jar = Path(os.environ["TIDEMARK_TEST_JDBC"]) / "usr/share/java/postgresql.jar"
    java = ["java", "-ea", "-Xmx64m", "-Duser.timezone=Asia/Kolkata", "-cp", jar, "--source", "17"]
    command = [*java, Path(__file__).with_name("Jdbc.java"), check, url, database, token]
    env = os.environ | {"LC_ALL": "C.UTF-8"}
    done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=4 * PATIENCE_S, check=False)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("server", ["port", "tls_port"])
def test_jdbc_logs_in(request, server):
    port = request.getfixturevalue(server)
    with port.connect() as connection:
        (token,) = connection.execute("CREATE TOKEN jdbc FROM USER root").fetchone()
    jdbc(port, "login", "postgres", token)


@pytest.mark.parametrize("check", ["types", "prepared", "metadata"])
def test_jdbc(port, database, check):
    jdbc(port, check, database)


def test_jdbc_streams_and_frees_the_query_that_it_leaves(port, database, sql):
    jdbc(port, "streaming", database)
    deadline = time.monotonic() + PATIENCE_S
    while "abandoned" in str(sql("SHOW QUERIES")):
        assert time.monotonic() < deadline
        time.sleep(0.05)


@pytest.fixture
def odbc(port, database):
    """Connects with further attributes."""
    root, triplet = Path(os.environ["TIDEMARK_TEST_ODBC"]), f"{platform.machine()}-linux-gnu"
    directories = [root / "usr/lib" / triplet, root / "lib" / triplet]

    def load(name):
        """Loads an unpacked library after those that it needs. The loader does not search their directories."""
        path = next(directory / name for directory in directories if (directory / name).exists())
        while True:
            try:
                return ctypes.CDLL(path)
            except OSError as error:
                missing, _, reason = str(error).partition(": ")
                assert reason.startswith("cannot open shared object") and missing != str(path), error
                load(missing)

    for name in ["libodbc.so.2", "odbc/psqlodbcw.so"]:
        load(name)
    import pyodbc

    login = f"SERVER={HOST};PORT={port.number};DATABASE={database};UID=root;PWD=taosdata"
    return lambda more="": pyodbc.connect(f"DRIVER={directories[0]}/odbc/psqlodbcw.so;{login};{more}")


def test_odbc_lists_tables_columns_and_keys(odbc, database):
    cursor = odbc().cursor()
    tables = [(row.table_name, row.table_type) for row in cursor.tables(schema=database)]
    assert tables == [("events", "TABLE"), ("hot", "VIEW"), ("meters", "TABLE")]
    assert [row.column_name for row in cursor.columns("meters")] == plant.COLUMNS
    assert [row.column_name for row in cursor.primaryKeys("events")] == ["ts"]
    assert [row.column_name for row in cursor.statistics("events")] == ["ts"]
    assert cursor.foreignKeys("events").fetchall() == []


@pytest.mark.parametrize("attributes", ["", "UseDeclareFetch=1;Fetch=2", "UseServerSidePrepare=0"])
def test_odbc_writes_and_reads(odbc, attributes):
    cursor = odbc(attributes).cursor()
    rows = [(datetime(2024, 2, 1, 0, 0, second), f"it's é {second}") for second in range(7)]
    cursor.executemany("INSERT INTO events VALUES (?, ?)", rows)
    # The driver returns to a savepoint, so the transaction goes on.
    with pytest.raises(Exception, match="42P01"):
        cursor.execute("SELECT * FROM missing")
    found = cursor.execute("SELECT * FROM events WHERE ts >= ? ORDER BY ts", rows[2][0]).fetchall()
    assert [tuple(row) for row in found] == rows[2:]
    cursor.commit()
