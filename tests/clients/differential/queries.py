"""Random queries of standard SQL whose result is fully determined."""

from dataclasses import dataclass

from differential.expressions import TYPES, Expressions, either

READINGS = {
    "int": ["i", "i", "b", "st", '"Mixed Case"', "rack"],
    "float": ["d"],
    "decimal": ["p"],
    "text": ["s", '"n"', "site", "tbname"],
    "bool": ["OK"],
    "time": ["ts", "ts", "seen"],
}
EVENTS = {"int": ["k"], "float": ["w"], "text": ["label"], "time": ["ts"]}

# The type of the result, and the call. `same` is a random type that has an order.
AGGREGATES = [
    ("int", "COUNT(*)"),
    ("int", "COUNT({any})"),
    ("int", "CAST(SUM({int}){filter} AS BIGINT)"),
    ("float", "SUM({float})"),
    ("decimal", "SUM({decimal.column})"),
    ("same", "{MIN|MAX}({same})"),
    ("bool", "{BOOL_AND|BOOL_OR}({bool})"),
]
DISTINCT_AGGREGATES = [("int", "COUNT(DISTINCT {any})"), ("int", "CAST(SUM(DISTINCT {int}){filter} AS BIGINT)")]
# Their last digits depend on the order of the rows, so they are only returned and never compared or sorted.
INEXACT_AGGREGATES = [
    "AVG({int})",
    "AVG({float})",
    "{STDDEV_POP|STDDEV_SAMP|VAR_POP|VAR_SAMP}({float.column})",
    "PERCENTILE_CONT(0.25) WITHIN GROUP (ORDER BY {float.column})",
]
ROWS_FRAMES = (
    "ROWS BETWEEN {UNBOUNDED PRECEDING|3 PRECEDING|1 PRECEDING} AND {1 PRECEDING|CURRENT ROW|2 FOLLOWING}",
    "ROWS BETWEEN {CURRENT ROW|1 FOLLOWING} AND {2 FOLLOWING|UNBOUNDED FOLLOWING}",
)
# Frames that treat peers alike, so their order needs no unique key.
PEER_FRAMES = [
    "",
    "ORDER BY {any.column} {ASC|DESC}",
    "ORDER BY {int.column} {ASC|DESC} RANGE BETWEEN {2 PRECEDING|CURRENT ROW} AND {1 FOLLOWING|UNBOUNDED FOLLOWING}",
    "ORDER BY {time.column} RANGE BETWEEN INTERVAL '{30 minutes|5 hours}' PRECEDING AND CURRENT ROW",
    "ORDER BY {any.column} GROUPS BETWEEN 1 PRECEDING AND {CURRENT ROW|1 FOLLOWING}",
]
DIRECTION = "{| ASC| DESC| DESC}{|| NULLS FIRST| NULLS LAST}"


@dataclass
class Select:
    """A query with the columns c0, c1 and so on."""

    sql: str
    types: list[str]
    is_ordered: bool = False


class Queries:
    def __init__(self, random):
        self.random = random
        self.aliases = 0
        self.ctes = []

    def query(self):
        self.aliases, self.ctes = 0, []
        select = self.star() if self.random.random() < 0.05 else self.select(2, is_outermost=True)
        if self.ctes:
            select.sql = f"WITH {', '.join(self.ctes)} {select.sql}"
        return select

    def select(self, depth, is_outermost=False):
        random = self.random
        shape = random.choice([self.projection, self.projection, self.grouping, self.windows, self.set_operation])
        select = self.grouping(depth, is_outermost) if random.random() < 0.15 else shape(depth)
        if "inexact" not in select.types and random.random() < (0.5 if is_outermost else 0.15):
            # All columns are sort keys, so tied rows are equal.
            fill = Expressions(random, []).fill
            positions = random.sample(range(len(select.types)), len(select.types))
            keys = [random.choice([f"c{at}", str(at + 1)]) + fill(DIRECTION) for at in positions]
            select.sql += f" ORDER BY {', '.join(keys)}" + fill("{|| LIMIT 1| LIMIT 20| LIMIT 9 OFFSET 3| OFFSET 5}")
            select.is_ordered = True
        return select

    def star(self):
        table, alias = self.random.choice(["readings", "r0", "events"]), self.alias()
        scope = self.scope(alias, EVENTS if table == "events" else READINGS)
        hidden = {"readings": " EXCLUDE (tbname)", "r0": " EXCLUDE (tbname, site, rack)", "events": ""}
        star = either("*", "*" + hidden[table])
        ending = scope.fill("{ASC|DESC}{|, tbname}" if table == "r0" else "{ASC|DESC}")
        ending += ", tbname" if table == "readings" else ""
        return Select(
            f"SELECT {star} FROM {table} {alias}{self.where(scope, 0)} ORDER BY ts {ending} LIMIT 7", [], True
        )

    def projection(self, depth, types=None):
        source, scope = self.source(depth)
        types = types or self.random.choices(TYPES, k=self.random.randint(1, 4))
        items = [scope.of(kind) for kind in types]
        if depth > 0 and types[0] == "int" and self.random.random() < 0.2:
            items[0] = self.scalar_subquery(scope)
        distinct = scope.fill("{|||DISTINCT }")
        return Select(f"SELECT {distinct}{named(items)} FROM {source}{self.where(scope, depth)}", types)

    def grouping(self, depth, may_be_inexact=False):
        random = self.random
        source, scope = self.source(depth)
        keys = {scope.of(kind, 1): kind for kind in random.choices(TYPES, k=random.randint(0, 2))}
        keys = {key: kind for key, kind in keys.items() if any(name in key for name, _ in scope.columns)}
        calls = [self.aggregate(scope, AGGREGATES + DISTINCT_AGGREGATES) for _ in range(random.randint(1, 3))]
        items = [*keys.items(), *calls]
        if may_be_inexact:
            items.append((scope.fill(random.choice(INEXACT_AGGREGATES)), "inexact"))
        sql = f"SELECT {named([item for item, _ in items])} FROM {source}{self.where(scope, depth)}"
        if keys:
            listed = ", ".join(keys)
            forms = [listed, listed, ", ".join(str(at + 1) for at in range(len(keys)))]
            if all(key in dict(scope.columns) for key in keys):
                forms += [f"ROLLUP ({listed})", f"CUBE ({listed})"]
            sql += f" GROUP BY {random.choice(forms)}"
        if random.random() < 0.25:
            sql += " HAVING " + Expressions(random, [("COUNT(*)", "int"), *calls]).of("bool", 1)
        return Select(sql, [kind for _, kind in items])

    def aggregate(self, scope, calls, over=""):
        kind, template = self.random.choice(calls)
        same = self.random.choice(["int", "float", "decimal", "text", "time"])
        suffix = (" FILTER (WHERE {bool})" if self.random.random() < 0.25 else "") + over
        template = template.replace("{filter}", suffix) if "{filter}" in template else template + suffix
        return scope.fill(template, same), same if kind == "same" else kind

    def windows(self, _depth):
        random = self.random
        source, scope, key = self.table()
        items = [(scope.column(kind), kind) for kind in ("time", "int")]
        for _ in range(random.randint(1, 2)):
            partition = random.choice(["", "PARTITION BY {any.column} ", "PARTITION BY {text.column} "])
            unique = f"{partition}ORDER BY {random.choice(['', '{int.column}' + DIRECTION + ', '])}{key}"
            frame = f"{unique} {random.choice(ROWS_FRAMES)}"
            kind = random.choice(TYPES)
            ranks = "{RANK|DENSE_RANK}() OVER (" + partition + "ORDER BY {any.column}" + DIRECTION + ")"
            choices = [
                self.aggregate(scope, AGGREGATES, f" OVER ({frame})"),
                self.aggregate(scope, AGGREGATES, f" OVER ({partition}{random.choice(PEER_FRAMES)})"),
                (scope.fill(ranks), "int"),
                (scope.fill("{ROW_NUMBER()|NTILE(3)} OVER (" + unique + ")"), "int"),
                (scope.fill("{LAG|LEAD}({same}{|, 2}) OVER (" + unique + ")", kind), kind),
                (scope.fill("{LAG|LEAD}({int.column}, 1, 0) OVER (" + unique + ")"), "int"),
                (scope.fill("{FIRST_VALUE|LAST_VALUE}({same}) OVER (" + frame + ")", kind), kind),
                (scope.fill("NTH_VALUE({same.column}, 2) OVER (" + frame + ")", kind), kind),
            ]
            items += random.choices(choices, weights=[3, 3, 2, 1, 1, 1, 1, 1])
        sql = f"SELECT {named([item for item, _ in items])} FROM {source}{self.where(scope, 0)}"
        return Select(sql, [kind for _, kind in items])

    def set_operation(self, depth):
        types = self.random.choices(TYPES, k=self.random.randint(1, 2))
        left, right = (self.projection(depth - 1, types).sql for _ in range(2))
        operator = self.random.choice(["UNION", "INTERSECT", "EXCEPT"]) + self.random.choice(["", " ALL"])
        return Select(f"{left} {operator} {right}", types)

    def source(self, depth):
        """The text of FROM, and its columns."""
        chance = self.random.random()
        if depth > 0 and chance < 0.3:
            return self.derived_table(depth - 1)
        if depth > 0 and chance < 0.6:
            return self.join(depth)
        return self.table()[:2]

    def table(self, names=("readings", "readings", "readings", "r0", "r1", "events")):
        """Also returns a unique sort key."""
        name, alias = self.random.choice(names) if self.random.random() < 0.98 else "r5", self.alias()
        if name == "events":
            return f"events {alias}", self.scope(alias, EVENTS), f"{alias}.ts {{ASC|DESC}}"
        scope = self.scope(alias, READINGS)
        scope.columns += [(f"CAST({alias}.f AS DOUBLE PRECISION)", "float"), (f"CAST({alias}.u % 10 AS INT)", "int")]
        key = f"{alias}.ts {{ASC|DESC}}" + (f", {alias}.tbname" if name == "readings" else "")
        return f"{name} AS {alias}", scope, key

    def derived_table(self, depth):
        select, alias = self.select(depth), self.alias()
        scope = Expressions(self.random, [(f"{alias}.c{at}", kind) for at, kind in enumerate(select.types)])
        if self.random.random() < 0.5:
            return f"({select.sql}) {alias}", scope
        self.ctes.append(f'"With {alias}" AS ({select.sql})')
        return f'"With {alias}" {alias}', scope

    def join(self, depth):
        random = self.random
        left, left_scope = self.derived_table(0) if depth > 1 and random.random() < 0.3 else self.table()[:2]
        right, right_scope, _ = self.table(["events", "r1", "r2"])
        if random.random() < 0.5:
            left, left_scope, right, right_scope = right, right_scope, left, left_scope
        scope = Expressions(random, left_scope.columns + right_scope.columns)
        kind = random.choice(["JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN", "CROSS JOIN"])
        if kind == "CROSS JOIN":
            return f"{left} CROSS JOIN {right}", scope
        key = random.choice(["int", "text", "time", "float"])
        operator = random.choice(["=", "=", "=", "=", "<", "IS NOT DISTINCT FROM"])
        condition = f"({left_scope.of(key, random.randint(0, 1))} {operator} {right_scope.column(key)})"
        return f"{left} {kind} {right} ON {condition}" + scope.fill(random.choice(["", " AND {bool}"])), scope

    def where(self, scope, depth):
        random = self.random
        conditions = [scope.of("bool", random.randint(1, 2))] if random.random() < 0.6 else []
        if depth > 0 and random.random() < 0.25:
            conditions.append(self.subquery_condition(scope))
        return " WHERE " + random.choice([" AND ", " AND ", " OR "]).join(conditions) if conditions else ""

    def subquery_condition(self, outer):
        source, inner, _ = self.table()
        kind = self.random.choice(["int", "text", "time"])
        value, item, where = outer.column(kind), inner.column(kind), self.where(inner, 0)
        return self.random.choice(
            [
                f"{value} IN (SELECT {item} FROM {source}{where})",
                f"{value} NOT IN (SELECT {item} FROM {source}{where})",
                f"{value} NOT IN (SELECT {item} FROM {source} WHERE {item} IS NOT NULL)",
                inner.fill(f"{{|NOT }}EXISTS (SELECT 1 FROM {source} WHERE {item} = {value} AND {{bool}})"),
                inner.fill(f"{value} {{compare}} {{ANY|ALL}} (SELECT {item} FROM {source} WHERE {{bool}})"),
                inner.fill(f"{outer.column('int')} {{compare}} ") + self.scalar_subquery(outer),
            ]
        )

    def scalar_subquery(self, outer):
        source, inner, _ = self.table()
        kind = self.random.choice(["int", "text"])
        where = self.random.choice([self.where(inner, 0), f" WHERE {inner.column(kind)} = {outer.column(kind)}"])
        call = self.random.choice(["COUNT(*)", inner.fill("{MIN|MAX}({int.column})")])
        return f"(SELECT {call} FROM {source}{where})"

    def alias(self):
        self.aliases += 1
        return f"t{self.aliases}"

    def scope(self, alias, columns):
        return Expressions(self.random, [(f"{alias}.{name}", kind) for kind in columns for name in columns[kind]])


def named(items):
    return ", ".join(f"{item} AS c{at}" for at, item in enumerate(items))
