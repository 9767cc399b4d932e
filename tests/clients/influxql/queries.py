"""Generated queries. Each function here makes one kind."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from random import Random

from influxql.clauses import AGGREGATES, Clauses, quoted
from influxql.dataset import CPU, GRID, POLICY, Dataset


@dataclass(frozen=True)
class Query:
    kind: str
    text: str
    epoch: str = ""
    # Whether rows with the same time may come in any order.
    is_unordered: bool = False


def builder(c: Clauses, columns: list[str], window: str) -> str:
    """A query of Grafana's builder, which can end each column with mathematics and an alias."""
    columns = [
        column + c.maybe(0.2, c.pick([" / 100", " * 8", " * -1 + 100"])) + c.maybe(0.2, f' AS "c {index}"')
        for index, column in enumerate(columns)
    ]
    return builder_without_mathematics(c, ", ".join(columns), window)


def builder_without_mathematics(c: Clauses, columns: str, window: str) -> str:
    groups = c.group_by(window) + (c.fill() if window else "")
    return f"SELECT {columns} FROM {c.source()}{c.where(c.grafana_range())}{groups}{c.ending(columns, offsets=False)}"


def builder_windows(c: Clauses) -> str:
    return builder(c, [c.aggregate() for _ in range(c.pick([1, 1, 1, 2, 3]))], c.window())


def builder_totals(c: Clauses) -> str:
    return builder(c, [c.aggregate() for _ in range(c.pick([1, 1, 2]))], "")


def builder_transformed_windows(c: Clauses) -> str:
    columns = [c.transformation(c.aggregate(is_compared=True)) for _ in range(c.pick([1, 1, 1, 2]))]
    return builder(c, columns + ([c.aggregate()] if c.chance(0.1) else []), c.window())


def builder_points(c: Clauses) -> str:
    c.is_unordered = c.has_ties
    return builder(c, [c.number() for _ in range(c.pick([1, 2]))], "")


def builder_transformed_points(c: Clauses) -> str:
    c.avoid_ties()
    return builder(c, [c.transformation(c.number()) for _ in range(c.pick([1, 1, 1, 2]))], "")


def builder_integral(c: Clauses) -> str:
    # With tags, the judge returns the series in random order, and in pieces.
    c.tags = []
    c.avoid_ties()
    return builder(c, [f"integral({c.number()}{c.pick(['', ', 1h'])})"], c.maybe(0.6, c.window()))


def builder_top(c: Clauses) -> str:
    c.is_unordered = c.has_ties
    arguments = c.pick([c.number(), c.number(), f'"v", {quoted(c.tag())}'])
    column = f"{c.pick(['top', 'bottom'])}({arguments}, {c.pick([1, 3])})"
    return builder_without_mathematics(c, column, c.maybe(0.5, c.window()))


def builder_distinct(c: Clauses) -> str:
    # All values of a window get its time, and the judge lists them series by series.
    c.is_unordered = c.merges
    column, window = f"distinct({c.field()})", c.maybe(0.5, c.window())
    return f"SELECT {column} FROM {c.source()}{c.where(c.grafana_range())}{c.group_by(window)}{c.ending(offsets=False)}"


def builder_states(c: Clauses) -> str:
    """Strings and booleans."""
    if "s" not in c.measurement.fields:
        c.measurement, c.tags = CPU, ["host"]
    c.avoid_ties()
    column, window = f"{c.pick(['first', 'last'])}({quoted(c.pick('sb'))})", c.maybe(0.7, c.window())
    groups = c.group_by(window) + (f" fill({c.pick(['null', 'none', 'previous'])})" if window else "")
    return f"SELECT {column} FROM {c.source()}{c.where(c.grafana_range())}{groups}{c.ending(offsets=False)}"


def select(c: Clauses, columns: str, window: str = "", source: str = "") -> str:
    # Windows without an end would run until now.
    where = c.where(c.time_range() if window else c.maybe(0.7, c.time_range()))
    groups = c.group_by(window) + (c.fill() if window else "")
    return f"SELECT {columns} FROM {source or c.source()}{where}{groups}{c.ending()}"


def points(c: Clauses) -> str:
    c.is_unordered = c.has_ties
    others = [c.field(), c.field(), quoted(c.tag()), f"{quoted(c.tag())}::tag", "absent", "n::float", "v::integer"]
    columns = [c.field(), *c.random.sample(others, c.pick([0, 1, 2]))]
    c.random.shuffle(columns)
    return select(c, c.maybe(0.1, "time, ") + ", ".join(columns))


def wildcards(c: Clauses) -> str:
    c.is_unordered = c.has_ties
    return select(c, c.pick(["*", "*", "*::field", "*::tag, v", "/^[vn]$/", "/s/", "*, v * 2"]))


def wildcard_calls(c: Clauses) -> str:
    c.avoid_ties()
    name = c.pick(["count", "mean", "sum", "spread", "median", "first", "last", "max"])
    column = f"{name}({c.pick(['*', '*', '/^[vwn]$/'])}){c.maybe(0.2, ' AS x')}"
    window = c.maybe(0.6, c.window())
    groups = c.group_by(window) + c.maybe(0.5 * bool(window), " fill(none)")
    return f"SELECT {column} FROM {c.source()}{c.where(c.time_range())}{groups}{c.ending()}"


def expression(c: Clauses, operand: Callable[[], str]) -> str:
    forms = [
        "{} + {}",
        "{} - {}",
        "{} * {}",
        "{} / {}",
        "({} + 1) * {}",
        "{} / 0",
        "100 - {}",
        "-{}",
        "{} / 2",
        "2.5 * {}",
    ]
    # In InfluxDB 1.6, abs() leaves a negative integer as it is, so it gets a float.
    size = "abs({} * 1.0)"
    functions = [size, f"sqrt({size})", "sin({})", "cos({})", "atan({})", f"ln({size} + 1)", "pow({}, 2)"]
    functions += ["exp({} / 10000)", f"log({size} + 1, 3)", f"log2({size} + 1)", f"log10({size} + 1)", "atan2({}, 2)"]
    return c.pick(forms if c.chance(0.65) else functions).format(operand(), operand())


def arithmetic_on_points(c: Clauses) -> str:
    c.is_unordered = c.has_ties
    exact = ["n % 3", "v % 2.5", "n & 6", "n | 1", "n ^ n", "floor(v)", "ceil(w)", "round(w)", "round(n)", "sqrt(w)"]
    columns = [c.pick(exact) if c.chance(0.3) else expression(c, c.number) for _ in range(c.pick([1, 1, 2]))]
    return select(c, ", ".join(columns))


def arithmetic_on_calls(c: Clauses) -> str:
    return select(c, expression(c, lambda: c.aggregate(is_compared=True)), c.maybe(0.7, c.window()))


def selector_with_columns(c: Clauses) -> str:
    c.avoid_ties()
    calls = ["first({})", "last({})", "min({})", "max({})", "percentile(v, 50)", "top({}, 2)", "bottom({}, 2)"]
    call, others = c.pick(calls).format(c.number()), c.pick([quoted(c.tag()), c.field(), f"host, {c.field()}", "*"])
    window = c.maybe(0.4, c.window())
    groups = c.group_by(window) + (" fill(none)" if window else "")
    return f"SELECT {call}, {others} FROM {c.source()}{c.where(c.time_range())}{groups}{c.ending(call)}"


def several_measurements(c: Clauses) -> str:
    source = c.pick(['cpu, "Disk io"', "grid, cpu", "/i/", "/^(cpu|grid)$/", "/.*/", "cpu, absent", f"{POLICY}./c/"])
    c.measurement, c.tags = GRID, c.pick([[], ["host"], ["*"]])
    if c.chance(0.6):
        return select(c, c.aggregate(), c.maybe(0.6, c.window()), source)
    c.is_unordered = c.has_ties
    return select(c, c.pick(["*", "v", "n, s", "host, w"]), "", source)


def subquery_of_points(c: Clauses) -> str:
    c.avoid_ties()
    column = c.pick([c.number(), f"{c.number()} * 2", "v + n", f"difference({c.number()})", "derivative(v, 1m)"])
    inner = f"SELECT {column} AS x FROM {c.source()}{c.where('')}{c.group_by()}"
    return outer(c, inner, has_ties=c.measurement.has_ties)


def subquery_of_windows(c: Clauses) -> str:
    column = c.aggregate(is_compared=True)
    is_transformed = c.chance(0.25)
    column = c.transformation(column) if is_transformed else column
    # The judge's transformations read nothing before the outer range, and its totals end at a window that starts there.
    has_range = is_transformed or c.chance(0.4)
    where = c.where(c.time_range() if has_range else "")
    fill = c.maybe(0.5, f" fill({c.pick(['none', '0', 'previous'])})")
    inner = f"SELECT {column} AS x FROM {c.source()}{where}{c.group_by(c.window())}{fill}"
    if has_range:
        c.start -= 2 * c.length
    # If the outer statement merges filled series, the judge fills each again whenever its turn comes, and repeats rows.
    return outer(c, inner, has_ties=True, may_merge=fill in ("", " fill(none)"), may_total=has_range)


def subquery_of_totals(c: Clauses) -> str:
    inner = f"SELECT {c.aggregate(is_compared=True)} AS x FROM {c.source()}{c.where('')}{c.group_by()}"
    return outer(c, inner, has_ties=True)


def outer(c: Clauses, inner: str, *, has_ties: bool, may_merge: bool = True, may_total: bool = True) -> str:
    """Reads the column `x`. `has_ties` if the series of `inner` have rows at the same times."""
    if may_merge and c.tags and c.chance(0.6):
        c.tags = []
    else:
        has_ties = False
    where = f" WHERE {c.maybe(0.25, 'x > 2.3 AND ')}{c.time_range()}"
    if c.chance(0.3):
        c.is_unordered = has_ties
        return f"SELECT {c.pick(['x', '*', 'x * 2 AS y'])} FROM ({inner}){where}{c.group_by()}"
    name = c.pick(AGGREGATES + ([] if has_ties else ["first", "last"]))
    window = c.maybe(0.4 if may_total else 1, c.window())
    # The stddev of one point is NaN, which leaves the judge's sort in disorder.
    if name == "median" and "stddev" in inner:
        name = "mean"
    groups = c.group_by(window) + (c.fill() if window else "")
    return f"SELECT {name}(x) FROM ({inner}){where}{groups}{c.maybe(0.1, ' LIMIT 3')}"


def show(c: Clauses) -> str:
    on, tag = c.maybe(0.15, ' ON "{database}"'), quoted(c.tag())
    source = c.maybe(0.75, " FROM " + c.pick([quoted(c.measurement.name)] * 3 + ["/i/", "cpu, grid", "absent"]))
    where = c.maybe(0.5, f" WHERE {c.condition(field_share=0)}")
    limit = c.maybe(0.25, f" LIMIT {c.pick([1, 2, 100])}{c.maybe(0.4, ' OFFSET 1')}")
    names = c.maybe(0.5, " WITH MEASUREMENT " + c.pick(["=~ /(?i)d/", "=~ /^c/", "= cpu", '= "Disk io"']))
    keys = c.pick([f"= {tag}", f"= {tag}", f"!= {tag}", f"IN ({tag}, absent, host)", "=~ /t/", "!~ /^h/"])
    forms = [
        f"MEASUREMENTS{on}{names}{where}",
        f"TAG KEYS{on}{source}{where}",
        f"TAG VALUES{on}{source} WITH KEY {keys}{where}",
        f"FIELD KEYS{on}{source}",
        f"SERIES{on}{source}{where}",
    ]
    return f"SHOW {c.pick(forms)}{limit}"


# The weight of each kind. More than half of all queries are the builder's.
KINDS: dict[Callable[[Clauses], str], int] = {
    builder_windows: 20,
    builder_totals: 6,
    builder_transformed_windows: 10,
    builder_points: 3,
    builder_transformed_points: 4,
    builder_integral: 2,
    builder_top: 4,
    builder_distinct: 2,
    builder_states: 3,
    points: 4,
    wildcards: 3,
    wildcard_calls: 3,
    arithmetic_on_points: 4,
    arithmetic_on_calls: 4,
    selector_with_columns: 4,
    several_measurements: 4,
    subquery_of_points: 3,
    subquery_of_windows: 5,
    subquery_of_totals: 2,
    show: 10,
}


def queries(seed: int, dataset: Dataset, database: str) -> Iterator[Query]:
    random = Random(f"queries {seed}")
    while True:
        [kind] = random.choices(list(KINDS), list(KINDS.values()))
        clauses = Clauses(random, dataset)
        text = kind(clauses).replace("{database}", database)
        epoch = "ms" if kind.__name__.startswith("builder") else random.choice(["", "", "ns", "u"])
        yield Query(kind.__name__, text, epoch, clauses.is_unordered)
