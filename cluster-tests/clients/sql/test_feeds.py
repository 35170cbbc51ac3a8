"""One suite for all sinks. After each fault, every feed must equal its table."""

import json
import random
import shutil
import signal
import unittest
from pathlib import Path

from harness import TIMEOUT_S, Cluster, Dev, directory, meanwhile, size, small_cluster, wait

TOTALS = "SELECT word, count(*), sum(n), max(n) FROM t GROUP BY 1"
FEEDS = "t.search", "by_n", "totals", "t.migration"


class Idle(unittest.TestCase):
    def test_idle_feeds_share_their_writes_and_still_notice_a_change(self):
        ebla = Dev()
        ebla.ebla("sql", "CREATE TABLE t (id int PRIMARY KEY, n int)")
        ebla.ebla("sql", "CREATE MATERIALIZED VIEW v AS SELECT n, count(*) FROM t GROUP BY 1")
        for number in range(4):
            ebla.ebla("sql", f"CREATE INDEX i{number} ON t (n)")
        # All parts have the same checkpoint.
        wait(lambda: len({feed["lag_ms"] for feed in ebla.ebla("feed", "list")}) == 1)
        # One write has stored all their rows.
        wait(lambda: len({row["ts"] for row in ebla.ebla("range", "ebla.feeds")}) == 1)
        ebla.ebla("sql", "INSERT INTO t VALUES (1, 7)")
        wait(lambda: ebla.rows("SELECT * FROM v") == [[7, 1]])


class LostSink(unittest.TestCase):
    def test_an_index_whose_tablet_restarts_empty_is_rebuilt(self):
        ebla = Cluster(workers=size(1, 2))
        ebla.ebla("table", "create", "safe")
        ebla.typed("t", "id text, n int", "{id}", "--replicas", 1)
        ebla.load("t", {"a": {"n": 1}})
        ebla.ebla("sql", "CREATE INDEX by_n ON t (n)")
        ebla.ebla("feed", "wait", "by_n")
        name = next(one["name"] for one in ebla.ebla("table", "list", "--system") if "ebla.feeds." in one["name"])
        source, sink = (ebla.ebla("tablet", "list", table)[0] for table in ("t", name))
        servers = {one["id"]: one["address"] for one in ebla.ebla("server", "list")}
        victim = servers.pop(sink["leader"])
        if source["leader"] not in servers:
            ebla.ebla("tablet", "move", source["id"], "--from", source["leader"], "--to", min(servers))
        ebla.kill(victim)
        wait(lambda: ebla.ebla("server", "declare-dead", victim, "--yes"))
        wait(lambda: ebla.ebla("feed", "describe", "by_n")["generation"] == 2)
        self.assertEqual(ebla.ebla("feed", "verify", "by_n")["differences"], 0)


class Outages(unittest.TestCase):
    def setUp(self):
        self.ebla = Cluster(workers=size(1, 2))
        self.servers = [one["address"] for one in self.ebla.ebla("server", "list")]

    def test_tables_that_are_created_during_a_restart_have_all_copies(self):
        ebla, (first, second, _) = self.ebla, self.servers
        ebla.kill(first)
        ebla.ebla("sql", "CREATE TABLE t (id int PRIMARY KEY)")
        table = ebla.ebla("table", "describe", "t")
        self.assertEqual((table["replicas"], table["ack"]), (3, "copies=2"))
        ebla.ebla("sql", "INSERT INTO t VALUES (1)")
        ebla.ebla("sql", "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM t")
        others = {"memory": "--kind", "crdt": "--shape"}
        for name, flag in others.items():
            ebla.ebla("table", "create", name, flag, name)
            ebla.ebla("set", name, "a", "b")
        ebla.start_server(first)
        wait(lambda: ebla.ebla("server", "restart-check", second))
        ebla.kill(second)
        wait(lambda: ebla.rows("SELECT * FROM total", "--fresh") == [[1]])
        wait(lambda: all(ebla.ebla("get", name, "a")["value"] == "b" for name in others))

    def test_feeds_have_the_settings_of_a_degraded_table_and_answer_with_it(self):
        ebla = self.ebla
        ebla.ebla("table", "create", "t", "--policy", "degraded")
        ebla.ebla("set", "t", "a", "apple", "--ack", "in-sync")
        ebla.ebla("search", "set", "t")
        ebla.ebla("sql", "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM t")
        sink = next(one["name"] for one in ebla.ebla("table", "list", "--system") if "ebla.feeds." in one["name"])

        def settings(name):
            table = ebla.ebla("table", "describe", name)
            return [table[field] for field in ("policy", "min_in_sync", "retention_ms", "split_bytes", "leader_zone")]

        ebla.ebla("table", "set", "t", "--split-size", "64MiB", "--leader-zone", "default")
        ebla.ebla("table", "set", "t", "--min-in-sync", 3, "--retention", "2h")
        wait(lambda: settings(sink) == settings("t"))
        for address in self.servers[:2]:
            ebla.kill(address)
        wait(lambda: ebla.rows("SELECT count(*) FROM t"))
        wait(lambda: "behind" in str(ebla.ebla("sql", "SELECT * FROM total")["notes"]))
        self.assertEqual(ebla.rows("SELECT * FROM total"), [[1]])
        self.assertEqual(ebla.found("t", "apple"), ["a"])
        for address in self.servers[:2]:
            ebla.start_server(address)
        wait(lambda: ebla.ebla("set", "t", "b", "apple", "--ack", "in-sync"))
        wait(lambda: ebla.rows("SELECT * FROM total", "--fresh") == [[2]])
        wait(lambda: ebla.found("t", "apple", "--fresh") == ["a", "b"])


class LostCluster(unittest.TestCase):
    def test_a_worker_deletes_the_index_of_a_lost_cluster_and_no_foreign_file(self):
        ebla = small_cluster()
        target, worker = f"file://{directory()}", ebla.workers[0]
        ebla.kill(ebla.workers[1])
        ebla.ebla("table", "create", "t")
        ebla.ebla("set", "t", "a", "clay")
        ebla.ebla("search", "set", "t")
        ebla.ebla("backup", "create", "--to", target, "--wait")
        ebla.ebla("set", "t", "a", "wax")
        ebla.ebla("feed", "wait", "t.search")
        for address in ebla.processes:
            ebla.kill(address)
        new = small_cluster()
        for address in new.workers:
            new.kill(address)
        new.ebla("backup", "restore", "--from", target)
        place = Path(shutil.move(f"{ebla.place}/{worker}", f"{new.place}/kept"))
        foreign = place / "search/notes", place / "spill/notes"
        for folder in *foreign, place / "spill/datafusion-a1B2c3":
            folder.mkdir()
        shutil.rmtree(own := Path(new.place, new.workers[0]))
        own.symlink_to(place)
        new.start_worker(new.workers[0])
        wait(lambda: new.found("t", "clay", "--fresh") == ["a"])
        self.assertEqual(new.ebla("feed", "describe", "t.search")["generation"], 1)
        self.assertCountEqual([*place.glob("search/n*"), *place.glob("spill/*")], foreign)
        second = new.run("worker", "--masters", new.master, "--listen", "127.0.0.1:0", "--data-dir", place, timeout=TIMEOUT_S)
        self.assertIn("its own --data-dir", second.stderr)


class WithFeeds(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.ebla, cls.draw = cls.deployment(), random.Random(1)
        cls.ebla.typed("t", "id text, word text, n int", "{id}")
        cls.write()
        cls.ebla.ebla("search", "set", "t", "--text", "word", "--filter", "n", "--parts", 2)
        cls.ebla.ebla("sql", "CREATE INDEX by_n ON t (n)")
        cls.ebla.ebla("sql", f"CREATE MATERIALIZED VIEW totals AS {TOTALS}")
        cls.ebla.ebla("schema", "migrate", "t", "t2", "--columns", "id text, m int", "--select", "n + 1 AS m")

    @classmethod
    def write(cls):
        """Any of these writes may fail."""
        draw = cls.draw
        rows = [{"word": draw.choice(["red", "blue"]), "n": draw.randrange(99)} for _ in range(size(15, 40))]
        lines = [json.dumps({"id": f"{draw.randrange(1000):03}", **row}) for row in rows]
        prefix = f"{draw.randrange(100):02}"
        load = "load", "t", "-", "--format", "jsonl", "--replace"
        for command in load, ("delete-range", "t", prefix, f"{prefix}9", "--yes"):
            assert "BAD_REQUEST" not in cls.ebla.run(*command, input="\n".join(lines)).stderr

    def writes(self):
        return meanwhile(self.write, pause_s=size(self.write_pause_s, 0.2))

    def tearDown(self):
        self.write()
        ebla = self.ebla
        for feed in FEEDS:
            report = json.loads(wait(lambda feed=feed: ebla.run("feed", "verify", feed).stdout))
            self.assertEqual(report["examples"], [], feed)
            self.assertGreater(report["checked"], 0)
        totals = ebla.rows(TOTALS)
        self.assertCountEqual(ebla.rows("SELECT * FROM totals", "--fresh"), totals)
        self.assertCountEqual(ebla.rows("SELECT id, m - 1 FROM t2"), ebla.rows("SELECT id, n FROM t"))
        for word, count, *_ in totals:
            self.assertEqual(ebla.search("t", word, "--fresh")["total"], count)

    def catch_up(self):
        for feed in FEEDS:
            self.ebla.ebla("feed", "wait", feed)

    def has_all_copies(self):
        copies = self.ebla.ebla("feed", "describe", "t.search")["copies"]
        return all(copy["holder"] and copy["checkpoint"] for copy in copies)

    def tablets(self):
        return self.ebla.ebla("tablet", "list", "t")

    def freeze_and_kill(self, victim, start):
        """Does so under writes, between a split and a merge."""
        ebla = self.ebla
        with self.writes():
            ebla.ebla("tablet", "split", self.tablets()[0]["id"], "--at", "3")
            frozen = ebla.processes[wait(victim)]
            frozen.send_signal(signal.SIGSTOP)
            self.catch_up()
            frozen.send_signal(signal.SIGCONT)
            self.catch_up()
            ebla.kill(address := wait(victim))
            self.catch_up()
            start(address)
            wait(lambda: ebla.ebla("tablet", "merge", *(tablet["id"] for tablet in self.tablets())))


class Servers(WithFeeds):
    deployment = staticmethod(lambda: Cluster(workers=size(1, 2)))
    write_pause_s = 0.6

    def test_dead_and_frozen_leaders(self):
        addresses = {one["id"]: one["address"] for one in self.ebla.ebla("server", "list")}
        self.freeze_and_kill(lambda: addresses.get(self.tablets()[0]["leader"]), self.ebla.start_server)

    def test_lost_progress_and_sinks_are_built_again_and_follow_the_replicas(self):
        def hidden():
            return [one for one in self.ebla.ebla("table", "list", "--system") if one["name"].startswith("ebla.feeds")]

        self.ebla.ebla("table", "drop", "ebla.feeds", "--yes")
        self.tearDown()
        for table in hidden():
            if table["name"] != "ebla.feeds":
                self.ebla.run("table", "drop", table["name"], "--yes")
        wait(lambda: len(hidden()) >= 4)
        self.catch_up()
        self.ebla.ebla("table", "set", "t", "--replicas", 2)
        wait(lambda: [table["replicas"] for table in hidden()].count(2) >= 3)


class Workers(WithFeeds):
    deployment = staticmethod(small_cluster)
    # A worker is replaced more slowly than a leader.
    write_pause_s = 1.5

    def test_dead_and_frozen_workers(self):
        ebla = self.ebla
        self.freeze_and_kill(lambda: ebla.ebla("feed", "describe", "totals")["copies"][0]["holder"], ebla.start_worker)

    def test_a_copy_answers_and_a_query_without_a_part_fails(self):
        ebla = self.ebla
        ebla.typed("single", "id text, word text", "{id}")
        ebla.load("single", {key: {"word": "red"} for key in "abcdefgh"})
        ebla.ebla("search", "set", "single", "--parts", 4, "--copies", 1)
        ebla.ebla("feed", "pause", "single.search")
        wait(self.has_all_copies)
        total = ebla.search("t", "", "--fresh")["total"]
        ebla.kill(address := ebla.ebla("feed", "describe", "single.search")["copies"][0]["holder"])
        self.addCleanup(ebla.start_worker, address)
        self.assertEqual(ebla.refusal("search", "query", "single", "red", "--timeout", "3s")["reason"], "FEED_BEHIND")
        self.assertEqual(ebla.search("t")["total"], total)
        ebla.ebla("table", "drop", "single", "--yes")

    def test_damaged_files_are_built_again(self):
        for address in self.ebla.workers:
            self.ebla.processes[address].terminate()
            self.ebla.processes[address].wait()
        self.assertEqual(self.ebla.refusal("search", "query", "t", "red")["reason"], "NO_WORKER")
        files = [*Path(self.ebla.place).glob("*/search/*/*.idx")]
        self.assertTrue(files)
        for file in files:
            file.write_bytes(b"\xff" * 12 + file.read_bytes()[12:])
        for address in self.ebla.workers:
            self.ebla.start_worker(address)

    def test_pause_resume_and_rebuild(self):
        def read():
            self.assertTrue(self.ebla.found("t") and self.ebla.rows("SELECT * FROM totals"))

        with self.writes():
            for command in "pause", "resume", "rebuild":
                for feed in FEEDS:
                    self.ebla.ebla("feed", command, feed)
                    self.assertEqual(self.ebla.ebla("feed", "describe", feed)["state"] == "paused", command == "pause")
            with meanwhile(read, pause_s=size(0.3, 0)):
                self.catch_up()

    def test_restored_tables_build_their_feeds(self):
        target = f"file://{directory()}"
        self.ebla.ebla("backup", "create", "--to", target, "--table", "t", "--wait")
        self.ebla.ebla("backup", "restore", "--from", target, "--table", "t", "--as", "copy")
        for feed in "copy.search", "copy.by_n", "copy.totals":
            self.assertEqual(self.ebla.ebla("feed", "verify", feed)["differences"], 0)
        self.assertEqual(self.ebla.found("copy"), self.ebla.found("t", "", "--fresh"))
        self.ebla.ebla("table", "drop", "copy", "--force", "--yes")
        self.assertCountEqual([feed["feed"] for feed in self.ebla.ebla("feed", "list")], FEEDS)
