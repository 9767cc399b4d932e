"""Loads a data set into the server, and compares answers."""

import math
import os
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import requests

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def seeds():
    """SEED replays one seed, and SEEDS runs that many."""
    if "SEED" in os.environ:
        return [int(os.environ["SEED"])]
    return range(int(os.environ.get("SEEDS", 1)))


def query_count(most):
    """The queries for each seed and storage: the first third of `most`, or all with SEED or SEEDS.

    A cluster gets a third of that.
    """
    count = most if "SEED" in os.environ or "SEEDS" in os.environ else most // 3
    return count // 3 if "TIDEMARK_TEST_CLUSTER" in os.environ else count


class Refused(Exception):
    """The server answered with an error."""


class Database:
    """A new database with the rows of `dataset`, reached over REST."""

    def __init__(self, http, new_database, dataset, storage):
        replicas = 3 if "TIDEMARK_TEST_CLUSTER" in os.environ else 1
        self.name = new_database(f"VGROUPS 3 DURATION 1d REPLICA {replicas}")
        self.url = f"http://{http}/rest/sql/{self.name}"
        self.session = requests.Session()
        self.session.auth = ("root", "taosdata")
        for statement in dataset.statements(self.name, storage):
            self.rows(statement)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.rows(f"DROP DATABASE {self.name}")
        self.session.close()

    def rows(self, sql, **parameters):
        """Timestamps are returned as milliseconds."""
        result = self.session.post(self.url, sql.encode(), params=parameters).json()
        if result["code"] != 0:
            raise Refused(f"{result['code']:#06x} {result['desc']}")
        types = [column[1] for column in result["column_meta"]]
        return [tuple(map(decode, row, types)) for row in result["data"]]

    def check(self, sql, expected, is_ordered, **parameters):
        """Describes how the answer differs from `expected`, or returns None."""
        try:
            return difference(self.rows(sql, **parameters), expected, is_ordered)
        except Refused as error:
            return f"refused: {error}"


def decode(value, type_name):
    if value is not None and type_name == "TIMESTAMP":
        return milliseconds(datetime.fromisoformat(value))
    if value is not None and type_name.startswith("DECIMAL"):
        return Decimal(value)
    return value


def milliseconds(time):
    return (time - EPOCH) / timedelta(milliseconds=1)


def difference(found, expected, is_ordered):
    """Describes the first difference between two lists of rows, or returns None."""
    if not is_ordered:
        found, expected = (sorted(rows, key=lambda row: list(map(sort_key, row))) for rows in (found, expected))
    counts = f"{len(found)} rows, expected {len(expected)}"
    for number, (left, right) in enumerate(zip(found, expected, strict=False)):
        if len(left) != len(right) or not all(map(is_same, left, right)):
            return f"{counts}; row {number} is {left}, expected {right}"
    return None if len(found) == len(expected) else counts


def is_number(value):
    return isinstance(value, int | float | Decimal) and not isinstance(value, bool)


def sort_key(value):
    return (0, round(float(value), 6)) if is_number(value) else (1, repr(value))


def is_same(left, right):
    if not (is_number(left) and is_number(right)):
        return type(left) is type(right) and left == right
    # Whole numbers are exact. The tolerance would hide many milliseconds of a timestamp.
    if left == int(left) and right == int(right):
        return left == right
    return math.isclose(left, right, rel_tol=1e-13, abs_tol=1e-7)


def report(failures, seed, storage):
    """Fails with the shortest queries, which are the easiest to reduce."""
    shortest = "\n\n".join(sorted(failures, key=len)[:10])
    assert not failures, f"SEED={seed}, rows in {storage}: {len(failures)} queries differ\n\n{shortest}"
