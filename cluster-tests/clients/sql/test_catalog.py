"""The catalog has all of PostgreSQL's tables, its OIDs join, and result columns name their tables."""

import pytest

from harness import Dev, postgres, shared
from harness.oracle import recorded

from .oracle import Answer, outcome

SETUP = """CREATE TYPE mood AS ENUM ('sad', 'ok');
    CREATE SEQUENCE ticket START 5 INCREMENT 2;
    CREATE TABLE author (id serial PRIMARY KEY, email varchar(80) UNIQUE, m mood DEFAULT 'ok', tags text[], doc jsonb);
    CREATE TABLE book (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, author int REFERENCES author, title text,
        price numeric(6,2) CHECK (price > 0), twice numeric GENERATED ALWAYS AS (price * 2) STORED);
    CREATE INDEX titles ON book (title text_pattern_ops, price DESC);
    CREATE INDEX moods ON author (m);
    CREATE INDEX documents ON author USING gin (doc jsonb_path_ops, tags);
    CREATE VIEW cheap AS SELECT title, id, price + 1 AS more FROM book;
    INSERT INTO author (email) VALUES ('a')"""

# A domain counts as its base type, and a type that Ebla lacks as its substitute.
COLUMNS = """SELECT relnamespace::regnamespace, relname, relkind, string_agg(attname || ' ' ||
        CASE WHEN t.typname = 'xid' THEN 'oid' WHEN t.typname ~ '^(_aclitem|_pg_|anyarray)' THEN '_text'
            WHEN t.typname ~ '^pg_' THEN 'text' ELSE t.typname END, ',' ORDER BY attnum)
    FROM pg_class c JOIN pg_attribute ON attrelid = c.oid JOIN pg_type d ON d.oid = atttypid
        JOIN pg_type t ON t.oid = CASE d.typtype WHEN 'd' THEN d.typbasetype ELSE d.oid END
    WHERE c.oid < 16384 AND relkind IN ('r', 'v') AND attnum > 0
        AND relname <> 'pg_stat_statements'
    GROUP BY 1, 2, 3"""

KEYS = """SELECT fktable, array_to_string(fkcols, ' '), pktable, array_to_string(pkcols, ' '), is_array, is_opt
    FROM pg_get_catalog_foreign_keys()"""

QUERIES = """SELECT count(*), md5(string_agg(k::text, '' ORDER BY word)) FROM pg_get_keywords() k
    | SELECT to_jsonb(t) FROM pg_type t WHERE oid IN (16, 19, 1043, 1015, 2202, 2275, 2278, 2287)
    | SELECT typname, typtype, typcategory, typrelid::regclass, typelem::regtype, typarray::regtype, typoutput, typalign
        FROM pg_type WHERE typnamespace = 2200 OR typname IN ('pg_class', '_pg_am')
    | SELECT relname, reltype::regtype, amname FROM pg_class LEFT JOIN pg_am a ON a.oid = relam WHERE relnamespace = 2200
    | SELECT 'book'::regtype, 'cheap[]'::regtype, to_regtype('ticket'), 'pg_class'::regtype::oid
    | SELECT indexrelid::regclass, n, opcname, opcdefault, pg_index_column_has_property(indexrelid, n::int, 'desc')
        FROM pg_index, unnest(indclass) WITH ORDINALITY u (class, n) JOIN pg_opclass o ON o.oid = class
        WHERE indrelid IN ('author'::regclass, 'book'::regclass)
    | SELECT 'upper (text)'::regprocedure, 'array_in(cstring,oid,int)'::regprocedure::oid, 'now()'::regprocedure::regproc,
        'round(numeric(3, 1), int4)'::regprocedure, to_regprocedure('upper(int)'), to_regproc('nothing'), 0::regprocedure
    | SELECT '+(int, int8)'::regoperator, '-(none, int)'::regoperator::regoper, to_regoper('+'), 0::regoper
    | SELECT 'postgres'::regrole, to_regrole('nobody'), '"POSIX"'::regcollation::oid, 100::regcollation
    | SELECT 'upper'::regprocedure | SELECT 'nothing()'::regprocedure | SELECT 'now(nothing)'::regprocedure
    | SELECT '+'::regoper | SELECT '-'::regoperator | SELECT 'nobody'::regrole | SELECT 'c'::regcollation
    | SELECT oid::regprocedure, oidvectortypes(proargtypes) FROM pg_proc
        WHERE proname = 'lpad' AND proargtypes = ARRAY['text'::regtype, 'int'::regtype]::oidvector
    | SELECT proname, proallargtypes, proargmodes, proargnames FROM pg_proc WHERE proname IN ('pg_get_keywords', 'concat_ws')
    | SELECT aggkind, aggnumdirectargs FROM pg_aggregate WHERE aggfnoid IN ('mode'::regproc, 'bool_and'::regproc)
    | SELECT routine_name, routine_type, r.data_type, is_deterministic, parameter_name, p.data_type, parameter_default
        FROM information_schema.routines r JOIN information_schema.parameters p USING (specific_name)
        WHERE routine_name = 'jsonb_set'
    | SELECT * FROM pg_sequences
    | PREPARE kept AS SELECT $1::mood, $2::int | PREPARE gone AS SELECT 1 | DEALLOCATE gone
    | SELECT name, statement, parameter_types, from_sql FROM pg_prepared_statements WHERE from_sql
    | SELECT schemaname, relname, indexrelname FROM pg_stat_user_indexes
    | SELECT relname FROM pg_stat_user_tables UNION ALL SELECT relname FROM pg_statio_user_sequences
    | SELECT count(*) FROM pg_stat_database WHERE datname = current_database()
    | SELECT * FROM pg_timezone_names WHERE name = 'Asia/Kolkata' | SELECT * FROM pg_timezone_abbrevs WHERE abbrev ~ '^P[SD]T'
    | SELECT name, vartype, context, source, min_val, max_val, unit FROM pg_settings WHERE name IN ('lock_timeout', 'row_security')
    | SELECT table_name, constraint_name FROM information_schema.constraint_table_usage WHERE table_schema = 'public'
    | SELECT view_name, table_name FROM information_schema.view_table_usage WHERE view_schema = 'public'
    | SELECT table_name, column_name, dependent_column FROM information_schema.column_column_usage
    | SELECT object_name, collection_type_identifier, data_type FROM information_schema.element_types WHERE object_schema = 'public'
    | SELECT grantee, privilege_type, is_grantable, with_hierarchy FROM information_schema.table_privileges WHERE table_name = 'book'
    | SELECT column_name, privilege_type FROM information_schema.column_privileges WHERE table_name = 'cheap'
    | SELECT has_table_privilege('book', 'select, update'), has_column_privilege('book'::regclass, 9::int2, 'select'),
        has_sequence_privilege('ticket', 'usage'), has_function_privilege('now()', 'execute'), pg_has_role(10, 'usage')
    | SELECT has_table_privilege('book', 'usage') | SELECT has_sequence_privilege('book', 'usage')
    | SELECT has_column_privilege('book', 'nothing', 'select') | SELECT * FROM aclexplode(acldefault('d', 10))
    | SELECT pg_is_other_temp_schema(2200), pg_my_temp_schema(), pg_relation_is_updatable('book', false), pg_partition_root('book')
    | SELECT * FROM pg_partition_tree('book'::regclass) | SELECT 'a'::information_schema.sql_identifier | SELECT to_regprocedure('f(nothing)')
    | SELECT information_schema._pg_char_max_length(information_schema._pg_truetypid(a, t), information_schema._pg_truetypmod(a, t))
        FROM pg_attribute a JOIN pg_type t ON t.oid = atttypid WHERE attname = 'email'"""

RESULTS = """SELECT email AS e, id FROM author WHERE id = 1 | SELECT *, id + 1, id, email::text FROM author ORDER BY m
    | SELECT b.title, a.email FROM book b RIGHT JOIN author a ON a.id = b.author | SELECT id FROM author JOIN book USING (id)
    | SELECT * FROM (SELECT title, 1, title AS again FROM book LIMIT 1) s | WITH w AS (TABLE book) SELECT price FROM w
    | SELECT title, count(*) FROM book GROUP BY 1 | SELECT DISTINCT title FROM book | TABLE cheap
    | SELECT id FROM author UNION SELECT author FROM book | SELECT (SELECT email FROM author) | SELECT amname FROM pg_am
    | SELECT email, id FROM author WHERE id = 1 FOR UPDATE | WITH w AS (TABLE book LIMIT 1) SELECT a.id, b.title FROM w a, w b
    | WITH w AS (DELETE FROM book RETURNING *) SELECT title FROM w | UPDATE author SET doc = NULL RETURNING email, 1"""


@pytest.fixture(scope="module")
def ours():
    with shared(Dev).connect(user="postgres", dbname="postgres") as db:
        db.execute(SETUP)
        yield db
        db.execute("DROP TABLE book, author CASCADE; DROP SEQUENCE ticket; DROP TYPE mood")


@pytest.fixture
def theirs():
    db = postgres()
    assert isinstance(outcome(db, SETUP), Answer)
    return db


def test_all_tables_have_their_columns(ours, theirs):
    tables = outcome(theirs, COLUMNS).rows
    assert outcome(ours, COLUMNS).rows == tables
    for schema, name, *_ in tables:
        ours.execute(f"SELECT * FROM {schema}.{name} LIMIT 1")


def test_every_oid_joins(ours, theirs):
    filled = {}
    for table, columns, parent, keys, is_array, is_optional in outcome(theirs, KEYS).rows:
        if table not in filled:
            filled[table] = ours.execute(f"SELECT FROM {table} LIMIT 1").rowcount
        if filled[table]:
            *first, last = columns.split()
            values = ", ".join([*first, f"unnest({last}) AS value" if is_array == "t" else f"{last} AS value"])
            present = "value <> 0" if is_optional == "t" else "true"
            equal = " AND ".join(f"p.{key} = c.{own}" for key, own in zip(keys.split(), [*first, "value"], strict=True))
            orphans = f"""SELECT * FROM (SELECT {values} FROM {table}) c
                WHERE value IS NOT NULL AND {present} AND NOT EXISTS (SELECT FROM {parent} p WHERE {equal})"""
            assert ours.execute(orphans).fetchall() == [], f"{table} ({columns})"
    assert sum(filled.values()) >= 20


def test_rows_and_functions(ours, theirs):
    for sql in QUERIES.split(" | "):
        assert outcome(ours, sql) == outcome(theirs, sql), sql


@recorded
def origins(db, sql, is_prepared):
    if is_prepared:
        db.pgconn.prepare(b"", sql.encode())
    result = db.pgconn.describe_prepared(b"") if is_prepared else db.pgconn.exec_(sql.encode())
    assert result.nfields, result.error_message
    name = "SELECT attrelid::regclass || '.' || attname FROM pg_attribute WHERE attrelid = {} AND attnum = {}".format
    return [db.execute(name(result.ftable(it), result.ftablecol(it))).fetchone() for it in range(result.nfields)]


def test_result_columns_name_their_tables(ours, theirs):
    for sql in RESULTS.split(" | "):
        for is_prepared in False, True:
            assert origins(ours, sql, is_prepared) == origins(theirs, sql, is_prepared), sql
