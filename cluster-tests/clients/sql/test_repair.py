"""Constraints after a loss or a partial restore, and the statements that must not lose or reveal data in silence."""

import json
import shutil
from pathlib import Path

import pytest

from harness import DEADLINE, Cluster, Dev, directory, master_key, shared, wait
from harness.postgresql import tool

from .oracle import Failure, outcome
from .test_isolation import owned

STALE = Failure("55000")


def encrypting():
    return Dev(*master_key())


@pytest.fixture
def ebla():
    return shared(encrypting)


def unchecked(ebla):
    """The warnings of `ebla status` about constraints."""
    return [warning for warning in json.loads(ebla.run("status").stdout)["warnings"] if "REINDEX" in warning]


def warnings(db, sql):
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute(sql)
    return " ".join(notices)


def test_an_unclean_recovery_is_repaired_and_replayed():
    ebla = Cluster(workers=1)
    db = owned(ebla.connect())
    db.execute("""CREATE TABLE users (id text PRIMARY KEY, mail text NOT NULL UNIQUE);
        CREATE TABLE teams (id text PRIMARY KEY); CREATE TABLE members (id text PRIMARY KEY, team text REFERENCES teams);
        CREATE TABLE guests (id text PRIMARY KEY, seat int UNIQUE, partner text REFERENCES guests);
        CREATE TABLE codes (id text PRIMARY KEY, code int UNIQUE);
        INSERT INTO users VALUES ('a', 'ann'), ('b', 'bea'), ('y', 'yan'), ('z', 'zoe');
        INSERT INTO guests VALUES ('a', 1), ('z', 2)""")
    for table in "users", "guests":
        wait(lambda table=table: ebla.split(table, "m"))
    ebla.settle()
    for tablet in ebla.ebla("tablet", "list"):
        wait(lambda tablet=tablet: ebla.ebla("tablet", "verify", tablet["id"]))
    *ahead, behind = ebla.servers
    ebla.processes[behind].terminate()
    ebla.processes[behind].wait()
    for sql in [
        "DELETE FROM users WHERE id > 'm'",
        "UPDATE users SET mail = CASE id WHEN 'a' THEN 'yan' ELSE 'zoe' END",
        "INSERT INTO teams VALUES ('red'), ('blue'); INSERT INTO members VALUES ('a', 'red'), ('b', 'blue')",
        """UPDATE guests SET seat = 0 WHERE id = 'a'; UPDATE guests SET seat = 1 WHERE id = 'z';
            UPDATE guests SET seat = 2 WHERE id = 'a'; INSERT INTO guests VALUES ('b', 3, 'y'), ('y', 4, 'b')""",
        "INSERT INTO codes VALUES ('a', 1), ('b', 2)",
        "INSERT INTO codes VALUES ('c', 3)",
    ]:
        db.execute(sql)
    wait(lambda: not ebla.ebla("transaction", "list")["prepared"])
    # The first tablet of users, and members, keep their writes.
    lost = [tablet["id"] for name in ("teams", "guests", "codes") for tablet in ebla.ebla("tablet", "list", name)]
    lost.append(ebla.ebla("tablet", "list", "users")[-1]["id"])
    for server in ahead:
        ebla.kill(server)
    ebla.start_server(behind)
    for tablet in lost:
        wait(lambda tablet=tablet: ebla.ebla("tablet", "recover", tablet, "--unclean", "--yes"))
    for server in ahead:
        ebla.start_server(server)
    ebla.settle()

    assert len(unchecked(ebla)) == 4
    assert db.execute("SELECT id FROM users WHERE mail = 'yan' ORDER BY id").fetchall() == [("a",), ("y",)]
    assert outcome(db, "INSERT INTO users VALUES ('c', 'new')") == STALE
    assert outcome(db, "INSERT INTO users VALUES ('c', 'ann') ON CONFLICT (mail) DO NOTHING") == STALE
    assert "REINDEX" in ebla.refusal("set", "users", "c", '{"mail": "new"}', *DEADLINE)["message"]
    refusal = outcome(db, "REINDEX TABLE users")
    assert refusal == Failure("23505") and "(mail)=(yan), (mail)=(zoe)" in refusal.message
    db.execute("DELETE FROM users WHERE id = 'y'")
    db.execute("UPDATE users SET mail = 'zed' WHERE id = 'z'; REINDEX TABLE users")
    db.execute("INSERT INTO users VALUES ('d', 'ann')")
    assert db.execute("SELECT id FROM users WHERE mail = 'zed'").fetchall() == [("z",)]
    assert outcome(db, "INSERT INTO users VALUES ('c', 'yan')") == Failure("23505")
    named = warnings(db, "REINDEX TABLE teams")
    assert "(team)=(red)" in named and "(team)=(blue)" in named and "orphans" in "".join(unchecked(ebla))

    def record(table, count=1):
        records = [it for it in ebla.ebla("lost", "list", "--table", table) if it.get("id")]
        assert len({it["tablet"] for it in records}) == count
        return records[0]["server"], records[0]["id"]

    db.execute("REINDEX INDEX codes_code_key; INSERT INTO codes VALUES ('x', 2)")
    assert "codes_code_key" in ebla.refusal("lost", "replay", *wait(lambda: record("codes")))["message"]
    assert db.execute("SELECT id FROM codes ORDER BY id").fetchall() == [("c",), ("x",)]
    ebla.output("lost", "replay", *wait(lambda: record("teams")))
    ebla.output("lost", "replay", *wait(lambda: record("guests", 2)))
    assert db.execute("SELECT seat FROM guests ORDER BY id").fetchall() == [(2,), (3,), (4,), (1,)]
    assert not warnings(db, "REINDEX DATABASE") and not unchecked(ebla)


def test_an_accepted_loss_needs_one_reindex(dev):
    options = dev.options

    def restart(*flags):
        dev.process.terminate()
        dev.process.wait()
        if flags:
            shutil.rmtree(f"{dev.place}/data/server-1/oplog")
        dev.options = [*options, *flags]
        dev.start()
        return owned(dev.connect())

    owned(dev.connect()).execute("""CREATE TABLE teams (id int PRIMARY KEY, code int UNIQUE);
        CREATE TABLE users (team int REFERENCES teams (code) ON DELETE CASCADE);
        INSERT INTO teams VALUES (1, 1); INSERT INTO users VALUES (1)""")
    db = restart("--accept-loss")
    for sql in "INSERT INTO teams VALUES (2, 2)", "INSERT INTO users VALUES (1)", "DELETE FROM teams":
        assert outcome(db, sql) == STALE, sql
    assert not warnings(db, "REINDEX TABLE users; REINDEX (VERBOSE) TABLE CONCURRENTLY teams")
    db = restart()
    assert not unchecked(dev)
    assert outcome(db, "INSERT INTO teams VALUES (2, 1)") == Failure("23505")
    db.execute("INSERT INTO users VALUES (1); DELETE FROM teams")
    assert db.execute("TABLE users").fetchall() == []


def test_a_partial_restore_is_linked(ebla):
    db, target = owned(ebla.connect()), f"file://{directory()}"
    db.execute("""CREATE TABLE customers (id int PRIMARY KEY); CREATE TABLE notes (id int);
        CREATE TABLE orders (id serial PRIMARY KEY, customer int REFERENCES customers ON DELETE CASCADE);
        INSERT INTO customers VALUES (1), (2), (3); INSERT INTO orders (customer) VALUES (1), (2), (3)""")
    ebla.ebla("backup", "create", "--to", target, "--wait")
    db.execute("DROP TABLE orders, notes")
    started = ebla.http("backups:restore", {"from": target, "table": "orders"})
    assert "orders_id_seq" in started["warnings"][0]
    ebla.ebla("job", "wait", started["job"])
    wait(lambda: not isinstance(outcome(db, "DELETE FROM orders WHERE id = 3"), Failure))
    db.execute("DELETE FROM customers WHERE id = 1")
    assert db.execute("SELECT customer FROM orders").fetchall() == [(2,)]

    db.execute("DROP TABLE orders")
    restored = ebla.ebla("backup", "restore", "--from", target, "--table", "orders", "--table", "notes")
    assert sorted(restored["tables"]) == ["notes", "orders", "orders_id_seq"]
    assert "(customer)=(1)" in restored["warnings"][-1] and unchecked(ebla)
    assert db.execute("INSERT INTO orders (customer) VALUES (3) RETURNING id").fetchall() == [(4,)]
    db.execute("DELETE FROM customers WHERE id = 3; DELETE FROM orders WHERE id = 1; REINDEX TABLE orders")
    assert db.execute("SELECT customer FROM orders").fetchall() == [(2,)] and not unchecked(ebla)


def test_an_altered_copy_gets_back_its_foreign_keys_and_views(ebla):
    db, target = owned(ebla.connect()), f"file://{directory()}"
    db.execute("""CREATE TABLE owners (id int PRIMARY KEY); INSERT INTO owners VALUES (1);
        CREATE TABLE pets (id int PRIMARY KEY, owner int REFERENCES owners ON DELETE CASCADE, vet int REFERENCES owners);
        INSERT INTO pets VALUES (1, 1); CREATE VIEW kennel AS SELECT id FROM pets""")
    ebla.ebla("backup", "create", "--to", target, "--table", "pets", "--wait")
    assert "kennel" in ebla.ebla("backup", "restore", "--from", target, "--table", "pets", "--as", "copy")["warnings"][0]
    db.execute("ALTER TABLE copy RENAME owner TO keeper; ALTER TABLE copy DROP CONSTRAINT pets_vet_fkey")
    db.execute("INSERT INTO copy VALUES (2, 9, 9)")
    ebla.ebla("table", "drop", "pets", "--force", "--yes")
    assert "pets_owner_fkey" in ebla.refusal("table", "rename", "copy", "pets")["message"]
    db.execute("UPDATE copy SET keeper = NULL WHERE id = 2")
    ebla.ebla("table", "rename", "copy", "pets")
    assert outcome(db, "INSERT INTO pets VALUES (3, 9)") == Failure("23503")
    db.execute("DELETE FROM owners")
    assert db.execute("TABLE kennel").fetchall() == [(2,)]


def test_a_dump_fails_rather_than_lose_data(ebla):
    db, value = owned(ebla.connect()), Path(directory(), "value")
    db.execute("SET row_security = off")
    ebla.typed("loose", "id text, n int", "{id}")
    ebla.ebla("schema", "set", "loose", "--columns", "id text, n int", "--key", "{id}", "--open")
    ebla.ebla("set", "loose", "a", '{"n": 1, "more": 2}')
    assert outcome(db, "TABLE loose") == Failure("55000")
    ebla.ebla("table", "create", "blobs")
    dump = [tool("pg_dump"), "--data-only", "--table=blobs", f"postgresql://{ebla.postgres}/ebla"]
    ebla.ebla("set", "blobs", "key", "text")
    assert ebla.execute(dump).returncode == 0
    for content, state, advice in (b"a\0b", "55000", "--exclude-table-data"), (b"\x80", "22021", "_value"):
        value.write_bytes(content)
        ebla.ebla("set", "blobs", "key", "--file", value)
        assert outcome(db, "TABLE blobs") == Failure(state), content
        done = ebla.execute(dump)
        assert done.returncode != 0 and advice in done.stderr


def test_feeds_block_only_the_fields_that_they_read(ebla):
    ebla.typed("shops", "id text, address struct(city text, zip int, street text)", "{id}")
    ebla.ebla("search", "set", "shops", "--text", "address.city")
    ebla.ebla("sql", "CREATE MATERIALIZED VIEW zips AS SELECT (address).zip, count(*)::int AS n FROM shops GROUP BY 1")
    change = "schema", "set", "shops", "--key", "{id}", "--columns"
    ebla.ebla(*change, "id text, address struct(floor int, city text, zip int)")
    ebla.ebla("set", "shops", "a", '{"address": {"floor": 1, "city": "Mari", "zip": 7}}')
    assert ebla.found("shops", "Mari", "--fresh") == ["a"] and ebla.rows("TABLE zips", "--fresh") == [[7, 1]]
    for kept, feed in ("zip int", "shops.search"), ("city text", "zips"):
        assert feed in ebla.refusal(*change, f"id text, address struct(floor int, {kept})")["message"]


def test_protection_covers_truncate(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE roots (id int PRIMARY KEY); CREATE TABLE leaves (root int REFERENCES roots)")
    ebla.ebla("table", "protect", "leaves")
    for sql in "TRUNCATE leaves", "TRUNCATE roots CASCADE":
        assert ebla.refusal("sql", sql)["reason"] == "TABLE_PROTECTED"
    ebla.ebla("table", "unprotect", "leaves")
    db.execute("TRUNCATE roots CASCADE")


def test_like_keeps_encryption(ebla):
    ebla.typed("secrets", "id text, n int", "{id}", "--encrypt")
    ebla.output("sql", "CREATE TABLE alike (LIKE secrets INCLUDING ALL); INSERT INTO alike VALUES ('a', 1)")
    assert ebla.ebla("table", "describe", "alike")["encrypted"] and ebla.rows("TABLE alike") == [["a", 1]]
    assert "encrypted" in ebla.refusal("sql", "CREATE TABLE revealing (LIKE secrets, UNIQUE (n))")["message"]
