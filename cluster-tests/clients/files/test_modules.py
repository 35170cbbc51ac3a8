"""`ebla module load`."""

import json
import shutil
import subprocess
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import (
    EBLA,
    ROOT,
    Dev,
    directory,
    shared,
    wait,
)

SHOP = ROOT / "examples/shop"


class Modules(unittest.TestCase):
    def setUp(self):
        """Copies the example, with table names of its own."""
        self.db, self.dir, self.id = shared(Dev), Path(directory()) / "shop", f"m{uuid.uuid4().hex}"
        self.media, self.products = f"{self.id}media", f"{self.id}products"
        shutil.copytree(SHOP, self.dir)
        for field in ["name", "logo", "manuals"]:
            self.edit("module.json", f'"{field}": "', f'"{field}": "{self.id}')

    def tearDown(self):
        for table in self.tables():
            self.db.ebla("table", "drop", table, "--yes")

    def tables(self):
        return [table["name"] for table in self.db.ebla("table", "list") if table["name"].startswith(self.id)]

    def edit(self, file, old, new):
        text = (self.dir / file).read_text()
        self.assertIn(old, text)
        (self.dir / file).write_text(text.replace(old, new))
        return text

    def declare(self, rows, **fields):
        (self.dir / "rows.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
        table = {"name": self.products, "rows": "rows.jsonl", **fields}
        (self.dir / "module.json").write_text(json.dumps({"tables": [table]}))

    def load(self, *flags):
        """The counts above zero, which a dry run must predict."""
        planned = self.db.ebla("bootstrap", self.dir, "--dry-run", *flags)
        self.assertEqual(self.db.ebla("module", "load", self.dir, *flags), planned)
        sums = {name: sum(table[name] for table in planned) for name in planned[0] if name != "table"}
        return {name: count for name, count in sums.items() if count}

    def assert_refused(self, file, old, new, line, hint):
        text = self.edit(file, old, new)
        error = self.db.refusal("module", "load", self.dir)
        self.assertRegex(error["message"], f"{file}: line {line}: .*{hint}")
        self.assertEqual(error["exit"], 2)
        (self.dir / file).write_text(text)

    def contents(self):
        return self.db.ebla("file", "list", self.media), self.db.ebla("range", self.products)

    def test_a_second_run_writes_nothing_in_any_encoding(self):
        self.assertEqual(self.load(), {"created": 4, "added": 8})
        files, rows = self.contents()
        self.assertLess(max(int(file["ts"]) for file in files), min(int(row["ts"]) for row in rows))
        texts = {path: path.read_text() for path in self.dir.glob("*.*")}
        for encoding in ["utf-8-sig", "utf-16"]:
            for path, text in texts.items():
                path.write_text(text, encoding, newline="\r\n")
            self.assertEqual(self.load("--overwrite"), {"unchanged": 8})
        self.assertEqual(self.contents(), (files, rows))

    def test_changes_stay_unless_they_are_overwritten(self):
        self.load()
        self.db.ebla("file", "put", self.media, "logos/tablet.svg", "-", input="mine")
        self.db.ebla("set", self.products, "000002", '{"name":"mine"}')
        self.db.ebla("delete", self.products, "000003")
        # The bucket still has the file that a row points at.
        (self.dir / "media/logos/stylus.svg").unlink()
        self.assertEqual(self.load(), {"added": 1, "unchanged": 4, "differs": 2})
        self.assertEqual(self.load("--overwrite"), {"unchanged": 5, "replaced": 2})
        self.assertEqual(self.load(), {"unchanged": 7})

    def test_a_problem_names_its_line_and_nothing_is_written(self):
        (self.dir / "link.json").symlink_to(SHOP / "products.json")
        for case in [
            ('"rows": "p', '"row": "p', 8, "unknown field"),
            ('"products.json"', '"../shop/products.json"', 8, "inside"),
            ('"products.json"', f'"{SHOP}/products.json"', 8, "inside"),
            ('"products.json"', '"link.json"', 8, "symbolic link"),
            ('"key":', '"replicas": 9, "key":', 7, "1 to 7"),
            ('"key":', '"key": "", "key":', 7, "twice"),
            ("bigint", "huge", 6, "huge"),
            ('"logo":', '"lgo":', 9, "no row has"),
            ('"logo": "', '"logo": "no', 9, "no bucket"),
            ('"keep": "90d"', '"replicas": 7', 12, "servers"),
            ('"90d"', '"90d",', 12, "trailing comma"),
            ("orders", "media", 12, "twice"),
        ]:
            self.assert_refused("module.json", *case)
        for case in [
            ("stylus.svg", "none.svg", 3, "logos/none.svg"),
            ("tablet.txt", "none.txt", 2, "manuals/none.txt"),
            ('"id": 3', '"id": 1', 4, "same key"),
            ("39.00", '"much"', 4, "price"),
        ]:
            self.assert_refused("products.json", *case)
        self.assertEqual(self.tables(), [])

    def test_existing_tables_must_match(self):
        self.db.ebla("table", "create", self.products)
        self.assertEqual(self.load(), {"created": 3, "added": 8})
        self.assert_refused("module.json", "90d", "30d", 12, 'another "keep"')
        self.assert_refused("module.json", '"log"', '"series"', 12, 'another "shape"')
        self.assert_refused("module.json", "logo text", "logo text, more text", 6, "another schema")

    def test_concurrent_loads_write_everything_once(self):
        with ThreadPoolExecutor() as pool:
            tables = [table for run in pool.map(self.db.ebla, ["bootstrap"] * 4, [self.dir] * 4) for table in run]
        self.assertEqual([sum(table[name] for table in tables) for name in ["created", "added"]], [4, 8])

    def test_only_the_content_of_json_counts(self):
        self.declare([{"key": 1, "a": [1, "b"]}, {"key": 2, "a": 10**30}])
        self.load()
        self.declare([{"a": [1, "b"], "key": 1}, {"key": 2, "a": 10**30 + 1}])
        self.edit("rows.jsonl", " ", "")
        self.assertEqual(self.load(), {"unchanged": 1, "differs": 1})

    def test_protobuf_rows_with_maps_stay_unchanged(self):
        (self.dir / "p.proto").write_text('syntax = "proto3"; message P { int64 id = 1; map<string, int32> m = 2; }')
        self.declare([{"id": 1, "m": dict.fromkeys("abcdefgh", 1)}], proto="p.proto", message="P", key="{id}")
        self.assertEqual([self.load(), self.load()], [{"created": 1, "added": 1}, {"unchanged": 1}])

    def test_exported_counters_count_once(self):
        for shape in ["rows", "crdt"]:
            self.products += shape
            self.declare([{"key": "n", "value": 5, "counter": "5", "ts": "1"}], shape=shape, replicas=1, retention="2h")
            self.assertEqual([self.load(), self.load()], [{"created": 1, "added": 1}, {"unchanged": 1}])
            self.db.ebla("add", self.products, "n", 1)
            self.assertEqual([self.load("--overwrite"), self.load()], [{"replaced": 1}, {"unchanged": 1}])

    def test_a_run_after_a_kill_finishes(self):
        self.declare([{"key": key} for key in range(10_000)], split_at=["3", "6"])
        line = [EBLA, "--endpoints", self.db.master, "bootstrap", self.dir]
        with subprocess.Popen(line, stdout=subprocess.DEVNULL) as load:
            wait(lambda: self.db.ebla("range", self.products, "--limit", 1))
            load.kill()
        (report,) = self.db.ebla("bootstrap", self.dir)
        self.assertEqual(report["added"] + report["unchanged"], 10_000)
        self.assertEqual(self.db.ebla("range", self.products, "--count"), {"count": 10_000})
