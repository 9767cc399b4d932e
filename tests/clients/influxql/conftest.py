"""The judge, and a new database in both servers."""

import itertools
from collections.abc import Iterator

import pytest

from influxql.endpoint import Endpoint
from influxql.influxd import influxd
from influxql.pair import Pair

_databases = itertools.count()


@pytest.fixture(scope="session")
def judge(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """HOST:PORT of InfluxDB."""
    with influxd(tmp_path_factory.mktemp("judge")) as address:
        yield address


@pytest.fixture
def pair(http: str, judge: str) -> Pair:
    return Pair.create(Endpoint(http, name := f"pair_{next(_databases)}"), Endpoint(judge, name))
