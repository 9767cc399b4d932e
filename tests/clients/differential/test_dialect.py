"""The dialect's windows, time-series functions and joins give the same rows as plain loops."""

from random import Random

import pytest

from differential import reference
from differential.dataset import SLOT_MS, SLOTS, START_MS, STORAGES, Dataset
from differential.harness import Database, query_count, report, seeds
from differential.reference import values

MINUTE_MS = 60_000
MODES = ["NULL", "VALUE", "PREV", "NEXT", "NEAR", "LINEAR"]


class Input:
    """A random table, filter and partitioning."""

    def __init__(self, random, dataset, is_bounded=False):
        self.table, self.key = random.choice(
            [("r0", None), ("r3", None), ("readings", None), *(("readings", key) for key in ("tbname", "site", "rack"))]
        )
        self.rows, conditions = dataset.rows(self.table), []
        self.first = START_MS + random.randrange(SLOTS // 2) * SLOT_MS
        self.end = self.first + random.randrange(20, SLOTS) * SLOT_MS
        if is_bounded or random.random() < 0.3:
            conditions.append(f"ts >= {self.first} AND ts < {self.end}")
            self.rows = [row for row in self.rows if self.first <= row["ts"] < self.end]
        if random.random() < 0.3:
            conditions.append("b > -500")
            self.rows = [row for row in self.rows if row["b"] is not None and row["b"] > -500]
        self.where = " WHERE " + " AND ".join(conditions) if conditions else ""

    def query(self, items, clause, evaluate, is_ordered=True):
        """Returns the SQL, the rows that `evaluate` gives for each partition, and whether their order is defined."""
        if not self.key:
            rows = list(evaluate(self.rows)) if self.rows else []
            return f"SELECT {items} FROM {self.table}{self.where} {clause}", rows, is_ordered
        partitions = {}
        for row in self.rows:
            partitions.setdefault(row[self.key], []).append(row)
        rows = [(key, *row) for key, partition in partitions.items() for row in evaluate(partition)]
        return f"SELECT {self.key}, {items} FROM {self.table}{self.where} PARTITION BY {self.key} {clause}", rows, False


def window_query(random, dataset, clause, windows):
    def evaluate(rows):
        for start, end, members in windows(rows):
            i, d, s = (values(members, column) for column in "ids")
            aggregates = sum(i) if i else None, sum(d) / len(d) if d else None, max(d, default=None)
            yield start, end, len(members), len(i), *aggregates, i[0] if i else None, s[-1] if s else None

    items = "_wstart, _wend, COUNT(*), COUNT(i), SUM(i), AVG(d), MAX(d), FIRST(i), LAST(s)"
    return Input(random, dataset).query(items, clause, evaluate)


def true_for(random, clause, windows):
    minutes, count = random.choice([10, 30, 120]), random.randint(2, 3)
    suffix, keeps = random.choice(
        [
            ("", lambda *_: True),
            ("", lambda *_: True),
            (f" TRUE_FOR({minutes}m)", lambda start, end, _: end - start >= minutes * MINUTE_MS),
            (f" TRUE_FOR(COUNT {count})", lambda _start, _end, rows: len(rows) >= count),
        ]
    )
    return clause + suffix, lambda rows: [window for window in windows(rows) if keeps(*window)]


def interval(random, dataset):
    length = random.choice([20, 60, 420])
    step, offset = length // random.choice([1, 1, 2, 4]), random.choice([0, 0, 3])
    clause = f"INTERVAL({length}m, {offset}m) SLIDING({step}m)"
    sizes = [minutes * MINUTE_MS for minutes in (length, step, offset)]
    return window_query(random, dataset, clause, lambda rows: reference.interval_windows(rows, *sizes))


def session(random, dataset):
    gap = random.choice([10, 20, 60, 300])
    clause = f"SESSION(ts, {gap}m)"
    return window_query(random, dataset, clause, lambda rows: reference.session_windows(rows, gap * MINUTE_MS))


def state(random, dataset):
    column, extend = random.choice(["st", "st", "ok", "n"]), random.randrange(3)
    clause = f"STATE_WINDOW({column}, {extend})"
    windows = true_for(random, clause, lambda rows: reference.state_windows(rows, column, extend))
    return window_query(random, dataset, *windows)


def event(random, dataset):
    low, high = random.randint(-5, 5), random.randint(-5, 5)

    def windows(rows):
        return reference.event_windows(
            rows, lambda row: row["i"] is not None and row["i"] > low, lambda r: r["d"] is not None and r["d"] < high
        )

    clause = f"EVENT_WINDOW START WITH i > {low} END WITH d < {high}"
    return window_query(random, dataset, *true_for(random, clause, windows))


def count(random, dataset):
    size = random.randint(2, 9)
    step, column = random.choice([size, random.randint(1, size)]), random.choice([None, "d"])

    def windows(rows):
        return reference.count_windows([row for row in rows if not column or row[column] is not None], size, step)

    return window_query(random, dataset, f"COUNT_WINDOW({size}, {step}{', d' if column else ''})", windows)


def fill_clause(mode):
    return "FILL(VALUE, 2.5)" if mode == "VALUE" else f"FILL({mode})"


def fill(random, dataset):
    source, mode = Input(random, dataset, is_bounded=True), random.choice(MODES)
    length = random.choice([30, 60, 180]) * MINUTE_MS

    def evaluate(rows):
        windows = reference.interval_windows(rows, length, length, 0)
        found = {start: max(values(members, "d"), default=None) for start, _, members in windows}
        return reference.fill(found, range(source.first // length * length, source.end, length), mode, 2.5)

    return source.query("_wstart, MAX(d)", f"INTERVAL({length}a) {fill_clause(mode)}", evaluate)


def interp(random, dataset):
    mode, ignore_null = random.choice([*MODES, "NONE"]), random.randrange(2)
    first, step = START_MS + random.randrange(-20, SLOTS // 2) * SLOT_MS, random.choice([10, 25, 180]) * MINUTE_MS
    last = first + random.randrange(SLOTS) * SLOT_MS

    def evaluate(rows):
        samples = reference.points(rows, "d") if ignore_null else [(row["ts"], row["d"]) for row in rows]
        return reference.interp(samples, range(first, last + 1, step), mode, 2.5)

    clause = f"RANGE({first}, {last}) EVERY({step}a) {fill_clause(mode)}"
    return Input(random, dataset).query(f"_irowts, _isfilled, INTERP(d, {ignore_null})", clause, evaluate)


def sequence(random, dataset):
    x, option, size = random.choice(["i", "b", "d", "f"]), random.randrange(4), random.randint(1, 5)

    def states(rows):
        return reference.states(rows, x, lambda value: value >= -size)

    calls = {
        f"DIFF({x}, {option})": lambda rows: reference.diff(rows, x, option),
        f"DERIVATIVE({x}, 1h, {option % 2})": lambda rows: reference.derivative(rows, x, 3_600_000, option % 2),
        f"CSUM({x})": lambda rows: reference.csum(rows, x),
        f"MAVG({x}, {size})": lambda rows: reference.mavg(rows, x, size),
        f"STATECOUNT({x}, 'GE', {-size})": lambda rows: [(time, run) for time, run, _ in states(rows)],
        f"STATEDURATION({x}, 'GE', {-size})": lambda rows: [(time, ticks) for time, _, ticks in states(rows)],
        f"LAG({x}, {size}), LEAD({x}, {size}), FILL_FORWARD({x})": lambda rows: reference.shifted(rows, x, size),
    }
    call = random.choice(list(calls))
    return Input(random, dataset).query(f"ts, {call}", "", calls[call])


def selection(random, dataset):
    size, offset = random.randint(1, 5), random.randrange(3)
    calls = {
        "ts, UNIQUE(s)": lambda rows: reference.unique(rows, "s"),
        f"ts, TAIL(i, {size}, {offset})": lambda rows: [(r["ts"], r["i"]) for r in rows[::-1][offset : offset + size]],
        f"TOP(b, {size})": lambda rows: [(value,) for value in sorted(values(rows, "b"))[-size:]],
        f"BOTTOM(d, {size})": lambda rows: [(value,) for value in sorted(values(rows, "d"))[:size]],
    }
    call = random.choice(list(calls))
    return Input(random, dataset).query(call, "", calls[call], is_ordered=False)


def time_weighted(random, dataset):
    def evaluate(rows):
        for start, end, members in reference.session_windows(rows, 300 * MINUTE_MS):
            yield start, reference.twa(members, "d"), reference.irate(members, "i"), end - start

    return Input(random, dataset).query("_wstart, TWA(d), IRATE(i), ELAPSED(ts)", "SESSION(ts, 5h)", evaluate)


def join_query(random, dataset, join, matches):
    """`join` has a place for an equality. `matches` selects the other table's rows for a time."""
    table, other = random.choice([("r0", "events"), ("readings", "events"), ("events", "readings"), ("r1", "r2")])
    keys = ["k" if name == "events" else "st" for name in (table, other)] if random.random() < 0.4 else None
    others, rows = dataset.rows(other), []
    for row in dataset.rows(table):
        group = [found for found in others if not keys or found[keys[1]] == row[keys[0]] is not None]
        rows += [(row["ts"], match["ts"]) for match in matches(row["ts"], group) or [{"ts": None}]]
    equality = f"x.{keys[0]} = y.{keys[1]}" if keys else None
    return f"SELECT x.ts, y.ts FROM {table} x LEFT {join(f'{other} y', equality)}", rows, False


def asof_join(random, dataset):
    operator, limit = random.choice([">", ">=", "=", "<=", "<"]), random.choice([1, 1, 3])

    def join(other, equality):
        return f"ASOF JOIN {other} ON x.ts {operator} y.ts{f' AND {equality}' if equality else ''} JLIMIT {limit}"

    return join_query(random, dataset, join, lambda time, rows: reference.asof(time, rows, operator, limit))


def window_join(random, dataset):
    start, end = sorted(random.choices([-120, -10, 0, 20, 60], k=2))
    limit = random.choice([2, 1024])

    def join(other, equality):
        return (
            f"WINDOW JOIN {other}{f' ON {equality}' if equality else ''} WINDOW_OFFSET({start}m, {end}m) JLIMIT {limit}"
        )

    def matches(time, rows):
        return [row for row in rows if start * MINUTE_MS <= row["ts"] - time <= end * MINUTE_MS][:limit]

    return join_query(random, dataset, join, matches)


GENERATORS = [interval, session, state, event, count, fill, interp, selection, time_weighted, asof_join, window_join]
GENERATORS += [fill, interp, sequence, sequence, sequence, sequence]


@pytest.mark.parametrize("storage", STORAGES)
@pytest.mark.parametrize("seed", seeds())
def test_random_queries(http, new_database, seed, storage):
    # The order of rows with equal times in a merged timeline is undefined.
    dataset = Dataset(seed, shared_times=False)
    random = Random(f"dialect {seed} {storage}")
    failures, with_rows, total = [], 0, query_count(9 * len(GENERATORS))
    with Database(http, new_database, dataset, storage) as database:
        for number in range(total):
            sql, expected, is_ordered = GENERATORS[number % len(GENERATORS)](random, dataset)
            with_rows += bool(expected)
            if problem := database.check(sql, expected, is_ordered):
                failures.append(f"{sql}\n  {problem}")
    report(failures, seed, storage)
    assert with_rows > total * 0.8, "most queries must return rows"
