"""The SQL mode over REST and WebSocket. The Flight SQL tests cover their own."""

from contextlib import closing

import requests
import taosws

from ws_frames import Socket

HALF = "SELECT 7 / 2"
CTE = "WITH t AS (SELECT 1 AS n) SELECT n FROM t"


def post(http, statement, **params):
    return requests.post(f"http://{http}/rest/sql", statement, params=params, auth=("root", "taosdata"))


def test_rest_parameter(http):
    assert post(http, HALF).json()["data"] == post(http, HALF, dialect="tdengine").json()["data"] == [[3.5]]
    assert post(http, HALF, dialect="Standard").json()["data"] == [[3]]
    assert "standard" in post(http, CTE).json()["desc"]
    unknown = post(http, HALF, dialect="mysql")
    assert unknown.status_code == 400 and "unknown SQL dialect" in unknown.json()["desc"]


def test_rest_refuses_set(http):
    result = post(http, "SET sql_dialect = 'standard'").json()
    assert result["code"] != 0 and "dialect=standard" in result["desc"]


def test_set_applies_to_one_socket(http):
    socket, other = Socket(http).log_in(), Socket(http).log_in()
    with closing(socket.ws), closing(other.ws):
        assert socket.ok("query", sql="SET sql_dialect = 'standard'")["is_update"]
        assert (socket.rows(HALF), other.rows(HALF)) == ([(3,)], [(3.5,)])
        validate_sql = 10
        assert [each.query(CTE, validate_sql)["result_code"] for each in (socket, other)] == [0, 0x2600]
        socket.ok("query", sql="SET sql_dialect = 'tdengine'")
        assert socket.rows(HALF) == [(3.5,)]


def test_a_prepared_statement_keeps_its_mode(http, new_database, sql):
    db = new_database()
    sql(f"CREATE TABLE {db}.t (ts TIMESTAMP, v INT, s VARCHAR(8))")
    connection = taosws.connect(f"ws://root:taosdata@{http}/{db}")
    connection.execute("SET sql_dialect = 'standard'")
    insert, select = connection.stmt2_statement(), connection.stmt2_statement()
    insert.prepare(r"INSERT INTO t VALUES (now, ?, 'a\''?')")
    select.prepare(r"""SELECT "v" / 2, s || '\' FROM t WHERE v = ?""")
    connection.execute("SET sql_dialect = 'tdengine'")
    for statement in (insert, select):
        statement.bind([taosws.stmt2_bind_param_view(None, None, [taosws.ints_to_column([7])])])
        statement.execute()
    assert list(select.result_set()) == [(3, "a\\'?\\")]
    connection.close()
