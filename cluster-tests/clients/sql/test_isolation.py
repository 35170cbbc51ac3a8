"""Isolation levels and row locks.

Each paragraph of `schedules.txt` runs in Ebla and in PostgreSQL. Its steps must wait and end alike. A line begins with
its session: a, b and c are in transactions, which commit at the end in this order, and x is in autocommit.
The anomalies have the names of Adya's thesis and of Kleppmann's Hermitage.
"""

from concurrent import futures
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
from psycopg import errors

from harness import TIMEOUT_S, Dev, postgres, shared, size, wait
from harness.oracle import recorded
from harness.resources import scopes

from .oracle import Failure, from_literal, outcome, to_literal

LEVELS = "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"
TABLES = """CREATE TABLE pot (id int PRIMARY KEY, n int); CREATE TABLE lid (id int PRIMARY KEY, pot int);
CREATE TABLE bill (id int PRIMARY KEY, code int UNIQUE, n int);
CREATE TABLE item (bill int REFERENCES bill ON DELETE CASCADE, code int REFERENCES bill (code),
    late int REFERENCES bill DEFERRABLE INITIALLY DEFERRED)"""
ROWS = """DELETE FROM pot; INSERT INTO pot VALUES (1, 10), (2, 20), (9, 90);
DELETE FROM lid; INSERT INTO lid VALUES (1, 1), (2, 9), (3, 9)"""


def schedules():
    for paragraph in Path(__file__).with_name("schedules.txt").read_text().split("\n\n"):
        title, *lines = paragraph.splitlines()
        name = title.removesuffix(", at each level")
        for level in LEVELS[:1] if name == title else LEVELS:
            yield pytest.param(level, [line.split(" ", 1) for line in lines], id=f"{name}, {level}")


@pytest.fixture(scope="module")
def ebla():
    ebla = Dev()
    shared(postgres).execute(TABLES)
    with ebla.connect() as db:
        db.execute(TABLES)
    wait(lambda: ebla.ebla("tablet", "split", ebla.ebla("tablet", "list", "pot")[0]["id"], "--at", "0000000005"))
    return ebla


@pytest.fixture
def db(ebla):
    return owned(ebla.connect()).execute(ROWS).connection


@pytest.fixture
def pool():
    with ThreadPoolExecutor(8) as pool:
        yield pool


def owned(connection):
    connection.execute(f"SET statement_timeout = '{TIMEOUT_S}s'")
    return scopes[-1].cleanups.enter_context(closing(connection))


def wait_for_waiters(ebla, count):
    wait(lambda: len(ebla.http("transactions")["waiters"]) == count)


@recorded
def endings(observer, steps):
    """Runs a schedule in PostgreSQL. For each step, the outcomes of the sessions whose statements end with it."""
    observer.execute(ROWS)
    sessions = {name: owned(psycopg.connect(observer.info.dsn, autocommit=True)) for name in dict(steps)}
    pids, running, ended = {name: db.info.backend_pid for name, db in sessions.items()}, {}, []

    def is_settled():
        pending = futures.wait(running.values(), timeout=0.01).not_done
        blockers = "SELECT pg_blocking_pids(pid) FROM unnest(%s::int[]) pid"
        waiting = [pids[name] for name in running if running[name] in pending]
        return not waiting or all(found for (found,) in observer.execute(blockers, [waiting]))

    with ThreadPoolExecutor(len(sessions)) as pool:
        for name, sql in steps:
            assert name not in running, sql
            running[name] = pool.submit(outcome, sessions[name], sql)
            wait(is_settled)
            ended.append({it: to_literal(running.pop(it).result()) for it in [*running] if running[it].done()})
    return ended


@pytest.mark.usefixtures("db")
@pytest.mark.parametrize(("level", "steps"), list(schedules()))
def test_a_schedule_runs_as_in_postgresql(ebla, pool, level, steps):
    names = sorted({name for name, _ in steps} - {"x"})
    sessions, running = {name: owned(ebla.connect()) for name in [*names, "x"]}, {}
    begins, commits = ([(name, sql) for name in names] for sql in [f"BEGIN ISOLATION LEVEL {level}", "COMMIT"])
    steps = [*begins, *steps, *commits, ("x", "TABLE pot"), ("x", "TABLE lid")]
    for (name, sql), ended in zip(steps, endings(shared(postgres), steps)):
        running[name] = pool.submit(outcome, sessions[name], sql)
        for session, expected in ended.items():
            assert running.pop(session).result() == from_literal(expected), f"{session} after {name} {sql}"
        if running:
            wait_for_waiters(ebla, len(running))


@pytest.mark.parametrize(("column", "key"), [("bill", 11), ("code", 12), ("late", 13)])
def test_a_parent_beyond_the_snapshot_is_a_conflict(ebla, db, column, key):
    db.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE bill")
    owned(ebla.connect()).execute(f"INSERT INTO bill VALUES ({key}, {key})")
    assert outcome(db, f"INSERT INTO item ({column}) VALUES ({key}); COMMIT") == Failure("40001")


def test_a_partial_upsert_skips_no_action(db):
    db.execute("""CREATE TABLE shelf (id int PRIMARY KEY, code int UNIQUE); INSERT INTO shelf VALUES (1, 1), (2, 2);
        CREATE TABLE book (code int REFERENCES shelf (code) ON UPDATE CASCADE); INSERT INTO book VALUES (1)""")
    db.execute("SET ebla.partial = on")
    upsert = "INSERT INTO shelf VALUES {} ON CONFLICT (id) DO UPDATE SET code = excluded.code".format
    db.execute(upsert("(1, 1), (2, 3)"))
    assert outcome(db, upsert("(1, 4)")) == Failure("23503")
    assert outcome(db, upsert("(1, 4), (2, 1)")) == Failure("0A000")


def test_copy_waits_for_a_locked_parent(ebla, db, pool):
    def load(connection):
        with connection.cursor().copy("COPY item (bill) FROM STDIN") as copy:
            copy.write("7\n")

    db.execute("INSERT INTO bill VALUES (7)")
    db.execute("BEGIN; TABLE bill FOR UPDATE")
    waiter = pool.submit(load, owned(ebla.connect()))
    wait_for_waiters(ebla, 1)
    db.execute("COMMIT")
    waiter.result()


def test_the_younger_transaction_of_a_deadlock_fails(ebla, db, pool):
    younger = owned(ebla.connect())
    db.execute("BEGIN; UPDATE pot SET n = 0; TABLE pot")
    younger.execute("BEGIN; DELETE FROM lid")
    victim = pool.submit(outcome, younger, "DELETE FROM pot")
    assert db.execute("DELETE FROM lid; COMMIT").rowcount == 3
    assert victim.result() == Failure("40P01")


@pytest.mark.parametrize("begin", ["", "BEGIN;"])
def test_a_wait_ends_at_a_cancel_request_or_timeout(ebla, db, pool, begin):
    other, sql = owned(ebla.connect()), f"{begin} UPDATE pot SET n = 0"
    db.execute("BEGIN; SELECT FROM pot WHERE id = 9 FOR SHARE")
    waiter = pool.submit(outcome, other, sql)
    wait_for_waiters(ebla, 1)
    other.cancel()
    assert waiter.result() == Failure("57014")
    assert outcome(other, f"ROLLBACK; SET lock_timeout = 50; {sql}") == Failure("55P03")
    db.close()
    assert ebla.rows("SELECT n FROM pot FOR UPDATE") == [[10], [20], [90]]


def test_a_commit_notices_a_broken_lock(ebla, db):
    db.execute("BEGIN; SELECT FROM pot WHERE id = 1 FOR SHARE; DELETE FROM lid")
    ebla.ebla("sql", "UPDATE pot SET n = 0", "--partial")
    with pytest.raises(errors.SerializationFailure):
        db.execute("COMMIT")
    assert db.execute("SELECT count(*) FROM lid").fetchone() == (3,)


def test_a_commit_names_an_expired_row(ebla, db):
    def lock_before_expiry():
        db.execute(f"ROLLBACK; {ROWS}")
        db.execute("UPDATE pot SET _expires = now() + interval '2s' WHERE id = 1")
        return len(outcome(db, "BEGIN; TABLE pot FOR UPDATE").rows) == 3

    wait(lock_before_expiry)
    wait(lambda: not ebla.rows("SELECT n FROM pot WHERE id = 1"))
    with pytest.raises(errors.SerializationFailure, match="expired"):
        db.execute("COMMIT")


def test_a_commit_notices_a_new_table_of_the_same_name(ebla, db):
    db.execute("CREATE TABLE cup (id int PRIMARY KEY)")
    db.execute("BEGIN; INSERT INTO cup VALUES (1)")
    ebla.ebla("sql", "DROP TABLE cup")
    ebla.ebla("sql", "CREATE TABLE cup (id int PRIMARY KEY)")
    assert outcome(db, "COMMIT") == Failure("40001")
    assert ebla.rows("TABLE cup") == []


def test_a_serializable_commit_notices_that_a_table_it_read_was_replaced(ebla, db):
    db.execute("CREATE TABLE jug (id int PRIMARY KEY); INSERT INTO jug VALUES (1)")
    db.execute("BEGIN ISOLATION LEVEL SERIALIZABLE; TABLE jug; DELETE FROM pot")
    owned(ebla.connect()).execute("DROP TABLE jug; CREATE TABLE jug (id int PRIMARY KEY)")
    assert outcome(db, "COMMIT") == Failure("40001")


def test_many_locks_do_not_conflict_with_the_writes_that_they_permit(ebla):
    a, x = ([owned(ebla.connect()), owned(shared(postgres).connect())] for _ in range(2))
    for session, sql in [
        (x, "CREATE TABLE heap (id int PRIMARY KEY, n int); INSERT INTO heap SELECT generate_series(1, 9000)"),
        (x, "INSERT INTO heap SELECT generate_series(9001, 10100)"),
        (x, "BEGIN; DELETE FROM heap WHERE id = 50"),
        (a, "BEGIN; SELECT count(*) FROM (TABLE heap FOR KEY SHARE SKIP LOCKED) locked"),
        (x, "UPDATE heap SET n = 1 WHERE id = 1; COMMIT"),
        (a, "COMMIT"),
    ]:
        ours, theirs = (outcome(connection, sql) for connection in session)
        assert ours == theirs, sql


def test_an_upsert_in_memory_may_leave_a_row_of_another_tablet_unchanged(ebla, db):
    ebla.ebla("table", "create", "cache", "--kind", "memory", "--split-at", "k")
    insert = "INSERT INTO cache (key, value) VALUES ('z', '1')"
    db.execute(f"{insert}; BEGIN; {insert}, ('a', '1') ON CONFLICT (key) DO UPDATE SET value = '2' WHERE false; COMMIT")
    assert ebla.rows("SELECT count(*) FROM cache") == [[2]]


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT FROM pot JOIN ({}) v(i) ON id = i ORDER BY id DESC FOR UPDATE OF pot",
        "INSERT INTO pot {} ON CONFLICT (id) DO UPDATE SET n = 0",
    ],
)
def test_a_statement_locks_in_key_order(ebla, db, pool, sql):
    keys = "SELECT generate_series(1100, 1, -1)"
    db.execute(f"DELETE FROM pot; INSERT INTO pot {keys}; BEGIN; SELECT FROM pot WHERE id = 1 FOR UPDATE")
    waiter = pool.submit(owned(ebla.connect()).execute, f"BEGIN; {sql.format(keys)}; ROLLBACK")
    wait_for_waiters(ebla, 1)
    assert db.execute("SELECT FROM pot WHERE id > 5 FOR UPDATE SKIP LOCKED; COMMIT").rowcount == 1095
    waiter.result()


def test_identical_updates_do_not_deadlock(ebla, db, pool):
    def update(_):
        with ebla.connect() as own:
            for _ in range(6):
                own.execute("BEGIN; UPDATE pot SET n = n + 1 FROM (VALUES (1), (2), (9)) v(i) WHERE id = i; COMMIT")

    list(pool.map(update, range(4)))
    assert db.execute("SELECT n FROM pot").fetchall() == [(34,), (44,), (114,)]


@pytest.mark.parametrize("sql", ["UPDATE pot SET n = 0", "TABLE pot FOR UPDATE"])
def test_a_statement_in_autocommit_survives_a_deadlock(ebla, db, pool, sql):
    db.execute("BEGIN; UPDATE pot SET n = 1 WHERE id = 9")
    victim = pool.submit(owned(ebla.connect()).execute, sql)
    wait_for_waiters(ebla, 1)
    db.execute("UPDATE pot SET n = 1 WHERE id = 1; COMMIT")
    assert victim.result().rowcount == 3


def test_copy_keeps_its_rows_over_a_conflict_and_a_deadlock(ebla, db, pool):
    def load(cursor):
        with cursor.copy("COPY pot (id) FROM STDIN") as copy:
            copy.write("3\n8\n")
        return cursor.rowcount

    db.execute("BEGIN; INSERT INTO pot VALUES (8)")
    victim = pool.submit(load, owned(ebla.connect()).cursor())
    wait_for_waiters(ebla, 1)
    db.execute("INSERT INTO pot VALUES (3); ROLLBACK")
    assert victim.result() == 2
    assert db.execute("SELECT FROM pot WHERE id IN (3, 8)").rowcount == 2


def test_a_serializable_statement_runs_again_if_its_key_was_taken(ebla, db, pool):
    def append(_):
        with ebla.connect() as own:
            own.execute("SET default_transaction_isolation = serializable")
            for _ in range(3):
                own.execute("INSERT INTO pot SELECT unnest(ARRAY[min(id) - 1, 11 - min(id)]) FROM pot WHERE id < 5")
            return outcome(own, "INSERT INTO pot VALUES (1)")

    assert list(pool.map(append, range(4))) == [Failure("23505")] * 4
    assert db.execute("SELECT max(id) FROM pot").fetchone() == (21,)


def test_a_serializable_change_of_a_key_runs_again_too(ebla, db, pool):
    other = owned(ebla.connect()).execute("SET default_transaction_isolation = serializable")
    db.execute("BEGIN; INSERT INTO pot VALUES (10)")
    moved = pool.submit(other.execute, "UPDATE pot SET id = (SELECT max(id) + 1 FROM pot) WHERE id = 1 RETURNING id")
    wait_for_waiters(ebla, 1)
    db.execute("COMMIT")
    assert moved.result().fetchone() == (11,)


def test_locks_need_the_right_to_write_and_inserts_no_other():
    admin = Dev("--secure")
    admin.ebla("sql", "CREATE TABLE pot (id int PRIMARY KEY)")
    tokens = (admin.ebla("token", "create", it, "--allow", f"{it} pot")["secret"] for it in ["read", "write"])
    reader, writer = (owned(admin.connect(password=it, sslmode="verify-full", sslrootcert=admin.ca)) for it in tokens)
    insert = "BEGIN; INSERT INTO pot VALUES (1)"
    writer.execute(f"{insert}; COMMIT")
    assert outcome(writer, f"{insert}; COMMIT") == Failure("23505")
    assert [outcome(reader, sql) for sql in ["TABLE pot FOR SHARE", insert]] == [Failure("42501")] * 2


def test_each_job_is_taken_once(ebla, db, pool):
    db.execute("DELETE FROM pot; INSERT INTO pot SELECT i, 0 FROM generate_series(1, 16) i")
    job = "SELECT id FROM pot WHERE n = 0 ORDER BY id LIMIT %s FOR UPDATE SKIP LOCKED"
    take = f"UPDATE pot SET n = 1 WHERE id = ({job}) RETURNING id"

    def work(_):
        with ebla.connect() as own:
            return list(iter(lambda: own.execute(take, [1]).fetchone(), None))

    assert sorted(job for jobs in pool.map(work, range(4)) for (job,) in jobs) == list(range(1, 17))


def test_transfers_need_no_retry_and_indexes_and_views_show_them_whole(ebla, db, pool):
    db.execute("CREATE INDEX amounts ON pot (n); CREATE MATERIALIZED VIEW total AS SELECT sum(n) FROM pot")
    rounds = size(5, 10)

    def transfer():
        with ebla.connect() as own:
            for _ in range(rounds):
                own.execute("BEGIN; UPDATE pot SET n = n + 1 WHERE id = 1; UPDATE pot SET n = n - 1 WHERE id = 9; END")

    transfers = [pool.submit(transfer) for _ in range(4)]
    while not all(it.done() for it in transfers):
        for sql in "TABLE total", "SELECT sum(n) FROM pot WHERE n > 0":
            assert db.execute(sql).fetchone() == (120,), sql
    assert [it.exception() for it in transfers] == [None] * 4
    assert ebla.rows("SELECT n FROM pot") == [[10 + 4 * rounds], [20], [90 - 4 * rounds]]
