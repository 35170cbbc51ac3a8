"""Ranges of keys and indexes give PostgreSQL's rows, and read few others."""

import random
from pathlib import Path

import pytest

from harness import Client, Dev, postgres, size

from .oracle import Answer, outcome

NUMBERS = ["0", "-0", "1", "1.0", "1.00", "-1.5", "8.2", "10", "9"]
SPECIAL = [*NUMBERS, "NaN", "Infinity", "-Infinity"]
# The clocks of Berlin change on these days.
TIMES = [f"2026-{day} {hour}" for day in ("03-29", "10-25") for hour in ("00:00", "01:30", "02:30", "03:00")]
TIMES += ["2026-06-01", "1969-12-31 23:59", "infinity", "-infinity"]
TEXTS = ["", "a", "a ", "a_", "ab", "a\t", "é"]
# For each column: its type, its values, and the other types that it is compared with.
COLUMNS = {
    "b": ("boolean", ["true", "false"], []),
    "n": ("smallint", ["-2", "-1", "0", "1", "8", "9"], ["numeric", "float8"]),
    "d": ("decimal(6,2)", NUMBERS, ["numeric", "float8"]),
    "x": ("numeric", SPECIAL, ["float8"]),
    "r": ("real", [*SPECIAL, "-NaN"], ["numeric", "float8"]),
    "c": ("char(3)", TEXTS, ["text"]),
    "t": ("text", TEXTS + ["x" * 1100 + end for end in "abcd"], []),
    "u": ("uuid", [digit * 32 for digit in "09af"], []),
    "i": ("interval", ["1 mon", "30 days", "-1 day", "24:00", "1 day", "0"], []),
    "day": ("date", TIMES, ["timestamp", "timestamptz"]),
    "ts": ("timestamp", TIMES, ["date", "timestamptz"]),
}
INDEXES = ["b n r", "n t", "d", "x c", "r x", "c", "t n", "u i", "i", "day b", "ts"]
FORMS = ["= {}", "= {}", "< {}", "<= {}", "> {}", ">= {}", "IN ({}, {}, {}, NULL)", "BETWEEN {} AND {}"]
FORMS += ["IS NULL", "IS NOT NULL", "IS NOT DISTINCT FROM {}"]
PATTERNS = ["LIKE 'a\\_%'", "LIKE 'a %'", "LIKE 'a_'", "~ '^a_'", "~ '^a$'", "^@ 'a'"]
OWN_FORMS = {"b": ["", "IS FALSE", "IS NOT TRUE", "IS NOT FALSE"], "c": PATTERNS, "t": PATTERNS}
OWN_FORMS["ts"] = ["::date = {}", "::date <= {}"]
DIRECTIONS = ["", "DESC", "NULLS FIRST", "DESC NULLS LAST"]


def value(draw, name):
    return draw.choice([*(f"'{text}'" for text in COLUMNS[name][1]), "NULL"])


def condition(draw, name):
    own, values, others = COLUMNS[name]
    kind = draw.choice([own, *others])
    texts = draw.choices(SPECIAL if kind in ("numeric", "float8") else values, k=3)
    return f"{name} " + draw.choice(FORMS + OWN_FORMS.get(name, [])).format(*(f"'{text}'::{kind}" for text in texts))


@pytest.fixture
def same(dev):
    """Runs a statement on both databases, and compares the answers."""
    theirs = postgres()
    with dev.connect() as ours:
        # Its own indexes miss a local time that a change of the clocks skips.
        theirs.execute("SET enable_indexscan = off; SET enable_bitmapscan = off")

        def run(sql):
            expected = outcome(theirs, sql)
            assert isinstance(expected, Answer), sql
            assert outcome(ours, sql) == expected, sql

        yield run


def rows_read(client, sql):
    return client.ebla("sql", sql)["stats"]["rows_read"]


def test_generated_queries_on_indexes(same):
    """The table is so small that an index is used however many rows match."""
    draw = random.Random(1)
    same(f"CREATE TABLE t (id int PRIMARY KEY, {', '.join(f'{name} {it[0]}' for name, it in COLUMNS.items())})")
    rows = (f"({number}, {', '.join(value(draw, name) for name in COLUMNS)})" for number in range(60))
    same(f"INSERT INTO t VALUES {', '.join(rows)}")
    for index in INDEXES:
        same(f"CREATE INDEX ON t ({index.replace(' ', ', ')})")
    for turn in range(size(len(INDEXES), 20)):
        names = INDEXES[turn % len(INDEXES)].split()
        same(f"SET TIME ZONE '{draw.choice(['UTC', 'Europe/Berlin'])}'")
        change = f"UPDATE t SET {names[0]} = {{}} WHERE id % 30 = {{}}"
        same(change.format(value(draw, names[0]), draw.randrange(30)))
        same("BEGIN")
        if turn % 2:
            same(change.format(value(draw, names[0]), draw.randrange(30)))
            same(f"DELETE FROM t WHERE id % 7 = {turn % 7}")
        for _ in range(size(1, 4)):
            same(f"SELECT id FROM t WHERE {condition(draw, names[0])}")
            fixed = draw.randrange(len(names))
            where = [f"{name} IS NOT DISTINCT FROM {value(draw, name)}" for name in names[:fixed]]
            where += [draw.choice(["true", "id % 3 > 0", "id::text ~ '[1-4]$'", condition(draw, names[fixed])])]
            order = ", ".join(f"{name} {draw.choice(DIRECTIONS)}" for name in names[fixed:])
            limit = f"LIMIT {draw.choice([1, 3, 12])} OFFSET {draw.choice([0, 0, 7])}"
            same(f"SELECT id FROM t WHERE {' AND '.join(where)} ORDER BY {order}, id {limit}")
        same("ROLLBACK")


def test_generated_queries_on_keys(same):
    draw = random.Random(2)
    same("SET TIME ZONE 'Europe/Berlin'")
    for name in "b", "n", "d", "x", "c", "u", "day", "ts":
        kind, values, _ = COLUMNS[name]
        same(f"CREATE TABLE k{name} ({name} {kind} PRIMARY KEY, id int)")
        rows = ", ".join(f"('{text}', {number})" for number, text in enumerate(values) if text)
        same(f"INSERT INTO k{name} VALUES {rows} ON CONFLICT DO NOTHING")
        same(f"SELECT q.id FROM k{name} p JOIN k{name} q USING ({name}) WHERE p.id < 3")
        for _ in range(size(3, 12)):
            order = f"ORDER BY {name} {draw.choice(DIRECTIONS)} LIMIT 4"
            same(f"SELECT id FROM k{name} WHERE {condition(draw, name)} {order}")


def test_indexes_and_searches_read_few_rows(dev, same):
    same("CREATE TABLE t (id int PRIMARY KEY, done boolean, n int, x numeric, due timestamp, body text)")
    same(
        "INSERT INTO t SELECT i, i > 5, nullif(i, 9), i, date '2020-01-01' + i, 'news' || repeat(' x', least(i, 40)) "
        "FROM generate_series(1, 600) AS g(i)"
    )
    for columns in "done, n", "n", "x", "due":
        same(f"CREATE INDEX ON t ({columns})")
    for rest, most in [
        ("WHERE NOT done", 5),
        ("WHERE done AND n = 77", 1),
        ("WHERE done IS DISTINCT FROM true", 5),
        ("WHERE n IS NULL", 1),
        ("WHERE id IN (1, 9999999999)", 1),
        ("WHERE n BETWEEN -9999999999 AND 2", 2),
        ("WHERE n < 2.5", 3),
        ("WHERE x IN (7.0, 8.00)", 2),
        ("WHERE due > now() - interval '1 day'", 0),
        ("WHERE date_trunc('month', due) = '2020-03-01'", 31),
        ("ORDER BY n DESC LIMIT 5", 5),
        ("ORDER BY x LIMIT 5 OFFSET 10", 15),
        ("ORDER BY done DESC, n LIMIT 5", 10),
        ("WHERE done ORDER BY n DESC NULLS LAST LIMIT 5", 5),
        ("WHERE done AND id % 2 = 0 ORDER BY due DESC, id LIMIT 5", 20),
    ]:
        same(f"SELECT id FROM t {rest}")
        assert rows_read(dev, f"SELECT id FROM t {rest}") <= most, rest

    sql = "SELECT id FROM t ORDER BY x DESC"
    first = dev.ebla("sql", sql, "--page-size", 2)
    dev.ebla("search", "set", "t")
    for rest, most in [("ORDER BY _score DESC", 10), ("WHERE id % 2 = 0 ORDER BY _score DESC, id DESC", 600)]:
        hits = f"SELECT _score FROM search('t', 'x') {rest}"
        assert dev.rows(f"{hits} LIMIT 10") == dev.rows(hits)[:10]
        assert rows_read(dev, f"{hits} LIMIT 10") <= most
    ties = "SELECT id FROM search('t', 'x') ORDER BY _score DESC, id % 100, id"
    assert dev.rows(f"{ties} LIMIT 3") == dev.rows(ties)[:3]
    same("UPDATE t SET x = -x WHERE id > 597")
    assert first["rows"] + dev.rows(sql, "--page", first["next"]) == [[600], [599], [598], [597]]


def test_a_search_keeps_json_null(dev):
    dev.ebla("sql", "CREATE TABLE t (body text, a jsonb, b json, c jsonb)")
    dev.ebla("sql", "INSERT INTO t VALUES ('news', 'null', 'null', NULL)")
    dev.ebla("search", "set", "t")
    assert dev.rows("SELECT a::text, b::text, c::text FROM search('t', 'news')") == [["null", "null", None]]


def test_an_order_stays_within_the_prefix_of_its_caller():
    admin = Dev("--secure")
    admin.ebla("sql", "CREATE TABLE t (region char(2), id int, n int, PRIMARY KEY (region, id))")
    admin.ebla("sql", "INSERT INTO t SELECT (ARRAY['eu', 'us'])[i % 2 + 1], i, -i FROM generate_series(1, 300) AS g(i)")
    admin.ebla("sql", "CREATE INDEX ON t (n)")
    token = Path(admin.place, "eu")
    token.write_text(admin.ebla("token", "create", "eu", "--allow", "read t/eu/")["secret"])
    reader = Client(admin.master, "--tls-ca", admin.ca, "--token-file", token)
    result = reader.ebla("sql", "SELECT id FROM t WHERE region = 'eu' ORDER BY n LIMIT 2")
    # The order races with the range of keys, and so reads twice the wanted rows.
    assert (result["rows"], result["stats"]["rows_read"]) == ([[300], [298]], 4)
    assert reader.refusal("sql", "SELECT id FROM t ORDER BY n LIMIT 1") == reader.refusal("sql", "SELECT id FROM t")
