"""A table stays itself through rewrites, renames and drops."""

import concurrent.futures
import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import EBLA, ROOT, TIMEOUT_S, Dev, directory, shared, spawn, wait
from harness.clusters import master_key

from .oracle import Failure, outcome
from .test_isolation import owned

SWAP = "CREATE TABLE fresh (id int PRIMARY KEY); INSERT INTO fresh TABLE {0}; DROP TABLE {0}; ALTER TABLE fresh RENAME TO {0}"


def start():
    return Dev(*master_key())


@pytest.fixture
def ebla():
    return shared(start)


@pytest.fixture
def db(ebla):
    return owned(ebla.connect())


def moment(ebla):
    """A timestamp in a later millisecond than all earlier changes, and an earlier one than all later changes."""
    ebla.run("table", "create", "clock")
    return ebla.ebla("set", "clock", "k", "v")["ts"]


def retired(ebla, name):
    tables = ebla.ebla("table", "list", "--system")
    return [table["state"] for table in tables if re.fullmatch(rf"ebla\.retired\.\d+\.{name}", table["name"])]


def test_a_write_behind_a_drop_reaches_the_copy(ebla, db):
    db.execute("CREATE TABLE swapped (id int PRIMARY KEY); INSERT INTO swapped VALUES (1)")
    db.execute("BEGIN; " + SWAP.format("swapped"))
    with ThreadPoolExecutor() as pool:
        insert = pool.submit(owned(ebla.connect()).execute, "INSERT INTO swapped VALUES (2)")
        wait(lambda: insert.done() or ebla.http("transactions")["waiters"])
        db.execute("COMMIT")
        insert.result()
    assert ebla.rows("TABLE swapped ORDER BY id") == [[1], [2]]


def test_truncate_behind_a_swap_empties_the_new_table(ebla, db):
    db.execute("CREATE TABLE live AS SELECT 1 AS id; CREATE TABLE next AS SELECT 2 AS id")
    db.execute("BEGIN; ALTER TABLE live RENAME TO former; ALTER TABLE next RENAME TO live")
    with ThreadPoolExecutor() as pool:
        truncate = pool.submit(owned(ebla.connect()).execute, "TRUNCATE live")
        wait(lambda: ebla.http("transactions")["waiters"])
        db.execute("COMMIT")
        truncate.result()
    assert (ebla.rows("TABLE former"), ebla.rows("TABLE live")) == ([[1]], [])


@pytest.mark.parametrize("change", [SWAP, "DROP TABLE {0}; COMMIT; CREATE TABLE {0} (id int PRIMARY KEY)"])
def test_an_earlier_read_of_a_reused_name_fails(ebla, db, change):
    name, report = f"sales{len(change)}", owned(ebla.connect())
    db.execute(f"CREATE TABLE {name} (id int PRIMARY KEY); INSERT INTO {name} VALUES (1)")
    then = moment(ebla)
    report.execute(f"BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE {name}")
    db.execute(change.format(name))
    assert outcome(report, f"SELECT count(*) FROM {name}") == Failure("40001")
    assert ebla.refusal("range", name, "--at", then)["reason"] == "TIMESTAMP_OUT_OF_RANGE"
    assert ebla.refusal("watch", name, "--since", then)["reason"] == "WATCH_TOO_OLD"


@pytest.mark.parametrize("definition", ["ALTER TABLE {0} ADD n int DEFAULT 0", "CREATE TABLE {0}_more (n int); COMMIT"])
def test_definitions_keep_the_conditions_of_writes(ebla, db, definition):
    """A rewrite fails by itself. Before cluster version 5, its commit would not notice the lost lock."""
    name = f"seat{len(definition)}"
    db.execute(f"CREATE TABLE {name} (name text PRIMARY KEY, guest text)")
    db.execute(f"BEGIN; INSERT INTO {name} VALUES ('front', 'ann')")
    ebla.ebla("set", name, "front", '{"guest": "bob"}', "--if-absent")
    assert outcome(db, definition.format(name)) == Failure("40001")
    assert ebla.rows(f"TABLE {name}") == [["front", "bob"]]
    assert ebla.refusal("table", "describe", f"{name}_more")["reason"] == "TABLE_NOT_FOUND"


def test_a_rewrite_keeps_the_snapshot_of_a_table_that_was_read(ebla, db):
    db.execute("CREATE TABLE seen (id int PRIMARY KEY, n int); INSERT INTO seen VALUES (1, 1)")
    for read, expected in ("TABLE seen", Failure("40001")), ("SELECT 1", [(3,)]):
        db.execute(f"BEGIN ISOLATION LEVEL REPEATABLE READ; {read}")
        ebla.rows("UPDATE seen SET n = n + 1")
        failed = outcome(db, "ALTER TABLE seen ALTER n TYPE bigint")
        assert (failed if isinstance(failed, Failure) else db.execute("SELECT n FROM seen").fetchall()) == expected
        db.execute("ROLLBACK")
    db.execute("""BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE seen; ALTER TABLE seen ADD UNIQUE (n);
        ALTER TABLE seen ALTER n TYPE bigint; COMMIT""")


def test_a_rewrite_undoes_no_setting(ebla, db):
    db.execute("CREATE TABLE tuned (id int PRIMARY KEY)")
    db.execute("BEGIN; ALTER TABLE tuned ADD a int DEFAULT 1")
    for change in ("set", "tuned", "--split-load", 77), ("protect", "tuned"), ("drop", "tuned", "--yes"):
        assert wait(lambda change=change: "is altering" in ebla.refusal("table", *change, "--timeout", "1s")["message"])
    db.execute("COMMIT; BEGIN; ALTER TABLE tuned ADD b int")
    ebla.ebla("table", "set", "tuned", "--split-load", 77)
    assert outcome(db, "ALTER TABLE tuned ADD c int DEFAULT 1") == Failure("40001")


def test_a_drop_of_several_tables_is_atomic(ebla, db):
    db.execute("CREATE TABLE one (id int PRIMARY KEY); CREATE TABLE two (id int PRIMARY KEY)")
    db.execute("BEGIN; ALTER TABLE two ADD v int DEFAULT 0")
    other = owned(ebla.connect())
    other.execute("SET statement_timeout = 1000")
    assert outcome(other, "DROP TABLE one, two") == Failure("57014")
    assert ebla.rows("TABLE one") == []


@pytest.mark.parametrize("begin", ["", "BEGIN; "])
def test_a_drop_that_has_waited_keeps_a_new_parent(ebla, db, begin):
    name, other = f"parent{len(begin)}", owned(ebla.connect())
    db.execute(f"CREATE TABLE {name} (id int PRIMARY KEY)")
    db.execute(f"BEGIN; CREATE TABLE of_{name} (id int PRIMARY KEY, parent int REFERENCES {name})")
    with ThreadPoolExecutor() as pool:
        drop = pool.submit(outcome, other, f"{begin}DROP TABLE {name}")
        assert not concurrent.futures.wait([drop], timeout=0.5).done
        db.execute("COMMIT")
        assert drop.result() == Failure("2BP01")


@pytest.mark.parametrize(
    ("name", "first", "second"),
    [
        ("unindexed", "CREATE INDEX ON {0} (v)", "ALTER TABLE {0} DROP v"),
        ("narrowed", "CREATE VIEW {0}_v AS SELECT v FROM {0}", "ALTER TABLE {0} DROP v"),
        ("unjoined", "CREATE VIEW {0}_v AS SELECT v, w FROM {0}, {0}_w", "DROP TABLE {0}_w"),
    ],
)
def test_no_view_or_index_commits_without_its_columns(ebla, db, name, first, second):
    db.execute(f"CREATE TABLE {name} (id int PRIMARY KEY, v int); CREATE TABLE {name}_w (w int)")
    db.execute("BEGIN; " + first.format(name))
    ebla.rows(second.format(name))
    assert outcome(db, "COMMIT") == Failure("40001")


def test_no_view_or_index_overtakes_the_drop_of_its_column(ebla, db):
    db.execute("CREATE TABLE slimmed (id int PRIMARY KEY, v int)")
    db.execute("BEGIN; ALTER TABLE slimmed DROP v")
    assert ebla.refusal("sql", "CREATE VIEW slimmed_v AS SELECT v FROM slimmed")["sqlstate"] == "40001"
    with ThreadPoolExecutor() as pool:
        index = pool.submit(ebla.refusal, "sql", "CREATE INDEX ON slimmed (v)")
        assert not concurrent.futures.wait([index], timeout=0.5).done
        db.execute("COMMIT")
        assert index.result()["sqlstate"] == "42703"


def test_a_watch_ends_with_its_name(ebla):
    ebla.ebla("table", "create", "news")
    ebla.ebla("set", "news", "a", "first")
    watch = spawn(ebla.line("watch", "news", "--snapshot"), f"{directory()}/log", stdout=subprocess.PIPE)
    assert any(b"first" in line for line in watch.stdout)
    ebla.ebla("table", "rename", "news", "internal")
    ebla.ebla("set", "internal", "b", "confidential")
    assert b"confidential" not in watch.stdout.read() and watch.wait(TIMEOUT_S) != 0


def test_no_reader_gets_a_dropped_column(ebla, db):
    db.execute("CREATE TABLE wages (id text PRIMARY KEY, n int, pay text); INSERT INTO wages VALUES ('a', 1, 'secret')")
    written = ebla.ebla("get", "wages", "a")["ts"]
    ebla.ebla("table", "protect", "wages")
    assert ebla.refusal("sql", "ALTER TABLE wages DROP pay")["reason"] == "TABLE_PROTECTED"
    ebla.ebla("table", "unprotect", "wages")
    db.execute("ALTER TABLE wages DROP pay")
    for command in ("get", "wages", "a"), ("export", "wages"), ("sql", "SELECT convert_from(_value, 'UTF8') FROM wages"):
        assert b"secret" not in ebla.output(*command)
    assert ebla.refusal("get", "wages", "a", "--at", written)["reason"] == "TIMESTAMP_OUT_OF_RANGE"
    assert ebla.refusal("set", "wages", "b", '{"pay": "secret"}')["reason"] == "SCHEMA_MISMATCH"
    ebla.ebla("schema", "set", "wages", "--columns", "id text, n int", "--key", "{id}", "--open")
    assert "ebla schema set" in ebla.refusal("sql", "ALTER TABLE wages DROP n")["message"]


def test_vacuum_full_removes_the_values_of_removed_fields(ebla, db):
    db.execute("CREATE TABLE pay (id text PRIMARY KEY, pay text); INSERT INTO pay VALUES ('a', 'secret')")
    ebla.ebla("schema", "set", "pay", "--columns", "id text not null", "--key", "{id}")
    oid, before = ebla.rows("SELECT 'pay'::regclass::oid"), ebla.ebla("table", "describe", "pay")
    assert before["dropped_columns"] == ["pay"]
    assert outcome(db, "BEGIN; VACUUM FULL pay") == Failure("25001")
    db.execute("ROLLBACK")
    db.execute("VACUUM (FULL false) pay")
    assert b"secret" in ebla.output("get", "pay", "a")
    db.execute("VACUUM (FULL, ANALYZE) pay")
    after = ebla.ebla("table", "describe", "pay")
    assert b"secret" not in ebla.output("get", "pay", "a") and "dropped_columns" not in after
    assert after["oid"] == before["id"] != after["id"] and ebla.rows("SELECT 'pay'::regclass::oid") == oid
    assert retired(ebla, "pay") == ["replaced"]
    assert ebla.refusal("table", "undrop", "pay", "--as", "old")["reason"] == "TABLE_NOT_FOUND"
    ebla.ebla("table", "purge", "pay", "--yes")
    assert retired(ebla, "pay") == [] and ebla.rows("TABLE pay") == [["a"]]


def test_the_keys_of_a_table_are_destroyed_in_all_its_backups(ebla, db):
    ebla.typed("cards", "id int, card text", "{id}", "--encrypt")
    db.execute("INSERT INTO cards VALUES (1, 'secret')")
    ebla.ebla("table", "rotate-key", "cards")
    target, ids = f"file://{directory()}", []
    for change in "ALTER TABLE cards ADD a int DEFAULT 1", "DROP TABLE cards":
        assert ebla.ebla("table", "describe", "cards")["key"]["number"] == 2
        ids.append(ebla.ebla("backup", "create", "--to", target, "--table", "cards", "--wait")["id"])
        db.execute(change)
    restore = "backup", "restore", "--from", target, "--table", "cards", "--as"
    assert ebla.ebla(*restore, "cards2") and ebla.rows("TABLE cards2") == [[1, "secret", 1]]
    ebla.ebla("table", "destroy-key", "cards", "--yes")
    for backup in ids:
        assert "destroyed" in ebla.refusal(*restore, "cards3", "--id", backup)["message"]


def test_a_dropped_table_returns_until_its_retention_ends(ebla, db):
    db.execute("CREATE TABLE owners (id int PRIMARY KEY); INSERT INTO owners VALUES (1), (2)")
    db.execute("CREATE TABLE pets (id serial PRIMARY KEY, owner int REFERENCES owners ON DELETE CASCADE)")
    db.execute("INSERT INTO pets (owner) VALUES (1), (2); CREATE VIEW animals AS TABLE pets")
    db.execute("DROP TABLE pets CASCADE")
    assert {"pets", "pets_id_seq"} <= {table["name"] for table in ebla.ebla("table", "list", "--dropped")}
    db.execute("CREATE TABLE pets (other int)")
    assert ebla.refusal("table", "undrop", "pets")["reason"] == "TABLE_EXISTS"
    ebla.ebla("table", "drop", "pets", "--purge", "--yes")
    assert ebla.http("tables/pets:undrop", {}, "POST")["warnings"] == []
    db.execute("INSERT INTO pets (owner) VALUES (1); DELETE FROM owners WHERE id = 2")
    assert ebla.rows("SELECT owner FROM animals") == [[1], [1]]
    ebla.ebla("table", "set", "pets", "--retention", "1s", "--yes")
    db.execute("DROP TABLE pets CASCADE")
    wait(lambda: retired(ebla, "pets") == [])


def test_every_drop_can_be_undone(ebla):
    for number, kind in enumerate([("--shape", "rows"), ("--kind", "memory")]):
        ebla.ebla("table", "create", name := f"undone{number}", *kind)
        ebla.ebla("set", name, "k", "v")
        assert ebla.http(f"tables/{name}", None, "DELETE")["state"] == "dropped"
        ebla.ebla("table", "undrop", name)
        assert ebla.ebla("get", name, "k")["value"] == "v"
        ebla.ebla("table", "drop", name, "--purge", "--yes")
        assert ebla.refusal("table", "undrop", name)["reason"] == "TABLE_NOT_FOUND"


def test_no_command_drops_what_others_need(ebla, db):
    db.execute("""CREATE TYPE mood AS ENUM ('ok'); CREATE TABLE lands (id int PRIMARY KEY); CREATE TABLE zones (z int);
        CREATE TABLE cities (id serial PRIMARY KEY, land int REFERENCES lands, moods mood[]);
        CREATE VIEW atlas AS SELECT id, z FROM cities, zones""")
    needs = {"lands": "cities_land_fkey", "cities_id_seq": '"id"', "mood": "cities", "zones": "atlas", "cities": "atlas"}
    for table, dependent in needs.items():
        assert dependent in ebla.refusal("table", "drop", table, "--purge", "--yes")["message"]
    db.execute("DROP TABLE zones CASCADE")
    for table in "cities", "cities_id_seq", "lands", "mood":
        ebla.ebla("table", "drop", table, "--yes")


def test_a_shorter_rule_needs_consent(ebla):
    ebla.ebla("table", "create", "lanes", "--shape", "log")
    ebla.ebla("table", "create", "cells", "--shape", "wide")
    ebla.ebla("family", "create", "cells", "f")
    assert "--yes" in ebla.refusal("family", "set", "cells", "f", "--keep", "age=6m")["message"]
    for flag, shorter, longer in ("--keep", "6m", "off"), ("--keep-lane", "1MiB", "2MiB"), ("--retention", "1m", "1h"):
        assert "--yes" in ebla.refusal("table", "set", "lanes", flag, shorter)["message"]
        change = {flag[2:].replace("-", "_"): shorter}
        assert ebla.http("tables/lanes:set", change, "POST")["status"] == 400
        assert ebla.http("tables/lanes:set", change | {"yes": True}, "POST")["name"] == "lanes"
        ebla.ebla("table", "set", "lanes", flag, longer)


def test_a_table_returns_beside_its_successor(ebla, db):
    create = "CREATE TABLE bills (id serial PRIMARY KEY); CREATE VIEW all_bills AS TABLE bills"
    db.execute(create + "; INSERT INTO bills DEFAULT VALUES")
    db.execute("DROP TABLE bills CASCADE")
    db.execute(create)
    assert "lacks its views" in ebla.ebla("table", "undrop", "bills", "--as", "old_bills")["warnings"][0]
    db.execute("DROP TABLE bills CASCADE")
    db.execute("INSERT INTO old_bills DEFAULT VALUES")
    ebla.ebla("table", "rename", "old_bills", "bills")
    assert ebla.rows("SELECT count(*) FROM all_bills") == [[2]]
    db.execute("DROP TABLE bills CASCADE")
    assert outcome(db, "SELECT nextval('old_bills_id_seq')") == Failure("42P01")


def test_backups_outlast_drops_and_rewrites():
    ebla, target = Dev(), f"file://{directory()}"
    db = owned(ebla.connect())
    for name in "rewritten", "dropped", "purged":
        db.execute(f"CREATE TABLE {name} (id int PRIMARY KEY); INSERT INTO {name} VALUES (1)")
    ebla.ebla("table", "create", "cache", "--shape", "redis", "--retention", "1s")
    moment(ebla)
    # It slows the backup down.
    ebla.ebla("set", "clock", "ballast", os.urandom(2000).hex())
    then = moment(ebla)
    db.execute("ALTER TABLE rewritten ADD a int DEFAULT 1")
    db.execute("ALTER TABLE rewritten RENAME TO renamed; DROP TABLE dropped")
    assert ebla.ebla("backup", "create", "--to", target, "--table", "renamed", "--at", then, "--wait")["tables"] == 1
    wait(lambda: int(moment(ebla)) >> 16 > (int(then) >> 16) + 1100)
    assert "--allow-partial" in ebla.refusal("backup", "create", "--to", target, "--at", then)["message"]
    backup = ebla.ebla("backup", "create", "--to", target, "--at", then, "--rate", "1KiB", "--allow-partial")
    assert "table cache keeps old versions for 1s" in backup["warnings"][0]
    ebla.ebla("table", "drop", "purged", "--purge", "--yes")
    ebla.ebla("job", "wait", backup["job"])
    wait(lambda: retired(ebla, "purged") == [])
    for name in "rewritten", "dropped", "purged":
        ebla.ebla("backup", "restore", "--from", target, "--id", backup["id"], "--table", name, "--as", f"old_{name}")
        assert ebla.rows(f"TABLE old_{name}") == [[1]]


def test_a_schedule_follows_a_rename_and_skips_a_dropped_table():
    # The schedule writes to the target until the cluster stops, so the target comes first and is removed last.
    target, ebla = f"file://{directory()}", Dev()
    db = owned(ebla.connect())
    db.execute("CREATE TABLE small (id int); CREATE TABLE gone (id int)")
    ebla.ebla("backup", "schedule", "set", "--to", target, "--every", "1s", "--table", "small", "--table", "gone")
    db.execute("ALTER TABLE small RENAME TO little; DROP TABLE gone")
    wait(lambda: ebla.run("backup", "restore", "--from", target, "--table", "little", "--as", "copy").returncode == 0)
    status = ebla.run("status")
    assert "skip table gone" in status.stdout + status.stderr

    def changed(*flags):
        schedule = ebla.ebla("backup", "schedule", "set", "--to", target, *flags)
        return [schedule[field] for field in ("every_s", "keep", "rate", "continuous")] + [len(schedule["tables"])]

    assert changed("--keep", 100, "--rate", "1MiB") == [1, 100, 1 << 20, False, 3]
    assert changed("--every", "1h") == [3600, 100, 1 << 20, False, 3]
    assert "--yes" in ebla.refusal("backup", "schedule", "set", "--to", target, "--keep", 9)["message"]
    assert changed("--all-tables", "--no-rate", "--continuous") == changed() == [3600, 100, None, True, 0]
    assert changed("--no-continuous", "--table", "little") == [3600, 100, None, False, 1]


@pytest.mark.parametrize(
    ("mistake", "repair"),
    [
        ("DELETE FROM orders", "DELETE"),
        ("TRUNCATE orders", "DELETE"),
        ("ALTER TABLE orders ALTER price TYPE int", "migration"),
        ("DROP TABLE orders", "DROP"),
    ],
)
def test_the_runbook_undoes_a_mistake(ebla, db, mistake, repair):
    page = (ROOT / "docs/runbook.md").read_text()
    first, *cases = page.split("\n## Undo a mistake\n")[1].split("\n## ")[0].split("\n### ")
    case = next(case for case in cases if repair in case.splitlines()[0])
    commands = re.findall(r"```sh\n(.*?)```", case if repair == "DROP" else first + case, re.DOTALL)
    db.execute("DROP TABLE IF EXISTS orders; DROP SEQUENCE IF EXISTS orders_id_seq")
    db.execute("CREATE TABLE orders (id serial PRIMARY KEY, price numeric(9,2)); INSERT INTO orders (price) VALUES (10.25)")
    variables = {"EBLA_ENDPOINTS": ebla.master, "EBLA_TIMEOUT": f"{TIMEOUT_S}s", "TARGET": f"file://{directory()}"}
    variables["BEFORE"] = moment(ebla)
    db.execute(mistake)
    script = f'ebla() {{ "{EBLA}" "$@"; }}\n' + "".join(commands)
    subprocess.run(["sh", "-ec", script], check=True, env={**os.environ, **variables})
    db.execute("INSERT INTO orders (price) VALUES (0.5)")
    assert outcome(db, "SELECT price FROM orders").rows == [["0.50"], ["10.25"]]
