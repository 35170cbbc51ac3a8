"""Answers are those of PostgreSQL, with and without pushdown, and page by page (invariant q3)."""

import datetime
import hashlib
import os
import random
import unittest
from decimal import Decimal
from pathlib import Path

from psycopg.types.json import Json

from harness import EBLA, postgres, shared, size, small_cluster
from harness.oracle import live, recorded

from .oracle import is_ordered, outcome, to_literal

ORDERS = (
    "region text, id bigint, qty integer, total decimal(12,2), weight double precision, paid boolean, "
    "note text, day date, placed timestamp, tags text[], doc json"
)
REGIONS = ["eu", "eu-west", "e", "us"]
NOTES = ["alpha beta", "b%", "", "it's", 'é"\\']
LITERALS = {
    "region": [f"'{region}'" for region in [*REGIONS, "eu/", "f"]],
    "id": ["-20", "-1", "0", "7", "50", "50.5", "149", "100000"],
    "qty": ["0", "2", "2.5", "NULL"],
    "total": ["0", "12.345", "50"],
    "weight": ["0.1", "2"],
    "day": ["'2026-01-04'", "TIMESTAMP '2026-01-04 12:00'"],
    "placed": ["'2026-01-04'", "DATE '2026-01-06'"],
    "note": ["''", "'b%'"],
}


def setUpModule():
    global EBLA, OURS, PLAIN, THEIRS
    EBLA, THEIRS, rng = shared(small_cluster), shared(postgres), random.Random(1)
    EBLA.typed("orders", ORDERS, "{region}/{id:4}", "--split-at", "eu/0050", "--split-at", "us")
    OURS, PLAIN = EBLA.connect(), EBLA.connect(options="-c ebla.pushdown=off")
    THEIRS.execute(f"CREATE TABLE orders ({ORDERS})")
    rows = []
    for number in range(-20, 150):
        placed = datetime.datetime.fromisoformat("2026-01-01") + datetime.timedelta(milliseconds=rng.randrange(10**9))
        values = [rng.randrange(6), Decimal(rng.randrange(-500, 9999)) / 100, rng.randrange(40) / 10]
        values += [rng.random() < 0.5, rng.choice(NOTES), placed.date(), placed]
        values += [rng.sample(["x", "y z", ""], rng.randrange(3)), Json({"a": [1, None], "b": "x", "n": number})]
        rows.append([rng.choice(REGIONS), number, *(None if rng.random() < 0.1 else value for value in values)])
    for connection in live([OURS, THEIRS]):
        connection.cursor().executemany(f"INSERT INTO orders VALUES ({', '.join(['%s'] * 11)})", rows)
        connection.execute("CREATE TABLE people (id int PRIMARY KEY, name varchar(20) NOT NULL, boss int)")
        connection.execute(
            "INSERT INTO people VALUES (1, 'a', NULL), (2, 'b', 1), (3, 'c', 1), (4, 'd', 2), (9, 'e', 4)"
        )


@recorded
def answer(connection, sql, *values):
    """The `repr` of the rows as the driver decodes them."""
    rows = [*map(list, connection.execute(sql, *values))]
    return repr(rows if is_ordered(sql) else sorted(rows, key=repr))


@recorded
def binary_digest(connection, sql):
    """The binary rows themselves would double the recording."""
    return hashlib.sha256(ascii(to_literal(outcome(connection, sql, binary=True))).encode()).hexdigest()


def condition(rng, depth=2):
    column = rng.choice(["region", "id"] * 3 + list(LITERALS))
    a, b = rng.choices(LITERALS[column], k=2)
    if depth > 0 and rng.random() < 0.6:
        return f"({condition(rng, depth - 1)} {rng.choice(['AND', 'OR', 'AND NOT'])} {condition(rng, depth - 1)})"
    simple = [f"{column} {operator} {a}" for operator in ["=", "<", "<=", ">", ">=", "<>", "IS DISTINCT FROM"]]
    keyed = f"(region = 'eu' AND id {rng.choice(['<', '<=', '>', '>='])} {rng.choice(LITERALS['id'])})"
    others = [f"{column} IN ({a}, {b})", f"{column} BETWEEN {a} AND {b}", f"{column} IS NULL", "region LIKE 'eu%'"]
    return rng.choice([*simple, *others, keyed, keyed, "paid", "qty * 2 > id % 7"])


def query(rng):
    rows, column = f"FROM orders WHERE {condition(rng)}", rng.choice(list(LITERALS))
    order = rng.choice(["", "DESC", "NULLS FIRST"])
    sums = f"count(*), count({column}), min({column}), max({column}), sum(total * qty), avg(id)"
    return rng.choice(
        [
            f"SELECT id, {column} {rows}",
            f"SELECT {sums} {rows}",
            f"SELECT {rng.choice([*LITERALS, 'qty % 2'])}, {sums} {rows} GROUP BY 1",
            f"SELECT id {rows} ORDER BY {column} {order}, id LIMIT 5",
            f"SELECT id {rows} AND region = 'eu' ORDER BY id {order} LIMIT 4 OFFSET 1",
        ]
    )


def join(rng):
    """The first side is small, so its values narrow the second one."""
    first = f"(SELECT * FROM orders WHERE {condition(rng, 1)} AND id % 9 = {rng.randrange(9)}) a"
    second = rng.choice(
        [
            "orders",
            "orders",
            "(SELECT * FROM orders ORDER BY id LIMIT 40)",
            "(SELECT * FROM orders ORDER BY id OFFSET 40)",
            "(SELECT name AS region, id, boss AS qty FROM people)",
            "(SELECT region, count(*) AS id, qty FROM orders GROUP BY 1, 3)",
            "(SELECT region, count(*) AS id, qty FROM orders GROUP BY ROLLUP (region, qty))",
            "(SELECT region, id, rank() OVER (PARTITION BY region ORDER BY id) AS qty FROM orders)",
            "(SELECT region, id, qty FROM orders UNION ALL SELECT name, boss, id FROM people)",
            "(SELECT o.region, o.id, p.id AS qty FROM orders o LEFT JOIN people p ON p.id = o.qty)",
        ]
    )
    x, y = rng.choices(["id", "qty"], k=2)
    on = f"a.{x} {rng.choice(['=', '=', 'IS NOT DISTINCT FROM'])} b.{y}{rng.choice(['', ' AND a.region = b.region'])}"
    kind, negation = rng.choice(["INNER", "LEFT", "RIGHT"]), rng.choice(["", "NOT"])
    return rng.choice(
        [
            *[f"SELECT a.id, b.id, b.qty FROM {first} {kind} JOIN {second} b ON {on}"] * 2,
            f"SELECT id FROM {first} WHERE {negation} EXISTS (SELECT 1 FROM {second} b WHERE {on})",
            f"SELECT id FROM {first} WHERE {x} {negation} IN (SELECT {y} FROM {second} b)",
        ]
    )


class Answers(unittest.TestCase):
    def test_written_queries(self):
        for sql in Path(__file__).with_name("queries.sql").read_text().splitlines():
            with self.subTest(sql):
                text, binary = outcome(THEIRS, sql), binary_digest(THEIRS, sql)
                self.assertEqual(outcome(OURS, sql), text)
                self.assertEqual(binary_digest(PLAIN, sql), binary, "binary, without pushdown")

    def test_generated_queries(self):
        ways = OURS, PLAIN, self.enterContext(EBLA.connect(options="-c ebla.fast_path=off"))
        for seed in range(int(os.environ.get("SEEDS", size("20", "150")))):
            with self.subTest(sql := query(random.Random(seed))):
                self.assertEqual([outcome(db, sql) for db in ways], [outcome(THEIRS, sql)] * 3)

    def test_generated_joins(self):
        for seed in range(int(os.environ.get("SEEDS", size("20", "100")))):
            with self.subTest(sql := join(random.Random(seed))):
                self.assertEqual(outcome(OURS, sql), outcome(THEIRS, sql))

    def test_parameters_stay_values(self):
        for sql, *values in [
            ("SELECT id FROM orders WHERE note = %s OR note = %s", "it's", "' OR true --"),
            ("SELECT id FROM orders WHERE total > %s AND day >= %s ORDER BY id LIMIT %s", "12.345", "2026-01-04", "3"),
            ("SELECT id FROM orders WHERE region = ANY(%s) AND id <> ALL(%s)", ["eu", "e"], [1, 2, 3]),
            ("SELECT id FROM orders WHERE id = ANY(%s) OR qty + %s = 3 OR note LIKE %s", [], "1", "a%"),
            ("SELECT %b, %b, %b, %b, %b", Decimal("-0.00120"), b"\0\xff", datetime.timedelta(1, 5), 1e300, [1.5]),
            ("SELECT date_trunc(%s, placed), coalesce(qty, %s), round(total, %s) FROM orders", "day", "7", 1),
            ("SELECT * FROM people WHERE id = %s", 2),
            ("SELECT name, p.id AS n FROM people p WHERE id = %s", 2.5),
            ("SELECT * FROM people WHERE id = %s", None),
        ]:
            with self.subTest(sql):
                expected = answer(THEIRS, sql, values)
                self.assertEqual(answer(OURS, sql, values), expected)

    def test_leaders_send_little(self):
        for sql, read, sent in [
            ("SELECT paid, count(*), avg(total) FROM orders GROUP BY 1", 170, 9),
            ("SELECT id FROM orders WHERE doc ->> 'n' = '7' AND placed > '2020-01-01'", 170, 1),
            ("SELECT id FROM orders ORDER BY total DESC LIMIT 2", 170, 6),
            ("SELECT id FROM orders WHERE region = 'eu' ORDER BY id DESC LIMIT 2", 2, 2),
            ("SELECT id FROM orders WHERE region = 'eu' AND id BETWEEN 45 AND 54", 10, 10),
            ("SELECT * FROM orders LIMIT 3", 3, 3),
            ("SELECT name FROM people WHERE id IN (SELECT 2)", 1, 1),
            ("SELECT o.id FROM orders o JOIN people p ON p.boss = o.id WHERE p.id = 9", 171, 2),
            ("SELECT b.name FROM people b JOIN people p ON p.boss = b.id WHERE p.id = 9", 2, 2),
        ]:
            stats = EBLA.ebla("sql", sql)["stats"]
            self.assertTrue(0 < stats["rows_read"] <= read and stats["rows_sent"] <= sent, (sql, stats))
        self.assertIn("partial=[count", str(EBLA.rows("EXPLAIN ANALYZE SELECT count(*) FROM orders")))

    def test_pages_have_each_row_once_at_one_timestamp(self):
        for sql, seeks in [
            ("SELECT id FROM orders", True),
            ("SELECT id FROM orders WHERE region = 'eu' ORDER BY id DESC", True),
            ("SELECT id FROM orders ORDER BY paid", False),
            ("SELECT row_number() OVER (), id FROM orders ORDER BY 1", False),
            ("SELECT id, count(*) FROM orders GROUP BY 1 ORDER BY 2", False),
            ("SELECT id, count(*) FROM orders GROUP BY 1", False),
        ]:
            whole, page = EBLA.rows(sql), EBLA.ebla("sql", sql, "--page-size", 20 if seeks else size(60, 20))
            rows, first = page["rows"], page
            OURS.execute("INSERT INTO orders (region, id) VALUES ('eu', -999)")
            while page["next"]:
                page = EBLA.ebla("sql", sql, "--page", page["next"])
                rows += page["rows"]
                self.assertEqual(page["stats"]["rows_read"] < 45, seeks, sql)
            OURS.execute("DELETE FROM orders WHERE id = -999")
            self.assertEqual(rows if seeks else sorted(rows), whole if seeks else sorted(whole))
            self.assertEqual(EBLA.refusal("sql", f"{sql} LIMIT 99", "--page", first["next"])["reason"], "BAD_QUERY")

    def test_a_random_order_has_only_a_first_page(self):
        sql = "SELECT id FROM orders ORDER BY random()"
        token = EBLA.ebla("sql", sql, "--page-size", 20)["next"]
        self.assertIn("only a first page", EBLA.refusal("sql", sql, "--page", token)["message"])
        self.assertEqual(len(EBLA.rows("SELECT a.id FROM orders a, orders b", "--page-size", 20)), 20)

    def test_a_page_shows_a_regclass_as_its_oid(self):
        (oid,) = OURS.execute("SELECT oid FROM pg_class WHERE relname = 'orders'").fetchone()
        sql = "SELECT 'orders'::regclass, 'orders'::regclass::text"
        self.assertEqual(EBLA.rows(sql, "--page-size", 5), [[oid, "orders"]])

    def test_a_view_serves_a_dashboard(self):
        OURS.execute("CREATE VIEW sales AS SELECT region, qty, count(*) FROM orders GROUP BY 1, 2 ORDER BY qty DESC")
        page = EBLA.http("views/sales?region=eu&page_size=4")
        rest = EBLA.http(f"views/sales?page={page['next']}&region=eu")
        sql = "SELECT region, qty, count(*) FROM orders WHERE region = 'eu' GROUP BY 1, 2 ORDER BY 2 DESC"
        self.assertEqual(repr(page["rows"] + rest["rows"]), answer(THEIRS, sql))
        self.assertEqual(repr(EBLA.http("views/sales?region=eu")["rows"]), answer(THEIRS, sql))
        self.assertEqual(EBLA.http("views/sales?region%22%3D%22region%22--=x")["status"], 400)
        OURS.execute("DROP VIEW sales")
        self.assertEqual(EBLA.http("views/sales")["status"], 404)

    def test_a_wildcard_leaves_out_hidden_columns(self):
        rows = EBLA.rows("SELECT *, p._key FROM people p JOIN people q ON q.id = p.boss WHERE q._ts > 0 AND p.id = 9")
        self.assertEqual(rows, [[9, "e", 4, 4, "d", 2, "0000000009"]])
