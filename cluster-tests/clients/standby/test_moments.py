"""Continuous backups, and restores to a moment."""

import json
import os
import shutil

from harness import Dev, directory, end, wait

from .sites import Target, catch_up, now, tables, values, waits_for


def test_a_restore_gives_the_tables_definitions_and_rows_of_any_moment(dev):
    dev.rows("CREATE TABLE orders (id serial PRIMARY KEY, item text UNIQUE)")
    dev.rows("INSERT INTO orders (item) VALUES ('a'), ('b')")
    target = Target(dev)
    steps = [
        "INSERT INTO orders (item) VALUES ('c')",
        "ALTER TABLE orders ADD COLUMN n int DEFAULT 7",
        "DELETE FROM orders WHERE item = 'a'",
        "ALTER TABLE orders ALTER COLUMN n TYPE text",
        "TRUNCATE orders",
        "INSERT INTO orders (item) VALUES ('d')",
    ]
    moments = []
    for step in steps:
        dev.rows(step)
        moments.append((now(), dev.rows("SELECT * FROM orders ORDER BY id")))
    dev.rows("DROP TABLE orders")
    for number, (ts, rows) in enumerate(moments):
        target.restore(dev, "--at", ts, "--table", "orders", "--as", f"orders{number}")
        assert dev.rows(f"SELECT * FROM orders{number} ORDER BY id") == rows, steps[number]

    target.sync()
    dev.process.kill()
    other = Dev()
    target.restore(other, "--at", moments[2][0])
    assert tables(other) == ["beat", "orders", "orders_id_seq"]
    assert "unique" in other.refusal("sql", "INSERT INTO orders (item) VALUES ('b')")["message"]
    assert other.rows("INSERT INTO orders (item) VALUES ('e') RETURNING id > 3, n") == [[True, 7]]
    # A restored table is exported in full, so the last moment has it.
    target.restore(other, "--table", "orders0")
    assert other.rows("SELECT * FROM orders0 ORDER BY id") == moments[0][1]
    assert other.ebla("backup", "verify", "--from", target.url)["rounds"] > 0


def test_a_moment_of_an_earlier_timeline_names_it(dev):
    target = Target(dev)
    moment = now()
    target.sync()
    dev.ebla("backup", "schedule", "remove", "--to", target.url)
    target.schedule("--every", "1h")
    wait(lambda: target.timelines()[1]["from_ts"])
    flags = "--at", moment, "--table", "beat", "--as", "old"
    assert f"--timeline {target.id}" in dev.refusal("backup", "restore", "--from", target.url, *flags)["message"]
    target.restore(dev, *flags, "--timeline", target.id)


def test_a_prune_names_the_tables_of_a_timeline_without_a_backup(dev):
    target, west = Target(dev), Dev()
    target.follow(west)
    child = west.ebla("standby", "promote", "--force", "--yes")["timeline"]
    catch_up(west, int(west.ebla("set", "beat", "only here", "v")["ts"]))
    own = wait(lambda: west.ebla("backup", "list", "--to", target.url)[1:])
    end(west.process)
    shutil.rmtree(target.path / "backups" / own[0]["id"])
    refusal = dev.refusal("backup", "prune", "--to", target.url, "--timeline", child, "--min-age", "0s")
    assert "the writes to beat" in refusal["message"]


def test_bad_requests_name_their_cause(dev):
    empty = f"file://{directory()}"
    schedule = "backup", "schedule", "set", "--every", "1h", "--continuous", "--to"
    dev.ebla("table", "create", "t")
    assert dev.refusal(*schedule, empty, "--table", "t")["reason"] == "BAD_REQUEST"
    assert dev.refusal("backup", "restore", "--from", empty, "--at", now())["reason"] == "BACKUP_NOT_FOUND"
    assert dev.refusal("standby", "create", "--from", empty)["reason"] == "BACKUP_NOT_FOUND"
    before, target = now(), Target(dev)
    assert dev.refusal(*schedule, empty)["reason"] == "BAD_REQUEST"
    restore = "backup", "restore", "--from", target.url, "--table", "t", "--as", "u"
    (backup,) = dev.ebla("backup", "list", "--to", target.url)
    assert dev.refusal(*restore, "--at", now(), "--id", backup["id"])["reason"] == "BAD_REQUEST"
    early = dev.refusal(*restore, "--at", before)
    assert (early["reason"], early["after"]) == ("TIMESTAMP_OUT_OF_RANGE", target.timeline()["from_ts"])
    late = dev.refusal(*restore, "--at", "2100-01-01T00:00:00Z")
    assert late["reason"] == "TIMESTAMP_OUT_OF_RANGE"
    assert int(late["before"]) <= int(target.timeline()["until_ts"])
    own = dev.ebla("standby", "status")["cluster_id"]
    for successor in (own, "west"):
        assert dev.refusal("standby", "demote", "--successor", successor, "--yes")["reason"] == "BAD_REQUEST"

    other = Dev()
    other.ebla("table", "create", "own")
    assert other.refusal("standby", "create", "--from", target.url)["reason"] == "TABLE_EXISTS"
    other.ebla(*schedule, target.url)
    assert other.refusal("standby", "create", "--from", target.url, "--rejoin", "--yes")["reason"] == "WRONG_CLUSTER"
    several = Dev().refusal("standby", "create", "--from", target.url)
    assert several["reason"] == "WRONG_CLUSTER"
    assert all(one["timeline"] in several["message"] for one in target.timelines())


def test_a_target_that_is_gone_delays_no_write_and_loses_none(dev):
    dev.ebla("table", "create", "t", "--retention", "1s")
    target = Target(dev)
    target.sync()
    moments = []
    with target.gone():
        for number in range(3):
            dev.ebla("set", "t", "k", number)
            moments.append(now())
        waits_for(dev, str(target.path))
        dev.ebla("table", "drop", "t", "--purge", "--yes")
        end(dev.process)
    dev.start()
    catch_up(dev)
    for number, ts in enumerate(moments):
        target.restore(dev, "--at", ts, "--table", "t", "--as", f"t{number}")
        assert values(dev, f"t{number}") == {"k": str(number)}


def test_a_damaged_or_missing_round_fails_restores_and_verify(dev):
    dev.ebla("table", "create", "t")
    target = Target(dev)
    for number in range(3):
        dev.ebla("set", "t", number, "v")
        target.sync()
    dev.ebla("backup", "schedule", "remove", "--to", target.url)
    assert target.timeline()["ended"]
    restore = "backup", "restore", "--from", target.url, "--table", "t", "--as", "u"
    for path in (target.objects("data")[0], target.objects("rounds")[-3]):
        whole = path.read_bytes()
        for content in (whole[:40] + bytes([whole[40] ^ 1]) + whole[41:], None):
            path.write_bytes(content) if content else path.unlink()
            assert path.name in dev.refusal("backup", "verify", "--from", target.url)["message"]
            message = dev.refusal(*restore)["message"]
            assert path.name in message
            assert f"--at {path.stem.partition('-')[0]}" in message
            wait(lambda: "u" not in tables(dev))
        path.write_bytes(whole)
    assert dev.ebla(*restore)["rows"] is None
    assert len(values(dev, "u")) == 3
    assert dev.ebla("backup", "log")[-1]["rows"] is None


def test_the_last_moment_outlasts_damage_to_its_backup_its_head_and_earlier_rounds(dev):
    dev.ebla("table", "create", "t")
    dev.ebla("set", "t", "first", "v")
    target = Target(dev)
    dev.ebla("set", "t", "second", "v")
    target.sync()
    early = target.objects("rounds")[-1]
    target.sync()
    newest = dev.ebla("backup", "create", "--to", target.url, "--wait")["id"]
    dev.ebla("set", "t", "third", "v")
    target.sync()
    dev.process.kill()
    other, backup = Dev(), target.path / "backups" / newest
    (file,) = table_files(backup, "t")
    head = target.path / "timelines" / target.id / "timeline.json"
    cases = [(file, file.read_bytes()[::-1], newest), (file, None, newest), (backup / "manifest.json", b"{", newest)]
    for number, (path, content, named) in enumerate([*cases, (head, None, "head"), (early, None, "")]):
        kept = path.rename(target.path / "kept")
        if content:
            path.write_bytes(content)
        restored = target.restore(other, "--table", "t", "--as", f"t{number}")
        assert list(values(other, f"t{number}")) == ["first", "second", "third"], path
        assert any(named in warning for warning in restored["warnings"]), restored
        kept.rename(path)


def table_files(backup, name):
    manifest = json.loads((backup / "manifest.json").read_text())["manifest"]
    (table,) = (table for table in manifest["tables"] if table["name"] == name)
    return [backup / file["name"] for part in table["parts"] for file in part["files"]]


def test_retention_deletes_old_rounds_and_prune_an_old_timeline(dev):
    dev.ebla("table", "create", "t")
    target = Target(dev)
    dev.ebla("set", "t", "k", "v")
    target.sync()
    target.expire()
    prune = "backup", "prune", "--to", target.url, "--timeline", target.id, "--yes"
    assert "still writes" in dev.refusal(*prune)["message"]
    dev.ebla("set", "t", "l", "w")
    dev.ebla("backup", "schedule", "remove", "--to", target.url)
    file = target.objects("data")[-1]
    stray = file.with_stem(file.stem[:-16] + "0" * 16)
    shutil.copy(file, stray)
    dev.ebla("backup", "prune", "--to", target.url, "--min-age", "0s", "--yes")
    assert not stray.exists()
    dev.ebla("backup", "verify", "--from", target.url)
    target.restore(dev, "--table", "t", "--as", "u")
    assert values(dev, "u") == {"k": "v", "l": "w"}
    dev.ebla(*prune)
    assert target.timelines() == []


def test_a_damaged_head_blocks_only_its_own_timeline(dev):
    target = Target(dev)
    head = target.path / "timelines" / target.id / "timeline.json"
    head.write_text("{")
    wait(lambda: "error" not in target.timeline())
    dev.ebla("backup", "schedule", "remove", "--to", target.url)
    head.write_text("{")
    target.schedule("--every", "1h")
    assert [("error" in one) for one in target.timelines()] == [False, True]
    wait(lambda: target.restore(dev, "--table", "beat", "--as", "copy"))
    dev.ebla("backup", "prune", "--to", target.url, "--timeline", target.id, "--yes")
    assert len(target.timelines()) == 1


def test_a_table_that_is_dropped_and_undropped_within_a_round_is_restored(dev):
    dev.ebla("table", "create", "t")
    dev.ebla("set", "t", "k", "v")
    target = Target(dev)
    with target.gone():
        dev.ebla("table", "drop", "t", "--purge", "--yes")
        dev.ebla("table", "undrop", "t")
    target.sync()
    target.restore(dev, "--table", "t", "--as", "u")
    assert values(dev, "u") == {"k": "v"}


def test_a_restore_without_a_moment_takes_the_later_of_timeline_and_backup(dev):
    dev.ebla("table", "create", "t")
    target = Target(dev)
    dev.ebla("set", "t", "k", "in a round")
    dev.ebla("backup", "schedule", "remove", "--to", target.url)
    assert target.restore(dev, "--table", "t", "--as", "u")["timeline"] == target.id
    dev.ebla("set", "t", "k", "in a backup")
    dev.ebla("backup", "create", "--to", target.url, "--wait")
    assert target.restore(dev, "--table", "t", "--as", "v")["timeline"] is None
    assert (values(dev, "u"), values(dev, "v")) == ({"k": "in a round"}, {"k": "in a backup"})
    dev.ebla("backup", "create", "--to", target.url, "--table", "t", "--wait")
    (warning,) = target.restore(dev, "--table", "t", "--as", "w")["warnings"]
    assert "lacks the tables beat" in warning


def test_a_source_stays_a_primary_while_it_restores_a_moment(dev):
    dev.ebla("table", "create", "t")
    dev.ebla("set", "t", "k", os.urandom(40_000).hex())
    target = Target(dev)
    job = target.restore(dev, "--table", "t", "--as", "u", "--rate", "1KiB", "--no-wait")["job"]
    with dev.connect() as session:
        # A new feed makes the worker list the tables.
        session.execute("CREATE TABLE v (id int PRIMARY KEY, n int)")
        session.execute("CREATE INDEX CONCURRENTLY ON v (n)")
        assert session.execute("SELECT pg_is_in_recovery(), pg_try_advisory_lock(1)").fetchone() == (False, True)
    dev.ebla("job", "cancel", job)
