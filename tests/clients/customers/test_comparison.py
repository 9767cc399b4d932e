"""A restricted user gets what she would get with READ from a server that has only her tables.

`SEED=n` repeats one seed, and `SEEDS=n` runs so many.
"""

import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from itertools import cycle

import pytest

from . import pages
from .comparison import Comparison
from .ports import Ports, nodes
from .statements import Generator
from .world import World


def seeds(first: int) -> list[int]:
    if "SEED" in os.environ:
        return [int(os.environ["SEED"])]
    return [*range(first, first + int(os.environ.get("SEEDS", 1)))]


@contextmanager
def compared(seed: int, options: str) -> Iterator[Comparison]:
    [reference] = nodes("TIDEMARK_TEST_REFERENCE")
    with closing(Comparison(World(seed, options), nodes("TIDEMARK_TEST_NODES"), reference)) as comparison:
        comparison.write(range(4))
        comparison.await_alarms()
        yield comparison
        comparison.drop_users()
        comparison.assert_equal()


def compare_queries(comparison: Comparison, stage: str) -> None:
    comparison.compare(stage, Generator(comparison.world, stage).queries())


def compare_catalog(comparison: Comparison) -> None:
    comparison.compare("catalog", Generator(comparison.world, "catalog").catalog(comparison.system_tables()))


def is_distributed(comparison: Comparison) -> list[bool]:
    """For each node, whether it sends Ann's plan to the others."""
    plans = (ann.run("EXPLAIN SELECT SUM(v) FROM meters") for *_, ann in comparison.sessions)
    return ["TaskPerVgroup" in str(plan) for plan in plans]


@pytest.mark.parametrize("seed", seeds(0))
def test_one_node(seed):
    with compared(seed, "VGROUPS 2 CACHEMODEL 'both' SS_KEEPLOCAL 36000d") as comparison:
        root, db = comparison.root, comparison.world.db
        compare_catalog(comparison)
        comparison.differences += pages.leaks(comparison)
        compare_queries(comparison, "memory")

        root.run(f"FLUSH DATABASE {db}")
        compare_queries(comparison, "files")

        root.run(f"ALTER DATABASE {db} SS_KEEPLOCAL 1d", f"SSMIGRATE DATABASE {db}")
        assert root.run(f"SELECT SUM(remote_bytes) FROM information_schema.ins_filesets WHERE db_name = '{db}'")[0][0]
        comparison.write(range(4, 6))
        compare_queries(comparison, "cold store and memory")


@pytest.mark.parametrize("seed", seeds(1000))
def test_three_nodes(seed):
    with compared(seed, "VGROUPS 3 CACHEMODEL 'both'") as comparison:
        root, db = comparison.root, comparison.world.db
        compare_catalog(comparison)
        root.run(f"FLUSH DATABASE {db}")
        comparison.write(range(4, 6))
        assert all(is_distributed(comparison))
        compare_queries(comparison, "three nodes")

        live = f"SELECT vgroup_id FROM information_schema.ins_vgroups WHERE db_name = '{db}' AND `state` <> 'retired'"
        splits = [f"SPLIT VGROUP {vgroup}" for [vgroup] in root.run(live)]
        requests = cycle(Generator(comparison.world, "split").queries())
        with closing(Ports(root.node, "root", db)) as operator, ThreadPoolExecutor() as pool:
            splitting = pool.submit(operator.run, *splits)
            while not splitting.done() or len(root.run(live)) < 2 * len(splits):
                assert not (splitting.done() and splitting.exception()), splitting.exception()
                comparison.compare("split", [next(requests)])
        comparison.compare("after the split", [next(requests) for _ in range(30)])


@pytest.mark.parametrize("seed", seeds(2000))
def test_plain_scans(seed):
    """The nodes take each other for releases that encode plans differently."""
    with compared(seed, "VGROUPS 3") as comparison:
        for root, *_ in comparison.sessions:
            root.run("SELECT SUM(v) FROM meters")
        assert not any(is_distributed(comparison))
        compare_queries(comparison, "plain scans")
