"""Asks the server under test and the reference as Ann, and collects the differences."""

import re
from collections import Counter
from collections.abc import Iterable
from contextlib import ExitStack, closing

from own_server import eventually

from .ports import Answer, Node, Ports
from .statements import Request, Rule
from .world import ANN, BOB, MARKED_NUMBER, MARKER, PASSWORD, World

# Ids and times differ between any two servers.
IDS_AND_TIMES = {"id", "uid", "vgroup_id", "create_time", "last_update"}
# These count hidden tables too, so she gets NULL, 0 or PostgreSQL's -1.
SIZES = {"ntables", "reltuples", "relpages", "n_live_tup", "pg_database_size"}
SYSTEM_DATABASES = ("information_schema", "performance_schema")
# A query that has begun to send rows cannot follow a split, whoever runs it. Its client is told to repeat it.
SPLIT = "the vgroup has been split"
NUMERIC_TEXT = "its first values are numbers"
MARKED = re.compile(rf"\b\w*(?:{MARKER}|{MARKED_NUMBER})\w*", re.IGNORECASE)
# The codes of a missing privilege or a hidden object, and their SQLSTATEs and messages.
REFUSAL = re.compile(r"0x0303|0x2644|42501|Insufficient privilege|Permission denied")


class Comparison:
    def __init__(self, world: World, nodes: list[Node], reference: Node) -> None:
        self.world, self.opened = world, ExitStack()

        def connect(node: Node, user: str, db: str = world.db) -> Ports:
            return self.opened.enter_context(closing(Ports(node, user, db)))

        self.servers = {False: connect(nodes[0], "root"), True: connect(reference, "root")}
        self.root = self.servers[False]
        self.sessions = [[connect(node, user) for user in ("root", BOB, ANN)] for node in nodes]
        self.reference = connect(reference, ANN)
        self.differences: list[str] = []
        self.answered: Counter[str] = Counter()
        self.requests = 0
        for is_reference, root in self.servers.items():
            connect(root.node, "root", "").run(
                *(f"CREATE USER {user} PASS '{PASSWORD}'" for user in (ANN, BOB)),
                f"CREATE DATABASE {world.db} KEEP 36500 DURATION 10 {world.options}",
            )
            root.run(*world.schema(is_reference))

    def close(self) -> None:
        self.opened.close()

    def drop_users(self) -> None:
        """Also drops the PUBLIC grant, which would show this database to the users of the next seed."""
        for root in self.servers.values():
            root.run(f"DROP USER {ANN}", f"DROP USER {BOB}")
        self.root.run(f"REVOKE READ ON {self.world.db}.* WITH ss_customer = CURRENT_USER FROM PUBLIC")

    def write(self, hours: range) -> None:
        for is_reference, root in self.servers.items():
            root.run(self.world.rows(is_reference, hours), "REFRESH MATERIALIZED VIEW hourly")

    def await_alarms(self) -> None:
        """Each rise above the threshold gives an alarm, and the fall after it clears that."""
        for root in self.servers.values():
            steps = "SELECT DIFF(CAST(v > 40 AS INT)) AS step FROM meters PARTITION BY tbname"
            firsts = "SELECT FIRST(v) AS v FROM meters PARTITION BY tbname"
            rises, falls, high = (
                root.run(f"SELECT COUNT(*) FROM ({query}) WHERE {condition}")[0][0]
                for query, condition in [(steps, "step = 1"), (steps, "step = -1"), (firsts, "v > 40")]
            )
            for kind, count in [("", rises + high), ("CLEARED", falls)]:
                show = f"SHOW ALARMS {kind} LIKE 'high{self.world.seed}'"
                eventually(lambda root=root, show=show, count=count: len(root.run(show)) == count)
        eventually(lambda: len(self.root.run(f"SHOW ALARMS LIKE '{MARKER}%{self.world.seed}'")) == 2)

    def system_tables(self) -> list[str]:
        return [f"{db}.{row[0]}" for db in SYSTEM_DATABASES for row in self.root.run(f"SHOW {db}.TABLES")]

    def compare(self, stage: str, requests: Iterable[Request]) -> None:
        """The nodes take turns."""
        for request in requests:
            self.requests += 1
            root, bob, ann = self.sessions[self.requests % len(self.sessions)]
            if request.rule is not Rule.REFUSED:
                ask(root, request)
            ask(bob, request)
            while SPLIT in ((answer := ask(ann, request)).error or "") and stage == "split":
                assert not marker_in(answer, request.text), answer
            self.answered[request.port] += bool(answer.rows)
            if problem := self.problem(request, answer):
                self.differences.append(f"{stage}, {request.port}, {request.mode}: {request.text}\n    {problem}")

    def problem(self, request: Request, answer: Answer) -> str | None:
        if leak := marker_in(answer, request.text):
            return f"she got a marker: {leak}"
        if NUMERIC_TEXT in str(answer):
            return f"she got advice from a sample of all tables: {answer}"
        is_refused = bool(REFUSAL.search(answer.error or ""))
        if request.rule is Rule.REFUSED:
            return None if is_refused else f"not refused: {answer}"
        if request.rule is Rule.REFUSED_OR_EMPTY:
            return None if is_refused or not (answer.rows or answer.error) else f"neither refused nor empty: {answer}"
        expected = without_shared_facts(ask(self.reference, request))
        if request.rule is Rule.SAME_OUTCOME:
            is_same = is_refused or (answer.error is None) == (expected.error is None)
            return None if is_same else f"got {answer}, expected {expected}"
        own = [row for row in answer.rows if row[0] not in SYSTEM_DATABASES]
        if any(row[index] not in (None, "", 0, "0", -1) for index in positions(answer, SIZES) for row in own):
            return f"she got a size: {answer}"
        got, wanted = lines(answer, request), lines(expected, request)
        if got == wanted:
            return None
        return f"only hers: {[*(got - wanted)][:4]}\n    only the reference's: {[*(wanted - got)][:4]}"

    def assert_equal(self) -> None:
        assert not self.differences, f"SEED={self.world.seed}\n" + "\n".join(self.differences)
        assert all(self.answered.values()), f"a port has returned no rows: {self.answered}"


def ask(ports: Ports, request: Request) -> Answer:
    answer: Answer = getattr(ports, request.port)(request.text, request.mode)
    return answer


def without_shared_facts(answer: Answer) -> Answer:
    """Removes what the server derives from everyone's rows, and so must withhold from her."""
    for index in positions(answer, {"details"}):
        for row in answer.rows:
            row[index] = re.sub(r',"summary":\{.*?\}', "", row[index])
    answer.notes = [note for note in answer.notes if NUMERIC_TEXT not in note]
    return answer


def marker_in(answer: Answer, request: str) -> str | None:
    """An error or a column's name may repeat what she wrote."""
    typed = {word.lower() for word in MARKED.findall(request)}
    around = f"{answer.columns} {answer.error} {answer.details} {answer.notes}".replace("\\n", " ")
    # A client may cut a long statement in the middle of a word.
    found = [word for word in MARKED.findall(around) if not any(word.lower() in own for own in typed)]
    if not request.startswith("EXPLAIN"):
        found += MARKED.findall(str(answer.rows))
    else:
        found += [word for word in MARKED.findall(str(answer.rows)) if word.lower() not in typed]
    return f"{found[:3]} in {str(answer)[:400]}" if found else None


def positions(answer: Answer, names: set[str]) -> list[int]:
    return [index for index, name in enumerate(answer.columns) if name in names]


def lines(answer: Answer, request: Request) -> Counter[str]:
    """The answer without ids, times, sizes, rounding errors, and an order that was not asked for."""
    masked = positions(answer, IDS_AND_TIMES | SIZES)

    def cell(value: object) -> str:
        # In the details of an alarm.
        text = re.sub(r'"(alertId|clearStoredMs)":\d+', "", repr(value))
        return re.sub(r"\d+\.\d{9,}", lambda number: f"{float(number[0]):.9g}", text)

    rows = (", ".join(cell(value) for index, value in enumerate(row) if index not in masked) for row in answer.rows)
    if re.search(r"ORDER BY [^)]*$", request.text):
        rows = (f"{number}: {row}" for number, row in enumerate(rows))
    return Counter(
        [f"columns {answer.columns}", f"error {answer.error}", f"details {answer.details}", *answer.notes, *rows]
    )
