"""Fragments on logs, series, wide rows and large tablets change no answer (invariants q2 and q3)."""

import json
import random
import time
import unittest
from pathlib import Path

from harness import shared, small_cluster, wait


def lines(rows):
    return "".join(f"{json.dumps(row)}\n" for row in rows)


class Shapes(unittest.TestCase):
    def setUp(self):
        self.ebla = shared(small_cluster).ebla
        self.pushed = self.enterContext(shared(small_cluster).connect())
        self.fetched = self.enterContext(shared(small_cluster).connect(options="-c ebla.pushdown=off"))

    def check(self, sql, rows, sent, read=10**9):
        self.assertEqual([db.execute(sql).fetchall() for db in (self.pushed, self.fetched)], [rows] * 2, sql)
        stats = self.ebla("sql", sql)["stats"]
        self.assertTrue(stats["rows_sent"] <= sent and stats["rows_read"] <= read, (sql, stats))

    def test_a_log(self):
        self.ebla("table", "create", "clicks", "--shape", "log", "--lanes", 4)
        messages = ({"topic": "ab"[n % 2], "key": f"k{n % 7}", "value": str(n)} for n in range(5000))
        self.ebla("log", "load", "clicks", "-", input=lines(messages))
        # The rows of a consumer group lie among the messages.
        shared(small_cluster).run("log", "consume", "clicks", "--topic", "a", "--group", "g", "--limit", 3).check_returncode()
        [(loaded,)] = self.pushed.execute("SELECT max(time) FROM clicks")
        self.ebla("log", "append", "clicks", "--topic", "ab", "7")
        self.check(
            "SELECT topic, count(*) FROM clicks GROUP BY 1 ORDER BY 1", [("a", 2500), ("ab", 1), ("b", 2500)], 30
        )
        self.check("SELECT key FROM clicks WHERE topic = 'b' AND value = '9'", [("k2",)], 1, 2500)
        self.check("SELECT count(*) FROM clicks WHERE topic LIKE 'a%'", [(2501,)], 30, 2501)
        self.check('SELECT topic FROM clicks ORDER BY "offset" DESC LIMIT 1', [("ab",)], 30)
        self.check(f"SELECT value FROM clicks WHERE time >= TIMESTAMP '{loaded}' + INTERVAL '1 ms'", [("7",)], 1, 1)

    def test_series(self):
        self.ebla("table", "create", "cpu", "--shape", "series")
        start = int(time.time()) - 10000
        stamps = [time.strftime("%FT%TZ", time.gmtime(start + n)) for n in range(5000)]
        points = ({"series": f"h{n % 2}", "time": stamp, "value": [n, 1]} for n, stamp in enumerate(stamps))
        self.ebla("series", "write", "cpu", "--file", "-", input=lines(points))
        self.ebla("series", "write", "cpu", "h0", 9000, 1, "--time", stamps[0])
        sql = 'SELECT series, max(value), sum("values"[2]) FROM cpu GROUP BY 1 ORDER BY 1'
        self.check(sql, [("h0", 9000, 2500), ("h1", 4999, 2500)], 2)
        self.check("SELECT value FROM cpu ORDER BY series DESC, time DESC LIMIT 1", [(4999,)], 2)
        self.check(f"SELECT sum(value) FROM cpu WHERE series IN ('h1', '') AND time < '{stamps[4]}'", [(4,)], 1, 2)

    def test_wide_rows_that_pages_cut(self):
        self.ebla("table", "create", "pages", "--shape", "wide", "--split-at", "r100")
        self.ebla("family", "create", "pages", "f")

        def row(n, pad):
            values = {"a": str(n), **dict.fromkeys("bcdefghi", "x" * pad), "z": "1"}
            return {"key": f"r{n:03}", "cells": [{"column": f"f:{name}", "value": it} for name, it in values.items()]}

        self.ebla("load", "pages", "-", "--format", "jsonl", input=lines(row(n, 2000) for n in range(200)))
        totals = "SELECT count(*), sum(f['a']::int), count(f['z']) FROM pages"
        self.check(totals, [(200, 19900, 200)], 10)
        self.check("SELECT key FROM pages WHERE f['a'] = '150' AND key >= 'r100'", [("r150",)], 1, 100)
        self.check("SELECT key FROM pages ORDER BY key LIMIT 2", [("r000",), ("r001",)], 2, 2)
        self.check("SELECT key FROM pages ORDER BY key DESC LIMIT 1", [("r199",)], 2)
        token = self.ebla("sql", "SELECT key FROM pages", "--page-size", 199)["next"]
        self.assertEqual(self.ebla("sql", "SELECT key FROM pages", "--page", token)["rows"], [["r199"]])
        self.ebla("load", "pages", "-", "--format", "jsonl", "--replace", input=lines([row(190, 300000)]))
        self.check(totals, [(200, 19900, 200)], 20)

    def test_a_tablet_that_is_read_in_parts(self):
        self.ebla("table", "create", "large", "--replicas", 1)
        rng = random.Random(1)
        rows = "".join(f"{n:04}\t{rng.randbytes(5000).hex()}\n" for n in range(3000))
        self.ebla("load", "large", "-", "--format", "tsv", input=rows)
        # Leaders cut only what a flush has written.
        place = Path(shared(small_cluster).place)
        wait(lambda: sum(file.stat().st_size for file in place.rglob("*.sst")) > 0.9 * len(rows))
        self.check("SELECT count(*), sum(key::int) FROM large", [(3000, 4498500)], 50)
        self.check("SELECT count(*) FROM large a JOIN large b USING (key)", [(3000,)], 6000)
