"""Fixtures for tests of the Kafka port. `tests/it/gateway/kafka.rs` starts a server for each file."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from kafka_port.broker import Broker
from kafka_port.nodes import Cluster, Node, start_cluster


@pytest.fixture(scope="session")
def broker(http: str, grpc: str) -> Broker:
    """The server that all tests of a file share. It has no TLS."""
    return Broker(os.environ["TIDEMARK_TEST_KAFKA"], http, grpc)


@pytest.fixture(scope="session")
def tls_broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    """A second shared server, with TLS."""
    with Node(tmp_path_factory.mktemp("tls"), tls=True) as node:
        yield node.broker


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    """A server for one test."""
    with Node(tmp_path) as node:
        yield node


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three nodes that the tests of a file share. A test restarts those that it stops."""
    with start_cluster(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster
