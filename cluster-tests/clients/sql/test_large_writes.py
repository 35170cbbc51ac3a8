"""Transactions that need many log entries are atomic, keep their constraints, and stay within their limits."""

from concurrent.futures import ThreadPoolExecutor

from harness import Cluster, wait

from .oracle import Failure, outcome
from .test_isolation import owned
from .test_sessions import compare

WIDE = "CREATE TABLE wide (id int PRIMARY KEY, body text)"
FILL = "INSERT INTO wide SELECT n, repeat('x', 200000) FROM generate_series(1, 180) n"
SUMMARY = "SELECT count(*), count(DISTINCT _ts) FROM wide"


def connect(ebla):
    return owned(ebla.connect(options="-c statement_timeout=0"))


def test_a_failure_in_the_last_part_writes_nothing(dev):
    db = connect(dev)
    db.execute(f"{WIDE}; INSERT INTO wide VALUES (180)")
    assert (outcome(db, FILL), dev.rows(SUMMARY)) == (Failure("23505"), [[1, 1]])
    db.execute(f"BEGIN; CREATE TABLE beside (id int); DELETE FROM wide; {FILL}; COMMIT")
    assert dev.rows(SUMMARY) == [[180, 1]]


def test_a_failover_between_its_prepares():
    ebla = Cluster(workers=1)
    db = connect(ebla)
    db.execute(WIDE)
    ebla.settle()
    ebla.ebla("balancer", "pause")
    leader = ebla.ebla("tablet", "list", "wide")[0]["leader"]
    address = next(server["address"] for server in ebla.ebla("server", "list") if server["id"] == leader)
    with ThreadPoolExecutor() as pool:
        insert = pool.submit(db.execute, FILL)
        wait(lambda: insert.done() or ebla.ebla("transaction", "list")["prepared"])
        ebla.kill(address)
        assert insert.result().rowcount == 180
    assert ebla.rows(SUMMARY) == [[180, 1]]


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
    first.execute("ROLLBACK TO s")
    second.execute(f"BEGIN; {insert.format(2)}")


def test_the_limit(dev):
    dev.ebla("table", "create", "plain")
    insert = "INSERT INTO plain SELECT n::text, repeat('x', 1000000) FROM generate_series(1, 269) n"
    assert (outcome(connect(dev), insert), dev.rows("SELECT count(*) FROM plain")) == (Failure("54000"), [[0]])
