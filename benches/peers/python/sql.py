"""SQL text with its parameters in place: all databases are sent text, Tidemark too."""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime

Param = str | int | list[str]
Params = dict[str, Param]
# Each is a name and an SQL type.
Columns = Sequence[Sequence[str]]
# The names of an answer's columns, and its rows.
Rows = tuple[list[str], Sequence[Sequence[object]]]

METRICS = [
    f"usage_{name}"
    for name in ["user", "system", "idle", "nice", "iowait", "irq", "softirq", "steal", "guest", "guest_nice"]
]


def each_metric(call: str) -> str:
    """A list of calls, one a metric: `each_metric("max({})")`."""
    return ", ".join(call.format(metric) for metric in METRICS)


def literal(value: Param) -> str:
    """A name, several, or milliseconds since 1970 as SQL has them."""
    if isinstance(value, list):
        return "(" + ", ".join(map(literal, value)) + ")"
    if isinstance(value, int):
        value = datetime.fromtimestamp(value / 1e3, UTC).strftime("%Y-%m-%d %H:%M:%S.%f")[:-3]
    return f"'{value}'"


def filled(text: str, param: Params, literal: Callable[[Param], str] = literal) -> str:
    """Replaces `$name`; longer names first, as some begin with others."""
    for name in sorted(param, key=len, reverse=True):
        text = text.replace(f"${name}", literal(param[name]))
    return text
