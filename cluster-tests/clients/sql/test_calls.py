"""The gets and scans that everyday statements cost, as the tablet server counts them."""

import re
import urllib.request

import pytest

from harness import Dev, size, wait

from .test_access_paths import EVERYDAY, open_shop
from .test_isolation import owned


@pytest.fixture(scope="module")
def ebla():
    return Dev()


def reads(ebla):
    with urllib.request.urlopen(f"http://{ebla.web}/metrics") as response:
        counts = re.findall(r'(?m)^ebla_kv_requests_total\S*call="(?:get|scan)"\S* (\d+)', response.read().decode())
    return sum(map(int, counts))


def assert_calls(ebla, db, statements, most):
    """Background work adds calls now and then, and a busy machine can end the turn of a statement."""

    def run():
        before = reads(ebla)
        for sql in statements:
            db.execute(sql)
        assert (calls := reads(ebla) - before) <= most, (calls, statements)
        return True

    wait(run)


def test_everyday_statements_make_few_calls_at_any_size(ebla):
    db = owned(ebla.connect())
    for name, users in ("small", 120), ("large", size(400, 4_000)):
        open_shop(db, name, users)
        for template, _, most in EVERYDAY:
            assert_calls(ebla, db, [template.format(s=name)], most)


def split(ebla, table, key):
    (tablet,) = ebla.ebla("tablet", "list", table)
    wait(lambda: ebla.ebla("tablet", "split", tablet["id"], "--hex", "--at", key.hex()))


def test_split_tables_of_one_leader_need_no_call_for_the_timestamp(ebla):
    db = owned(ebla.connect())
    open_shop(db, "cut", 120)
    for table in "cut_users", "cut_orders":
        split(ebla, table, b"0000000060")
        # The planner fetches the new routes.
        db.execute(f"TABLE {table}")
    assert_calls(ebla, db, ["SELECT email FROM cut_orders o JOIN cut_users u ON u.id = owner WHERE o.id = 5"], 2)


def test_a_reverse_scan_skips_the_tablets_of_entries(ebla):
    db = owned(ebla.connect())
    open_shop(db, "ends", 120)
    split(ebla, "ends_orders", b"\xffebla.entry\xff\x00\x01")
    assert db.execute("SELECT max(id) FROM ends_orders").fetchall() == [(240,)]
    assert_calls(ebla, db, ["SELECT max(id) FROM ends_orders"], 1)


def test_a_transaction_by_key_reads_with_its_locks(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE purse (id int PRIMARY KEY, n int); CREATE TABLE paid (id int, at timestamptz)")
    db.execute("INSERT INTO purse VALUES (1, 0), (2, 0)")
    transfer = [
        "BEGIN",
        "UPDATE purse SET n = n + 1 WHERE id = 1",
        "SELECT n FROM purse WHERE id = 1",
        "UPDATE purse SET n = n - 1 WHERE id = 2",
        "INSERT INTO paid VALUES (1, CURRENT_TIMESTAMP)",
        "COMMIT",
    ]
    assert_calls(ebla, db, transfer, 0)
    recent = "SELECT count(*) FROM paid WHERE at BETWEEN now() - interval '1 minute' AND now()"
    assert db.execute(f"SELECT n = ({recent}), (SELECT sum(n) FROM purse) FROM purse WHERE id = 1").fetchall() == [
        (True, 0)
    ]


def test_a_write_that_locks_first_keeps_the_expiry_and_sees_a_new_schema(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE brief (id int PRIMARY KEY, n int)")
    db.execute("INSERT INTO brief (id, n, _expires) VALUES (1, 1, now() + interval '1 hour'), (2, 1, NULL)")
    db.execute("BEGIN; UPDATE brief SET n = 2 WHERE id = 1; COMMIT")
    ebla.ebla("schema", "set", "brief", "--columns", "id int, n int, note text", "--key", "{id:10}")
    ebla.ebla("set", "brief", "0000000002", '{"n": 1, "note": "kept"}')
    db.execute("BEGIN")
    assert db.execute("UPDATE brief SET n = 3 WHERE id = 2 RETURNING *").fetchall() == [(2, 3, "kept")]
    db.execute("COMMIT")
    assert db.execute("SELECT n, _expires > now() FROM brief WHERE id = 1").fetchall() == [(2, True)]
