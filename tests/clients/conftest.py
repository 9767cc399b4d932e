"""Fixtures for tests of real clients. `cargo test` starts a server for each file and passes its addresses."""

import itertools
import os

import pytest
import requests

_databases = itertools.count()


@pytest.fixture(scope="session")
def http():
    """HOST:PORT of the HTTP listener."""
    return os.environ["TIDEMARK_TEST_HTTP"]


@pytest.fixture(scope="session")
def grpc():
    """HOST:PORT of the gRPC listener."""
    return os.environ["TIDEMARK_TEST_GRPC"]


@pytest.fixture(scope="session")
def sql(http):
    """Runs a statement as root over REST and returns its rows."""
    ca = os.environ.get("TIDEMARK_TEST_CA")
    url = f"{'https' if ca else 'http'}://{http}/rest/sql"

    def run(statement):
        response = requests.post(url, statement.encode(), auth=("root", "taosdata"), verify=ca)
        result = response.json()
        assert result["code"] == 0, f"{statement}: {result}"
        return result["data"]

    return run


@pytest.fixture
def new_database(sql):
    """Creates a database with the given options and returns its name."""

    def create(options=""):
        name = f"db_{os.getpid()}_{next(_databases)}"
        sql(f"CREATE DATABASE {name} KEEP 36500 {options}")
        return name

    return create
