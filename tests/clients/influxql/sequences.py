"""Generated sequences of statements and writes. Each function in `KINDS` makes one kind, for a new database."""

import itertools
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from random import Random

from influxql.clauses import quoted
from influxql.dataset import DAY, HOUR, MINUTE, POLICY, SECOND, Dataset
from influxql.queries import queries


@dataclass(frozen=True)
class Statement:
    kind: str
    text: str
    # The parameter `rp`.
    policy: str = ""
    # Whether it reads a name whose type has changed. Then another answer is allowed, if it has a warning or an error.
    may_warn: bool = False
    # Whether it may succeed with a warning where the judge refuses it. A CREATE that would shorten a policy does that.
    may_succeed: bool = False

    @property
    def changes(self) -> bool:
        return " INTO " in self.text or not self.text.startswith(("SELECT", "SHOW"))


@dataclass(frozen=True)
class Write:
    lines: list[str]
    policy: str = ""
    # Whether it changes a field's type. Tidemark may refuse that, and then the judge does not get it either.
    may_fail: bool = False


@dataclass(frozen=True)
class Import:
    """Only the judge gets these writes, and Tidemark imports them from there."""

    writes: list[Write]


Step = Statement | Write | Import


def create_policy(name: str, database: str) -> Statement:
    return Statement("create", f'CREATE RETENTION POLICY "{name}" ON {database} DURATION INF REPLICATION 1')


def into(random: Random, database: str, _today: int) -> Iterator[Step]:
    """Generated queries write their results, which must then have the same points and types."""
    seed = random.randrange(10**6)
    dataset = Dataset(seed)
    yield Statement("create", f"CREATE DATABASE {database}")
    yield from (create_policy(name, database) for name in (POLICY, "rollup"))
    yield from (Write(lines, policy) for policy, lines in dataset.lines.items())
    # Of several rows with one time and series, the last is kept, so their order must be defined.
    chosen = (q for q in queries(seed, dataset, database) if q.text.startswith("SELECT") and not q.is_unordered)
    for index, query in enumerate(itertools.islice(chosen, 20)):
        target = random.choice(["", "", "rollup.", f"{database}.rollup.", f"{database}.."]) + f'"result {index}"'
        # The judge sees the field types of earlier results only in their policies and weeks, so those are not read.
        text = query.text.replace("FROM /.*/", "FROM /^[^r]/")
        yield Statement(query.kind, text.replace(" FROM ", f" INTO {target} FROM ", 1))
        yield Statement(f"{query.kind}, points", f"SELECT * FROM {target} GROUP BY *")
        yield Statement(f"{query.kind}, types", f"SHOW FIELD KEYS FROM {target}")


class Policies:
    """Creates, alters and drops policies, writes to them, and copies points between them.

    Points are about 2 or 100 days old, and no duration is close to either. A policy that may have old points is not
    shortened below their age, because the servers remove expired points at different times.

    The manual lists two more cases where only the judge refuses a CREATE, and they are left out: the policy exists with
    this duration and another shard duration, or it is the `autogen` that no statement has given a duration.
    """

    NAMES = ["autogen", "week", "1d", "Long term"]
    SHORT, LONG = ["7d", "30d", "240h0m0s"], ["52w", "26280h", "INF"]

    def __init__(self, random: Random, database: str, today: int) -> None:
        self.random, self.database, self.today = random, database, today
        self.default = "autogen"
        # The statement that created each policy.
        self.existing: dict[str, str] = {}
        self.durations: dict[str, str] = {}
        self.with_altered_shards: set[str] = set()
        self.with_old_points: set[str] = set()
        self.values = iter(random.sample(range(-1000, 6400), 2000))

    def steps(self) -> Iterator[Step]:
        text = f"CREATE DATABASE {self.database}"
        if self.random.random() < 0.5:
            self.default = self.random.choice(self.NAMES)
            self.durations[self.default] = duration = self.duration(self.default)
            text += f" WITH DURATION {duration}{self.shards()} NAME {quoted(self.default)}"
        self.existing[self.default] = text
        yield Statement("create database", text)
        weights = {self.create: 4, self.repeat: 1, self.alter: 3, self.drop: 1, self.write: 6, self.copy: 4}
        for action in self.random.choices(list(weights), list(weights.values()), k=20):
            yield from action()
        for name in self.NAMES:
            yield self.read(name)

    def duration(self, name: str) -> str:
        return self.random.choice(self.LONG if name in self.with_old_points else self.SHORT + self.LONG)

    def shards(self) -> str:
        return self.random.choice(["", "", " SHARD DURATION 1d"])

    def policy(self) -> str:
        return self.random.choice(list(self.existing))

    def change(self, kind: str, text: str) -> Iterator[Step]:
        yield Statement(kind, text, may_succeed=text.startswith("CREATE"))
        yield Statement(f"{kind}, list", f"SHOW RETENTION POLICIES ON {self.database}")

    def create(self) -> Iterator[Step]:
        """If the policy exists, that fails unless it has these settings."""
        name, default = self.random.choice(self.NAMES), self.random.choice(["", "", "", " DEFAULT"])
        duration = self.duration(name)
        if name in self.existing and self.durations.get(name, duration) == duration:
            return
        settings = f"DURATION {duration} REPLICATION 1{self.shards()}{default}"
        text = f"CREATE RETENTION POLICY {quoted(name)} ON {self.database} {settings}"
        kind = "create again" if name in self.existing else "create"
        if name not in self.existing:
            self.existing[name], self.durations[name] = text, duration
            self.default = name if default else self.default
        yield from self.change(kind + default.lower(), text)

    def repeat(self) -> Iterator[Step]:
        name = self.policy()
        if name not in self.with_altered_shards or f" DURATION {self.durations[name]} " not in self.existing[name]:
            yield from self.change("repeat", self.existing[name])

    def alter(self) -> Iterator[Step]:
        name = self.policy() if self.random.random() < 0.9 else "absent"
        text = f"ALTER RETENTION POLICY {quoted(name)} ON {self.database}"
        if self.random.random() < 0.25:
            self.default = name if name in self.existing else self.default
            yield from self.change("alter default", f"{text} DEFAULT")
            return
        self.durations[name], shards = self.duration(name), self.shards()
        if shards:
            self.with_altered_shards.add(name)
        yield from self.change("alter", f"{text} DURATION {self.durations[name].replace('INF', '0s')}{shards}")

    def drop(self) -> Iterator[Step]:
        name = self.random.choice([name for name in self.NAMES if name != self.default])
        self.existing.pop(name, None)
        self.with_old_points.discard(name)
        self.with_altered_shards.discard(name)
        yield from self.change("drop", f"DROP RETENTION POLICY {quoted(name)} ON {self.database}")
        yield self.read(name)

    def write(self) -> Iterator[Step]:
        """A short policy refuses the old points, and keeps the others."""
        name, ages = self.policy(), self.random.choice([[2], [2], [100], [2, 100]])
        if 100 in ages:
            self.with_old_points.add(name)
        lines = [
            f"{measurement},host={host} v={next(self.values) / 64},n={self.random.randint(0, 9)}i {time}"
            for measurement, host, age in itertools.product(["cpu", "mem"], "ab", ages)
            for time in self.random.sample(range(self.today - age * DAY, self.today - (age - 1) * DAY, 2 * HOUR), 3)
        ]
        yield Write(lines, "" if name == self.default and self.random.random() < 0.5 else name)
        yield self.read(name)

    def copy(self) -> Iterator[Step]:
        source, target, age = self.policy(), self.policy(), self.random.choice([2, 2, 101])
        if age > 2:
            self.with_old_points.add(target)
        columns, window = self.random.choice(
            [
                ("*", ""),
                ("v * 2 AS v", ""),
                ("mean(v) AS v, max(n) AS n", "time(6h), "),
                ("sum(v) AS v, count(n) AS n", "time(1d), "),
                ("last(v) AS v", "time(12h, 1h), "),
            ]
        )
        measurements, name = self.random.choice([("/.*/", ":MEASUREMENT"), ("cpu", ":MEASUREMENT"), ("cpu", "mem")])
        database = self.random.choice(["", f"{self.database}."])
        yield Statement(
            "copy",
            f"SELECT {columns} INTO {database}{quoted(target)}.{name} FROM {quoted(source)}.{measurements}"
            f" WHERE time >= {self.today - age * DAY} AND time < {self.today} GROUP BY {window}host"
            + (" fill(none)" if window else ""),
        )
        yield self.read(target)

    def read(self, name: str) -> Statement:
        """Names the policy in one of three ways."""
        way = self.random.choice(["source", "parameter", *(["default"] if name == self.default else [])])
        prefix = f"{quoted(name)}." if way == "source" else ""
        text = f"SELECT v, n FROM {prefix}cpu, {prefix}mem GROUP BY host"
        return Statement("read", text, name if way == "parameter" else "")


def policies(random: Random, database: str, today: int) -> Iterator[Step]:
    return Policies(random, database, today).steps()


@dataclass(frozen=True)
class Part:
    """A day of one policy. The judge has each part in a shard of its own, with its own types."""

    policy: str
    start: int

    def times(self, random: Random, series: int) -> list[int]:
        return [self.start + step * 30 * MINUTE + series * SECOND for step in sorted(random.sample(range(48), 8))]

    @property
    def range(self) -> str:
        return f"time >= {self.start} AND time < {self.start + DAY}"


def two_parts(random: Random, today: int) -> list[Part]:
    return [Part("autogen", today - 30 * DAY), Part(random.choice(["autogen", "rollup"]), today - 2 * DAY)]


def load(random: Random, database: str, writes: list[Write]) -> Iterator[Step]:
    yield Statement("create", f"CREATE DATABASE {database}")
    yield create_policy("rollup", database)
    yield from [Import(writes)] if random.random() < 0.3 else writes


VALUES = {
    "integer": ["0i", "1i", "3i", "16i", "21i", "100i"],
    "float": ["0", "1", "2.5", "16", "-0.25", "100.5"],
    "boolean": ["true", "false"],
    "string": ['"on"', '"off"', '"3"', '"2.5"'],
}
# The columns and conditions that a user writes for each type.
NUMBER_COLUMNS = ["x", "x * 2", "x / 2", "x % 2", "difference(x)", "top(x, 2)"]
NUMBER_CALLS = ["count(x)", "first(x)", "last(x)", "max(x)", "min(x)", "sum(x)", "mean(x)", "median(x)", "spread(x)"]
NUMBER_CONDITIONS = ["x > 2", "x = 1", "x != 0", "x <= 2.5", "x + 1 > 3"]
OTHER_CALLS = ["count(x)", "first(x)", "last(x)", "count(distinct(x))"]
USES = {
    "integer": ([*NUMBER_COLUMNS, "x & 5", "x | 2"], NUMBER_CALLS, [*NUMBER_CONDITIONS, "x & 16 = 16"]),
    "float": (NUMBER_COLUMNS, NUMBER_CALLS, NUMBER_CONDITIONS),
    "boolean": (["x"], OTHER_CALLS, ["x = true", "x != true", "x = false"]),
    "string": (["x"], OTHER_CALLS, ["x = 'on'", "x != '3'", "x =~ /^o/"]),
}


def changed_type(random: Random, database: str, today: int) -> Iterator[Step]:
    """The field `x` has another type in each part. The field `v` keeps its type, so its answers must be equal."""
    parts = two_parts(random, today)
    types = random.sample(list(VALUES) if random.random() < 0.7 else ["integer", "float"], 2)
    writes = []
    for part, own in zip(parts, types, strict=True):
        points = [(host, time) for index, host in enumerate("ab") for time in part.times(random, index)]
        writes.append(Write([f"m,host={host} v={random.randint(0, 99)} {time}" for host, time in points], part.policy))
        lines = [f"m,host={host} x={random.choice(VALUES[own])} {time}" for host, time in points]
        writes.append(Write(lines, part.policy, may_fail=part != parts[0]))
    # As the manual says, `fill(linear)` gives fractions in a widened column, and none while all means are whole.
    fills = {"integer": ["0"], "float": ["0", "linear"]}
    if types == ["integer", "float"] and parts[1].policy == "rollup":
        fills["float"] = ["0"]
        # The usual way to get there.
        parts[1] = Part("rollup", parts[0].start)
        yield from load(random, database, writes[:2])
        columns = "mean(x) AS x, max(v) AS v INTO rollup.m"
        yield Statement("rollup", f"SELECT {columns} FROM m WHERE {parts[0].range} GROUP BY time(2h), host")
    else:
        steps = list(load(random, database, writes))
        yield from steps
        # As its manual says, the import stores old booleans as 1 and 0 if the field is a number now.
        if isinstance(steps[-1], Import) and types[0] == "boolean" and types[1] != "string":
            parts, types = [parts[1]] * 2, [types[1]] * 2
    for _ in range(25):
        part, own = random.choice(list(zip(parts, types, strict=True)))
        column, call, condition = map(random.choice, USES[own])
        source, tags = f"FROM {part.policy}.m WHERE {part.range}", random.choice(["", " GROUP BY host"])
        # The series of a rollup have the same times, so they are not merged.
        tags = " GROUP BY host" if part.start == parts[0].start and part != parts[0] else tags
        fill = random.choice(["null", "none", "previous", *fills.get(own, [])])
        forms = {
            "column": f"SELECT {column} {source}{tags}",
            "total": f"SELECT {call} {source}{tags}",
            "windows": f"SELECT {call} {source} GROUP BY time(2h), host fill({fill})",
            "condition": f"SELECT {random.choice(['v', 'count(v)'])} {source} AND {condition}{tags}",
            "other field": f"SELECT {random.choice(['v', 'mean(v)'])} {source}{tags}",
        }
        form, text = random.choice(list(forms.items()))
        yield Statement(f"{' then '.join(types)}, {form} of {own}", text, may_warn=form != "other field")


def field_and_tag(random: Random, database: str, today: int) -> Iterator[Step]:
    """The key `room` is a field in one part, usually the first, and a tag in the other."""
    parts = two_parts(random, today)
    roles = ["field", "tag"] if random.random() < 0.75 else ["tag", "field"]
    writes = []
    for part, role in zip(parts, roles, strict=True):
        form = 'm,host={0} v={2},room="{1}" {3}' if role == "field" else "m,host={0},room={1} v={2} {3}"
        lines = [
            form.format(host, room, random.randint(0, 99), time)
            for index, (host, room) in enumerate(itertools.product("ab", ["hall", "attic"]))
            for time in part.times(random, index)
        ]
        writes.append(Write(lines, part.policy))
    yield from load(random, database, writes)
    for _ in range(25):
        part, role = random.choice(list(zip(parts, roles, strict=True)))
        key = random.choice(["room", "room", "room", f"room::{role}"])
        test = random.choice(["= 'hall'", "!= 'hall'", "=~ /tt/", "!~ /tt/", "= 'cellar'"])
        condition = random.choice(["{}", "{}", "{} AND host = 'a'", "({} OR v > 50)"]).format(f"{key} {test}")
        source = f"FROM {part.policy}.m WHERE {part.range}"
        forms = {
            "condition": f"SELECT {random.choice(['v', 'mean(v)', 'last(v)'])} {source} AND {condition}",
            "windows": f"SELECT sum(v) {source} AND {condition} GROUP BY time(6h), host",
            "column": f"SELECT {random.choice(['v', 'last(v)'])}, {key} {source}",
            "group": f"SELECT count(v) {source} GROUP BY room",
            "subquery": f"SELECT max(v) FROM (SELECT v FROM {part.policy}.m WHERE {condition}) WHERE {part.range}",
        }
        form, text = random.choice(list(forms.items()))
        yield Statement(f"{form} of {role}", text)
    # The judge refuses to delete by a key that became a field.
    if roles[0] == "field":
        yield Statement("delete", random.choice(["DELETE", "DROP SERIES"]) + " FROM m WHERE room = 'hall'")
    for part in parts:
        yield Statement("delete, read", f"SELECT count(v) FROM {part.policy}.m WHERE {part.range} GROUP BY host")


KINDS: list[Callable[[Random, str, int], Iterator[Step]]] = [
    into,
    policies,
    changed_type,
    field_and_tag,
    policies,
    changed_type,
]


def sequence(seed: int, database: str, today: int) -> tuple[str, list[Step]]:
    """The kind and the steps. `today` is the last midnight in UTC, because durations count back from now."""
    kind = KINDS[seed % len(KINDS)]
    return kind.__name__, list(kind(Random(f"sequence {seed}"), database, today))
