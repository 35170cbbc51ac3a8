"""Locks that are lost or carried along, and writers that wait for a whole table."""

from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from harness import Cluster, Dev, shared, wait

from .oracle import Failure, outcome
from .test_isolation import owned, wait_for_waiters

ROOMS = """CREATE TABLE room (id int PRIMARY KEY); INSERT INTO room SELECT generate_series(1, 9);
CREATE TABLE booking (id int)"""
BOOK = "INSERT INTO booking VALUES (1)"
ONCE = "INSERT INTO mail SELECT {}, 'bob' WHERE NOT EXISTS (SELECT FROM mail WHERE name = 'bob')".format
SPARE = "CREATE TABLE spare (id int PRIMARY KEY, name text); INSERT INTO spare VALUES (5, 'ann')"


def session(ebla, sql="SELECT"):
    return owned(ebla.connect()).execute(sql).connection


def behind(ebla, holder, sql):
    """The outcome of a statement that waits until the holder commits."""
    waiter = session(ebla)
    assert outcome(session(ebla, "SET lock_timeout = 1"), sql) == Failure("55P03")
    wait_for_waiters(ebla, 0)
    with ThreadPoolExecutor() as pool:
        ended = pool.submit(outcome, waiter, sql)
        wait_for_waiters(ebla, 1)
        holder.execute("COMMIT")
        return ended.result()


def test_a_restart_of_the_leader_aborts_the_holders_of_its_locks():
    ebla = Cluster(servers=1, workers=1)
    db = session(ebla, f"{ROOMS}; CREATE TABLE locked (id int); CREATE TABLE altered (id int)")
    again = "SELECT FROM room WHERE id = 2 FOR UPDATE"
    steps = [
        ("SELECT FROM room WHERE id = 1 FOR SHARE", BOOK),
        (again, f"{again}; {BOOK}"),
        ("UPDATE room SET id = id WHERE id = 3", "SELECT"),
        ("SELECT pg_advisory_xact_lock(1)", BOOK),
        ("SELECT pg_advisory_xact_lock(2)", "SELECT"),
        ("TRUNCATE locked", "SELECT"),
    ]
    holders = [(session(ebla, f"BEGIN; {before}"), after) for before, after in steps]
    undone = session(ebla, "BEGIN; SAVEPOINT s; SELECT FROM room WHERE id = 4 FOR UPDATE")
    migration = session(ebla, "BEGIN; ALTER TABLE altered ADD UNIQUE (id)")
    leader = session(ebla, "SELECT pg_advisory_lock(3)")
    ebla.kill(ebla.servers[0])
    ebla.start_server(ebla.servers[0])
    wait(lambda: db.execute("SELECT pg_try_advisory_xact_lock(3)").fetchone()[0])

    for holder, after in holders:
        holder.execute(after)
        assert outcome(holder, "COMMIT") == Failure("40001"), after
    undone.execute(f"ROLLBACK TO s; {BOOK}; COMMIT")
    assert outcome(db, "SET lock_timeout = 1; INSERT INTO altered VALUES (1)") == Failure("55P03")
    migration.execute("COMMIT")
    with pytest.raises(psycopg.OperationalError):
        leader.execute(BOOK)
    assert leader.closed
    assert ebla.rows("TABLE booking") == [[1]]


def test_splits_merges_and_handovers_keep_locks():
    ebla = Dev(servers=3)
    db = session(ebla, ROOMS)
    holder = session(ebla, "SELECT pg_advisory_lock(1); BEGIN; TABLE room FOR UPDATE; TRUNCATE booking")
    for table in "room", "booking":
        ebla.ebla("tablet", "split", ebla.ebla("tablet", "list", table)[0]["id"], "--at", "0000000005")
        ebla.ebla("tablet", "merge", *(tablet["id"] for tablet in ebla.ebla("tablet", "list", table)))
        (tablet,) = ebla.ebla("tablet", "list", table)
        other = next(server["id"] for server in ebla.ebla("server", "list") if server["id"] != tablet["leader"])
        wait(lambda: ebla.ebla("tablet", "transfer-leader", tablet["id"], "--to", other))  # noqa: B023
    assert outcome(db, "TABLE room FOR UPDATE NOWAIT") == Failure("55P03")
    holder.execute(f"{BOOK}; COMMIT")
    assert ebla.rows("TABLE booking") == [[1]]


def test_a_proof_needs_no_right_and_also_guards_a_table_in_memory():
    admin = Dev("--secure")
    admin.ebla("sql", "CREATE TABLE booking (id int)")
    admin.ebla("table", "create", "cache", "--kind", "memory")
    token = admin.ebla("token", "create", "it", "--allow", "write booking", "--allow", "write cache")["secret"]
    db = owned(admin.connect(password=token, sslmode="verify-full", sslrootcert=admin.ca))
    db.execute("SELECT pg_advisory_lock(1)")
    for sql in BOOK, "INSERT INTO cache (key, value) VALUES ('a', '1')":
        assert db.execute(sql).rowcount == 1


@pytest.mark.parametrize("begin", ["", "BEGIN;"])
@pytest.mark.parametrize(
    ("holds", "write", "wanted"),
    [
        ("TRUNCATE mail; INSERT INTO mail VALUES (2, 'ann')", "DELETE FROM mail WHERE name = 'ann'", []),
        (f"LOCK mail; {ONCE(2)}", ONCE(3), [(1, "ann"), (2, "bob")]),
        (f"LOCK mail; {ONCE(2)}", "UPDATE mail SET name = 'eve' WHERE id = 2", [(1, "ann"), (2, "eve")]),
        ("ALTER TABLE mail ALTER id TYPE bigint", "INSERT INTO mail VALUES (2, 'eve')", [(1, "ann"), (2, "eve")]),
        (f"LOCK mail; DROP TABLE mail; {SPARE}; ALTER TABLE spare RENAME TO mail", "UPDATE mail SET name = ''", [(5, "")]),
    ],
)
def test_a_writer_runs_again_behind_a_table_lock(begin, holds, write, wanted):
    ebla = shared(Dev)
    db = session(ebla, "DROP TABLE IF EXISTS mail")
    db.execute("CREATE TABLE mail (id int PRIMARY KEY, name text); INSERT INTO mail VALUES (1, 'ann')")
    db.execute(f"BEGIN; {holds}")
    assert not isinstance(behind(ebla, db, f"{begin} {write}; COMMIT" if begin else write), Failure)
    assert db.execute("SELECT * FROM mail ORDER BY id").fetchall() == wanted


@pytest.mark.parametrize(("rule", "state"), [("UNIQUE (n)", "23505"), ("FOREIGN KEY (id) REFERENCES parent", "23503")])
def test_a_writer_waits_for_a_new_constraint(rule, state):
    ebla = shared(Dev)
    db = session(ebla, "DROP TABLE IF EXISTS child, parent")
    db.execute("CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (id int PRIMARY KEY, n int)")
    db.execute("INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1, 1)")
    db.execute(f"BEGIN; ALTER TABLE child ADD {rule}")
    assert behind(ebla, db, "BEGIN; INSERT INTO child VALUES (2, 1)") == Failure(state)


def test_a_statement_that_runs_again_sets_a_sequence_once():
    ebla = shared(Dev)
    holder = session(ebla, "CREATE SEQUENCE turns; CREATE TABLE turn (id int PRIMARY KEY, n bigint)")
    holder.execute("INSERT INTO turn VALUES (1, 0)")
    holder.execute("BEGIN; SELECT FROM turn FOR UPDATE")
    wait_for_waiters(ebla, 0)
    with ThreadPoolExecutor() as pool:
        update = "UPDATE turn SET n = setval('turns', 10) + nextval('turns') RETURNING n"
        ended = pool.submit(outcome, session(ebla), update)
        wait_for_waiters(ebla, 1)
        drawn = holder.execute("SELECT nextval('turns')").fetchone()
        holder.execute("COMMIT")
        assert (ended.result().rows, drawn) == ([["21"]], (12,))
    assert holder.execute("SELECT nextval('turns')").fetchone() == (13,)


def test_a_deferred_check_finds_a_parent_that_commits_while_it_waits():
    ebla = shared(Dev)
    holder = session(ebla, "CREATE TABLE early (id int PRIMARY KEY); CREATE TABLE late (id int PRIMARY KEY)")
    holder.execute("CREATE TABLE pair (b int REFERENCES late INITIALLY DEFERRED, a int REFERENCES early INITIALLY DEFERRED)")
    holder.execute("INSERT INTO late VALUES (1)")
    child = session(ebla, "BEGIN; INSERT INTO pair VALUES (1, 1)")
    holder.execute("BEGIN; SELECT FROM late FOR UPDATE")
    wait_for_waiters(ebla, 0)
    with ThreadPoolExecutor() as pool:
        ended = pool.submit(child.execute, "COMMIT")
        wait_for_waiters(ebla, 1)
        holder.execute("INSERT INTO early VALUES (1); COMMIT")
        ended.result()
    assert ebla.rows("SELECT * FROM pair") == [[1, 1]]


def test_draws_wait_for_an_altered_sequence():
    ebla = shared(Dev)
    db = session(ebla, "CREATE TABLE event (id serial PRIMARY KEY)")
    for sql, wanted in [
        ("SELECT nextval('event_id_seq')", "7"),
        ("SELECT setval('event_id_seq', 9)", "9"),
        ("INSERT INTO event DEFAULT VALUES RETURNING id", "7"),
    ]:
        db.execute("BEGIN; ALTER SEQUENCE event_id_seq RESTART 7")
        assert behind(ebla, db, sql).rows == [[wanted]], sql
