"""Runs a schedule in PostgreSQL, and judges how Ebla follows that trace.

A step ends when each statement has returned, or its server lists it as waiting for a lock. Only one session waits at
a time, so no two statements race. The trace does not depend on Ebla, and can be recorded.

The comparison ends at the first difference. Ebla may abort or wait where PostgreSQL does not. If it passes a lock or
gives another answer, that transaction must be unable to commit.

At SERIALIZABLE, PostgreSQL also aborts harmless transactions, which Ebla may commit. So PostgreSQL runs at
REPEATABLE READ, and the trace ends at the first commit that no serial order explains. Ebla must not get that far.
"""

import itertools
import re
import time
from concurrent import futures
from typing import NamedTuple

import psycopg
import pytest
from psycopg.pq import TransactionStatus

from harness import TIMEOUT_S, wait
from harness.resources import scopes

from .oracle import Failure, outcome
from .schedules import CONTENTS, RESET

WAITS, ANOMALY = "waits", "no serial order"
ABORTS = {"ERROR 40001", "ERROR 40P01", "ERROR 55P03"}
ERRORS = ABORTS | {"ERROR 23503", "ERROR 23505", "ERROR 23514"}
# This session reads all tables after each commit.
OBSERVER = "o"
# These statements show whether a lock is held.
PROBE = re.compile("NOWAIT|SKIP LOCKED|pg_try")
WROTE = re.compile("(INSERT 0|UPDATE|DELETE) [1-9]")
REMOVAL = "DELETE FROM parent|UPDATE parent SET (id|code)"
CHILD_UPDATE = f"UPDATE child|INSERT INTO child .* DO UPDATE|{REMOVAL}"


class Step(NamedTuple):
    session: str
    sql: str
    # By session: the results of this statement, and of one that was waiting.
    results: dict


class Statement(NamedTuple):
    session: str
    sql: str
    result: str
    has_waited: bool


def result(connection, sql):
    """The tag and the rows of each statement, or its SQLSTATE."""
    return " / ".join(text(outcome(connection, it)) for it in sql.split("; "))


def text(answer):
    if isinstance(answer, Failure):
        return f"ERROR {answer.state}"
    return "; ".join([answer.tag, *(",".join(value or "" for value in row) for row in answer.rows)])


class Sessions:
    """The connections to one server, and the steps that they have taken since `reset`."""

    def __init__(self, connect):
        cleanups = scopes[-1].cleanups
        self.connections = {name: connect() for name in [*"abcx", OBSERVER]}
        for db in self.connections.values():
            cleanups.callback(db.close)
            db.execute(f"SET statement_timeout = '{2 * TIMEOUT_S}s'")
        self.observer = self.connections[OBSERVER]
        self.pool = cleanups.enter_context(futures.ThreadPoolExecutor(len(self.connections)))
        self.schema, self.running, self.trace = None, {}, []
        cleanups.callback(self.cancel)

    def reset(self, schema, level):
        self.abort()
        if schema != self.schema:
            self.observer.execute("DROP TABLE IF EXISTS toy, child, parent")
            self.observer.execute(schema)
        self.schema, self.trace = schema, []
        self.reset_rows()
        for name in "abcx":
            self.connections[name].execute(f"SET default_transaction_isolation = '{level}'")

    def status(self, name):
        return self.connections[name].info.transaction_status

    def step(self, name, sql):
        self.running[name] = self.pool.submit(result, self.connections[name], sql)
        self.trace.append(Step(name, sql, dict.fromkeys(self.running, WAITS)))
        deadline, pause = time.monotonic() + TIMEOUT_S, self.poll_s
        while self.collect(pause) and not self.are_blocked():
            if time.monotonic() > deadline:
                pytest.fail("a statement neither returns nor waits for a lock")
            pause = min(pause * 1.5, 0.5)
        return self.trace[-1].results

    def collect(self, timeout, until=futures.ALL_COMPLETED):
        """Adds results to the last step, and returns the number of statements that still run."""
        futures.wait(self.running.values(), timeout, until)
        for name in [name for name, it in self.running.items() if it.done()]:
            self.trace[-1].results[name] = self.running.pop(name).result()
        return len(self.running)

    def finish(self, sql):
        """Ends each transaction with this statement, as soon as it no longer waits."""
        while True:
            ready = [it for it in "abc" if it not in self.running and self.status(it) != TransactionStatus.IDLE]
            if ready:
                self.step(ready[0], sql)
            elif not (count := len(self.running)):
                return
            elif self.collect(TIMEOUT_S, futures.FIRST_COMPLETED) == count:
                pytest.fail("a deadlock is not detected")

    def abort(self):
        self.cancel()
        self.finish("ROLLBACK")

    def cancel(self):
        for name in self.running:
            self.connections[name].cancel()


class Leader(Sessions):
    """PostgreSQL."""

    poll_s = 0.002

    def __init__(self, monitor):
        # No timer may choose the victim of a deadlock.
        super().__init__(lambda: psycopg.connect(monitor.info.dsn, autocommit=True, options="-c deadlock_timeout=1h"))
        self.monitor = monitor

    def reset_rows(self):
        # In empty pages, the order of rows does not depend on earlier schedules.
        for sql in RESET.splitlines()[0], "VACUUM toy, child, parent", RESET:
            self.observer.execute(sql)

    def are_blocked(self):
        pids = [self.connections[name].info.backend_pid for name in self.running]
        blockers = self.monitor.execute("SELECT pg_blocking_pids(pid) FROM unnest(%s::int[]) pid", [pids])
        return all(found for (found,) in blockers)

    def lead(self, schema, level, schedule):
        """The trace of a schedule. The steps of a waiting session are postponed, and a second waiter ends it."""
        self.reset(schema, level.replace("SERIALIZABLE", "REPEATABLE READ"))
        rest = [*schedule]
        while rest and len(self.running) < 2:
            name, sql = rest.pop(next(place for place, (name, _) in enumerate(rest) if name not in self.running))
            is_ignored = self.status(name) == TransactionStatus.INERROR and not self.ends_error(name, sql)
            # It is undefined which of its locks a waiting statement already holds.
            if is_ignored or (self.running and PROBE.search(sql)):
                continue
            if any(itertools.starmap(is_commit, self.step(name, sql).items())):
                self.step(OBSERVER, CONTENTS)
        trace = [Step(name, sql, {**results}) for name, sql, results in self.trace]
        self.abort()
        if level == "SERIALIZABLE":
            for place, step in enumerate(trace):
                if step.session == OBSERVER and not self.is_serializable(trace[:place], step.results[OBSERVER]):
                    return [*trace[:place], Step(OBSERVER, CONTENTS, {OBSERVER: ANOMALY})]
        return trace

    def ends_error(self, name, sql):
        has_savepoint = any(step[:2] == (name, "SAVEPOINT s") for step in self.trace)
        return sql in ("COMMIT", "ROLLBACK") or (sql == "ROLLBACK TO s" and has_savepoint)

    def is_serializable(self, trace, contents):
        def explains(order):
            self.reset_rows()
            replayed = [it for it in itertools.chain(*order) if not re.search("SKIP LOCKED|advisory", it[0])]
            is_same = all(result(self.observer, sql) == wanted for sql, wanted in [*replayed, (CONTENTS, contents)])
            self.observer.execute("ROLLBACK")
            return is_same

        return any(map(explains, itertools.permutations(committed(trace))))


def is_commit(session, answer):
    return answer == "COMMIT" or (session == "x" and answer != WAITS and answer not in ERRORS)


def statements(trace):
    """The statements that have returned, in that order."""
    latest = {}
    for session, sql, results in trace:
        latest[session] = sql
        for name in sorted(results, key=session.__ne__):
            if results[name] != WAITS:
                yield Statement(name, latest[name], results[name], name != session)


def committed(trace):
    """The committed transactions, each with the statements that were not rolled back, and their results."""
    transactions = {}
    for session, sql, answer, _ in statements(trace):
        kept = [] if session == "x" else transactions.setdefault(session, [])
        if sql == "ROLLBACK TO s":
            del kept[kept.index(("SAVEPOINT s", "SAVEPOINT")) + 1 :]
        else:
            kept.append((sql, answer))
        if is_commit(session, answer):
            yield kept


class Follower(Sessions):
    """Ebla."""

    poll_s = 0.04

    def __init__(self, cluster):
        super().__init__(cluster.connect)
        self.cluster = cluster

    def reset_rows(self):
        self.observer.execute(RESET)

    def waiters(self):
        """How many transactions wait. None while a commit is being applied, which can outlast its statement."""
        listed = self.cluster.http("transactions")
        waiting = {lock["owner"] for lock in listed["waiters"]}
        committing = {lock["owner"] for lock in listed["locks"] if lock["mode"] == "commit"}
        return None if listed["prepared"] or committing - waiting else len(waiting)

    def are_blocked(self):
        return self.waiters() == len(self.running)

    def follow(self, trace):
        """Returns "same", or the allowed difference that has ended the comparison. Any other one fails."""
        for name, sql, theirs in trace:
            assert ANOMALY not in theirs.values(), "no serial order explains these commits"
            if PROBE.search(sql):
                wait(lambda: self.waiters() == 0)
            ours = self.step(name, sql)
            if [*theirs.values()].count(WAITS) > 1:
                return "two waiters"
            # This statement comes first, since it decides what becomes of the waiter.
            for session in sorted(theirs, key=name.__ne__):
                if ours[session] != theirs[session] and not {ours[session], theirs[session]} <= ERRORS:
                    return self.judge(session, ours[session], theirs[session])
        return "same"

    def judge(self, session, ours, theirs):
        if ours == WAITS:
            return "waits more"
        if ours in ABORTS or (ours in ERRORS and theirs == WAITS):
            return "aborts more"
        assert ours in ERRORS or not ours.startswith("ERROR"), f"session {session} has {ours}"
        if reason := allowed_difference(self.trace, session, theirs):
            return reason
        is_open = self.status(session) == TransactionStatus.INTRANS
        can_commit = not is_open or self.step(session, "COMMIT")[session] == "COMMIT"
        assert not can_commit, f"session {session} has {ours!r} instead of {theirs!r}"
        return "stops at COMMIT"


def allowed_difference(trace, session, theirs):
    """Why a session may commit although its last result differs, if there is a reason."""
    every = [*statements(trace)]
    last = [it for it in every if it.session == session][-1]
    is_about_locks = theirs == WAITS or PROBE.search(last.sql)

    def ran(sessions, *patterns):
        """Whether these sessions have changed rows with such statements, in this order."""
        writes = (it.sql for it in every if it.session in sessions and WROTE.match(it.result))
        return all(any(re.match(pattern, sql) for sql in writes) for pattern in patterns)

    # These are in "Row locks" of docs/reference/postgres.md.
    others = set("abcx") - {session}
    if session in ("x", OBSERVER) and any(it.session == "x" and it.has_waited for it in every[-3:]):
        return "autocommit runs again"
    waited = [it for it in every if it.has_waited and re.search("parent .*WHERE", it.sql)]
    if ran(others, "UPDATE parent SET id") and (waited if is_about_locks else last in waited and "code =" in last.sql):
        return "a key has moved"
    new_parent = ran(others, REMOVAL, "INSERT INTO parent|UPDATE parent SET (id|code)")
    new_child = ran(others, "DELETE", "INSERT INTO child VALUES") and not last.sql.startswith("INSERT INTO child")
    if (new_parent or new_child) and (last.has_waited or theirs == "ERROR 40001"):
        return "a key is reused"
    # This is in "Foreign keys" of docs/reference/definitions.md.
    is_late_check = last.has_waited and last.result == "ERROR 23503" and re.match("COMMIT|SET CONSTRAINTS", last.sql)
    if is_late_check and ran(others, "INSERT INTO parent|UPDATE parent SET (id|code)|INSERT INTO child VALUES"):
        return "a parent comes too late"

    # No isolation level promises these locks of PostgreSQL.
    if theirs == WAITS and last.result == "INSERT 0 0":
        return "DO NOTHING passes an updater"
    # PostgreSQL's FOR KEY SHARE fails if any key of the row has changed since the snapshot, even one that is not used.
    shares = re.match("INSERT INTO child|UPDATE child SET (one|two)|COMMIT|SET CONS|.* parent .* KEY SHARE", last.sql)
    if theirs == "ERROR 40001" and shares and ran(others, "UPDATE parent SET (id|code)"):
        return "another key has changed"
    # It also takes any update for a change of a key, if that transaction had locked the row FOR UPDATE.
    locking = {it.session for it in every if re.search("FROM parent .* FOR UPDATE", it.sql) and ";" in it.result}
    if theirs == "ERROR 40001" and shares and ran(locking & others, "UPDATE parent|INSERT INTO parent .* DO UPDATE"):
        return "no key has changed"
    # When a transaction updates its own version of a row, PostgreSQL checks the unchanged foreign keys too.
    rechecking = {it for it in "abc" if ran(it, f"INSERT INTO child|{CHILD_UPDATE}", CHILD_UPDATE)}
    takes = session in rechecking and re.match(f"{CHILD_UPDATE}|COMMIT|SET CONSTRAINTS", last.sql)
    meets = rechecking & others and re.match(f"{REMOVAL}|.* FROM parent .* FOR UPDATE", last.sql)
    return "a second update locks all parents" if is_about_locks and (takes or meets) else None
