"""The JSON forms, columns and rights that programs for release 0.5.0 rely on."""

import subprocess
import sys
from pathlib import Path

import pytest
from psycopg import errors

from harness import Dev, shared

RELEASED = Path(__file__).parents[2] / "released"
UUID = "01900000-0000-7000-8000-000000000000"


@pytest.fixture
def dev():
    return shared(Dev)


@pytest.mark.parametrize("release", sorted(it.parent.name for it in RELEASED.glob("*/statements.jsonl")))
def test_the_statements_of_a_release_keep_their_answers(release):
    ebla, replay = Dev(), [sys.executable, RELEASED / "statements.py", "replay"]
    subprocess.run([*replay, ebla.postgres, RELEASED / release], check=True)


def test_every_port_has_one_dialect(dev):
    with dev.connect() as db:
        for expression, error in [
            ("round(1.26::float8, 1)", errors.UndefinedFunction),
            ("5.5::float8 % 2", errors.UndefinedFunction),
            ("'4'::text = 4", errors.UndefinedFunction),
            ("n * 1000000000 FROM generate_series(3, 3) n", errors.NumericValueOutOfRange),
            (r"'a' ~ '\pL'", errors.InvalidRegularExpression),
            ("now()::float8", errors.CannotCoerce),
            ("1 ORDER BY NULL", errors.SyntaxError),
        ]:
            with pytest.raises(error) as refusal:
                db.execute(f"SELECT {expression}")
            answer = dev.http("sql", {"sql": f"SELECT {expression}"})
            assert refusal.value.sqlstate in str(answer) and "rows" not in answer, answer


def test_json_forms(dev):
    dev.ebla("sql", "CREATE TYPE json_size AS ENUM ('big')")
    for expression, kind, value in [
        ("'pg_class'::regclass", "integer", 1259),
        ("'int4'::regtype", "integer", 23),
        ("to_regtype('int4')", "integer", 23),
        ("23::regtype", "regtype", "integer"),
        ("'array_in'::regproc", "regproc", "array_in"),
        ("(1, ('a', true))", "struct", {"c0": 1, "c1": {"c0": "a", "c1": True}}),
        ("ARRAY[row(1)]", "struct[]", [{"c0": 1}]),
        ("t FROM (SELECT 1 AS a) t", "struct", {"a": 1}),
        ("array_max(ARRAY[1.5, 2.25])", "decimal", "2.25"),
        ("median(sqrt(2.25))", "double", 1.5),
        ("[[1], [2, 3]]", "integer[][]", [[1], [2, 3]]),
        (f"'{UUID}'::uuid", "uuid", UUID),
        ("ARRAY['a'::varchar]", "varchar[]", ["a"]),
        ("'::1'::inet", "inet", "::1"),
        ("ARRAY['big'::json_size]", "enum[]", ["big"]),
        ("1::smallint", "integer", 1),
        ("0.1::real", "double", 0.1),
        ("'[1]'::jsonb", "json", [1]),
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
