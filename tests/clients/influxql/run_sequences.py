"""Runs generated sequences on two servers, and reports the differences.

By hand, in tests/clients, with two servers that have no database `sequence_SEED`:

    python -m influxql.run_sequences 127.0.0.1:6041 127.0.0.1:8086 --count 60 --seed 7 --keep
    python -m influxql.run_sequences --count 1 --seed 7 --print
"""

import argparse
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass, field

from influxql.compare import Difference, difference, unequal
from influxql.dataset import DAY
from influxql.endpoint import Answer, Endpoint
from influxql.queries import Query
from influxql.run import Fault, Report
from influxql.sequences import Import, Statement, Step, Write, sequence


@dataclass
class SequenceReport(Report):
    # The answers that differ where the manual allows it, and have a warning or an error.
    warned: int = 0

    def describe(self, examples: int = 3, width: int = 400) -> str:
        return (
            f"{super().describe(examples, width)}\n{self.warned} more differ as documented, with a warning or an error."
        )


@dataclass
class Runner:
    tested: str
    judge: str
    # The command `tidemark import` with its flags. Without it, the tested server gets the points by writes.
    importer: list[str] = field(default_factory=list)
    backwards: bool = False
    keep: bool = False
    report: SequenceReport = field(default_factory=SequenceReport)

    def run(self, seed: int, count: int) -> SequenceReport:
        for own in range(seed, seed + count):
            Trial(self, own).run()
        return self.report


def steps_of(seed: int) -> tuple[str, list[Step]]:
    return sequence(seed, f"sequence_{seed}", time.time_ns() // DAY * DAY)


def warns(answer: Answer) -> bool:
    messages = [message for result in answer.body.get("results", []) for message in result.get("messages", [])]
    return bool(answer.error) or any(message["level"] == "warning" for message in messages)


class Trial:
    """One sequence. It ends at the first change that differs, because the servers then have different states."""

    def __init__(self, runner: Runner, seed: int) -> None:
        self.runner, self.report, self.seed = runner, runner.report, seed
        self.kind, self.steps = steps_of(seed)
        self.database = f"sequence_{seed}"
        self.tested, self.judge = Endpoint(runner.tested, self.database), Endpoint(runner.judge, self.database)

    def run(self) -> None:
        for step in self.steps:
            if not self.take(step):
                break
        if not self.runner.keep:
            for server in (self.tested, self.judge):
                server.execute(f"DROP DATABASE {self.database}")

    def take(self, step: Step) -> bool:
        """Whether the sequence can continue."""
        match step:
            case Statement():
                return self.statement(step) or not step.changes
            case Write():
                return self.write(step)
            case Import():
                return self.copy(step) if self.runner.importer else all(map(self.write, step.writes))

    def statement(self, step: Statement) -> bool:
        found, expected = (server.query(step.text, rp=step.policy) for server in (self.tested, self.judge))
        may_differ = step.may_warn or (step.may_succeed and expected.error and not found.error)
        if may_differ and difference(found, expected) and warns(found):
            self.report.warned += 1
            return True
        before = len(self.report.faults)
        self.report.check(self.seed, Query(f"{self.kind}, {step.kind}", step.text), found, expected)
        return len(self.report.faults) == before

    def write(self, step: Write) -> bool:
        lines = step.lines[::-1] if self.runner.backwards else step.lines
        found = self.tested.post("/write", "\n".join(lines), rp=step.policy)
        if step.may_fail and found.status == 400 and "field type conflict" in found.text:
            return True
        expected = self.judge.post("/write", "\n".join(step.lines), rp=step.policy)
        if found.status != expected.status:
            text = f"write to {step.policy or 'the default policy'}: {step.lines[0]} .."
            self.fail("write", text, unequal("status", found.status, expected.status), found, expected)
        return found.status == expected.status

    def copy(self, step: Import) -> bool:
        for write in step.writes:
            self.judge.write(write.lines, rp=write.policy)
        command = [*self.runner.importer, f"http://{self.judge.address}/{self.database}", "--into", self.database]
        with tempfile.TemporaryDirectory() as directory:
            done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
        if done.returncode:
            self.fail("import", "import", Difference("refused", done.stderr), Answer(0, done.stderr), Answer(0, ""))
        return not done.returncode

    def fail(self, kind: str, text: str, fault: Difference, found: Answer, expected: Answer) -> None:
        self.report.faults.append(Fault(self.seed, Query(f"{self.kind}, {kind}", text), fault, found, expected))


def print_steps(steps: list[Step]) -> None:
    for step in steps:
        match step:
            case Statement():
                print(step.text + (f" -- rp={step.policy}" if step.policy else ""))
            case Write():
                print(f"-- write, rp={step.policy}", *step.lines, sep="\n    ")
            case Import():
                print_steps([*step.writes])
                print("-- import these points")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("servers", nargs="*", metavar="HOST:PORT", help="Tidemark, then the judge")
    parser.add_argument("--count", type=int, default=30)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--importer", default="", help="such as 'tidemark import -h 127.0.0.1:6030'")
    parser.add_argument("--examples", type=int, default=3, help="how many statements to show of each kind")
    parser.add_argument("--width", type=int, default=400, help="how many characters to show of each answer")
    parser.add_argument("--backwards", action="store_true", help="write the first server's points in reverse order")
    parser.add_argument("--keep", action="store_true", help="do not drop the databases")
    parser.add_argument("--print", action="store_true", help="print the steps instead; needs no server")
    args = parser.parse_args()
    if args.print:
        for seed in range(args.seed, args.seed + args.count):
            print_steps(steps_of(seed)[1])
    elif len(args.servers) == 2:
        tested, judge = args.servers
        report = Runner(tested, judge, args.importer.split(), args.backwards, args.keep).run(args.seed, args.count)
        print(report.describe(args.examples, args.width))
        return int(bool(report.faults))
    else:
        parser.error("give the addresses of two servers, or --print")
    return 0


if __name__ == "__main__":
    sys.exit(main())
