"""Random expressions over the tables of a FROM clause."""

import re
from dataclasses import dataclass
from datetime import timedelta, timezone
from random import Random
from zoneinfo import ZoneInfo

from postgresql.dataset import Dataset
from postgresql.forms import CONDITIONS, EXTREMES, FORMS, GENERIC, LITERALS, SHIFT, SQL_TYPES, WORDS, Form
from postgresql.tree import TYPES, Node

PLACEHOLDER = re.compile(r"\{(\w+)\}")
# The types that have equal values which are not identical.
AMBIGUOUS = ("double", "real", "interval")
# The types without columns of their own, as expressions of a timestamp.
DERIVED = {
    "wall": "{}::timestamp",
    "date": "{}::date",
    "time": "{}::time",
    "interval": "({0} - date_trunc('month', {0}))",
}


@dataclass(frozen=True)
class Scope:
    """What a FROM clause offers."""

    # A FROM clause with all these columns, and without conditions.
    source: str
    # The type of each column.
    columns: dict[str, str]
    # The columns that together identify a row.
    keys: tuple[str, ...]

    def __add__(self, other: "Scope") -> "Scope":
        return Scope(f"{self.source}, {other.source}", self.columns | other.columns, self.keys + other.keys)


class Expressions:
    def __init__(self, random: Random, dataset: Dataset, scope: Scope) -> None:
        self.random, self.dataset, self.scope = random, dataset, scope

    def any_type(self) -> str:
        return self.random.choice(TYPES + ("int", "decimal", "double", "text", "instant"))

    def value(self, kind: str, depth: int) -> Node:
        """An expression of the type `kind`, with at most `depth` levels of forms."""
        chance = self.random.random()
        if depth <= 0 or chance < 0.1:
            return self.column(kind) if self.random.random() < 0.75 else self.literal(kind)
        if chance < 0.22:
            return self.one_of(GENERIC if kind in AMBIGUOUS else GENERIC + EXTREMES, kind, depth, kind)
        if kind == "bool" and chance < 0.6:
            return self.one_of(CONDITIONS, kind, depth, self.any_type())
        return self.one_of(FORMS[kind], kind, depth)

    def one_of(self, forms: list[Form], kind: str, depth: int, generic: str = "") -> Node:
        """Fills one of `forms`. `generic` is the type of its `{T}`, `{column}` and `{literal}`."""
        form = self.random.choice(forms)
        parts: list[Node] = []
        for name in PLACEHOLDER.findall(form.template):
            parts.append(parts[0] if name == "again" else self.part(name, depth - 1, generic))
        children = tuple(parts)
        return Node(PLACEHOLDER.sub("{}", form.template), children, kind, self.scope.source, False, form.documented)

    def part(self, name: str, depth: int, generic: str) -> Node:
        match name:
            case "T" | "any":
                return self.value(generic if name == "T" else self.any_type(), depth)
            case "column":
                return self.column(generic)
            case "literal":
                return self.literal(generic)
            case "rounded":
                return self.one_of([Form("{decimal}::int"), Form("{decimal}::numeric(30,1)")], "decimal", depth + 1)
            case "shifted":
                return self.one_of([SHIFT], "instant", depth + 1)
            case "key":
                return Node(", ".join(self.scope.keys))
            case "finite":
                return self.named(".x", ["{}", "{}", "({} * 10)", "(-{})"], "2.5::float8")
            case "summable":
                return self.named(".f", ["{}", "{}", "({} * 2)", "nullif({}, 'NaN')"], "0.5::float8")
            case "instant_text" | "local_text" | "date_text":
                return Node(self.time_text(name))
        return Node(self.random.choice(WORDS[name])) if name in WORDS else self.value(name, depth)

    def named(self, suffix: str, templates: list[str], otherwise: str) -> Node:
        """An expression of a column whose values are known."""
        names = [name for name in self.scope.columns if name.endswith(suffix)]
        return Node(self.random.choice(templates).format(self.random.choice(names)) if names else otherwise)

    def column(self, kind: str) -> Node:
        """A literal if there is no such column."""
        for wanted, template in [(kind, "{}"), ("instant", DERIVED.get(kind))]:
            names = [name for name, its_kind in self.scope.columns.items() if its_kind == wanted]
            if names and template:
                return Node(template.format(self.random.choice(names)), kind=kind)
        return self.literal(kind)

    def literal(self, kind: str) -> Node:
        if self.random.random() < 0.04:
            return Node(f"NULL::{SQL_TYPES.get(kind, kind)}", kind=kind)
        if kind in LITERALS:
            return Node(self.random.choice(LITERALS[kind]), kind=kind)
        text = self.time_text({"instant": "instant_text", "wall": "local_text", "date": "date_text"}[kind])
        return Node(f"{SQL_TYPES.get(kind, kind).upper()} {text}", kind=kind)

    def time_text(self, name: str) -> str:
        time = self.random.choice(self.dataset.times).astimezone(ZoneInfo(self.dataset.zone))
        if name == "local_text":
            # The offset of the day before gives the times that a clock change skips.
            before = timezone((time - timedelta(days=1)).utcoffset() or timedelta())
            return f"'{time.astimezone(self.random.choice([time.tzinfo, before])).replace(tzinfo=None)}'"
        return f"'{time.date() if name == 'date_text' else time}'"
