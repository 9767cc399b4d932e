"""A database with the same points in Tidemark and in the judge."""

from collections.abc import Sequence
from dataclasses import dataclass

from influxql.compare import difference
from influxql.dataset import POLICY
from influxql.endpoint import Answer, Endpoint


@dataclass(frozen=True)
class Pair:
    tidemark: Endpoint
    judge: Endpoint

    @classmethod
    def create(cls, tidemark: Endpoint, judge: Endpoint) -> "Pair":
        tidemark.create()
        judge.create(POLICY)
        return cls(tidemark, judge)

    def write(self, lines: Sequence[str], **params: str) -> None:
        self.tidemark.write(lines, **params)
        self.judge.write(lines, **params)

    def query(self, text: str, **params: str) -> Answer:
        """Tidemark's answer, which must be the judge's."""
        found, expected = self.tidemark.query(text, **params), self.judge.query(text, **params)
        fault = difference(found, expected)
        assert not fault, f"{text}\n{fault}\nfound:    {found.text[:2000]}\nexpected: {expected.text[:2000]}"
        return found
