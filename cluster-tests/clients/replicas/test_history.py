"""Replicas that were away too long, restored tables, and copied directories."""

import shutil

from harness import DEADLINE, Cluster, Dev, directory, end, size, wait
from replicas.devices import Proxy, WithTable, pick


def numbered(count, value="v"):
    return {f"ann/{number:04}": value for number in range(count)}


class Resync(WithTable):
    def outlive(self, device):
        """Waits until the cursor is older than the retention."""
        ts = device.ebla("status")["ts"]
        self.remote("table set", "--retention", "5s", "--yes")
        wait(lambda: self.db.refusal("get", self.table, "ann/", "--at", ts)["reason"] == "TIMESTAMP_OUT_OF_RANGE")

    def test_a_resync_moves_few_bytes_and_no_deleted_row_returns(self):
        self.create()
        self.fill(rows := numbered(2000, "v" * 1000))
        ann, first, second = self.device(), Proxy(self.db.web), Proxy(self.db.web)
        ann.sync("--url", first.url)
        ann.do("add ann/n 1")
        self.fill(changed := dict.fromkeys(list(rows)[100::200], "w" * 1000))
        for key in list(rows)[::222]:
            self.remote("delete", key)
            del rows[key]
        self.outlive(ann)
        report = ann.sync("--url", second.url)
        self.assertEqual(pick(report, "resynced pushed pulled went_back"), (True, 1, 21, None))
        self.assertLess(sum(second.sizes), 0.05 * sum(first.sizes))
        self.agree({**rows, **changed, "ann/n": 1}, ann)

    def test_range_deletes_arrive(self):
        self.create()
        self.fill(numbered(1200))
        away, live = self.synced(), self.device()
        self.follow(live)
        for kept in 1190, 2:
            self.remote("delete-range", f"ann/{kept:04}", "ann/9", "--yes")
            self.shows(live, numbered(kept))
            self.agree(numbered(kept), away)

    def test_a_deleted_receipt_turns_pending_writes_into_conflicts(self):
        self.create()
        self.fill(numbered(1200))
        ann = self.synced()
        ann.do("add ann/n 1")
        self.remote("delete-range", "ann/", "ann0", "--yes")
        self.assertTrue(ann.sync(conflicts=1)["new_id"])
        self.assertEqual((ann.conflicts("reason delta"), ann.rows()), ([("unknown", 1)], {}))
        ann.do("resolve 1 --keep mine")
        self.agree({"ann/n": 1}, ann)

    def test_expired_rows_leave(self):
        self.create()
        self.fill({"ann/a": "1", "ann/b": "2"})
        away, live = self.synced(), self.device()
        self.follow(live)
        self.remote("set", "ann/a", "1", "--ttl", "1s")
        away.sync()
        self.shows(live, {"ann/b": "2"})
        self.outlive(away)
        self.agree({"ann/b": "2"}, away)

    def test_an_expired_row_leaves_a_replica_that_is_rarely_connected(self):
        self.create()
        ann = self.synced()
        self.remote("set", "ann/a", "1", "--ttl", "1s")
        wait(lambda: ann.sync() and not ann.rows())


class Restores(WithTable):
    deployment = size(Dev, Cluster)

    def diverge(self):
        """Returns a backup, and a replica with later writes, of which one is pending."""
        self.create()
        ann, target = self.synced("set ann/a old", "set ann/b old", "add ann/n 1"), f"file://{directory()}"
        self.db.ebla("backup", "create", "--table", self.table, "--to", target, "--wait")
        ann.do("set ann/a new", "delete ann/b", "set ann/c new", "add ann/n 10")
        ann.sync()
        ann.do("add ann/n 100")
        return ann, target

    def check(self, ann):
        # The id stays, because the backup has the receipt.
        self.assertEqual(pick(ann.sync(conflicts=4), "went_back resynced pushed new_id"), (True, True, 1, None))
        self.shows(ann, {"ann/a": "old", "ann/b": "old", "ann/n": 101})
        self.assertEqual(ann.conflicts("reason"), [("lost",)] * 4)
        ann.keep_mine()
        self.agree({"ann/a": "new", "ann/c": "new", "ann/n": 111}, ann)
        self.assertIn("went_back", ann.ebla("status"))

    def test_in_the_same_cluster(self):
        ann, target = self.diverge()
        late, live = self.synced(), self.device("--read-only")
        late.do("set ann/d mine")
        self.follow(live)
        self.remote("table drop", "--yes")
        self.db.ebla("backup", "restore", "--from", target)
        self.check(ann)
        self.assertEqual(pick(late.sync(conflicts=1), "went_back new_id"), (True, True))
        self.assertEqual(late.conflicts("reason mine"), [("unknown", "mine")])
        self.shows(live, ann.rows())
        self.assertIn("went_back", live.ebla("status"))

    def test_in_a_new_cluster(self):
        ann, target = self.diverge()
        self.db = Dev()
        self.db.ebla("backup", "restore", "--from", target, "--replicas", 1)
        ann.do(f"create {self.table} --prefix ann/ --url http://{self.db.web}")
        self.check(ann)

    def test_from_a_disk_snapshot(self):
        self.db = Dev()
        self.addCleanup(lambda: end(self.db.process))
        self.create()
        early, late, snapshot = self.device("--read-only"), self.device("--read-only"), directory()
        self.remote("set", "ann/a", "kept")
        end(self.db.process)
        shutil.copytree(self.db.place, snapshot, dirs_exist_ok=True)
        self.db.start()
        for _ in range(5):
            self.remote("set", "ann/a", "lost")
        self.agree({"ann/a": "lost"}, early, late)
        end(self.db.process)
        self.db.place = snapshot
        self.db.start()
        # The log ends before the first cursor, and then grows past the second one.
        for device in early, late:
            self.assertEqual((device.sync()["went_back"], device.rows()), (True, {"ann/a": "kept"}))
            for _ in range(15):
                self.remote("set", "bob/a", "other")

    def test_from_a_disk_snapshot_that_the_log_does_not_show(self):
        self.db = Dev()
        self.addCleanup(lambda: end(self.db.process))
        self.create()
        ann, reader, snapshot = self.synced("set ann/a kept"), self.device("--read-only"), directory()
        unharmed = self.synced()
        end(self.db.process)
        shutil.copytree(self.db.place, snapshot, dirs_exist_ok=True)
        self.db.start()
        self.remote("delete", "ann/a")
        ann.do("set ann/b mine")
        late = self.synced("set ann/c mine")
        self.agree({"ann/b": "mine", "ann/c": "mine"}, ann, late, reader)
        end(self.db.process)
        self.db.place = snapshot
        self.db.start()
        for _ in range(40):
            self.remote("set", "bob/a", "other")
        self.db.ebla("tablet", "split", self.remote("tablet list")[0]["id"], "--at", "ann/")
        for device, lost in (reader, []), (ann, [("ann/b",)]), (late, [("ann/c",)]):
            self.assertTrue(device.sync(conflicts=len(lost)).get("went_back"))
            self.assertEqual((device.rows(), device.conflicts("key")), ({"ann/a": "kept"}, lost))
        self.assertEqual(pick(unharmed.sync(), "resynced went_back"), (False, None))

    def test_a_table_that_is_created_anew(self):
        self.create()
        self.remote("set", "ann/other", "theirs")
        ann = self.synced("set ann/a draft", "set ann/a final", "add ann/n 2", "set ann/b 1", "delete ann/b")
        self.remote("table drop", "--yes")
        self.assertEqual((ann.refused("sync")[0], ann.status()), ("TABLE_NOT_FOUND", ("failed", 0)))
        self.remote("table create", "--together", 1)
        ann.sync(conflicts=2)
        ann.keep_mine()
        self.agree({"ann/a": "final", "ann/n": 2}, ann)


class Migration(WithTable):
    def test_a_replica_moves_with_its_pending_writes(self):
        self.create()
        self.remote("schema set", "--columns", "n integer, gone text")
        ann, target = self.synced('set ann/a {"n":1,"gone":"x"}', 'set ann/b {"n":2}'), f"{self.table}2"
        ann.do('set ann/c {"n":3}', "delete ann/b")
        move = "create", target, "--prefix", "ann/", "--url", f"http://{self.db.web}"
        self.assertEqual(ann.refused(*move)[0], "BAD_REQUEST")
        self.remote("schema migrate", target, "--columns", "n bigint")
        self.addCleanup(self.db.run, "table", "drop", target, "--yes")
        self.db.ebla("feed", "wait", f"{self.table}.migration")
        self.remote("schema migrate", "--finish")
        self.assertEqual((ann.refused("sync")[0], ann.status()), ("READ_ONLY", ("failed", 2)))
        ann.ebla(*move)
        self.assertNotIn("went_back", ann.sync(conflicts=2))
        ann.keep_mine()
        self.table = target
        self.agree({"ann/a": '{"n":1}', "ann/c": '{"n":3}'}, ann)


class Copies(WithTable):
    def setUp(self):
        self.create()

    def test_a_shared_write_runs_once_and_the_copy_takes_a_new_id(self):
        ann = self.synced()
        ann.do("add ann/n 1")
        copy = ann.copy()
        self.agree({"ann/n": 1}, ann, copy)
        ann.do("add ann/n 10")
        copy.do("add ann/n 100")
        ann.sync()
        self.assertTrue(copy.sync(conflicts=1)["new_id"])
        self.assertEqual(copy.conflicts("reason delta"), [("unknown", 100)])
        copy.do("resolve 2 --keep mine")
        self.agree({"ann/n": 111}, copy, ann)

    def test_a_copy_keeps_a_write_whose_refusal_the_original_has_settled(self):
        ann = self.synced()
        self.remote("set", "ann/a", "theirs")
        ann.do("set ann/a mine")
        # These fill the window, so the last push comes after the refusal is settled.
        for number in range(3):
            ann.ebla("set", f"ann/{number}", "--file", "-", input="\0" * 750_000)
        copy = ann.copy()
        ann.sync(conflicts=1)
        copy.run("sync", *DEADLINE)
        self.assertIn(("ann/a", "mine"), copy.conflicts("key mine"))
