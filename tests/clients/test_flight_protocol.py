"""Flight SQL calls that ADBC does not make, through `pyarrow.flight`."""

import base64

import pyarrow as pa
import pytest
from pyarrow import flight


def field(number, value):
    """A length-delimited Protobuf field."""
    data = value.encode() if isinstance(value, str) else value
    length, head = len(data), [number << 3 | 2]
    while length > 0x7F:
        head.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*head, length]) + data


def message(name, *fields):
    return field(1, f"type.googleapis.com/arrow.flight.protocol.sql.{name}") + field(2, b"".join(fields))


def descriptor(name, *fields):
    return flight.FlightDescriptor.for_command(message(f"Command{name}", *fields))


class Client:
    """Sends Basic credentials with each call."""

    def __init__(self, grpc, login="root:taosdata"):
        self.flight = flight.connect(f"grpc://{grpc}", generic_options=[("grpc.enable_http_proxy", 0)])
        self.headers = [(b"authorization", b"Basic " + base64.b64encode(login.encode()))]

    def options(self, **more):
        return flight.FlightCallOptions(headers=self.headers, **more)

    def ticket(self, name, *fields):
        return self.flight.get_flight_info(descriptor(name, *fields), self.options()).endpoints[0].ticket

    def query(self, sql):
        return self.ticket("StatementQuery", field(1, sql))

    def get(self, ticket):
        return self.flight.do_get(ticket, self.options()).read_all().to_pydict()

    def action(self, name, *fields):
        return list(self.flight.do_action((name, message(f"Action{name}Request", *fields)), self.options()))

    def append(self, db, table, **options):
        command = descriptor("StatementIngest", field(2, "t"), field(3, db))
        writer, _ = self.flight.do_put(command, table.schema, self.options(**options))
        with writer:
            writer.write_table(table)


@pytest.fixture
def root(grpc):
    return Client(grpc)


def test_credentials(grpc, new_database, sql):
    user = new_database()
    sql(f"CREATE USER {user} PASS 'Secret-123'")
    client = Client(grpc)
    client.headers = [bearer := client.flight.authenticate_basic_token(user, "Secret-123")]
    assert client.get(client.query("SELECT 1 AS a")) == {"a": [1]}
    sql(f"ALTER USER {user} PASS 'Secret-456'")
    for headers in [[bearer], [], Client(grpc, f"{user}:Secret-123").headers]:
        client.headers = headers
        with pytest.raises(flight.FlightUnauthenticatedError):
            client.query("SELECT 1" + " " * 200_000)


def test_tickets_and_handles_belong_to_their_user(root, grpc, new_database, sql):
    user = new_database()
    sql(f"CREATE USER {user} PASS 'Secret-123'")
    other = Client(grpc, f"{user}:Secret-123")
    [result] = root.action("CreatePreparedStatement", field(1, "SELECT 1 AS a"))
    handle = field(1, result.body.to_pybytes().split(b"\x0a\x10", 1)[1][:16])
    with pytest.raises(pa.ArrowInvalid, match="unknown prepared statement"):
        other.ticket("PreparedStatementQuery", handle)
    other.action("ClosePreparedStatement", handle)
    ticket = root.ticket("PreparedStatementQuery", handle)
    with pytest.raises(pa.ArrowInvalid, match="unknown ticket"):
        other.get(ticket)
    assert root.get(ticket) == {"a": [1]}
    assert other.get(root.ticket("GetDbSchemas"))["db_schema_name"] == []
    root.action("ClosePreparedStatement", handle)
    with pytest.raises(pa.ArrowInvalid, match="unknown prepared statement"):
        root.ticket("PreparedStatementQuery", handle)


def test_handles_keep_their_sql_mode_and_server_info_follows_it(root):
    def identifier_quote():
        info = root.get(root.ticket("GetSqlInfo"))
        return info["value"][info["info_name"].index(504)]

    with pytest.raises(pa.ArrowInvalid, match="only after a handshake"):
        root.query("SET sql_dialect = 'tdengine'")
    [result] = root.action("CreatePreparedStatement", field(1, "SELECT 7 / 2 AS a"))
    handle = field(1, result.body.to_pybytes().split(b"\x0a\x10", 1)[1][:16])
    assert identifier_quote() == '"'
    root.headers.append((b"dialect", b"tdengine"))
    assert identifier_quote() == "`"
    assert root.get(root.query("SELECT 7 / 2 AS a")) == {"a": [3.5]}
    assert root.get(root.ticket("PreparedStatementQuery", handle)) == {"a": [3]}


def test_an_ingest_warns_of_replaced_rows_in_a_header(root, grpc, new_database, sql):
    notes = []

    class Notes(flight.ClientMiddleware):
        def received_headers(self, headers):
            notes.extend(headers.get("tidemark-note", []))

    class Factory(flight.ClientMiddlewareFactory):
        def start_call(self, _):
            return Notes()

    db = new_database()
    sql(f"CREATE TABLE {db}.t (ts TIMESTAMP, v INT)")
    options = [("grpc.enable_http_proxy", 0)]
    root.flight = flight.connect(f"grpc://{grpc}", generic_options=options, middleware=[Factory()])
    row = pa.record_batch({"ts": pa.array([1_700_000_000_000], pa.timestamp("ms")), "v": [1]})
    root.append(db, pa.Table.from_batches([row, row]))
    assert ["at least 1 replaced" in note for note in notes] == [True]


def test_unclaimed_tickets_are_bounded(root):
    root.headers = [root.flight.authenticate_basic_token("root", "taosdata")]
    tickets = [root.query("SELECT 1 AS a") for _ in range(257)]
    assert root.get(tickets[1]) == {"a": [1]}
    for evicted_or_used in tickets[:2]:
        with pytest.raises(pa.ArrowInvalid, match="unknown ticket"):
            root.get(evicted_or_used)


def test_an_update_sent_as_a_query_runs_once(root, new_database, sql):
    db = new_database("PRECISION 'ns'")
    root.query(f"CREATE TABLE {db}.t (ts TIMESTAMP, v INT)")
    ticket = root.query(f"INSERT INTO {db}.t VALUES (now, 1)")
    root.flight.get_schema(descriptor("StatementQuery", field(1, f"DROP TABLE {db}.t")), root.options())
    assert root.get(ticket) == root.get(ticket) == {}
    assert sql(f"SELECT v FROM {db}.t") == [[1]]


def test_keys_types_and_filters(root, new_database, sql):
    db = new_database()
    sql(f"CREATE TABLE {db}.a_b (ts TIMESTAMP, k INT PRIMARY KEY, v INT)")
    sql(f"CREATE STABLE {db}.axb (ts TIMESTAMP, v INT) TAGS (n INT)")
    keys = root.get(root.ticket("GetPrimaryKeys", field(2, db), field(3, "a_b")))
    assert (keys["column_name"], keys["key_sequence"]) == (["ts", "k"], [1, 2])
    assert root.get(root.ticket("GetPrimaryKeys", field(2, db), field(3, "axb")))["column_name"] == []
    assert root.get(root.ticket("GetImportedKeys", field(3, "a_b")))["fk_table_name"] == []
    assert {"NCHAR", "DECIMAL"} < set(root.get(root.ticket("GetXdbcTypeInfo"))["type_name"])
    assert root.get(root.ticket("GetSqlInfo"))["value"][0] == "Tidemark"
    for number, text, names in [
        (3, "a_b", ["a_b", "axb"]),
        (3, r"a\_%", ["a_b"]),
        (4, "STABLE", ["axb"]),
        (1, "x", []),
    ]:
        assert root.get(root.ticket("GetTables", field(2, db), field(number, text)))["table_name"] == names


def test_an_upload_without_batches_replaces_nothing(root, new_database, sql):
    db = new_database()
    sql(f"CREATE TABLE {db}.t (ts TIMESTAMP, v INT)")
    sql(f"INSERT INTO {db}.t VALUES (now, 1)")
    create_or_replace = field(1, bytes([8, 1, 16, 3]))
    command = descriptor("StatementIngest", create_or_replace, field(2, "t"), field(3, db))
    writer, _ = root.flight.do_put(command, pa.schema({"ts": pa.timestamp("ms"), "v": pa.int32()}), root.options())
    with pytest.raises(pa.ArrowInvalid, match="the upload is empty"):
        writer.close()
    assert sql(f"SELECT v FROM {db}.t") == [[1]]


def test_dictionary_deltas_and_refused_uploads(root, new_database, sql):
    db = new_database()
    sql(f"CREATE TABLE {db}.t (ts TIMESTAMP, s VARCHAR(8))")
    texts = [pa.array(values).dictionary_encode() for values in (["a"], ["a", "b"], ["c"])]
    table = pa.table({"ts": [1, 2, 3, 4], "s": pa.chunked_array(texts)})
    root.append(db, table, write_options=pa.ipc.IpcWriteOptions(emit_dictionary_deltas=True))
    with pytest.raises(pa.ArrowNotImplementedError, match="compressed"):
        root.append(db, table, write_options=pa.ipc.IpcWriteOptions(compression="zstd"))
    with pytest.raises(pa.ArrowException, match="request too large"):
        root.append(db, pa.table({"ts": [1], "s": ["x" * (65 << 20)]}))
    with pytest.raises(pa.ArrowInvalid, match="malformed request"):
        root.get(flight.Ticket(b"\xff"))
    assert sql(f"SELECT s FROM {db}.t") == [["a"], ["a"], ["b"], ["c"]]
