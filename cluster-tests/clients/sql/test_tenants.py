"""Tenants with a database each never meet, also when a name goes to another owner."""

import os
import random
import uuid
from pathlib import Path

import psycopg
import pytest

from harness import Client, Dev, directory, postgres, shared, size, wait

from .oracle import Failure, outcome
from .test_isolation import owned


def closed_cluster():
    return Dev("--auth", "required")


@pytest.fixture
def admin():
    return shared(closed_cluster)


@pytest.fixture
def name():
    return f"db{uuid.uuid4().hex[:8]}"


class Tenant(Client):
    """The holder of a new token."""

    def __init__(self, admin, right):
        file = Path(directory(), "token")
        self.secret = admin.ebla("token", "create", uuid.uuid4().hex, "--allow", right)["secret"]
        file.write_text(self.secret)
        super().__init__(admin.master, "--token-file", file)
        self.postgres = admin.postgres

    def session(self, database, user="app"):
        return owned(self.connect(dbname=database, user=user, password=self.secret))

    def dropped(self):
        return [table["name"] for table in self.ebla("table", "list", "--dropped")]


def owner(admin, name):
    tenant = Tenant(admin, f"read,write,operate {name}:")
    tenant.ebla("sql", f"CREATE DATABASE {name}")
    return tenant


@pytest.mark.parametrize("first_step", ["token", "database"])
def test_the_next_owner_of_a_name_gets_no_dropped_table(admin, name, first_step):
    first, table = owner(admin, name), f"{name}:public:contacts"
    first.ebla("sql", f"CREATE TABLE {name}.public.contacts AS SELECT 1 AS id")
    first.ebla("sql", f"DROP DATABASE {name}")
    assert table in first.dropped()
    if first_step == "database":
        admin.ebla("sql", f"CREATE DATABASE {name}")
    second = Tenant(admin, f"read,write,operate {name}:")
    assert second.dropped() == []
    for command in ("undrop", table), ("undrop", table, "--as", f"{table}2"), ("purge", f"{name}:", "--yes"):
        assert second.refusal("table", *command)["reason"] == "TABLE_NOT_FOUND"
    if first_step == "database":
        assert "earlier database" in admin.refusal("table", "undrop", table)["message"]
        admin.ebla("sql", f"DROP DATABASE {name}")
        admin.ebla("table", "undrop", table, "--as", f"{name}_rescued")
        assert admin.rows(f"TABLE {name}_rescued") == [[1]]
    else:
        assert table in admin.ebla("table", "undrop", f"{name}:")["others"]
        assert admin.rows(f"TABLE {name}.public.contacts") == [[1]]


def test_a_stranger_cannot_enter_or_hinder_a_database(admin, name):
    tenant, stranger = owner(admin, name), Tenant(admin, f"read,write,operate other_{name}:")
    for database in name, "never_created":
        with pytest.raises(psycopg.OperationalError, match="permission denied for database"):
            stranger.session(database)
        for sql in "CREATE DATABASE", "DROP DATABASE IF EXISTS", "REINDEX DATABASE":
            assert outcome(stranger.session("postgres"), f"{sql} {database}") == Failure("42501")
    assert outcome(stranger.session("ebla"), "SELECT pg_advisory_lock(1)") == Failure("42501")
    Tenant(admin, f"room {name}:/").session(name).execute("LISTEN news")
    assert Tenant(admin, "read notes").session("ebla").execute("SELECT pg_try_advisory_xact_lock(1)").fetchone() == (True,)
    tenant.ebla("sql", f"DROP DATABASE {name} WITH (FORCE)")


def test_no_session_outlives_its_database(admin, name):
    tenant = owner(admin, name)
    old = Tenant(admin, f"read,write {name}:").session(name)
    old.execute("SELECT pg_advisory_lock(5)")
    tenant.session("postgres").execute(f"DROP DATABASE {name} WITH (FORCE)")
    tenant.ebla("sql", f"CREATE DATABASE {name}")
    new = tenant.session(name)
    new.execute("CREATE TABLE items (id int PRIMARY KEY)")
    with pytest.raises(psycopg.OperationalError):
        old.execute("INSERT INTO items VALUES (1)")
    wait(lambda: new.execute("SELECT pg_try_advisory_lock(5)").fetchone() == (True,))


def test_commands_take_a_whole_database_or_refuse_it(admin, name):
    tenant, whole = owner(admin, name), f"{name}:"
    db = tenant.session(name)
    db.execute("CREATE TABLE orders (id serial PRIMARY KEY, n int); INSERT INTO orders VALUES (1, 1)")
    tenant.ebla("table", "protect", whole)
    for sql in "DROP SCHEMA public CASCADE", "DROP TABLE orders", "TRUNCATE orders", "ALTER TABLE orders DROP n":
        assert outcome(db, sql) == Failure("55000"), sql
    assert tenant.refusal("table", "drop", f"{whole}public:orders", "--purge", "--yes")["reason"] == "TABLE_PROTECTED"
    db.execute("ALTER TABLE orders ALTER n TYPE bigint")
    tenant.ebla("table", "unprotect", whole)
    settings = [("table", "set", whole, *flags) for flags in (("--retention", "2h"), ("--ttl", "1h"), ("--auto-merge", "off"))]
    for command in [*settings, ("set", whole, "k", "v"), ("export", whole), ("table", "usage", whole), ("watch", whole)]:
        done = tenant.run(*command)
        assert done.returncode and "whole database" in done.stderr, command
    db.close()
    tenant.ebla("sql", f"DROP DATABASE {name}")
    tenant.ebla("table", "undrop", whole)
    assert "exists already" in tenant.ebla("table", "undrop", f"{whole}public:orders")["warnings"][0]
    assert tenant.rows(f"TABLE {name}.public.orders") == [[1, 1]]
    tenant.ebla("sql", f"DROP DATABASE {name}")
    tenant.ebla("table", "purge", whole, "--yes")
    assert tenant.dropped() == []


# A word in braces is replaced by one of its choices. Both tenants use the same names.
WORDS = {"s": ["public", "app", "acme"], "t": ["notes", "tags"], "n": ["1", "2", "3"]}
STATEMENTS = [
    *["CREATE SCHEMA {s}", "CREATE TABLE {s}.{t} (id int PRIMARY KEY)", "INSERT INTO {t} VALUES ({n})"] * 3,
    *["TABLE {t}", "TABLE {s}.{t}", "SET search_path = {s}, public", "SELECT current_schemas(false)::text"] * 2,
    "CREATE TABLE {t} (id int PRIMARY KEY)",
    "DROP SCHEMA {s} CASCADE",
    "DROP TABLE {t}",
    "ALTER TABLE {s}.notes RENAME TO tags",
    'SET search_path = "$user", public',
    "SELECT count(*) FROM public.notes JOIN {s}.notes USING (id)",
    "SELECT pg_try_advisory_lock({n})",
    "SELECT pg_advisory_unlock_all()::text",
    "SELECT schemaname::text, tablename::text FROM pg_tables WHERE schemaname !~ '^pg_|^information'",
]


class Home:
    """Two sessions in a new database of Ebla, and two in one of PostgreSQL."""

    def __init__(self, admin, name):
        self.name, self.tenant, first = name, owner(admin, name), postgres()
        # `$user` means this role there.
        first.execute("DO $$ BEGIN CREATE ROLE app SUPERUSER; EXCEPTION WHEN OTHERS THEN END $$")
        self.sessions = [(self.tenant.session(name), theirs) for theirs in (first, first.connect())]
        for _, theirs in self.sessions:
            theirs.execute("SET ROLE app")

    def check_alone(self):
        db = self.sessions[0][0]
        assert {*db.execute("SELECT datname FROM pg_database")} == {("ebla",), (self.name,)}
        assert {*db.execute("SELECT datname FROM pg_stat_activity")} == {(self.name,)}
        assert all(table.startswith(f"{self.name}:") for table in self.tenant.dropped())


@pytest.mark.parametrize("seed", [int(os.environ.get("SEED", "0")) + it for it in range(size(1, 20))])
def test_each_tenant_sees_what_it_would_see_alone_in_postgresql(admin, name, seed):
    rng, homes = random.Random(seed), [Home(admin, f"{name}_{it}") for it in "ab"]
    for step in range(1, 241):
        place = rng.randrange(2)
        if step % 80 == 0:
            homes[place].check_alone()
            homes[place].tenant.ebla("sql", f"DROP DATABASE {homes[place].name} WITH (FORCE)")
            homes[place] = Home(admin, homes[place].name)
            assert homes[place].tenant.dropped() == []
        sql = rng.choice(STATEMENTS).format(**{word: rng.choice(choices) for word, choices in WORDS.items()})
        ours, theirs = (outcome(db, sql) for db in rng.choice(homes[place].sessions))
        assert ours == theirs, f"step {step}: {sql}"
