"""Constraints, defaults and sequences behave as in PostgreSQL."""

import psycopg
import pytest

from harness.oracle import recorded

from .test_sessions import compare

SCRIPTS = {
    "generated": """CREATE TABLE g (id serial PRIMARY KEY, n int, half numeric(3,1) NOT NULL GENERATED ALWAYS AS (id + n / 2.0) STORED UNIQUE)
        | INSERT INTO g VALUES (1, 1), (2, 5) RETURNING * | INSERT INTO g VALUES (3, 1, 9) | INSERT INTO g VALUES (3, 3, DEFAULT)
        | INSERT INTO g VALUES (3, NULL) | INSERT INTO g VALUES (3, 999) | UPDATE g SET half = 1 | UPDATE g SET n = n + 1, half = DEFAULT
        | UPDATE g SET id = 9 WHERE id = 1 RETURNING half | INSERT INTO g VALUES (2, 20) ON CONFLICT (id) DO UPDATE SET n = excluded.half
        | ALTER TABLE g ADD t varchar(9) GENERATED ALWAYS AS ('#' || n::text) STORED | ALTER TABLE g RENAME n TO m | UPDATE g SET m = m + 2
        | ALTER TABLE g ALTER m TYPE bigint | ALTER TABLE g ALTER t SET DEFAULT 'x' | ALTER TABLE g ADD x text GENERATED ALWAYS AS (t) STORED
        | ALTER TABLE g ADD x int GENERATED ALWAYS AS (random()) STORED | ALTER TABLE g ADD x date GENERATED ALWAYS AS (m) STORED
        | CREATE TABLE gg (LIKE g INCLUDING GENERATED) | INSERT INTO gg VALUES (1, 1) RETURNING * | ALTER TABLE g DROP half | TABLE g
        | SELECT column_name, is_generated, column_default FROM information_schema.columns WHERE table_name = 'g'""",
    "unique": """CREATE TABLE u (id int PRIMARY KEY, a text UNIQUE, b int, c numeric, UNIQUE (b, c))
        | INSERT INTO u VALUES (1, 'x', 1, 1.0), (2, NULL, 1, NULL), (3, NULL, 1, NULL) | INSERT INTO u VALUES (4, 'x')
        | INSERT INTO u VALUES (4, 'y', 1, 1.00) | INSERT INTO u VALUES (4, 'y'), (5, 'y') | UPDATE u SET a = 'x' WHERE id = 2
        | UPDATE u SET a = 'z' | UPDATE u SET id = 9 WHERE a = 'x' | SELECT * FROM u WHERE a = 'x' | BEGIN
        | UPDATE u SET a = 'w' WHERE id = 9 | INSERT INTO u VALUES (4, 'x') | SAVEPOINT s | INSERT INTO u VALUES (5, 'w')
        | ROLLBACK TO s | SELECT id FROM u WHERE a = 'x' | SELECT id FROM u WHERE a IN ('w', 'x') | COMMIT
        | SELECT id FROM u WHERE b = 1 AND c = 1 | DELETE FROM u WHERE a = 'x' | INSERT INTO u VALUES (6, 'x') | TABLE u
        | SELECT count(*) FROM u | SELECT * FROM u ORDER BY id DESC LIMIT 1 | TRUNCATE u | INSERT INTO u VALUES (7, 'x')
        | INSERT INTO u VALUES (8, repeat('y', 2000)) | INSERT INTO u VALUES (9, repeat('y', 2000))""",
    "unique_indexes": """CREATE TABLE ui (a text, b float8, live bool) | INSERT INTO ui VALUES ('A', 0, true), ('a', '-0', false)
        | CREATE UNIQUE INDEX one ON ui (lower(a)) | CREATE UNIQUE INDEX one ON ui (b)
        | CREATE UNIQUE INDEX one ON ui (lower(a)) WHERE live | CREATE UNIQUE INDEX one ON ui (a)
        | CREATE UNIQUE INDEX IF NOT EXISTS one ON ui (a) | INSERT INTO ui VALUES ('a', 1, NULL) | UPDATE ui SET live = true
        | INSERT INTO ui VALUES ('a', 5, true) ON CONFLICT (LOWER(a::text)) WHERE live DO UPDATE SET b = excluded.b RETURNING *
        | DROP INDEX one | ALTER TABLE ui ADD UNIQUE NULLS NOT DISTINCT (live) | INSERT INTO ui VALUES ('b')
        | DROP INDEX ui_live_key | ALTER TABLE ui DROP CONSTRAINT ui_live_key | INSERT INTO ui VALUES ('b') | TABLE ui""",
    "addresses": """CREATE TABLE ip (a inet PRIMARY KEY, b inet UNIQUE, c inet) | CREATE INDEX "by c" ON ip (c)
        | INSERT INTO ip SELECT a, a, a FROM unnest('{10.0.0.1,9.0.0.1,::1,10/8}'::inet[]) a | INSERT INTO ip VALUES ('1.2.3')
        | INSERT INTO ip VALUES ('::2', '0::1/128') | SELECT a::text FROM ip WHERE a > '9.9.9.9' | TABLE ip ORDER BY a LIMIT 2
        | SELECT min(a), max(b) FROM ip | SELECT a FROM ip WHERE a = '10/8' | SELECT a FROM ip WHERE b = '10/8'
        | SELECT a FROM ip WHERE c > '9.9.9.9' ORDER BY c LIMIT 2 | DROP INDEX "by c" | DELETE FROM ip WHERE a << '10/8'""",
    "conflicts": """CREATE TABLE oc (id serial PRIMARY KEY, a text UNIQUE, b int UNIQUE, n int DEFAULT 0)
        | INSERT INTO oc (a, b) VALUES ('x', 1), ('x', 2), ('y', 1), ('y', 3) ON CONFLICT DO NOTHING RETURNING *
        | INSERT INTO oc (a) VALUES ('x'), ('z') ON CONFLICT (a) DO UPDATE SET n = oc.n + 1 RETURNING *
        | INSERT INTO oc (a) VALUES ('x'), ('x') ON CONFLICT (a) DO UPDATE SET n = 5
        | INSERT INTO oc (a, b) VALUES ('q', 1) ON CONFLICT (a) DO NOTHING | INSERT INTO oc (a) VALUES ('q') ON CONFLICT (n) DO NOTHING
        | INSERT INTO oc (a, b) VALUES ('q', 1) ON CONFLICT ON CONSTRAINT oc_b_key DO UPDATE SET a = excluded.a, n = DEFAULT
        | INSERT INTO oc (a, b) VALUES ('y', 1) ON CONFLICT (b) DO UPDATE SET a = excluded.a
        | INSERT INTO oc VALUES (1, 'y') ON CONFLICT (id) DO UPDATE SET a = excluded.a | BEGIN | INSERT INTO oc (a) VALUES ('k')
        | INSERT INTO oc (a) VALUES ('k') ON CONFLICT (a) DO UPDATE SET n = 7 | COMMIT | TABLE oc""",
    "checks": """CREATE TABLE ch (id int PRIMARY KEY, n int CHECK (n > 0) DEFAULT 1 + 1, s varchar(3) NOT NULL DEFAULT 'a',
        at timestamptz DEFAULT now(), u uuid DEFAULT gen_random_uuid(), CHECK (s IN ('a', 'b') OR 10 / n = 1))
        | INSERT INTO ch VALUES (1), (2) | INSERT INTO ch VALUES (3, 0) | INSERT INTO ch VALUES (3, NULL, 'c')
        | INSERT INTO ch VALUES (4, DEFAULT, 'c') | INSERT INTO ch VALUES (4, 1, NULL) | UPDATE ch SET n = n - 2 WHERE id = 1
        | INSERT INTO ch (id) SELECT 5 | SELECT count(DISTINCT u), count(DISTINCT at) FROM ch | ALTER TABLE ch ADD CHECK (id < 5)
        | ALTER TABLE ch ADD CONSTRAINT few CHECK (id < 5) NOT VALID | INSERT INTO ch VALUES (6)
        | ALTER TABLE ch VALIDATE CONSTRAINT few | ALTER TABLE ch ADD CHECK (nope) | ALTER TABLE ch ADD CHECK (n)
        | ALTER TABLE ch ALTER n SET DEFAULT 'x' | ALTER TABLE ch ALTER n SET DEFAULT id | ALTER TABLE ch ALTER n DROP DEFAULT
        | INSERT INTO ch VALUES (0) | SELECT id, n, s FROM ch""",
    "foreign_keys": """CREATE TABLE p (id bigint PRIMARY KEY, code text UNIQUE, n int) | CREATE TABLE c (n int REFERENCES p (n))
        | CREATE TABLE c (n text REFERENCES p) | CREATE TABLE c (n int REFERENCES nope)
        | CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p, code varchar(5) REFERENCES p (code))
        | INSERT INTO p VALUES (1, 'a'), (2, 'b'), (3, 'c') | INSERT INTO c VALUES (1, 1, 'b'), (2, NULL, NULL)
        | INSERT INTO c VALUES (3, 4) | UPDATE c SET code = 'z' WHERE id = 1 | DELETE FROM p WHERE id = 1 | DELETE FROM p WHERE id = 2
        | UPDATE p SET code = 'q' WHERE id = 2 | UPDATE p SET id = 7 WHERE id = 2 | UPDATE p SET n = 1 | DELETE FROM p WHERE id = 3
        | TRUNCATE p | DROP TABLE p | ALTER TABLE p DROP CONSTRAINT p_code_key | ALTER TABLE p DROP code | BEGIN
        | INSERT INTO p VALUES (5) | INSERT INTO c VALUES (5, 5) | DELETE FROM c WHERE id = 1 | DELETE FROM p WHERE id = 1
        | SAVEPOINT s | DELETE FROM p | ROLLBACK TO s | INSERT INTO c VALUES (6, 1) | ROLLBACK TO s | COMMIT | TRUNCATE c
        | DELETE FROM p WHERE id = 5 | INSERT INTO c VALUES (1, 7) | TRUNCATE p CASCADE | TABLE c | DROP TABLE p CASCADE
        | INSERT INTO c VALUES (1, 99)""",
    "actions": """CREATE TABLE tree (id int PRIMARY KEY, up int REFERENCES tree ON DELETE CASCADE ON UPDATE CASCADE)
        | CREATE TABLE leaf (a int REFERENCES tree ON DELETE SET NULL ON UPDATE CASCADE,
        b int DEFAULT 9 REFERENCES tree ON DELETE SET DEFAULT, c int REFERENCES tree ON DELETE RESTRICT)
        | INSERT INTO tree VALUES (3, 2), (2, 1), (1, 1), (4, 2), (5, NULL) | INSERT INTO leaf VALUES (2, 3, 5), (1, NULL, NULL)
        | UPDATE tree SET id = id + 10 WHERE id < 3 | TABLE tree | TABLE leaf | DELETE FROM tree WHERE id = 11
        | INSERT INTO tree VALUES (9) | DELETE FROM tree WHERE id = 11 RETURNING id | TABLE tree | TABLE leaf
        | DELETE FROM tree WHERE id = 5 | DELETE FROM tree WHERE id = 9 | DROP TABLE tree, leaf""",
    "order_of_actions": """CREATE TABLE who (id int PRIMARY KEY) | INSERT INTO who SELECT generate_series(1, 9)
        | CREATE TABLE memo (id int PRIMARY KEY, payer int REFERENCES who ON DELETE RESTRICT, author int REFERENCES who ON DELETE CASCADE,
        doer int DEFAULT 9 NOT NULL REFERENCES who ON DELETE SET NULL) | INSERT INTO memo VALUES (1, 1, 1), (2, 3, 2), (3, 4, 5)
        | DELETE FROM who WHERE id = 1 | DELETE FROM who WHERE id BETWEEN 2 AND 3 | DELETE FROM who WHERE id BETWEEN 4 AND 5
        | INSERT INTO memo VALUES (4, NULL, 6, 6) | DELETE FROM who WHERE id = 6 | TABLE memo
        | CREATE TABLE edge (a int REFERENCES who ON UPDATE CASCADE, b int REFERENCES who ON UPDATE CASCADE, PRIMARY KEY (a, b),
        c int DEFAULT 8 REFERENCES who ON DELETE SET DEFAULT DEFERRABLE INITIALLY DEFERRED) | INSERT INTO edge VALUES (7, 7), (9, 9)
        | UPDATE who SET id = 70 WHERE id = 7 | TABLE edge | DELETE FROM who WHERE id = 9 | BEGIN | DELETE FROM who WHERE id = 8 | ROLLBACK""",
    "order_of_conflicts": """CREATE TABLE oo (id int PRIMARY KEY, a int UNIQUE, n int CHECK (n >= 0)) | INSERT INTO oo VALUES (1, 1, 5)
        | INSERT INTO oo VALUES (2, 1, 3), (3, 1, 6) ON CONFLICT (a) DO UPDATE SET n = excluded.n WHERE excluded.n > oo.n RETURNING *
        | INSERT INTO oo VALUES (2, 1), (3, 7) ON CONFLICT (a) DO UPDATE SET a = 7 | INSERT INTO oo VALUES (1), (7) ON CONFLICT (id) DO UPDATE SET id = 7
        | INSERT INTO oo VALUES (2, 1), (3, 1) ON CONFLICT (a) DO UPDATE SET a = 7 | INSERT INTO oo VALUES (1), (1) ON CONFLICT (id) DO UPDATE SET id = 7
        | INSERT INTO oo VALUES (8, 8), (9, 8) ON CONFLICT (a) DO UPDATE SET a = excluded.a + 20
        | INSERT INTO oo VALUES (8, 8), (8, 9) ON CONFLICT (a) DO NOTHING | INSERT INTO oo VALUES (1, 1, -1) ON CONFLICT (id) DO NOTHING | TABLE oo""",
    "deferral": """CREATE TABLE dp (a int, b text, PRIMARY KEY (a, b)) | CREATE TABLE dc (b text, a int,
        CONSTRAINT late FOREIGN KEY (b, a) REFERENCES dp (b, a) MATCH FULL DEFERRABLE INITIALLY DEFERRED)
        | INSERT INTO dc VALUES ('x', 1) | INSERT INTO dc VALUES ('x', NULL) | BEGIN | INSERT INTO dc VALUES ('x', 1) | COMMIT
        | BEGIN | INSERT INTO dc VALUES ('x', 1) | SAVEPOINT s | SET CONSTRAINTS ALL IMMEDIATE | ROLLBACK TO s
        | INSERT INTO dp VALUES (1, 'x') | SET CONSTRAINTS late IMMEDIATE | SET CONSTRAINTS ALL DEFERRED | COMMIT
        | BEGIN | DELETE FROM dp | INSERT INTO dp VALUES (1, 'x') | COMMIT | BEGIN | DELETE FROM dp | COMMIT | TABLE dc""",
    "sequences": """CREATE SEQUENCE s AS smallint START 5 INCREMENT 2 MAXVALUE 8 | CREATE SEQUENCE s | SELECT currval('s')
        | SELECT lastval() | SELECT last_value, is_called FROM s | BEGIN | SELECT nextval('s') | ROLLBACK
        | SELECT nextval('public.s'::regclass), currval('s'), lastval() | SELECT nextval('s') | ALTER SEQUENCE s CYCLE
        | SELECT nextval('s') FROM generate_series(1, 3) | SELECT setval('s', 9) | SELECT setval('s', 2, false)
        | SELECT nextval('s') | ALTER SEQUENCE s RESTART | SELECT nextval('s') | SELECT nextval('nope') | BEGIN READ ONLY
        | SELECT nextval('s') | ROLLBACK | DELETE FROM s | DROP TABLE s | DROP SEQUENCE s | CREATE SEQUENCE s INCREMENT 0""",
    "identity": """CREATE TABLE i (id int GENERATED ALWAYS AS IDENTITY (START WITH 10) PRIMARY KEY, n bigserial)
        | INSERT INTO i DEFAULT VALUES RETURNING * | INSERT INTO i VALUES (1) | UPDATE i SET id = 1
        | INSERT INTO i OVERRIDING SYSTEM VALUE VALUES (1) | INSERT INTO i VALUES (DEFAULT, 7), (DEFAULT, DEFAULT)
        | SELECT setval(pg_get_serial_sequence('i', 'n'), max(n)) FROM i | ALTER TABLE i ALTER id SET GENERATED BY DEFAULT
        | INSERT INTO i VALUES (2) | TABLE i | DROP SEQUENCE i_n_seq | TRUNCATE i RESTART IDENTITY
        | INSERT INTO i DEFAULT VALUES RETURNING * | DROP TABLE i | SELECT nextval('i_id_seq')""",
}


@pytest.mark.parametrize("name", SCRIPTS)
def test_scripts(both, name):
    compare(both, SCRIPTS[name].split(" | "))


def test_an_error_names_its_constraint(both):
    @recorded
    def error(db, sql):
        with pytest.raises(psycopg.IntegrityError) as caught:
            db.execute(sql)
        found = caught.value.diag
        key = found.message_detail if found.sqlstate in ("23503", "23505") else None
        return found.sqlstate, found.constraint_name, found.table_name, found.column_name, found.message_primary, key

    steps = [
        "CREATE TABLE named (id int PRIMARY KEY, a int UNIQUE CHECK (a > 0), up int REFERENCES named, s text, n int)",
        "CREATE UNIQUE INDEX ON named (lower(s))",
        "CREATE UNIQUE INDEX ON named (n) WHERE n > 0",
        "INSERT INTO named VALUES (1, 1, NULL, 'a', 1), (2, 2, 1, 'b', 2), (5, 5, 1, 'e', 5)",
        'CREATE TABLE paired (a text, "B" date, PRIMARY KEY ("B", a))',
        "CREATE TABLE moved (up int DEFAULT 2 PRIMARY KEY REFERENCES named ON DELETE SET DEFAULT)",
        "INSERT INTO moved VALUES (2), (5)",
        pair := "INSERT INTO paired VALUES ('x/y, z', '2020-01-02')",
    ]
    compare(both, steps)
    rows = "1", "NULL", "3, 1", "3, 0", "3, 3, 4", "3, 3, 1, 'A'", "3, 3, 1, 'c', 1"
    inserts = [f"INSERT INTO named VALUES ({row})" for row in rows]
    deletes = [f"DELETE FROM named WHERE id = {id}" for id in (1, 5)]
    alters = [f"ALTER TABLE named ALTER up SET NOT NULL{more}" for more in ("", ", ADD CHECK (n > 0)")]
    for sql in *inserts, pair, "UPDATE named SET id = 1 WHERE id = 2", *deletes, *alters:
        assert error(both[0], sql) == error(both[1], sql)
