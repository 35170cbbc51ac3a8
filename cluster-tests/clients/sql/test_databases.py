"""Databases and schemas: their names, catalogs, rights and backups."""

import uuid
from pathlib import Path

import psycopg
import pytest

from harness import Client, Dev, directory, shared
from harness.oracle import postgres
from harness.postgresql import tool

from .test_isolation import owned
from .test_sessions import compare

SETUP = """DROP SCHEMA IF EXISTS jobs, "Old Jobs", spare CASCADE | DROP TABLE IF EXISTS queue, users CASCADE
    | CREATE SCHEMA jobs | CREATE TYPE jobs.state AS ENUM ('new', 'done')
    | CREATE TABLE users (id int PRIMARY KEY) | CREATE TABLE queue (note text)
    | CREATE TABLE jobs.queue (id serial PRIMARY KEY, name text UNIQUE NOT NULL, owner int REFERENCES users,
        state jobs.state DEFAULT 'new' CHECK (state <> 'done'::jobs.state OR owner > 0))
    | INSERT INTO users VALUES (1) | INSERT INTO queue VALUES ('public') | INSERT INTO jobs.queue (name) VALUES ('a')"""
SCRIPTS = {
    "names": """TABLE queue | TABLE jobs.queue | SELECT jobs.queue.id, queue.name FROM jobs.queue WHERE id = 1
        | UPDATE jobs.queue SET owner = 1 WHERE queue.id = 1 RETURNING jobs.queue.state | SELECT nextval('jobs.queue_id_seq')
        | INSERT INTO jobs.queue (name) VALUES ('a') ON CONFLICT (name) DO UPDATE SET name = queue.name || '!' RETURNING name
        | INSERT INTO jobs.queue (name) VALUES ('a!') | INSERT INTO jobs.queue (name, owner) VALUES ('b', 2) | DELETE FROM users
        | WITH queue AS (SELECT 7) SELECT * FROM queue, jobs.queue q | SELECT 'new'::jobs.state | SELECT 'new'::state
        | TABLE nope.queue | TRUNCATE nope.queue | CREATE TABLE nope.t (n int) | DROP TABLE IF EXISTS nope.t | SELECT 'a'::nope.e
        | DELETE FROM staging.public.queue | TRUNCATE jobs.queue | TABLE queue | CREATE SCHEMA jobs | CREATE SCHEMA pg_x
        | CREATE SCHEMA IF NOT EXISTS jobs | CREATE SCHEMA "Old Jobs" | CREATE TABLE "Old Jobs"."It's: é" (id serial PRIMARY KEY)
        | INSERT INTO "Old Jobs"."It's: é" DEFAULT VALUES RETURNING id | SELECT pg_get_serial_sequence('"Old Jobs"."It''s: é"', 'id')""",
    "paths": """PREPARE p AS SELECT count(*) FROM queue WHERE false OR (SELECT count(*) FROM users) = 1 | INSERT INTO queue VALUES ('b')
        | EXECUTE p | SET search_path = spare, jobs, public | EXECUTE p | SELECT current_schema(), current_schemas(true)
        | TABLE queue | TABLE public.queue | SELECT 'new'::state, nextval('queue_id_seq') | CREATE VIEW names AS SELECT name FROM queue
        | CREATE TABLE users (id int PRIMARY KEY, boss int REFERENCES users) | INSERT INTO users VALUES (2, 1)
        | CREATE SCHEMA spare | CREATE TABLE queue (n int) | TABLE queue | TABLE names | DROP TABLE queue | TABLE queue
        | CREATE TEMP TABLE t (n int) | INSERT INTO t VALUES (1) RETURNING n | DROP TABLE t
        | SET search_path = '' | TABLE queue | CREATE TABLE t (n int) | TABLE jobs.names | RESET search_path | TABLE names | EXECUTE p""",
    "changes": """CREATE INDEX by_owner ON jobs.queue (owner) | CREATE INDEX by_owner ON queue (note) | DROP INDEX jobs.by_owner
        | DROP INDEX jobs.by_owner | ALTER INDEX jobs.queue_pkey RENAME TO key | ALTER TABLE jobs.queue RENAME TO work
        | ALTER TYPE jobs.state RENAME TO phase | INSERT INTO jobs.work (name) VALUES ('b') RETURNING * | TABLE queue
        | CREATE TABLE jobs.copy AS TABLE jobs.work | CREATE VIEW seen AS SELECT name FROM jobs.work | DROP SCHEMA jobs
        | BEGIN | DROP SCHEMA jobs CASCADE | TABLE jobs.work | ROLLBACK | TABLE seen | DROP SCHEMA jobs CASCADE | TABLE seen
        | DROP SCHEMA jobs | DELETE FROM users | BEGIN | CREATE SCHEMA spare | CREATE TABLE spare.t (n int) | ROLLBACK | TABLE spare.t
        | BEGIN | CREATE DATABASE within | ROLLBACK | DROP DATABASE nope | DROP DATABASE IF EXISTS nope | CREATE DATABASE postgres""",
    "literals": """CREATE VIEW outer_one AS SELECT 'queue'::regclass::text AS name FROM users | SET search_path = jobs, public
        | CREATE VIEW inner_one AS SELECT 'queue'::regclass::text AS a, regclass 'queue_pkey'::text AS b, 'queue'::text::regclass::text AS c,
            CAST('pg_class' AS regclass)::text AS d, '1259'::regclass::text AS e, '-'::regclass::text AS f FROM users
        | CREATE TABLE log (kind oid DEFAULT 'queue'::regclass::oid, n int DEFAULT nextval('queue_id_seq'::regclass))
        | TABLE outer_one | TABLE inner_one | RESET search_path | TABLE outer_one | TABLE jobs.inner_one
        | INSERT INTO jobs.log DEFAULT VALUES RETURNING kind::regclass::text, n""",
    "identities": """CREATE VIEW v AS SELECT 'jobs.queue'::regclass::text AS name FROM users
        | CREATE TABLE jobs.log (kind text DEFAULT 'queue'::regclass::text) | ALTER TABLE jobs.queue RENAME TO work
        | ALTER TABLE queue RENAME TO notes | CREATE TABLE queue (n int) | TABLE v | INSERT INTO jobs.log DEFAULT VALUES RETURNING kind
        | DROP TABLE notes | DROP TABLE notes CASCADE | INSERT INTO jobs.log DEFAULT VALUES RETURNING kind
        | DROP TABLE jobs.work | DROP TABLE jobs.work CASCADE | TABLE v""",
    "namesakes": """SELECT note, name FROM queue, jobs.queue | SELECT public.queue.note, jobs.queue.* FROM queue JOIN jobs.queue ON true
        | SELECT queue.note FROM queue, jobs.queue | SELECT queue.* FROM queue, jobs.queue | SELECT 1 FROM queue, public.queue
        | SELECT 1 FROM jobs.queue, users queue | UPDATE queue SET note = jobs.queue.name FROM jobs.queue RETURNING note
        | CREATE VIEW v AS SELECT jobs.queue.name, public.queue.note FROM queue, jobs.queue | TABLE v""",
    "colons": """CREATE INDEX "a:b:c" ON queue (note) | CREATE UNIQUE INDEX "ebla:jobs:u" ON queue (note)
        | CREATE INDEX CONCURRENTLY "x:y:z" ON queue (note) | CREATE INDEX "a:b:c" ON jobs.queue (owner)
        | ALTER INDEX "a:b:c" RENAME TO "d:e:f" | ALTER INDEX "x:y:z" RENAME TO plain
        | SELECT schemaname, indexname FROM pg_indexes WHERE tablename = 'queue' | SELECT 1 FROM pg_database WHERE datname = 'd'
        | DROP INDEX "d:e:f" | DROP INDEX "ebla:jobs:u" | DROP INDEX plain | DROP INDEX jobs."a:b:c" | DROP INDEX "a:b:c"
        | SELECT schemaname, indexname FROM pg_indexes WHERE tablename = 'queue'""",
    "catalog": """CREATE VIEW jobs.v AS SELECT name FROM jobs.queue
        | SELECT nspname, relname, relkind FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace WHERE relname ~ '^queue'
        | SELECT schema_name FROM information_schema.schemata WHERE schema_name !~ '^pg_' | SELECT 'jobs'::regnamespace::text
        | SELECT table_schema, column_default, udt_schema, udt_name FROM information_schema.columns WHERE table_name = 'queue'
        | SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'jobs.queue'::regclass AND contype <> 'c'
        | SELECT schemaname, indexdef FROM pg_indexes WHERE tablename = 'queue' | SELECT 'jobs.state[]'::regtype::text
        | SELECT DISTINCT refobjid::regclass::text FROM pg_depend JOIN pg_rewrite r ON r.oid = objid WHERE ev_class = 'jobs.v'::regclass
        | SET search_path = jobs | SELECT 'queue'::regclass::text, 'public.users'::regclass::text, 'state'::regtype::text
        | SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 'queue'::regclass""",
}


def new_database(ebla):
    name = f"db{uuid.uuid4().hex[:8]}"
    ebla.ebla("sql", f"CREATE DATABASE {name}")
    return name


@pytest.mark.parametrize("is_default", [True, False])
@pytest.mark.parametrize("name", SCRIPTS)
def test_scripts(ebla, name, is_default):
    ours = owned(ebla.connect(dbname="ebla" if is_default else new_database(ebla), options="-c timezone=UTC"))
    compare([ours, owned(shared(postgres).connect())], f"{SETUP} | {SCRIPTS[name]}".split(" | "))


def test_databases_share_no_table_lock_or_notification(ebla):
    one, other = (owned(ebla.connect(dbname=name)) for name in (new_database(ebla), "postgres"))
    for number, db in enumerate((one, other)):
        db.execute(f"CREATE TABLE apart (n int PRIMARY KEY); INSERT INTO apart VALUES ({number}); LISTEN news")
        assert db.execute("SELECT pg_try_advisory_lock(7)").fetchone() == (True,)
    one.execute("TRUNCATE apart; NOTIFY news, 'one'")
    other.execute("NOTIFY news, 'other'")
    for db, payload in ((one, "one"), (other, "other")):
        heard = []
        db.add_notify_handler(heard.append)
        db.execute("NOTIFY news, 'last'")
        while not heard or heard[-1].payload != "last":
            db.execute("SELECT pg_sleep(0.01)")
        assert {(it.channel, it.payload) for it in heard} <= {("news", payload), ("news", "last")}
    assert other.execute("TABLE apart").fetchall() == [(1,)]
    with pytest.raises(psycopg.errors.NotNullViolation) as null:
        one.execute("INSERT INTO apart VALUES (NULL)")
    assert (null.value.diag.schema_name, null.value.diag.table_name) == ("public", "apart")
    with pytest.raises(psycopg.errors.ObjectInUse):
        one.execute(f"DROP DATABASE {one.info.dbname}")
    name = one.info.dbname
    one.close()
    other.execute(f"DROP DATABASE {name}")
    with pytest.raises(psycopg.OperationalError, match="does not exist"):
        ebla.connect(dbname=name)
    other.execute(f"CREATE DATABASE {name}; DROP TABLE apart")
    assert owned(ebla.connect(dbname=name)).execute("SELECT to_regclass('apart')").fetchone() == (None,)


def test_a_name_that_was_never_created_is_refused(ebla):
    for user in "app", "typo":
        with pytest.raises(psycopg.OperationalError, match='database "typo" does not exist'):
            ebla.connect(dbname="typo", user=user)
    for sql in "DELETE FROM typo.public.t", "REINDEX DATABASE typo":
        assert ebla.refusal("sql", sql)["sqlstate"] == "3D000"


def test_a_column_reference_names_the_database_of_its_table(ebla):
    ebla.output("sql", "CREATE TABLE quoted (id int); INSERT INTO quoted VALUES (1); CREATE DATABASE beside")
    ebla.ebla("sql", "CREATE TABLE beside.public.quoted (id int)")
    assert ebla.rows("SELECT ebla.public.quoted.id, postgres.public.quoted.* FROM quoted") == [[1, 1]]
    assert ebla.rows("SELECT beside.public.quoted.id FROM beside.public.quoted") == []
    for sql, state in [
        ("SELECT typo.public.quoted.id FROM quoted", "0A000"),
        ("SELECT beside.public.quoted.* FROM quoted", "0A000"),
        ("SELECT ebla.public.quoted.id FROM beside.public.quoted", "0A000"),
        ("DELETE FROM quoted WHERE typo.public.quoted.id = 1", "0A000"),
        ("SELECT typo.pg_catalog.pg_class.oid FROM pg_class", "0A000"),
        ("SELECT more.ebla.public.quoted.id FROM quoted", "42601"),
    ]:
        assert ebla.refusal("sql", sql)["sqlstate"] == state, sql
    ebla.ebla("sql", "DROP DATABASE beside")


@pytest.mark.parametrize("is_default", [True, False])
def test_public_has_the_statistics_unless_a_table_has_their_name(ebla, is_default):
    db = owned(ebla.connect(dbname="ebla" if is_default else new_database(ebla)))
    count = "SELECT count(*) > 0 FROM public.pg_stat_statements"
    db.execute("CREATE TABLE public.pg_stat_statements (n int)")
    assert db.execute(count).fetchone() == (False,)
    db.execute("DROP TABLE public.pg_stat_statements")
    assert db.execute(count).fetchone() == (True,)


def test_a_schema_with_the_name_of_the_user_comes_first(ebla):
    name = new_database(ebla)
    owned(ebla.connect(dbname=name, user="app")).execute("CREATE SCHEMA app; CREATE TABLE t (n int)")
    assert owned(ebla.connect(dbname=name, user="app")).execute("SELECT current_schema() FROM t").fetchall() == []
    assert owned(ebla.connect(dbname=name)).execute("SELECT 't'::text, 'app.t'::regclass::text").fetchone() == ("t", "app.t")


def test_a_reset_of_public_takes_the_extensions_along(ebla):
    migration = """CREATE EXTENSION "uuid-ossp" | CREATE TABLE t (id serial PRIMARY KEY)"""
    script = f"""CREATE EXTENSION pgcrypto | DROP SCHEMA public | {migration} | DROP SCHEMA public CASCADE | CREATE SCHEMA public
        | {migration} | DROP SCHEMA public CASCADE; CREATE SCHEMA public | SELECT extname::text FROM pg_extension | {migration}"""
    compare([owned(ebla.connect(dbname=new_database(ebla), options="-c timezone=UTC")), postgres()], script.split(" | "))


def test_the_catalogs_describe_themselves(both):
    columns = "SELECT table_schema, data_type, table_catalog = current_database() FROM information_schema.columns"
    tables = "SELECT table_schema::text, table_type::text FROM information_schema.tables"
    script = f"""SELECT table_schema::text, data_type::text, "?column?" FROM ({columns} WHERE column_name = 'indisunique') c
        | {tables} WHERE table_name IN ('pg_class', 'pg_views', 'columns')
        | SELECT schemaname::text FROM pg_tables WHERE tablename = 'pg_index' UNION ALL SELECT viewname::text FROM pg_views WHERE viewname = 'pg_tables'"""
    compare(both, script.split(" | "))


def test_no_name_leaves_its_database_or_outlives_its_schema(ebla):
    name = new_database(ebla)
    db, other = (owned(ebla.connect(dbname=name)) for _ in range(2))
    ebla.ebla("sql", "CREATE TABLE pg_seclabel (n int)")
    db.execute('CREATE SCHEMA s; CREATE SCHEMA "отчёты"; CREATE TABLE t (n int); CREATE VIEW "отчёты"."итоги_по_регионам" AS TABLE t')
    with pytest.raises(psycopg.errors.UndefinedTable):
        db.execute("DROP TABLE pg_seclabel")
    ebla.ebla("table", "drop", "pg_seclabel", "--yes")
    assert ebla.refusal("table", "rename", f"{name}:public:t", "moved")["reason"] == "SQL_UNSUPPORTED"
    for kind in "VIEW", "MATERIALIZED VIEW":
        db.execute(f"BEGIN; CREATE {kind} s.v AS SELECT count(*) FROM t")
        other.execute("DROP SCHEMA s")
        with pytest.raises(psycopg.Error, match="CREATE SCHEMA"):
            db.execute("COMMIT")
        db.execute("CREATE SCHEMA s")
    db.execute("CREATE MATERIALIZED VIEW s.m AS SELECT count(*) FROM t")
    url = f"file://{directory()}"
    assert "lacks the view" in ebla.run("backup", "create", "--to", url, "--table", f"{name}:s:", "--wait").stdout
    ebla.ebla("backup", "create", "--to", url, "--table", f"{name}:", "--wait")
    ebla.ebla("backup", "restore", "--from", url, "--table", f"{name}:public:t", "--as", f"{name}:public:old")
    assert db.execute("SELECT schemaname, matviewname FROM pg_matviews ORDER BY 1").fetchall() == [("public", "old.m"), ("s", "m")]


def test_other_interfaces_reach_such_tables(ebla):
    name = new_database(ebla)
    table = f"{name}:public:notes"
    ebla.ebla("sql", f"CREATE TABLE {name}.public.notes (id text PRIMARY KEY, body text, n serial)")
    ebla.ebla("set", table, "a", '{"body": "tea", "n": 0}')
    assert "status" not in ebla.http(f"tables/{table}:write", [{"type": "set", "key": "b", "value": '{"n": 0}'}])
    assert ebla.http(f"tables/{table}")["name"] == table
    assert ebla.rows(f"INSERT INTO \"{table}\" (id) VALUES ('c') RETURNING n") == [[1]]
    field = f"{name}_x003A_public_x003A_notesByPk"
    assert ebla.http("graphql", {"query": f'{{ {field}(id: "a") {{ body }} }}'})["data"][field] == {"body": "tea"}
    ebla.ebla("search", "set", table, "--text", "body")
    db = owned(ebla.connect(dbname=name))
    for written in "notes", "public.notes", f'{name}."public".NOTES':
        assert db.execute(f"SELECT id FROM search('{written}', 'tea')").fetchall() == [("a",)]
    db.execute('CREATE TABLE "public.notes" (body text)')
    with pytest.raises(psycopg.Error, match=r"public\.notes"):
        db.execute("SELECT * FROM search('public.notes', 'tea')")
    assert "CREATE SCHEMA" in ebla.refusal("table", "create", f"{name}:nope:t")["message"]
    assert "not empty" in ebla.refusal("table", "drop", f"{name}:public:", "--yes")["message"]


def test_a_right_a_backup_and_a_dump_cover_a_whole_database():
    admin, url, token = Dev("--auth", "required"), f"file://{directory()}", Path(directory(), "token")
    admin.output("sql", "CREATE TABLE secret (n int)")
    token.write_text(admin.ebla("token", "create", "app", "--allow", "read,write,operate shop:")["secret"])
    jobs = admin.ebla("token", "create", "jobs", "--allow", "read shop:jobs:")["secret"]
    app = Client(admin.master, "--token-file", token)
    for name in ("shop", "shop_test"):
        assert app.run("sql", f"CREATE DATABASE {name}").returncode == (name != "shop")
    assert app.refusal("sql", "TABLE secret")["reason"] == "PERMISSION_DENIED"
    with admin.connect(dbname="shop", password=token.read_text()) as db:
        for statement in f"{SETUP} | CREATE VIEW v AS SELECT name FROM jobs.queue WHERE state = 'new'::jobs.state".split(" | "):
            db.execute(statement)
        db.execute("CREATE TABLE jobs.log (kind oid DEFAULT 'users'::regclass::oid)")
        db.execute("CREATE VIEW jobs.kinds AS SELECT kind = 'v'::regclass::oid AS is_view FROM jobs.log")
    assert app.refusal("sql", 'CREATE VIEW planted AS TABLE "shop:jobs:queue"')["reason"] == "PERMISSION_DENIED"
    with admin.connect(dbname="shop", password=jobs) as db:
        assert db.execute("SELECT name FROM jobs.queue").fetchall() == [("a",)]
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            db.execute("TABLE users")

    def run(program, database, secret, *flags, **options):
        done = admin.execute([tool(program), *flags, f"postgresql://{admin.postgres}/{database}?password={secret}"], **options)
        assert done.returncode == 0, done.stderr
        return [line for line in done.stdout.splitlines() if "restrict " not in line]

    dump, secret = run("pg_dump", "shop", token.read_text()), admin.token_file.read_text().strip()
    admin.ebla("sql", "CREATE DATABASE shop_test")
    run("psql", "shop_test", secret, "-Xv", "ON_ERROR_STOP=1", input="\n".join(dump))
    assert admin.ebla("backup", "create", "--to", url, "--table", "shop:", "--wait")["state"] == "done"
    app.ebla("sql", "DROP DATABASE shop")
    admin.ebla("backup", "restore", "--from", url, "--table", "shop:")
    for name in ("shop", "shop_test"):
        assert run("pg_dump", name, secret) == dump
