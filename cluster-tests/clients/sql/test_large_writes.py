"""Transactions that need many log entries are atomic, keep their constraints, and stay within their limits."""

import contextlib
import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from harness import TIMEOUT_S, Cluster, Dev, directory, end, master_key, size, spawn, wait

from .oracle import Failure, outcome
from .test_copy import copy_in
from .test_isolation import owned
from .test_sessions import compare

WIDE = "CREATE TABLE wide (id int PRIMARY KEY, body text)"
# More than the 16 MiB of a batch.
ROWS = size(90, 180)
FILL = f"INSERT INTO wide SELECT n, repeat('x', 200000) FROM generate_series(1, {ROWS}) n"
SUMMARY = "SELECT count(*), count(DISTINCT _ts) FROM wide"


def connect(ebla):
    return owned(ebla.connect(options="-c statement_timeout=0"))


def test_a_failure_in_the_last_part_writes_nothing(dev):
    db = connect(dev)
    db.execute(f"{WIDE}; INSERT INTO wide VALUES ({ROWS})")
    assert (outcome(db, FILL), dev.rows(SUMMARY)) == (Failure("23505"), [[1, 1]])
    db.execute(f"BEGIN; CREATE TABLE beside (id int); DELETE FROM wide; {FILL}; COMMIT")
    assert dev.rows(SUMMARY) == [[ROWS, 1]]


@contextlib.contextmanager
def prepared_insert(ebla):
    """Runs the body while the commit of `FILL` has open prepares. Gives the future of the insert."""
    db = connect(ebla)
    with ThreadPoolExecutor() as pool:
        for _ in range(10):
            insert = pool.submit(db.execute, FILL)
            while not insert.done():
                if ebla.http("transactions")["prepared"] and not insert.done():
                    yield insert
                    return
                time.sleep(0.01)
            insert.result()
            db.execute("DELETE FROM wide")
    raise AssertionError("each commit ended before its prepares were listed")


def test_a_failover_between_its_prepares():
    ebla = Cluster(workers=1)
    ebla.ebla("sql", WIDE)
    ebla.settle()
    ebla.ebla("balancer", "pause")
    leader = ebla.ebla("tablet", "list", "wide")[0]["leader"]
    address = next(server["address"] for server in ebla.ebla("server", "list") if server["id"] == leader)
    with prepared_insert(ebla) as insert:
        ebla.kill(address)
    assert (insert.result().rowcount, ebla.rows(SUMMARY)) == (ROWS, [[ROWS, 1]])


def test_a_backup_a_split_and_a_watch_between_its_prepares(dev):
    dev.ebla("sql", WIDE)
    target, tablet = f"file://{directory()}", dev.ebla("tablet", "list", "wide")[0]["id"]
    with prepared_insert(dev) as insert, ThreadPoolExecutor() as pool:
        command = dev.line("-o", "jsonl", "watch", "wide", "--snapshot", "--timeout", f"{TIMEOUT_S}s")
        watch = spawn(command, f"{directory()}/log", stdout=subprocess.PIPE)
        backup = pool.submit(dev.ebla, "backup", "create", "--to", target, "--wait")
        wait(lambda: dev.ebla("tablet", "split", tablet, "--at", f"{ROWS // 2:010}", "--timeout", f"{TIMEOUT_S}s"))
        backup.result()
    assert (insert.result().rowcount, dev.rows(SUMMARY)) == (ROWS, [[ROWS, 1]])
    rows = (event for event in map(json.loads, watch.stdout) if "key" in event)
    seen = {row["key"]: row["ts"] for row in (next(rows) for _ in range(ROWS))}
    assert (len(seen), len(set(seen.values()))) == (ROWS, 1)
    dev.ebla("backup", "restore", "--from", target, "--table", "wide", "--as", "copy")
    assert dev.rows("SELECT count(*) FROM copy") in ([[0]], [[ROWS]])


def test_a_crash_between_the_prepares_of_an_encrypted_table():
    ebla = Dev(*master_key())
    ebla.typed("wide", "id int, body text", "{id}", "--encrypt")
    with prepared_insert(ebla):
        end(ebla.process)
    ebla.start()
    assert wait(lambda: ebla.rows(SUMMARY)) in ([[0, 0]], [[ROWS, 1]])
    # With a definition, the same commit also writes a decision row, which is not encrypted.
    connect(ebla).execute(f"BEGIN; CREATE TABLE beside (id int); DELETE FROM wide; {FILL}; COMMIT")
    assert ebla.rows(f"{SUMMARY} WHERE length(body) = 200000") == [[ROWS, 1]]


def test_more_references_than_one_part_checks(both):
    steps = [
        "SET statement_timeout = 0",
        "CREATE TABLE owners (id int PRIMARY KEY)",
        "CREATE TABLE pets (id int PRIMARY KEY REFERENCES owners)",
        "INSERT INTO owners SELECT generate_series(1, 20500)",
        "INSERT INTO pets TABLE owners",
        "DELETE FROM owners WHERE id = 20500",
    ]
    compare(both, [*steps, "SELECT count(*) FROM pets"])


def test_rows_under_a_range_lock_are_found_whether_they_are_dense_or_sparse(both):
    upsert = "INSERT INTO locked SELECT generate_series({}) ON CONFLICT (id) DO UPDATE SET n = locked.n + 1"
    steps = ["CREATE TABLE locked (id int PRIMARY KEY, n int DEFAULT 0)", "INSERT INTO locked SELECT generate_series(2, 3000, 2)"]
    # The last statement of each transaction takes it beyond 10,000 locks.
    steps += "BEGIN", upsert.format("1, 10100"), "COMMIT"
    steps += "BEGIN", upsert.format("-10200, -251"), upsert.format("1, 20000, 199"), "COMMIT"
    compare(both, ["SET statement_timeout = 0", *steps, "SELECT n, count(*), sum(id) FROM locked GROUP BY n"])


def test_writes_count_in_the_memory_of_their_worker():
    ebla = Cluster(servers=1, workers=1, worker_flags=["--memory", "128MiB"])
    first, second = connect(ebla), connect(ebla)
    ebla.ebla("table", "create", "plain")
    insert = "INSERT INTO plain SELECT n::text, repeat('x', 1000000) FROM generate_series({0}00, {0}69) n"
    first.execute(f"BEGIN; SAVEPOINT s; {insert.format(1)}")
    assert outcome(second, insert.format(2)) == Failure("53200")
    first.execute("SAVEPOINT later")
    assert outcome(first, "SELECT 1 / 0") == Failure("22012")
    assert outcome(second, insert.format(2)) == Failure("53200")
    first.execute("ROLLBACK TO s")
    second.execute(f"BEGIN; {insert.format(2)}")


def test_the_limit(dev):
    dev.ebla("table", "create", "plain")
    insert = "INSERT INTO plain SELECT n::text, repeat('x', 1000000) FROM generate_series(1, 269) n"
    db, lines = connect(dev), [b"%d\t%s\n" % (key, b"x" * 1_000_000) for key in range(269)]
    db.execute("INSERT INTO plain VALUES ('k', 'v')")
    assert outcome(db, insert) == Failure("54000")
    assert (copy_in(db, "COPY plain FROM STDIN", *lines)[0], dev.rows("SELECT count(*) FROM plain")) == ("54000", [[1]])
    db.execute("SET ebla.partial = on")
    assert (copy_in(db, "COPY plain FROM STDIN", *lines), dev.rows("SELECT count(*) FROM plain")) == (269, [[270]])
