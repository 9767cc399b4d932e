"""Asks every node the captured queries of tests/oracle, and queries that merge partial results of both releases."""

import json
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from waiting import note

CAPTURED = Path(__file__).parent / "../oracle/sql.jsonl"
# Marks the cases of differences.tsv that the previous release answers as they were captured.
CHANGED = "NULL instead of an invented"
TABLES, ROWS = 12, 300
AGGREGATES = (
    "COUNT(*), COUNT(DISTINCT v), SUM(v), AVG(v), MIN(v), MAX(v), SPREAD(v), STDDEV(v), FIRST(v), LAST(s), "
    "LAST_ROW(v), HYPERLOGLOG(v)"
)
MERGED = [
    f"SELECT {AGGREGATES} FROM m",
    f"SELECT s, {AGGREGATES} FROM m GROUP BY s ORDER BY s",
    f"SELECT g, _wstart, {AGGREGATES} FROM m WHERE v > 3 PARTITION BY g INTERVAL(1m) ORDER BY 1, 2",
    "SELECT tbname, TWA(v), LAST(s) FROM m PARTITION BY tbname ORDER BY tbname",
    "SELECT MODE(v), APERCENTILE(v, 50) FROM m WHERE v < 2",
    "SELECT TOP(v, 5) AS v FROM m ORDER BY v",
    "SELECT ts, tbname, UPPER(s) FROM m ORDER BY ts DESC LIMIT 500",
    "SELECT TAGS tbname, g FROM m WHERE g <> 1 ORDER BY tbname",
    "SELECT COUNT(*), SUM(a.v) FROM m a JOIN m b ON a.ts = b.ts AND a.g = b.g",
]


def captured_queries():
    """By time zone and setup. It selects the same ones as tests/it/cluster/queries.rs, apart from `CHANGED`."""
    by_setup = defaultdict(list)
    differences = CAPTURED.with_name("differences.tsv").read_text().splitlines()
    changed = {line.split("\t")[0] for line in differences if CHANGED in line}
    for case in map(json.loads, CAPTURED.read_text().splitlines()):
        if case["id"] in changed:
            continue
        if case["sql"].lstrip("( ").lower().startswith("select") and "error" not in case and case["area"] != "show":
            by_setup[case.get("zone", "UTC"), tuple(case["setup"])].append((case["sql"], case.get("ordered", True)))
    return {key: queries for key, queries in by_setup.items() if len(queries) > 2}


def normalized(answer, is_ordered):
    """An answer in which neither the order of additions nor, unless `is_ordered`, that of rows shows."""
    if answer["code"]:
        return answer["code"]
    rows = [repr([f"{cell:.9e}" if isinstance(cell, float) else cell for cell in row]) for row in answer["data"]]
    return answer["column_meta"], rows if is_ordered else sorted(rows)


def count_equal_answers(cluster, queries, path):
    """Fails if two nodes disagree. An error on which they agree is not counted."""

    def answers(node):
        return [normalized(node.answer(query, path), is_ordered) for query, is_ordered in queries]

    with ThreadPoolExecutor() as pool:
        by_query = list(zip(*pool.map(answers, cluster.nodes), strict=True))
    differences = [
        f"{query}\n" + "\n".join(f"  {node}: {answer}"[:500] for node, answer in zip(cluster.nodes, found, strict=True))
        for (query, _), found in zip(queries, by_query, strict=True)
        if found.count(found[0]) != len(found)
    ]
    assert not differences, "\n".join(differences)
    return sum(not isinstance(found[0], int) for found in by_query)


def compare_captured(cluster, holder):
    """`holder` stores the rows, so it runs the scans that the other nodes plan."""
    note(f"comparing the captured queries, with the rows on {holder}")
    answered = asked = 0
    for (zone, setup), queries in captured_queries().items():
        drop, create, _use, *statements = setup
        cluster.sql(drop)
        cluster.sql(create)
        for vgroup, leader in cluster.vgroup_leaders("g").items():
            if statements and leader is not holder:
                cluster.sql(f"REDISTRIBUTE VGROUP {vgroup} DNODE {holder.id}")
        path = f"/g?conn_tz={zone}"
        for statement in statements:
            cluster.nodes[0].sql(statement, path)
        answered += count_equal_answers(cluster, queries, path)
        asked += len(queries)
    cluster.sql("DROP DATABASE g")
    assert answered > 0.95 * asked, f"only {answered} of {asked} queries have an answer"


def compare_merged(cluster):
    """Each node leads a vgroup, with rows in files and in the memtable."""

    def write(rows):
        for table in range(TABLES):
            values = " ".join(f"({1_700_000_000_000 + row * 1000 + table}, {row % 97}, 's{row % 5}')" for row in rows)
            cluster.sql(f"INSERT INTO merged.t{table} USING merged.m TAGS ({table % 3}) VALUES {values}")

    note("comparing queries over several vgroups")
    cluster.sql("CREATE DATABASE merged KEEP 36500 VGROUPS 3 REPLICA 3 CACHEMODEL 'both'")
    cluster.sql("CREATE STABLE merged.m (ts TIMESTAMP, v INT, s VARCHAR(8)) TAGS (g INT)")
    write(range(ROWS - 10))
    cluster.sql("FLUSH DATABASE merged")
    write(range(ROWS - 10, ROWS))
    cluster.spread_leaders("merged")
    assert count_equal_answers(cluster, [(query, True) for query in MERGED], "/merged") == len(MERGED)
    assert cluster.sql("SELECT COUNT(*) AS n FROM merged.m") == [{"n": TABLES * ROWS}]
    cluster.sql("DROP DATABASE merged")
