"""Runs the queries of some seeds, and reports the outcomes."""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from random import Random

from postgresql.dataset import ZONES, Dataset
from postgresql.judge import FAULTS, Judge, Outcome, Verdict
from postgresql.queries import Queries
from postgresql.servers import Postgres, Tidemark
from postgresql.tree import Node, reduce

QUERIES_PER_SEED = 200
# Reducing a query takes as long as running a hundred.
REDUCED_MAX = 20


@dataclass
class Report:
    verdicts: Counter[Verdict] = field(default_factory=Counter)
    # The first faults, each with its seed and a small query.
    faults: list[str] = field(default_factory=list)

    def count(self, outcome: Outcome) -> int:
        return sum(count for verdict, count in self.verdicts.items() if verdict.outcome == outcome)

    def __str__(self) -> str:
        lines = [f"Of {self.verdicts.total()} queries:"]
        for outcome in filter(self.count, Outcome):
            lines.append(f"{self.count(outcome):7} {outcome.value}")
            reasons = [item for item in self.verdicts.most_common() if item[0].outcome == outcome]
            lines += [f"{count:13} {verdict.reason}" for verdict, count in reasons if outcome not in FAULTS]
        return "\n".join(lines)


def cases(tidemark: Tidemark, postgres: Postgres, seed: int) -> Iterator[tuple[Judge, Node]]:
    """Loads the rows of a seed, and yields its queries. Most are in the zone whose clock changes among those rows."""
    dataset, random = Dataset(seed), Random(f"queries {seed}")
    tidemark.load(dataset)
    postgres.load(dataset)
    for _ in range(QUERIES_PER_SEED):
        zone = dataset.zone if random.random() < 0.8 else random.choice(list(ZONES))
        yield Judge(tidemark, postgres, zone), Queries(random, dataset).query()


def describe(judge: Judge, query: Node, outcome: Outcome) -> str:
    """A small query with the same outcome, and what is wrong with its answer."""
    if outcome != Outcome.INVALID:
        query = reduce(query, lambda shorter: judge.verdict(shorter).outcome == outcome)
    return f"{query.sql()}\n  in {judge.zone}: {outcome.name}: {judge.verdict(query).reason}"


def run(tidemark: Tidemark, postgres: Postgres, seeds: Iterable[int]) -> Report:
    report = Report()
    for seed in seeds:
        for judge, query in cases(tidemark, postgres, seed):
            verdict = judge.verdict(query)
            report.verdicts[verdict] += 1
            if verdict.outcome in FAULTS and len(report.faults) < REDUCED_MAX:
                report.faults.append(f"SEED={seed}: {describe(judge, query, verdict.outcome)}")
    return report
