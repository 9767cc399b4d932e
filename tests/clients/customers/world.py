"""Generates a database and its grants, for the server under test and for a reference that has only Ann's tables.

Everything that Ann may not see has a marker: names, the tag `serial` and the column `note` have MARKER, and `v` is
MARKED_NUMBER. In her own tables, `serial` and `note` hold numbers, so a cast fails only on the data of others.
"""

from dataclasses import dataclass
from random import Random

from . import conditions
from .conditions import VALUES, Condition, Tags, Value, literal

MARKER, MARKED_NUMBER = "zzhidden", 1_987_654_321
ANN, BOB, PASSWORD = "ann", "bob", "Secret-123"
START_MS, HOUR_MS = 1_699_999_200_000, 3_600_000
# Neither another case nor a longer name is hers.
CUSTOMERS: list[Value] = [ANN, BOB, "Ann", "anna", "ann@localhost", "", None]
COLUMNS = "ts TIMESTAMP, v INT, x DOUBLE, note VARCHAR(24)"
TYPES = {
    "ss_customer": "VARCHAR(16)",
    "site": "NCHAR(8)",
    "storey": "INT",
    "active": "BOOL",
    "serial": "VARCHAR(24)",
}
WITHOUT_CUSTOMER = [*TYPES][1:]
# The tags of the super tables that she sees. `valves` has no table of hers, and `prices` is granted as a whole.
STABLES = {
    "meters": [*TYPES],
    "pumps": WITHOUT_CUSTOMER,
    "valves": [*TYPES],
    "prices": WITHOUT_CUSTOMER,
    "demand": ["ss_customer", "site", "serial"],
}
METRIC = "demand"


@dataclass
class Table:
    name: str
    stable: str
    tags: Tags
    is_hers: bool


class World:
    def __init__(self, seed: int, options: str) -> None:
        self.seed, self.options, self.db = seed, options, f"power{seed}"
        self.random = Random(seed)
        self.conditions: dict[str, Condition] = {}
        self.tables = [
            *self.with_condition("meters", 16),
            *self.with_condition("pumps", 8),
            *(self.table("valves", f"v{n}", customer) for n, customer in enumerate(CUSTOMERS[1:3])),
            *(self.table("prices", f"r{n}", None) for n in range(2)),
            *(self.table(METRIC, f"d{n}", customer) for n, customer in enumerate([ANN, *CUSTOMERS])),
        ]

    def with_condition(self, stable: str, count: int) -> list[Table]:
        """Draws until the condition admits a table that the PUBLIC grant does not, and hides several."""
        names = [f"{stable[0]}{n}" for n in range(count)]
        while True:
            self.conditions[stable] = conditions.generate(self.random, names)
            tables = [self.table(stable, name, (CUSTOMERS * 3)[n]) for n, name in enumerate(names)]
            # The marker in a name can change what a condition on `tbname` says.
            is_consistent = all(self.admits(table.stable, table.name, table.tags) == table.is_hers for table in tables)
            added = sum(table.is_hers and table.tags.get("ss_customer") != ANN for table in tables)
            if is_consistent and added >= 2 and sum(not table.is_hers for table in tables) >= count // 2:
                return tables

    def table(self, stable: str, name: str, customer: Value) -> Table:
        drawn: Tags = {tag: self.random.choice([*values, None]) for tag, values in VALUES.items()}
        drawn |= {"ss_customer": customer, "serial": None}
        tags = {tag: drawn[tag] for tag in STABLES[stable]}
        is_hers = self.admits(stable, name, tags)
        tags["serial"] = ("" if is_hers else MARKER) + str(100 + int(name[1:]))
        return Table(name if is_hers else name + MARKER, stable, tags, is_hers)

    def admits(self, stable: str, name: str, tags: Tags) -> bool:
        if stable == "prices" or tags.get("ss_customer") == ANN:
            return True
        return stable in self.conditions and self.conditions[stable].matches(tags | {"tbname": name})

    def names(self, stable: str, is_hers: bool) -> list[str]:
        return [table.name for table in self.tables if (table.stable, table.is_hers) == (stable, is_hers)]

    def shown(self, is_reference: bool) -> list[Table]:
        return [table for table in self.tables if table.is_hers or not is_reference]

    def schema(self, is_reference: bool) -> list[str]:
        """To run in the database."""
        statements = []
        for stable, tags in STABLES.items():
            columns = "_ts TIMESTAMP, _value DOUBLE" if stable == METRIC else COLUMNS
            statements += [f"CREATE STABLE {stable} ({columns}) TAGS ({', '.join(f'{t} {TYPES[t]}' for t in tags)})"]
        children = (
            f"{table.name} USING {table.stable} TAGS ({', '.join(map(literal, table.tags.values()))})"
            for table in self.shown(is_reference)
        )
        statements += [
            f"CREATE TABLE {' '.join(children)}",
            f"CREATE TABLE tariff ({COLUMNS})",
            "CREATE VIEW large AS SELECT ts, v, x, note, site, serial FROM meters WHERE v > 20",
            "CREATE MATERIALIZED VIEW hourly AS SELECT _wstart AS ts, MAX(v) AS v, AVG(x) AS x, LAST(note) AS note"
            f" FROM meters PARTITION BY tbname AS meter, {', '.join(TYPES)} INTERVAL(1h)",
            f"CREATE ALERT high{self.seed} ON meters WHEN v > 40",
            f"CREATE TOPIC readings{self.seed} AS SELECT ts, v, note FROM meters",
        ]
        return statements + (self.read_grant() if is_reference else self.hidden_objects() + self.grants())

    def hidden_objects(self) -> list[str]:
        other = f"{MARKER}_db{self.seed}"
        return [
            f"CREATE STABLE {MARKER}_stable (_ts TIMESTAMP, _value DOUBLE, {MARKER}_v INT) TAGS ({MARKER} NCHAR(8))",
            f"INSERT INTO {MARKER}_child USING {MARKER}_stable TAGS ('{MARKER}') VALUES ({START_MS}, 1, 1)",
            f"CREATE STABLE `dotted.{MARKER}` (ts TIMESTAMP, v INT) TAGS (site NCHAR(8))",
            f"CREATE TABLE {MARKER}_table ({COLUMNS})",
            f"INSERT INTO {MARKER}_table VALUES ({START_MS}, {MARKED_NUMBER}, 1, '{MARKER}')",
            f"CREATE VIEW {MARKER}_view AS SELECT ts, v FROM meters",
            # Its alarm is named like one of her tables.
            f"CREATE ALERT {MARKER}_alert{self.seed} EVERY 1h KEY (origin) AS"
            f" SELECT 'm0' AS origin, note FROM {MARKER}_table",
            f"CREATE DATABASE {other} KEEP 36500 VGROUPS 1",
            f"CREATE STABLE {other}.meters ({COLUMNS}) TAGS (ss_customer VARCHAR(16))",
            f"CREATE ALERT {MARKER}_other{self.seed} ON {other}.meters WHEN v > 40",
            f"INSERT INTO {other}.m0 USING {other}.meters TAGS ('{ANN}')"
            f" VALUES ({START_MS}, {MARKED_NUMBER}, 1, '{MARKER}')",
        ]

    def read_grant(self) -> list[str]:
        return [f"GRANT READ ON {self.db}.* TO {ANN}"]

    def grants(self) -> list[str]:
        db, meters = self.db, self.conditions["meters"].sql
        return [
            f"GRANT READ ON {db}.* WITH ss_customer = CURRENT_USER TO PUBLIC",
            # The next grant replaces this one.
            f"GRANT READ ON {db}.meters TO {ANN}",
            f"GRANT READ ON {db}.meters WITH {meters} TO {ANN}",
            f"GRANT READ ON {db}.hourly WITH {meters.replace('tbname', 'meter')} TO {ANN}",
            f"GRANT SELECT ON TABLE {db}.pumps WITH {self.conditions['pumps'].sql} TO {ANN}",
            *(f"GRANT READ ON {db}.{name} TO {ANN}" for name in ("prices", "tariff", "large")),
            # Bob reads much of what she may not, so that a plan or a cache that they share would show.
            *(f"GRANT READ ON {db}.{name} WITH serial LIKE 'z%' TO {BOB}" for name in ("meters", "pumps")),
            *(f"GRANT READ ON {db}.{name} TO {BOB}" for name in ("tariff", "large", f"{MARKER}_table")),
        ]

    def rows(self, is_reference: bool, hours: range) -> str:
        """No two rows have the same time, and sums are exact, so every query has one correct answer."""
        parts = []
        for index, table in enumerate([*self.tables, Table("tariff", "", {}, True)]):
            if is_reference and not table.is_hers:
                continue
            random, rows = Random(f"{self.seed} {index} {hours}"), []
            for quarter in range(4 * hours.start, 4 * hours.stop):
                time, v = START_MS + quarter * HOUR_MS // 4 + 1000 * index, random.randrange(1, 44)
                v, note = (v, str(v % 7)) if table.is_hers else (MARKED_NUMBER, f"{MARKER}{v}")
                values = (v,) if table.stable == METRIC else (v, random.choice([v / 4, v / 8, None]), note)
                rows.append(f"({time}, {', '.join(map(literal, values))})")
            parts.append(f"{table.name} VALUES {' '.join(rows)}")
        return f"INSERT INTO {' '.join(parts)}"
