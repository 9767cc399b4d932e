"""Sends the samples of the `metrics` workload by Prometheus's remote write 1.0, as one shard of Prometheus would."""

import base64
import time
from http.client import HTTPConnection
from urllib.parse import urlsplit

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

METRICS = 5_000
BEGIN_MS = 1_767_225_600_000  # 2026-01-01 00:00 UTC
PERIOD_MS = 15_000
# About 2,000 samples, which is Prometheus's default of `max_samples_per_send`.
METRICS_PER_REQUEST = 500
HEADERS = {
    "Authorization": "Basic " + base64.b64encode(b"root:taosdata").decode(),
    "Content-Encoding": "snappy",
    "Content-Type": "application/x-protobuf",
    "X-Prometheus-Remote-Write-Version": "0.1.0",
}
CONSTANT, COUNTER, GAUGE = range(3)
KIND_SHARES = [0.35, 0.4, 0.25]


def varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def field(number: int, body: bytes) -> bytes:
    """A length-delimited field of a protobuf message."""
    return varint(number << 3 | 2) + varint(len(body)) + body


def series_of(metric: int) -> int:
    """From 1 to 7, and 4 on average."""
    return 1 + metric % 7


class Request:
    """A `WriteRequest` with one sample of each series of some metrics. Only the samples' bytes change."""

    def __init__(self, metrics: range) -> None:
        # The value's 8 bytes and the time's 6 end each series, with the time's tag between them.
        sample = field(2, b"\x09" + bytes(8) + b"\x10" + varint(BEGIN_MS))
        series = []
        for metric in metrics:
            for host in range(series_of(metric)):
                labels = {"__name__": f"metric_{metric}", "instance": f"host-{host}:9100", "job": f"job-{metric % 20}"}
                pairs = (field(1, name.encode()) + field(2, value.encode()) for name, value in labels.items())
                series.append(field(1, b"".join(field(1, pair) for pair in pairs) + sample))
        self.bytes = np.frombuffer(b"".join(series), np.uint8).copy()
        ends = np.cumsum([len(one) for one in series])[:, None]
        self.value_places, self.time_places = ends + np.arange(-15, -7), ends + np.arange(-6, 0)
        self.series = len(series)

    def body(self, ms: int, values: NDArray[np.float64]) -> bytes:
        self.bytes[self.value_places] = values.astype("<f8").view(np.uint8).reshape(-1, 8)
        self.bytes[self.time_places] = np.frombuffer(varint(ms), np.uint8)
        return bytes(pa.compress(self.bytes, "snappy", asbytes=True))


def send(url: str, steps: int) -> tuple[int, list[float]]:
    """Sends `steps` scrapes of all series. Returns the samples, and for each scrape the milliseconds spent waiting."""
    requests = [Request(range(first, first + METRICS_PER_REQUEST)) for first in range(0, METRICS, METRICS_PER_REQUEST)]
    bounds = np.cumsum([request.series for request in requests])
    random, series = np.random.default_rng(41), int(bounds[-1])
    kind = np.repeat(random.choice(3, METRICS, p=KIND_SHARES), [series_of(metric) for metric in range(METRICS)])
    level = (10 ** random.uniform(0, 6, series)).round()
    rate, total = 10 ** random.uniform(-2, 3, series), level.copy()
    target, ms = urlsplit(url), [0.0] * steps
    connection = HTTPConnection(target.netloc)
    for step in range(steps):
        total += random.poisson(rate)
        gauge = random.normal(level, level / 50).round(2)
        values = np.where(kind == CONSTANT, level, np.where(kind == COUNTER, total, gauge))
        for request, part in zip(requests, np.split(values, bounds[:-1]), strict=True):
            body = request.body(BEGIN_MS + step * PERIOD_MS, part)
            started = time.perf_counter()
            connection.request("POST", target.path, body, HEADERS)
            response = connection.getresponse()
            text = response.read()
            ms[step] += (time.perf_counter() - started) * 1e3
            if response.status not in (200, 204):
                raise RuntimeError(f"remote write failed: status={response.status} {text!r}")
    connection.close()
    return series * steps, ms
