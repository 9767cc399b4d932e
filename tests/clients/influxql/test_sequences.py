"""Generated sequences of policy statements, writes, `SELECT .. INTO` and changes of type give the judge's answers."""

import os

import pytest

from influxql.influxd import influxd
from influxql.run_sequences import Runner
from processes import BINARY

SEED = int(os.environ.get("SEED", 0))
COUNT = 1 if "SEED" in os.environ else int(os.environ.get("INFLUXQL_SEQUENCES", 12))


def assert_equal(report):
    if report.faults:
        pytest.fail(report.describe(), pytrace=False)
    # Neither empty answers nor warnings may be what makes the servers agree.
    assert COUNT == 1 or report.answers["rows"] > (report.answers.total() + report.warned) * 0.6, report.describe()


# Each request has its own timeout.
@pytest.mark.timeout(0)
def test_generated_sequences(http, grpc, judge):
    assert_equal(Runner(http, judge, [str(BINARY), "import", "-h", grpc]).run(SEED, COUNT))


@pytest.mark.timeout(0)
def test_the_judge_agrees_with_one_that_is_loaded_backwards(judge, tmp_path):
    """Otherwise the generator asks something that has no single answer."""
    with influxd(tmp_path) as second:
        report = Runner(second, judge, backwards=True).run(SEED, max(COUNT // 3, 1))
    assert_equal(report)
    assert report.warned == 0
