"""Schemas through commands and HTTP, invariant q1 (a valid table has no misfit), and SQL on the other shapes."""

import itertools
import json
import os
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg

from harness import directory, shared, small_cluster

PROTO = """syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto";
message User { int64 id = 1; string first_name = 2; Address home = 3; google.protobuf.Timestamp seen = 4; %s }
message Address { string city = 1; }"""


class Tables(unittest.TestCase):
    def setUp(self):
        self.cluster = shared(small_cluster)
        self.ebla, self.refusal, self.rows = self.cluster.ebla, self.cluster.refusal, self.cluster.rows

    def test_text_that_is_not_utf8_is_an_error_that_names_its_row(self):
        self.ebla("table", "create", "blobs")
        for key, value in (b"a", b"text"), (b"b", b"\xff"), (b"c\xff", b"text"):
            self.ebla("set", "blobs", os.fsdecode(key), os.fsdecode(value))
        self.ebla("sql", "CREATE INDEX ON blobs (value)")
        for sql, row in [
            ("SELECT value FROM blobs WHERE key = 'b'", '"b"'),
            ("SELECT count(value) FROM blobs", '"b"'),
            ("SELECT key FROM blobs ORDER BY key", r'"c\xff"'),
            ("DELETE FROM blobs WHERE value IS NULL", '"b"'),
            ("UPDATE blobs SET value = value || 'x' WHERE key = 'b'", '"b"'),
        ]:
            error = self.refusal("sql", sql)
            self.assertEqual((error["sqlstate"], row in error["message"]), ("22021", True), (sql, error))
        self.assertEqual(self.rows("SELECT value FROM blobs WHERE key = 'a'"), [["text"]])
        self.assertEqual(self.rows("SELECT count(_value), count(_key_bytes) FROM blobs"), [[3, 3]])
        self.ebla("sql", "CREATE MATERIALIZED VIEW blob_count AS SELECT count(value) FROM blobs")
        self.assertEqual(self.refusal("sql", "SELECT * FROM blob_count")["sqlstate"], "55000")
        self.ebla("sql", "UPDATE blobs SET value = 'text' WHERE key = 'b'")
        self.assertEqual(self.rows("--fresh", "SELECT * FROM blob_count"), [[3]])

    def test_a_request_with_an_id_runs_at_most_once(self):
        insert = {"sql": "INSERT INTO clicks VALUES (1)", "request_id": "first"}
        self.ebla("sql", "CREATE TABLE clicks (n int CONSTRAINT closed CHECK (n < 0))")
        self.assertEqual(self.cluster.http("sql", insert)["sqlstate"], "23514")
        self.ebla("sql", "ALTER TABLE clicks DROP CONSTRAINT closed")
        self.assertEqual(self.cluster.http("sql", insert)["changed"], 1)
        repeat = self.cluster.http("sql", insert)
        self.assertEqual((repeat["sqlstate"], repeat["definite"]), ("40003", False))
        self.assertEqual(self.cluster.http("sql", {**insert, "request_id": "second"})["changed"], 1)
        self.assertEqual(self.rows("SELECT count(*) FROM clicks"), [[2]])

    def test_existing_rows_are_checked_and_misfits_read_as_null(self):
        self.ebla("table", "create", "old")
        self.ebla("set", "old", "a", '{"n": 1, "on": "2026-01-02"}')
        columns = ["schema", "set", "old", "--columns", self.ebla("schema", "infer", "old")["columns"]]
        self.assertEqual(columns[-1], "n bigint, on date")
        self.ebla("set", "old", "b", '{"n": "x"}')
        self.assertIn('b: field "n"', self.refusal(*columns)["message"])
        self.assertEqual(self.refusal("schema", "show", "old")["exit"], 3)
        self.assertEqual(self.ebla(*columns, "--allow-misfits")["state"], "misfits")
        result = self.ebla("sql", "SELECT n FROM old")
        self.assertEqual((result["rows"], result["stats"]["misfits"]), ([[1], [None]], 1))
        for write in ["set", "old", "c", '{"m": 1}'], ["set", "old", "c", "text"], ["add", "old", "c", 1]:
            self.assertEqual(self.refusal(*write)["reason"], "SCHEMA_MISMATCH")
        self.assertEqual(self.refusal(*columns[:-1], "n text")["reason"], "SCHEMA_CONFLICT")
        self.ebla("delete", "old", "b")
        self.assertEqual(
            self.ebla(*columns), {"table": "old", "version": 1, "state": "valid", "checked": 1, "misfits": 0}
        )
        self.ebla("schema", "drop", "old", "--yes")
        self.ebla("add", "old", "c", 5)
        self.assertEqual(self.rows("SELECT key, value ->> 'n', counter FROM old"), [["a", "1", None], ["c", None, 5]])

    def test_only_new_names_are_truncated(self):
        old, new = "o" * 70, "n" * 63
        self.cluster.typed(old, f"{old}a int, {old}b int", f"{{{old}a:2}}")
        with self.cluster.connect() as db:
            db.execute(f"INSERT INTO {old} VALUES (1, 2); CREATE TABLE {new}a ({new}b int PRIMARY KEY)")
            db.execute(f"INSERT INTO {new}c ({new}d) SELECT {old}b FROM {old}")
            self.assertEqual(db.execute(f"SELECT to_json(t) FROM {new} t").fetchall(), [({new: 2},)])
            db.execute(f"SELECT '{new[:58]}_pkey'::regclass")
        self.assertEqual(self.ebla("sql", f"SELECT {old}b, {new}e FROM {old}, {new}f")["rows"], [[2, 2]])

    def test_lists_of_lists_are_json_and_multidimensional_arrays_are_not(self):
        self.cluster.typed("ragged", "id int, lists int[][]", "{id:2}")
        with self.cluster.connect() as db:
            db.execute("INSERT INTO ragged VALUES (1, %s)", ["[[1],[2,3]]"])
            found = db.execute("SELECT a, a[2] FROM (SELECT lists[1:] FROM ragged) t (a)").fetchall()
            self.assertEqual(found, [([[1], [2, 3]], [2, 3])])
            self.assertRaises(psycopg.NotSupportedError, db.execute, "SELECT (ARRAY[[id]])[1] FROM ragged")
            db.execute("CREATE TABLE grids (cells int[][])")
            self.ebla("sql", "INSERT INTO grids VALUES ($1)", "--param", "[[1],[null]]")
            cells = [[1], [None]]
            db.execute("INSERT INTO grids VALUES (%t), (%b)", [cells, cells])
            found = db.execute("SELECT cells, cells[1], ROW(cells) FROM grids", binary=True).fetchall()
            self.assertEqual(found, [(cells, None, (cells,))] * 3)

    def test_every_misfit_that_races_with_a_new_schema_is_counted_or_refused(self):
        self.ebla("table", "create", "race", "--split-at", "2")
        has_begun = threading.Event()

        def write(caller):
            for count in itertools.count():
                answer = self.cluster.http(f"tables/race/rows/{caller}-{count}", "misfit", "PUT")
                has_begun.set()
                if "reason" in answer:
                    return count

        with ThreadPoolExecutor(4) as pool:
            written = pool.map(write, range(4))
            has_begun.wait()
            report = self.ebla("schema", "set", "race", "--columns", "n bigint", "--allow-misfits")
        self.assertEqual(report["misfits"], sum(written))

    def test_protobuf_values_are_shown_and_taken_as_json(self):
        proto = Path(self.cluster.place, "user.proto")
        self.ebla("table", "create", "users")
        for version, more in enumerate(["", "repeated string tags = 5;"], 1):
            proto.write_text(PROTO % more)
            changed = self.ebla(
                "schema", "set", "users", "--proto", proto, "--message", "shop.User", "--key", "u{id:2}"
            )
            self.assertEqual(changed["version"], version)
        ada = {"id": 1, "first_name": "Ada", "home": {"city": "Uruk"}, "seen": "2026-01-02T03:04:05Z", "tags": ["x"]}
        self.assertEqual(self.cluster.http("tables/users/rows/u01", ada, "PUT")["outcome"], "committed")
        self.assertEqual(
            [self.cluster.http("tables/users/rows/u01"), self.ebla("get", "users", "u01")["row"]], [ada] * 2
        )
        self.ebla("set", "users", "u02", "--json", '{"firstName": "Bo"}', "--ttl", "1h")
        self.assertEqual(self.ebla("get", "users", "u02")["value"], "\x12\x02Bo")
        self.ebla("load", "users", "-", "--format", "jsonl", input='{"id": "3"}')
        self.ebla("sql", "UPDATE users SET first_name = upper(first_name)")
        self.assertEqual(
            self.ebla("load", "users", "-", "--format", "jsonl", input=self.cluster.run("export", "users").stdout)[
                "loaded"
            ],
            3,
        )
        rows = self.rows("SELECT id, first_name, home.city, _expires > now() FROM users")
        self.assertEqual(rows, [[1, "ADA", "Uruk", None], [2, "BO", None, True], [3, "", None, None]])

    def test_a_csv_file_is_converted_or_its_line_and_column_are_named(self):
        self.cluster.typed("sheet", "id bigint, total decimal(8,2), day date, note text", "{id:3}")
        text = "\ufeffSales\r\n\r\nID;total;day;note\r\n1;1.234,50;31.12.2026;007\r\n2;;;\r\n3;1;01/02/2026;\r\n"
        loaded = self.cluster.run("load", "sheet", "-", "--format", "csv", input=text)
        self.assertRegex(loaded.stderr, 'line 6.*column "day" could have the day or the month first')
        self.assertEqual(self.rows("SELECT * FROM sheet"), [[1, "1234.50", "2026-12-31", "007"], [2, None, None, None]])

    def test_leaders_check_exact_types_also_after_a_restore(self):
        self.ebla("sql", "CREATE TABLE exact (id varchar(2) PRIMARY KEY, s smallint, r real, n numeric, c char(2))")
        self.ebla("load", "exact", "-", "--format", "csv", input='id,s,r,n,c\na,7,8.2,"1,234.50",x\n')
        target = f"file://{directory()}"
        self.ebla("backup", "create", "--to", target, "--table", "exact", "--wait")
        self.ebla("backup", "restore", "--from", target, "--table", "exact", "--as", "exact2")
        types = [column["type"] for column in self.ebla("schema", "show", "exact2")["columns"]]
        self.assertEqual(types, ["varchar(2)", "smallint", "real", "numeric", "char(2)"])
        self.assertEqual(self.rows("SELECT * FROM exact2"), [["a", 7, 8.2, "1234.50", "x "]])
        for key, value in ("abc", {}), ("b", {"s": 40000}), ("b", {"r": 1e40}), ("b", {"n": "x"}), ("b", {"c": "xyz"}):
            self.assertEqual(self.refusal("set", "exact2", key, json.dumps(value))["reason"], "SCHEMA_MISMATCH")

    def test_only_a_migration_gives_a_column_its_exact_type(self):
        self.ebla("sql", "CREATE TABLE basic (id int PRIMARY KEY, u text, d float8, t timestamp, j json)")
        self.ebla("sql", "INSERT INTO basic VALUES (1, repeat('A', 32), 0.30000000000000004, '2026-01-02 0:0:0.6', 'null')")
        columns = "id smallint, u uuid, d %s, t timestamp(0), j json"
        unchanged = self.ebla("schema", "set", "basic", "--columns", columns % "real")
        self.assertEqual((unchanged["version"], len(unchanged["notes"])), (1, 4))
        self.ebla("schema", "migrate", "basic", "refined", "--columns", columns % "numeric", "--select", "t AS t")
        self.ebla("schema", "migrate", "basic", "--finish")
        row = ["aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa", "0.30000000000000004", "2026-01-02T00:00:01Z", "null"]
        self.assertEqual(self.rows("SELECT u, d, t, j::text FROM refined WHERE id = 1"), [row])

    def test_search_reads_exact_types(self):
        self.ebla("sql", "CREATE TABLE wares (id smallint PRIMARY KEY, title varchar(20), price numeric)")
        self.addCleanup(self.ebla, "table", "drop", "wares", "--yes")
        self.ebla("sql", "INSERT INTO wares VALUES (1, 'red lamp', 9.50), (2, 'blue lamp', 10)")
        self.ebla("search", "set", "wares")
        found = self.ebla("search", "query", "wares", "lamp", "--where", "price > 9.5 AND id < 2.5")
        self.assertEqual([hit["row"]["id"] for hit in found["hits"]], [2])

    def test_a_prepared_statement_notices_a_new_schema(self):
        with self.cluster.connect() as db:
            db.execute("CREATE TABLE grows (id int PRIMARY KEY); INSERT INTO grows VALUES (1)")
            read = ["SELECT * FROM grows WHERE id = %s", [1]]
            self.assertEqual(db.execute(*read, prepare=True).fetchall(), [(1,)])
            self.cluster.http("sql", {"sql": "ALTER TABLE grows ADD n int"})
            self.assertEqual(db.execute(*read, prepare=False).fetchall(), [(1, None)])
            self.assertRaises(psycopg.NotSupportedError, db.execute, *read, prepare=True)

    def test_every_column_of_a_primary_key_takes_any_text(self):
        self.ebla("sql", "CREATE TABLE visits (url text, n int, PRIMARY KEY (url, n))")
        self.ebla("sql", "INSERT INTO visits VALUES ('a/b', 1), ('a%2Fb', 2), ('a', 3), ('a/c', 4)")
        for condition, found in ("= 'a/b'", [1]), ("= 'a%2Fb'", [2]), ("= 'a'", [3]), ("LIKE 'a/%'", [1, 4]):
            result = self.ebla("sql", f"SELECT n FROM visits WHERE url {condition} ORDER BY url")
            self.assertEqual((result["rows"], result["stats"]["rows_read"]), ([[n] for n in found], len(found)))

    def test_bytes_of_a_result_are_a_valid_parameter(self):
        for given in "/wA=", "\\xff00":
            self.assertEqual(self.rows("SELECT $1::bytea", "--param", given), [["/wA="]])
        self.assertIn("base64", self.refusal("sql", "SELECT $1::bytea", "--param", "a b")["message"])

    def test_an_error_names_the_line_of_its_script(self):
        self.assertIn("line 4, column 1", self.cluster.run("sql", "SELECT\n1;\nSELECT\nnothing").stderr)

    def test_logs(self):
        self.ebla("table", "create", "events", "--shape", "log")
        for topic, value in ("a", '{"n": 1}'), ("b", '{"n": 2}'):
            self.ebla("log", "append", "events", "--topic", topic, value)
        [[value, time]] = self.rows("SELECT value, time FROM events WHERE topic = 'b'")
        self.assertEqual(self.rows("SELECT value FROM events WHERE time = $1", "--param", time), [[value]])
        self.assertEqual(self.ebla("schema", "set", "events", "--columns", "n int")["checked"], 2)
        self.assertEqual(self.refusal("log", "append", "events", "x")["reason"], "SCHEMA_MISMATCH")
        self.assertEqual(self.ebla("log", "read", "events", "--topic", "a")[0]["row"], {"n": 1})
        self.assertEqual(self.rows('SELECT topic, n FROM events ORDER BY "offset" DESC'), [["b", 2], ["a", 1]])

    def test_series_and_wide_rows(self):
        self.ebla("table", "create", "load", "--shape", "series")
        self.ebla("table", "create", "hosts", "--shape", "wide")
        self.ebla("family", "create", "hosts", "info")
        for host, value in ("a", 1), ("a", 2), ("b", 5):
            self.ebla("series", "write", "load", host, value)
            self.ebla("set", "hosts", host, f"rack {value}", "--column", "info:place")
        sql = "SELECT info['place'], avg(value) FROM load JOIN hosts ON key = series WHERE time > '2020-01-01' GROUP BY 1 ORDER BY 1"
        self.assertEqual(self.rows(sql), [["rack 2", 1.5], ["rack 5", 5]])
        self.assertEqual(self.rows("SELECT * FROM hosts WHERE key > 'a'"), [["b", {"place": "rack 5"}]])
        self.assertEqual(self.rows("SELECT count(*) FROM load WHERE series = 'a'"), [[2]])
