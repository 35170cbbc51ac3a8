"""`ebla replica`: local commands, conflicts, live changes, and the kinds of tables."""

import json
import signal
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import EBLA, TIMEOUT_S, directory, free_addresses, spawn, wait
from replicas.devices import Device, Proxy, WithTable, pick

BAD = "BAD_REQUEST", 2


class Offline(unittest.TestCase):
    def setUp(self):
        self.ann = Device()
        self.ann.do(f"create todos --prefix ann/ --url http://{free_addresses(1)[0]}")

    def test_reads_show_the_pending_writes(self):
        ann = self.ann
        self.assertEqual(pick(ann.ebla("status"), "state pending conflicts ts"), ("new", 0, 0, None))
        ann.do("set ann/b 1", "set ann/a 2", "set ann/c 3", "delete ann/c", "add ann/n 5")
        self.assertEqual(pick(ann.ebla("add", "ann/n", -7), "value pending"), (-2, 6))
        self.assertEqual(ann.ebla("get", "ann/a")["value"], "2")
        self.assertEqual(ann.refused("get", "ann/c"), ("KEY_NOT_FOUND", 3))
        self.assertEqual(ann.rows("--from", "ann/b", "--to", "ann/n"), {"ann/b": "1"})
        self.assertEqual(ann.rows("--limit", 1), {"ann/a": "2"})
        self.assertEqual(ann.ebla("range", "--count"), {"count": 3})
        self.assertEqual(ann.refused("sync", "--timeout", "1s"), ("UNAVAILABLE", 4))
        self.assertEqual((ann.status(), ann.rows()), (("offline", 6), {"ann/a": "2", "ann/b": "1", "ann/n": -2}))

    def test_a_refused_command_changes_nothing(self):
        ann = self.ann
        ann.do("set ann/a 1", f"add ann/n {2**63 - 1}")
        for line in "set bob/a 1", "get bob/a", "delete ann", f"set ann/{'k' * 4093} 1", "create todos --prefix bob/":
            self.assertEqual(ann.refused(*line.split()), BAD, line)
        self.assertEqual(ann.refused("set", "ann/a", "--file", "-", input="x" * (4 << 20)), BAD)
        self.assertEqual(ann.refused("set", (b"ann/\xffreplica" + bytes(16)).hex(), "00", "--hex"), BAD)
        self.assertEqual(ann.refused("add", "ann/a", 1), ("NOT_A_COUNTER", 1))
        self.assertEqual(ann.refused("add", "ann/n", 1), ("COUNTER_OVERFLOW", 1))
        self.assertEqual(ann.refused("resolve", 1, "--keep", "mine"), ("RECORD_NOT_FOUND", 3))
        self.assertEqual((ann.status(), ann.rows()), (("new", 2), {"ann/a": "1", "ann/n": 2**63 - 1}))

    def test_a_missing_or_damaged_replica_is_refused(self):
        nobody = Device()
        for line in "status", "create todos --url 127.0.0.1", "create a/b":
            self.assertEqual(nobody.refused(*line.split()), BAD, line)
        self.assertFalse(nobody.dir.exists())
        (self.ann.dir / "replica.sqlite").write_bytes(b"x" * 8192)
        self.assertEqual(self.ann.refused("status"), ("CORRUPT", 1))


class Syncing(WithTable):
    def setUp(self):
        self.create()

    def test_changes_of_the_prefix_travel_both_ways(self):
        self.fill({"ann/a": "1", "anna/a": "2"})
        ann, counts = self.device(), "pushed pulled pending resynced went_back"
        self.assertEqual(pick(ann.sync(), counts), (0, 1, 0, False, None))
        ann.do("delete ann/a", "set ann/a 3", "set ann/a 4", "add ann/n 2", "delete ann/n", "add ann/n 3")
        self.assertEqual(ann.status(), ("pending", 6))
        self.assertEqual(pick(ann.sync(), counts), (6, 2, 0, False, None))
        self.assertEqual(self.stored(), {"ann/a": "4", "ann/n": 3, "anna/a": "2"})
        for count in range(4, 9):
            self.remote("add", "ann/n", 1)
            self.assertEqual(pick(ann.sync(), counts), (0, 1, 0, False, None))
            self.assertEqual(ann.rows(), {"ann/a": "4", "ann/n": count})

    def test_any_bytes_and_large_counters_are_exact(self):
        ann = self.synced(f"add ann/n {-(2**63) + 1}")
        rows = {b"ann/": b"", b"ann/\xff\xff": bytes(range(256)), b"ann/\0": '\0"\\\u2028😀'.encode()}
        for key, value in [*rows.items()] * 2:
            ann.ebla("set", key.hex(), value.hex(), "--hex")
        ann.sync()
        other = self.synced()
        for key, value in rows.items():
            self.assertEqual(subprocess.check_output(other.line("get", key.hex(), "--hex", "--raw")), value)
        self.agree({**ann.rows(), "ann/n": -(2**63) + 1}, other)

    def test_conflicts_stay_until_they_are_resolved(self):
        ann = self.synced("set ann/a 0", "set ann/b 0", "set ann/c 0")
        ann.do("set ann/a mine", "delete ann/b", "set ann/c mine", "set ann/d mine", "add ann/e 1", "add ann/n 1")
        self.fill(theirs := {f"ann/{key}": "theirs" for key in "abde"})
        self.remote("delete", "ann/c")
        for _ in range(2):
            self.assertEqual(ann.sync(conflicts=5)["pending"], 0)
        expected = [
            (4, "changed", "ann/a", "0", "mine", "theirs"),
            (5, "changed", "ann/b", "0", None, "theirs"),
            (6, "changed", "ann/c", "0", "mine", None),
            (7, "changed", "ann/d", None, "mine", "theirs"),
            (8, "not_a_counter", "ann/e", None, None, "theirs"),
        ]
        self.assertEqual(ann.conflicts("conflict reason key base mine theirs"), expected)
        self.assertEqual(ann.rows(), {**theirs, "ann/n": 1})
        self.assertEqual(ann.refused("resolve", 8, "--keep", "mine"), ("NOT_A_COUNTER", 1))
        ann.do(*(f"resolve {number} --keep {'mine' if number < 6 else 'theirs'}" for number in range(4, 9)))
        self.agree({"ann/a": "mine", "ann/d": "theirs", "ann/e": "theirs", "ann/n": 1}, ann)

    def test_drafts_make_one_conflict_and_equal_edits_none(self):
        ann = self.synced("set ann/gone 0", "set ann/text 0")
        ann.do("set ann/gone 1", "delete ann/gone")
        ann.do(*(f"set ann/{key} {draft}" for draft in "123" for key in ("text", "same", "behind")))
        self.fill({"ann/text": "theirs", "ann/same": "3", "ann/behind": "2"})
        self.remote("delete", "ann/gone")
        ann.sync(conflicts=1)
        self.assertEqual(ann.conflicts("key base mine theirs"), [("ann/text", "0", "3", "theirs")])
        ann.keep_mine()
        self.agree({"ann/text": "3", "ann/same": "3", "ann/behind": "3"}, ann)

    def test_a_value_travels_only_to_a_side_that_lacks_it(self):
        ann, size = self.synced(), 100_000

        def moved(letters, *flags, conflicts=0):
            for letter in letters:
                ann.ebla("set", "ann/a", "--file", "-", *flags, input=letter * size)
            proxy = Proxy(self.db.web)
            ann.sync("--url", proxy.url, conflicts=conflicts)
            self.assertEqual(ann.rows(), self.stored())
            return sum(proxy.sizes) // size

        self.assertEqual([moved("a"), moved("bcdefghi"), moved("i"), moved("i", "--overwrite")], [1, 8, 0, 0])
        for theirs, mine, conflicts, count in ("i", "", 0, 0), ("j", "j", 0, 0), ("k", "l", 1, 2):
            self.fill({"ann/a": theirs * size})
            self.assertEqual(moved(mine, conflicts=conflicts), count, theirs)

    def test_a_resolution_can_conflict_again(self):
        ann = self.device()
        ann.do("set ann/a mine")
        for value in "first", "second":
            self.remote("set", "ann/a", value)
            ann.sync(conflicts=1)
            [(number, theirs)] = ann.conflicts("conflict theirs")
            self.assertEqual(theirs, value)
            ann.do(f"resolve {number} --keep mine")
        self.agree({"ann/a": "mine"}, ann)

    def test_overwrites_and_adds_never_conflict(self):
        ann = self.synced("set ann/a 1", "set ann/b 1", "add ann/n 1")
        self.synced("set ann/a 2 --overwrite", "delete ann/b --overwrite", "add ann/n 2")
        self.agree({"ann/a": "2", "ann/n": 3}, ann)

    def test_followers_are_live_until_ctrl_c(self):
        ann, other = self.device(), self.device()
        followers = self.follow(ann), self.follow(other)
        ann.do("set ann/a 1")
        self.shows(other, {"ann/a": "1"})
        other.do("delete ann/a", "add ann/n 1")
        self.shows(ann, {"ann/n": 1})
        for follower in followers:
            follower.send_signal(signal.SIGINT)
            self.assertEqual(follower.wait(TIMEOUT_S), 0)

    def test_processes_share_a_directory(self):
        ann = self.device()

        def work(_):
            ann.do("add ann/n 1")
            ann.sync()

        with ThreadPoolExecutor(3) as pool:
            list(pool.map(work, range(3)))
            followers = self.follow(ann), self.follow(ann)
            list(pool.map(work, range(12)))
        self.remote("add", "ann/n", 1)
        self.shows(ann, {"ann/n": 16})
        self.assertEqual([follower.poll() for follower in followers], [None, None])


class Tables(WithTable):
    def test_an_unsuitable_table_is_refused_and_the_writes_stay(self):
        cases = [
            ("--together 2", BAD, "--together"),
            ("", BAD, "--read-only"),
            ("--shape log", ("WRONG_SHAPE", 1), "rows"),
        ]
        for flags, refusal, advice in cases:
            self.create(groups=flags.split())
            ann = self.device()
            ann.do("set ann/a 1")
            self.assertEqual((ann.refused("sync"), ann.status()), (refusal, ("failed", 1)))
            self.assertIn(advice, ann.ebla("status")["error"])
        self.remote("table drop", "--yes")
        self.assertEqual(ann.refused("sync"), ("TABLE_NOT_FOUND", 3))
        self.remote("table create", "--together", 1)
        self.agree({"ann/a": "1"}, ann)

    def test_a_memory_table(self):
        self.create("--kind", "memory")
        ann = self.synced("set ann/a 1", "add ann/n 1")
        ann.do("set ann/a 2", "add ann/n 1")
        self.agree({"ann/a": "2", "ann/n": 2}, ann, self.device())

    def test_a_schema_turns_a_wrong_value_into_a_conflict(self):
        self.create()
        ann = self.synced()
        self.remote("schema set", "--columns", "done boolean")
        ann.do('set ann/a {"done":false}', 'set ann/b {"done":7}', "add ann/n 1", 'set ann/a {"done":true}')
        ann.sync(conflicts=2)
        self.assertEqual(ann.conflicts("reason key"), [("schema_mismatch", "ann/b"), ("schema_mismatch", "ann/n")])
        self.assertIn("done", ann.ebla("conflicts")[0]["message"])
        self.assertEqual(ann.rows(), {"ann/a": '{"done":true}'})

    def test_a_table_of_sql_has_replicas(self):
        self.table, create = "notes", "CREATE TABLE notes (who text, id text, PRIMARY KEY (who, id)) WITH "
        for wrong in "(together = 2)", "(together = -1)", "(apart = 1)":
            self.assertNotEqual(self.db.run("sql", create + wrong).returncode, 0)
        self.db.ebla("sql", create + "(together = 1)")
        ann = self.synced('set ann/a {"who":"ann","id":"a"}')
        self.db.ebla("sql", "INSERT INTO notes SELECT who, 'b' FROM notes")
        ann.sync()
        self.assertEqual(list(ann.rows()), ["ann/a", "ann/b"])

    def test_a_rewrite_loses_no_write(self):
        self.table = "tasks"
        self.db.ebla("sql", "CREATE TABLE tasks (who text, id text, n int, PRIMARY KEY (who, id)) WITH (together = 1)")
        ann = self.synced('set ann/a {"n":1}')
        follower = self.device()
        self.follow(follower)
        ann.do('set ann/b {"n":2}')
        self.db.ebla("sql", "ALTER TABLE tasks ADD done boolean DEFAULT false")
        self.assertNotIn("went_back", ann.sync())
        self.assertEqual(self.db.rows("SELECT n, done FROM tasks ORDER BY 1"), [[1, False], [2, None]])
        self.shows(follower, ann.rows())

    def test_receipts_are_hidden(self):
        self.create()
        log, command = Path(directory(), "log"), [EBLA, "--endpoints", self.db.master, "-o", "jsonl"]
        ann = self.synced('set ann/a {"word":"red"}')
        self.remote("schema set", "--columns", "word text")
        self.remote("search set", "--text", "word")
        spawn([*command, "watch", self.table, "--snapshot"], log)
        wait(lambda: "resolved" in log.read_text())
        for key in "ann/b", "ann/c":
            self.synced(f'set {key} {{"word":"red"}}')
        keys, reader = ["ann/a", "ann/b", "ann/c"], self.device("--read-only", prefix="")
        self.agree(self.stored(), ann, reader)
        self.assertEqual((list(self.stored()), self.remote("range", "--count")["count"]), (keys, 3))
        self.assertEqual(self.remote("range", "--reverse", "--limit", 1)[0]["key"], "ann/c")
        self.assertEqual(len(subprocess.check_output([*command, "export", self.table]).splitlines()), 3)
        with self.db.connect() as sql:
            self.assertEqual(sql.execute(f"SELECT count(*) FROM {self.table}").fetchall(), [(3,)])
        wait(lambda: sorted(self.db.found(self.table)) == keys)
        wait(lambda: "ann/c" in log.read_text())
        self.assertEqual({json.loads(line).get("key") for line in log.read_text().splitlines()}, {None, *keys})
