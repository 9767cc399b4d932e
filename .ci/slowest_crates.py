"""Prints the ten slowest crates in a report of `cargo build --timings`. Usage: slowest_crates.py REPORT.html"""

import json
import sys
from collections import defaultdict
from pathlib import Path

MARKER = "const UNIT_DATA = "


def seconds_by_crate(report: str) -> dict[str, float]:
    """Sums each crate's library, build script and tests. Crates that were not compiled are left out."""
    units, _ = json.JSONDecoder().raw_decode(report, report.index(MARKER) + len(MARKER))
    seconds: dict[str, float] = defaultdict(float)
    for unit in units:
        if unit["duration"] > 0:
            seconds[unit["name"]] += unit["duration"]
    return seconds


def main() -> None:
    seconds = seconds_by_crate(Path(sys.argv[1]).read_text(encoding="utf-8"))
    print(f"compiled {len(seconds)} crates in {sum(seconds.values()):.0f} s of compiler time; the slowest:")
    for name in sorted(seconds, key=lambda name: -seconds[name])[:10]:
        print(f"{seconds[name]:6.0f} s  {name}")


if __name__ == "__main__":
    main()
