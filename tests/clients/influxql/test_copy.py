"""Both ways to copy a database of InfluxDB: `tidemark import URL`, and `influx -import`."""

import contextlib
import itertools
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import requests

from influxql.endpoint import ROOT, Answer, Endpoint
from influxql.influxd import influxd, program
from influxql.pair import Pair
from processes import BINARY

DAY = 86_400 * 10**9
START = 1_767_225_600 * 10**9
_databases = itertools.count()


@pytest.fixture(scope="module")
def limited(tmp_path_factory):
    with influxd(tmp_path_factory.mktemp("limited"), "max-row-limit = 2") as address:
        yield address


@pytest.fixture
def source(limited):
    endpoint = Endpoint(limited, f"copy_{next(_databases)}")
    endpoint.create("year")
    return endpoint


@pytest.fixture
def target(http, source):
    return Endpoint(http, source.database)


@pytest.fixture
def copy(grpc, source, tmp_path):
    """Runs the command, and returns its report."""

    def run(*flags, address=source.address, database=source.database, status=0):
        url = f"http://user:secret@{address}/{database}"
        command = [BINARY, "import", url, "--into", database, "-h", grpc, *flags]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
        assert done.returncode == status, done.stderr
        assert "secret" not in done.stderr + "".join(path.read_text() for path in tmp_path.iterdir())
        return done.stderr

    return run


def series(endpoint, measurement):
    """The tags and values of each point, without the empty columns of other policies. Chunks avoid `max-row-limit`."""
    answer = endpoint.query(f"SELECT *::field FROM {measurement} GROUP BY *", epoch="ns", chunked="true")
    found = [own for line in answer.text.splitlines() for own in Answer(answer.status, line).series]
    return sorted(
        (
            sorted(tag for tag in own.get("tags", {}).items() if tag[1]),
            [cell for cell in zip(own["columns"], row, strict=True) if cell[1] is not None],
        )
        for own in found
        for row in own["values"]
    )


@contextlib.contextmanager
def cutting_proxy(address, cut):
    """Yields a HOST:PORT that ends the answer to one query for points, number `cut`, in the middle."""
    numbers = itertools.count(1)

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            form = self.rfile.read(int(self.headers["Content-Length"]))
            headers = {"Content-Type": self.headers["Content-Type"]}
            body = requests.post(f"http://{address}{self.path}", form, headers=headers).content
            self.send_response(200)
            self.end_headers()
            self.wfile.write(body[: len(body) // 2] if b"GROUP+BY" in form and next(numbers) == cut else body)

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def test_points_arrive_unchanged(source, target, copy, sql):
    times = [-DAY, 0, 1, START + 1, 2**63 - 2]
    source.write(f"m,h=a f=1,i={2**63 - 1 - at}i,tiny=2.2250738585072011e-308 {time}" for at, time in enumerate(times))
    source.write([f"m,h=b\\ \\,\\=,g=x b=true {START}", f'm s="q\\" \\\\ ,\n",e="" {START}'])
    source.write([f"m,h=a f=2 {START + 1}"], rp="year")
    source.write([f'o\\ \\,x,a\\"=t\tu v\\ w=1 {START}', f"both,k=t k=5i {START}"])
    # Each is in another shard.
    for at, (number, other) in enumerate([("1i", "1i"), ("1.5", '"x"')]):
        source.write([f"mixed n={number},o={other} {START + at * 14 * DAY}"])

    assert copy().endswith("mismatches=0\nrows=12 written=12 skipped=0\n")
    for measurement in ["m", '"year".m', '"o ,x"', "both"]:
        assert series(target, measurement) == series(source, measurement) != []
    assert sql(f"SELECT n, o FROM {source.database}.mixed ORDER BY _ts") == [[1, "1"], [1.5, "x"]]

    # Live writes find the copied series.
    target.write([f"m,h=a f=3 {START + 1}"], rp="year")
    assert sql(f"SELECT f FROM {source.database}.m WHERE _rp = 'year'") == [[3]]


def test_a_renamed_default_policy_keeps_its_name(source, target, copy):
    source.write([f"m,h=a v=1 {START}"])
    source.execute(f'ALTER RETENTION POLICY "year" ON {source.database} DEFAULT')
    source.write([f"m,h=a v=2 {START}"])
    copy()
    pair = Pair(target, source)
    pair.write([f"m,h=a v=4 {START + 1}"], rp="year")
    pair.write([f"m,h=a v=8 {START + 2}"])
    pair.write([f"m,h=a v=16 {START + 1}"], rp="autogen")
    # It replaces the copied point.
    pair.write([f"m,h=a v=32 {START}"], rp="year")
    for measurement, total in [("m", 44), ('"year".m', 44), ("autogen.m", 17)]:
        assert pair.query(f"SELECT sum(v) FROM {measurement}", epoch="ns").rows == [[0, total]]
    policies = target.query("SHOW RETENTION POLICIES").rows
    assert [(row[0], row[-1]) for row in policies] == [("year", True), ("autogen", False)]


def test_the_default_policy_of_a_target_is_renamed_only_while_it_is_empty(source, target, copy, sql):
    name = source.database
    source.execute(f'ALTER RETENTION POLICY "year" ON {name} DEFAULT')
    source.write([f"m,h=a v=1 {START}"])
    target.create()
    assert "named the default retention policy" in copy()
    sql(f"ALTER DATABASE {name} DEFAULT_POLICY 'autogen'")
    target.write([f"m,h=a v=2 {START}"], rp="year")
    assert "DEFAULT_POLICY 'year'" in copy(status=1)
    sql(f"ALTER DATABASE {name} DEFAULT_POLICY 'year'")
    assert "count twice" in copy()
    assert "counts twice" in target.query("SHOW RETENTION POLICIES").text
    merged = target.query("SELECT sum(v) FROM m", epoch="ns")
    assert merged.rows == [[0, 3]]
    assert "counts twice" in merged.text
    sql(f"ALTER DATABASE {name} DEFAULT_POLICY 'other'")
    assert "counts twice" not in target.query("SELECT sum(v) FROM m; SELECT sum(v) FROM year.m").text


def test_the_name_of_the_database_keeps_its_case(limited, http, copy):
    source, target = Endpoint(limited, "Home-A"), Endpoint(http, "Home-A")
    source.create()
    source.write([f"m v=1 {START}"])
    copy(database=source.database)
    assert series(target, "m") == series(source, "m")


def test_a_table_is_created_with_all_fields(source, copy, sql):
    source.write([f"m,h=a z=1 {START}", f"m,h=b y=1 {START}"])
    copy()
    # A column that was added for the second series would be the last one.
    assert [row[0] for row in sql(f"DESCRIBE {source.database}.m")] == ["_ts", "y", "z", "h"]


def test_numbers_among_missing_markers_can_be_computed_with(source, target, copy, sql):
    source.write(f"m v={value} {START + at * 14 * DAY}" for at, value in enumerate(["1.5", '"unknown"', "2"]))
    assert "MODIFY COLUMN" in copy()
    sql(f"ALTER STABLE {source.database}.m MODIFY COLUMN v DOUBLE")
    assert target.query("SELECT mean(v) FROM m").rows == source.query("SELECT mean(v) FROM m").rows


def test_a_cut_copy_resumes_and_finds_a_late_point(source, target, copy, tmp_path):
    source.write(f"m,h={host} v={day}i {START + day * DAY}" for day in range(60) for host in "ab")
    with cutting_proxy(source.address, 4) as proxy:
        assert "cut off" in copy(address=proxy, status=1)
        source.write([f"m,h=late v=1i {START}"])
        report = copy(address=proxy, status=1)
    assert "resuming" in report and "field=v influxdb=121 written=120 skipped=0 tidemark=120" in report
    assert not list(tmp_path.iterdir())
    assert copy().endswith("rows=121 written=121 skipped=0\n")
    assert series(target, "m") == series(source, "m")


def test_points_that_the_target_would_change_are_invalid(source, target, copy, sql):
    sql(f"CREATE DATABASE {source.database} PRECISION 'ms' KEEP 18000")
    target.write([f"m other=1 {START}"])
    source.write(["m v=1 0", f"m v=2 {START}", f"m v=3 {START + 1}"])
    assert "raise KEEP" in copy(status=1)
    assert copy("--on-error", "skip").endswith("rows=3 written=1 skipped=2\n")
    assert sql(f"SELECT other, v FROM {source.database}.m") == [[1, 2]]
    assert "overwrite each other" in copy("--on-error", "skip", "--precision", "ms", status=1)
    assert "--tz does not apply" in copy("--tz", "UTC", status=2)


def test_the_shell_of_influxdb_imports_an_export(target, tmp_path):
    name, (host, port) = target.database, target.address.split(":")
    lines = ["# DDL", *(f"CREATE DATABASE {name} WITH NAME {policy}" for policy in ["autogen", "year"])]
    lines += ["# DML", f"# CONTEXT-DATABASE:{name}"]
    lines += ["# CONTEXT-RETENTION-POLICY:autogen", f"m,h=a v=1i {START + 1}"]
    lines += ["# CONTEXT-RETENTION-POLICY:year", f"m,h=a v=2i {START + 1}"]
    (tmp_path / "export").write_text("\n".join(lines) + "\n")
    login = ["-host", host, "-port", port, "-username", ROOT[0], "-password", ROOT[1]]
    subprocess.run([program("influx"), *login, "-import", "-path", tmp_path / "export"], check=True)
    assert series(target, "m") == [([("h", "a")], [("time", START + 1), ("v", 1)])]
    assert series(target, '"year".m') == [([("h", "a")], [("time", START + 1), ("v", 2)])]
