"""Temporary tables behave as in PostgreSQL, and end with their session."""

import psycopg
import pytest

from harness import wait

from .oracle import Failure, outcome
from .test_isolation import owned
from .test_sessions import compare

SCRIPTS = {
    "constraints": """CREATE TEMP TABLE t (id serial PRIMARY KEY, a int UNIQUE CHECK (a > 0)) | INSERT INTO t (a) VALUES (1), (2)
        | INSERT INTO t VALUES (1, 5) | INSERT INTO t VALUES (5, 1) | UPDATE t SET a = 0 | UPDATE t SET id = 2 WHERE id = 1
        | CREATE LOCAL TEMPORARY TABLE c (t int REFERENCES t ON DELETE CASCADE) | INSERT INTO c VALUES (1), (2) | INSERT INTO c VALUES (9)
        | DELETE FROM t WHERE a = 1 | TABLE c | CREATE TABLE bad (t int REFERENCES t) | CREATE INDEX ON c (t) | SELECT * FROM c WHERE t = 2
        | INSERT INTO t VALUES (DEFAULT, 2), (7, 1) ON CONFLICT (a) DO UPDATE SET a = 8 | ALTER TABLE t ADD b int DEFAULT 3
        | ALTER TABLE t RENAME TO u | TABLE u | ANALYZE u | TRUNCATE u RESTART IDENTITY CASCADE | INSERT INTO u DEFAULT VALUES RETURNING *
        | DROP TABLE u | DROP TABLE u, c | TABLE u""",
    "rollbacks": """CREATE TEMP TABLE t (a int) | INSERT INTO t VALUES (1) | BEGIN | UPDATE t SET a = 2 | SAVEPOINT s | DROP TABLE t
        | CREATE TEMP TABLE t (b text) | ROLLBACK TO s | TABLE t | ALTER TABLE t ALTER a TYPE text | CREATE TEMP TABLE gone (a int)
        | ROLLBACK | TABLE t | TABLE gone | BEGIN | INSERT INTO t SELECT generate_series(1, 51000) | ROLLBACK | TABLE t
        | INSERT INTO t VALUES (3); SELECT 1 / 0 | CREATE TEMP TABLE IF NOT EXISTS t (a int) | CREATE TEMP TABLE t (a int) | TABLE t
        | DISCARD TEMP | TABLE t | CREATE TEMP TABLE t AS SELECT 1 | DISCARD ALL | TABLE t""",
    "with_permanent_tables": """CREATE TABLE p (id int PRIMARY KEY, up int REFERENCES p INITIALLY DEFERRED) | CREATE TEMP TABLE t (LIKE p)
        | BEGIN | INSERT INTO t VALUES (1, 2) | INSERT INTO p TABLE t | COMMIT | TABLE t | BEGIN ISOLATION LEVEL SERIALIZABLE
        | INSERT INTO t VALUES (1, 1) | INSERT INTO p TABLE t | COMMIT AND CHAIN | SELECT * FROM t JOIN p USING (id) FOR UPDATE
        | CREATE TABLE q AS TABLE t | DELETE FROM t | UPDATE p SET up = NULL | COMMIT | TABLE t | TABLE p | TABLE q
        | SELECT relname, relpersistence, pg_table_is_visible(oid) FROM pg_class WHERE relname IN ('p', 't')
        | SELECT table_schema = 'public', table_type FROM information_schema.tables WHERE table_name = 't'""",
    "on_commit": """CREATE TEMP TABLE t (a serial) ON COMMIT DROP | TABLE t | SELECT to_regclass('t_a_seq') | CREATE TABLE t (a int) ON COMMIT DROP
        | BEGIN ISOLATION LEVEL REPEATABLE READ | CREATE TEMP TABLE t ON COMMIT DROP AS SELECT 1 AS a
        | CREATE TEMP TABLE d ON COMMIT DELETE ROWS AS TABLE t | CREATE TEMP TABLE s (a serial) ON COMMIT DELETE ROWS
        | INSERT INTO s DEFAULT VALUES | TABLE d | COMMIT | TABLE t | TABLE d | INSERT INTO s DEFAULT VALUES RETURNING a | TABLE s""",
}


@pytest.mark.parametrize("name", SCRIPTS)
def test_scripts(both, name):
    compare(both, SCRIPTS[name].split(" | "))


def test_copy_checks_its_keys(both):
    def load(numbers):
        with db.cursor().copy("COPY staged FROM STDIN") as copy:
            copy.write("".join(f"{number}\n" for number in numbers))

    db = both[0]
    db.execute("CREATE TEMP TABLE staged (id int PRIMARY KEY)")
    load(range(12_000))
    with pytest.raises(psycopg.errors.UniqueViolation):
        load([-1, 7])
    assert db.execute("SELECT count(*) FROM staged").fetchall() == [(12_000,)]


def test_each_session_has_its_own_until_it_ends(dev):
    sessions = [owned(dev.connect()) for _ in range(2)]
    for number, db in enumerate(sessions):
        db.execute(f"CREATE TEMP TABLE t AS SELECT {number} AS n")
    assert [db.execute("TABLE t").fetchone() for db in sessions] == [(0,), (1,)]
    for statement in "CREATE VIEW v AS TABLE t", "TABLE public.t", "DELETE FROM public.t", "DROP TABLE IF EXISTS public.t":
        assert outcome(db, statement) == Failure("0A000"), statement
    dev.ebla("sql", "CREATE TABLE t (n int)")
    for db in sessions:
        assert outcome(db, "TABLE t") == Failure("0A000")
        db.close()
    wait(lambda: not any("draft" in table["name"] for table in dev.ebla("table", "list", "--system")))


def test_nothing_permanent_depends_on_it(dev):
    db = owned(dev.connect())
    db.execute("CREATE TEMP TABLE t (id serial)")
    owned(dev.connect()).execute("CREATE TABLE p (id int); CREATE VIEW t AS TABLE p; CREATE VIEW v AS TABLE t")
    assert outcome(db, "TABLE v") == outcome(db, "CREATE TABLE q (LIKE t INCLUDING ALL)") == Failure("0A000")
    assert outcome(db, "CREATE SEQUENCE s OWNED BY t.id") == Failure("55000")
