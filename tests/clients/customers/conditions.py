"""Generates the conditions of grants, each with a model that says which tables it matches."""

import operator
import re
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

Value = str | int | float | bool | None
Tags = dict[str, Value]

COMPARISONS: dict[str, Callable[..., bool]] = {"=": operator.eq, "<>": operator.ne, "<": operator.lt, ">": operator.gt}
VALUES: dict[str, list[Value]] = {
    "site": ["north", "North", "south", "o'k", "", "süd"],
    "storey": [-1, 0, 1, 2, 10],
    "active": [True, False],
}


@dataclass
class Condition:
    sql: str
    matches: Callable[[Tags], bool]


def literal(value: Value) -> str:
    if isinstance(value, str):
        return "'" + value.replace("'", "''") + "'"
    return "NULL" if value is None else str(value).upper()


def generate(random: Random, names: list[str], depth: int = 2) -> Condition:
    """`names` are the values for `tbname`."""
    if depth and random.random() < 0.7:
        left, right = (generate(random, names, depth - 1) for _ in range(2))
        word, join = random.choice([("AND", all), ("OR", any)])
        return Condition(f"({left.sql} {word} {right.sql})", lambda tags: join(c.matches(tags) for c in (left, right)))
    tag = random.choice([*VALUES, "tbname"])
    sql, holds = comparison(random, VALUES.get(tag, [*names]))
    return Condition(f"{tag} {sql}", lambda tags: tags[tag] is not None and holds(tags[tag]))


def comparison(random: Random, values: list[Value]) -> tuple[str, Callable[[Value], bool]]:
    constant = random.choice(values)
    extra = {bool: [], int: ["<", ">", "IN"], str: ["<", ">", "IN", "LIKE"]}[type(constant)]
    match random.choice(["=", "<>", *extra]):
        case "IN":
            chosen = random.sample(values, 2)
            return f"IN ({', '.join(map(literal, chosen))})", lambda value: value in chosen
        case "LIKE":
            text = str(constant)
            pattern = random.choice([text[:2] + "%", "_" + text[1:], "%" + text[-1:]])
            expression = re.escape(pattern).replace("%", ".*").replace("_", ".")
            return f"LIKE {literal(pattern)}", lambda value: bool(re.fullmatch(expression, str(value)))
        case symbol:
            return f"{symbol} {literal(constant)}", lambda value: COMPARISONS[symbol](value, constant)
