"""The Python connector `taos-ws-py`: queries, schemaless writes and subscriptions."""

import signal
import struct
from decimal import Decimal

import pytest
import requests
import taosws

from own_server import OwnServer, eventually

POINT = struct.pack("<BIdd", 1, 1, 1, 2)
# Type, literal and the connector's value.
TYPES = [
    ("BOOL", "true", True),
    ("TINYINT", "-128", -128),
    ("SMALLINT", "-32768", -32768),
    ("INT", "-2147483648", -(2**31)),
    ("BIGINT", "9223372036854775807", 2**63 - 1),
    ("TINYINT UNSIGNED", "255", 255),
    ("SMALLINT UNSIGNED", "65535", 65535),
    ("INT UNSIGNED", "4294967295", 2**32 - 1),
    ("BIGINT UNSIGNED", "18446744073709551615", 2**64 - 1),
    ("FLOAT", "1.5", 1.5),
    ("DOUBLE", "0.1", 0.1),
    ("VARCHAR(8)", "'größe'", "größe"),
    ("VARCHAR(8)", "''", ""),
    ("NCHAR(8)", "'a涛𝄞'", "a涛𝄞"),
    ("NCHAR(8)", "''", ""),
    ("VARBINARY(8)", r"'\x01ff'", b"\x01\xff"),
    ("BLOB", r"'\xdead'", b"\xde\xad"),
    ("GEOMETRY(64)", "'POINT(1 2)'", POINT),
    ("DECIMAL(10, 2)", "-123.45", Decimal("-123.45")),
    ("DECIMAL(38, 10)", "10000000000.0000000001", Decimal("10000000000.0000000001")),
]


def connect(http, path=""):
    return taosws.connect(f"ws://root:taosdata@{http}/{path}")


def subscribe(http, topic, options=""):
    consumer = taosws.Consumer(dsn=f"ws://root:taosdata@{http}?group.id=g&auto.offset.reset=earliest{options}")
    consumer.subscribe([topic])
    return consumer


def rows_of(message):
    return [row for block in message or [] for row in block.fetchall()]


def consume(consumer, count):
    """Reads and commits at least `count` rows."""
    rows = []
    while len(rows) < count:
        message = consumer.poll(60)
        assert message, f"only {len(rows)} rows"
        rows += rows_of(message)
        consumer.commit(message)
    return rows


def numbers(consumer, count):
    return sorted(row[1] for row in consume(consumer, count))


def create_topic(connection, db):
    connection.execute(f"CREATE STABLE {db}.st (ts TIMESTAMP, n INT) TAGS (t INT)")
    connection.execute(f"CREATE TOPIC {db} AS DATABASE {db}")


def insert(connection, db, values):
    tables = (f"{db}.d{n % 20} USING {db}.st TAGS (1) VALUES ({n}, {n})" for n in values)
    assert connection.execute("INSERT INTO " + " ".join(tables)) == len(values)


@pytest.mark.parametrize("compression", ["false", "true"])
def test_every_type_in_queries_and_topics(http, new_database, compression):
    db = new_database()
    connection = connect(http, f"{db}?compression={compression}")
    types, literals, values = zip(*TYPES, strict=True)
    columns = ", ".join(f"c{n} {name}" for n, name in enumerate(types))
    connection.execute(f"CREATE STABLE st (ts TIMESTAMP, {columns}) TAGS (j JSON)")
    connection.execute("""CREATE TABLE d USING st TAGS ('{"k":1}')""")
    for start in range(0, 9000, 3000):
        rows = (f"({n}, {','.join(literals if n % 3 else ['NULL'] * len(types))})" for n in range(start, start + 3000))
        assert connection.execute("INSERT INTO d VALUES " + "".join(rows)) == 3000
    expected = [(*(values if n % 3 else [None] * len(types)), '{"k":1}') for n in range(9000)]
    assert [row[1:] for row in connection.query("SELECT * FROM st ORDER BY ts")] == expected
    assert list(connection.query("SELECT * FROM st WHERE c1 = 5")) == []
    assert list(connection.query("SELECT NULL, tbname FROM st LIMIT 1")) == [(None, "d")]
    connection.execute(f"CREATE TOPIC {db} AS SELECT * FROM st")
    assert [row[1:] for row in consume(subscribe(http, db, f"&compression={compression}"), 9000)] == expected


@pytest.mark.parametrize(("precision", "fraction"), [("ms", "123"), ("us", "123456"), ("ns", "123456789")])
def test_timestamps_keep_their_precision_and_zone(http, new_database, precision, fraction):
    db = new_database(f"PRECISION '{precision}'")
    connection = connect(http, f"{db}?timezone=Asia/Shanghai")
    connection.execute("CREATE TABLE t (ts TIMESTAMP, n INT)")
    connection.execute(f"INSERT INTO t VALUES ('2024-03-01 07:59:59.{fraction}', 1)")
    [(time, ticks)] = connection.query("SELECT ts, CAST(ts AS BIGINT) FROM t")
    assert f"07:59:59.{fraction[:6]}" in str(time) and ticks == int(f"1709251199{fraction}")
    connection.execute(f"CREATE TOPIC {db} AS SELECT * FROM t")
    [(time, _)] = consume(subscribe(http, db), 1)
    assert time == ticks if precision == "ns" else f":59.{fraction}" in str(time)


def test_errors_carry_their_code(http):
    with pytest.raises(Exception, match="0x0357"):
        taosws.connect(f"ws://root:wrong@{http}")
    with pytest.raises(Exception, match="0x0388"):
        connect(http, "missing")
    with pytest.raises(Exception, match="0x03E1"):
        subscribe(http, "missing")
    with pytest.raises(Exception, match="0x0118.*no.such.key"):
        subscribe(http, "missing", "&no.such.key=1")
    cursor = connect(http).cursor()
    with pytest.raises(Exception, match="0x2600"):
        cursor.execute("SELEKT 1")
    cursor.execute("SELECT 1 AS one")
    assert (cursor.description[0][0], cursor.fetchall()) == ("one", [(1,)])


@pytest.mark.parametrize(
    ("protocol", "point"),
    [
        ("Line", "m,host=a _value=1.5 1700000000"),
        ("Telnet", "m 1700000000 1.5 host=a"),
        ("Json", '{"metric": "m", "timestamp": 1700000000, "value": 1.5, "tags": {"host": "a"}}'),
    ],
)
def test_schemaless(http, new_database, protocol, point):
    connection = connect(http, new_database())
    options = getattr(taosws.PySchemalessProtocol, protocol), taosws.PySchemalessPrecision.Second, 0, 1
    connection.schemaless_insert([point], *options)
    with pytest.raises(Exception, match="0x30|0x011B"):
        connection.schemaless_insert(["nonsense"], *options)
    assert list(connection.query("SELECT CAST(_ts AS BIGINT), _value, host FROM m")) == [(1700000000000, 1.5, "a")]


def test_token_login(http, new_database):
    db, token = new_database(), requests.get(f"http://{http}/rest/login/root/taosdata").json()["desc"]
    connection = taosws.connect(f"ws://nobody:wrong@{http}?bearer_token={token}")
    create_topic(connection, db)
    consumer = taosws.Consumer(dsn=f"ws://nobody:wrong@{http}?group.id=g&td.connect.token={token}")
    consumer.subscribe([db])
    assert consumer.list_topics() == [db]
    with pytest.raises(Exception, match="0x0357"):
        connect(http, "?bearer_token=wrong")


def test_commit_position_and_seek(http, new_database):
    db, connection = new_database("VGROUPS 1"), connect(http)
    create_topic(connection, db)
    insert(connection, db, range(50))
    host, port = http.split(":")
    consumer = taosws.Consumer(
        {
            "td.connect.websocket.scheme": "ws",
            "td.connect.ip": host,
            "td.connect.port": port,
            "td.connect.user": "root",
            "td.connect.pass": "taosdata",
            "group.id": "g",
            "client.id": "c",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": "true",
            "auto.commit.interval.ms": "100000",
            "session.timeout.ms": "60000",
            "heartbeat.interval.ms": "20000",
        }
    )
    consumer.subscribe([db])
    [assigned] = consumer.assignment()[0].assignments()
    vgroup = assigned.vg_id()
    assert consumer.committed(db, vgroup) == -2147467247
    assert numbers(consumer, 50) == list(range(50))
    assert consumer.committed(db, vgroup) == consumer.position(db, vgroup) > assigned.begin()
    assert consumer.poll(0.2) is None
    consumer.seek(db, vgroup, assigned.begin())
    assert numbers(consumer, 50) == list(range(50))
    # The connector turns these errors into panics.
    for call in (consumer.seek, consumer.commit_offset):
        with pytest.raises(BaseException, match="0x4007"):
            call(db, vgroup, 10**9)
    for call in (consumer.committed, consumer.position):
        with pytest.raises(BaseException, match="0x4008"):
            call(db, 9999)
    consumer.commit_offset(db, vgroup, assigned.begin())
    consumer.unsubscribe()
    assert numbers(subscribe(http, db), 50) == list(range(50))


def test_two_consumers_share_a_group(http, new_database):
    db, connection = new_database("VGROUPS 4"), connect(http)
    create_topic(connection, db)
    consumers = [subscribe(http, db), subscribe(http, db)]
    eventually(lambda: [len(each.assignment()[0].assignments()) for each in consumers] == [2, 2])
    insert(connection, db, range(200))
    shares = [[], []]

    def read_both():
        for consumer, share in zip(consumers, shares, strict=True):
            if message := consumer.poll(0.1):
                share += [row[1] for row in rows_of(message)]
                consumer.commit(message)
        return sum(map(len, shares)) >= 200

    eventually(read_both)
    assert all(shares) and sorted(shares[0] + shares[1]) == list(range(200))
    consumers.pop().close()
    insert(connection, db, range(200, 300))
    assert numbers(consumers[0], 100) == list(range(200, 300))


def test_meta_topic_delivers_rows_between_events(http, new_database):
    db = new_database("VGROUPS 1")
    connection = connect(http, db)
    connection.execute(f"CREATE TOPIC {db} WITH META AS DATABASE {db}")
    connection.execute("CREATE STABLE st (ts TIMESTAMP, n INT) TAGS (t INT)")
    insert(connection, db, [1])
    connection.execute("ALTER STABLE st ADD COLUMN s NCHAR(4)")
    connection.execute("INSERT INTO d1 VALUES (2, 2, 'é')")
    assert [row[1:] for row in consume(subscribe(http, db), 2)] == [(1,), (2, "é")]


@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGTERM])
def test_consumer_resumes_at_its_commit_after_a_restart(tmp_path, how):
    with OwnServer(tmp_path) as server:
        connection = connect(server.http)
        connection.execute("CREATE DATABASE db KEEP 36500 VGROUPS 2")
        create_topic(connection, "db")
        insert(connection, "db", range(100))
        consumer = subscribe(server.http, "db", "&conn_retries=0&session.timeout.ms=6000")
        assert numbers(consumer, 100) == list(range(100))
        insert(connection, "db", range(100, 200))
        assert rows_of(consumer.poll(60))
        assert server.stop(how) == (0 if how == signal.SIGTERM else -how)
        del consumer
        server.start()
        assert numbers(subscribe(server.http, "db"), 100) == list(range(100, 200))
