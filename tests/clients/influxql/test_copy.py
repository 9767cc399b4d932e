"""Both ways to copy a database of InfluxDB: `tidemark import URL`, and `influx -import`."""

import contextlib
import itertools
import re
import subprocess
import threading
import time
from datetime import datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import requests

from influxql.endpoint import ROOT, Answer, Endpoint
from influxql.influxd import influxd, program
from influxql.pair import Pair
from processes import BINARY
from reserved_port import address as address_of
from reserved_port import reserved_port

HOUR = 3_600 * 10**9
DAY = 24 * HOUR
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

    def run(*flags, address=source.address, database=source.database, into=None, login="user:secret", status=0):
        url = f"http://{login}@{address}/{database}"
        command = [BINARY, "import", url, "--into", into or database, "-h", grpc, *flags]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
        assert done.returncode == status, done.stderr
        assert "secret" not in done.stderr + "".join(path.read_text() for path in tmp_path.iterdir())
        return done.stderr

    return run


def chunked_series(endpoint, text):
    """Chunks avoid `max-row-limit`."""
    answer = endpoint.query(text, epoch="ns", chunked="true")
    return [own for line in answer.text.splitlines() for own in Answer(answer.status, line).series]


def series(endpoint, measurement):
    """The tags and values of each point, without the empty columns of other policies."""
    found = chunked_series(endpoint, f"SELECT *::field FROM {measurement} GROUP BY *")
    return sorted(
        (
            sorted(tag for tag in own.get("tags", {}).items() if tag[1]),
            [cell for cell in zip(own["columns"], row, strict=True) if cell[1] is not None],
        )
        for own in found
        for row in own["values"]
    )


def durations(endpoint):
    return {row[0]: row[1] for own in chunked_series(endpoint, "SHOW RETENTION POLICIES") for row in own["values"]}


def continuous_queries(endpoint):
    """The statements by name."""
    listed = chunked_series(endpoint, "SHOW CONTINUOUS QUERIES")
    return {row[0]: row[1] for own in listed if own["name"] == endpoint.database for row in own.get("values", [])}


def printed(report, keyword):
    """The InfluxQL statements that the report leaves to the user."""
    return re.findall(f"^  ({keyword} .*);$", report, re.MULTILINE)


def fill_month(source):
    """Gives the default policy 30 days, and a point that is older, as InfluxDB keeps it until its shard has expired."""
    name, now = source.database, time.time_ns()
    source.execute(f"CREATE RETENTION POLICY month ON {name} DURATION INF REPLICATION 1 SHARD DURATION 1d DEFAULT")
    source.write([f"m v=1 {now - 30 * DAY - HOUR}", f"m v=2 {now - HOUR}"])
    source.execute(f"ALTER RETENTION POLICY month ON {name} DURATION 30d")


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
    source.write(f"m,h=a f=1,i={2**63 - 1 - at}i,tiny=2.2250738585072011e-308 {ns}" for at, ns in enumerate(times))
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
    sql(re.search("ALTER STABLE .* DOUBLE", copy())[0])
    Pair(target, source).query("SELECT mean(v) FROM m")
    # The copy after the writers have moved meets the changed column.
    assert copy().endswith("mismatches=0\nrows=3 written=3 skipped=0\n")
    Pair(target, source).query("SELECT mean(v) FROM m")


def test_a_field_that_was_boolean_is_a_number_if_it_is_one_now(source, target, copy, sql):
    source.write([f"m now_number=true,now_boolean=1 {START}", f"m now_number=0.5,now_boolean=false {START + 14 * DAY}"])
    report = copy()
    assert "field=now_number is float and boolean in InfluxDB, and DOUBLE here; true is 1" in report
    assert "field=now_boolean is float and boolean in InfluxDB, and VARCHAR here" in report and "ALTER" not in report
    Pair(target, source).query(f"SELECT last(now_number), max(now_number) FROM m WHERE time > {START + 13 * DAY}")
    target.write([f"m now_number=2,now_boolean=true {START + 15 * DAY}"])
    rows = sql(f"SELECT now_number, now_boolean FROM {source.database}.m ORDER BY _ts")
    assert rows == [[1, "1.0"], [0.5, "false"], [2, "true"]]


def test_integers_that_share_a_column_with_their_means_can_be_cast(source, target, copy):
    source.write([f"m flags=16i {START}", f"m flags=1i {START + 1}"])
    source.write([f"m flags=8.5 {START}"], rp="year")
    cast = re.search(r"such as &, write (\S+)", copy())[1]
    assert Pair(target, source).query(f"SELECT count(flags) FROM m WHERE {cast} & 16 = 16").rows[0][1] == 1


def test_a_name_of_a_field_and_a_tag_is_explained(source, target, copy, sql):
    source.write([f'm v=1,room="b" {START}', f"m,room=a v=2 {START + 30 * DAY}"])
    note = re.search(r"the tag is (\S+) in InfluxQL and (\S+) in SQL, and the field is (\S+) in SQL", copy())
    assert Pair(target, source).query(f"SELECT v FROM m WHERE {note[1]} = 'a'").rows[0][1] == 2
    assert sql(f"SELECT {note[2]}, {note[3]} FROM {source.database}.m ORDER BY _ts") == [[None, "b"], ["a", None]]


def test_old_points_widen_the_columns_of_writers_that_moved_first(source, target, copy, sql):
    source.write([f"m v=1.5,whole=2 {START}"])
    target.create()
    target.write([f"m v=3i,whole=4i {START + DAY}"])
    assert copy().count("widened a column") == 1
    assert sql(f"SELECT v, whole FROM {source.database}.m ORDER BY _ts") == [[1.5, 2], [3, 4]]
    assert [row[1] for row in sql(f"DESCRIBE {source.database}.m")][1:3] == ["DOUBLE", "BIGINT"]


@pytest.mark.parametrize(
    ("column", "stored", "old", "expected"),
    [("BIGINT", 2**60, "1.5", "1.5"), ("FLOAT", 1, "0.1", 0.1), ("BOOL", "true", "2i", "2"), ("INT", 1, '"on"', "on")],
)
def test_a_column_that_cannot_widen_costs_only_its_points(source, copy, sql, column, stored, old, expected):
    name = source.database
    sql(f"CREATE DATABASE {name} PRECISION 'ns' KEEP 36500")
    sql(f"CREATE STABLE {name}.m (_ts TIMESTAMP, v {column}, other DOUBLE) TAGS (h NCHAR(8))")
    sql(f"INSERT INTO {name}.live USING {name}.m TAGS ('live') VALUES ({START + DAY}, {stored}, NULL)")
    source.write([f"m,h=a v={old} {START}", f"m,h=a other=1 {START + 1}"])
    assert copy("--on-error", "skip").endswith("rows=2 written=1 skipped=1\n")
    sql(re.search("run (ALTER STABLE .*), or", copy(status=1))[1])
    copy()
    assert sql(f"SELECT v FROM {name}.m WHERE _ts = {START}") == [[expected]]


def test_policies_come_along_also_without_points(source, target, copy):
    name = source.database
    statements = [
        f"CREATE RETENTION POLICY month ON {name} DURATION 30d REPLICATION 1 DEFAULT",
        f"CREATE RETENTION POLICY short ON {name} DURATION 90m REPLICATION 1",
        f'CREATE RETENTION POLICY "no points" ON {name} DURATION 8w REPLICATION 1 SHARD DURATION 2d',
        f"CREATE DATABASE {name} WITH DURATION 30d NAME month",
    ]
    for statement in statements:
        source.execute(statement)
    source.write([f"m v=1 {time.time_ns() - DAY}"])
    source.write(["m v=2"], rp="short")
    source.write([f"m v=3 {START}"], rp="year")
    for _ in range(2):
        assert printed(copy(), "ALTER") == []
        [listed] = chunked_series(source, "SHOW RETENTION POLICIES")
        # A day is the shortest duration.
        expected = [[cell if cell != "1h30m0s" else "24h0m0s" for cell in row] for row in listed["values"]]
        assert sorted(target.query("SHOW RETENTION POLICIES").rows) == sorted(expected)
        for statement in statements:
            target.execute(statement)
    assert Pair(target, source).query('SELECT v FROM "no points".m').series == []
    assert target.post("/write", f"m v=4 {time.time_ns() - 31 * DAY}").status == 400


@pytest.mark.parametrize("moved_first", ["", "CREATE DATABASE", "CREATE RETENTION POLICY"])
def test_points_that_are_older_than_their_policy_are_copied(source, target, copy, moved_first):
    name = source.database
    fill_month(source)
    start_up = {
        "CREATE DATABASE": f"CREATE DATABASE {name} WITH DURATION 30d NAME month",
        "CREATE RETENTION POLICY": f"CREATE DATABASE {name}; "
        f"CREATE RETENTION POLICY month ON {name} DURATION 30d REPLICATION 1 DEFAULT",
    }
    if moved_first:
        assert not target.query(start_up[moved_first]).error
        target.write(["live v=1"])
    # The second copy follows the printed statement.
    for _ in range(2):
        statements = printed(copy(), "ALTER")
        assert f"ALTER RETENTION POLICY month ON {name} DURATION 30d" in statements
        for statement in start_up.values():
            assert not target.query(statement).error
        assert series(target, "m") == series(source, "m") and durations(target)["month"] == "0s"
        for statement in statements:
            target.execute(statement)
        assert durations(target) == {"month": "720h0m0s", "autogen": "0s", "year": "0s"}


def test_a_policy_keeps_its_duration_if_old_points_are_skipped(source, target, copy):
    fill_month(source)
    target.execute(f"CREATE DATABASE {source.database} WITH NAME month")
    target.execute(f"ALTER RETENTION POLICY month ON {source.database} DURATION 30d")
    assert copy("--on-error", "skip").endswith("mismatches=0\nrows=2 written=1 skipped=1\n")
    assert durations(target)["month"] == "720h0m0s"


def test_durations_of_a_target_are_not_shortened_and_its_own_stay(source, target, copy):
    name = source.database
    source.execute(f"ALTER RETENTION POLICY autogen ON {name} DURATION 2d SHARD DURATION 1d")
    source.execute(f"ALTER RETENTION POLICY year ON {name} DURATION 52w")
    source.write([f"m v=1 {time.time_ns() - 10 * DAY}"], rp="year")
    target.create()
    target.execute(f"CREATE RETENTION POLICY year ON {name} DURATION 7d REPLICATION 1")
    target.write([f"live v=1 {START}"])
    assert "the duration of the retention policy" in copy(status=1)
    statements = printed(copy("--on-error", "skip"), "ALTER")
    assert durations(target) == {"autogen": "0s", "year": "168h0m0s"}
    for statement in statements:
        target.execute(statement)
    assert durations(target) == durations(source)
    assert copy().endswith("rows=1 written=1 skipped=0\n")


def test_a_default_policy_that_changed_between_copies_is_switched(source, target, copy):
    source.write([f"m v=1 {START}"])
    source.write([f"m v=2 {START}"], rp="year")
    copy()
    source.execute(f"ALTER RETENTION POLICY year ON {source.database} DEFAULT")
    target.execute(re.search("run (ALTER RETENTION .*) in InfluxQL", copy(status=1))[1])
    copy()
    for measurement in ["m", "year.m", "autogen.m"]:
        assert series(target, measurement) == series(source, measurement)


@pytest.mark.parametrize("suffix", ["", "_renamed"])
def test_continuous_queries_come_along_and_their_gap_is_filled(source, http, copy, suffix):
    name, target = source.database, Endpoint(http, source.database + suffix)
    hour = time.time_ns() // HOUR * HOUR
    source.write(f"m,h={host} v={at} {hour - at * HOUR // 4}" for at in range(1, 20) for host in "ab")
    # InfluxDB stores an earlier rollup, whose points are gone.
    source.write([f"m,h=a v=100 {hour - 2 * DAY}"], rp="year")
    select = "SELECT sum(v) AS v INTO year.:MEASUREMENT FROM /^m/ {} GROUP BY time(1h, 30m), *"
    create = "CREATE CONTINUOUS QUERY hourly ON {} RESAMPLE FOR 3h BEGIN " + select.format("") + " END"
    source.execute(create.format(name))
    for _ in range(2):
        report = copy(into=target.database)
        assert continuous_queries(target) == {
            "hourly": continuous_queries(source)["hourly"].replace(name, name + suffix)
        }
        target.execute(create.format(target.database))
    [fill] = printed(report, "SELECT")
    assert target.query(fill).rows[0][1] >= 4
    source.query(select.format(f"WHERE time >= {hour - 6 * HOUR - HOUR // 2}"))
    filled, expected = series(target, "year.m"), series(source, "year.m")
    assert len(filled) >= 5 and all(point in expected for point in filled)


def test_a_gap_is_not_filled_from_points_that_have_expired(source, target, copy):
    name = source.database
    source.execute(f"ALTER RETENTION POLICY autogen ON {name} DURATION 2d SHARD DURATION 1d")
    select = "SELECT sum(v) INTO year.m FROM m GROUP BY time(1h)"
    source.execute(f"CREATE CONTINUOUS QUERY hourly ON {name} RESAMPLE FOR 7d BEGIN {select} END")
    oldest = time.time_ns() - 2 * DAY
    [fill] = printed(copy(), "SELECT")
    start = datetime.fromisoformat(re.search("time >= '(.*?)'", fill)[1]).timestamp() * 10**9
    assert oldest <= start <= time.time_ns() - 2 * DAY + HOUR and not target.query(fill).error


def test_a_continuous_query_is_created_only_after_all_points(source, target, copy):
    source.write(f"m v=1 {START + day * DAY}" for day in range(60))
    select = "SELECT sum(v) INTO year.m FROM m GROUP BY time(1d)"
    source.execute(f"CREATE CONTINUOUS QUERY daily ON {source.database} BEGIN {select} END")
    with cutting_proxy(source.address, 3) as proxy:
        copy(address=proxy, status=1)
        assert continuous_queries(target) == {}
        assert "resuming" in copy(address=proxy)
    assert continuous_queries(target) == continuous_queries(source)


def test_a_continuous_query_follows_a_renamed_policy(source, target, copy):
    name = source.database
    source.execute(f'CREATE RETENTION POLICY "default" ON {name} DURATION INF REPLICATION 1')
    select = 'SELECT max(v) INTO year.m FROM (SELECT v FROM "default".m) GROUP BY time(1d)'
    source.execute(f"CREATE CONTINUOUS QUERY daily ON {name} BEGIN {select} END")
    assert "is stored as default_old" in copy()
    assert f"FROM {name}.default_old.m" in continuous_queries(target)["daily"]


def test_what_is_left_behind_is_named(tmp_path_factory, source, target, copy):
    name = source.database
    with influxd(tmp_path_factory.mktemp("guarded"), "auth-enabled = true") as address, reserved_port() as receiver:
        admin = Endpoint(address, name, ("boss", "secret"))
        admin.execute("CREATE USER boss WITH PASSWORD 'secret' WITH ALL PRIVILEGES")
        admin.create()
        admin.write([f"m v=1 {START}"])
        query = "CREATE CONTINUOUS QUERY {} ON {} BEGIN SELECT {} INTO {} FROM {} GROUP BY time(1d) END"
        for statement in [
            f"CREATE DATABASE {name}_other",
            "CREATE USER reader WITH PASSWORD 'secret'",
            f"GRANT READ ON {name} TO reader",
            f"CREATE SUBSCRIPTION feed ON {name}.autogen DESTINATIONS ALL 'http://a:secret@{address_of(receiver)}'",
            query.format("forecast", name, "holt_winters(mean(v), 2, 0)", "f", "m"),
            query.format("outward", name, "mean(v)", f"{name}_other..m", "m"),
            query.format("inward", f"{name}_other", "mean(v)", "n", f"{name}..m"),
            query.format("unrelated", f"{name}_other", "mean(v)", f"{name}_other..o", f"{name}_other..m"),
            query.format("daily", name, "mean(v)", "d", "m"),
        ]:
            admin.execute(statement)
        report = copy(address=address, login="boss:secret")
        left = "\n".join(re.findall("^left behind: .*", report, re.MULTILINE))
        for words in ["forecast", "holt_winters", "outward", "inward", "subscriptions feed", "users boss, reader"]:
            assert words in left
        assert "unrelated" not in report and list(continuous_queries(target)) == ["daily"]

        copy(address=address, login="boss:secret", database=f"{name}_other")
        assert "left behind: any users" in copy(address=address, login="reader:secret")
        assert sorted(continuous_queries(target)) == ["daily", "outward"]


def test_a_user_who_does_not_own_the_target_still_copies_the_points(source, target, copy, sql):
    name = source.database
    source.write([f"m v=1 {START}"], rp="year")
    target.create()
    sql(f"CREATE USER {name} PASS 'Another-word-2'")
    sql(f"GRANT ALL ON {name}.* TO {name}")
    assert "left behind: the retention policy year" in copy("-u", name, "-pAnother-word-2")
    assert series(target, "year.m") == series(source, "year.m")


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
    target.execute(f"ALTER RETENTION POLICY year ON {name} DEFAULT")
    assert series(target, "m") == series(target, '"year".m')


def test_a_policy_named_default_stays_apart_once_it_is_created(target):
    target.create("default")
    for value, policy in enumerate(["autogen", "default"]):
        target.write([f"m v={value} {START}"], rp=policy)
    assert [target.query(f'SELECT v FROM "{policy}".m').rows[0][1] for policy in ["autogen", "default"]] == [0, 1]
