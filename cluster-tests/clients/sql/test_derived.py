"""Indexes, materialized views and migrations, while their tables change."""

import itertools
import json
import random
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from psycopg import errors

from harness import directory, meanwhile, shared, size, small_cluster, wait

VALUES = {
    "n": [str(n) for n in range(-40, 40)],
    "t": [f"'{a}{b}'" for a in ("", "a", "ab", "é", "x" * 1100) for b in ["", *"abcdefgh"]],
    "d": [f"{n / 4}" for n in range(-30, 30)],
    "day": [f"date '{year}-01-{day:02}'" for year in (1969, 2026) for day in range(1, 29)],
}
TOTALS = "SELECT n % 3 AS g, count(*), count(t) AS ts, sum(d), avg(n), min(t), max(day) FROM {} WHERE d <> 1 GROUP BY 1"


class Derived(unittest.TestCase):
    def create(self, table):
        self.ebla, self.draw = shared(small_cluster), random.Random(table)
        self.db, self.writer = self.enterContext(self.ebla.connect()), self.enterContext(self.ebla.connect())
        self.db.execute(f"CREATE TABLE {table} (id int PRIMARY KEY, n int, t text, d decimal(6,2), day date)")
        self.addCleanup(self.ebla.ebla, "table", "drop", table, "--force", "--yes")
        self.db.execute(f"INSERT INTO {table} VALUES " + ", ".join(map(self.row, range(500))))

    def row(self, number):
        return f"({number}, {', '.join(self.draw.choice([*values, 'NULL']) for values in VALUES.values())})"

    def change(self, table):
        self.writer.execute(f"DELETE FROM {table} WHERE id = {self.draw.randrange(500)}")
        others = ", ".join(f"{name} = excluded.{name}" for name in VALUES)
        row = self.row(self.draw.randrange(500))
        self.writer.execute(f"INSERT INTO {table} VALUES {row} ON CONFLICT (id) DO UPDATE SET {others}")

    def test_generated_conditions_give_the_same_rows_with_indexes(self):
        self.create("indexed")
        for columns in "n, t", "t", "d DESC", "day, n":
            self.db.execute(f"CREATE INDEX ON indexed ({columns})")
        draw, used = self.draw, 0
        forms = ["= {}", "= {}", "< {}", ">= {}", "IN ({}, {})", "BETWEEN {} AND {}", "IS NULL", "<> {}"]
        for _ in range(rounds := size(16, 60)):
            picked = {name: draw.choices(VALUES[name], k=2) for name in draw.sample([*VALUES], draw.choice([1, 1, 2]))}
            where = " AND ".join(f"{name} {draw.choice(forms).format(*values)}" for name, values in picked.items())
            changes = ", ".join(f"{name} = {values[0]}" for name, values in picked.items())
            self.db.execute(f"UPDATE indexed SET {changes} WHERE id = {draw.randrange(500)}")
            sql = f"SELECT id FROM indexed WHERE {where} ORDER BY id {draw.choice(['', 'DESC'])}"
            result = self.ebla.http("sql", {"sql": sql})
            used += result["stats"]["rows_read"] < 250
            self.writer.execute("SET enable_indexscan = off")
            self.assertEqual(result["rows"], [[*row] for row in self.writer.execute(sql)], sql)
        self.assertGreater(used, rounds // 3)
        self.assertIn("index=indexed_t_idx", str(self.ebla.rows("EXPLAIN SELECT * FROM indexed WHERE t = 'a'")))

    def test_an_index_serves_queries_of_the_past_and_a_paused_one_is_passed_over(self):
        self.create("past")
        self.db.execute("CREATE INDEX past_n ON past (n)")
        sql = "SELECT id FROM past WHERE n = 7 ORDER BY 1"
        before = self.ebla.ebla("sql", sql)
        self.db.execute("UPDATE past SET n = 8 WHERE n = 7")
        self.ebla.ebla("feed", "wait", "past_n")
        time.sleep(1)
        self.assertEqual(self.ebla.rows(sql, "--at", before["ts"]), before["rows"])
        self.ebla.ebla("feed", "pause", "past_n")
        self.db.execute("UPDATE past SET n = 7 WHERE id = 1")
        results = []

        def notes():
            results.append(self.ebla.ebla("sql", sql))
            return results[-1]["notes"]

        # A worker uses the index, with the changes since its checkpoint, until it hears of the pause.
        self.assertIn("paused", wait(notes)[0])
        self.assertEqual([result["rows"] for result in results], [[[1]]] * len(results))
        self.assertEqual(self.ebla.refusal("schema", "drop", "past", "--yes")["reason"], "SCHEMA_CONFLICT")

    def test_a_view_is_exact_at_its_timestamp(self):
        self.create("summed")
        query = TOTALS.format("summed")
        with meanwhile(lambda: self.change("summed"), pause_s=size(0.05, 0)):
            self.db.execute(f"CREATE MATERIALIZED VIEW sums AS {query}")
            for turn in range(size(4, 12)):
                self.ebla.ebla("set", "summed", f"{1000 + turn:010}", '{"n": 1, "d": 5}', "--ttl", "500ms")
                if turn == 2:
                    wait(lambda: self.ebla.refusal("get", "summed", f"{1001:010}")["reason"] == "KEY_NOT_FOUND")
                view = self.ebla.http("views/sums" + "?fresh=true" * (turn % 2))
                self.assertCountEqual(view["rows"], self.ebla.rows(query, "--at", view["stats"]["view_ts"]))
        first = self.ebla.http("views/sums?page_size=4")
        rest = self.ebla.http(f"views/sums?page={first['next']}")
        self.assertEqual([row[0] for row in first["rows"] + rest["rows"]], [-2, -1, 0, 1, 2, None])
        self.ebla.ebla("delete-range", "summed", "0", "9", "--yes")
        self.assertEqual(self.ebla.rows("SELECT * FROM sums", "--fresh"), [])
        with self.assertRaises(errors.FeatureNotSupported):
            self.db.execute("CREATE MATERIALIZED VIEW drifts AS SELECT sum(d::float) FROM summed")


def message(fields):
    file, head = Path(directory(), "user.proto"), 'syntax = "proto3"; import "google/protobuf/timestamp.proto";'
    file.write_text(f"{head} message User {{ {fields} }}")
    return "--proto", file, "--message", "User"


class Definitions(unittest.TestCase):
    def setUp(self):
        self.ebla = shared(small_cluster)
        self.db = self.enterContext(self.ebla.connect())

    def create(self, table, columns):
        self.db.execute(f"CREATE TABLE {table} ({columns})")
        self.addCleanup(self.ebla.run, "table", "drop", table, "--force", "--yes")

    def test_later_columns_do_not_change_a_view(self):
        self.create("grown", "a int, b int")
        self.db.execute("CREATE MATERIALIZED VIEW by_alias AS SELECT a % 2 AS odd, count(*) FROM grown GROUP BY odd")
        self.db.execute("CREATE MATERIALIZED VIEW by_star AS SELECT *, count(*) FROM grown GROUP BY 1, 2")
        self.db.execute("INSERT INTO grown VALUES (1, 2)")
        self.ebla.ebla("schema", "set", "grown", "--columns", "odd text, b int, a int")
        self.db.execute("INSERT INTO grown (a, b, odd) VALUES (1, 2, 'x')")
        self.assertEqual(self.ebla.rows("SELECT * FROM by_alias", "--fresh"), [[1, 2]])
        self.assertEqual(self.ebla.rows("SELECT * FROM by_star", "--fresh"), [[1, 2, 2]])
        for source in "search('grown', 'x')", "grown WHERE odd = current_setting('application_name')":
            with self.assertRaises(errors.FeatureNotSupported):
                self.db.execute(f"CREATE MATERIALIZED VIEW refused AS SELECT count(*) FROM {source}")

    def test_a_view_of_numerics_floats_and_intervals_equals_its_query(self):
        self.create("mixed", "id int PRIMARY KEY, g numeric, f float8, d decimal(38,2), span interval")
        query = """SELECT g, sign(f) AS s, sum(d) AS wide, sum(d / 3) AS thirds, avg(f::numeric) AS mean,
            max(d / 7) AS top, min(f) AS low, sum(span) AS spans, max(span) AS longest FROM mixed GROUP BY 1, 2"""
        self.db.execute(f"CREATE MATERIALIZED VIEW mixes AS {query}")
        for change in (
            "INSERT INTO mixed VALUES (1, 1.50, 1e300, 9e35, '1 mon'), (2, 1.50, 1e-300, 9e35, '31 days')",
            "INSERT INTO mixed VALUES (3, 1.50, 0.5, -0.01, '-1 hour'), (4, NULL, 'NaN', NULL, NULL)",
            "UPDATE mixed SET f = 'Infinity' WHERE id = 1",
            "DELETE FROM mixed WHERE id < 3",
        ):
            self.db.execute(change)
            self.assertCountEqual(self.ebla.rows("SELECT * FROM mixes", "--fresh"), self.ebla.rows(query))
        self.ebla.ebla("feed", "verify", "mixes")

    def test_a_view_keeps_the_settings_of_its_creation(self):
        self.create("zoned", "at timestamptz")
        self.db.execute("INSERT INTO zoned VALUES ('2020-01-01 23:00Z')")
        query = "SELECT at::date::text, count(*) FROM zoned WHERE at < '2020-01-02' GROUP BY 1 HAVING max(at) < now()"
        self.db.execute(f"CREATE MATERIALIZED VIEW days AS {query}")
        self.db.execute("SET TIME ZONE 'Asia/Tokyo'")
        self.assertEqual(self.db.execute("SELECT * FROM days").fetchall(), [("2020-01-01", 1)])
        self.db.execute(f"CREATE MATERIALIZED VIEW tokyo AS {query.replace('at <', 'at >')}")
        self.ebla.ebla("sql", "INSERT INTO zoned VALUES ('2020-01-01 16:00Z')")
        self.assertEqual(self.ebla.rows("SELECT * FROM tokyo", "--fresh"), [["2020-01-02", 2]])
        for clause, error in (
            ("GROUP BY current_setting('timezone')", errors.FeatureNotSupported),
            ("WHERE at < 'today'::text::date", errors.FeatureNotSupported),
            ("WHERE at < now()", errors.InvalidObjectDefinition),
        ):
            with self.assertRaises(error):
                self.db.execute(f"CREATE MATERIALIZED VIEW refused AS SELECT count(*) FROM zoned {clause}")

    def test_a_change_of_the_plans_of_views_raises_their_revision(self):
        """If the hash changes, raise REVISION in layers/sql/src/catalog/derived. Views of 0.3.0 have no hash to compare."""
        self.create("stamped", "n int, t text, d decimal(6,2), day date, at timestamp")
        query = TOTALS.format("stamped").replace("WHERE", "WHERE at IN ('2026-01-01 12:00+02') AND t LIKE 'a%' AND")
        self.db.execute(f"CREATE MATERIALIZED VIEW stamps AS {query} HAVING sum(n + 1) / 4 > avg(d / 3)")
        stamp = self.ebla.ebla("feed", "describe", "stamps")["settings"]["stamp"]
        self.assertEqual(stamp, {"revision": 2, "plan": "4e9c7bbf8d6e8a88"})

    def test_views_have_the_stamps_of_the_previous_release(self):
        self.create("shared", "n int, d decimal(6,2)")
        for name, total, revision in ("plain", "avg(d)", 1), ("thirds", "sum(d / 3)", 2):
            self.db.execute(f"CREATE MATERIALIZED VIEW {name} AS SELECT n, {total} FROM shared WHERE n > 0 GROUP BY n")
            settings = self.ebla.ebla("feed", "describe", name)["settings"]
            self.assertEqual((settings["stamp"]["revision"], "columns" in settings), (revision, True))

    def test_a_used_field_keeps_its_presence_and_its_oneof(self):
        fields = "int64 a = 1; optional int64 b = 2; oneof o { int64 c = 3; int64 d = 4; } int64 e = 5;"
        self.ebla.ebla("table", "create", "present")
        self.addCleanup(self.ebla.run, "table", "drop", "present", "--force", "--yes")
        self.ebla.ebla("schema", "set", "present", *message(fields))
        self.db.execute("CREATE INDEX ON present (a, b, c)")
        for change in ("int64 a", "optional int64 a"), ("optional", ""), ("int64 d = 4;", ""):
            refusal = self.ebla.refusal("schema", "set", "present", *message(fields.replace(*change)))
            self.assertEqual(refusal["reason"], "SCHEMA_CONFLICT")
        self.ebla.ebla("schema", "set", "present", *message(fields.replace("int64 e", "optional int64 e")))

    def test_no_row_stops_a_view(self):
        self.create("mails", "id text PRIMARY KEY, body text, n decimal(38,0)")
        self.db.execute("CREATE MATERIALIZED VIEW ends AS SELECT n, min(body), max(body) FROM mails GROUP BY 1")
        # The key of its group would end as reserved keys do.
        reserved = str(int.from_bytes(b"\xffebla.large\xff", "big"))
        self.ebla.load("mails", {"a": {"body": "x" * 4_500_000}, "b": {"body": "y", "n": reserved}})
        self.ebla.ebla("feed", "wait", "ends")
        self.assertEqual([row["key"] for row in self.ebla.ebla("feed", "describe", "ends")["skipped_rows"]], ["a"])
        for sql in "SELECT count(*) FROM ends", "REFRESH MATERIALIZED VIEW ends":
            self.assertIn("ebla feed describe ends", self.ebla.refusal("sql", sql)["message"])
        self.assertIn("errors", self.ebla.http("graphql", {"query": "{ endsCollection { totalCount } }"}))
        self.ebla.ebla("delete", "mails", "a")
        self.assertEqual(self.ebla.rows("SELECT * FROM ends", "--fresh"), [[reserved, "y", "y"]])
        feed = self.ebla.ebla("feed", "describe", "ends")
        self.assertEqual((feed["generation"], feed["skipped"]), (1, 0))

    def test_a_name_means_one_thing(self):
        ebla, target = self.ebla, f"file://{directory()}"
        for table in "north", "south":
            self.create(table, "n int")
        self.db.execute("CREATE VIEW one_view AS SELECT n FROM north")
        self.db.execute("CREATE INDEX one_index ON north (n)")
        ebla.ebla("backup", "create", "--to", target, "--table", "north", "--wait")
        restore = "backup", "restore", "--from", target, "--table", "north"
        for name in "one_view", "one_index":
            migrate = "schema", "migrate", "south", name, "--columns", "n bigint"
            for command in ("table", "create", name), (*restore, "--as", name), migrate:
                self.assertEqual(ebla.refusal(*command)["reason"], "TABLE_EXISTS")
        self.db.execute("CREATE OR REPLACE VIEW one_view AS SELECT n FROM south")
        self.db.execute("DROP TABLE north")
        self.assertIn("one_view", ebla.refusal(*restore)["message"])
        ebla.ebla(*restore, "--as", "east")
        self.addCleanup(ebla.run, "table", "drop", "east", "--force", "--yes")
        self.assertEqual(ebla.refusal("table", "create", "east.one_index")["reason"], "TABLE_EXISTS")
        self.db.execute("BEGIN; CREATE VIEW late AS SELECT n FROM south")
        ebla.rows("CREATE INDEX late ON south (n)")
        self.assertRaises(errors.DuplicateTable, self.db.execute, "COMMIT")
        forms = "CREATE VIEW raced AS SELECT n FROM {}", "CREATE INDEX raced ON {} (n)"
        racers = [form.format(table) for form in forms for table in ("south", "east")]
        with ThreadPoolExecutor() as pool:
            self.assertEqual(sum(pool.map(lambda sql: "reason" not in ebla.http("sql", {"sql": sql}), racers)), 1)


class Migrations(unittest.TestCase):
    def setUp(self):
        self.ebla = shared(small_cluster)

    def start(self, table, rows):
        self.ebla.ebla("table", "create", table)
        self.ebla.ebla("schema", "set", table, *message("string name = 1; string age = 2;"))
        for key, row in rows.items():
            self.ebla.ebla("set", table, key, row, "--json", "--ttl", "1h")
        new, select = message("int32 age = 1; string first = 2;"), "split_part(name, ' ', 1) AS first, age::int AS age"
        self.ebla.ebla("schema", "migrate", table, f"{table}2", *new, "--select", select)

    def test_no_acknowledged_write_is_lost(self):
        self.start("folk", {"a": '{"name": "Ada L", "age": "36"}', "bad": '{"age": "old"}'})
        self.assertEqual(self.ebla.refusal("delete", "folk2", "a")["reason"], "READ_ONLY")
        self.assertEqual(self.ebla.refusal("schema", "migrate", "folk", "--finish")["reason"], "SCHEMA_MISMATCH")
        self.assertEqual(self.ebla.ebla("feed", "describe", "folk.migration")["skipped_rows"][0]["key"], "bad")
        self.ebla.ebla("delete", "folk", "bad")
        numbers, taken = itertools.count(), ["a"]

        def write():
            key = f"k{next(numbers)}"
            answer = self.ebla.http(f"tables/folk/rows/{key}", {"age": "1"}, "PUT")
            self.assertIn(answer.get("reason"), [None, "READ_ONLY"])
            taken.extend([key] * ("ts" in answer))

        with meanwhile(write), meanwhile(write):
            self.ebla.ebla("schema", "migrate", "folk", "--finish")
        self.assertCountEqual([key for (key,) in self.ebla.rows("SELECT _key FROM folk2")], taken)
        self.assertEqual(self.ebla.rows("SELECT first, age FROM folk2 WHERE _expires > now()"), [["Ada", 36]])
        self.assertEqual(self.ebla.refusal("delete", "folk", "a")["reason"], "READ_ONLY")
        self.assertEqual(self.ebla.refusal("schema", "migrate", "folk", "folk2", "--cancel")["exit"], 3)
        self.ebla.ebla("schema", "migrate", "folk", "--cancel")
        for table in "folk", "folk2":
            self.ebla.ebla("delete", table, "a")

    def test_a_cancellation_drops_only_the_target(self):
        self.start("kept", {})
        for table in "kept", "kept2":
            self.assertEqual(self.ebla.refusal("schema", "drop", table, "--yes")["reason"], "SCHEMA_CONFLICT")
        self.ebla.ebla("schema", "migrate", "kept", "--cancel")
        self.assertEqual(self.ebla.refusal("get", "kept2", "a")["reason"], "TABLE_NOT_FOUND")

        self.ebla.ebla("schema", "migrate", "kept", "kept2", "--columns", "name text")
        self.ebla.ebla("table", "drop", "kept2", "--yes")
        self.ebla.ebla("table", "create", "kept2")
        self.assertIn("--cancel", str(self.ebla.refusal("schema", "migrate", "kept", "--finish")))
        self.ebla.ebla("schema", "migrate", "kept", "--cancel")
        self.ebla.ebla("set", "kept2", "a", "b")

    def test_values_arrive_whole_or_are_skipped(self):
        ebla, time = self.ebla, "google.protobuf.Timestamp at"
        ebla.ebla("table", "create", "v1")
        ebla.ebla("set", "v1", "a", '{"at": "1970-01-01T00:00:00.000000001Z", "s": {"a": "x", "b": "y"}, "d": 2}')
        ebla.ebla("set", "v1", "b", '{"d": 1.7}')
        old = message(f"{time} = 1; S s = 2; double d = 3; message S {{ string a = 1; string b = 2; }}")
        new = message(f"{time} = 5; S s = 6; int32 d = 7; message S {{ string b = 1; string c = 2; }}")
        ebla.ebla("schema", "migrate", "v1", "v2", *old)
        ebla.ebla("schema", "migrate", "v1", "--finish")
        ebla.ebla("schema", "migrate", "v2", "v3", *new)
        self.assertIn("round it", ebla.refusal("schema", "migrate", "v2", "--finish")["message"])
        self.assertEqual(ebla.rows("SELECT encode(_value, 'hex') FROM v3"), [["2a021001" + "32030a0179" + "3802"]])
        ebla.ebla("schema", "migrate", "v2", "--cancel")

    def migrate(self, table, old, new, rows):
        """Gives the fields that are left out, the keys of skipped rows, and the new rows."""
        ebla = self.ebla
        ebla.ebla("table", "create", table)
        if old:
            ebla.ebla("schema", "set", table, *old)
        for key, row in rows.items():
            ebla.ebla("set", table, key, json.dumps(row), *["--json"] * ("--proto" in old))
        left_out = ebla.ebla("schema", "migrate", table, f"{table}2", *new)["dropped_columns"]
        self.addCleanup(ebla.run, "schema", "migrate", table, "--cancel")
        self.assertEqual(ebla.ebla("feed", "verify", f"{table}.migration")["differences"], 0)
        skipped = {row["key"] for row in ebla.ebla("feed", "describe", f"{table}.migration")["skipped_rows"]}
        return left_out, skipped, {key: ebla.http(f"tables/{table}2/rows/{key}") for key in rows.keys() - skipped}

    def test_plain_json_is_converted_as_a_direct_write(self):
        new = message("string key = 1; string value = 2; int32 counter = 3; string home_town = 4;")
        row = {"key": "theme", "value": "dark", "counter": 7}
        found = self.migrate("flags", (), new, {"a": {**row, "homeTown": "Graz", "early": 1}})
        self.assertEqual(found, (["early"], set(), {"a": {**row, "home_town": "Graz"}}))
        self.ebla.ebla("set", "flags", "b", '{"late": 1}')
        self.assertEqual(self.ebla.ebla("schema", "migrate", "flags", "--finish")["dropped_columns"], ["early", "late"])
        found = self.migrate("scalars", (), ("--columns", "key text"), {"a": 5, "b": {}})
        self.assertEqual(found, ([], {"a"}, {"b": {}}))

    def test_a_new_type_cuts_nothing(self):
        old = "at text, day timestamp, price text, n bigint, j json, _ts int, s struct(a int, b int)[]"
        new = "at timestamp, day date, price decimal(4,1), n double, j text, _ts int, s struct(a text, c int)[]"
        good = {"at": "2026-01-01T12:00:00.000000001+02:00", "day": "2026-01-01T00:00:00Z", "j": "x", "_ts": 1}
        bad = {"day": "2026-01-01T12:00:00Z", "price": "1.25", "n": 2**53 + 1}
        rows = {"a": {**good, "s": [{"a": 1, "b": 2, "c": 3, "d": 4}]}} | {name: {name: bad[name]} for name in bad}
        found = self.migrate("retyped", ("--columns", old, "--open"), ("--columns", new), rows)
        self.assertEqual(found[:2], (["s.b", "s.d"], {*bad}))
        stored = json.loads(self.ebla.ebla("get", "retyped2", "a")["value"])
        self.assertEqual(stored, {**good, "day": "2026-01-01", "s": [{"a": "1", "c": 3}]})

        old = message("google.protobuf.Timestamp at = 1; double d = 2; string b = 3;")
        rows = {"a": {"d": 0.1, "b": "hi"}, "at": {"at": good["at"]}, "d": {"d": 0.123456789012}}
        found = self.migrate("floats", old, message("optional string at = 1; float d = 2; bytes b = 3;"), rows)
        self.assertEqual(found, ([], {"at", "d"}, {"a": {"d": 0.1, "b": "aGk="}}))

    def test_text_is_read_as_an_insert_reads_it(self):
        kinds = {"d": "date", "t": "time", "at": "timestamp", "b": "boolean", "ns": "decimal(2,1)[]"}
        good = {"d": "Jan 8, 1999", "t": "1:30 PM", "at": "Jan 8 1999 04:05 PST", "b": "tru", "ns": "{1, 2.5}"}
        bad = {"d": "Jan 8 1999 04:05", "t": "1:30 PM PST", "at": "1999.1.8 4:5:6.0000001", "ns": "{1.25}"}
        old, new = ", ".join(f"{name} text" for name in kinds), ", ".join(map(" ".join, kinds.items()))
        rows = {"a": good} | {name: {name: bad[name]} for name in bad}
        self.assertEqual(self.migrate("spelled", ("--columns", old), ("--columns", new), rows)[1], {*bad})
        stored = json.loads(self.ebla.ebla("get", "spelled2", "a")["value"])
        read = {"d": "1999-01-08", "t": "13:30:00", "at": "1999-01-08T12:05:00Z", "b": True, "ns": ["1.0", "2.5"]}
        self.assertEqual(stored, read)

    def test_a_primary_key_is_widened_and_extended(self):
        ebla, columns = self.ebla, ("--columns", "id bigint, zone text")
        ebla.ebla("sql", "CREATE TABLE narrow (id int PRIMARY KEY, zone text)")
        ebla.ebla("sql", "INSERT INTO narrow VALUES (-1, 'eu'), (2, 'eu')")
        ebla.ebla("schema", "migrate", "narrow", "widened", *columns)
        ebla.ebla("schema", "migrate", "narrow", "--finish")
        ebla.ebla("sql", f"INSERT INTO widened VALUES ({2**40}, 'us')")
        ebla.ebla("schema", "migrate", "widened", "zoned", *columns, "--key", "{zone}/{id}")
        ebla.ebla("feed", "wait", "widened.migration")
        ebla.ebla("sql", "UPDATE widened SET zone = 'us' WHERE id = 2")
        self.assertEqual(ebla.ebla("feed", "verify", "widened.migration")["differences"], 0)
        ebla.ebla("schema", "migrate", "widened", "--finish")
        self.assertEqual(ebla.rows("SELECT _key FROM zoned"), [["eu/-1"], [f"us/{2**40}"], ["us/2"]])
