"""Constraints hold for key-value writes, under concurrency and faults, and in backups."""

import contextlib
import json
import random
import time
from collections import Counter
from pathlib import Path

import psycopg
import pytest

from harness import DEADLINE, Client, Cluster, Dev, directory, meanwhile, size, wait

from .oracle import Failure, outcome
from .test_isolation import owned

SCHEMA = """CREATE TABLE teams (id text PRIMARY KEY, code int UNIQUE CHECK (code >= 0));
    CREATE TABLE users (id text PRIMARY KEY, team text REFERENCES teams ON DELETE CASCADE, n serial);
    INSERT INTO teams VALUES ('a', 1); INSERT INTO users VALUES ('u', 'a')"""


def assert_enforced(ebla):
    for name, *command in [
        ("teams_code_key", "set", "teams", "b", '{"code": 1}'),
        ("teams_code_check", "set", "teams", "b", '{"code": -1}'),
        ("users_team_fkey", "set", "users", "v", '{"team": "z", "n": 0}'),
        ("users_team_fkey", "delete", "teams", "a"),
    ]:
        error = ebla.refusal(*command, *DEADLINE)
        assert error["reason"] == "CONSTRAINT_VIOLATED" and name in error["message"]


def test_key_value_writes_are_checked(dev):
    db = owned(dev.connect())
    db.execute(SCHEMA)
    assert_enforced(dev)
    dev.ebla("set", "teams", "b", '{"code": 2}')
    dev.load("teams", {"b": {"code": 3}, "c": {"code": 4}})
    db.execute("INSERT INTO teams VALUES ('d', 2)")
    with pytest.raises(psycopg.errors.UniqueViolation):
        db.execute("INSERT INTO teams VALUES ('e', 3)")
    loaded = dev.run("load", "teams", "-", "--format", "jsonl", input=json.dumps({"id": "e", "code": 4}))
    assert loaded.returncode == 1 and "teams_code_key" in loaded.stderr
    assert "constraint" in dev.refusal("delete-range", "teams", "a", "z", "--yes")["message"]
    assert "constraint" in dev.refusal("set", "teams", "f", "{}", "--ttl", "1h")["message"]
    assert b"entry" not in dev.output("range", "teams")
    db.execute("CREATE TABLE logins (id text PRIMARY KEY); CREATE TABLE carts (login text REFERENCES logins)")
    assert "time to live" in dev.refusal("set", "logins", "a", "{}", "--ttl", "1h")["message"]


def test_a_restore_and_a_rename_keep_constraints_and_sequences(dev):
    owned(dev.connect()).execute(SCHEMA)
    place, other = directory(), Dev()
    dev.ebla("backup", "create", "--to", f"file://{place}", "--wait")
    other.ebla("backup", "restore", "--from", f"file://{place}")
    assert_enforced(other)
    other.ebla("table", "rename", "teams", "groups")
    assert other.rows("INSERT INTO users VALUES ('v', 'a') RETURNING n") == [[2]]
    other.ebla("table", "rename", "groups", "teams")
    assert_enforced(other)


def test_a_restored_copy_takes_the_children_of_its_name(dev):
    db, target = owned(dev.connect()), f"file://{directory()}"
    db.execute(SCHEMA + "; ALTER TABLE users RENAME TO earlier")
    dev.ebla("backup", "create", "--to", target, "--wait")
    dev.ebla("backup", "restore", "--from", target, "--table", "teams", "--as", "copy")
    dev.ebla("table", "rename", "earlier", "users")
    dev.ebla("table", "drop", "teams", "--force", "--yes")
    assert "foreign key" in dev.refusal("sql", "CREATE TABLE teams (id text)")["message"]
    db.execute("CREATE TABLE expiring (id text PRIMARY KEY)")
    dev.ebla("set", "expiring", "a", "{}", "--ttl", "1h")
    assert "time to live" in dev.refusal("table", "rename", "expiring", "teams")["message"]
    assert "status" not in dev.http("tables/copy:rename", {"to": "teams"})
    assert_enforced(dev)


def test_rights():
    ebla = Dev("--secure")
    for statement in SCHEMA.split(";"):
        ebla.ebla("sql", statement)
    token = Path(directory(), "token")
    token.write_text(ebla.ebla("token", "create", "app", "--allow", "read,write users")["secret"])
    app = Client(ebla.master, "--tls-ca", ebla.ca, "--token-file", token)
    assert app.rows("INSERT INTO users VALUES ('v', 'a') RETURNING n") == [[2]]
    assert "users_team_fkey" in app.refusal("sql", "INSERT INTO users VALUES ('w', 'z')")["message"]
    for command in ("sql", "ALTER TABLE users DROP CONSTRAINT users_team_fkey"), ("table", "rename", "teams", "users2"):
        assert app.refusal(*command)["reason"] == "PERMISSION_DENIED"
    token.write_text(ebla.ebla("token", "create", "owner", "--allow", "read,write,operate teams")["secret"])
    refusal = app.refusal("table", "drop", "teams", "--yes")
    assert refusal["reason"] == "SCHEMA_CONFLICT" and "users" not in refusal["message"]


def test_a_right_to_a_prefix():
    ebla = Dev("--auth", "required")
    admin = owned(ebla.connect(password=ebla.token_file.read_text().strip()))
    admin.execute("""CREATE TABLE kinds (id int PRIMARY KEY); INSERT INTO kinds VALUES (1);
        CREATE TABLE tags (owner text, id int, name text UNIQUE, kind int REFERENCES kinds, PRIMARY KEY (owner, id));
        CREATE TABLE uses (owner text, tag text REFERENCES tags (name) ON DELETE CASCADE, PRIMARY KEY (owner, tag));
        INSERT INTO tags VALUES ('ann', 1, 'own'), ('ann', 2, 'shared'), ('bob', 1, 'hidden');
        INSERT INTO uses VALUES ('ann', 'own'), ('bob', 'shared');
        CREATE TABLE notes (id serial PRIMARY KEY, root int CHECK (root = id))""")
    rights = "--allow", "read,write tags/ann/", "--allow", "read,write uses/ann/", "--allow", "read,write notes"
    ann = owned(ebla.connect(password=ebla.ebla("token", "create", "ann", *rights)["secret"]))
    upsert = "INSERT INTO tags VALUES ({}) ON CONFLICT (name) DO {}".format
    for sql, expected in [
        (upsert("'ann', 3, 'new', 1", "NOTHING"), "INSERT 0 1"),
        (upsert("'ann', 3, 'hidden'", "NOTHING"), "INSERT 0 0"),
        (upsert("'ann', 3, 'own'", "UPDATE SET kind = 1"), "INSERT 0 1"),
        (upsert("'ann', 3, 'hidden'", "UPDATE SET kind = 1"), "42501"),
        (upsert("'bob', 3, 'hidden'", "NOTHING"), "42501"),
        ("INSERT INTO tags VALUES ('ann', 3, 'hidden')", "23505"),
        ("INSERT INTO tags VALUES ('ann', 3, 'new', 2)", "23503"),
        ("UPDATE tags SET name = 'new' WHERE owner = 'ann' AND id = 2", "23503"),
        ("DELETE FROM tags WHERE owner = 'ann' AND id = 2", "42501"),
        ("INSERT INTO notes (root) VALUES (lastval())", "INSERT 0 1"),
        ("INSERT INTO notes VALUES (DEFAULT, currval('notes_id_seq')), (90, 90)", "INSERT 0 2"),
        ("INSERT INTO notes VALUES (setval('notes_id_seq', 50))", "42501"),
    ]:
        got = outcome(ann, f"BEGIN; {sql}")
        assert (got.state if isinstance(got, Failure) else got.tag) == expected and "bob" not in repr(got), sql
        ann.execute("ROLLBACK")
    # A wait would reveal that the name exists.
    admin.execute("BEGIN; DELETE FROM tags WHERE owner = 'bob'")
    assert outcome(ann, upsert("'bob', 3, 'hidden'", "NOTHING")) == Failure("42501")
    admin.execute("ROLLBACK")
    ann.execute("BEGIN; DELETE FROM tags WHERE owner = 'ann' AND id = 1; INSERT INTO tags VALUES ('ann', 1, 'own', 1)")
    assert outcome(admin, "TABLE kinds FOR UPDATE NOWAIT") == Failure("55P03")
    ann.execute("COMMIT")
    assert admin.execute("TABLE uses").fetchall() == [("bob", "shared")]


def test_a_migration_writes_with_its_own_rights():
    ebla = Dev("--secure")
    ebla.ebla("sql", "CREATE TABLE versions (id int PRIMARY KEY)")
    for right, rows in ("read", []), ("read,write", [[1]]):
        rights = "--allow", "read,write,operate made", "--allow", f"{right} versions"
        secret = ebla.ebla("token", "create", right[-4:], *rights)["secret"]
        with ebla.connect(password=secret) as db, contextlib.suppress(psycopg.errors.InsufficientPrivilege):
            db.execute("CREATE TABLE made (id int); INSERT INTO versions VALUES (1)")
        assert ebla.rows("TABLE versions") == rows


def test_concurrent_writers_break_no_constraint_through_failovers_and_splits():
    ebla, seen = Cluster(workers=1), Counter()
    db = owned(ebla.connect())
    db.execute(SCHEMA)
    violations = """SELECT (SELECT count(code) - count(DISTINCT code) FROM teams), count(n) - count(DISTINCT n),
        count(*) FILTER (WHERE t.id IS NULL) FROM users LEFT JOIN teams t ON t.id = team"""
    statements = [
        "INSERT INTO teams VALUES ('{}', {})",
        "INSERT INTO teams VALUES ('{}', {}) ON CONFLICT (code) DO NOTHING",
        "UPDATE teams SET code = {} WHERE id = '{}'",
        "DELETE FROM teams WHERE code = {}",
        "INSERT INTO users VALUES ('{}', '{}')",
        "UPDATE users SET team = '{}' WHERE id = '{}'",
    ]

    def writer(seed):
        own, rng = owned(ebla.connect()), random.Random(seed)

        def write():
            chosen = rng.choices(statements, k=rng.randint(1, 2))
            try:
                own.execute(";".join(sql.format(rng.randrange(6), rng.randrange(6)) for sql in chosen))
                seen["done"] += 1
            except (psycopg.IntegrityError, psycopg.OperationalError) as error:
                seen[error.sqlstate] += 1

        return write

    def proceed():
        goal = seen["done"] + size(12, 60)
        while seen["done"] < goal:
            assert wait(lambda: db.execute(violations).fetchone()) == (0, 0, 0)
            time.sleep(size(0.2, 0.05))

    with contextlib.ExitStack() as writers:
        for seed in range(5):
            writers.enter_context(meanwhile(writer(seed)))
        for table, server in zip(["teams", "users"], ebla.servers, strict=False):
            proceed()
            wait(lambda table=table: ebla.ebla("tablet", "split", ebla.ebla("tablet", "list", table)[0]["id"], "--at", "3"))
            ebla.kill(server)
            proceed()
            ebla.start_server(server)
            ebla.settle()
        wait(lambda: seen["23505"] and seen["23503"])
    # No entry outlives its row.
    db.execute("DELETE FROM teams")
    db.execute("INSERT INTO teams SELECT n::text, n FROM generate_series(0, 5) n")
    db.execute("DELETE FROM teams")


def test_a_generated_column_holds_for_copy_and_key_value_writes(dev):
    db = owned(dev.connect())
    db.execute("CREATE TABLE t (id text PRIMARY KEY, twice int GENERATED ALWAYS AS (2 * n) STORED, n int)")
    with db.cursor().copy("COPY t FROM STDIN") as copy:
        copy.write("a\t1\n")
    with db.cursor().copy("COPY t TO STDOUT") as copy:
        assert [*copy.rows()] == [("a", "1")]
    assert "the value 4" in dev.refusal("set", "t", "b", '{"n": 2}')["message"]
    dev.ebla("set", "t", "b", '{"n": 2, "twice": 4}')
    assert dev.rows("SELECT sum(twice) FROM t") == [[6]]
