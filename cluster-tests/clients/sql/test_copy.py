"""COPY gives PostgreSQL's rows, bytes and errors, and writes all of its rows or none. SEED=2 makes another run."""

import os
import random
import re
import subprocess

import psycopg
import pytest

from harness import directory, size, wait
from harness.oracle import live, recorded
from harness.postgresql import database, tool

from .oracle import Failure, outcome
from .test_isolation import owned
from .test_sessions import VALUES, compare

OPTIONS = [
    "",
    "(HEADER)",
    "WITH DELIMITER AS ',' NULL AS 'a'",
    "CSV",
    "(FORMAT csv, HEADER true, NULL 'N')",
    r"CSV ESCAPE '\'",
    r"(FORMAT 'csv', QUOTE 'a', DELIMITER E'\t')",
]
PIECES = [*'aabN ,\t"\\\r\n.é', '""', '"a,\n"', r"\N", r"\.", r"\x4", r"\101", r"\377", r"\0", r"\t", r"\\"]


@recorded
def copy_in(db, sql, *messages):
    """The number of rows, or the SQLSTATE and the line."""
    try:
        with db.cursor() as cursor:
            with cursor.copy(sql) as copy:
                for message in messages:
                    copy.write(message)
            return cursor.rowcount
    except psycopg.Error as error:
        assert error.sqlstate, error
        return error.sqlstate, re.findall(r"COPY \w+, line (\d+)", str(error))[:1]


@recorded
def copy_out(db, sql):
    with db.cursor().copy(sql) as copy:
        return [bytes(message) for message in copy]


def count(db, table):
    return db.execute(f"SELECT count(*) FROM {table}").fetchone()[0]


def test_generated_lines(both):
    rng, accepted = random.Random(os.environ.get("SEED", "1")), 0
    compare(both, ["CREATE TABLE lines (a text, b text)"])
    for _ in range(int(os.environ.get("STATEMENTS", size("100", "250")))):
        options = rng.choice([*OPTIONS, "CSV FORCE NULL a FORCE NOT NULL b"])
        delimiter = "," if re.search("CSV|csv,|','", options) else "\t"
        columns, ending = rng.choice(["a", "a, b"]) if "FORCE" not in options else "a, b", rng.choice(["\n", "\r\n", "\r"])
        lines = [["".join(rng.choices(PIECES, k=rng.randrange(3))) for _ in columns.split()] for _ in range(3)]
        data = (ending.join(map(delimiter.join, lines)) + rng.choice(["", ending])).encode()
        cut, sql = rng.randrange(len(data)), f"COPY lines ({columns}) FROM STDIN {options}"
        ours, theirs = (copy_in(db, sql, data[:cut], data[cut:]) for db in both)
        assert ours == theirs, (sql, data)
        accepted += isinstance(ours, int)
    assert accepted > size(20, 50)
    compare(both, ["TABLE lines"])
    for options in [*OPTIONS, "CSV HEADER FORCE QUOTE *", "(FORMAT csv, FORCE_QUOTE (a))", "BINARY"]:
        for query in "SELECT a FROM lines ORDER BY 1", "TABLE lines ORDER BY 1, 2", "TABLE lines LIMIT 0":
            ours, theirs = (copy_out(db, f"COPY ({query}) TO STDOUT {options}") for db in both)
            assert ours == theirs, options


def test_all_types_in_all_formats(both):
    ours, theirs = both
    values = {kind: texts.split("|") for kind, texts in VALUES.items() if kind not in ("name", '"char"', "oid", "regtype")}
    values |= {"int[]": ["{}", "{1,NULL}"], "text[][]": ['{{a,"b c"},{NULL,""}}'], "interval hour": ["5"]}
    columns = ", ".join(f"c{place} {kind}" for place, kind in enumerate(values))
    compare(both, [f"CREATE TABLE kinds (id int PRIMARY KEY, {columns})"])
    for db in live([theirs]):
        with db.cursor().copy("COPY kinds FROM STDIN") as copy:
            for id in range(9):
                copy.write_row([id, *(texts[id] if id < len(texts) else None for texts in values.values())])
    for options in "", "CSV HEADER", "BINARY":
        data = copy_out(theirs, f"COPY kinds TO STDOUT {options}")
        ours.execute("TRUNCATE kinds")
        assert copy_in(ours, f"COPY kinds FROM STDIN {options}", *data) == 9
        assert copy_out(ours, f"COPY kinds TO STDOUT {options}") == data


def test_wrong_options(both):
    options = """(FORMAT xml) | (FORMAT csv, FORMAT csv) | (bogus) | BINARY NULL 'x' | (FORMAT binary, HEADER) | QUOTE '"'
        | DELIMITER 'ab' | DELIMITER 'a' | CSV DELIMITER '"' | CSV NULL ',' | NULL E'\\n' | (HEADER 2) | (DELIMITER)
        | (FORMAT csv, FORCE_NULL *) | CSV FORCE QUOTE a FORCE NULL a | CSV FORCE NULL b | CSV FORCE QUOTE b | NOPE"""
    statements = [f"COPY few {way} {option}" for option in options.split(" | ") for way in ("FROM STDIN", "TO STDOUT")]
    others = [f"COPY {what} {way}" for what in ("nope", "few (b)", "few (a, a)") for way in ("FROM STDIN", "TO STDOUT")]
    compare(both, ["CREATE TABLE few (a int)", *statements, *others, "COPY (DELETE FROM few) TO STDOUT"])
    for target in "FROM 'file'", "TO 'file'", "FROM PROGRAM 'true'":
        assert outcome(both[0], f"COPY few {target}").state == "0A000"


def test_a_bad_row_changes_nothing(ebla, both):
    ours = both[0]
    compare(both, ["CREATE TABLE strict (id int PRIMARY KEY, n varchar(2) NOT NULL, d numeric(3,1))"])
    for bad in b"x,a,1", b"2,abc,1", b"2,,1", b"2,a,100", b"2,a", b"2,a,1,1", b"2,\xff,1", b"", b'2,"a':
        got, expected = (copy_in(db, "COPY strict FROM STDIN CSV", b"1,a,1\n", bad + b"\n") for db in both)
        assert got == expected, bad
    for header in b"id,n,d\n", b"id,d,n\n", b"id,n\n", b"":
        got, expected = (copy_in(db, "COPY strict FROM STDIN (FORMAT csv, HEADER match)", header) for db in both)
        assert got == expected, header
    assert copy_in(ours, "COPY strict FROM STDIN CSV", b"1,a,1\n1,b,1\n")[0] == "23505"
    with pytest.raises(psycopg.DataError, match="line 1, column d"), ours.cursor().copy("COPY strict FROM STDIN") as copy:
        copy.write_row([1, "a", "x"])
    with pytest.raises(KeyError), ours.cursor().copy("COPY strict FROM STDIN") as copy:
        copy.write_row([1, "a", 1])
        raise KeyError
    gone = ebla.connect().pgconn
    gone.exec_(b"COPY strict FROM STDIN CSV")
    gone.put_copy_data(b"".join(b"%d,a,1\n" % id for id in range(5_000)))
    gone.finish()
    assert count(ours, "strict") == 0


def test_it_waits_for_the_writer_of_a_key(ebla, both):
    first, second = both[0], owned(ebla.connect(options="-c lock_timeout=1"))
    first.execute("CREATE TABLE taken (id int PRIMARY KEY)")
    first.execute("BEGIN; INSERT INTO taken VALUES (1)")
    assert copy_in(second, "COPY taken FROM STDIN", b"1\n")[0] == "55P03"


def test_more_rows_than_a_batch_have_one_timestamp(ebla, both):
    db = both[0]
    ebla.typed("large", "id integer, n integer", "{id:6}", "--split-at", "000100")
    db.execute("SET statement_timeout = 0; INSERT INTO large VALUES (20999, 0)")
    db.execute("CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM large")
    data = b"".join(b"%d\t1\n" % id for id in range(21_000))
    assert copy_in(db, "COPY large FROM STDIN", data)[0] == "23505"
    assert count(db, "large") == 1
    with db.transaction():
        db.execute("TRUNCATE large")
        assert copy_in(db, "COPY large FROM STDIN (FREEZE on)", data) == count(db, "large") == 21_000
        assert ebla.rows("SELECT count(*) FROM large") == [[1]]
    assert db.execute("SELECT sum(n), count(DISTINCT _ts) FROM large").fetchall() == [(21_000, 1)]
    wait(lambda: ebla.rows("TABLE total") == [[21_000]])


def test_a_large_copy_fills_an_empty_table_or_adds_to_its_rows(dev):
    db, lines = dev.connect(), [b"%d\t%s\n" % (id, b"x" * 200_000) for id in range(175)]
    db.execute("CREATE TABLE wide (id int PRIMARY KEY, body text); SET statement_timeout = 0")
    assert (copy_in(db, "COPY wide FROM STDIN", *lines[:90], lines[0])[0], count(db, "wide")) == ("23505", 0)
    assert copy_in(db, "COPY wide FROM STDIN", *lines[:90]) == 90
    assert (copy_in(db, "COPY wide FROM STDIN", *lines[90:]), count(db, "wide")) == (85, 175)


def test_a_dump_restores_in_postgresql(dev):
    """A dump needs a real server, so this uses the installed version."""
    ours, theirs = dev.connect(), owned(psycopg.connect(database(), autocommit=True))
    ours.execute(r"""
        CREATE TABLE "Towns" (name varchar(9), founded int, at timestamptz NOT NULL, tags text[], PRIMARY KEY (name, founded));
        INSERT INTO "Towns" VALUES ('Ebla', -3500, now(), '{a,"b\\"}'), (E'M\tari', -2900, 'infinity', NULL);
        CREATE INDEX by_age ON "Towns" (founded);
        CREATE VIEW whole AS SELECT * FROM "Towns";
        CREATE VIEW a_view (town) AS WITH whole AS (SELECT name FROM whole) SELECT upper(name) FROM whole;
        CREATE MATERIALIZED VIEW counted AS SELECT name, count(*) FROM "Towns" GROUP BY name;
        ALTER TABLE "Towns" ADD area numeric(5,1)""")
    archive = f"{directory()}/dump"
    subprocess.run([tool("pg_dump"), "-Fd", "--jobs=2", "-f", archive, f"postgresql://{dev.postgres}/ebla"], check=True)
    dump = subprocess.check_output([tool("pg_restore"), "--no-owner", "-f", "-", archive])
    subprocess.run([tool("psql"), "-q", "-v", "ON_ERROR_STOP=1", theirs.info.dsn], input=dump, check=True)
    tables = [f"TABLE {name}" for name in ('"Towns"', "whole", "a_view", "counted")]
    compare([ours, theirs], [*tables, "SELECT indexdef FROM pg_indexes WHERE schemaname = 'public'"])


def test_another_session_reads_an_exported_snapshot(ebla, both):
    compare(both, ["CREATE TABLE exported AS SELECT 1 AS n"])
    first, second = both[0], owned(ebla.connect())
    begin = "BEGIN ISOLATION LEVEL REPEATABLE READ"
    first.execute(begin)
    (name,) = first.execute("SELECT pg_export_snapshot()").fetchone()
    (updated,) = second.execute("UPDATE exported SET n = 2 RETURNING now()").fetchone()
    second.execute("SELECT pg_sleep(0.01)")
    second.execute(f"{begin}; SET TRANSACTION SNAPSHOT '{name}'")
    assert second.execute("SELECT n, pg_export_snapshot(), now() >= %s FROM exported", [updated]).fetchone() == (1, name, True)
    assert first.execute("TABLE exported").fetchone() == (1,)
    assert outcome(second, "UPDATE exported SET n = 3") == Failure("40001")
    first.execute("COMMIT")
    for before in ["BEGIN"], [begin], [begin, "SELECT 1"], [begin, "SAVEPOINT s"]:
        compare(both, [*before, f"SET TRANSACTION SNAPSHOT '{2**63}'", "ROLLBACK"])
