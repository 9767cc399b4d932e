"""Every method and command of Flight SQL has a class, and treats a restricted user accordingly."""

import re
from pathlib import Path

import pyarrow as pa
import pytest
from pyarrow import flight

from restricted.plant import ANN, SELECT, assert_filtered, assert_nothing_hidden
from test_flight_protocol import Client, descriptor, field

SOURCES = Path(__file__).parents[3] / "gateway/flight/src"
WITH_SCHEMAS = bytes([5 << 3, 1])
INSERT = "INSERT INTO plant.tariff VALUES (NOW, 1)"
# They run the commands below, or read no database.
METHODS = (
    "handshake get_flight_info poll_flight_info get_schema do_get do_put do_action "
    "list_actions list_flights do_exchange"
).split()


def prepare(client, sql):
    [result] = client.action("CreatePreparedStatement", field(1, sql))
    return field(1, result.body.to_pybytes().split(b"\x0a\x10", 1)[1][:16])


def prepared_query(client):
    handle = prepare(client, SELECT)
    rows = client.get(client.ticket("PreparedStatementQuery", handle))
    client.action("ClosePreparedStatement", handle)
    return rows


def metadata(name, *fields):
    return lambda client: client.get(client.ticket(name, *fields))


def put(client, name, *fields):
    writer, reader = client.flight.do_put(descriptor(name, *fields), pa.schema([]), client.options())
    with writer:
        writer.done_writing()
        reader.read()


# The commands, a request with them, and a part of her answer.
FILTERED = {
    "StatementQuery TicketStatementQuery": (lambda client: client.get(client.query(SELECT)), "annex"),
    "ActionCreatePreparedStatementRequest PreparedStatementQuery ActionClosePreparedStatementRequest": (
        prepared_query,
        "annex",
    ),
    "GetDbSchemas": (metadata("GetDbSchemas"), "plant"),
    "GetTables": (metadata("GetTables", WITH_SCHEMAS), "sites"),
}
NEUTRAL = (
    "GetCatalogs GetTableTypes GetSqlInfo GetXdbcTypeInfo GetImportedKeys GetExportedKeys GetCrossReference".split()
)
REFUSED = {
    "StatementUpdate": lambda client: put(client, "StatementUpdate", field(1, INSERT)),
    "PreparedStatementUpdate": lambda client: put(client, "PreparedStatementUpdate", prepare(client, INSERT)),
    "StatementIngest": lambda client: client.append("plant", pa.table({"ts": pa.array([1], pa.timestamp("ms"))})),
}


@pytest.fixture
def ann(grpc):
    return Client(grpc, ":".join(ANN))


def test_every_method_and_command_has_a_class():
    service = (SOURCES / "service.rs").read_text().split("impl FlightService for")[1]
    assert set(re.findall(r"async fn (\w+)", service)) == set(METHODS)
    code = "".join(path.read_text() for path in SOURCES.rglob("*.rs"))
    classified = {*" ".join(FILTERED).split(), *NEUTRAL, *REFUSED, "GetPrimaryKeys"}
    assert set(re.findall(r"\bCommand::(?:Command)?([A-Z]\w+)", code)) == classified


@pytest.mark.parametrize("commands", FILTERED)
def test_filtered(grpc, commands):
    ask, shown = FILTERED[commands]
    assert_filtered(lambda login: ask(Client(grpc, ":".join(login))), shown)


def test_a_hidden_table_has_no_key_and_no_schema(ann, grpc):
    def key(client, table):
        return metadata("GetPrimaryKeys", field(2, "plant"), field(3, table))(client)["column_name"]

    assert [key(ann, "annex"), key(ann, "tariff"), key(Client(grpc), "zqxjvk_child")] == [["_ts"], ["ts"], ["_ts"]]
    for table in ["zqxjvk_child", "zqxjvk_normal"]:
        assert key(ann, table) == []
        assert metadata("GetTables", field(3, table))(ann)["table_name"] == []
        with pytest.raises(pa.ArrowException, match="does not exist"):
            ann.flight.get_schema(descriptor("StatementQuery", field(1, f"SELECT * FROM plant.{table}")), ann.options())


@pytest.mark.parametrize("command", NEUTRAL)
def test_neutral(grpc, command):
    assert_nothing_hidden(metadata(command)(Client(grpc)))


@pytest.mark.parametrize("command", REFUSED)
def test_refused(ann, command):
    with pytest.raises(flight.FlightUnauthorizedError):
        REFUSED[command](ann)
