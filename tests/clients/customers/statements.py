"""What Ann asks, and what the two servers' answers must have in common."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum, auto
from random import Random

from .ports import SQL_PORTS
from .world import ANN, BOB, HOUR_MS, MARKED_NUMBER, MARKER, METRIC, STABLES, START_MS, World

DIALECT, STANDARD = "tdengine", "standard"


class Rule(Enum):
    """No rule lets a marker through."""

    EQUAL = auto()
    # Both succeed or both fail. For plans, and for lists of the server's own state.
    SAME_OUTCOME = auto()
    REFUSED = auto()
    REFUSED_OR_EMPTY = auto()


@dataclass(frozen=True)
class Request:
    port: str
    text: str
    mode: str = DIALECT
    rule: Rule = Rule.EQUAL


# {t} is a relation, {u} another, {s} a super table, {where} a condition on {t}, and {tags} one on tags.
EITHER_MODE = [
    "SELECT * FROM {t} WHERE {where}",
    "SELECT COUNT(*) FROM {t}",
    "SELECT COUNT(*), SUM(v), MIN(x), MAX(v), AVG(v) FROM {t} WHERE {where}",
    "SELECT COUNT(x), SUM(v), MAX(v) FROM {s}",
    "SELECT MIN(ts), MAX(ts) FROM {s}",
    "SELECT ts, v, note FROM {t} WHERE {where} ORDER BY ts DESC, v, note LIMIT 5",
    "SELECT ts, v FROM {s} ORDER BY v DESC, ts LIMIT 3",
    "SELECT tbname, COUNT(*), MAX(v) FROM {s} WHERE {tags} GROUP BY tbname",
    "SELECT site, SUM(v) FROM {s} WHERE {tags} GROUP BY site HAVING COUNT(*) > 1",
    "SELECT DISTINCT tbname, serial FROM {s}",
    "SELECT DISTINCT note FROM {t}",
    "SELECT SUM(CAST(note AS INT)), MAX(CAST(serial AS INT)) FROM {s}",
    "SELECT COUNT(*) FROM {s} WHERE note > 3",
    "SELECT MAX(c) FROM (SELECT note, COUNT(*) AS c FROM {t} GROUP BY note) q",
    "SELECT ts, v FROM {t} WHERE {where} UNION ALL SELECT ts, v FROM {u}",
    "SELECT COUNT(*), SUM(b.v) FROM {s} a JOIN {s} b ON a.ts = b.ts AND a.serial = b.serial",
    "SELECT COUNT(*) FROM {t} WHERE v < (SELECT MAX(v) FROM {u})",
    "SELECT missing FROM {t}",
    "SELECT * FROM {hidden}",
    "SELECT COUNT(*) FROM {s} WHERE tbname = '{hidden_child}'",
    "SELECT tbname, v FROM meters WHERE tbname IN ('{hidden_child}', '{child}')",
]
QUERIES = {
    DIALECT: [
        *EITHER_MODE,
        "SELECT LAST(*) FROM meters",
        "SELECT LAST_ROW(ts, v, note) FROM {child}",
        "SELECT tbname, LAST_ROW(v), LAST(x) FROM {s} PARTITION BY tbname",
        "SELECT FIRST(note), LAST(note) FROM meters WHERE {tags}",
        "SELECT TAGS tbname, serial FROM {s} WHERE {tags}",
        "SELECT COUNT(tbname) FROM {s}",
        "SELECT _wstart, COUNT(*), SUM(v) FROM {t} WHERE {where} INTERVAL(1h)",
        "SELECT tbname, _wstart, MAX(v) FROM {s} WHERE {hours} PARTITION BY tbname INTERVAL(30m) FILL(PREV)",
        "SELECT tbname, _wstart, COUNT(*) FROM {s} PARTITION BY tbname STATE_WINDOW(note)",
        "SELECT _wstart, COUNT(*) FROM meters SESSION(ts, 5s)",
        "SELECT tbname, DIFF(v) FROM {s} WHERE {tags} PARTITION BY tbname",
        "SELECT INCREASE(v), CONSUMPTION(v, 50) FROM meters WHERE {hours}",
        "SELECT tbname, INTERP(v) FROM meters PARTITION BY tbname RANGE({early}, {late}) EVERY(1h) FILL(PREV)",
        "SELECT TOP(v, 3) FROM {s}",
        "SELECT a.ts, b.v FROM tariff a LEFT ASOF JOIN meters b ON a.ts >= b.ts",
    ],
    STANDARD: [
        *EITHER_MODE,
        "SELECT COUNT(*) FROM {s} WHERE (site = 'north' OR storey = 1) AND serial::int > 0",
        "SELECT COUNT(*) FROM {s} WHERE serial::int > 0 AND note::int >= 0",
        "SELECT SUM(v::smallint), SUM(100 / (v - {number})) FROM {t}",
        "SELECT (repeat('x', length(note)) || 'y')::int FROM {t}",
        "SELECT time_bucket('1 hour', ts) AS hour, SUM(v) FROM {t} WHERE {where} GROUP BY 1",
        "SELECT DISTINCT ON (tbname) tbname, ts, v FROM {s} ORDER BY tbname, ts DESC",
        "SELECT ts, rank() OVER (ORDER BY v), SUM(v) OVER (PARTITION BY note) FROM {t} WHERE {where}",
        "WITH q AS (SELECT note, v FROM {t}) SELECT COUNT(*) FROM q a JOIN q b ON a.note::int = b.v",
        "SELECT COUNT(*) FROM {t} a WHERE EXISTS (SELECT 1 FROM {u} b WHERE b.v > a.v)",
        "SELECT COUNT(*), COUNT(b.v) FROM {t} a FULL JOIN {u} b ON a.v = b.v",
        "SELECT note FROM {t} EXCEPT SELECT note FROM tariff WHERE v < 9",
        "SELECT string_agg(DISTINCT serial, ',' ORDER BY serial) FROM {s}",
    ],
}
INFLUXQL = [
    "SELECT * FROM {measurement}",
    "SELECT count(v), max(v) FROM {measurement} GROUP BY *",
    "SELECT last(note) FROM meters",
    "SELECT sum(v) FROM meters WHERE time >= {early}ms AND time < {late}ms GROUP BY time(1h), serial",
    "SELECT v FROM meters WHERE serial =~ /1/ GROUP BY serial LIMIT 2 SLIMIT 2",
    "SELECT count(*) FROM /.*/",
    "SELECT max(n) FROM (SELECT count(v) AS n FROM meters GROUP BY site)",
    "SHOW MEASUREMENTS",
    "SHOW MEASUREMENTS WHERE serial =~ /z/",
    "SHOW SERIES",
    "SHOW SERIES FROM {measurement} WHERE time > {early}ms",
    "SHOW TAG KEYS",
    "SHOW FIELD KEYS",
    "SHOW TAG VALUES WITH KEY =~ /.*/",
    "SHOW TAG VALUES FROM meters WITH KEY = serial WHERE time > {early}ms",
    "SHOW TAG VALUES CARDINALITY WITH KEY = serial",
    "SHOW DATABASES",
    "SHOW RETENTION POLICIES",
]
MATCHERS = [
    [("__name__", "=", METRIC)],
    [("__name__", "=~", ".+")],
    [("__name__", "=", f"{MARKER}_stable")],
    [("ss_customer", "!=", ANN)],
    [("__name__", "=", METRIC), ("serial", "=~", "z.*|10[0-3]")],
]
LISTS = [
    "SHOW DATABASES",
    "USE {db}",
    "SHOW STABLES",
    "SHOW TABLES",
    "SHOW TABLES LIKE '%z%'",
    "SHOW CHILD TABLES",
    "SHOW NORMAL TABLES",
    "SHOW VIEWS",
    "SHOW CREATE VIEW large",
    "SHOW TAGS FROM {child}",
    "SHOW TABLE TAGS FROM {s}",
    "SHOW CREATE TABLE {child}",
    "SHOW CREATE STABLE {s}",
    "DESCRIBE {t}",
    "SHOW ALARMS",
    "SHOW ALARMS ACTIVE LIKE '%h%'",
    "SELECT stable_name, COUNT(*) FROM information_schema.ins_tables GROUP BY stable_name",
    "SELECT * FROM information_schema.ins_tags WHERE db_name = '{db}' AND table_name = '{hidden_child}'",
    "SELECT * FROM information_schema.ins_columns WHERE db_name = '{db}' AND table_name = '{hidden}'",
]
# Each takes every kind of hidden name.
LOOKUPS = ["SELECT * FROM {}", "DESCRIBE {}", "SHOW CREATE TABLE {}", "SHOW TAGS FROM {}", "SHOW TABLE TAGS FROM {}"]
POSTGRES = [
    "COPY {t} TO STDOUT",
    "COPY (SELECT tbname, note::int FROM {s}) TO STDOUT",
    "COPY {hidden} TO STDOUT",
    "SELECT datname FROM pg_database",
    "SELECT nspname FROM pg_namespace",
    "SELECT relname, relkind, relnatts FROM pg_class",
    "SELECT relname, attname, atttypid FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid",
    "SELECT relname, reltuples, relpages FROM pg_class WHERE relname IN ('meters', 'tariff')",
    "SELECT current_database(), pg_database_size(current_database())",
    "SELECT conname FROM pg_constraint",
    "SELECT schemaname, tablename FROM pg_tables",
    "SELECT viewname, definition FROM pg_views",
    "SELECT indexname, indexdef FROM pg_indexes",
    "SELECT relname, n_live_tup FROM pg_stat_user_tables",
    "SELECT * FROM information_schema.tables",
    "SELECT * FROM information_schema.columns",
    "SELECT relname FROM pg_class WHERE relname = '{hidden_child}'",
    "SELECT relname FROM pg_class WHERE relname = '{child}'",
    "SELECT to_regclass('{hidden_child}') IS NULL, to_regclass('{child}') IS NULL",
]
FILTERED_SYSTEM_TABLES = {"ins_databases", "ins_stables", "ins_tables", "ins_columns", "ins_tags", "ins_views"}
EMPTY_SYSTEM_TABLES = {"ins_vgroups", "ins_vnodes", "ins_disk_usage", "ins_filesets", "ins_topics", "ins_streams"}
REFUSED = [
    "SELECT * FROM _executor.alarms",
    "CREATE TOPIC hers AS SELECT ts, v FROM meters",
    "CREATE TOPIC hers AS STABLE meters",
    "CREATE TOPIC hers AS DATABASE {db}",
    "CREATE STREAM hers INTO copied AS SELECT _wstart, MAX(v) FROM meters INTERVAL(1h)",
    "CREATE ALERT hers ON meters WHEN v > 0",
    "CREATE ALERT hers EVERY 1m AS SELECT tbname, MAX(v) AS v FROM meters GROUP BY tbname",
    "CREATE VIEW hers AS SELECT * FROM meters",
    "CREATE DASHBOARD hers AS '{{}}'",
    "INSERT INTO {child} SELECT ts, v, x, note FROM meters",
    "DELETE FROM meters",
    "ALTER TABLE {child} SET TAG ss_customer = 'bob'",
    "ALTER TABLE {hidden_child} SET TAG ss_customer = 'ann'",
    "GRANT READ ON {db}.meters TO ann",
    "SHOW TABLE DISTRIBUTED meters",
]
REFUSED_OR_EMPTY = ["SHOW VGROUPS", "SHOW TOPICS", "SHOW STREAMS", "SHOW ALERTS", "SHOW REJECTED VALUES"]


class Generator:
    def __init__(self, world: World, stage: str) -> None:
        self.world, self.random = world, Random(f"{world.seed} {stage}")
        self.hidden = [world.names("meters", False)[0], *(f"{MARKER}_{kind}" for kind in ("stable", "table", "view"))]

    def fill(self, template: str) -> str:
        choice, world = self.random.choice, self.world
        child, hidden_child = (choice(world.names("meters", is_hers)) for is_hers in (True, False))
        stables = ["meters", "meters", "meters", "pumps", "hourly", "valves", "prices"]
        relations = [*stables, child, "tariff", "large"]
        early, late = (START_MS + HOUR_MS * hour for hour in sorted(self.random.sample(range(8), 2)))
        hours = f"ts >= {early} AND ts < {late}"
        rows = ["v > 30", "x IS NULL", f"v = {MARKED_NUMBER}", "CAST(note AS INT) < 4", "note LIKE 'z%'", "v > 0"]
        tags = ["site = 'north'", "storey > 0", "site IS NULL", "CAST(serial AS INT) > 103", "tbname LIKE '%1%'"]
        tags += [f"tbname = '{hidden_child}'", f"tbname IN ('{child}', '{hidden_child}')", "serial <> ''"]
        return template.format(
            t=choice(relations),
            u=choice(relations),
            s=choice(stables),
            where=f"({choice(rows)} {choice(['AND', 'OR', 'OR'])} {choice(rows)})",
            tags=f"({choice(tags)} {choice(['AND', 'OR', 'OR'])} {choice(tags + rows)})",
            measurement=choice([*STABLES, f"{MARKER}_stable"]),
            hidden=choice(self.hidden),
            number=MARKED_NUMBER,
            db=world.db,
            **{"child": child, "hidden_child": hidden_child, "early": early, "late": late, "hours": hours},
        )

    def on_any_port(self, template: str, mode: str = DIALECT, rule: Rule = Rule.EQUAL) -> Request:
        return Request(self.random.choice(SQL_PORTS), self.fill(template), mode, rule)

    def queries(self) -> Iterator[Request]:
        """Everything that reads rows, so its answer could depend on where they are."""
        for mode, templates in QUERIES.items():
            yield from (self.on_any_port(template, mode) for template in templates)
            for explain in ("EXPLAIN", "EXPLAIN ANALYZE"):
                yield self.on_any_port(f"{explain} SELECT SUM(v) FROM {{s}} WHERE {{tags}}", mode, Rule.SAME_OUTCOME)
            # The reference's error has advice that she must not get.
            yield self.on_any_port("SELECT SUM(note) FROM meters", mode, Rule.SAME_OUTCOME)
        yield from (self.on_any_port(f"SELECT COUNT(*) FROM meters WHERE ss_customer = '{who}'") for who in (ANN, BOB))
        yield from (Request(port, "SELECT tbname, * FROM meters") for port in SQL_PORTS)
        yield from (Request("influxql", self.fill(template)) for template in INFLUXQL)
        yield from (Request("prometheus", json.dumps(matchers)) for matchers in MATCHERS)
        yield from (self.on_any_port(template) for template in ("SHOW TABLES", "SHOW TABLE TAGS FROM {s}"))

    def catalog(self, system_tables: list[str]) -> Iterator[Request]:
        yield from (self.on_any_port(template) for template in LISTS)
        near_misses = [f"`{self.hidden[0].upper()}`", f"`{MARKER.upper()}_STABLE`", "dotted"]
        for name in [*self.hidden, f"{MARKER}_child", f"{MARKER}_db{self.world.seed}.meters"]:
            yield from (self.on_any_port(lookup.format(name)) for lookup in LOOKUPS)
        yield from (self.on_any_port(f"SELECT * FROM {name}") for name in near_misses)
        yield from (Request("postgres", self.fill(template), STANDARD) for template in POSTGRES)
        for request in ("GetDbSchemas", "GetTables", "GetPrimaryKeys tariff", f"GetPrimaryKeys {MARKER}_table"):
            yield Request("flight_metadata", request, STANDARD)
        yield from (Request("export", name) for name in ("meters", self.hidden[0]))
        for table in system_tables:
            name, rule = table.split(".")[1], Rule.SAME_OUTCOME
            if name in FILTERED_SYSTEM_TABLES | EMPTY_SYSTEM_TABLES:
                rule = Rule.EQUAL if name in FILTERED_SYSTEM_TABLES else Rule.REFUSED_OR_EMPTY
            yield Request("rest", f"SELECT * FROM {table}", rule=rule)
        yield from (self.on_any_port(template, rule=Rule.REFUSED) for template in REFUSED)
        yield from (self.on_any_port(template, rule=Rule.REFUSED_OR_EMPTY) for template in REFUSED_OR_EMPTY)
