"""Remote write and remote read with messages that a test cannot make Prometheus send on demand."""

import math
import struct

import pyarrow
import pytest
import requests

STALE = struct.pack("<Q", 0x7FF0000000000002)
VERSION_2 = {
    "Content-Type": "application/x-protobuf;proto=io.prometheus.write.v2.Request",
    "Content-Encoding": "snappy",
    "X-Prometheus-Remote-Write-Version": "2.0.0",
}


def varint(number):
    number %= 1 << 64
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def split_varint(data):
    length = next(index for index, byte in enumerate(data) if byte < 128) + 1
    return sum((byte & 127) << 7 * index for index, byte in enumerate(data[:length])), data[length:]


def field(number, value):
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    value = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(value)) + value


def values(data, number):
    found = []
    while data:
        key, data = split_varint(data)
        value, data = (8, data) if key & 7 == 1 else split_varint(data)
        if key & 7:
            value, data = data[:value], data[value:]
        if key >> 3 == number:
            found.append(value)
    return found


def bits(value):
    return value if isinstance(value, bytes) else struct.pack("<d", value)


def series(name, samples, extra=b"", **labels):
    parts = [field(1, field(1, label) + field(2, value)) for label, value in {"__name__": name, **labels}.items()]
    parts += [field(2, b"\x09" + bits(value) + field(2, time)) for time, value in samples]
    return field(1, b"".join(parts) + extra)


class Remote:
    def __init__(self, http, db):
        self.http, self.db = http, db

    def post(self, verb, body, status, auth=("root", "taosdata"), **options):
        url = f"http://{self.http}/prometheus/v1/remote_{verb}/{self.db}"
        response = requests.post(url, body, auth=auth, **options)
        assert response.status_code == status, response.text
        return response

    def write(self, *parts, status=204, **options):
        return self.post("write", pyarrow.compress(b"".join(parts), "snappy", asbytes=True), status, **options).text

    def write_2(self, *all_series: tuple[dict[str, str], bytes], status: int = 204) -> tuple[list[int], str]:
        """Takes labels and the other fields of each series. Returns the counts that were written, and the message."""
        symbols, body = {"": 0}, b""
        for labels, fields in all_series:
            references = (symbols.setdefault(text, len(symbols)) for label in labels.items() for text in label)
            body += field(5, field(1, b"".join(map(varint, references))) + fields)
        body = b"".join(field(4, symbol) for symbol in symbols) + body
        response = self.post("write", pyarrow.compress(body, "snappy", asbytes=True), status, headers=VERSION_2)
        kinds = ("Samples", "Histograms", "Exemplars")
        return [int(response.headers[f"X-Prometheus-Remote-Write-{kind}-Written"]) for kind in kinds], response.text

    def read(self, *matchers, start=-(2**63), end=2**63 - 1, status=200, **options):
        """Maps the label values of each series to its samples."""
        query = field(1, start) + field(2, end)
        for label, operator, value in matchers:
            query += field(3, field(1, ["=", "!=", "=~", "!~"].index(operator)) + field(2, label) + field(3, value))
        body = self.post("read", pyarrow.compress(field(1, query), "snappy", asbytes=True), status, **options).content
        if status != 200:
            return body.decode()
        (result,) = values(pyarrow.decompress(body, split_varint(body)[0], "snappy", asbytes=True), 1)
        return {
            " ".join(values(label, 2)[0].decode() for label in values(found, 1)): [
                (sum(values(sample, 2)), b"".join(values(sample, 1)) or bits(0)) for sample in values(found, 2)
            ]
            for found in values(result, 1)
        }


@pytest.fixture
def remote(http, new_database):
    return Remote(http, new_database("VGROUPS 2 PRECISION 'us'"))


def test_special_values_survive_and_stale_markers_are_null(remote, sql):
    samples = list(enumerate(map(bits, [1.5, math.nan, math.inf, -math.inf, STALE, 0.0, -0.0])))
    remote.write(series("m", reversed(samples)), series("ended", [(1, 2), (2, STALE)]))
    for _ in range(2):
        assert remote.read(("__name__", "=", "m")) == {"m": samples}
        assert remote.read(("__name__", "=", "m"), start=1, end=3) == {"m": samples[1:4]}
        assert sql(f"SELECT AVG(_value), COUNT(*) FROM {remote.db}.ended") == [[2, 2]]
        sql(f"FLUSH DATABASE {remote.db}")


def test_matchers(remote, sql):
    sql(f"CREATE STABLE {remote.db}.no_metric (ts TIMESTAMP, v INT) TAGS (job INT)")
    remote.write(*(series("up", [(1, 1)], job=job) for job in ["", "api", "api2", "o'k`"]))
    remote.write(series("Up:sum", [(1, 1)], tbname="x"))
    for matchers, expected in [
        ([("job", "=", "api")], ["up api"]),
        ([("job", "=", "o'k`")], ["up o'k`"]),
        ([("job", "=", "longer than the tag is wide")], []),
        ([("job", "=", "")], ["Up:sum x", "up"]),
        ([("job", "!=", ""), ("job", "!=", "api")], ["up api2", "up o'k`"]),
        ([("job", "=~", "pi|api|" + "x" * 500)], ["up api"]),
        ([("job", "=~", "|".join(f"pod-{n * n:040}" for n in range(3_000)) + r"|{id}|[[\141]pi")], ["up api"]),
        ([("job", "!~", r"api\d?"), ("__name__", "=", "up")], ["up", "up o'k`"]),
        ([("__name__", "=~", ".*:sum"), ("absent", "=~", "a|")], ["Up:sum x"]),
        ([("__name__", "!=", "up"), ("tbname", "=", "x")], ["Up:sum x"]),
        ([("__name__", "=", "unknown")], []),
        ([("absent", "=~", ".+")], []),
    ]:
        assert list(remote.read(*matchers)) == expected, matchers
    assert "label=job" in remote.read(("job", "=~", "("), status=400)


def test_names_read_back_as_written(remote: Remote) -> None:
    long = "n" * 200
    labels = {"_rp": "r", "_ts": "t", "_value": "v", "a.b": "unknown", "a_b": "nan", long: "l", "x::tag": "x" * 5_000}
    remote.write(series("a.b", [(1, 1)], **labels), series("a_b", [(1, 2)]), series(f"{long}.x", [(1, 3)]))
    dotted = {" ".join(["a.b", *labels.values()]): [(1, bits(1))]}
    assert remote.read(("__name__", "=", "a.b")) == remote.read(("__name__", "=~", r"a\..")) == dotted
    for name, value in labels.items():
        assert remote.read((name, "=", value)) == dotted, name
    assert remote.read(("__name__", "=", "a_b")) == {"a_b": [(1, bits(2))]}
    assert remote.read(("__name__", "=", f"{long}.x")) == {f"{long}.x": [(1, bits(3))]}
    assert remote.read(("__name__", "=", f"{long}_x")) == remote.read(("_ts::tag", "=", "t")) == {}


def test_version_2_counts_what_is_written(remote: Remote) -> None:
    def sample(time: int) -> bytes:
        return field(2, b"\x09" + bits(time) + field(2, time) + field(3, 1))

    up, metadata = {"__name__": "up", "job": "a"}, field(5, field(1, 2))
    remote.write(series("up", [(1, 1)], job="a"))
    assert remote.write_2((up, sample(2) + sample(3) + metadata)) == ([2, 0, 0], "")
    assert remote.write_2() == ([0, 0, 0], "")
    for time, (other, reason) in enumerate(
        [
            (({"job": "a"}, sample(1)), "__name__"),
            ((up, field(3, field(15, 1))), "native histograms"),
            ((up, field(4, field(3, 1))), "send_exemplars"),
        ],
        4,
    ):
        counts, message = remote.write_2(other, (up, sample(time)), status=400)
        assert counts == [1, 0, 0] and reason in message
    assert remote.read() == {"up a": [(time, bits(time)) for time in range(1, 7)]}


def test_many_series_and_a_series_longer_than_a_chunk(remote, sql):
    remote.write(*(series("m", [(1, n)], n=str(n)) for n in range(1_500)))
    assert remote.read(("n", "!=", "0")) == {f"m {n}": [(1, bits(n))] for n in range(1, 1_500)}
    remote.write(series("long", [(n, n) for n in range(20_000)]))
    assert sql(f"SELECT SUM(_value) FROM {remote.db}.`long`") == [[sum(range(20_000))]]


def test_invalid_samples_are_reported_and_the_rest_is_written(remote):
    exemplar, metadata, histogram = field(3, field(3, 9)), field(3, field(2, "m")), field(4, field(15, 1))
    mixed = series("m", [(-(10**13), 1), (1, 1), (2**62, 1)], exemplar, job="a")
    message = remote.write(mixed, metadata, series("", [(1, 1)]), series("h", [], histogram), status=400)
    for part in ["KEEP", 'job="a"', "exactly one __name__", "native histograms", "written=1 dropped=4"]:
        assert part in message
    assert remote.read() == {"m a": [(1, bits(1))]}


def test_malformed_and_oversized_bodies_are_refused(remote):
    for verb in ("write", "read"):
        assert "decompressed_bytes" in remote.post(verb, varint(2**32 - 1) + b"x", 413).text
        assert "snappy" in remote.post(verb, varint(100_000) + b"x", 400).text
    assert "truncated" in remote.write(series("m", [(1, 1)])[:-1], status=400)
    assert "version 1.0" in remote.write(series("m", [(1, 1)]), status=400, headers=VERSION_2)
    for content_type in ("application/json", "application/x-protobuf;proto=other"):
        assert content_type in remote.write(series("m", [(1, 1)]), status=415, headers={"Content-Type": content_type})
    for encoding in ("gzip", "zstd"):
        assert encoding in remote.write(series("m", [(1, 1)]), status=415, headers={"Content-Encoding": encoding})
    remote.post("write", b"up 1", 415, headers={"Content-Type": "text/plain"})
    assert "matchers" in remote.read(*[("a", "=", "b")] * 128, status=413)


def test_reading_needs_the_read_privilege(remote, sql):
    writer = ("prometheus", "Secret_123")
    sql("CREATE USER prometheus PASS 'Secret_123'")
    sql(f"GRANT WRITE ON {remote.db}.* TO prometheus")
    remote.write(series("m", [(1, 1)]), auth=writer)
    assert "READ" in remote.read(("__name__", "=", "unknown"), status=403, auth=writer)
