"""Switchovers, forced promotions and rejoins."""

import contextlib
import itertools
import json
import os
import re
import shutil
import subprocess
import uuid
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection

import psycopg

from harness import EBLA, ROOT, Dev, directory, end, meanwhile, wait

from .sites import Target, catch_up, now, status, tables, values, waits_for


def test_the_rehearsal_of_the_manual():
    # The directories outlive the clusters that write to them.
    place, empty, east, west = directory(), directory(), Dev(), Dev()
    manual = (ROOT / "docs/standby.md").read_text()
    script = re.search(r"## Rehearsal\n.*?```sh\n(.*?)```", manual, re.DOTALL)[1]
    os.symlink(EBLA, f"{place}/ebla")
    environment = {**os.environ, "EAST": east.master, "WEST": west.master, "PATH": f"{place}:{os.environ['PATH']}"}
    done = subprocess.run(
        ["bash", "-ex", "-c", script], cwd=empty, env=environment, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    assert sorted(status(site)["state"] for site in (east, west)) == ["following", "source"]


def switch_over(target, successor):
    target.source.ebla("standby", "demote", "--successor", status(successor)["cluster_id"], "--yes")
    assert successor.ebla("standby", "promote")["state"] == "source"
    target.source = successor


def test_a_switchover_and_its_reverse_lose_no_acknowledged_write():
    east, west, third = Dev(), Dev(), Dev()
    east.rows("CREATE TABLE t (id serial PRIMARY KEY, n int UNIQUE)")
    east.rows("CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM t")
    target, numbers, written = Target(east), itertools.count(), []
    for site in (west, third):
        target.follow(site)
    for old, new in ((east, west), (west, east)):
        before = {table["name"]: table["id"] for table in new.ebla("table", "list")}
        with old.connect() as session:

            def insert(session=session):
                try:
                    written.extend(session.execute("INSERT INTO t (n) VALUES (%s) RETURNING *", [next(numbers)]))
                except psycopg.errors.ReadOnlySqlTransaction:
                    pass

            with meanwhile(insert, 0.01):
                count = len(written)
                wait(lambda count=count: len(written) > count + 20)
                old.ebla("standby", "demote", "--successor", status(new)["cluster_id"], "--yes")
                assert third.refusal("standby", "promote")["reason"] == "STANDBY"
                switch_over(target, new)
        assert new.rows("SELECT * FROM t ORDER BY n") == [list(row) for row in written]
        assert {table["name"]: table["id"] for table in new.ebla("table", "list")} == before
        written.extend(map(tuple, new.rows(f"INSERT INTO t (n) VALUES ({next(numbers)}) RETURNING *")))
        target.sync(old, third)
        assert old.ebla("standby", "demote", "--successor", status(new)["cluster_id"], "--yes")["state"] == "following"
        for site in (new, old, third):
            assert site.rows("SELECT * FROM t ORDER BY n") == [list(row) for row in written]
            wait(lambda site=site: site.rows("SELECT * FROM total") == [[len(written)]])
    first, second, last = target.timelines()
    assert [one["ended"] for one in (first, second, last)] == [True, True, False]
    assert (second["parent"], second["fork_ts"]) == (first["timeline"], first["until_ts"])
    target.restore(east, "--at", now(), "--table", "t", "--as", "copy")
    assert east.rows("SELECT count(*) FROM copy") == [[len(written)]]
    east.ebla("backup", "verify", "--from", target.url)


def post(site, path, body, key):
    with contextlib.closing(HTTPConnection(site.web)) as connection:
        connection.request("POST", f"/v1/{path}", json.dumps(body), {"Idempotency-Key": key})
        return json.load(connection.getresponse())


def test_the_writes_that_a_forced_promotion_loses_can_be_restored():
    east, west = Dev(), Dev()
    east.ebla("table", "create", "orders")
    east.ebla("table", "create", "quiet")
    target = Target(east)
    target.follow(west)
    token = f"{1:032x}-1-{now() >> 16:x}.{b'orders'.hex()}.{b'kept'.hex()}"
    dated = str(uuid.UUID(f"{now() >> 16:012x}70008000{1:012x}"))
    east.ebla("set", "orders", "kept", "v")
    target.sync(west)
    with target.gone():
        session = east.ebla("set", "orders", "lost", "v")["session"]
        west.ebla("standby", "promote", "--force", "--yes")
        west.ebla("set", "orders", "new", "v")
        assert values(west, "orders") == {"kept": "v", "new": "v"}
        assert west.refusal("get", "orders", "lost", "--session", session)["reason"] == "WRITE_LOST"
        assert west.refusal("outcome", token)["reason"] == "TOKEN_TOO_OLD"
        for path, table in (("tables/quiet:write", {}), ("transactions", {"table": "quiet"})):
            add = [{"type": "add", "key": "n", "delta": 1, **table}]
            assert post(west, path, add, dated)["reason"] == "TOKEN_TOO_OLD"
            assert post(west, path, add, "order 17")["ts"] == post(west, path, add, "order 17")["ts"]
    wait(lambda: "--rejoin" in east.run("status").stdout)

    target.sync()
    file = target.objects("data")[-1]
    whole = file.read_bytes()
    file.write_bytes(whole[::-1])
    refusal = east.refusal("standby", "create", "--from", target.url, "--rejoin", "--yes")["message"]
    assert "orders" in refusal
    assert "--accept-loss" in refusal
    assert (status(east)["state"], values(east, "orders")) == ("source", {"kept": "v", "lost": "v"})
    file.write_bytes(whole)

    lost = target.follow(east, "--rejoin", "--yes")["lost"]
    assert (lost["timeline"], lost["tables"]) == (target.id, ["beat", "orders"])
    assert values(east, "orders") == {"kept": "v", "new": "v"}
    target.restore(west, "--timeline", target.id, "--table", "orders", "--as", "orders_lost")
    target.source = west
    # Its first backup has failed while the target was gone, and would be retried only after a minute.
    target.schedule("--every", "2s")
    target.sync(east)
    assert values(east, "orders_lost") == {"kept": "v", "lost": "v"}
    assert tables(east) == tables(west)

    prune = "backup", "prune", "--to", target.url, "--timeline", target.id, "--yes"
    wait(lambda: "the last copy of the writes to beat, orders" in west.refusal(*prune)["message"])
    west.ebla(*prune, "--accept-loss")
    assert len(target.timelines()) == 1


def test_a_former_source_rejoins_a_successor_whose_schedule_was_set_anew():
    east, west = Dev(), Dev()
    east.ebla("table", "create", "quiet")
    target = Target(east)
    target.follow(west)
    target.sync(west)
    west.ebla("standby", "promote", "--force", "--yes")
    east.ebla("set", "beat", "lost", "v")
    target.source = west
    target.sync()
    west.ebla("backup", "schedule", "remove", "--to", target.url)
    west.ebla("set", "beat", "between", "v")
    target.schedule("--every", "1h")

    # The successor goes back to the former source only if the operator names that timeline.
    rejoin = "standby", "create", "--from", target.url, "--rejoin", "--yes"
    assert west.refusal(*rejoin)["reason"] == "BACKUP_NOT_FOUND"
    lost = east.ebla(*rejoin)["lost"]
    assert (lost["timeline"], lost["tables"]) == (target.id, ["beat"])
    target.restore(west, "--timeline", target.id, "--table", "beat", "--as", "beat_lost")
    target.sync(east)
    assert values(east, "beat") == {"between": "v", "n": 3}
    assert values(east, "beat_lost") == {"lost": "v", "n": 1}


def test_a_source_cannot_rejoin_a_rehearsal_and_a_loss_must_be_accepted(dev):
    target, west = Target(dev), Dev()
    target.follow(west)
    west.ebla("standby", "promote", "--force", "--yes")
    wait(lambda: len(list(target.path.glob("backups/*/manifest.json"))) == 2)
    catch_up(west, int(west.ebla("set", "beat", "rehearsal", "v")["ts"]))
    for file in (target.path / "timelines" / status(west)["timeline"] / "data").iterdir():
        file.unlink()
    rejoin = "standby", "create", "--from", target.url, "--rejoin", "--yes"
    assert "--accept-loss" in west.refusal(*rejoin, "--timeline", target.id)["message"]
    west.ebla(*rejoin, "--timeline", target.id, "--accept-loss")
    assert values(west, "beat") == {}
    assert "has given up" in dev.refusal(*rejoin)["message"]
    assert status(dev)["state"] == "source"


def test_a_mistaken_demotion_is_undone_in_the_same_cluster(dev):
    target, west = Target(dev), Dev()
    target.follow(west)
    demote = "standby", "demote", "--successor", status(west)["cluster_id"], "--yes"
    with ThreadPoolExecutor() as pool, target.gone():
        stuck = pool.submit(dev.run, *demote)
        wait(lambda: status(dev)["state"] == "demoting")
        dev.ebla("standby", "promote", "--force", "--yes")
        assert "taken this demotion back" in stuck.result().stderr
        assert status(dev)["state"] == "source"
    dev.ebla(*demote)
    waits_for(west, "promote")
    assert dev.refusal("set", "beat", "k", "v")["reason"] == "STANDBY"
    assert dev.refusal("standby", "promote")["reason"] == "STANDBY"
    dev.ebla("standby", "promote", "--force", "--yes")
    dev.ebla("set", "beat", "k", "v")
    target.sync(west)
    assert values(west, "beat")["k"] == "v"


def test_a_second_demotion_has_the_writes_and_settings_that_follow_the_first(dev):
    target, west, written, numbers = Target(dev), Dev(), set(), itertools.count()
    target.follow(west)

    def write():
        key = str(next(numbers))
        if "status" not in dev.http("tables/beat:write", [{"type": "set", "key": key, "value": "v"}]):
            written.add(key)

    with meanwhile(write, 0.005):
        dev.ebla("standby", "demote", "--successor", status(west)["cluster_id"], "--yes")
        dev.ebla("standby", "promote", "--force", "--yes")
        dev.ebla("table", "set", "beat", "--retention", "2h")
        count = len(written)
        wait(lambda: len(written) > count)
        dev.ebla("standby", "demote", "--successor", status(west)["cluster_id"], "--yes")
        wait(lambda: west.ebla("standby", "promote"))
    assert set(values(west, "beat")) == written
    wait(lambda: west.ebla("table", "describe", "beat")["retention_ms"] == 7_200_000)


def test_a_forced_promotion_first_applies_the_timeline_of_the_successor():
    east, west = Dev(), Dev()
    target, demote = Target(east), ("standby", "demote", "--successor", status(west)["cluster_id"], "--yes")
    target.follow(west)
    east.ebla(*demote)
    end(east.process)
    west.ebla("standby", "promote")
    west.ebla("set", "beat", "k", "v")
    target.source = west
    target.sync()
    end(west.process)
    east.start()
    east.ebla("standby", "promote", "--force", "--yes")
    assert values(east, "beat")["k"] == "v"


def test_a_standby_rejoins_a_schedule_that_was_set_anew_and_siblings_are_warned(dev):
    target, west, third = Target(dev), Dev(), Dev()
    target.follow(west)
    dev.ebla("backup", "schedule", "remove", "--to", target.url)
    dev.ebla("set", "beat", "k", "v")
    target.schedule("--every", "1h")
    target.follow(west, "--rejoin", "--yes")
    assert values(west, "beat")["k"] == "v"
    target.follow(third)
    for site in (west, third):
        site.ebla("standby", "promote", "--force", "--yes")
    wait(lambda: "has forked" in third.run("status").stdout)
    shutil.rmtree(target.path / "timelines" / status(dev)["timeline"])
    rejoin = "standby", "create", "--from", target.url, "--rejoin", "--yes", "--timeline", status(west)["timeline"]
    assert "cannot store its last writes" in dev.refusal(*rejoin)["message"]
