"""The table of the durable workloads, in which a ratio has an aim, and what those workloads share."""

import os
from collections.abc import Callable
from dataclasses import dataclass
from statistics import median

HEADER = "| Workload | Tidemark | Reference | Ratio | Aim | Met |\n|---|---|---|---|---|---|"
OURS = "Tidemark"
LEVEL_1 = "`WAL_LEVEL 1`"


@dataclass
class Figures:
    """What each system has measured in each round."""

    rounds: dict[str, list[float]]
    unit: str
    is_lower_better: bool = False

    def typical(self, system: str) -> float:
        return median(self.rounds[system])

    def row(self, name: str, reference: str, aim: float | None, note: str = "") -> str:
        """`note` follows Tidemark's figure."""
        ratio = median(ours / theirs for ours, theirs in zip(self.rounds[OURS], self.rounds[reference], strict=True))
        if aim is None:
            verdict = "None |"
        elif self.is_lower_better:
            verdict = f"≤ {aim:g} | {'Yes' if ratio <= aim else '**No**'}"
        else:
            verdict = f"≥ {aim:g} | {'Yes' if ratio >= aim else '**No**'}"
        ours, theirs = shown(self.typical(OURS)), shown(self.typical(reference))
        return f"{name} | {ours} {self.unit}{note} | {reference}: {theirs} | {ratio:.3f} | {verdict}"


def shown(figure: float) -> str:
    return f"{figure:,.0f}" if figure >= 100 else f"{figure:.3g}"


def alternate(rounds: int, systems: dict[str, Callable[[], float]]) -> dict[str, list[float]]:
    """Measures each system once a round, and reverses their order in every other round."""
    figures: dict[str, list[float]] = {system: [] for system in systems}
    for turn in range(rounds):
        for system in reversed(systems) if turn % 2 else systems:
            # Otherwise one system's syncs would wait for the dirty pages of another.
            os.sync()
            figures[system].append(systems[system]())
    return figures


def check_stored(stored: int, acknowledged: int) -> None:
    if stored != acknowledged:
        raise RuntimeError(f"{acknowledged:,} rows were acknowledged, but {stored:,} are stored")
