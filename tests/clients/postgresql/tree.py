"""A query as a tree, so that a failing one can be reduced."""

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, replace

from postgresql.documented import Difference

# The kinds of nodes that are values. A `small` is an integer that suits a position or a count.
TYPES = ("small", "int", "decimal", "double", "real", "text", "bool", "instant", "wall", "date", "time", "interval")
# A column of the result, whose one child may have any type.
COLUMN = "column"
# The ORDER BY of the whole query. It leaves no ties.
FINAL_ORDER = "final order"


@dataclass(frozen=True, eq=False)
class Node:
    """`template` has a `{}` for each child. A node that is used twice is also reduced in both places."""

    template: str
    children: tuple["Node", ...] = ()
    kind: str = ""
    # The FROM clause in which a value can be computed on its own.
    source: str = ""
    is_optional: bool = False
    # A documented difference, and a template that makes PostgreSQL behave as documented.
    documented: tuple[Difference, str] | None = None

    def sql(self, differences: Collection[Difference] = ()) -> str:
        template = self.documented[1] if self.documented and self.documented[0] in differences else self.template
        return template.format(*(child.sql(differences) for child in self.children)) if self.children else template

    def walk(self) -> Iterator["Node"]:
        """Parents come before their children."""
        yield self
        for child in self.children:
            yield from child.walk()

    def with_node(self, old: "Node", new: "Node") -> "Node":
        def copy(node: Node) -> Node:
            if node not in copies:
                children = tuple(map(copy, node.children))
                copies[node] = node if children == node.children else replace(node, children=children)
            return copies[node]

        copies = {old: new}
        return copy(self)


NOTHING = Node("")


def node(template: str, *children: Node | str, kind: str = "") -> Node:
    return Node(template, tuple(Node(child) if isinstance(child, str) else child for child in children), kind)


def optional(template: str, *children: Node | str, kind: str = "") -> Node:
    return replace(node(template, *children, kind=kind), is_optional=True)


def sequence(*parts: Node) -> Node:
    return Node("{}" * len(parts), parts)


def listed(parts: list[Node]) -> Node:
    return Node(", ".join(["{}"] * len(parts)), tuple(parts))


def simplifications(query: Node) -> Iterator[Node]:
    """Shorter queries, those that remove the most first. Some of them are not valid."""
    nodes = list(dict.fromkeys(query.walk()))
    for part in nodes:
        if part.is_optional:
            yield query.with_node(part, NOTHING)
    for part in nodes:
        values = [inner for inner in part.walk() if inner.kind in TYPES and inner is not part]
        if part.kind == COLUMN:
            yield from (query.with_node(part.children[0], inner) for inner in values[1:])
        elif part.kind in TYPES:
            yield from (query.with_node(part, inner) for inner in values if inner.kind == part.kind)


def reduce(query: Node, still_fails: Callable[[Node], bool], attempts: int = 200) -> Node:
    tried = {query.sql()}
    while True:
        for shorter in simplifications(query):
            if len(tried) > attempts:
                return query
            if shorter.sql() not in tried:
                tried.add(shorter.sql())
                if still_fails(shorter):
                    query = shorter
                    break
        else:
            return query
