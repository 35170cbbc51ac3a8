"""Joins, subqueries and indexes with entries give PostgreSQL's answers on both executors, and read few rows."""

import os
import random
import signal
from functools import partial
from pathlib import Path

import pytest

from harness import postgres, shared, size, wait
from harness.clusters import small_cluster

from .oracle import Answer, Failure, outcome
from .test_isolation import owned

SHOP = """
CREATE TABLE {s}_users (id int PRIMARY KEY, email text UNIQUE, name text, rank int);
CREATE TABLE {s}_orders (id int PRIMARY KEY, owner int REFERENCES {s}_users ON DELETE CASCADE, state text, total int);
CREATE TABLE {s}_lines (id int PRIMARY KEY, sale int NOT NULL REFERENCES {s}_orders ON DELETE CASCADE, place int,
    note text, UNIQUE (sale, place));
CREATE INDEX ON {s}_users (lower(name));
CREATE INDEX ON {s}_orders (owner);
CREATE INDEX ON {s}_orders (state, total);
CREATE INDEX ON {s}_orders (total) WHERE state = 'new';
CREATE INDEX ON {s}_lines (place) WHERE id <= 12;
CREATE INDEX ON {s}_lines (note);
CREATE VIEW {s}_sales AS SELECT o.*, email FROM {s}_orders o LEFT JOIN {s}_users u ON u.id = owner
"""
ROWS = [
    "INSERT INTO {s}_users SELECT i, nullif('u' || i, 'u3'), 'Name' || i / 2, i % 5 FROM generate_series(1, {n}) i",
    """INSERT INTO {s}_orders SELECT i, nullif(i * 7 % {n} + 1, 2), (ARRAY['new', 'paid', 'sent', NULL])[i % 4 + 1],
        nullif(i / 2, 4) FROM generate_series(1, 2 * {n}) i""",
    """INSERT INTO {s}_lines SELECT i, i / 3 + 1, nullif(i % 3, i % 5 * 2), repeat('x', i % 2 * 300) || i % 7
        FROM generate_series(1, 3 * {n}) i""",
]


@pytest.fixture
def ebla():
    return shared(small_cluster)


def open_shop(db, name, users):
    for sql in [SHOP, *ROWS]:
        db.execute(sql.format(s=name, n=users))


# Each with the most rows that it may read, and the most calls.
EVERYDAY = [
    ("SELECT * FROM {s}_users WHERE email = 'u7'", 1, 1),
    ("SELECT id FROM {s}_users WHERE email > 'u9' ORDER BY email LIMIT 3", 3, 1),
    ("SELECT id FROM {s}_users WHERE lower(name) = 'name4'", 2, 1),
    ("SELECT id FROM {s}_users WHERE email = 'u7' OR lower(name) = 'name4' OR id = 9", 4, 3),
    ("SELECT min(id), max(email) FROM {s}_users", 2, 2),
    ("SELECT count(*), sum(total) FROM {s}_orders WHERE owner = 8", 2, 1),
    ("SELECT * FROM {s}_orders WHERE id = (SELECT max(id) FROM {s}_orders)", 2, 2),
    ("SELECT id FROM {s}_orders WHERE state = 'paid' ORDER BY total DESC, id DESC LIMIT 5", 12, 1),
    ("SELECT id FROM {s}_orders WHERE state = 'new' AND total < 9", 4, 1),
    ("SELECT * FROM {s}_lines WHERE sale = 5 ORDER BY place, id", 3, 1),
    ("SELECT o.id, email FROM {s}_orders o JOIN {s}_users u ON u.id = owner WHERE o.id = 5", 2, 2),
    ("SELECT o.id FROM {s}_orders o JOIN {s}_users u ON u.id = owner WHERE email = 'u8'", 3, 2),
    ("SELECT o.id, email FROM {s}_orders o LEFT JOIN {s}_users u ON u.id = owner ORDER BY o.id DESC LIMIT 5", 10, 2),
    ("SELECT l.id, total FROM {s}_lines l JOIN {s}_orders o ON o.id = sale WHERE sale IN (2, 4, 6, 8)", 16, 2),
    ("SELECT id, (SELECT count(*) FROM {s}_lines WHERE sale = o.id) FROM {s}_orders o ORDER BY id LIMIT 5", 20, 2),
    ("SELECT id, (SELECT email FROM {s}_users WHERE id = owner) FROM {s}_orders ORDER BY id LIMIT 5", 10, 2),
    (
        "SELECT u.id, count(o.id) FROM {s}_users u LEFT JOIN {s}_orders o ON owner = u.id GROUP BY 1 ORDER BY 1 LIMIT 5",
        80,
        4,
    ),
    (
        "SELECT id FROM {s}_users u WHERE EXISTS (SELECT FROM {s}_orders WHERE owner = u.id) ORDER BY id LIMIT 3",
        40,
        6,
    ),
    ("SELECT id FROM {s}_orders o WHERE NOT EXISTS (SELECT FROM {s}_lines WHERE sale = o.id AND place = 2) AND id < 9", 32, 2),
    ("SELECT id FROM {s}_orders WHERE owner = ANY (ARRAY(SELECT id FROM {s}_users WHERE email = 'u8'))", 3, 2),
    (
        (
            "SELECT id FROM {s}_lines WHERE sale IN "
            "(SELECT id FROM {s}_orders WHERE id < 9 AND owner IN (SELECT id FROM {s}_users WHERE email = 'u8'))"
        ),
        12,
        3,
    ),
    ("SELECT id FROM {s}_users WHERE email = 'u7' UNION SELECT sale FROM {s}_lines WHERE sale = 7", 4, 2),
    ("SELECT o.id, v.n FROM {s}_orders o RIGHT JOIN (VALUES (1, 'a'), (0, 'b')) v (id, n) USING (id)", 1, 1),
    ("SELECT id FROM {s}_orders WHERE owner IN (SELECT id FROM {s}_users WHERE email = 'u8')", 3, 2),
    ("SELECT id FROM {s}_orders WHERE id = 3 OR owner IN (SELECT id FROM {s}_users WHERE email = 'u8')", 4, 3),
    ("SELECT * FROM {s}_orders WHERE id IN (1, 3, 5, 7, 9, 11, 13, 15, 17, 19)", 10, 1),
]


# A master tells the definition of a view.
THROUGH_VIEW = [("SELECT * FROM {s}_sales ORDER BY id DESC LIMIT 5", 10, 2)]


def few_rows(ebla, sql, most):
    """On a busy machine, a statement can use up its turn."""
    count = ebla.ebla("sql", sql)["stats"]["rows_read"]
    assert count <= most, sql
    return count


def test_everyday_statements_read_few_rows_at_any_size(ebla):
    db, theirs, counts = owned(ebla.connect()), postgres(), []
    for name, users in ("small", 120), ("large", size(400, 4_000)):
        for side in db, theirs:
            open_shop(side, name, users)
        counts.append([])
        for template, most, _ in EVERYDAY + THROUGH_VIEW:
            sql = template.format(s=name)
            assert outcome(db, sql) == outcome(theirs, sql), sql
            assert outcome(db, f"EXPLAIN {sql}", ordered=True).rows[0] == ["FastPath"], sql
            counts[-1].append(wait(partial(few_rows, ebla, sql, most)))
    assert counts[0] == counts[1]


PARCELS = "SELECT p.id, name FROM parcels p JOIN senders s ON s.id = sender WHERE"
NEWEST = "ORDER BY created DESC LIMIT 20"
# Each with the most rows that it may read. The first of each table's indexes would read nearly all.
SKEWED = [
    (f"{PARCELS} status = 'shipped' {NEWEST}", 100),
    (f"{PARCELS} status = 'held' {NEWEST}", 300),
    (f"{PARCELS} status = 'old' {NEWEST}", 500),
    (f"{PARCELS} status = 'lost' {NEWEST}", 30),
    (f"{PARCELS} status = 'shipped' AND sender = 7", 30),
    (f"{PARCELS} status = 'shipped' AND sender = 7 {NEWEST}", 30),
    ("SELECT count(*) FROM (SELECT FROM parcels WHERE status = 'shipped' AND sender = 7 LIMIT 21) p", 50),
]


@pytest.mark.parametrize("constraint", ["", "REFERENCES senders"], ids=["asynchronous", "synchronous"])
def test_skewed_values_find_their_cheapest_index(ebla, constraint):
    db, theirs = owned(ebla.connect()), postgres()
    for side in db, theirs:
        side.execute(f"""DROP TABLE IF EXISTS parcels, senders; CREATE TABLE senders (id int PRIMARY KEY, name text);
            CREATE TABLE parcels (id int PRIMARY KEY, status text, created int, sender int {constraint});
            CREATE INDEX ON parcels (status); CREATE INDEX ON parcels (created); CREATE INDEX ON parcels (sender)""")
        side.execute("INSERT INTO senders SELECT i, 's' || i FROM generate_series(0, 499) i")
        side.execute("""INSERT INTO parcels SELECT i, CASE WHEN i < 300 THEN 'old' WHEN i % 997 = 0 THEN 'lost'
            WHEN i % 41 = 0 THEN 'held' ELSE 'shipped' END, i, i % 500 FROM generate_series(1, 6000) i""")
    for sql, most in SKEWED:
        expected = outcome(theirs, sql)
        for is_fast in "off", "on":
            db.execute(f"SET ebla.fast_path = {is_fast}")
            assert outcome(db, sql) == expected, sql
        wait(partial(few_rows, ebla, sql, most))
    # A window needs the planner.
    few_rows(ebla, "SELECT rank() OVER (ORDER BY id) FROM parcels WHERE status = 'shipped' AND sender = 7", 30)


def test_joins_and_indexes_need_no_master(ebla):
    db, master = owned(ebla.connect()), ebla.processes[ebla.master]
    open_shop(db, "alone", 12)
    expected = {sql: outcome(db, sql) for sql in (template.format(s="alone") for template, *_ in EVERYDAY)}
    db.execute("SET statement_timeout = '2s'")
    master.send_signal(signal.SIGSTOP)
    try:
        for sql, answer in expected.items():
            # On a busy machine, a statement can use up its turn.
            wait(lambda sql=sql, answer=answer: outcome(db, sql) == answer)
    finally:
        master.send_signal(signal.SIGCONT)


def query(rng):
    pick, n = rng.choice, lambda: rng.randrange(26)
    of_user = pick(
        [f"u.id = {n()}", f"u.id < {n()}", f"email = 'u{n()}'", f"email >= 'u{n()}'", "email IS NULL", "true"]
        + [f"lower(name) = 'name{n() // 2}'", f"rank = {n() % 5}", f"(email = 'u{n()}' OR u.id IN ({n()}, {n()}))"]
    )
    of_order = pick(
        [f"owner = {n()}", f"owner IN ({n()}, {n()}, NULL)", "owner IS NULL", f"o.id > {n()}", f"total < {n()}", "true"]
        + [f"state = 'new' AND total > {n()}", f"state IN ('new', 'paid') AND total <= {n()}", "state IS NULL"]
        + [f"(owner = {n()} OR state = 'sent' AND total = {n()})", f"total % 3 = {n() % 3}"]
    )
    of_line = pick(
        [f"sale = {n()}", f"sale = {n()} AND place IS NULL", f"sale IN ({n()}, {n()}) AND place = 1", "true"]
        + [f"l.id {pick(['<', '<=', '=', '>'])} {rng.randrange(11, 14)} AND place = 1"]
        + [f"note = repeat('x', 300) || {n() % 7}", f"note > repeat('x', 300) || {n() % 7}", f"note = '{n() % 7}'"]
    )

    def page(*keys, last):
        order = [
            f"{key} {pick(['', 'DESC', 'NULLS FIRST', 'DESC NULLS LAST'])}" for key in pick([[], *map(str.split, keys)])
        ]
        order += [f"{key} {pick(['', 'DESC'])}" for key in last.split()]
        return f"ORDER BY {', '.join(order)} {pick(['', 'LIMIT 1', 'LIMIT 4', 'LIMIT 7 OFFSET 3', 'LIMIT 30'])}"

    users, orders, lines = "{s}_users u", "{s}_orders o", "{s}_lines l"
    join, no = pick(["JOIN", "LEFT JOIN"]), pick(["", "", "NOT"])
    own = f"FROM {orders} WHERE {pick(['owner = u.id'] * 3 + ['o.id = rank', 'o.id = 3 AND rank = 1'])} AND {of_order}"
    by_user, by_order = page("email", "lower(name)", last="u.id"), page("total", "owner", "state total", last="o.id")
    return pick(
        [
            f"SELECT * FROM {users} WHERE {of_user} {by_user}",
            f"SELECT * FROM {orders} WHERE {of_order} {by_order}",
            f"SELECT l.id FROM {lines} WHERE {of_line} {page('note', 'sale place', 'place', last='l.id')}",
            (
                f"SELECT {pick(['min(total), max(owner)', 'max(id)', 'count(*), avg(total)', 'count(DISTINCT state)'])} "
                f"FROM {orders} WHERE {of_order}"
            ),
            f"SELECT o.id, email FROM {orders} {join} {users} ON u.id = owner WHERE {of_order} AND {of_user} {by_order}",
            f"SELECT u.id, o.id FROM {users} {join} {orders} ON u.id = owner AND {of_order} WHERE {of_user} "
            + page("email", "total", "email total", last="u.id o.id"),
            (
                f"SELECT l.id, total, name FROM {lines} JOIN {orders} ON o.id = sale {join} {users} ON u.id = owner "
                f"WHERE {of_line} AND {pick([of_order, of_user])} {page('sale', 'total', last='l.id')}"
            ),
            f"SELECT u.id, o.id FROM {users}, {orders} WHERE {of_user} AND {pick(['u.id = owner', 'o.id < 3'])} "
            + page("email", last="u.id o.id"),
            (
                f"SELECT u.id, email, count(o.id), sum(total) FROM {users} {join} {orders} ON owner = u.id WHERE {of_user} "
                f"GROUP BY u.id {pick(['', 'HAVING count(*) > 1'])} {by_user}"
            ),
            f"SELECT state, count(*) FROM {orders} WHERE {of_order} GROUP BY 1 {page(last='state')}",
            f"SELECT u.id FROM {users} WHERE {of_user} {pick(['AND', 'AND', 'OR'])} {no} EXISTS (SELECT {own}) {by_user}",
            (
                f"SELECT u.id, (SELECT {pick(['count(*)', 'max(total)'])} {own}), EXISTS (SELECT {own}) "
                f"FROM {users} WHERE {of_user} {by_user}"
            ),
            f"SELECT u.id, (SELECT o.id {own} ORDER BY total DESC, o.id LIMIT 1) FROM {users} WHERE {of_user} {by_user}",
            (
                f"SELECT u.id, last.id FROM {users} {join} LATERAL (SELECT o.id {own} ORDER BY o.id DESC LIMIT 1) last ON true "
                f"WHERE {of_user} {by_user}"
            ),
            f"SELECT u.id FROM {users} WHERE u.id {no} IN (SELECT owner FROM {orders} WHERE {of_order}) {by_user}",
            f"SELECT u.id FROM {users} WHERE {of_user} OR u.id IN (SELECT owner FROM {orders} WHERE {of_order}) {by_user}",
            f"SELECT o.id, u.id FROM {users} RIGHT JOIN {orders} ON u.id = owner AND {of_user} WHERE {of_order} {by_order}",
            f"SELECT o.id, email FROM {{s}}_sales o WHERE {of_order} {by_order}",
            f"SELECT o.id, n FROM {orders} {join} (VALUES ({n()}, 1), ({n()}, 2), (NULL, 3)) v (k, n) ON k = owner WHERE {of_order}",
            (
                f"SELECT * FROM (SELECT u.id, email FROM {users} WHERE {of_user} UNION {pick(['', 'ALL'])} "
                f"SELECT owner, state FROM {orders} WHERE {of_order}) t WHERE id {pick(['<', '=', '<>'])} {n()} {page(last='1 2')}"
            ),
            (
                f"SELECT l.id FROM {lines} WHERE {no} sale = ANY (ARRAY(SELECT nullif(o.id, {n()}) FROM {orders} WHERE owner IN "
                f"(SELECT u.id FROM {users} WHERE {of_user}) AND {of_order}))"
            ),
            f"SELECT o.id FROM {orders} WHERE owner = (SELECT max(u.id) FROM {users} WHERE {of_user}) {by_order}",
        ]
    )


def change(rng):
    pick, n = rng.choice, lambda: rng.randrange(26)
    return pick(
        [
            f"UPDATE {{s}}_users SET email = {pick(['NULL', repr(f'u{n()}5')])}, name = 'NAME{n()}' WHERE id = {n()}",
            f"UPDATE {{s}}_orders SET total = {n()}, state = 'new' WHERE owner = {n()} RETURNING id",
            f"UPDATE {{s}}_orders SET owner = (SELECT id FROM {{s}}_users WHERE email = 'u{n()}') WHERE id = {n()}",
            f"UPDATE {{s}}_orders o SET total = rank FROM {{s}}_users u WHERE u.id = owner AND email = 'u{n()}'",
            f"DELETE FROM {{s}}_lines WHERE sale IN (SELECT id FROM {{s}}_orders WHERE owner = {n()}) AND place = 1",
            f"UPDATE {{s}}_orders o SET total = v.n FROM (VALUES ({n()}, 1), (30, 2)) v (id, n) WHERE o.id = v.id",
            (
                f"WITH job AS (SELECT id FROM {{s}}_orders WHERE state = 'new' ORDER BY total, id LIMIT 2 FOR UPDATE SKIP LOCKED) "
                f"UPDATE {{s}}_orders o SET total = {n()} FROM job WHERE o.id = job.id RETURNING o.id"
            ),
            f"INSERT INTO {{s}}_lines SELECT id + {n() * 100}, id, NULL, state FROM {{s}}_orders WHERE owner = {n()} RETURNING id",
            f"DELETE FROM {{s}}_orders WHERE state = 'paid' AND total = {n()}",
            f"INSERT INTO {{s}}_orders VALUES ({n() + 50}, NULL, 'paid', {n()}) ON CONFLICT DO NOTHING",
        ]
    )


def test_generated_joins_and_subqueries(ebla):
    rng, theirs, ours = random.Random(os.environ.get("SEED", "1")), postgres(), owned(ebla.connect())
    for db in ours, theirs:
        open_shop(db, "mix", 24)

    def compare(template, settings=("",)):
        sql = template.format(s="mix")
        expected = outcome(theirs, sql)
        for setting in settings:
            if setting:
                ours.execute(f"SET {setting} = off")
            assert outcome(ours, sql) == expected, (setting, sql)
            if setting:
                ours.execute(f"RESET {setting}")
        return isinstance(expected, Answer)

    turns, fast = int(os.environ.get("STATEMENTS", size("48", "600"))) // 6, 0
    for turn in range(turns):
        if turn == turns // 2:
            for table in "users", "orders":
                (key,) = ebla.rows(f"SELECT _key FROM mix_{table} ORDER BY id LIMIT 1 OFFSET 9")[0]
                wait(lambda table=table, key=key: ebla.split(f"mix_{table}", key))
        level = rng.choice(["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
        compare(f"BEGIN ISOLATION LEVEL {level}" if turn % 3 else "SELECT 1")
        if all(compare(change(rng)) for _ in range(turn % 4)):
            for sql in (query(rng) for _ in range(6)):
                assert compare(sql, ["", "ebla.fast_path", *["enable_indexscan"] * (turn % 2)]), sql
                fast += outcome(ours, f"EXPLAIN {sql.format(s='mix')}", ordered=True).rows[0] == ["FastPath"]
        compare(rng.choice(["COMMIT", "ROLLBACK"]))
    assert fast > turns * 2
    # After the splits, the rows are in files.
    assert [log for log in Path(ebla.place).glob("tabletserver-*.log") if "a read failed" in log.read_text()] == []


def plan(db, sql):
    return " ".join(line for (line,) in db.execute(f"EXPLAIN {sql}"))


def test_explain_shows_how_a_write_finds_its_rows(ebla):
    db, other = owned(ebla.connect()), owned(ebla.connect())
    open_shop(db, "shown", 120)
    job = "UPDATE shown_orders SET state = 'paid' WHERE id = (SELECT id FROM shown_orders WHERE state = 'new' ORDER BY total LIMIT 1 FOR UPDATE)"
    before = outcome(db, "TABLE shown_orders")
    db.execute("BEGIN")
    wait(lambda: plan(db, job).split()[:3] == ["Update:", "table=shown_orders", "FastPath"])
    wait(lambda: "index=shown_lines_sale" in plan(db, "DELETE FROM shown_lines WHERE sale = 5"))
    assert "FastPath" not in plan(db, "DELETE FROM shown_lines WHERE id < 300")
    other.execute("SELECT FROM shown_orders FOR UPDATE NOWAIT")
    assert outcome(db, "TABLE shown_orders") == before
    assert outcome(db, f"EXPLAIN ANALYZE {job}") == Failure("0A000")


def test_reindex_makes_the_feeds_of_a_table_with_constraints_synchronous(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE grown (id int PRIMARY KEY, n int); INSERT INTO grown VALUES (1, 5), (2, 6), (3, NULL)")
    db.execute("CREATE INDEX grown_n ON grown (n DESC)")
    listed, feeds = "SELECT indexdef FROM pg_indexes WHERE tablename = 'grown'", partial(ebla.ebla, "feed", "list")
    before = outcome(db, listed)
    db.execute("REINDEX TABLE grown")
    assert "grown_n" in [feed["feed"] for feed in feeds()]
    db.execute("ALTER TABLE grown ADD CHECK (n > 0)")
    db.execute("REINDEX TABLE grown")
    assert "grown_n" not in [feed["feed"] for feed in feeds()]
    db.execute("INSERT INTO grown VALUES (4, 6)")
    sql = "SELECT id FROM grown WHERE n = 6 ORDER BY id"
    assert (db.execute(sql).fetchall(), "index=grown_n" in plan(db, sql)) == ([(2,), (4,)], True)
    assert outcome(db, listed) == before


def test_long_rows_and_long_spans_continue_in_calls_of_their_own(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE bulky (id int PRIMARY KEY, kind int CHECK (kind >= 0), body text)")
    db.execute("CREATE INDEX ON bulky (kind)")
    db.execute("INSERT INTO bulky SELECT i, least(i, 7) / 3, repeat('x', i % 2 * 300000) FROM generate_series(1, 6) i")
    db.execute("INSERT INTO bulky SELECT i, 3, 'y' FROM generate_series(10, 1209) i")
    for test, expected in [
        ("id IN (2, 3, 4, 5, 8)", (4, 600_000)),
        ("kind IN (0, 1, 2)", (6, 900_000)),
        ("kind IN (0, 3, 4)", (1_202, 301_200)),
    ]:
        assert db.execute(f"SELECT count(*), sum(length(body)) FROM bulky WHERE {test}").fetchall() == [expected], test


def test_an_index_shares_entries_until_the_last_is_dropped(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE twins (id int PRIMARY KEY, n int CONSTRAINT once UNIQUE)")
    db.execute("INSERT INTO twins SELECT i, -i FROM generate_series(1, 50) i")
    db.execute("CREATE INDEX first ON twins (n); CREATE INDEX second ON twins (n)")
    for used, drop in ("once", "ALTER TABLE twins DROP CONSTRAINT once"), ("first", "DROP INDEX first"), ("second", ""):
        sql = "SELECT id FROM twins WHERE n < -48 ORDER BY n"
        assert f"index={used}" in plan(db, sql)
        assert db.execute(sql).fetchall() == [(50,), (49,)]
        db.execute(drop)
    db.execute("INSERT INTO twins VALUES (51, -50)")
    assert ebla.rows("SELECT id FROM twins WHERE n = -50 ORDER BY id") == [[50], [51]]


def test_only_a_synchronous_index_restricts_a_plain_table(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE plain (id int PRIMARY KEY, n int)")
    db.execute("CREATE INDEX fed ON plain (n)")
    expiring = "INSERT INTO plain (id, n, _expires) VALUES (1, 1, now() + interval '1 hour')"
    db.execute(expiring)
    assert outcome(db, "CREATE INDEX kept ON plain (n, id) WITH (sync)") == Failure("0A000")
    db.execute("DELETE FROM plain")
    db.execute("CREATE INDEX kept ON plain (n, id) WITH (sync)")
    assert isinstance(outcome(db, expiring), Failure)
    assert ebla.ebla("feed", "wait", "kept")["state"] == "live"
    db.execute("DROP INDEX kept")
    db.execute(expiring)


def test_an_index_does_not_serve_a_snapshot_from_before_its_build(ebla):
    old, db = owned(ebla.connect()), owned(ebla.connect())
    db.execute("CREATE TABLE late (id int PRIMARY KEY, n int CHECK (n > 0)); INSERT INTO late VALUES (1, 5), (2, 5)")
    db.execute("CREATE TABLE beside (id int PRIMARY KEY)")
    old.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE beside")
    db.execute("DELETE FROM late WHERE id = 2")
    db.execute("CREATE INDEX ON late (n)")
    assert outcome(old, "SELECT id FROM late WHERE n = 5").rows == [["1"], ["2"]]


def test_an_expression_serves_only_its_own_time_zone(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE zoned (id int PRIMARY KEY CHECK (id > 0), at timestamptz)")
    db.execute("CREATE INDEX days ON zoned ((at::date)); INSERT INTO zoned VALUES (1, '2019-12-31 20:00+00')")
    for zone, day in ("UTC", "2019-12-31"), ("Asia/Tokyo", "2020-01-01"):
        sql = f"SELECT id FROM zoned WHERE at::date = '{day}'"
        db.execute(f"SET TIME ZONE '{zone}'")
        assert (db.execute(sql).fetchall(), "index=days" in plan(db, sql)) == ([(1,)], zone == "UTC")


def test_a_partial_index_serves_the_conditions_that_imply_its_predicate(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE scores (id int PRIMARY KEY, n int CHECK (n > 0))")
    db.execute("CREATE INDEX high ON scores (n) WHERE n > 10")
    for test in "> 10", ">= 11", "= 11", "IN (11, 12)", ">= 10", "= 10", "IN (10, 11)", "< 12":
        is_implied = test in ("> 10", ">= 11", "= 11", "IN (11, 12)")
        assert ("index=high" in plan(db, f"SELECT id FROM scores WHERE n {test}")) == is_implied, test


def test_a_volatile_subquery_runs_for_each_row(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE tokens (id int PRIMARY KEY, kind int, secret uuid UNIQUE)")
    db.execute("INSERT INTO tokens VALUES (1, 1), (2, 1)")
    update = "UPDATE tokens SET secret = (SELECT gen_random_uuid() WHERE kind = 1) WHERE id IN (1, 2)"
    assert [db.execute(update).rowcount for _ in range(2)] == [2, 2]


def test_entries_follow_key_value_writes_and_rewrites(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE kept (id text PRIMARY KEY, n int CHECK (n > 0))")
    db.execute("CREATE INDEX doubled ON kept ((n * 2))")
    ebla.ebla("set", "kept", "a", '{"n": 4}')
    sql = "SELECT id FROM kept WHERE n * 2 = 8"
    for step in (
        "",
        "ALTER TABLE kept ADD extra int DEFAULT 1",
        "REINDEX TABLE kept",
        "ALTER TABLE kept RENAME extra TO x",
    ):
        db.execute(step)
        assert (db.execute(sql).fetchall(), "index=doubled" in plan(db, sql)) == ([("a",)], True), step
    db.execute("TRUNCATE kept")
    assert db.execute(sql).fetchall() == []


@pytest.mark.parametrize(
    ("read", "write", "conflicts"),
    [
        ("email = 'u7'", "UPDATE {s}_users SET rank = 9 WHERE id = 8", False),
        ("email = 'u7'", "UPDATE {s}_users SET rank = 9 WHERE id = 7", True),
        ("email = 'u7'", "UPDATE {s}_users SET email = 'v' WHERE id = 7", True),
        ("email = 'new'", "INSERT INTO {s}_users VALUES (99, 'new')", True),
        ("email = 'new'", "INSERT INTO {s}_users VALUES (99, 'newer')", False),
        ("lower(name) = 'name2'", "UPDATE {s}_users SET name = 'NAME2' WHERE id = 11", True),
        ("lower(name) = 'name2'", "UPDATE {s}_users SET name = 'NAME3' WHERE id = 11", False),
        ("lower(name) = 'name2'", "REINDEX TABLE {s}_users", True),
        ("/* planned */ lower(name) = 'name2'", "UPDATE {s}_users SET rank = 9 WHERE id = 4", True),
        ("/* planned */ lower(name) = 'name2'", "UPDATE {s}_users SET name = 'NAME2' WHERE id = 11", True),
        ("/* planned */ lower(name) = 'name2'", "UPDATE {s}_users SET name = 'NAME3' WHERE id = 11", False),
        ("id > 2 ORDER BY id LIMIT 2", "DELETE FROM {s}_users WHERE id = 4", True),
        ("id > 2 ORDER BY id LIMIT 2", "DELETE FROM {s}_users WHERE id = 6", False),
        ("email > 'u' ORDER BY email DESC LIMIT 2", "INSERT INTO {s}_users VALUES (99, 'u85')", True),
        ("email > 'u' ORDER BY email DESC LIMIT 2", "INSERT INTO {s}_users VALUES (99, 'u55')", False),
    ],
)
def test_a_serializable_read_by_index_conflicts_with_what_it_has_read(ebla, read, write, conflicts, request):
    reader, writer, name = owned(ebla.connect()), owned(ebla.connect()), f"ser{request.node.callspec.indices['read']}"
    open_shop(writer, name, 12)
    if read.startswith("/* planned */"):
        reader.execute("SET ebla.fast_path = off")
    reader.execute(f"SELECT * FROM {name}_users WHERE id = 1")
    reader.execute("BEGIN ISOLATION LEVEL SERIALIZABLE")
    reader.execute(f"SELECT * FROM {name}_users WHERE {read}")
    writer.execute(write.format(s=name))
    reader.execute(f"UPDATE {name}_users SET rank = 0 WHERE id = 1")
    assert (outcome(reader, "COMMIT") == Failure("40001")) == conflicts


def test_a_view_on_the_fast_path_has_its_newest_definition(ebla):
    db, other = owned(ebla.connect()), owned(ebla.connect())
    db.execute("CREATE TABLE seen (id int PRIMARY KEY, n int); INSERT INTO seen VALUES (1, 5), (2, 6)")
    sql = "SELECT n FROM lens WHERE id = %s"
    for factor in 1, 2:
        other.execute(f"CREATE OR REPLACE VIEW lens AS SELECT id, n * {factor} AS n FROM seen")
        assert [db.execute(sql, [1], prepare=True).fetchall() for _ in range(3)] == [[(5 * factor,)]] * 3
        wait(lambda: "FastPath" in plan(db, sql % 1))
    assert isinstance(outcome(db, "UPDATE lens SET n = 0 WHERE id = 1"), Failure)
    other.execute("DROP VIEW lens")
    assert outcome(db, sql % 1) == Failure("42P01")
    other.execute("CREATE TABLE lens (id int PRIMARY KEY, n int); INSERT INTO lens VALUES (1, 7)")
    assert db.execute(sql % 1).fetchall() == [(7,)]


def test_exists_reads_few_children_of_a_large_parent(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE hub (id int PRIMARY KEY); INSERT INTO hub SELECT generate_series(1, 4)")
    db.execute("CREATE TABLE spoke (id int PRIMARY KEY, hub int REFERENCES hub, n int)")
    db.execute("INSERT INTO spoke SELECT i, i % 3 + 1, i FROM generate_series(1, 2400) i")
    for test, ids, most in ("true", [1, 2, 3], 20), ("n > 90", [1, 2, 3], 300):
        sql = f"SELECT id FROM hub WHERE id < 9 AND EXISTS (SELECT FROM spoke WHERE hub = hub.id AND {test}) ORDER BY id"
        assert [id for (id,) in db.execute(sql)] == ids
        wait(partial(few_rows, ebla, sql, most))
    db.execute("CREATE TABLE loose AS SELECT i * 3 AS n FROM generate_series(1, 200) i")
    wait(lambda: "FastPath" in plan(db, "SELECT id FROM spoke WHERE id < 40 AND id IN (SELECT n FROM loose)"))


def test_a_subquery_that_compares_an_outer_column_with_a_constant(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE flags (id int PRIMARY KEY, kind int); INSERT INTO flags VALUES (1, 1), (2, 2)")
    sql = "SELECT (SELECT id FROM flags WHERE id = 2 AND o.kind = 1) FROM flags o WHERE id IN (1, 2) ORDER BY id"
    assert db.execute(sql).fetchall() == [(2,), (None,)]


@pytest.mark.parametrize(
    ("kind", "values"),
    [
        ("float8", "'NaN', '-Infinity', 0, 1.5"),
        ("real", "-2, 0, 1.5, 'Infinity'"),
        ("numeric", "-10, 9.5, 10, 'NaN'"),
        ("interval", "'1 day', '23 hours', '-1 month', '31 days'"),
    ],
)
def test_min_and_max_read_one_entry_of_any_type(ebla, kind, values):
    db, theirs, name = owned(ebla.connect()), postgres(), f"ends_{kind}"
    for side in db, theirs:
        side.execute(f"CREATE TABLE {name} (id serial PRIMARY KEY, v {kind} UNIQUE)")
        side.execute(f"INSERT INTO {name} (v) SELECT unnest(ARRAY[NULL::{kind}, {values}])")
    sql = f"SELECT min(v), max(v) FROM {name}"
    assert outcome(db, sql) == outcome(theirs, sql)
    wait(lambda: plan(db, sql).count("index=") == 2)
