"""psql, cancellation, limits, and access with TLS and tokens."""

import os
import select
import socket
import subprocess
import threading
import unittest
import uuid

import psycopg
from psycopg import errors

from harness import (
    EBLA,
    TIMEOUT_S,
    Dev,
    directory,
    free_addresses,
    master_key,
    shared,
    small_cluster,
    spawn,
    wait,
)

ENDLESS = "SELECT max(n % 7) FROM generate_series(1, 1000000000000) n"


class Port(unittest.TestCase):
    def setUp(self):
        self.ebla = shared(small_cluster)

    def psql(self, command):
        done = subprocess.run(
            ["psql", "-XA", f"postgresql://ebla@{self.ebla.postgres}", "-c", command],
            check=False,
            capture_output=True,
            text=True,
        )
        return done.stdout + done.stderr

    def test_psql_describes_tables_and_views(self):
        self.psql(
            "CREATE TABLE books (id bigint PRIMARY KEY, price numeric(6,2), tags text[]); CREATE VIEW ids AS SELECT id FROM books"
        )
        for command, expected in [
            (r"\d", "public|books|table|ebla"),
            (r"\dt+ books", "public|books|table|ebla|permanent"),
            (r"\d books", "id|bigint||not null|\nprice|numeric(6,2)|||\ntags|text[]|||"),
            (r"\d+ books", '"books_pkey" PRIMARY KEY, btree (id)'),
            (r"\d+ ids", "SELECT id FROM books"),
            (r"\l", "ebla|ebla|UTF8"),
            (r"\dn", "public|ebla"),
            (r"\di", "books_pkey|index"),
            (r"\df", "(0 rows)"),
            (r"\df lpad", "pg_catalog|lpad|text|text, integer, text|func"),
            (r"\do #>>", "pg_catalog|#>>|jsonb|text[]|text"),
            (r"\d books_pkey", "id|bigint|yes|id"),
            *[(command, "(0 rows)") for command in [r"\dd", r"\dO", r"\dT", r"\dX"]],
            (r"\dx", "plpgsql|1.0|pg_catalog|PL/pgSQL procedural language"),
            ("SELECT 1,\n  nope FROM books", "LINE 2:   nope FROM books\n          ^"),
        ]:
            with self.subTest(command):
                self.assertIn(expected, self.psql(command))

    def test_the_shell_keeps_lines_that_are_typed_ahead(self):
        keyboard, terminal = os.openpty()
        home = directory()
        streams = dict.fromkeys(["stdin", "stdout", "stderr"], terminal)
        command = [EBLA, "--endpoints", self.ebla.master, "sql"]
        spawn(command, f"{home}/log", env={"HOME": home, "TERM": "xterm"}, **streams)
        shown = b""
        for expected, typed in [(b"ebla> ", b"SELECT 7000\r+ 42\r;\r"), (b"7042", b"\\q\r")]:
            while expected not in shown:
                self.assertTrue(select.select([keyboard], [], [], 60)[0], shown)
                shown += os.read(keyboard, 4096)
            os.write(keyboard, typed)

    def test_a_changed_setting_is_reported(self):
        with shared(small_cluster).connect(application_name="first") as connection:
            self.assertEqual(connection.info.parameter_status("application_name"), "first")
            connection.execute("SET application_name = 'second'")
            self.assertEqual(connection.info.parameter_status("application_name"), "second")

    def test_a_uuid_is_found_in_each_format(self):
        one = uuid.UUID(int=0xABC)
        with shared(small_cluster).connect() as connection:
            connection.execute("CREATE TABLE uuids (id uuid PRIMARY KEY)")
            connection.execute("INSERT INTO uuids VALUES (%b)", [one])
            for cursor in connection.cursor(), psycopg.ClientCursor(connection):
                for condition, value in ("%t", one), ("ANY(%t)", [one]):
                    found = cursor.execute(f"SELECT id FROM uuids WHERE id = {condition}", [value]).fetchall()
                    self.assertEqual(found, [(one,)])

    def test_bad_statements_are_refused(self):
        doubling = "".join(f", t{n + 1} AS (SELECT a.x FROM t{n} a, t{n} b)" for n in range(40))
        wide = "(SELECT n, repeat('x', 1000) || n AS pad FROM generate_series(1, 1000000) n)"
        for reason, statements in {
            "BAD_QUERY": ["SELEC 1", "SELECT 'a", "SELECT $1", "SELECT * FROM 'x.csv'", "SELECT nope(1)"],
            "BAD_REQUEST": [f"SELECT {'(' * 60}1{')' * 60}", f"WITH t0 AS (SELECT 1 x){doubling} SELECT * FROM t40"],
            "SQL_UNSUPPORTED": [
                "COPY (SELECT 1) TO 'x'",
                "BEGIN",
                "SET datafusion.x = 1",
                "CREATE TABLE u (a money)",
            ],
            "LIMIT_REACHED": [
                "SELECT repeat('x', 2000000000)",
                f"SELECT count(*) FROM {wide} a JOIN {wide} b USING (pad)",
            ],
        }.items():
            for sql in statements:
                with self.subTest(sql[:60]):
                    self.assertEqual(self.ebla.refusal("sql", sql)["reason"], reason)
        refusal = self.ebla.refusal("sql", "SELECT 1;\nSELECT *\n  FROM nowhere")
        self.assertEqual((refusal["exit"], refusal["line"], refusal["column"]), (2, 3, 8))
        # The parser gives this place only in its message.
        refusal = self.ebla.refusal("sql", "SELECT 1,\n  2 AS n ' at Line: 7, Column: 7' FROM t")
        self.assertEqual((refusal["line"], refusal["column"]), (2, 10))

    def second_port(self, *flags):
        """Restarts the second worker with a Postgres port, until the test ends. Returns its URL."""
        self.ebla.kill(self.ebla.workers[1])
        [address] = free_addresses(1)
        self.ebla.start("worker", self.ebla.workers[1], "--masters", self.ebla.master, "--postgres", address, *flags)
        self.addCleanup(self.ebla.start_worker, self.ebla.workers[1])
        self.addCleanup(self.ebla.kill, self.ebla.workers[1])
        wait(lambda: psycopg.connect(f"postgresql://{address}/ebla")).close()
        return f"postgresql://{address}/ebla"

    def test_sessions_start_with_the_defaults_of_their_port(self):
        defaults = ["ebla.fresh=on", "lock_timeout=9s", "lock-timeout=1s", "timezone=Asia/Tokyo", "app.x=a=b, c"]
        defaults.append("default_transaction_read_only=on")
        url = self.second_port(*(f"--postgres-setting={setting}" for setting in defaults))
        sql = "SELECT current_setting('lock_timeout'), current_setting('app.x'), current_setting('ebla.fresh')"
        for options, initial in ("", "1s"), ("-c lock_timeout=0", "0"):
            with psycopg.connect(url, autocommit=True, options=options, prepare_threshold=None) as db:
                self.assertEqual(db.info.parameter_status("TimeZone"), "Asia/Tokyo")
                self.assertEqual(db.execute(sql).fetchone(), (initial, "a=b, c", "on"))
                for reset in "RESET lock_timeout", "SET lock_timeout TO DEFAULT", "RESET ALL", "DISCARD ALL":
                    for step in "SET lock_timeout = '3s'", "BEGIN", "RESET ALL", "ROLLBACK":
                        db.execute(step)
                    self.assertEqual(db.execute("SHOW lock_timeout").fetchone(), ("3s",))
                    db.execute(reset)
                    self.assertEqual(db.execute(sql).fetchone(), (initial, "a=b, c", "on"), reset)
                    self.assertEqual(db.execute("SHOW transaction_read_only").fetchone(), ("on",))
                db.execute("BEGIN READ WRITE; RESET ALL")
                self.assertEqual(db.execute("SHOW transaction_read_only").fetchone(), ("off",))
        with self.ebla.connect() as db:
            self.assertEqual(db.execute("SHOW ebla.fresh").fetchone(), ("off",))

    def test_a_port_with_an_invalid_default_does_not_start(self):
        worker = ["worker", "--masters", self.ebla.master]
        port = ["--postgres", "127.0.0.1:0"]
        for role, setting, message in [
            (worker, "ebla.fresh=on", "add --postgres"),
            (worker + port, "ebla.fresh", "write NAME=VALUE"),
            (worker + port, "ebla.lenient=on", "remove it"),
            (worker + port, "fresh=on", 'no setting "fresh"'),
            (worker + port, "transaction_read_only=on", "set default_transaction_read_only"),
            (worker + port, "session_authorization=ebla", "the login decides"),
            (["dev", *port], "ebla.fresh=maybe", "give on or off"),
        ]:
            flags = ["--listen", "127.0.0.1:0", "--data-dir", directory(), "--postgres-setting", setting]
            done = self.ebla.execute([EBLA, *role, *flags], timeout=TIMEOUT_S)
            self.assertEqual(done.returncode, 2, done.stderr)
            self.assertIn(message, done.stderr)

    def test_a_sort_of_narrow_rows_spills(self):
        with psycopg.connect(self.second_port("--query-memory", "4MiB")) as db:
            sql = "SELECT n FROM generate_series(1, 300000) n ORDER BY n % 1000, n OFFSET 299999"
            self.assertEqual(db.execute(sql).fetchall(), [(299999,)])

    def test_a_statement_ends_by_timeout_cancellation_or_a_caller_who_leaves(self):
        def running(count):
            wait(lambda: sum(worker["queries"] for worker in self.ebla.ebla("worker", "list")) == count)

        self.assertEqual(self.ebla.refusal("sql", ENDLESS, "--timeout", "2s")["reason"], "TIMED_OUT")
        running(0)
        with self.ebla.connect(options="-c statement_timeout=0") as db:
            threading.Thread(target=lambda: (running(1), db.cancel())).start()
            self.assertRaises(errors.QueryCanceled, db.execute, ENDLESS)
            self.assertEqual(db.execute("SELECT 1").fetchone(), (1,))
        commands = [
            ["psql", f"postgresql://{self.ebla.postgres}/ebla", "-c", f"SET statement_timeout = 0; {ENDLESS}"],
            [EBLA, "--endpoints", self.ebla.master, "sql", "--timeout", "1h", ENDLESS],
        ]
        callers = [spawn(command, f"{self.ebla.place}/callers.log") for command in commands]
        running(2)
        for caller in callers:
            caller.kill()
        running(0)

    def test_truncated_messages_get_errors(self):
        host, port = self.ebla.postgres.split(":")
        bodies = {b"P": b"\0SELECT $1\0\0\1\0\0\0\x17", b"B": b"\0\0\0\1\0\1\0\1\0\0\0\4abcd\0\0", b"E": b"\0\0\0\0\0"}
        with socket.create_connection((host, int(port))) as wire:
            wire.sendall(b"\0\0\0\x09\0\3\0\0\0")
            for tag, body in bodies.items():
                for length in range(len(body) + 1):
                    wire.sendall(tag + (length + 4).to_bytes(4, "big") + body[:length] + b"S\0\0\0\4")
            wire.sendall(b"Q\xff\xff\xff\xff")
            answers = wire.makefile("rb").read()
        self.assertEqual(answers.count(b"SERROR"), sum(map(len, bodies.values())) + 1)
        self.assertIn(b"SFATAL", answers)

    def test_a_dead_worker_is_passed_over(self):
        self.ebla.kill(self.ebla.workers[1])
        self.assertEqual([self.ebla.rows("SELECT 1") for _ in range(6)], [[[1]]] * 6)
        self.ebla.start_worker(self.ebla.workers[1])


class Access(unittest.TestCase):
    def test_rights_hold_in_queries_plans_and_catalogs(self):
        admin = Dev("--secure", *master_key())
        tls = {"sslmode": "verify-full", "sslrootcert": admin.ca}
        admin.typed("orders", "region text, id bigint, n int", "{region}/{id:2}", "--encrypt")
        for sql in [
            "INSERT INTO orders VALUES ('eu', 1, 5), ('us', 2, 7)",
            "CREATE VIEW everything AS SELECT * FROM orders",
            "CREATE TABLE secrets (hidden_name text)",
            "CREATE VIEW told AS SELECT * FROM secrets",
        ]:
            admin.ebla("sql", sql)
        for shape in "log", "series", "wide":
            admin.ebla("table", "create", shape, "--shape", shape, "--encrypt")
        admin.ebla("family", "create", "wide", "f")
        for name in "eu", "us":
            admin.ebla("log", "append", "log", "--topic", name, "secret")
            admin.ebla("series", "write", "series", name, 1)
            admin.ebla("set", "wide", name, "secret", "--column", "f:q")
        rights = ["--allow=read log/eu", "--allow=read wide/eu", "--allow=write series"]
        with admin.connect(password=admin.ebla("token", "create", "shapes", *rights)["secret"], **tls) as db:
            for sql in "SELECT max(value) FROM log WHERE topic", "SELECT max(f['q']) FROM wide WHERE key":
                self.assertEqual(db.execute(f"{sql} LIKE 'eu%'").fetchone(), ("secret",))
                self.assertRaises(errors.InsufficientPrivilege, db.execute, f"{sql} <> 'eu'")
            self.assertRaises(errors.InsufficientPrivilege, db.execute, "SELECT count(*) FROM series")
        admin.ebla("sql", "INSERT INTO secrets SELECT repeat('x', 10000) FROM generate_series(1, 300)")
        slow = admin.ebla("token", "create", "slow", "--allow", "read", "--bytes-per-second", "64KiB")["secret"]
        with admin.connect(password=slow, **tls) as db:
            self.assertEqual(db.execute("SELECT count(*) FROM orders").fetchone(), (2,))
            db.execute("SET statement_timeout = '3s'")
            self.assertRaises(psycopg.OperationalError, db.execute, "SELECT count(*) FROM secrets")
        token = admin.ebla("token", "create", "eu", "--allow", "read orders/eu/")["secret"]
        self.assertRaises(psycopg.OperationalError, admin.connect, password="wrong", **tls)
        with admin.connect(password=token, **tls) as db:
            self.assertEqual(db.execute("SELECT sum(n) FROM everything WHERE region = %s", ["eu"]).fetchone(), (5,))
            self.assertEqual(
                {*db.execute("SELECT table_name FROM information_schema.columns WHERE table_schema = 'public'")}, {("orders",), ("everything",)}
            )
            for sql, *values in [
                ["SELECT count(*) FROM everything"],
                ["SELECT n FROM orders WHERE region = 'eu' OR n = 7"],
                ["SELECT n FROM orders WHERE region = %s AND id = %s", "us", 2],
                ["EXPLAIN SELECT nope FROM secrets"],
                ["SELECT * FROM told"],
                ["DELETE FROM orders WHERE region = 'eu'"],
                ["DROP VIEW everything"],
            ]:
                with self.subTest(sql):
                    self.assertRaises(errors.InsufficientPrivilege, db.execute, sql, values)
        admin.flags = admin.flags[:2]
        self.assertEqual(admin.refusal("sql", "SELECT 1")["reason"], "UNAUTHENTICATED")
