"""Runs generated queries on two servers, and reports the differences.

By hand, in tests/clients, with two servers that have no database `generated_SEED`:

    python -m influxql.run 127.0.0.1:6041 127.0.0.1:8086 --count 500 --seed 7 --keep
    python -m influxql.run --seed 7 --print points
"""

import argparse
import itertools
import sys
from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field

from influxql.compare import Difference, difference
from influxql.dataset import Dataset
from influxql.endpoint import Answer, Endpoint
from influxql.queries import Query, queries

QUERIES_PER_SEED = 1000


@dataclass(frozen=True)
class Fault:
    seed: int
    query: Query
    difference: Difference
    found: Answer
    expected: Answer

    def describe(self, width: int) -> str:
        lines = [f"SEED={self.seed} epoch={self.query.epoch}: {self.query.text}", self.difference.detail[:width]]
        lines += [f"found:    {self.found.text.strip()[:width]}", f"expected: {self.expected.text.strip()[:width]}"]
        return "\n    ".join(lines)


@dataclass
class Report:
    # What the judge answered: rows, nothing or an error.
    answers: Counter[str] = field(default_factory=Counter)
    unordered: int = 0
    faults: list[Fault] = field(default_factory=list)

    def check(self, seed: int, query: Query, found: Answer, expected: Answer) -> None:
        has_rows = '"values"' in expected.text
        self.answers["rows" if has_rows else "an error" if '"error"' in expected.text else "nothing"] += 1
        self.unordered += query.is_unordered
        if fault := difference(found, expected, is_unordered=query.is_unordered):
            self.faults.append(Fault(seed, query, fault, found, expected))

    def describe(self, examples: int = 3, width: int = 400) -> str:
        """The faults by kind, with the shortest queries of each."""
        kinds = defaultdict(list)
        for fault in sorted(self.faults, key=lambda fault: len(fault.query.text)):
            kinds[f"{fault.query.kind}: {fault.difference.what}"].append(fault)
        lines = []
        for kind, faults in sorted(kinds.items(), key=lambda item: -len(item[1])):
            lines += [f"== {kind} ({len(faults)})", *(fault.describe(width) for fault in faults[:examples]), ""]
        answers = ", ".join(f"{count} with {what}" for what, count in self.answers.most_common())
        lines.append(f"{len(self.faults)} of {self.answers.total()} queries differ. The judge answered {answers}.")
        return "\n".join([*lines, f"In {self.unordered}, rows of equal time could be in any order."])


class Trial:
    """The points of one seed in both servers."""

    def __init__(self, seed: int, tested: str, judge: str, *, backwards: bool = False) -> None:
        self.seed, self.dataset, self.database = seed, Dataset(seed), f"generated_{seed}"
        self.tested, self.judge = Endpoint(tested, self.database), Endpoint(judge, self.database)
        self.dataset.load(self.tested, backwards=backwards)
        self.dataset.load(self.judge)

    def queries(self, count: int) -> Iterable[Query]:
        return itertools.islice(queries(self.seed, self.dataset, self.database), count)

    def ask(self, chosen: Iterable[Query], report: Report) -> Report:
        for query in chosen:
            found, expected = (server.query(query.text, epoch=query.epoch) for server in (self.tested, self.judge))
            report.check(self.seed, query, found, expected)
        return report

    def drop(self) -> None:
        for server in (self.tested, self.judge):
            server.execute(f"DROP DATABASE {self.database}")


def run(
    tested: str, judge: str, count: int, seed: int, *, kind: str = "", backwards: bool = False, keep: bool = False
) -> Report:
    """Takes the next seed after every `QUERIES_PER_SEED` queries."""
    report = Report()
    for index, done in enumerate(range(0, count, QUERIES_PER_SEED)):
        trial = Trial(seed + index, tested, judge, backwards=backwards)
        trial.ask((query for query in trial.queries(min(count - done, QUERIES_PER_SEED)) if kind in query.kind), report)
        if not keep:
            trial.drop()
    return report


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("servers", nargs="*", metavar="HOST:PORT", help="Tidemark, then the judge")
    parser.add_argument("--count", type=int, default=300)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--kind", default="", help="send only the queries whose kind contains this")
    parser.add_argument("--examples", type=int, default=3, help="how many queries to show of each kind")
    parser.add_argument("--width", type=int, default=400, help="how many characters to show of each answer")
    parser.add_argument("--backwards", action="store_true", help="write the first server's points in reverse order")
    parser.add_argument("--keep", action="store_true", help="do not drop the databases")
    parser.add_argument("--print", choices=["points", "queries"], help="print these instead; needs no server")
    args = parser.parse_args()
    if args.print == "points":
        for policy, lines in Dataset(args.seed).lines.items():
            print(f"# CONTEXT-RETENTION-POLICY: {policy or 'autogen'}", *lines, sep="\n")
    elif args.print == "queries":
        chosen = itertools.islice(queries(args.seed, Dataset(args.seed), f"generated_{args.seed}"), args.count)
        print(*(query.text for query in chosen if args.kind in query.kind), sep="\n")
    elif len(args.servers) == 2:
        tested, judge = args.servers
        report = run(tested, judge, args.count, args.seed, kind=args.kind, backwards=args.backwards, keep=args.keep)
        print(report.describe(args.examples, args.width))
        return int(bool(report.faults))
    else:
        parser.error("give the addresses of two servers, or --print")
    return 0


if __name__ == "__main__":
    sys.exit(main())
