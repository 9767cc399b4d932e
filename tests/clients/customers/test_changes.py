"""Open sessions and prepared statements follow changes of tags, grants and tables at once."""

import itertools
from contextlib import ExitStack, closing

import pytest
import taosws
from adbc_driver_flightsql import dbapi

from own_server import eventually

from .ports import Ports, nodes
from .world import PASSWORD

NUMBERS = itertools.count()
QUERY = "SELECT v FROM meters WHERE v > ?"


class Refused(Exception):
    pass


@pytest.fixture
def site():
    """Root on the first node, and a customer on the last. She owns the meter with the value 1."""
    name, servers = f"changes{next(NUMBERS)}", nodes("TIDEMARK_TEST_NODES")
    with closing(Ports(servers[0], "root", "")) as root, closing(Ports(servers[-1], name, name)) as her:
        root.run(f"CREATE USER {name} PASS '{PASSWORD}'", f"CREATE DATABASE {name} VGROUPS 2")
        root.db = name
        root.run(
            "CREATE STABLE meters (ts TIMESTAMP, v INT) TAGS (ss_customer VARCHAR(16), ss_agent VARCHAR(16))",
            f"INSERT INTO m1 USING meters TAGS ('{name}', NULL) VALUES (NOW, 1)",
            f"INSERT INTO m2 USING meters TAGS ('other', '{name}') VALUES (NOW, 2)",
            # It keeps the database visible to her.
            "CREATE TABLE tariff (ts TIMESTAMP, v INT)",
            f"GRANT READ ON {name}.tariff TO {name}",
            f"GRANT READ ON {name}.meters WITH ss_customer = CURRENT_USER TO {name}",
        )
        yield root, her


def postgres(her, _opened):
    """Through libpq, because psycopg prepares a statement again after an error."""
    connection = her.connection("standard").pgconn
    assert not connection.prepare(b"readings", QUERY.replace("?", "$1").encode()).error_message

    def run():
        result = connection.exec_prepared(b"readings", [b"0"])
        if result.error_message:
            raise Refused(result.error_message.decode())
        return [int(result.get_value(row, 0)) for row in range(result.ntuples)]

    return run


def flight(her, opened):
    login = {"username": her.user, "password": PASSWORD, "adbc.flight.sql.rpc.call_header.database": her.db}
    connection = opened.enter_context(dbapi.connect(f"grpc://{her.node.grpc}", db_kwargs=login, autocommit=True))
    cursor = opened.enter_context(connection.cursor())

    def run():
        """The cursor prepares a text once."""
        try:
            return [v for (v,) in cursor.execute(QUERY, [0]).fetchall()]
        except dbapi.Error as error:
            raise Refused(str(error)) from error

    return run


def websocket(her, opened):
    connection = opened.enter_context(closing(taosws.connect(f"ws://{her.user}:{PASSWORD}@{her.node.http}/{her.db}")))
    statement = connection.stmt2_statement()
    statement.prepare(QUERY)

    def run():
        try:
            statement.bind([taosws.stmt2_bind_param_view(None, None, [taosws.ints_to_column([0])])])
            statement.execute()
            return [v for (v,) in statement.result_set()]
        except taosws.Error as error:
            raise Refused(str(error)) from error

    return run


@pytest.mark.parametrize("prepare", [postgres, flight, websocket])
def test_a_prepared_statement_obeys_changes(site, prepare):
    root, her = site
    meters = f"READ ON {her.db}.meters"
    with ExitStack() as opened:
        run = prepare(her, opened)
        assert run() == [1]
        for change, expected in [
            (f"ALTER TABLE m2 SET TAG ss_customer = '{her.user}'", [1, 2]),
            ("ALTER TABLE m1 SET TAG ss_customer = NULL", [2]),
            (f"INSERT INTO m3 USING meters TAGS ('{her.user}', NULL) VALUES (NOW, 3)", [2, 3]),
            # A grant knows its tags by name, and a missing tag matches nothing.
            ("ALTER STABLE meters RENAME TAG ss_customer ss_former", []),
            ("ALTER STABLE meters RENAME TAG ss_agent ss_customer", [2]),
            (f"GRANT {meters} WITH tbname <> 'm2' TO {her.user}", [1, 3]),
        ]:
            root.run(change)
            assert sorted(run()) == expected, change
        root.run(f"REVOKE {meters} FROM {her.user}")
        with pytest.raises(Refused, match="Table does not exist"):
            run()
        root.run(f"GRANT {meters} TO {her.user}")
        assert sorted(run()) == [1, 2, 3]


@pytest.mark.parametrize(
    ("name", "drop", "create"),
    [
        ("extra", "DROP TABLE extra", "CREATE TABLE extra (ts TIMESTAMP, v INT)"),
        ("pumps", "DROP STABLE pumps", "CREATE STABLE pumps (ts TIMESTAMP, v INT) TAGS (site INT)"),
        ("recent", "DROP VIEW recent", "CREATE VIEW recent AS SELECT ts, v FROM tariff"),
    ],
)
def test_a_recreated_object_inherits_no_grant(site, name, drop, create):
    root, her = site
    root.run(create, f"GRANT READ ON {her.db}.{name} TO {her.user}")
    assert her.run(f"SELECT * FROM {name}") == []
    root.run(drop, create)
    assert "Table does not exist" in (her.rest(f"SELECT * FROM {name}", "tdengine").error or "")
    assert name not in str(root.run(f"SELECT * FROM information_schema.ins_user_privileges WHERE db_name = '{her.db}'"))


def test_a_recreated_database_or_user_inherits_no_grant(site):
    root, her = site
    db, grant = her.db, f"GRANT READ ON {her.db}.* WITH ss_customer = CURRENT_USER TO PUBLIC"
    root.run(f"DROP USER {her.user}", f"CREATE USER {her.user} PASS '{PASSWORD}'")
    assert "0x2644" in (her.rest("SELECT v FROM meters", "tdengine").error or "")
    root.run(grant)
    assert her.run("SELECT v FROM meters") == [[1]]
    root.db = ""
    root.run(
        f"DROP DATABASE {db}",
        f"CREATE DATABASE {db}",
        f"CREATE STABLE {db}.meters (ts TIMESTAMP, v INT) TAGS (ss_customer VARCHAR(16))",
        f"INSERT INTO {db}.m1 USING {db}.meters TAGS ('{her.user}') VALUES (NOW, 1)",
    )
    assert "0x2644" in (her.rest("SELECT v FROM meters", "tdengine").error or "")


def test_a_view_needs_grants_on_its_tables(site):
    root, her = site
    root.run("CREATE VIEW readings AS SELECT ts, v FROM meters", f"GRANT READ ON {her.db}.readings TO {her.user}")
    assert her.run("SELECT v FROM readings") == [[1]]
    root.run(f"REVOKE READ ON {her.db}.meters FROM {her.user}")
    assert "Table does not exist" in (her.rest("SELECT v FROM readings", "tdengine").error or "")


def test_a_recreated_table_inherits_no_alarm(site):
    root, her = site

    def alarms(user):
        rows = user.rest(f"SHOW ALARMS LIKE '{her.db}'", "tdengine")
        return [row[rows.columns.index("details")] for row in rows.rows]

    root.run(f"CREATE ALERT {her.db} ON meters WHEN v > 100", "INSERT INTO m2 VALUES (NOW + 1s, 222)")
    eventually(lambda: len(alarms(root)) == 1)
    assert alarms(her) == []
    root.run("DROP TABLE m2", f"CREATE TABLE m2 USING meters TAGS ('{her.user}', NULL)")
    assert alarms(her) == []
    root.run("INSERT INTO m2 VALUES (NOW + 2s, 333)")
    eventually(lambda: any("v = 333" in details for details in alarms(root)))
    [details] = alarms(her)
    assert "v = 333" in details and "v = 222" not in details
