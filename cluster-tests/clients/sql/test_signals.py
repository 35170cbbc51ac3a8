"""What connections tell each other: notifications, advisory locks and cancellations."""

from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from harness import TIMEOUT_S, Cluster, free_addresses, slow, wait
from harness.oracle import is_live, live

from .oracle import Failure, outcome
from .test_isolation import owned
from .test_sessions import connect_both


@pytest.fixture(params=[0, 1] if is_live() else [0], ids=lambda side: ["ebla", "postgres"][side])
def pair(ebla, request):
    return [live(map(owned, connect_both(ebla)))[request.param] for _ in range(2)]


def value(db, expression):
    return db.execute(f"SELECT {expression}").fetchone()[0]


def test_notifications_follow_the_commit(pair):
    listener, sender = pair
    listener.execute('LISTEN jobs; LISTEN "Other one"')
    listener.execute('UNLISTEN "Other one"')
    sender.execute("BEGIN; NOTIFY jobs, 'lost'; ROLLBACK; NOTIFY \"Other one\"")
    sender.execute("BEGIN; NOTIFY jobs, 'a'; NOTIFY jobs, 'a'; SAVEPOINT s; NOTIFY jobs; ROLLBACK TO s; COMMIT")
    sender.execute("SELECT pg_notify('jobs', %s)", ["é"])
    assert [(n.channel, n.payload) for n in listener.notifies(timeout=TIMEOUT_S, stop_after=2)] == [("jobs", "a"), ("jobs", "é")]


@slow
def test_a_listener_learns_that_a_notification_has_died_with_its_worker():
    ebla, [port] = Cluster(servers=1, workers=2), free_addresses(1)
    ebla.kill(ebla.workers[1])
    ebla.start_worker(ebla.workers[1], "--postgres", port)
    listener, other = (owned(wait(lambda: psycopg.connect(f"postgresql://{port}/ebla", autocommit=True))) for _ in "ab")
    listener.execute("LISTEN jobs")
    other.execute("LISTEN mail")
    sender = owned(ebla.connect())
    sender.execute("CREATE TABLE jobs (id int PRIMARY KEY)")
    sender.execute("INSERT INTO jobs VALUES (1); NOTIFY jobs; NOTIFY mail")
    assert [len([*db.notifies(timeout=TIMEOUT_S, stop_after=1)]) for db in (listener, other)] == [1, 1]
    # Notifications are published at the end of the message.
    sender.pgconn.send_query(b"BEGIN; INSERT INTO jobs VALUES (2); NOTIFY jobs; COMMIT; SELECT pg_sleep(60)")
    wait(lambda: value(other, "count(*) FROM jobs") == 2)
    assert [*listener.notifies(timeout=6)] == []
    ebla.kill(ebla.workers[0])
    with pytest.raises(psycopg.OperationalError):
        next(listener.notifies(timeout=TIMEOUT_S))
    assert value(other, "count(*) FROM jobs") == 2


def test_a_write_notifies_only_if_it_commits(pair):
    listener, sender = pair
    listener.execute("LISTEN posts; CREATE TABLE posts (id int PRIMARY KEY)")
    insert = "INSERT INTO posts VALUES ({}) RETURNING pg_notify('posts', '{}')".format
    sender.execute(insert(1, "a"))
    assert outcome(sender, insert(1, "b")) == Failure("23505")
    sender.execute(f"BEGIN; {insert(2, 'c')}; COMMIT")
    assert [n.payload for n in listener.notifies(timeout=TIMEOUT_S, stop_after=2)] == ["a", "c"]


def test_advisory_locks(pair):
    first, second = pair
    first.execute("SELECT pg_advisory_lock(1), pg_advisory_lock(1), pg_advisory_lock_shared(2)")
    assert value(first, "pg_advisory_unlock(1)") and not value(second, "pg_advisory_unlock(1)")
    assert not value(second, "pg_try_advisory_lock(1)") and value(second, "pg_try_advisory_lock(0, 1)")
    assert value(second, "pg_try_advisory_lock_shared(2)") and not value(second, "pg_try_advisory_lock(2)")
    first.execute("BEGIN; SELECT pg_advisory_xact_lock(3)")
    assert not value(second, "pg_try_advisory_xact_lock(3)")
    first.execute("ROLLBACK")
    assert value(second, "pg_try_advisory_xact_lock(3)")
    first.close()
    second.execute("SELECT pg_advisory_lock(1), pg_advisory_unlock_all()")


def held(other, keys):
    """Those of the keys that another session has locked."""
    return [key for key in keys if not value(other, f"pg_try_advisory_xact_lock({key})")]


@pytest.fixture
def chores(pair):
    pair[0].execute("CREATE TABLE IF NOT EXISTS chores (id int PRIMARY KEY, n int)")
    pair[0].execute("INSERT INTO chores SELECT generate_series(11, 15) ON CONFLICT DO NOTHING")
    yield range(11, 16)
    for db in pair:
        db.execute("ROLLBACK; SELECT pg_advisory_unlock_all()")


@pytest.mark.parametrize("end", ["ROLLBACK TO s", "SELECT 1 / 0"])
def test_a_rollback_releases_the_advisory_locks_since_its_savepoint(pair, chores, end):
    first, second = pair
    first.execute("BEGIN; SELECT pg_advisory_xact_lock(11); SAVEPOINT s")
    first.execute("SELECT pg_advisory_xact_lock(id) FROM chores; SELECT pg_advisory_lock(12)")
    outcome(first, end)
    assert held(second, chores) == [11, 12]
    outcome(first, "ROLLBACK TO s; RELEASE s; SELECT 1 / 0")
    assert held(second, chores) == [12]


@pytest.mark.usefixtures("chores")
@pytest.mark.parametrize(
    "locks",
    [
        ("BEGIN; SELECT pg_advisory_xact_lock(11)", "BEGIN; UPDATE chores SET n = 1"),
        ("SELECT pg_advisory_lock(11)", "BEGIN; UPDATE chores SET n = 1"),
        ("SELECT pg_advisory_lock(11)", "SELECT pg_advisory_lock(12)"),
    ],
)
def test_a_deadlock_with_advisory_locks_has_one_victim(pair, locks):
    def is_victim(db, sql):
        result = outcome(db, sql.removeprefix("BEGIN; "))
        db.execute("ROLLBACK; SELECT pg_advisory_unlock_all()")
        return result == Failure("40P01")

    for db, sql in zip(pair, locks):
        db.execute(sql)
    with ThreadPoolExecutor() as pool:
        assert sum(pool.map(is_victim, pair, reversed(locks))) == 1


def test_a_consumer_locks_only_the_job_that_it_gets(pair, chores):
    free = "SELECT id FROM chores WHERE pg_try_advisory_xact_lock(id)"
    for claim in [
        f"{free} LIMIT 1",
        f"{free} ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED",
        f"WITH free AS ({free}) SELECT id FROM free LIMIT 1",
        f"WITH chores AS MATERIALIZED (SELECT id FROM chores ORDER BY id) {free} LIMIT 1",
        f"UPDATE chores SET n = 2 WHERE id = ({free} LIMIT 1) RETURNING id",
    ]:
        assert [db.execute("BEGIN").execute(claim).fetchall() for db in pair] == [[(11,)], [(12,)]], claim
        pair[1].execute("ROLLBACK")
        assert held(pair[1], chores) == [11], claim
        pair[0].execute("ROLLBACK")


def test_a_write_that_runs_again_counts_its_advisory_locks_once(pair, chores):
    first, second = pair
    first.execute("SELECT pg_advisory_lock(11), pg_advisory_lock(11), pg_advisory_lock(12)")
    # The conflict makes Ebla run it again, with row locks.
    first.execute("INSERT INTO chores VALUES (11, pg_advisory_unlock(11)::int + pg_try_advisory_lock(12)::int) ON CONFLICT DO NOTHING")
    assert value(first, "pg_advisory_unlock(12)") and held(second, chores) == [11, 12]
    assert value(first, "pg_advisory_unlock(11) AND pg_advisory_unlock(12)") and held(second, chores) == []


def test_a_session_and_its_transaction_hold_a_key_separately(pair, chores):
    first, second = pair
    first.execute("SELECT pg_advisory_lock(11); BEGIN; SELECT 1 FROM (SELECT pg_advisory_xact_lock(11)) it")
    assert value(first, "pg_advisory_unlock(11)") and held(second, chores) == [11]
    first.execute("COMMIT")
    assert held(second, chores) == []


def test_a_cursor_has_effects_only_for_fetched_rows(pair, chores):
    first, second = pair
    first.execute("BEGIN; DECLARE c CURSOR FOR SELECT pg_advisory_xact_lock(id) FROM chores ORDER BY id")
    assert held(second, chores) == []
    first.execute("FETCH 2 c")
    assert held(second, chores) == [11, 12]
    first.execute("DECLARE d CURSOR WITH HOLD FOR SELECT pg_advisory_lock(id) FROM chores; COMMIT")
    assert held(second, chores) == [*chores]


def test_copy_computes_defaults_row_by_row(pair):
    db = pair[0]
    db.execute("CREATE TABLE threads (id serial PRIMARY KEY, root int DEFAULT lastval(), body text)")
    with db.cursor().copy("COPY threads (body) FROM STDIN") as copy:
        copy.write("a\nb\nc\n")
    assert value(db, "array_agg(root ORDER BY id) FROM threads") == [1, 2, 3]


def test_one_connection_cancels_another(pair):
    first, second = pair
    first.execute("SET statement_timeout = 0")
    pid = value(first, "pg_backend_pid()")
    with ThreadPoolExecutor() as pool:
        sleep = pool.submit(outcome, first, f"SELECT pg_sleep({TIMEOUT_S})")
        wait(lambda: value(second, "min(pid) FROM pg_stat_activity WHERE state = 'active' AND query ~ '^SELECT pg_sl'") == pid)
        assert value(second, f"pg_cancel_backend({pid})")
        assert sleep.result() == Failure("57014")
    assert value(second, f"pg_terminate_backend({pid})")
    wait(lambda: value(second, f"count(*) FROM pg_stat_activity WHERE pid = {pid}") == 0)
