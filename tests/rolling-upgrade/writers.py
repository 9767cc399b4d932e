"""A writer for each protocol. To add one, write a function like these.

It connects to one node, and yields a function that writes the row with number `n` to `plant.TABLE`. That function
returns only once the row is acknowledged. It does not retry, so that every error is seen.
"""

import json
import subprocess
import time
from collections.abc import Callable
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

import confluent_kafka
import psycopg
import pyarrow
from adbc_driver_flightsql import dbapi
from websockets.sync.client import connect

from clients import kafka_settings, mqtt_connection, mqtt_wait
from nodes import ENVIRONMENT, OLD, PASSWORD, USER
from test_prometheus_messages import series
from waiting import PATIENCE_S

EPOCH = datetime.fromtimestamp(0, UTC)
START_MS = time.time_ns() // 1_000_000


@dataclass(frozen=True)
class Writer:
    connect: Callable
    table: str
    # The column with the row's number.
    column: str
    # Statements that run before the load starts.
    setup: tuple[str, ...]


WRITERS: dict[str, Writer] = {}


def writer(table="meters", column="n", setup=()):
    def register(function):
        WRITERS[function.__name__] = Writer(contextmanager(function), table, column, tuple(setup))
        return function

    return register


def insert(n):
    """Goes to one of a few tables, so that all vgroups get rows."""
    return f"INSERT INTO plant.m{n % 12} USING plant.meters TAGS ({n % 12}) VALUES ({START_MS + n}, {n})"


def payload(n):
    return json.dumps({"time": START_MS + n, "n": n})


@writer()
def rest(node):
    yield lambda n: node.sql(insert(n))


@writer()
def sdk(node):
    """The old command line, because applications are upgraded after the servers."""
    command, pipe = [OLD.binary, "sql", "--host", node.grpc, "-o", "json"], subprocess.PIPE
    with subprocess.Popen(command, env=ENVIRONMENT, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as shell:

        def write(n):
            print(f"{insert(n)};", file=shell.stdin, flush=True)
            assert json.loads(shell.stdout.readline() or "{}") == {"affected_rows": 1}, shell.communicate()[1]

        try:
            yield write
        finally:
            shell.kill()


@writer()
def websocket(node):
    with connect(f"ws://{node.addresses['http']}/ws", proxy=None, open_timeout=PATIENCE_S) as socket:

        def call(action, **args):
            socket.send(json.dumps({"action": action, "args": args}))
            reply = json.loads(socket.recv(PATIENCE_S))
            assert reply["code"] == 0, reply

        call("conn", req_id=0, user=USER, password=PASSWORD)
        yield lambda n: call("query", req_id=n, sql=insert(n))


@writer(table="lines")
def line_protocol(node):
    yield lambda n: node.request("/influxdb/v1/write?db=plant&precision=ms", f"lines,k={n % 4} n={n}i {START_MS + n}")


@writer(table="samples", column="_value")
def prometheus(node):
    def write(n):
        message = series("samples", [(START_MS + n, n)], k=str(n % 4))
        node.request("/prometheus/v1/remote_write/plant", pyarrow.compress(message, "snappy", asbytes=True))

    yield write


@writer(table="pg", setup=["CREATE TABLE plant.pg (ts TIMESTAMP, n BIGINT)"])
def postgres(node):
    url = f"postgresql://{USER}:{PASSWORD}@{node.addresses['postgres']}/plant"
    with psycopg.connect(url, autocommit=True) as connection:
        yield lambda n: connection.execute(
            "INSERT INTO pg VALUES (%s, %s)", [EPOCH + timedelta(milliseconds=START_MS + n), n]
        )


@writer(table="flight", setup=["CREATE TABLE plant.flight (ts TIMESTAMP, n BIGINT)"])
def flight_sql(node):
    login = {"username": USER, "password": PASSWORD}
    with dbapi.connect(f"grpc://{node.grpc}", db_kwargs=login, autocommit=True) as connection:
        with connection.cursor() as cursor:

            def write(n):
                rows = pyarrow.table({"ts": pyarrow.array([START_MS + n], pyarrow.timestamp("ms")), "n": [n]})
                cursor.adbc_ingest("flight", rows, mode="append", db_schema_name="plant")

            yield write


@writer(
    table="published",
    setup=[
        "CREATE MQTT MAPPING published FOR 'rows/+' INTO plant.published TABLE 'p${topic[1]}' "
        "TAGS (k = '${topic[1]}') COLUMNS (ts = '$[time]', n = '$[n]')"
    ],
)
def mqtt(node):
    with mqtt_connection(node, f"writer-{node.name}") as client:
        yield lambda n: mqtt_wait(client, client.publish(f"rows/{n % 4}", payload(n), qos=1).is_published)


@writer(
    table="produced",
    setup=[
        "CREATE KAFKA MAPPING produced INTO plant.produced TABLE 'k${key}' "
        "TAGS (k = '${key}') COLUMNS (ts = '$[time]', n = '$[n]')"
    ],
)
def kafka(node):
    """librdkafka follows the partition to other nodes, and retries by itself."""
    producer = confluent_kafka.Producer(kafka_settings(node) | {"enable.idempotence": True})

    def write(n):
        errors = []
        producer.produce("produced", payload(n), str(n % 4), on_delivery=lambda error, _: errors.append(error))
        producer.flush(PATIENCE_S)
        assert errors == [None], errors

    yield write
