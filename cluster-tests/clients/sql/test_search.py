"""Search, beside SQLite FTS5 and GROUP BY."""

import os
import random
import sqlite3
import subprocess
import unittest
from pathlib import Path

from harness import Client, Dev, before_expiry, master_key, shared, size, small_cluster, wait

COLUMNS = "id text, title text, body text, brand text, tags text[], price bigint"
FIELDS = ["--text", "title^3,body", "--facet", "brand,tags", "--filter", "price"]
WORDS = [a + b for a in ("ka", "kal", "Mo", "ré", "7") for b in ("", "ri", "ben", "tosu", "lomira")]


def products(seed, prefix, count):
    draw = random.Random(seed)

    def text(most):
        return "".join(word + draw.choice([" ", " ", ", ", "-", ".\n"]) for word in draw.choices(WORDS, k=most))

    return {
        f"{prefix}{number:03}": {
            "title": text(2),
            "body": text(draw.randrange(9)),
            "brand": draw.choice(["Acme", "O'Neil", "a/b", None]),
            "tags": draw.sample(["x", "y", "z"], draw.randrange(3)),
            "price": draw.choice([None, *range(-5, 30)]),
        }
        for number in range(count)
    }


def create(ebla, table, rows, *flags):
    ebla.typed(table, COLUMNS, "{id}")
    ebla.load(table, rows)
    ebla.ebla("search", "set", table, *FIELDS, *flags)


def ranking(answer):
    return [(hit["key"], hit["score"]) for hit in answer["hits"]], answer["total"], answer["facets"]


class Search(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.ebla, cls.rows = shared(small_cluster), products(1, "eu/", 200)
        create(cls.ebla, "shop", cls.rows, "--parts", 3, "--copies", 1)
        cls.addClassCleanup(cls.ebla.ebla, "search", "drop", "shop")

    def create(self, table, rows, *flags):
        create(self.ebla, table, rows, *flags)
        self.addCleanup(self.ebla.ebla, "table", "drop", table, "--yes")

    def test_words_phrases_and_prefixes_find_the_keys_of_fts5(self):
        peer, draw = sqlite3.connect(":memory:"), random.Random(2)
        peer.execute("CREATE VIRTUAL TABLE t USING fts5(key UNINDEXED, title, body)")
        peer.executemany("INSERT INTO t VALUES (?, ?, ?)", [(k, r["title"], r["body"]) for k, r in self.rows.items()])
        for form in ["{}", "{} {}", '"{} {}"', "{:.2}*", "{} {:.3}*", "{} OR {}", "{} -{}", "title:{}"] * size(2, 6):
            query = form.format(*draw.choices(WORDS, k=2))
            found = self.ebla.http("tables/shop:search", {"query": query, "typos": "off", "page_size": 1000})
            wanted = [key for (key,) in peer.execute("SELECT key FROM t(?)", [query.replace(" -", " NOT ")])]
            self.assertCountEqual([hit["key"] for hit in found["hits"]], wanted, query)
            self.assertEqual(found["total"], len(wanted))

    def test_facets_and_filters_equal_group_by(self):
        for where in [
            "price < 10",
            "NOT (price >= 2.5 AND brand = 'O''Neil')",
            "brand NOT IN ('Acme') OR price IS NULL",
        ]:
            facets = self.ebla.search("shop", "", "--where", where, "--facet", "brand", "--facet", "tags")["facets"]
            for name, value in ("brand", "brand"), ("tags", "unnest(tags)"):
                values = f"(SELECT {value} AS v FROM shop WHERE {where}) t"
                self.assertCountEqual(
                    [[one["value"], one["count"]] for one in facets[name]["values"]],
                    self.ebla.rows(f"SELECT v, count(*) FROM {values} WHERE v IS NOT NULL GROUP BY 1"),
                )

    def test_pages_continue_each_order(self):
        for order in [], ["--sort", "price:desc"]:
            keys, page = [], []
            while page != ["--page", None]:
                answer = self.ebla.search("shop", "ka*", *order, "--page-size", 37, *page)
                keys, page = keys + [hit["key"] for hit in answer["hits"]], ["--page", answer["next"]]
            self.assertEqual(keys, self.ebla.found("shop", "ka*", *order, "--page-size", 1000))
        sql = "SELECT id FROM search('shop', 'ka*') ORDER BY price DESC NULLS LAST, id"
        self.assertEqual(keys, [key for (key,) in self.ebla.rows(sql)])

    def test_a_prefix_learns_nothing_of_other_keys_or_parts(self):
        self.create("mall", {**self.rows, **products(3, "us/", 150), "us/x": {"title": "kalomyra"}})
        for query in "kari", "kalomyra", '"ka ka" OR mo*':
            flags = [query, "--prefix", "eu/", "--facet", "brand"]
            self.assertEqual(ranking(self.ebla.search("mall", *flags)), ranking(self.ebla.search("shop", *flags)))

    def test_typos_give_the_same_hits_before_and_after_a_trie_is_built(self):
        self.create("typos", self.rows, "--copies", 1)
        queries = [{"query": word, "as_you_type": len(word) > 5} for word in ("kalri", "xoben", "ralomi", "kallomria")]
        rounds = [[ranking(self.ebla.http("tables/typos:search", query)) for query in queries] for _ in range(10)]
        self.assertEqual(rounds[0], rounds[-1])
        self.assertTrue(all(total for _, total, _ in rounds[0]))

    def test_no_text_is_a_syntax_error(self):
        draw = random.Random(4)
        for _ in range(size(30, 100)):
            query = "".join(draw.choices([*"\"-*:()\\' \0東😀", " OR ", "title", "ka"], k=draw.randrange(9)))
            self.assertIn("hits", self.ebla.http("tables/shop:search", {"query": query, "as_you_type": True}), query)
        self.assertIn("brand", str(self.ebla.refusal("search", "query", "shop", "ka", "--facet", "nope")))

    def test_typos_languages_and_highlights(self):
        self.create("notes", {"a": {"title": "😀 <b>Waterproof</b> shoes"}, "b": {"title": "東京都の靴"}})
        self.assertEqual(self.ebla.found("notes", "shoe"), [])
        self.ebla.ebla("search", "set", "notes", *FIELDS, "--language", "english")
        for query, marked, *flags in [
            ("watrproof shoe", ["Waterproof", "shoes"]),
            ("shoes wat", ["Waterproof", "shoes"], "--as-you-type"),
            ("京都", ["京都"]),
        ]:
            (hit,) = self.ebla.search("notes", query, "--highlight", "title", *flags)["hits"]
            title = hit["highlights"]["title"]
            self.assertEqual(title["text"], hit["row"]["title"])
            self.assertEqual([title["text"][start:end] for start, end in title["spans"]], marked)

    def test_stems_accents_escapes_and_rare_words(self):
        titles = {"a": "première fois mangée", "b": "petit mermaid 3.14", "c": "14 et 3", "d": "rangeait"}
        common = {key: {"title": " ".join(f"mer{n}" for n in range(70))} for key in "xy"}
        self.create("french", {key: {"title": title} for key, title in titles.items()} | common, "--language", "french")
        for query, keys in {
            "manger": "a",
            '"premier fois"': "a",
            '"premiere fois mangee"': "a",
            '"petit mer"*': "b",
            "3.14": "b",
            "petit AND 14 OR": "b",
            "😀": "",
        }.items():
            self.assertEqual(self.ebla.found("french", query, "--typos", "off"), [*keys], query)
        self.assertEqual(self.ebla.found("french", "rangea", "--as-you-type")[0], "d")
        self.ebla.ebla("table", "create", "escaped")
        self.ebla.ebla("set", "escaped", "a", r'{"t": "one\ntwo caf\u00e9"}')
        self.ebla.ebla("search", "set", "escaped")
        self.assertEqual(self.ebla.found("escaped", '"two café"'), ["a"])
        self.ebla.ebla("search", "drop", "escaped")

    def test_sql_keeps_the_white_space_of_json(self):
        texts = [' {"a":\n 1} ', '"a b"', "1\t", '["\\"",\n1]', '["\\\\",\n1]', '{"b":1.0,"a":null}']
        with self.ebla.connect() as db:
            db.execute("CREATE TABLE spaced (title text, doc json)")
            self.addCleanup(self.ebla.ebla, "table", "drop", "spaced", "--yes")
            db.cursor().executemany("INSERT INTO spaced VALUES ('red', %s)", zip(texts))
            self.ebla.ebla("search", "set", "spaced", "--text", "title")
            self.assertCountEqual(db.execute("SELECT doc::text FROM search('spaced', 'red')"), zip(texts))

    def test_stale_rows_are_never_shown(self):
        self.create("stale", {key: {"title": "red"} for key in "abc"})

        def index_and_pause(life):
            self.ebla.ebla("feed", "resume", "stale.search")
            self.ebla.ebla("set", "stale", "d", '{"title": "red"}', "--ttl", f"{life}s")
            self.ebla.ebla("feed", "wait", "stale.search")
            self.ebla.ebla("feed", "pause", "stale.search")

        before_expiry(index_and_pause, 3)
        wait(lambda: self.ebla.refusal("get", "stale", "d")["reason"] == "KEY_NOT_FOUND")
        self.assertEqual(self.ebla.search("stale", "red", "--page-size", 1)["total"], 3)
        self.ebla.ebla("delete", "stale", "a")
        self.ebla.load("stale", {"b": {"title": "blue"}})
        self.assertEqual(self.ebla.found("stale", "red", "--page-size", 1), ["c"])
        self.assertEqual(self.ebla.refusal("search", "query", "stale", "blue", "--fresh")["reason"], "FEED_BEHIND")
        self.ebla.ebla("feed", "resume", "stale.search")
        self.assertEqual(self.ebla.found("stale", "blue", "--fresh"), ["b"])

    def test_a_value_that_is_not_utf8_is_found_by_its_other_words(self):
        self.ebla.ebla("table", "create", "latin")
        self.ebla.ebla("set", "latin", "a", os.fsdecode(b"caf\xe9 keyboard"))
        self.ebla.ebla("search", "set", "latin")
        self.assertEqual(self.ebla.found("latin", "keyboard"), ["a"])
        self.assertEqual(self.ebla.rows("SELECT key FROM search('latin', 'keyboard')"), [["a"]])
        self.assertEqual(self.ebla.refusal("sql", "SELECT * FROM search('latin', 'keyboard')")["sqlstate"], "22021")

    def test_the_end_of_a_long_text_is_found(self):
        self.ebla.typed("books", "id text, body text", "{id}")
        body = "red " + "x" * (1 << 20) + " green red sea"
        self.ebla.load("books", {"a": {"body": body}})
        self.ebla.ebla("search", "set", "books", "--text", "body")
        [hit] = self.ebla.search("books", '"red sea"', "--highlight", "body")["hits"]
        self.assertEqual(hit["highlights"]["body"]["spans"], [[len(body) - 7, len(body)]])
        self.assertEqual(self.ebla.found("books", "red -green"), [])

    def test_tables_in_memory_and_always_writable_ones(self):
        for table, flag in ("memory", "--kind"), ("crdt", "--shape"):
            self.ebla.ebla("table", "create", table, flag, table)
            self.assertEqual(self.ebla.refusal("search", "query", table, "red")["exit"], 3)
            self.ebla.ebla("set", table, "a", "red")
            self.ebla.ebla("search", "set", table)
            self.assertEqual(self.ebla.found(table, "red"), ["a"])
            self.ebla.ebla("set", table, "b", "red")
            self.ebla.ebla("delete", table, "a")
            wait(lambda table=table: self.ebla.found(table, "red", "--fresh") == ["b"])
            self.assertEqual(self.ebla.ebla("feed", "verify", f"{table}.search")["differences"], 0)
            self.ebla.ebla("table", "drop", table, "--yes")


class Secrets(unittest.TestCase):
    def test_an_encrypted_index_serves_a_prefix_token_and_dies_with_its_key(self):
        admin = Dev("--secure", *master_key())
        place = admin.place
        admin.typed("t", COLUMNS, "{id}", "--encrypt")
        # The fast path would read a shorter range without the index.
        admin.load("t", {f"{r}/{n}": {"title": "xyzzy", "brand": f"xyzzy{n}"} for r in ("eu", "us") for n in range(250)})
        admin.ebla("search", "set", "t", *FIELDS)
        self.assertIn("reveal_equal", str(admin.refusal("sql", "CREATE INDEX i ON t (brand)")))
        admin.ebla("sql", "CREATE INDEX i ON t (brand) WITH (reveal_equal)")
        admin.ebla("sql", "CREATE MATERIALIZED VIEW v WITH (reveal_equal) AS SELECT title, count(*) FROM t GROUP BY 1")
        self.assertEqual(admin.rows("SELECT * FROM v"), [["xyzzy", 500]])

        Path(place, "eu").write_text(admin.ebla("token", "create", "eu", "--allow", "read t/eu/")["secret"])
        reader = Client(admin.master, "--tls-ca", admin.ca, "--token-file", f"{place}/eu")
        self.assertEqual(reader.search("t", "xyzzy", "--prefix", "eu/")["total"], 250)
        result = reader.ebla("sql", "SELECT id FROM t WHERE id LIKE 'eu/%' AND brand = 'xyzzy7'")
        self.assertEqual((result["rows"], result["stats"]["rows_read"]), ([["eu/7"]], 1))
        self.assertEqual(reader.ebla("feed", "list"), [])
        for command in [
            ("search", "query", "t", "nothing"),
            ("sql", "SELECT count(*) FROM search('t', 'xyzzy')"),
            ("sql", "SELECT id FROM t WHERE brand = 'nothing'"),
            ("sql", "SELECT * FROM v"),
            ("feed", "verify", "i"),
            ("feed", "pause", "i"),
            ("get", "ebla.feeds", "0"),
        ]:
            self.assertEqual(reader.refusal(*command)["reason"], "PERMISSION_DENIED", command)

        clear = subprocess.run(["grep", "-rlE", "xyzzy|segment_id", place], check=False, capture_output=True).stdout
        self.assertEqual(clear, b"")
        index = Path(place, "data/worker/search")
        self.assertTrue(any(index.iterdir()))
        admin.ebla("table", "destroy-key", "t", "--yes")
        wait(lambda: not any(index.iterdir()))
        for command in ("search", "query", "t", "xyzzy"), ("sql", "SELECT * FROM v"):
            self.assertEqual(admin.refusal(*command)["reason"], "KEY_DESTROYED")
