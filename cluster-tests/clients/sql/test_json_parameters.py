"""Parameters in HTTP keep their types wherever the statement accepts them."""

import json
import re

from harness.oracle import live

TABLE = "CREATE TABLE hinted (id int PRIMARY KEY, name text, price numeric, weight real, doc jsonb, ids bigint[])"
ROWS = """INSERT INTO hinted VALUES (1, '5', 0.1, 0.1, '{"n": 5}', '{7}'), (2, 'x', 1, 1, '{"n": "x"}', '{}')"""

AS_PSYCOPG = [
    ("$1 < $2", [9, 10], True),
    ("$1 < $2", [9, "10"], True),
    ("7 / $1", [2.0], 3.5),
    ("7 / $1", [2], 3),
    ("abs($1)", [2**60 + 1], 2**60 + 1),
    ("$1", [False], False),
    ("$1::int", [2.6], 3),
    ("greatest($1, $2)", [9, 10], 10),
    ("CASE WHEN true THEN $1 END", [1.5], 1.5),
    ("$1 BETWEEN $2 AND $3", [9, 2, 10], True),
    ("$1 IN ($2, $3)", [1, 1.0, 2.5], True),
    ("$1 < ALL($2)", [9, [10, 11]], True),
    ("ARRAY[$1, $2]", [1, None], [1, None]),
    ("jsonb_build_array($1::text, $1, $2, $3)", [5, False, [[1], [2]]], ["5", 5, False, [[1], [2]]]),
    ("max(n) FROM unnest($1) n", [[None, 9, 10]], 10),
    ("max(n) FROM (VALUES ($1), ($2)) v(n)", [9, 10], 10),
    ("max(n) FROM (SELECT $1 UNION SELECT $2) v(n)", [9, 10], 10),
    ("percentile_disc($1) WITHIN GROUP (ORDER BY id) FROM hinted", [[0.1, 0.9]], [1, 2]),
    ("id FROM hinted WHERE id < $1", [1.5], 1),
]

# With psycopg, these fail, lose digits or have another spelling.
BY_CONTEXT = [
    ("to_jsonb($1) FROM hinted WHERE name = $2 AND doc->>'n' IN ($3, $4)", [False, 5, 5, 6], False),
    ("id FROM hinted WHERE name = ANY($1) AND ids @> $2 AND id <> ALL($3)", [[5], [7], []], 1),
    ("id FROM hinted WHERE name = coalesce($1, $2)", [None, 5], 1),
    ("price * $1 FROM hinted WHERE weight = $2 AND doc @> $3", [3.0, 0.1, {"n": 5}], "0.30"),
    ("jsonb_build_array($1, round(weight::numeric, 1)) FROM hinted WHERE name = $2", [{}, 5], [{}, 0.1]),
    ("round(7 / $1, 1)", [2.0], "3.5"),
    ("trunc(id * $1, 2) FROM hinted WHERE id = 1", [0.29], "0.29"),
    ("(id + $1) % 2 FROM hinted WHERE id = 1", [1.0], 0),
    ("mod(id + $1, 2) FROM hinted WHERE id = 1", [1.5], 0.5),
    ("n % 2 FROM (SELECT id + $1 AS n FROM hinted WHERE id = 1) q", [1.5], 0.5),
    ("7 % (id * $1) + mod(7, id * $1) FROM hinted WHERE id = 1", [2.25], 0.5),
    ("trunc(id * $1, 2) FROM hinted WHERE id % 2 = 1", [0.29], "0.29"),
    ("abs($1)", [-(2**31)], 2**31),
    ("$1 || name || $2 FROM hinted WHERE id = 1", [[], ["a"]], '[]5["a"]'),
    ("round($1, $2)", [5, 1], "5.0"),
    ("id::smallint * $1 * $2 FROM hinted WHERE id = 1", [100_000, 100_000], 10**10),
    ("$1::jsonb -> $2 ->> $3", [{"5": [7]}, 5, 0], "7"),
    ("$1::jsonb - $2", [{"5": 1}, 5], {}),
    ("jsonb_build_object(name, id)::text ->> $1 FROM hinted WHERE id = 1", [5], "1"),
    ("$1::jsonb", [True], True),
    ("$1::text", [2.0], "2.0"),
    ("substr($1, $2)", [123, 2.0], "23"),
    ("coalesce($1, $2)", [5, "none"], "5"),
]


def test_parameters_keep_their_types(ebla, both):
    for db in live(both):
        db.execute(TABLE)
        db.execute(ROWS)
    for oracle in live(both[1:]):
        for sql, params, wanted in AS_PSYCOPG:
            named = {str(number): value for number, value in enumerate(params, 1)}
            assert oracle.execute(re.sub(r"\$(\d)", r"%(\1)s", f"SELECT {sql}"), named).fetchall() == [(wanted,)], sql

    def rows(sql, params, **more):
        result = ebla.http("sql", {"sql": sql, "params": params, **more})
        return result.get("rows", result)

    results = [(sql, rows(f"SELECT {sql}", params), wanted) for sql, params, wanted in AS_PSYCOPG + BY_CONTEXT]
    assert not [(sql, got) for sql, got, wanted in results if json.dumps(got) != json.dumps([[wanted]])]
    # This statement has cached plans.
    for value in [2, 2.5, "2", True] * 2:
        assert rows("SELECT $1 FROM hinted WHERE id = $2", [value, 1]) == [[value]]
    insert = "INSERT INTO hinted (id, name, doc) VALUES ($1, $2, jsonb_build_array($1, $3)) RETURNING name, doc"
    time = "2026-01-02T03:04:05.000Z"
    assert rows(insert, [3, time, False], types=[None, "timestamptz", None]) == [[time, [3, False]]]
    assert rows("SELECT $1 || $2", ["abcd", r"\xff"], types=[None, "bytea"]) == [[r"abcd\xff"]]
    assert rows("SELECT $1 || $2", [r"\x00", r"\xff"], types=["bytea", "bytea"]) == [["AP8="]]
    assert [rows("SELECT $1", [1], types=types)["status"] for types in (["nothing"], [None, None])] == [400, 400]
