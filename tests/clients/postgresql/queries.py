"""Random queries. Each has only one right answer: where the order of rows matters, the keys of the tables end it."""

import itertools
from collections.abc import Callable
from dataclasses import replace
from random import Random

from postgresql import forms
from postgresql.compare import EQUAL, NEAR, SCALED
from postgresql.dataset import CHILDREN, EVENTS, KINDS, TAG_KINDS, Dataset
from postgresql.documented import Difference
from postgresql.expressions import AMBIGUOUS, Expressions, Scope
from postgresql.tree import COLUMN, FINAL_ORDER, NOTHING, Node, listed, node, optional, sequence

EXACT = "c"
DIRECTIONS = ["", "", " DESC", " NULLS FIRST", " DESC NULLS LAST"]
JOINS = ["", "LEFT ", "LEFT ", "RIGHT ", "FULL "]
LIMITS = [" LIMIT 1", " LIMIT 3", " LIMIT 5 OFFSET 2", " OFFSET 4", " FETCH FIRST 2 ROWS ONLY"]


class Queries:
    def __init__(self, random: Random, dataset: Dataset) -> None:
        self.random, self.dataset = random, dataset
        self.numbers = itertools.count(1)

    def query(self) -> Node:
        shapes: dict[Callable[[], Node], int] = {
            self.values: 20,
            self.one_row: 8,
            self.filtered: 14,
            self.grouped: 15,
            self.windows: 15,
            self.calendar_frame: 2,
            self.distinct_on: 4,
            self.distinct: 3,
            self.with_subquery: 12,
            self.set_operation: 4,
            self.join_using: 2,
            self.lateral: 2,
            self.recursive: 1,
            self.series: 1,
            self.calendar_series: 1,
        }
        return self.random.choices(list(shapes), list(shapes.values()))[0]()

    # Parts

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def depth(self) -> int:
        return self.random.choice([0, 1, 1, 1, 2, 2, 3])

    def over(self, scope: Scope) -> Expressions:
        return Expressions(self.random, self.dataset, scope)

    def table(self, name: str = "") -> Scope:
        name = name or self.random.choice(["readings"] * 5 + ["events", self.random.choice(list(CHILDREN))])
        alias, kinds = f"t{next(self.numbers)}", KINDS if name == "events" else KINDS | TAG_KINDS
        return Scope(f"{name} {alias}", {f"{alias}.{column}": kind for column, kind in kinds.items()}, (f"{alias}.k",))

    def source(self) -> tuple[Node, Expressions]:
        """A FROM clause, and expressions over it."""
        if self.chance(0.13):
            return self.join()
        if self.chance(0.12):
            return self.derived()
        scope = self.table()
        return Node(scope.source), self.over(scope)

    def join(self) -> tuple[Node, Expressions]:
        left = self.table()
        source = Node(left.source)
        for names in [["events", "events", "r1", "readings"], ["events"]][: 2 if self.chance(0.2) else 1]:
            right, kind = self.table(self.random.choice(names)), self.random.choice(JOINS)
            key_type = self.over(left).any_type()
            keys = [self.over(side).column(key_type).sql() for side in (left, right)]
            operator = self.random.choice(["="] * 5 + ["IS NOT DISTINCT FROM", "<"]) if kind != "FULL " else "="
            left += right
            more = optional(" AND {}", self.over(left).value("bool", 1)) if self.chance(0.4) else NOTHING
            source = node(f"{{}} {kind}JOIN {right.source} ON ({{}} {operator} {{}}){{}}", source, *keys, more)
        return source, self.over(left)

    def derived(self) -> tuple[Node, Expressions]:
        inner, alias = self.over(self.table()), f"t{next(self.numbers)}"
        kinds = {f"v{number}": inner.any_type() for number in range(3)}
        items = [optional(f", {{}} AS {name}", inner.value(kind, 1)) for name, kind in kinds.items()]
        if self.chance(0.5):
            kinds["place"] = "int"
            rank = self.random.choice(["row_number()", "rank()", "count(*)"])
            order = self.order(inner, inner.scope.keys if rank == "row_number()" else ())
            items.append(optional(f", {rank} OVER ({{}}ORDER BY {{}}) AS place", self.partition(inner), order))
        limit = optional(" ORDER BY {}{}", self.order(inner, inner.scope.keys), self.random.choice(LIMITS))
        template = f"(SELECT k, ts, f, x{{}} FROM {inner.scope.source}{{}}{{}}) {alias}"
        query = node(template, sequence(*items), self.where(inner, 0.4), limit if self.chance(0.25) else NOTHING)
        kinds |= {name: KINDS[name] for name in ["k", "ts", "f", "x"]}
        columns = {f"{alias}.{name}": kind for name, kind in kinds.items()}
        return query, self.over(Scope(query.sql(), columns, (f"{alias}.k",)))

    def where(self, values: Expressions, share: float) -> Node:
        return optional(" WHERE {}", values.value("bool", 1 + self.depth() // 2)) if self.chance(share) else NOTHING

    def order(self, values: Expressions, keys: tuple[str, ...]) -> Node:
        value = values.column("instant") if self.chance(0.3) else self.key(values, values.any_type())
        return node(", ".join(["{}" + self.random.choice(DIRECTIONS), *keys]), value)

    def final_order(self, order: Node, share: float) -> Node:
        limit = optional(self.random.choice(LIMITS)) if self.chance(0.6) else NOTHING
        return optional(" ORDER BY {}{}", order, limit, kind=FINAL_ORDER) if self.chance(share) else NOTHING

    def partition(self, values: Expressions) -> Node:
        key = values.column(self.random.choice(["small", "small", "text", "bool", "date", "double"]))
        return optional("PARTITION BY {} ", key) if self.chance(0.7) else NOTHING

    def column(self, value: Node, comparison: str = EXACT) -> Node:
        return optional(f", {{}} AS {comparison}{next(self.numbers)}", value, kind=COLUMN)

    def selected(self, values: Expressions) -> Node:
        depth = max(self.depth(), 1)
        for share, choices, comparison in [
            (0.03, forms.EXTRACTS, EXACT),
            (0.01, forms.SCALED_VALUES, SCALED),
            (0.02, forms.EQUAL_VALUES, EQUAL),
            (0.02, forms.NEAR_VALUES, NEAR),
        ]:
            if self.chance(share):
                return self.column(values.one_of(choices, "", depth), comparison)
        return self.column(values.value(values.any_type(), depth))

    def select(self, values: Expressions, columns: list[Node], source: Node, *clauses: Node) -> Node:
        """Selects the keys and `columns`."""
        keys = ", ".join(f"{key} AS k{number}" for number, key in enumerate(values.scope.keys))
        return node(f"SELECT {keys}{{}} FROM {{}}{{}}", sequence(*columns), source, sequence(*clauses))

    def aggregate(self, values: Expressions, is_window: bool) -> tuple[Node, str]:
        """A call, and how its result is compared."""
        exact = [form for choices in forms.AGGREGATES.values() for form in choices]
        groups = [(exact, EXACT)] * 4 + [(forms.EQUAL_AGGREGATES, EQUAL)] * 2 + [(forms.NEAR_AGGREGATES, NEAR)]
        if not is_window:
            groups += [(forms.GROUP_AGGREGATES, EXACT)] * 2 + [(forms.NEAR_GROUP_AGGREGATES, NEAR)]
        choices, comparison = self.random.choice(groups)
        call = values.one_of(choices, "", self.random.choice([1, 1, 2]))
        only = optional(" FILTER (WHERE {})", values.value("bool", 1)) if self.chance(0.15) else NOTHING
        return sequence(call, only), comparison

    def frame(self, units: str, offsets: list[str]) -> Node:
        bounds = ["UNBOUNDED PRECEDING", "{} PRECEDING", "CURRENT ROW", "{} FOLLOWING", "UNBOUNDED FOLLOWING"]
        usable = range(5) if offsets else [0, 2, 4]
        start = self.random.choice([index for index in usable if index < 4])
        end = self.random.choice([index for index in usable if index >= max(start, 1)])
        first, last = (bounds[index].format(self.random.choice(offsets or [""])) for index in (start, end))
        return optional(
            f" {units} {first}" if end == 2 and self.chance(0.5) else f" {units} BETWEEN {first} AND {last}"
        )

    # Shapes

    def values(self) -> Node:
        source, values = self.source()
        columns = [self.selected(values) for _ in range(self.random.randint(1, 3))]
        order = self.final_order(self.order(values, values.scope.keys), 0.3)
        return self.select(values, columns, source, self.where(values, 0.2), order)

    def one_row(self) -> Node:
        """An error in another row cannot hide the result."""
        table = self.table()
        values = self.over(table if self.chance(0.5) else replace(table, columns={}))
        where = Node(f" WHERE {table.keys[0]} = {self.random.randrange(EVENTS)}")
        return self.select(values, [self.selected(values) for _ in range(3)], Node(table.source), where)

    def filtered(self) -> Node:
        source, values = self.source()
        where = node(" WHERE {}", values.value("bool", max(self.depth(), 1)))
        return self.select(values, [], source, where, self.final_order(self.order(values, values.scope.keys), 0.2))

    def grouped(self) -> Node:
        source, values = self.source()
        kinds = [values.any_type() for _ in range(self.random.choice([0, 1, 1, 1, 2]))]
        keys = [self.key(values, kind) for kind in kinds]
        names = [f"{EQUAL if kind in AMBIGUOUS else EXACT}{next(self.numbers)}" for kind in kinds]
        columns = [node(f", {{}} AS {name}", key) for key, name in zip(keys, names, strict=True)]
        columns += [self.column(*self.aggregate(values, False)) for _ in range(self.random.randint(1, 3))]
        clauses = [self.where(values, 0.3)]
        has_sets = bool(keys) and self.chance(0.15)
        if has_sets:
            sets = self.random.choice(["ROLLUP ({})", "CUBE ({})", "GROUPING SETS (({}), ())"])
            apart = (Difference.INTERVAL_SETS, "({0}, ({0})::text)")
            members = [Node("{}", (key,), documented=apart) if key.kind == "interval" else key for key in keys]
            clauses.append(node(f" GROUP BY {sets}", listed(members)))
            columns.append(node(", grouping({}) AS sets", listed(keys)))
            names.append("sets")
        elif keys:
            clauses.append(node(" GROUP BY {}", listed(keys)))
        if self.chance(0.2):
            kind = self.random.choice(list(forms.AGGREGATES))
            call, operator = values.one_of(forms.AGGREGATES[kind], "", 1), self.random.choice(forms.WORDS["compare"])
            clauses.append(optional(f" HAVING {{}} {operator} {{}}", call, values.literal(kind).sql()))
        query = node("SELECT count(*) AS n{} FROM {}{}", sequence(*columns), source, sequence(*clauses))
        first = ["n DESC"] if self.chance(0.3) else []
        order = self.final_order(Node(", ".join(first + self.directed(names))), 0.3 if keys else 0)
        # PostgreSQL 15 drops a sort key that WHERE makes constant, although grouping sets then make it NULL.
        return node("SELECT * FROM ({} OFFSET 0) t{}" if has_sets and order.children else "{}{}", query, order)

    def key(self, values: Expressions, kind: str) -> Node:
        """A value to group or sort by. There, a bare constant would mean something else."""
        value = values.value(kind, self.depth() // 2)
        return value if any(name in value.sql() for name in values.scope.columns) else Node(values.scope.keys[0])

    def directed(self, names: list[str]) -> list[str]:
        return [name + self.random.choice(DIRECTIONS) for name in names]

    def windows(self) -> Node:
        source, values = self.source()
        columns, named = [], []
        for _ in range(self.random.randint(1, 2)):
            call, comparison = self.aggregate(values, True)
            match self.random.choice(["whole", "peers", "rows", "rows", "rows", "range", "range"]):
                case "whole":
                    order, frame = NOTHING, NOTHING
                case "peers":
                    order = node("ORDER BY {}", self.order(values, ()))
                    frame = self.frame(*self.random.choice([("RANGE", []), ("GROUPS", ["0", "1", "2"])]))
                    if self.chance(0.4):
                        call, comparison = values.one_of(forms.RANKS, "", 1), EXACT
                case "rows":
                    order = node("ORDER BY {}", self.order(values, values.scope.keys))
                    frame = self.frame("ROWS", ["0", "1", "2", "5"]) if self.chance(0.7) else NOTHING
                    if self.chance(0.5):
                        call, comparison = values.one_of(forms.POSITIONS, "", 1), EXACT
                case _:
                    kind = self.random.choice(list(forms.RANGE_OFFSETS))
                    order = node("ORDER BY {}" + self.random.choice(DIRECTIONS), values.column(kind))
                    frame = self.frame("RANGE", forms.RANGE_OFFSETS[kind])
            partition, name = self.partition(values), f"w{next(self.numbers)}"
            match self.random.choice(["inline"] * 4 + ["named", "extended", "chained"]):
                case "inline":
                    window = node("({}{}{})", partition, order, frame)
                case "named":
                    window = Node(name)
                    named.append(node(f"{name} AS ({{}}{{}}{{}})", partition, order, frame))
                case "extended":
                    window = node(f"({name} {{}}{{}})", order, frame)
                    named.append(node(f"{name} AS ({{}})", partition))
                case _:
                    window = node(f"({name}b{{}})", frame)
                    named.append(node(f"{name} AS ({{}}), {name}b AS ({name} {{}})", partition, order))
            columns.append(self.column(node("{} OVER {}", call, window), comparison))
        clause = node(" WINDOW {}", listed(named)) if named else NOTHING
        order = self.final_order(self.order(values, values.scope.keys), 0.15)
        return self.select(values, columns, source, self.where(values, 0.2), clause, order)

    def calendar_frame(self) -> Node:
        """A frame of days or months, whose length changes with the clock."""
        step = f"INTERVAL '{self.random.choice(['1 day', '1 day', '2 days', '7 days', '1 month', '1 day 1 hour'])}'"
        partition, same = self.random.choice([("", ""), ("PARTITION BY tbname ", " AND tbname = t.tbname")])
        # The bounds of a frame never move back, also where the clock does.
        bound = f"(SELECT max(shift(ts, {{}}{step})) FROM readings WHERE ts <= t.ts{same})"
        frame, rows = self.random.choice(
            [
                (f"{step} PRECEDING AND CURRENT ROW", f"{bound.format('-')} AND t.ts"),
                (f"CURRENT ROW AND {step} FOLLOWING", f"t.ts AND {bound.format('')}"),
            ]
        )
        call = self.random.choice(["count(*)", "sum(k)", "min(ts)", "max(k)"])
        spelled_out = f"(SELECT {call} FROM readings WHERE ts BETWEEN {rows}{same})"
        value = Node(f"{call} OVER ({partition}ORDER BY ts RANGE BETWEEN {frame})")
        value = replace(value, documented=(Difference.REPEATED_TIME, spelled_out))
        return node("SELECT k, {} AS c FROM readings t", value)

    def distinct_on(self) -> Node:
        source, values = self.source()
        key = self.key(values, values.any_type())
        columns = [self.column(key), self.selected(values)][self.random.randrange(2) :]
        first = node("{}" + self.random.choice(DIRECTIONS) + ", {}", key, self.order(values, values.scope.keys))
        order = replace(self.final_order(first, 1), is_optional=False)
        query = self.select(values, columns, source, self.where(values, 0.3), order)
        template = query.template.replace("SELECT", "SELECT DISTINCT ON ({})")
        return Node(template, (key, *query.children))

    def distinct(self) -> Node:
        source, values = self.source()
        kinds = [values.any_type(), values.any_type()][: self.random.randint(1, 2)]
        names = [f"{EQUAL if kind in AMBIGUOUS else EXACT}{number}" for number, kind in enumerate(kinds)]
        columns = [node(f"{{}} AS {name}", values.value(kind, 1)) for name, kind in zip(names, kinds, strict=True)]
        order = self.final_order(Node(", ".join(self.directed(names))), 0.4)
        return node("SELECT DISTINCT {} FROM {}{}{}", listed(columns), source, self.where(values, 0.3), order)

    def with_subquery(self) -> Node:
        source, values = self.source()
        condition = self.subquery(values)
        if self.chance(0.35):
            return self.select(values, [self.column(condition)], source)
        template = self.random.choice(["{0}", "{0}", "NOT {0}", "{0} AND {1}", "{0} OR {1}"])
        return self.select(values, [], source, node(f" WHERE {template}", condition, values.value("bool", 1)))

    def subquery(self, outer: Expressions) -> Node:
        """A condition with a subquery."""
        table = self.table()
        inner, both, kind = self.over(table), self.over(outer.scope + table), outer.any_type()
        link = self.random.choice(["small", "small", "int", "text", "instant", "double"])
        operator = self.random.choice(["="] * 4 + ["<", "<>"])
        correlation = optional(f" AND {{}} {operator} {{}}", inner.column(link), outer.column(link))
        condition = optional(" AND {}", (both if self.chance(0.15) else inner).value("bool", 1))
        conditions = [part for part in (correlation, condition) if self.chance(0.6)]
        rest = node(f"FROM {table.source} WHERE true{{}}", sequence(*conditions))
        if self.chance(0.15):
            # The outer query is seen through another level.
            alias, order = table.source.split()[1], self.order(inner, table.keys)
            names, limit = ", ".join(table.columns), self.random.choice(LIMITS)
            rest = node(f"FROM (SELECT {names} {{}}{{}}) {alias}", rest, optional(f" ORDER BY {{}}{limit}", order))
        left, item = outer.value(kind, self.depth() // 2), inner.value(kind, self.depth() // 2)
        compare, negation = self.random.choice(forms.WORDS["compare"]), self.random.choice(["", "NOT "])
        match self.random.choice(["exists", "exists", "in", "in", "quantified", "aggregate", "aggregate", "first"]):
            case "exists":
                limit = optional(self.random.choice(LIMITS[:4])) if self.chance(0.2) else NOTHING
                return node(f"({negation}EXISTS (SELECT 1 {{}}{{}}))", rest, limit)
            case "in":
                return node(f"({{}} {negation}IN (SELECT {{}} {{}}))", left, item, rest)
            case "quantified":
                quantifier = self.random.choice(["ANY", "ALL"])
                return node(f"({{}} {compare} {quantifier} (SELECT {{}} {{}}))", left, item, rest)
            case "aggregate":
                kind = self.random.choice(list(forms.AGGREGATES))
                call = inner.one_of(forms.AGGREGATES[kind], "", 1)
                return node(f"({{}} {compare} (SELECT {{}} {{}}))", outer.column(kind), call, rest)
        order = self.order(inner, table.keys)
        return node(f"({{}} {compare} (SELECT {{}} {{}} ORDER BY {{}} LIMIT 1))", left, item, rest, order)

    def set_operation(self) -> Node:
        left, right = self.over(self.table()), self.over(self.table())
        kinds = [left.any_type()] * 2
        if self.chance(0.25):
            kinds = self.random.sample(["int", "decimal", "double"], 2)
        name = EQUAL if set(kinds) & set(AMBIGUOUS) else EXACT
        sides = [
            node(f"SELECT {{}} AS {name} FROM {side.scope.source}{{}}", side.value(kind, 1), self.where(side, 0.4))
            for side, kind in zip((left, right), kinds, strict=True)
        ]
        operator = self.random.choice(["UNION", "INTERSECT", "EXCEPT"]) + self.random.choice(["", " ALL"])
        query = node(f"{{}} {operator} {{}}", *sides)
        if self.chance(0.3):
            query = node("WITH w AS ({}) SELECT * FROM w", query)
        return sequence(query, self.final_order(Node(self.directed([name])[0]), 0.3))

    def join_using(self) -> Node:
        """The second table may be grouped, or a list of values."""
        name = self.random.choice(["g", "i", "c", "f", "s", "ts"])
        constants = self.over(Scope("", {}, ()))
        rows = ", ".join(f"({constants.literal(KINDS[name]).sql()}, {number})" for number in range(3))
        grouped = f"SELECT {name}, count(*) FROM events GROUP BY 1"
        other = self.random.choice([f"SELECT {name}, k FROM r2", grouped, f"VALUES {rows}"])
        kind, label = self.random.choice(JOINS), EQUAL if name == "f" else EXACT
        return Node(f"SELECT k, n, {name} AS {label} FROM readings {kind}JOIN ({other}) t ({name}, n) USING ({name})")

    def lateral(self) -> Node:
        outer, table = self.over(self.table()), self.table()
        inner, link = self.over(table), self.random.choice(["small", "int", "text", "instant"])
        operator = self.random.choice(["=", "=", "<"])
        rest = node(f"FROM {table.source} WHERE {{}} {operator} {{}}", inner.column(link), outer.column(link))
        if self.chance(0.4):
            rows = node("SELECT {} AS v {}", inner.one_of(forms.AGGREGATES["int"], "", 1), rest)
        else:
            order, limit = self.order(inner, table.keys), self.random.choice(LIMITS)
            rows = node(f"SELECT {table.keys[0]} AS v {{}}{{}}", rest, optional(f" ORDER BY {{}}{limit}", order))
        join = self.random.choice([", LATERAL ({}) t", " LEFT JOIN LATERAL ({}) t ON true"])
        return self.select(outer, [Node(", t.v")], node(outer.scope.source + join, rows))

    def recursive(self) -> Node:
        start, step = self.random.choice(
            [
                ("1", "v * 2"),
                ("100.0", "v * 1.05"),
                ("0.5", "v + 0.25"),
                ("1.5::float8", "v / 3"),
                ("'a'::text", "v || n"),
                ("DATE '2024-02-27'", "v + 1"),
                ("TIMESTAMP '2024-01-31'", "v + INTERVAL '1 month'"),
                ("INTERVAL '1 hour'", "v * 3"),
            ]
        )
        union, steps = self.random.choice(["UNION", "UNION ALL"]), self.random.randint(1, 4)
        rounds = f"SELECT 0, {start} {union} SELECT n + 1, {step} FROM w WHERE n < {steps}"
        return Node(f"WITH RECURSIVE w (n, v) AS ({rounds}) SELECT n, v FROM w")

    def series(self) -> Node:
        """Counts the rows of each hour or day, also of those without rows."""
        unit, steps = self.random.choice(["hour", "day"]), self.random.randint(0, 5)
        start = f"date_trunc('{unit}', TIMESTAMPTZ '{self.random.choice(self.dataset.times)}')"
        series = f"generate_series({start}, {start} + INTERVAL '{steps} {unit}', INTERVAL '1 {unit}')"
        joined = f"{series} AS t (start) LEFT JOIN readings ON date_trunc('{unit}', ts) = start"
        return Node(f"SELECT start, count(k) AS n FROM {joined} GROUP BY start")

    def calendar_series(self) -> Node:
        start = f"TIMESTAMPTZ '{self.random.choice(self.dataset.times)}'"
        end, step = f"{start} + INTERVAL '800 hours'", self.random.choice(["'1 day'", "'1 month'", "'1 day 1 hour'"])
        steps = f"SELECT {start} UNION ALL SELECT shift(c, {step}) FROM t WHERE shift(c, {step}) <= {end}"
        spelled_out = (Difference.REPEATED_TIME, f"WITH RECURSIVE t (c) AS ({steps}) SELECT c FROM t")
        return Node(f"SELECT c FROM generate_series({start}, {end}, INTERVAL {step}) t (c)", documented=spelled_out)
