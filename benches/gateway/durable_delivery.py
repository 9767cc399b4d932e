"""Consumers and subscribers, with the default against `WAL_LEVEL 1`, at the disk's own speed.

Their turns are short, and the aims are close to 1. So both servers stay up, and a round has several turns of each.
"""

import socket
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from statistics import median

import mqtt
from aims import LEVEL_1, OURS, Figures, alternate, check_stored
from mqtt_client import Stream, Subscriber, disconnect, subscribe
from segments import wait_until
from servers import BENCH_DATABASE, Server, bench, tidemark

TURNS = 5
BACKLOG_ROWS = 15_000_000
WRITES_PER_SECOND = 1_000
WARM_UP_MESSAGES = 200
TOPIC = "bench/latency"


def turns(rounds: int, measure: Callable[[Server], float], default: Server, level_1: Server) -> dict[str, list[float]]:
    return alternate(rounds * TURNS, {OURS: partial(measure, default), LEVEL_1: partial(measure, level_1)})


def is_idle(server: Server) -> bool:
    before = server.cpu_seconds()
    time.sleep(0.25)
    return server.cpu_seconds() - before < 0.02


def consume_rate(binary: Path, server: Server) -> float:
    report = bench(binary, server, f"consume --existing --commit-async --rows {BACKLOG_ROWS}")
    if report["rows"] != BACKLOG_ROWS:
        raise RuntimeError(f"{report['rows']:,} of {BACKLOG_ROWS:,} rows were delivered")
    wait_until("all rows are committed", lambda: {row["lag"] for row in server.rows("SHOW SUBSCRIPTIONS")} == {0})
    return float(report["rows_per_s"]) / 1e6


def consume(binary: Path, rounds: int) -> Iterator[str]:
    """A new group reads a backlog of 100-row writes. The time includes joining, and the wait for the last commit."""
    with tidemark(binary) as default, tidemark(binary, wal_level=1) as level_1:
        for server in (default, level_1):
            bench(binary, server, f"consume --rows {BACKLOG_ROWS} --batch 100")
            check_stored(server.count(f"{BENCH_DATABASE}.meters"), BACKLOG_ROWS)
        wait_until("the compactions have ended", lambda: is_idle(default) and is_idle(level_1))
        figures = Figures(turns(rounds, partial(consume_rate, binary), default, level_1), "M rows/s")
    yield figures.row("Consuming with asynchronous commits", LEVEL_1, 0.9)


def sdk_median_us(binary: Path, server: Server) -> float:
    report = bench(binary, server, f"latency --rate {WRITES_PER_SECOND} --seconds 1")
    if report["rows_timed"] != WRITES_PER_SECOND:
        raise RuntimeError(f"{report['rows_timed']:,} of {WRITES_PER_SECOND:,} rows were delivered")
    check_stored(server.count(f"{BENCH_DATABASE}.meters"), report["rows"])
    return float(report["p50_us"])


def sdk_latency(binary: Path, rounds: int) -> Iterator[str]:
    with tidemark(binary) as default, tidemark(binary, wal_level=1) as level_1:
        times = turns(rounds, partial(sdk_median_us, binary), default, level_1)
    yield Figures(times, "µs", is_lower_better=True).row("Write to delivery, SDK consumer, p50", LEVEL_1, 1.1)


def relay_seconds(server: Server, stream: Stream) -> list[float]:
    """From each publish to its delivery, both at QoS 1. The publisher waits for that, but not for the PUBACK."""
    clients = sender, receiver = mqtt.connect(server, ["sender", "receiver"])
    subscribe([(receiver, TOPIC)])
    subscriber, times, sent = Subscriber(receiver, stream), [], 0.0
    for number in range(stream.count):
        packet, subscriber.goal = stream.packets[number * stream.size : (number + 1) * stream.size], number + 1
        time.sleep(max(0, sent + 1 / WRITES_PER_SECOND - time.perf_counter()))
        sent = time.perf_counter()
        sender.socket.sendall(packet)
        receiver.socket.recv(1, socket.MSG_PEEK)
        times.append(time.perf_counter() - sent)
        while not subscriber.read():
            pass
    sender.expect(stream.pubacks)
    disconnect(clients)
    return times


def mqtt_median_us(stream: Stream, server: Server) -> float:
    before = server.count("_mqtt.messages")
    times = relay_seconds(server, stream)
    check_stored(server.count("_mqtt.messages") - before, stream.count)
    return median(times[WARM_UP_MESSAGES:]) * 1e6


def mqtt_latency(binary: Path, rounds: int) -> Iterator[str]:
    with mqtt.broker(binary) as default, mqtt.broker(binary, wal_level=1) as level_1:
        for server in (default, level_1):
            # The first message creates the tables.
            relay_seconds(server, Stream(TOPIC, 1))
        stream = Stream(TOPIC, WARM_UP_MESSAGES + WRITES_PER_SECOND)
        times = turns(rounds, partial(mqtt_median_us, stream), default, level_1)
    yield Figures(times, "µs", is_lower_better=True).row("Write to delivery, MQTT subscriber, p50", LEVEL_1, 1.1)
