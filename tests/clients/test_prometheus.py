"""One Prometheus server scrapes and writes to Tidemark. Another, without local data, reads it back."""

import json
import os
import random
import re
import subprocess
import threading
import time
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import pytest
import requests

from test_prometheus_messages import Remote, series

# Prometheus forwards only samples that are newer than its start.
SAMPLE_TIME = int(time.time()) + 300
GAUGES = 200
EXPOSITION = f"""# HELP wait_seconds Time in the queue.
# TYPE wait_seconds histogram
wait_seconds_bucket{{le="0.5"}} 3 # {{trace_id="a1"}} 0.25
wait_seconds_bucket{{le="+Inf"}} 4
wait_seconds_sum 2.5
wait_seconds_count 4
# TYPE size_bytes summary
size_bytes{{quantile="0.5"}} NaN
size_bytes{{quantile="0.99"}} +Inf
timed{{path="C:\\\\a,b=\\"ä\\""}} 7 {SAMPLE_TIME}
""" + "".join(f"gauge_{n} {n}\n" for n in range(GAUGES))


class Exporter(BaseHTTPRequestHandler):
    temporary = "temporary 1\n"

    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "application/openmetrics-text; version=1.0.0")
        self.end_headers()
        self.wfile.write(f"{EXPOSITION}{self.temporary}# EOF\n".encode())

    def log_message(self, *_):
        pass


def wait_for(probe):
    deadline = time.monotonic() + 120
    while not (result := probe()):
        assert time.monotonic() < deadline, "gave up waiting"
        time.sleep(0.2)
    return result


@contextmanager
def prometheus(directory, config):
    """Runs a server and yields a function for instant queries."""
    (directory / "config.yml").write_text(json.dumps(config))
    log = directory / "log"
    flags = ["--config.file=config.yml", "--storage.tsdb.path=data", "--web.listen-address=127.0.0.1:0"]
    with log.open("w") as output:
        process = subprocess.Popen([os.environ["TIDEMARK_TEST_PROMETHEUS"], *flags], cwd=directory, stderr=output)

    def query(expression, at=None):
        answer = requests.get(f"http://{address}/api/v1/query", {"query": expression, "time": at}).json()
        assert answer["status"] == "success" and "warnings" not in answer, answer
        return sorted(answer["data"]["result"], key=lambda series: sorted(series["metric"].items()))

    try:
        wait_for(lambda: "Server is ready" in log.read_text() or process.poll() is not None)
        assert process.poll() is None, log.read_text()
        address = wait_for(lambda: re.search(r"address=(127\.0\.0\.1:[1-9]\d*)", log.read_text()))[1]
        yield query
        assert "non-recoverable error" not in log.read_text()
    finally:
        process.kill()
        process.wait()


@pytest.fixture(scope="module")
def servers(http, sql, tmp_path_factory):
    def remote(verb, **options):
        url = f"http://{http}/prometheus/v1/remote_{verb}/prom"
        return {f"remote_{verb}": [{"url": url, "basic_auth": {"username": "root", "password": "taosdata"}, **options}]}

    sql("CREATE DATABASE prom VGROUPS 2")
    exporter = HTTPServer(("127.0.0.1", 0), Exporter)
    threading.Thread(target=exporter.serve_forever, daemon=True).start()
    targets = {"app": f"127.0.0.1:{exporter.server_port}", "tidemark": http}
    config = {
        "global": {"scrape_interval": "1s"},
        "scrape_configs": [{"job_name": job, "static_configs": [{"targets": [at]}]} for job, at in targets.items()],
        **remote("write", send_exemplars=True, queue_config={"batch_send_deadline": "200ms", "max_shards": 1}),
    }
    with (
        prometheus(tmp_path_factory.mktemp("writer"), config) as local,
        prometheus(tmp_path_factory.mktemp("reader"), remote("read", read_recent=True)) as read_back,
    ):
        # The samples of a scrape have all arrived once those of a later batch have.
        wait_for(lambda: read_back('count_over_time(gauge_0{job="app"}[5m]) > 4'))
        first = read_back("gauge_0[5m]")[0]["values"][0][0]
        yield SimpleNamespace(local=local, read_back=read_back, settled=first + 0.5)
    exporter.shutdown()


@pytest.mark.parametrize(
    "expression",
    [
        '{__name__=~"gauge_1.?"}',
        '{job="app",quantile!=""}[1m]',
        'wait_seconds_bucket{le!~"0",absent=""}',
        "histogram_quantile(0.5, wait_seconds_bucket)",
    ],
)
def test_remote_read_gives_the_same_answer_as_local_storage(servers, expression):
    assert servers.read_back(expression, servers.settled) == servers.local(expression, servers.settled) != []


def test_one_table_for_each_label_set_with_the_time_of_the_sample(servers, sql):
    assert sum(name.startswith("gauge_") for (name,) in sql("SHOW prom.STABLES")) == GAUGES
    assert sorted(sql("SELECT DISTINCT le, _value FROM prom.wait_seconds_bucket")) == [["+Inf", 4], ["0.5", 3]]
    assert sorted(sql("SELECT TAGS `quantile` FROM prom.size_bytes")) == [["0.5"], ["0.99"]]
    assert sql("SELECT CAST(_ts AS BIGINT), `path` FROM prom.timed") == [[SAMPLE_TIME * 1000, 'C:\\a,b="ä"']]


def test_a_series_that_ends_is_stale_when_read_back(servers, sql):
    assert servers.read_back("temporary")
    Exporter.temporary = ""
    wait_for(lambda: sql("SELECT _ts FROM prom.`temporary` WHERE _value IS NULL"))
    assert servers.read_back("temporary") == []


def test_tidemark_is_scraped(servers):
    (rows,) = wait_for(lambda: servers.read_back("tidemark_written_rows_total > 0"))
    assert rows["metric"]["job"] == "tidemark"


def test_random_patterns_match_as_in_prometheus(servers: SimpleNamespace, http: str) -> None:
    """`label_replace` shows what Go makes of a pattern."""
    tokens = r"""a b k A 1 ä - - , : & && ~~ . . ^ $ | | * + ? { } {2} {1,} {0,1} {,2} {01} [ [ [^ ] ] ]
        ( (?: (?i: (?P<n> ) ) (?i) (?m) (?-s) (?U) [:alpha:] [:^lower:] [: :] \d \D \w \W \s \S \b \B
        \A \z \101 \0 \1 \x61 \x{e4} \n \- \] \\ \< \e
        \pL \P{Ll} \p{^Greek} \Q.\E \Q[a\E \E .* .* []a] [a-k]""".split()
    characters = [*"abkAK1äÄ\u212a-,:&~.^[]{}\\ \n\v_<"]
    generator = random.Random(int(os.environ.get("SEED", 1)))
    values = {*characters, "a{01}", "a{,2}", *("".join(generator.choices(characters, k=2 + n % 2)) for n in range(60))}
    remote = Remote(http, "prom")
    remote.write(*(series("m", [(SAMPLE_TIME * 1000, 1)], v=value) for value in values))
    for _ in range(int(os.environ.get("FUZZ_CASES", 30))):
        pattern = "(?s:" + "".join(generator.choices(tokens, k=generator.randint(1, 5))) + ")"
        try:
            replaced = servers.read_back(f'label_replace(m, "matches", "yes", "v", {json.dumps(pattern)})', SAMPLE_TIME)
        except AssertionError as refusal:
            assert "invalid regular expression" in str(refusal), refusal
            remote.read(("__name__", "=", "m"), ("v", "=~", f"^(?:{pattern})$"), status=400)
        else:
            assert len(replaced) == len(values)
            expected = {f"m {found['metric']['v']}" for found in replaced if "matches" in found["metric"]}
            assert set(remote.read(("__name__", "=", "m"), ("v", "=~", f"^(?:{pattern})$"))) == expected, pattern
