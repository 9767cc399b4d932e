"""What is measured on each node, and when it counts as level."""

import os
import statistics
from dataclasses import dataclass
from pathlib import Path

from nodes import Node

# How much the median of the run's last quarter may exceed that of its third quarter. In a run of two hours, 4 MiB is
# 8 MiB an hour.
GROWTH_MAX = {"anonymous_mib": 4, "descriptors": 10, "threads": 4}


@dataclass
class Sample:
    minute: float
    dnode: int
    anonymous_mib: float
    # The binary and mapped WAL segments, which the kernel can reclaim.
    file_mib: float
    # The server's own gauge of memtables and caches.
    reported_mib: float
    descriptors: int
    threads: int
    cpu_seconds: float


def take_sample(node: Node, minute: float) -> Sample:
    process = Path(f"/proc/{node.pid}")
    user, system = (process / "stat").read_text().rpartition(")")[2].split()[11:13]
    return Sample(
        minute=minute,
        dnode=node.id,
        anonymous_mib=round(node.memory_mib("RssAnon"), 2),
        file_mib=round(node.memory_mib("RssFile"), 2),
        reported_mib=round(reported_bytes(node) / 2**20, 2),
        descriptors=len(os.listdir(process / "fd")),
        threads=len(os.listdir(process / "task")),
        cpu_seconds=(int(user) + int(system)) / os.sysconf("SC_CLK_TCK"),
    )


def reported_bytes(node: Node) -> float:
    try:
        lines = node.request("GET", "/metrics").decode().splitlines()
    except (OSError, RuntimeError):
        return float("nan")
    return sum(float(line.split()[-1]) for line in lines if line.startswith("tidemark_memory_bytes"))


def judge(samples: list[Sample]) -> bool:
    """Prints the median of each quarter as rows of a Markdown table, and returns whether all are level."""
    print("| Dnode | Figure | First quarter | Second | Third | Fourth | Level |\n|---|---|---|---|---|---|---|")
    are_level = True
    for dnode in sorted({sample.dnode for sample in samples}):
        own = [sample for sample in samples if sample.dnode == dnode]
        quarters = [own[len(own) * number // 4 : len(own) * (number + 1) // 4] for number in range(4)]
        for figure, growth_max in GROWTH_MAX.items():
            medians = [statistics.median(getattr(sample, figure) for sample in quarter) for quarter in quarters]
            is_level = medians[3] - medians[2] <= growth_max
            are_level &= is_level
            cells = [dnode, figure, *(f"{median:.0f}" for median in medians), "yes" if is_level else "no"]
            print(f"| {' | '.join(map(str, cells))} |")
    return are_level
