"""Runs a light mixed load on three nodes, and fails unless their memory, descriptors and threads level off."""

import argparse
import csv
import sys
import time
from contextlib import ExitStack
from dataclasses import asdict, fields
from pathlib import Path
from tempfile import TemporaryDirectory

sys.path.append(str(Path(__file__).parents[1] / "gateway"))

from mixed_load import STEPS_PER_SECOND, mixed_load
from nodes import cluster
from samples import Sample, judge, take_sample

SAMPLE_SECONDS = 15


def run(binary: Path, minutes: int, flush_seconds: int, output: Path) -> bool:
    """Time is counted in steps of the load, so a run that is suspended and resumed only takes longer."""
    samples: list[Sample] = []
    with ExitStack() as stack:
        nodes = stack.enter_context(cluster(binary, Path(stack.enter_context(TemporaryDirectory())), output))
        load = stack.enter_context(mixed_load(binary, nodes))
        file = stack.enter_context((output / "samples.csv").open("w", buffering=1))
        table = csv.DictWriter(file, [field.name for field in fields(Sample)])
        table.writeheader()
        for step in range(minutes * 60 * STEPS_PER_SECOND + 1):
            due = time.monotonic() + 1 / STEPS_PER_SECOND
            load.step(step)
            if flush_seconds and step % (flush_seconds * STEPS_PER_SECOND) == 0:
                nodes[0].sql("FLUSH DATABASE soak")
            if step % (SAMPLE_SECONDS * STEPS_PER_SECOND) == 0:
                taken = [take_sample(node, step / STEPS_PER_SECOND / 60) for node in nodes]
                table.writerows(map(asdict, taken))
                samples += taken
            time.sleep(max(due - time.monotonic(), 0))
        was_delivered = load.report()
    return judge(samples) and was_delivered


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("output", type=Path, help="a directory for samples.csv and the logs of the nodes")
    parser.add_argument("--minutes", type=int, default=120)
    parser.add_argument("--flush-seconds", type=int, default=60, help="flush this often, or never with 0")
    arguments = parser.parse_args()
    if arguments.minutes < 1:
        parser.error("--minutes must be at least 1")
    arguments.output.mkdir(parents=True, exist_ok=True)
    passed = run(arguments.binary.resolve(), arguments.minutes, arguments.flush_seconds, arguments.output)
    sys.exit(0 if passed else 1)


if __name__ == "__main__":
    main()
