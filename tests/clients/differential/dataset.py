"""A seeded history of writes, and the rows that it leaves."""

from decimal import Decimal
from random import Random

# 2024-03-30T00:00:00Z. The data spans three days, with a change of month and of clocks in Europe.
START_MS = 1_711_756_800_000
SLOT_MS = 600_000
SLOTS = 432
STORAGES = ["memtables", "files", "both"]
WORDS = ["", "a", "A", "ab", "Ab", "a b", " b ", "50%", "it's", "é", "École", "Жук", "中文", "🙂x"]
SITES = ["north", "Süd", None]

# Name: type in Tidemark, type in DuckDB.
READINGS = {
    "i": ("INT", "INT"),
    "b": ("BIGINT", "BIGINT"),
    "st": ("SMALLINT", "SMALLINT"),
    "u": ("INT UNSIGNED", "BIGINT"),
    "d": ("DOUBLE", "DOUBLE"),
    "f": ("FLOAT", "FLOAT"),
    "p": ("DECIMAL(10,2)", "DECIMAL(10,2)"),
    "ok": ("BOOL", "BOOL"),
    "s": ("VARCHAR(16)", "TEXT"),
    "n": ("NCHAR(8)", "TEXT"),
    "Mixed Case": ("TINYINT", "SMALLINT"),
    "seen": ("TIMESTAMP", "TIMESTAMPTZ"),
}
TAGS = {"site": ("NCHAR(8)", "TEXT"), "rack": ("INT", "INT")}
EVENTS = {"k": ("INT", "INT"), "w": ("DOUBLE", "DOUBLE"), "label": ("VARCHAR(16)", "TEXT")}


def slot_time(slot):
    return START_MS + slot * SLOT_MS + (1250 if slot % 7 == 3 else 0)


def literal(value):
    if isinstance(value, str):
        return "'" + value.replace("'", "''") + "'"
    return "NULL" if value is None else str(value)


def declare(columns):
    return ", ".join(f"`{name}` {types[0]}" for name, types in columns.items())


class Dataset:
    """The super table `readings` with the children r0 to r5, of which r5 is empty, and the normal table `events`.

    Floating-point values are multiples of 1/4, so their sums do not depend on the order of addition. With
    `shared_times`, several children can have a row at the same time.
    """

    def __init__(self, seed, shared_times):
        self.random = Random(f"data {seed}")
        self.shared_times = shared_times
        self.tags = {
            f"r{child}": {"site": self.random.choice(SITES), "rack": self.random.choice([1, 2, 3, None])}
            for child in range(6)
        }
        self.tables = {name: {} for name in [*self.tags, "events"]}
        # Rows come in bursts, which leaves gaps of every length.
        bursts = self.random.sample(range(SLOTS - 20), 14)
        self.slots = sorted({first + step for first in bursts for step in range(20)})
        self.phases = [self._phase() for _ in range(3)]

    def statements(self, database, storage):
        """Creates the tables and writes the history. `storage` says where the rows end up."""
        yield f"CREATE STABLE readings (ts TIMESTAMP, {declare(READINGS)}) TAGS ({declare(TAGS)})"
        yield f"CREATE TABLE events (ts TIMESTAMP, {declare(EVENTS)})"
        yield "CREATE TABLE " + " ".join(
            f"{name} USING readings TAGS ({', '.join(map(literal, tags.values()))})" for name, tags in self.tags.items()
        )
        flushed_phases = {"memtables": 0, "both": 2, "files": 3}[storage]
        for number, phase in enumerate(self.phases):
            yield from phase
            if number < flushed_phases:
                yield f"FLUSH DATABASE {database}"

    def rows(self, table):
        """The rows of a table in time order, with tags and `tbname`."""
        names = self.tags if table == "readings" else [table]
        rows = [
            {"ts": ts, **row, **self.tags.get(name, {}), "tbname": name}
            for name in names
            for ts, row in self.tables[name].items()
        ]
        return sorted(rows, key=lambda row: row["ts"])

    def _phase(self):
        statements = []
        for table in ["r0", "r1", "r2", "r3", "r4", "events"]:
            columns = list(EVENTS if table == "events" else READINGS)
            slots = self.slots
            if table != "events" and not self.shared_times:
                slots = [slot for slot in slots if Random(slot).randrange(5) == int(table[1])]
            times = [slot_time(slot) for slot in self.random.sample(slots, min(len(slots), 11))]
            statements.append(self._insert(table, columns, times))
            # An update of some columns keeps the others.
            updated = self.random.sample(sorted(self.tables[table]), 3)
            statements.append(self._insert(table, self.random.sample(columns, 2), updated))
        return [*statements, self._delete("readings"), self._delete(self.random.choice(["r0", "r1", "events"]))]

    def _insert(self, table, columns, times):
        tuples = []
        for ts in times:
            values = {column: self._value(column) for column in columns}
            empty = dict.fromkeys(EVENTS if table == "events" else READINGS)
            self.tables[table].setdefault(ts, empty).update(values)
            tuples.append(f"({ts}, {', '.join(map(literal, values.values()))})")
        return f"INSERT INTO {table} (ts, {', '.join(f'`{c}`' for c in columns)}) VALUES {' '.join(tuples)}"

    def _delete(self, table):
        first = slot_time(self.random.choice(self.slots))
        end = first + self.random.randint(1, 12) * SLOT_MS
        for name in self.tags if table == "readings" else [table]:
            self.tables[name] = {ts: row for ts, row in self.tables[name].items() if not first <= ts < end}
        return f"DELETE FROM {table} WHERE ts >= {first} AND ts < {end}"

    def _value(self, column):
        random = self.random
        if random.random() < 0.2:
            return None
        match column:
            case "st":
                return random.choice([0, 1, 1, 1, 2])
            case "b":
                return random.randint(-1000, 1000)
            case "u":
                return random.choice([0, 1, 7, 2**32 - 1])
            case "d" | "f" | "w":
                return random.randint(-40, 40) / 4
            case "p":
                return Decimal(random.randint(-200, 200) * 5).scaleb(-2)
            case "ok":
                return random.random() < 0.5
            case "s" | "n" | "label":
                return random.choice(WORDS)
            case "seen":
                return slot_time(random.choice(self.slots)) + random.choice([0, 0, -86_400_000 * 40])
        return random.randint(-9, 9)
