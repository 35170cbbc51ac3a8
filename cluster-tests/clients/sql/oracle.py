"""Compares outcomes exactly: the text of each value, the names and OIDs of columns, the command tag, the SQLSTATE."""

import re
from dataclasses import dataclass, field
from functools import partial

from psycopg.pq import DiagnosticField, ExecStatus

from harness.oracle import recorded

# With these, Ebla declines what PostgreSQL can do.
REFUSALS = {"0A000", "54000", "54001"}
FIRST_USER_OID = 16_384
DOUBLE_OID = 701


@dataclass
class Answer:
    columns: list
    rows: list
    tag: str


@dataclass
class Failure:
    state: str
    message: str = field(default="", compare=False)


def is_ordered(sql):
    """Whether the outermost query has ORDER BY."""
    while (outer := re.sub(r"\([^()]*\)", "", sql)) != sql:
        sql = outer
    return "ORDER BY" in sql.upper()


def to_literal(result):
    """An outcome as it is recorded. A message is left out, because it can have OIDs and times."""
    return result.state if isinstance(result, Failure) else (result.columns, result.rows, result.tag)


def from_literal(literal):
    return Failure(literal) if isinstance(literal, str) else Answer(*literal)


@partial(recorded, dump=to_literal, load=from_literal)
def outcome(connection, sql, values=(), oids=None, *, ordered=None, binary=False):
    """Runs a statement. `values` are the texts of $1, $2 and so on. Rows are sorted unless their order is defined."""
    if values or binary:
        encoded = [None if value is None else value.encode() for value in values]
        result = connection.pgconn.exec_params(sql.encode(), encoded, oids, None, int(binary))
    else:
        result = connection.pgconn.exec_(sql.encode())
    if result.status == ExecStatus.FATAL_ERROR:
        state = result.error_field(DiagnosticField.SQLSTATE)
        assert state, f"the connection broke at {sql}"
        return Failure(state.decode(), result.error_field(DiagnosticField.MESSAGE_PRIMARY).decode(errors="replace"))

    def cell(row, column):
        value = result.get_value(row, column)
        return value if value is None or binary else value.decode(errors="surrogateescape")

    places = range(result.nfields)
    rows = [[cell(row, column) for column in places] for row in range(result.ntuples)]
    if not (is_ordered(sql) if ordered is None else ordered):
        rows.sort(key=repr)
    # Each system has its own OIDs for enums.
    columns = [(result.fname(column).decode(), min(result.ftype(column), FIRST_USER_OID)) for column in places]
    return Answer(columns, rows, result.command_status.decode())


def is_refusal(ours):
    return isinstance(ours, Failure) and ours.state in REFUSALS


def allowed_difference(sql, ours, theirs):
    """The line of "Allowed differences" in docs/reference/postgres.md that explains two outcomes, if one does."""
    if theirs in (Failure("42P18"), Failure("42P08")) and ours != Failure("XX000"):
        return "untyped parameter"
    if theirs == Failure("22003") and isinstance(ours, Answer):
        if ours.columns == [("avg", DOUBLE_OID)]:
            return "mean of doubles"
        if ")[" in sql and ours.rows == [[None]]:
            return "evaluation order"  # of the subscripts of a NULL array
    return None
