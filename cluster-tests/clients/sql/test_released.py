"""The JSON forms, columns and rights that programs for release 0.3.0 rely on. `released.slt` has its dialect."""

import subprocess
import sys
from pathlib import Path

import pytest
from psycopg import errors

from harness import Dev, shared

RELEASED = Path(__file__).parents[2] / "released"


@pytest.fixture
def dev():
    return shared(Dev)


@pytest.mark.parametrize("release", sorted({it.name for it in RELEASED.glob("*.*.*")} - {"0.1.0", "0.2.0"}))
def test_the_statements_of_a_release_keep_their_answers(release):
    ebla = Dev("--postgres-setting=ebla.lenient=on") if release == "0.3.0" else Dev()
    replay = [sys.executable, RELEASED / "statements.py", "replay"]
    subprocess.run([*replay, ebla.postgres, RELEASED / release], check=True)


def test_a_lenient_statement_outgrows_an_integer(dev):
    with dev.connect(options="-c ebla.lenient=on") as db:
        late = db.execute("SELECT n * 200000 FROM generate_series(1, 11000) n").fetchall()
        assert (len(late), late[-1]) == (11000, (2_200_000_000,))
        sql = "SELECT %s::int * 1000000000"
        assert db.execute(sql, [3]).fetchone() == (3_000_000_000,)
        assert db.execute(sql, [2], binary=True).fetchone() == (2_000_000_000,)
        with pytest.raises(errors.NumericValueOutOfRange):
            db.execute(sql, [3], binary=True)
        db.execute("CREATE TABLE narrow (n smallint)")
        for sql in "INSERT INTO narrow VALUES (%s::int * 1000000000)", "SELECT %s::int + 9223372036854775807":
            with pytest.raises(errors.NumericValueOutOfRange):
                db.execute(sql, [3])


def test_a_lenient_write_validates(dev):
    with dev.connect(options="-c ebla.lenient=on") as db:
        db.execute("CREATE TABLE validated (n int, s varchar(3), u uuid, d date)")
        for column, values in {
            "n": ["86400 * 1000 * 365", "40000::smallint"],
            "s": ["'long'", "'x'::uuid"],
            "u": ["'x'", "'x'::uuid"],
            "d": ["'0000-01-01'::date", "make_date(0, 1, 1)"],
        }.items():
            for value in values:
                with pytest.raises(errors.DataError):
                    db.execute(f"INSERT INTO validated ({column}) VALUES ({value})")
        with pytest.raises(errors.InvalidTextRepresentation):
            db.execute("DELETE FROM validated WHERE n < 'many'")


def test_a_fallback_repeats_no_effect(dev):
    with dev.connect(options="-c ebla.lenient=on") as db:
        db.execute("CREATE TABLE rerun (id serial PRIMARY KEY, n int)")
        insert = "INSERT INTO rerun (n) VALUES ({}) RETURNING id, n * 1000000000"
        assert db.execute(insert.format(3)).fetchall() == [(1, 3_000_000_000)]
        db.execute("CREATE SEQUENCE leaps")
        with pytest.raises(errors.NumericValueOutOfRange):
            db.execute(insert.format("setval('leaps', nextval('leaps') + 10)"))
        assert db.execute("SELECT nextval('leaps')").fetchone() == (12,)


def test_only_a_lenient_view_stores_a_fallback(dev):
    with dev.connect() as strict, dev.connect(options="-c ebla.lenient=on") as lenient:
        strict.execute("CREATE TABLE lettered (s text, ts timestamp, f float8)")
        strict.execute("INSERT INTO lettered VALUES ('a')")
        for db, name in (strict, "strict_letters"), (lenient, "lenient_letters"):
            for change in "ADD CHECK (ts::float8 > 0)", "ALTER f SET DEFAULT now()::float8":
                with pytest.raises(errors.CannotCoerce):
                    db.execute(f"ALTER TABLE lettered {change}")
            db.execute(rf"CREATE VIEW {name} AS SELECT s FROM lettered WHERE s ~ '\pL'")
        assert strict.execute("SELECT s FROM lenient_letters WHERE s = %s", ["a"]).fetchall() == [("a",)]
        with pytest.raises(errors.InvalidRegularExpression):
            strict.execute("SELECT s FROM strict_letters")


def test_json_forms(dev):
    for expression, kind, value in [
        ("'pg_class'::regclass", "integer", 1259),
        ("'int4'::regtype", "integer", 23),
        ("to_regtype('int4')", "integer", 23),
        ("23::regtype", "text", "integer"),
        ("'array_in'::regproc", "text", "array_in"),
        ("(1, ('a', true))", "struct", {"c0": 1, "c1": {"c0": "a", "c1": True}}),
        ("ARRAY[row(1)]", "struct[]", [{"c0": 1}]),
        ("t FROM (SELECT 1 AS a) t", "struct", {"a": 1}),
        ("array_max(ARRAY[1.5, 2.25])", "decimal", "2.25"),
        ("median(sqrt(2.25))", "double", 1.5),
        ("5.5::float8 % 2", "double", 1.5),
        ("ARRAY[ARRAY[1], ARRAY[2, 3]]", "integer[][]", [[1], [2, 3]]),
    ]:
        answer = dev.http("sql", {"sql": f"SELECT {expression}"})
        assert (answer["columns"][0]["type"], answer["rows"]) == (kind, [[value]]), expression


def test_parameters_without_a_type(dev):
    query = {"sql": "SELECT n, to_json($3) FROM generate_series($1, $2) n", "params": [1, 2, "a"]}
    assert dev.http("sql", query)["rows"] == [[1, "a"], [2, "a"]]
    assert dev.http("sql", {"sql": "SELECT datepart($1, date '2020-03-04')", "params": ["day"]})["rows"] == [[4]]


def test_a_json_column_casts_as_jsonb(dev):
    dev.typed("documents", "id int, body json", "{id:2}")
    with dev.connect() as db:
        db.execute("""INSERT INTO documents VALUES (1, '{"n": 5, "ok": true}')""")
        assert db.execute("SELECT (body -> 'n')::int, (body -> 'ok')::bool FROM documents").fetchall() == [(5, True)]


def test_a_subquery_keeps_a_token_within_its_prefix():
    admin = Dev("--secure")
    admin.typed("orders", "region text, id bigint, n int", "{region}/{id:2}")
    admin.ebla("sql", "INSERT INTO orders VALUES ('eu', 1, 5), ('eu', 2, 9), ('us', 3, 7)")
    token = admin.ebla("token", "create", "eu", "--allow", "read orders/eu/")["secret"]
    with admin.connect(password=token, sslmode="verify-full", sslrootcert=admin.ca) as db:
        for rows, regions in [
            ("orders ORDER BY n DESC", "SELECT 'eu'"),
            ("orders WHERE region = 'eu' ORDER BY n DESC LIMIT 2", "SELECT region FROM orders"),
        ]:
            sql = f"SELECT id FROM (SELECT region, id FROM {rows}) sorted WHERE region IN ({regions})"
            assert db.execute(sql).fetchall() == [(2,), (1,)], sql
