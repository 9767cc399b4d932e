"""Each pair of a value and a column type stores what PostgreSQL stores, and the comparison can fail."""

import os
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import psycopg
import pytest

from postgresql.writes import FAULTS, INSERTS, Comparison, Effect, Outcome, Result, Server, judge

SHOWN_MAX = 40


@pytest.fixture(scope="module")
def comparison(sql: Callable[[str], object]) -> Iterator[Comparison]:
    sql("CREATE DATABASE written PRECISION 'us' VGROUPS 2 KEEP 36500")
    port = os.environ["TIDEMARK_TEST_POSTGRES"].rpartition(":")[2]
    ours = f"host=127.0.0.1 port={port} user=root password=taosdata dbname=written"
    theirs = f"host=127.0.0.1 port={os.environ['TIDEMARK_TEST_POSTGRES_PORT']} user=postgres"
    # The tables change their types, so no statement stays prepared.
    with (
        psycopg.connect(ours, autocommit=True, prepare_threshold=None) as tidemark,
        psycopg.connect(theirs, autocommit=True, prepare_threshold=None) as postgres,
    ):
        yield Comparison(Server(tidemark), Server(postgres))


def check(name: str, run: Iterable[Result]) -> None:
    results = list(run)
    counts = Counter(result.outcome for result in results)
    summary = f"{name}: " + "; ".join(f"{count} {outcome.value}" for outcome, count in counts.items())
    with Path(os.environ["TIDEMARK_TEST_REPORT"]).open("a") as file:
        print(summary, file=file)
    faults = [f"{result.outcome.name}: {result.description}" for result in results if result.outcome in FAULTS]
    if faults:
        pytest.fail("\n".join([summary, *faults[:SHOWN_MAX]]), pytrace=False)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("form", INSERTS)
def test_inserts(comparison: Comparison, form: str) -> None:
    check(form, comparison.inserts(form))


@pytest.mark.timeout(900)
@pytest.mark.parametrize("operator", ["=", "<"])
def test_deletes(comparison: Comparison, operator: str) -> None:
    check(f"delete with {operator}", comparison.deletes(operator))


@pytest.mark.parametrize(
    ("found", "expected", "outcome"),
    [
        (Effect([(b"2",)]), Effect([(b"3",)]), Outcome.WRONG),
        (Effect([(b"2",)], has_warning=True), Effect([(b"3",)]), Outcome.WRONG),
        (Effect([(b"2",)], "22003"), Effect([], "22003"), Outcome.WRONG),
        (Effect([(b"2",)]), Effect([], "42804"), Outcome.NO_ERROR),
        (Effect([(b"2",)], has_warning=True), Effect([], "22003"), Outcome.NO_ERROR),
        (Effect([(b"2",)], has_warning=True), Effect([], "42804"), Outcome.WARNED),
        (Effect([], "22003"), Effect([(b"2",)]), Outcome.REFUSED),
    ],
)
def test_the_comparison_is_strict(found: Effect, expected: Effect, outcome: Outcome) -> None:
    assert judge(found, expected, [], may_store=True) == outcome
