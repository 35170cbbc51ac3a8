"""A message or pipeline is one transaction, from its first statement."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from psycopg import errors

from harness import wait

from .test_isolation import owned

READ = "SELECT beds FROM room WHERE id = 1"
LOCK = f"{READ} FOR UPDATE"
# The first lock shows that a batch has come this far, and the second stops it.
PAUSE = "SELECT pg_advisory_xact_lock(2)", "SELECT pg_advisory_xact_lock(1)"


def message(db, *statements):
    """Returns the cursor of the last statement."""
    cursor = db.execute("; ".join(statements))
    while cursor.nextset():
        pass
    return cursor


def pipeline(db, *statements):
    with db.pipeline():
        return [db.execute(sql, prepare=False) for sql in statements][-1]


@pytest.fixture(params=[message, pipeline])
def send(request):
    return request.param


@pytest.fixture
def db(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE IF NOT EXISTS room (id int PRIMARY KEY, beds int)")
    return db.execute("DELETE FROM room; INSERT INTO room VALUES (1, 0)").connection


@pytest.fixture
def other(ebla):
    return owned(ebla.connect())


def during(other, action, *batch):
    """Runs `action` while a batch pauses. Returns the results of both."""
    other.execute("SELECT pg_advisory_lock(1)")
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(*batch)
        try:
            wait(lambda: running.done() or other.execute("SELECT NOT pg_try_advisory_xact_lock(2)").fetchone()[0])
            result = other.execute(action)
        finally:
            other.execute("SELECT pg_advisory_unlock(1)")
        return result, running.result()


def test_a_row_lock_lasts_to_the_end(db, other, send):
    db.execute(f"PREPARE locking AS {LOCK}")
    for batch in [
        (LOCK, *PAUSE),
        (LOCK, *PAUSE, "UPDATE room SET beds = 1"),
        (READ, "EXECUTE locking", "SET a.b = 1", *PAUSE),
        (LOCK, "BEGIN", *PAUSE, "COMMIT"),
        ("COMMIT", f"SELECT * FROM ({LOCK}) r", *PAUSE),
    ]:
        assert during(other, f"{LOCK} SKIP LOCKED", send, db, *batch)[0].rowcount == 0
        other.execute(f"{LOCK} NOWAIT")


@pytest.mark.parametrize(("level", "beds"), [("read committed", 7), ("repeatable read", 0), ("serializable", 0)])
def test_the_first_read_takes_the_snapshot(db, other, send, level, beds):
    db.execute(f"SET default_transaction_isolation = '{level}'")
    assert during(other, "UPDATE room SET beds = 7", send, db, READ, *PAUSE, READ)[1].fetchone() == (beds,)
    assert db.execute(READ).fetchone() == (7,)


def test_the_last_write_belongs_to_the_snapshot(db, other, send):
    db.execute("SET default_transaction_isolation = 'repeatable read'")
    with pytest.raises(errors.SerializationFailure):
        during(other, "UPDATE room SET beds = 7", send, db, READ, *PAUSE, "UPDATE room SET beds = 1")


def test_a_snapshot_does_not_become_serializable(db, send):
    db.execute("SET default_transaction_isolation = 'repeatable read'")
    for sql in "BEGIN", "SET TRANSACTION":
        with pytest.raises(errors.ActiveSqlTransaction):
            send(db, READ, f"{sql} ISOLATION LEVEL SERIALIZABLE", READ)


def test_an_error_ends_locks_and_writes(db, other, send):
    db.execute("PREPARE change AS UPDATE room SET beds = 5")
    for first in LOCK, "EXECUTE change":
        with pytest.raises(errors.DivisionByZero):
            send(db, first, "SELECT 1 / 0")
        assert other.execute(f"{LOCK} NOWAIT").fetchone() == db.execute(READ).fetchone() == (0,)
    with pytest.raises(errors.NoActiveSqlTransaction):
        send(db, LOCK, "SAVEPOINT s")


def test_a_cursor_lasts_for_its_message(db):
    assert message(db, f"DECLARE c CURSOR FOR {READ}", "FETCH c").fetchall() == [(0,)]
    with pytest.raises(errors.InvalidCursorName):
        db.execute("FETCH c")


def test_the_last_statement_of_a_message_is_in_its_block(db, other):
    for sql in "LOCK room", "LOCK room IN ACCESS SHARE MODE", f"DECLARE c CURSOR FOR {READ}":
        for first in "SELECT 1", "SET a.b = 1", "COMMIT":
            message(db, first, sql)
            other.execute(f"{LOCK} NOWAIT")
        with pytest.raises(errors.NoActiveSqlTransaction):
            db.execute(sql)


def test_an_unsupported_statement_fails_in_its_turn(db, send):
    forms = "SHOW TABLES", "DELETE FROM room LIMIT 1", "INSERT OR IGNORE INTO room VALUES (2)"
    for beds, sql in enumerate(forms, 1):
        with pytest.raises(errors.FeatureNotSupported):
            send(db, f"UPDATE room SET beds = {beds}", "COMMIT", sql)
        assert db.execute(READ).fetchone() == (beds,)


def test_reads_may_precede_what_no_transaction_takes(ebla, db):
    ebla.ebla("table", "create", "cache", "--kind", "memory")
    db.execute("SET default_transaction_isolation = serializable")
    message(db, LOCK, "INSERT INTO cache (key, value) VALUES ('a', '1')", READ)
    for clause in "", "FOR UPDATE":
        message(db, f"SELECT * FROM cache {clause}", "UPDATE room SET beds = 2", READ)
    for sql in "CREATE INDEX ON room (beds)", "VACUUM", "BEGIN ISOLATION LEVEL READ COMMITTED; END", "DISCARD ALL":
        assert message(db, LOCK, sql, READ).fetchone() == (2,)
