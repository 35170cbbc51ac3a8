"""What an operator sees of all workers: sessions, locks, blockers, and the cost of statements."""

import signal
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.request import urlopen

import psycopg
import pytest

from harness import EBLA, Dev, free_addresses, shared, slow, spawn, wait
from harness.oracle import is_live, live

from .oracle import Failure, outcome
from .test_isolation import owned
from .test_sessions import connect_both


class TwoWorkers(Dev):
    """A cluster that requires tokens. Its second worker has a process of its own."""

    def __init__(self):
        super().__init__("--auth", "required")
        self.second, postgres, self.metrics = free_addresses(3)
        self.drivers, self.secret = (self.postgres, postgres), self.token_file.read_text().strip()
        flags = ["--masters", self.master, "--token-file", self.token_file, "--data-dir", f"{self.place}/second"]
        ports = ["--listen", self.second, "--postgres", postgres, "--http", self.metrics]
        self.worker = spawn([EBLA, "worker", *flags, *ports], Path(self.place, "second.log"), self.owner)
        wait(lambda: len(self.ebla("worker", "list")) == 2)
        with self.at(0) as db:
            db.execute("CREATE TABLE items (id int PRIMARY KEY, n int); INSERT INTO items SELECT i, i FROM generate_series(1, 50) i")
        self.tokens = [self.ebla("token", "create", name, "--allow", "read,write items")["secret"] for name in ("ann", "bob")]

    def at(self, worker, token=None):
        return owned(psycopg.connect(f"postgresql://{self.drivers[worker]}/ebla", autocommit=True, password=token or self.secret))


@pytest.fixture
def cluster():
    return shared(TwoWorkers)


@pytest.fixture(params=[0, 1] if is_live() else [0], ids=lambda side: ["ebla", "postgres"][side])
def three(cluster, request):
    """Two sessions at different workers, and an observer. PostgreSQL must give the same answers."""
    if request.param == 0:
        return cluster.at(1), cluster.at(0), cluster.at(0)
    return [live(map(owned, connect_both(cluster, password=cluster.secret)))[1] for _ in range(3)]


def value(db, expression):
    return db.execute(f"SELECT {expression}").fetchone()[0]


def warnings(db):
    heard: list[str] = []
    db.add_notice_handler(lambda notice: heard.append(notice.message_primary))
    return heard


def test_an_admin_sees_and_ends_every_session_and_others_their_own(cluster):
    ann, bob = cluster.tokens
    holder, own, other, admin = cluster.at(1, ann), cluster.at(0, ann), cluster.at(0, bob), cluster.at(0)
    pid = value(holder, "pg_backend_pid(), pg_advisory_lock(77)")
    counts = f"(SELECT count(*) FROM pg_stat_activity WHERE pid = {pid}), (SELECT count(*) FROM pg_locks WHERE pid = {pid})"
    assert [db.execute(f"SELECT {counts}").fetchone() for db in (admin, own, other)] == [(1, 1), (1, 1), (0, 0)]
    assert value(admin, f"host(client_addr) FROM pg_stat_activity WHERE pid = {pid}") == "127.0.0.1"
    assert not value(other, f"pg_terminate_backend({pid})") and not value(other, f"pg_cancel_backend({pid})")
    with ThreadPoolExecutor() as pool:
        waiter = cluster.at(1, bob)
        waiting = value(waiter, "pg_backend_pid()")
        locked = pool.submit(outcome, waiter, "SELECT pg_advisory_lock(77)")
        assert wait(lambda: value(admin, f"pg_blocking_pids({waiting})")) == [pid]
        assert [value(db, f"pg_blocking_pids({waiting})") for db in (other, own)] == [[0], []]
        assert value(other, f"pg_cancel_backend({waiting})") and locked.result() == Failure("57014")
    assert outcome(admin, f"SELECT pg_terminate_backend({pid}, -1)") == Failure("22003")
    assert value(admin, f"pg_terminate_backend({pid}, 60000)") and not value(admin, f"count(*) FROM pg_locks WHERE pid = {pid}")
    other.execute("SELECT pg_advisory_lock(77), pg_advisory_unlock(77)")


# The query of PostgreSQL's wiki, "Lock Monitoring", in short.
PAIRS = """SELECT held.pid, wanted.locktype, wanted.mode, held.mode, wanted.relation::regclass::text, wanted.classid::int8, wanted.objid::int8,
    wanted.objsubid FROM pg_locks wanted JOIN pg_locks held ON held.granted AND held.pid != wanted.pid AND held.locktype = wanted.locktype
    AND held.relation IS NOT DISTINCT FROM wanted.relation AND held.transactionid IS NOT DISTINCT FROM wanted.transactionid
    AND held.objid IS NOT DISTINCT FROM wanted.objid WHERE NOT wanted.granted AND wanted.pid = %s"""
UPDATE = "UPDATE seats SET n = 1 WHERE id = 1"
OF_TABLE = ["seats", None, None, None]
WAITS = {
    "row": (UPDATE, UPDATE, ["transactionid", "ShareLock", "ExclusiveLock", None, None, None, None]),
    "table": ("LOCK seats", UPDATE, ["relation", "RowExclusiveLock", "AccessExclusiveLock", *OF_TABLE]),
    "migration": (UPDATE, "ALTER TABLE seats ADD m int", ["relation", "AccessExclusiveLock", "RowExclusiveLock", *OF_TABLE]),
    "advisory": (
        "SELECT pg_advisory_xact_lock_shared(-2)",
        "SELECT pg_advisory_xact_lock(-2)",
        ["advisory", "ExclusiveLock", "ShareLock", None, 2**32 - 1, 2**32 - 2, 1],
    ),
    "pair": (
        "SELECT pg_advisory_xact_lock(3, 4)",
        "SELECT pg_advisory_xact_lock(3, 4)",
        ["advisory", "ExclusiveLock", "ExclusiveLock", None, 3, 4, 2],
    ),
}


def create_seats(db):
    db.execute("CREATE TABLE IF NOT EXISTS seats (id int PRIMARY KEY, n int)")
    db.execute("INSERT INTO seats (id) VALUES (1), (2) ON CONFLICT DO NOTHING")


@pytest.mark.parametrize("kind", WAITS)
def test_who_blocks_whom(three, kind):
    (holder, waiter, observer), (held, wanted, pair) = three, WAITS[kind]
    create_seats(observer)
    holding, waiting = (value(db, "pg_backend_pid()") for db in (holder, waiter))
    holder.execute(f"BEGIN; {held}")
    with ThreadPoolExecutor() as pool:
        done = pool.submit(waiter.execute, f"BEGIN; {wanted}; ROLLBACK")
        try:
            assert wait(lambda: value(observer, f"pg_blocking_pids({waiting})")) == [holding]
            assert observer.execute(PAIRS, [waiting]).fetchall() == [(holding, *pair)]
            joined = """SELECT a.wait_event_type, a.wait_event, b.pid, b.state, b.wait_event FROM pg_stat_activity a
                JOIN pg_stat_activity b ON b.pid = ANY (pg_blocking_pids(a.pid)) WHERE a.pid = %s"""
            assert observer.execute(joined, [waiting]).fetchall() == [("Lock", pair[0], holding, "idle in transaction", "ClientRead")]
        finally:
            holder.execute("ROLLBACK")
        done.result()
    assert value(observer, f"count(*) FROM pg_locks WHERE pid IN ({holding}, {waiting})") == 0


def test_a_waiter_blocks_those_behind_it(three):
    holder, first, second = three
    pids = [value(db, "pg_backend_pid()") for db in three]
    holder.execute("BEGIN; SELECT pg_advisory_xact_lock_shared(8)")
    with ThreadPoolExecutor() as pool:
        try:
            pool.submit(first.execute, "SELECT pg_advisory_xact_lock(8)")
            assert wait(lambda: value(holder, f"pg_blocking_pids({pids[1]})")) == pids[:1]
            pool.submit(second.execute, "SELECT pg_advisory_xact_lock_shared(8)")
            assert wait(lambda: value(holder, f"pg_blocking_pids({pids[2]})")) == pids[1:2]
        finally:
            holder.execute("ROLLBACK")


def test_no_writer_passes_a_waiting_table_lock(three):
    (holder, migration, writer), sql = three, "UPDATE seats SET n = 2 WHERE id = 2"
    create_seats(holder)
    pids = [value(db, "pg_backend_pid()") for db in three]
    holder.execute("BEGIN; UPDATE seats SET n = 1 WHERE id = 1")
    with ThreadPoolExecutor() as pool:
        try:
            pool.submit(migration.execute, "BEGIN; LOCK seats; COMMIT")
            assert wait(lambda: value(holder, f"pg_blocking_pids({pids[1]})")) == pids[:1]
            writer.execute("BEGIN")
            done = pool.submit(writer.execute, sql)
            assert wait(lambda: done.done() or value(holder, f"pg_blocking_pids({pids[2]})")) == pids[1:2]
            assert holder.execute(sql).rowcount == 1
        finally:
            holder.execute("ROLLBACK")
    assert done.result().rowcount == 1
    writer.execute("ROLLBACK")


@slow
def test_a_forgotten_migration_blocks_after_it_has_lost_its_lock(cluster):
    holder, writer, migrator, admin = cluster.at(1), cluster.at(0), cluster.at(0), cluster.at(0)
    admin.execute("CREATE TABLE frozen (id int PRIMARY KEY)")
    holding, writing, migrating = (db.info.backend_pid for db in (holder, writer, migrator))
    holder.execute("BEGIN; ALTER TABLE frozen ADD n int DEFAULT 1")
    wait(lambda: not cluster.ebla("transaction", "list", "frozen")["locks"])
    with ThreadPoolExecutor() as pool:
        written = pool.submit(writer.execute, "INSERT INTO frozen VALUES (1)")
        assert wait(lambda: value(admin, f"pg_blocking_pids({writing})")) == [holding]
        altered = pool.submit(migrator.execute, "ALTER TABLE frozen ADD m int DEFAULT 2")
        wait(lambda: value(admin, f"pg_blocking_pids({migrating})") == [holding])
        assert value(admin, f"pg_terminate_backend({holding})")
        assert [it.result().statusmessage for it in (written, altered)] == ["INSERT 0 1", "ALTER TABLE"]


def costs(db, pattern):
    sql = "SELECT query, calls, rows, rows_read FROM pg_stat_statements WHERE query ~* %s AND query !~ 'pg_stat' ORDER BY query"
    return db.execute(sql, [pattern]).fetchall()


def test_statements_add_up_over_workers_and_tokens(cluster):
    ann, bob = cluster.tokens
    first, second, other, admin = cluster.at(0, ann), cluster.at(1, ann), cluster.at(1, bob), cluster.at(0)
    admin.execute("SELECT pg_stat_statements_reset()")
    for number, db in enumerate([first, second, other], 1):
        db.execute(f"SELECT n FROM items WHERE id = {number}")
        db.execute(f"SELECT id FROM items WHERE n < {number + 1}")
        db.execute(f"SELECT rank() OVER () FROM items WHERE n > {-number}")
        db.execute(f"BEGIN; UPDATE items SET n = id WHERE id IN (1, {number + 1}); ROLLBACK")
        assert outcome(db, "SELECT n / 0 FROM items") == Failure("22012")
    assert costs(admin, "items") == [
        ("SELECT id FROM items WHERE n < $1", 3, 6, 150),
        ("SELECT n FROM items WHERE id = $1", 3, 3, 3),
        ("SELECT rank() OVER () FROM items WHERE n > $1", 3, 150, 150),
        ("UPDATE items SET n = id WHERE id IN ($1 /*, ... */)", 3, 6, 6),
    ]
    assert [{row[1] for row in costs(db, "items")} for db in (first, other)] == [{2}, {1}]
    assert outcome(first, "SELECT pg_stat_statements_reset()") == Failure("42501")
    admin.execute("SELECT pg_stat_statements_reset(0, 0, queryid) FROM pg_stat_statements WHERE query ~ '^UPDATE'")
    assert len(costs(admin, "items")) == 3
    metrics = urlopen(f"http://{cluster.metrics}/metrics").read().decode()
    assert 'ebla_sql_statement_seconds_bucket{kind="write",le="60"}' in metrics


def test_time_counts_until_a_timeout_and_not_between_fetches(cluster):
    db = cluster.at(0)
    db.execute("BEGIN; DECLARE idle CURSOR FOR SELECT id AS resting FROM items; FETCH idle; SET statement_timeout = 300")
    db.execute("SAVEPOINT s")
    assert outcome(db, "SELECT pg_sleep(60) AS slept") == Failure("57014")
    db.execute("ROLLBACK")
    times = "SELECT total_exec_time, query FROM pg_stat_statements WHERE query ~ 'AS (resting|slept)' ORDER BY query"
    (resting, _), (slept, _) = db.execute(times).fetchall()
    assert slept >= 300 and resting < slept


FINGERPRINTS = {
    "select $2 AS a, $1::int - $3, $4, $5 WHERE $6 IS NOT NULL": [
        "select 'secret' /* secret */ AS a,\n %s::int - 1, -2.5, true WHERE $x$secret$x$ IS NOT NULL",
        "SELECT E'\\n' as A, %s :: int-2, 3, NULL WHERE '' is not null",
    ],
    "VALUES ($1, $2::varchar(3)) /*, ... */ ORDER BY 2, 1 LIMIT $3": [
        "VALUES (%s, 'a'::varchar(3)), (2, 'b') ORDER BY 2, 1 LIMIT 1",
        "VALUES (%s, 'a'::varchar(3)), (2, NULL), (-3, 'c'::varchar(3)) ORDER BY 2, 1 LIMIT 2",
    ],
}


def test_literals_and_generated_names_make_no_entries(cluster):
    db = cluster.at(1)
    db.execute("SELECT pg_stat_statements_reset()")
    for texts in FINGERPRINTS.values():
        for text in texts:
            db.execute(text, [1])
    for name in "ab":
        db.execute(f"BEGIN; SET LOCAL app.key = '{name}'; SAVEPOINT {name}; ROLLBACK TO {name}; RELEASE {name}; COMMIT")
    expected = [*FINGERPRINTS, "BEGIN", "SET LOCAL app.key = $1", "SAVEPOINT $1", "ROLLBACK TO $1", "RELEASE $1", "COMMIT"]
    assert [row[:2] for row in costs(db, "")] == [(text, 2) for text in sorted(expected)]


@slow
def test_a_flood_of_statements_displaces_no_expensive_one(cluster):
    db = cluster.at(1)
    db.execute("SELECT pg_sleep(0.3) AS expensive")
    for batch in range(5):
        db.execute("".join(f"RESET app.n{batch}_{number};" for number in range(1_000)))
    assert value(db, "count(*) FROM pg_stat_statements") == 4_096
    assert len(costs(db, "AS expensive")) == 1


@slow
def test_a_stalled_worker_is_left_out_with_a_warning(cluster):
    admin = cluster.at(0)
    heard, pid = warnings(admin), value(cluster.at(1), "pg_backend_pid()")
    cluster.worker.send_signal(signal.SIGSTOP)
    try:
        pids = value(admin, "array_agg(pid) FROM pg_stat_activity WHERE pg_blocking_pids(pid) = '{}'")
    finally:
        cluster.worker.send_signal(signal.SIGCONT)
    assert admin.info.backend_pid in pids and pid not in pids
    assert len(heard) == 1 and cluster.second in heard[0]
    wait(lambda: value(admin, f"count(*) FROM pg_stat_activity WHERE pid = {pid}"))


@pytest.fixture
def in_use(cluster):
    """A database, the session that may drop it, and two sessions in it that it does not see."""
    name = f"db{uuid.uuid4().hex[:8]}"
    owner = cluster.at(0, cluster.ebla("token", "create", name, "--allow", f"read,write,operate {name}:")["secret"])
    owner.execute(f"CREATE DATABASE {name}")
    return name, owner, [owned(psycopg.connect(f"postgresql://{it}/{name}", password=cluster.secret)) for it in cluster.drivers]


@slow
def test_a_database_in_use_at_any_worker_is_not_dropped(in_use):
    name, owner, users = in_use
    users[0].close()
    assert outcome(owner, f"DROP DATABASE {name}") == Failure("55006")
    with ThreadPoolExecutor() as pool:
        dropping = pool.submit(owner.execute, f"DROP DATABASE {name}")
        users[1].execute("SELECT pg_sleep(0.5)")
        assert not dropping.done()
        users[1].close()
        dropping.result()


def test_a_forced_drop_ends_the_sessions_of_its_database(cluster, in_use):
    name, owner, users = in_use
    reader = cluster.at(0, cluster.ebla("token", "create", f"{name}r", "--allow", f"read {name}:")["secret"])
    assert outcome(reader, f"DROP DATABASE {name} WITH (FORCE)") == Failure("42501")
    users[0].execute("CREATE TABLE t (n int PRIMARY KEY)")
    users[0].commit()
    users[1].execute("INSERT INTO t VALUES (1)")
    cluster.at(0).execute(f"DROP DATABASE {name} WITH (FORCE)")
    for db in users:
        with pytest.raises(psycopg.OperationalError):
            db.execute("SELECT pg_sleep(10)")
    assert value(owner, "1") == 1


def test_a_session_that_outlives_its_database_reaches_no_other(cluster, in_use):
    name, owner, users = in_use
    users[0].execute("CREATE TABLE items (id int PRIMARY KEY)")
    users[0].commit()
    owner.execute(f"DROP DATABASE {name} WITH (FORCE)")
    for db in users:
        # Its worker ends it, unless the statement finds first that the database is gone.
        with pytest.raises((psycopg.OperationalError, psycopg.errors.InvalidCatalogName)):
            db.execute("TRUNCATE items")
    assert value(cluster.at(0), "count(*) > 0 FROM items")
