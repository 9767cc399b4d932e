"""Generated queries give the judge's answers, and the comparison can fail."""

import json
import os
import signal
from pathlib import Path

import pytest
import requests

from influxql.compare import difference
from influxql.endpoint import ROOT, Answer
from influxql.influxd import influxd
from influxql.run import QUERIES_PER_SEED, Report, Trial, run
from own_server import OwnServer

SEED = int(os.environ.get("SEED", 0))
COUNT = QUERIES_PER_SEED if "SEED" in os.environ else int(os.environ.get("INFLUXQL_QUERIES", 300))


def assert_equal(report: Report) -> None:
    if report.faults:
        pytest.fail(report.describe(), pytrace=False)
    assert report.answers["rows"] > report.answers.total() * 0.7, report.describe()


# Each query has its own timeout.
@pytest.mark.timeout(0)
def test_generated_queries(http: str, judge: str) -> None:
    assert_equal(run(http, judge, COUNT, SEED))


@pytest.mark.timeout(0)
def test_answers_survive_a_flush_and_a_restart(judge: str, tmp_path: Path) -> None:
    count = min(COUNT // 5, QUERIES_PER_SEED)
    with OwnServer(tmp_path) as server:
        trial = Trial(SEED + 1, server.http, judge)
        flushed = requests.post(f"http://{server.http}/rest/sql", f"FLUSH DATABASE {trial.database}", auth=ROOT)
        assert flushed.json()["code"] == 0, flushed.text
        assert_equal(trial.ask(trial.queries(count), Report()))

        # Some points are now both in a file and in the WAL.
        trial.tested.write(trial.dataset.lines[""][::3])
        server.stop(signal.SIGKILL)
        server.start()
        assert_equal(trial.ask(trial.queries(count), Report()))
        trial.drop()


@pytest.mark.timeout(0)
def test_the_judge_agrees_with_one_that_is_loaded_backwards(judge: str, tmp_path: Path) -> None:
    """Otherwise the generator asks something that has no single answer."""
    with influxd(tmp_path) as second:
        assert_equal(run(second, judge, COUNT // 5, SEED, backwards=True))


def answer(*rows: list[object], **header: object) -> Answer:
    series = {"name": "m", "columns": ["time", "v"], "values": rows} | header
    return Answer(200, json.dumps({"results": [{"statement_id": 0, "series": [series]}]}))


@pytest.mark.parametrize(
    "wrong",
    [
        answer([10**18, 3], [10**18 + 1, 1.00000001]),
        answer([10**18, 3], [10**18 + 2, 1]),
        answer([10**18 + 1, 1], [10**18, 3]),
        answer([10**18, 3.0], [10**18 + 1, 1]),
        answer([10**18, "3"], [10**18 + 1, 1]),
        answer([10**18, 3], [10**18 + 1, True]),
        answer([10**18, 3], [10**18 + 1, None]),
        answer([10**18, 3]),
        answer([10**18, 3], [10**18 + 1, 1], tags={}),
        answer([10**18, 3], [10**18 + 1, 1], columns=["time", "w"]),
        answer([10**18, 3], [10**18 + 1, 1], partial=True),
        Answer(200, '{"results":[{"statement_id":0}]}'),
        Answer(200, '{"results":[{"statement_id":0,"error":"no"}]}'),
        Answer(200, '{"results":[{"statement_id":0,'),
    ],
)
def test_the_comparison_is_strict(wrong: Answer) -> None:
    assert difference(wrong, answer([10**18, 3], [10**18 + 1, 1]), is_unordered=True)


def test_the_comparison_excuses_rounding_and_ties() -> None:
    assert not difference(answer([0, 0.1 + 0.2]), answer([0, 0.3]))
    first, second = answer([0, 1], [0, 2]), answer([0, 2], [0, 1])
    assert difference(first, second)
    assert not difference(first, second, is_unordered=True)
