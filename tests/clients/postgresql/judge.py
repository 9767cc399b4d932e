"""Runs one query on both servers, and says what their answers mean."""

import re
from dataclasses import dataclass
from enum import Enum
from itertools import combinations

from postgresql.compare import difference, without_scale
from postgresql.documented import MISSING_ERRORS, Difference
from postgresql.servers import Failure, Postgres, Rows, Tidemark
from postgresql.tree import FINAL_ORDER, TYPES, Node

# No code at all, "Function internal error" and "internal error".
INTERNAL_CODES = ("", "0x2800", "0x6f05")


class Outcome(Enum):
    AGREES = "agree"
    BOTH_FAIL = "fail on both servers"
    DOCUMENTED = "differ as documented"
    REFUSED = "are refused"
    WRONG = "give a wrong answer"
    NO_ERROR = "give an answer instead of an error"
    INTERNAL = "give an internal error"
    INVALID = "are not valid in PostgreSQL"


FAULTS = (Outcome.WRONG, Outcome.NO_ERROR, Outcome.INTERNAL, Outcome.INVALID)


@dataclass(frozen=True)
class Verdict:
    outcome: Outcome
    reason: str = ""


@dataclass(frozen=True)
class Judge:
    tidemark: Tidemark
    postgres: Postgres
    zone: str

    def verdict(self, query: Node) -> Verdict:
        sql = query.sql()
        expected = self.postgres.query(sql, self.zone)
        if isinstance(expected, Failure) and not is_data_error(expected):
            return Verdict(Outcome.INVALID, expected.message)
        found = self.tidemark.query(sql, self.zone)
        if isinstance(found, Failure):
            if found.code in INTERNAL_CODES or re.search("internal|panic|assert", found.message, re.IGNORECASE):
                return Verdict(Outcome.INTERNAL, found.message)
            if isinstance(expected, Failure):
                return Verdict(Outcome.BOTH_FAIL, generalized(expected.message))
            return Verdict(Outcome.REFUSED, f"{found.code} {generalized(found.message)}")
        is_ordered = any(part.kind == FINAL_ORDER for part in query.walk())
        if isinstance(expected, Rows) and not difference(found, expected, is_ordered):
            return Verdict(Outcome.AGREES, "with rows" if found.columns[0] else "without rows")

        # The fewest differences that explain the answer. The last attempt has them all.
        met = list(dict.fromkeys(part.documented[0] for part in query.walk() if part.documented))
        for differences in (some for count in range(len(met)) for some in combinations(met, count + 1)):
            expected = self.postgres.query(query.sql(differences), self.zone)
            adjust = without_scale if Difference.SCALE in differences else lambda rows: rows
            if isinstance(expected, Rows) and not difference(adjust(found), adjust(expected), is_ordered):
                return Verdict(Outcome.DOCUMENTED, differences[0].value if len(differences) == 1 else "several")
        if isinstance(expected, Rows):
            return Verdict(Outcome.WRONG, difference(found, expected, is_ordered) or "")
        return self.missing_error(query, expected)

    def missing_error(self, query: Node, failure: Failure) -> Verdict:
        """SQL leaves open which expressions are evaluated. So the one that fails must fail in Tidemark on its own."""
        if not is_data_error(failure):
            return Verdict(Outcome.INVALID, failure.message)
        if failure.message in MISSING_ERRORS:
            return Verdict(Outcome.DOCUMENTED, MISSING_ERRORS[failure.message].value)
        values = [part for part in query.walk() if part.kind in TYPES and part.children]
        # PostgreSQL evaluates a constant also if there are no rows. The shortest query has the fewest other causes.
        alone = [(value, source) for value in values for source in ("", f" FROM {value.source}")]
        for value, source in sorted(alone, key=lambda pair: len(pair[0].sql() + pair[1])):
            expected = self.postgres.query(f"SELECT {value.sql(list(Difference))}{source}", self.zone)
            if isinstance(expected, Failure) and expected.code == failure.code:
                if isinstance(self.tidemark.query(f"SELECT {value.sql()}{source}", self.zone), Failure):
                    return Verdict(Outcome.BOTH_FAIL, "in an expression that Tidemark does not need to evaluate")
                break
        return Verdict(Outcome.NO_ERROR, failure.message)


def is_data_error(failure: Failure) -> bool:
    """Whether PostgreSQL cannot compute a value. Any other error means that the query is invalid."""
    return failure.code.startswith(("21", "22")) or bool(re.match("cannot convert (NaN|infinity)", failure.message))


def generalized(message: str) -> str:
    """The start of a message, without the values in it."""
    return re.sub(r"""'[^']*'|"[^"]*"|\[.*\]|-?\b\d[\d.e+-]*""", "_", " ".join(message.split()))[:90]
