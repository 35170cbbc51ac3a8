"""Extensions, forms of keys, collations, renames under views and DISABLE TRIGGER behave as in PostgreSQL."""

import pytest

from harness.postgresql import tool

from .oracle import Failure, outcome
from .test_sessions import compare

CLEAN = 'DROP TABLE IF EXISTS t, u, c, old, "New" CASCADE'
FAMILY = """CREATE TABLE t (id int PRIMARY KEY) | CREATE TABLE c (id int PRIMARY KEY, t int REFERENCES t ON DELETE CASCADE)
    | INSERT INTO t VALUES (1) | INSERT INTO c VALUES (1, 1)"""
DISABLE = "ALTER TABLE t DISABLE TRIGGER ALL; ALTER TABLE c DISABLE TRIGGER ALL"
ENABLE = DISABLE.replace("DISABLE", "ENABLE")
EXTENSIONS = """SELECT extname, extversion, extnamespace::regnamespace, extrelocatable, obj_description(oid, 'pg_extension')
    FROM pg_extension"""
INDEXES = """SELECT pg_get_indexdef(indexrelid), indnatts, indnkeyatts, indkey, indoption, indcollation FROM pg_index
    WHERE indrelid = 't'::regclass
    | SELECT conname, conkey, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 't'::regclass"""
SCRIPTS = {
    "extensions": f"""CREATE EXTENSION IF NOT EXISTS plpgsql WITH SCHEMA pg_catalog | CREATE EXTENSION plpgsql
        | DROP EXTENSION "uuid-ossp" | BEGIN | CREATE EXTENSION pg_stat_statements | {EXTENSIONS} | ROLLBACK
        | CREATE EXTENSION "uuid-ossp" SCHEMA public | COMMENT ON EXTENSION "uuid-ossp" IS 'ids' | {EXTENSIONS}
        | SELECT * FROM pg_available_extensions WHERE name IN ('plpgsql', 'uuid-ossp', 'pg_stat_statements')
        | SELECT uuid_nil(), uuid_generate_v3(uuid_ns_url(), 'é'), public.uuid_generate_v5(uuid_ns_dns(), ''), uuid_ns_oid(), uuid_ns_x500()
        | SELECT substr(u::text, 15, 1), count(DISTINCT u) FROM (SELECT unnest(ARRAY[uuid_generate_v1(), uuid_generate_v1mc(),
            uuid_generate_v4()]) AS u FROM generate_series(1, 99)) s GROUP BY 1
        | CREATE TABLE t (id uuid DEFAULT public.uuid_generate_v4(), n int CHECK (id <> uuid_nil())) | INSERT INTO t (n) VALUES (1), (2)
        | SELECT column_default FROM information_schema.columns WHERE table_name = 't' | CREATE VIEW v AS SELECT uuid_nil() FROM t
        | DROP EXTENSION "uuid-ossp" | DROP EXTENSION IF EXISTS pg_stat_statements, "uuid-ossp" CASCADE | TABLE v
        | INSERT INTO t (n) VALUES (3) | SELECT count(DISTINCT id), count(*) FROM t | {EXTENSIONS}""",
    "float_keys": """CREATE TABLE t (x float8, r real, PRIMARY KEY (x, r)) | CREATE TABLE u (x float8 PRIMARY KEY)
        | INSERT INTO t VALUES ('-0', 0.1), ('NaN', 'NaN'), (10, '-Infinity'), (9, 1e30), (-1e-300, 0) | INSERT INTO t VALUES (0, 0.1)
        | INSERT INTO t VALUES ('NaN', -'NaN'::real) | TABLE t ORDER BY x LIMIT 4 | SELECT * FROM t WHERE x = 0 AND r = '0.1'
        | SELECT * FROM t WHERE x = 0 AND r = 0.1 | SELECT * FROM t WHERE x > 9 | SELECT * FROM t WHERE x IN ('NaN', 9)
        | UPDATE t SET x = -x WHERE x < 10 RETURNING * | INSERT INTO u SELECT x FROM t | SELECT min(x), max(x) FROM u
        | CREATE TABLE c (x float8 REFERENCES u) | INSERT INTO c VALUES ('-0'), ('NaN') | INSERT INTO c VALUES (1)
        | DELETE FROM u WHERE x = 0 | INSERT INTO u VALUES (10) ON CONFLICT DO NOTHING | SELECT * FROM c JOIN u USING (x)""",
    "using_index": f"""CREATE TABLE t (a int, b int) | CREATE UNIQUE INDEX ta ON t (a) | CREATE UNIQUE INDEX tb ON t (b)
        | CREATE UNIQUE INDEX part ON t (b) WHERE a > 0 | CREATE TABLE c (a int REFERENCES t (a)) | INSERT INTO t VALUES (1, 1), (NULL, 2)
        | INSERT INTO c VALUES (1) | ALTER TABLE t ADD UNIQUE USING INDEX part | ALTER TABLE t ADD UNIQUE USING INDEX nope
        | ALTER TABLE t ADD PRIMARY KEY USING INDEX ta | DELETE FROM t WHERE b = 2 | ALTER TABLE t ADD PRIMARY KEY USING INDEX ta
        | ALTER TABLE t ADD CONSTRAINT one_b UNIQUE USING INDEX tb | ALTER TABLE t ADD UNIQUE USING INDEX one_b | DROP INDEX part
        | {INDEXES} | INSERT INTO t VALUES (2, 1) | DELETE FROM t | INSERT INTO c VALUES (1) | INSERT INTO c VALUES (2)""",
    "include": f"""CREATE TABLE t (a int, b int, c int, d int, PRIMARY KEY (a) INCLUDE (b), UNIQUE (b) INCLUDE (c, d))
        | CREATE INDEX ON t (d DESC) INCLUDE (c) | CREATE INDEX ON t (a) INCLUDE (nope) | INSERT INTO t VALUES (1, 1, 1, 1), (2, 1, 2, 2)
        | ALTER TABLE t RENAME c TO e | {INDEXES} | ALTER TABLE t DROP e | {INDEXES} | ALTER TABLE t DROP b | {INDEXES}
        | DROP TABLE t | CREATE TABLE t (a int, b int) | CREATE INDEX ON t (a) INCLUDE (b) | {INDEXES} | ALTER TABLE t DROP b | {INDEXES}""",
    "collations": f"""CREATE TABLE t (a text COLLATE "C", b varchar(9) NOT NULL COLLATE pg_catalog."POSIX", c text COLLATE "default")
        | CREATE TABLE u (n int COLLATE "C") | CREATE INDEX ON t (a COLLATE "C", b COLLATE "default", c COLLATE "C" DESC) | {INDEXES}
        | INSERT INTO t VALUES ('é', 'b', 'é'), ('Z', 'B', 'Z') | SELECT a, upper(b), upper(c), upper(a COLLATE "default") FROM t ORDER BY a
        | ALTER TABLE t ALTER a TYPE text, ALTER c TYPE text COLLATE "C" | ALTER TABLE t RENAME b TO d | CREATE TABLE u (LIKE t)
        | SELECT attname, attcollation FROM pg_attribute WHERE attrelid = 'u'::regclass AND attnum > 0
        | SELECT column_name, collation_name FROM information_schema.columns WHERE table_name = 't'""",
    "swaps": """CREATE TABLE t (a int) | CREATE TABLE u (a int) | INSERT INTO t VALUES (1) | INSERT INTO u VALUES (2)
        | CREATE VIEW v AS SELECT public.t.a FROM public.t | CREATE VIEW w AS WITH t AS (TABLE v) SELECT t.a, u.a AS b FROM t, u
        | BEGIN | CREATE VIEW v_new AS SELECT -a AS a FROM u | ALTER TABLE v RENAME TO v_old | ALTER VIEW v_new RENAME TO v | COMMIT
        | TABLE v | TABLE w | ALTER VIEW v RENAME TO t | ALTER VIEW u RENAME TO x
        | BEGIN | CREATE TABLE "New" AS SELECT 3 AS a | ALTER TABLE t RENAME TO old
        | ALTER TABLE "New" RENAME TO t | COMMIT | TABLE t | TABLE w | DROP TABLE old | DROP TABLE old CASCADE | TABLE w
        | BEGIN | ALTER TABLE u RENAME TO "New" | TABLE v | ROLLBACK | TABLE v""",
    "columns": """CREATE TABLE t (x int, a int PRIMARY KEY, b int) | INSERT INTO t VALUES (0, 1, 2)
        | CREATE VIEW v AS SELECT a, t.b, (SELECT max(b) FROM t AS s (y, z) WHERE z = t.a) FROM t GROUP BY a | CREATE VIEW w AS TABLE v
        | ALTER TABLE t RENAME b TO c | ALTER TABLE t DROP x | ALTER TABLE t RENAME a TO b | ALTER TABLE t ADD a int | TABLE w
        | ALTER VIEW v RENAME COLUMN b TO d | ALTER VIEW v RENAME a TO d | ALTER TABLE t RENAME TO u | TABLE v | TABLE w
        | ALTER TABLE u DROP c | ALTER TABLE u DROP a""",
    "fixtures": f"""{FAMILY} | {DISABLE} | BEGIN | DELETE FROM t | INSERT INTO c VALUES (2, 2) | INSERT INTO t VALUES (1), (2) | COMMIT
        | {ENABLE} | TABLE c | BEGIN | {DISABLE} | INSERT INTO c VALUES (3, 3) | {ENABLE} | INSERT INTO t VALUES (3) | COMMIT
        | BEGIN | INSERT INTO c VALUES (4, 4) | ROLLBACK | DELETE FROM t WHERE id = 1 | TABLE c
        | ALTER TABLE t DISABLE TRIGGER USER | ALTER TABLE t DISABLE TRIGGER nope""",
}
ALTERNATIVES = {
    "transactions of the application": """DO $$BEGIN NULL; END$$ | CALL p() | CREATE LANGUAGE l
        | CREATE OR REPLACE FUNCTION f() RETURNS int LANGUAGE plpgsql AS $$BEGIN RETURN 1; END$$ | COMMENT ON FUNCTION f IS ''""",
    "watches": "CREATE TRIGGER g AFTER INSERT ON t EXECUTE FUNCTION f() | DROP TRIGGER g ON t",
    "tablets": """CREATE TABLE u (a int) PARTITION BY LIST (a) | CREATE TABLE u PARTITION OF t FOR VALUES IN (1)
        | ALTER TABLE t ATTACH PARTITION u DEFAULT | ALTER TABLE t DETACH PARTITION u""",
    "search()": """CREATE TABLE u (a tsvector) | SELECT 'a'::tsquery | SELECT to_tsvector('a') @@ to_tsquery('a')
        | SELECT to_tsvector('english'::regconfig, 'a') | CREATE TEXT SEARCH CONFIGURATION c (COPY = english) | CREATE EXTENSION pg_trgm""",
    "ebla token create": """CREATE ROLE r | GRANT ALL ON t TO r | SET ROLE r | SET SESSION AUTHORIZATION r | DROP OWNED BY r
        | ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO r | ALTER TABLE t ENABLE ROW LEVEL SECURITY | CREATE POLICY p ON t""",
    "pg_available_extensions": "CREATE EXTENSION postgis",
}


@pytest.fixture
def db(ebla):
    with ebla.connect() as db:
        db.execute(CLEAN)
        yield db


def run(db, script):
    for sql in script.split(" | "):
        db.execute(sql)


@pytest.mark.parametrize("name", SCRIPTS)
def test_scripts(both, name):
    compare(both, [CLEAN, *SCRIPTS[name].split(" | ")])


def test_disabled_triggers_leave_no_orphan(db):
    run(db, f"{FAMILY} | {DISABLE}")
    for sql in "INSERT INTO c VALUES (2, 2)", "DELETE FROM t":
        assert outcome(db, sql) == Failure("23503")
        run(db, f"BEGIN | {sql} | {ENABLE}")
        assert outcome(db, "COMMIT") == Failure("23503")
    assert db.execute("SELECT * FROM t, c").fetchall() == [(1, 1, 1)]


def test_what_would_differ_is_refused(db):
    run(db, """CREATE TABLE t (a text COLLATE "C") | INSERT INTO t VALUES ('é')""")
    run(db, "CREATE VIEW v AS WITH u AS (SELECT 1) SELECT a FROM t")
    for sql in "SELECT upper(a) FROM t", "SELECT 1 FROM (SELECT a || '' AS b FROM v) s WHERE b ILIKE 'É'":
        assert outcome(db, sql) == Failure("0A000"), sql
    assert outcome(db, "ALTER TABLE t RENAME TO u") == Failure("0A000")


def test_a_dump_keeps_views_after_renames(ebla, db):
    run(db, "CREATE TABLE t (x int, a int, b int) | INSERT INTO t VALUES (0, 1, 2) | CREATE VIEW v AS SELECT a, b FROM t")
    run(db, "CREATE MATERIALIZED VIEW m AS SELECT sum(a) FROM t | CREATE VIEW w AS TABLE m | ALTER TABLE t RENAME b TO c")
    run(db, "ALTER TABLE t DROP x | ALTER MATERIALIZED VIEW m RENAME TO n")
    assert ebla.ebla("table", "rename", "t", "u")
    dump = ebla.execute([tool("pg_dump"), "--inserts", db.info.dsn])
    run(db, f"{CLEAN} | SET ebla.fresh = on")
    restored = ebla.execute([tool("psql"), "-Xv", "ON_ERROR_STOP=1", db.info.dsn], input=dump.stdout)
    assert restored.returncode == 0, restored.stderr
    assert db.execute("SELECT * FROM v, w, n").fetchall() == [(1, 2, 1, 1)]


def test_refusals_name_the_alternative(db):
    db.execute("CREATE TABLE t (a int)")
    for alternative, script in ALTERNATIVES.items():
        for sql in script.split(" | "):
            refusal = outcome(db, sql)
            assert refusal == Failure("0A000") and alternative in refusal.message, (sql, refusal)
