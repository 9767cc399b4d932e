"""Fixtures for tests of the PostgreSQL port. `tests/it/gateway/postgres.rs` starts a server for each file."""

import os
from collections.abc import Callable, Iterator
from typing import Any

import psycopg
import pytest

from postgres_port.port import Port, serve


@pytest.fixture(scope="session")
def port(http: str) -> Port:
    """The server that `sql` and `new_database` also use. It has no TLS."""
    number = int(os.environ["TIDEMARK_TEST_POSTGRES"].rpartition(":")[2])
    return Port(number, http, int(os.environ["TIDEMARK_TEST_PID"]))


@pytest.fixture(scope="session")
def tls_port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Port]:
    """A second server, with TLS."""
    with serve(tmp_path_factory.mktemp("tls"), tls=True) as port:
        yield port


@pytest.fixture
def database(new_database: Callable[..., str]) -> str:
    """The name of a new, empty database that keeps microseconds."""
    return new_database("PRECISION 'us' VGROUPS 2")


@pytest.fixture
def connection(port: Port, database: str) -> Iterator[psycopg.Connection[Any]]:
    with port.connect(database) as connection:
        yield connection
