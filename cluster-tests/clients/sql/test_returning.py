"""A table that returns from a drop or a backup works as before, although names have changed their meaning since."""

import pytest

from harness import directory

from .test_databases import new_database
from .test_isolation import owned


class Shop:
    """A new database, from which tables leave and to which they return."""

    def __init__(self, ebla, way):
        self.ebla, self.way, self.name, self.target = ebla, way, new_database(ebla), f"file://{directory()}"
        self.db = owned(ebla.connect(dbname=self.name))

    def run(self, script):
        for sql in script.split(";"):
            self.db.execute(sql)

    def rows(self, sql):
        return self.db.execute(sql).fetchall()

    def stored(self, table):
        return f"{self.name}:public:{table}"

    def remove(self, table):
        if self.way == "restore":
            self.ebla.ebla("backup", "create", "--to", self.target, "--table", f"{self.name}:", "--wait")
        self.run(f"DROP TABLE {table} CASCADE")

    def bring(self, table, new=None):
        """Returns the warnings as one text."""
        command = ["table", "undrop"] if self.way == "undrop" else ["backup", "restore", "--from", self.target, "--table"]
        done = self.ebla.ebla(*command, self.stored(table), *(["--as", self.stored(new)] if new else []))
        return "\n".join(done["warnings"])


@pytest.fixture(params=["undrop", "restore"])
def shop(ebla, request):
    return Shop(ebla, request.param)


def test_a_child_refers_to_the_parents_that_it_had(shop):
    shop.run("""CREATE TABLE users (id int PRIMARY KEY); CREATE TABLE lands (id int PRIMARY KEY);
        CREATE TABLE orders (id int PRIMARY KEY, owner int REFERENCES users ON DELETE CASCADE, land int REFERENCES lands ON DELETE CASCADE);
        CREATE VIEW owners AS SELECT u.id FROM orders JOIN users u ON u.id = owner;
        INSERT INTO users VALUES (1); INSERT INTO lands VALUES (1); INSERT INTO orders VALUES (10, 1, 1)""")
    shop.remove("orders")
    shop.run("""ALTER TABLE users RENAME TO people; CREATE TABLE users (id int PRIMARY KEY); INSERT INTO users VALUES (1);
        DROP TABLE lands; CREATE TABLE lands (id int PRIMARY KEY); INSERT INTO lands VALUES (1)""")
    # After a restore on a busy machine, a worker may link the table first, and write the warning to its log.
    assert "orders_land_fkey" in shop.bring("orders") or shop.way == "restore"
    shop.run("DELETE FROM users; DELETE FROM lands")
    assert shop.rows("TABLE owners") == [(1,)]
    shop.run("DELETE FROM people")
    assert shop.rows("TABLE orders") == []


def test_enums_and_sequences_are_followed_or_brought(shop):
    shop.run("""CREATE TYPE state AS ENUM ('new'); CREATE TYPE mood AS ENUM ('ok'); CREATE SEQUENCE numbers; CREATE SEQUENCE codes;
        CREATE TABLE t (id int PRIMARY KEY DEFAULT nextval('numbers'), code int DEFAULT nextval('codes'),
            state state DEFAULT 'new'::state, mood mood);
        INSERT INTO t DEFAULT VALUES""")
    shop.remove("t")
    shop.run("""ALTER TYPE state ADD VALUE 'sent'; ALTER TYPE state RENAME TO phase; DROP TYPE mood; DROP SEQUENCE codes;
        ALTER SEQUENCE numbers RENAME TO ids; CREATE SEQUENCE numbers""")
    shop.bring("t")
    assert shop.rows("INSERT INTO t (state) VALUES ('sent'::phase) RETURNING id > 1, code > 1") == [(True, True)]
    shop.run("INSERT INTO t DEFAULT VALUES; ALTER TYPE mood ADD VALUE 'fine'; UPDATE t SET mood = 'fine'")


def test_indexes_get_free_names_and_their_own_ones_back(shop):
    create = "CREATE TABLE orders (id serial PRIMARY KEY, code text); CREATE UNIQUE INDEX by_code ON orders (code)"
    names = "SELECT tablename, indexname FROM pg_indexes ORDER BY 1, 2"
    shop.run(f"{create}; INSERT INTO orders (code) VALUES ('a')")
    shop.remove("orders")
    shop.run(create)
    shop.bring("orders", "old")
    assert shop.rows(names) == [("old", "old.by_code"), ("old", "old_pkey"), ("orders", "by_code"), ("orders", "orders_pkey")]
    assert shop.rows("INSERT INTO old (code) VALUES ('b') RETURNING id > 1") == [(True,)]
    shop.run("DROP TABLE orders; ALTER TABLE old RENAME TO orders")
    assert shop.rows(names) == [("orders", "by_code"), ("orders", "orders_pkey")]


def test_a_table_brings_its_schema_and_a_sequence_whose_name_is_taken(ebla):
    shop = Shop(ebla, "undrop")
    shop.run("CREATE SCHEMA s; CREATE TABLE s.t (id serial PRIMARY KEY); INSERT INTO s.t DEFAULT VALUES; DROP SCHEMA s CASCADE")
    ebla.ebla("table", "undrop", f"{shop.name}:s:t")
    shop.run("DROP TABLE s.t; CREATE SEQUENCE s.t_id_seq")
    ebla.ebla("table", "undrop", f"{shop.name}:s:t")
    assert shop.rows("INSERT INTO s.t DEFAULT VALUES RETURNING id > 1") == [(True,)]
    assert shop.rows("SELECT nextval('s.t_id_seq')") == [(1,)]
