"""Statements on a few rows give the planner's answers and PostgreSQL's. They notice a new schema without a master."""

import os
import random
import re
import signal
import urllib.request

import pytest

from harness import Dev, postgres, shared, size, wait
from harness.clusters import small_cluster

from .oracle import Answer, Failure, outcome
from .test_isolation import owned

COLUMNS = "shop text, id integer, n integer, price decimal(8,2), note varchar(5)"


@pytest.fixture
def ebla():
    return shared(small_cluster)


def counted(ebla, metric):
    with urllib.request.urlopen(f"http://{ebla.web}/metrics") as response:
        return sum(map(int, re.findall(rf"(?m)^{metric}\S* (\d+)", response.read().decode())))


def fast_statements(ebla):
    return counted(ebla, "ebla_sql_fast_path_total")


def statement(rng):
    """Its table is `{t}`, and its values stand between `<<` and `>>`."""
    pick, low = rng.choice, rng.randrange(-3, 40)
    shop, amount = pick(["<<'a'>>", "<<'b'>>"]), f"<<{pick([0, 1, -7, 30, 2**31 - 1])}>>"
    ids = [*[f"= <<{low}>>"] * 5, f"BETWEEN <<{low}>> AND <<{low + 4}>>", f"IN (<<{low}>>, 19, NULL, 21)", "= 2.5"]
    rest = pick(["", "", "", " AND n % 3 = 0", " AND note IS NULL", " AND (price > 9.5 OR note LIKE 'x%')"])
    few = f"shop = {shop} AND id {pick(ids)}{rest}"
    many = f"shop = {shop} AND id {pick(['>', '<=', '<>'])} <<{low}>>{pick(['', '::bigint'])}{rest}"
    items = pick(["*", "id, n", "coalesce(note, shop) || id, price * 2", "CASE WHEN n <> 0 THEN 60 / n END, 'x'"])
    order = pick(["id", "id DESC", "shop, id", "n DESC, id", "note NULLS FIRST, id DESC", "-id"])
    limit = f"LIMIT <<{pick([0, 1, 3, 10, 250])}>>{pick(['', ' OFFSET 2'])}"
    changes = [f"n = t.n + {amount}", "note = coalesce(t.note, 'x') || 'yz'", "price = t.price / 3, n = NULL"]
    conflict = pick(["NOTHING", f"UPDATE SET {pick(changes)}", "UPDATE SET n = excluded.n WHERE t.n < excluded.n"])
    insert, returning = f"INSERT INTO {{t}} AS t VALUES ({shop}, <<{low}>>, {amount}, <<1.005>>)", f"RETURNING {items}"
    return pick(
        [
            f"SELECT {items} FROM {{t}} WHERE {few}{pick(['', ' FOR UPDATE'])}",
            f"SELECT {items} FROM {{t}} WHERE {many} ORDER BY {order} {limit}{pick(['', '', ' FOR SHARE'])}",
            f"SELECT {items} FROM {{t}} WHERE {many} ORDER BY id {pick(['', 'DESC'])} {limit}",
            f"UPDATE {{t}} t SET {pick(changes)} WHERE {few} {pick(['', returning])}",
            f"UPDATE {{t}} SET id = id + 3 WHERE shop = {shop} AND id = <<{low}>> {returning}",
            f"DELETE FROM {{t}} WHERE {few} {pick(['', returning])}",
            f"{insert}{pick(['', f', ({shop}, {low + 1}, 5, NULL)'])} {pick(['', returning])}",
            f"{insert} ON CONFLICT (shop, id) DO {conflict} {pick(['', returning])}",
        ]
    )


def spelled(template, has_parameters):
    """The text, with literals or with parameters, and the values of those."""
    values = []

    def value(match):
        if not has_parameters:
            return f"({match[1]})"
        values.append(match[1].strip("'"))
        return f"${len(values)}"

    return re.sub("<<(.*?)>>", value, template), values


def test_generated_statements(ebla):
    fast, planned = owned(ebla.connect()), owned(ebla.connect(options="-c ebla.fast_path=off"))
    sides, rng = {"fast": fast, "planned": planned, "theirs": postgres()}, random.Random(os.environ.get("SEED", "1"))
    for table in "fast", "planned":
        ebla.typed(table, COLUMNS, "{shop}/{id:4}", "--split-at", "a/0020", "--split-at", "b/0010")
    sides["theirs"].execute(f"CREATE TABLE theirs ({COLUMNS}, PRIMARY KEY (shop, id))")
    script, taken = [], set()

    def compare(sql, values=()):
        script.append((sql.format(t="fast"), values))
        *ours, theirs = (outcome(db, sql.format(t=table), values) for table, db in sides.items())
        assert ours == [theirs] * 2, (sql, values)
        return isinstance(theirs, Answer)

    assert compare("INSERT INTO {t} SELECT 'a', n, n, n FROM generate_series(0, 220) n")
    before, answered = fast_statements(ebla), 0
    for _ in range(int(os.environ.get("STATEMENTS", size("48", "400"))) // 4):
        level = rng.choice([None, None, "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
        if level:
            compare(f"BEGIN ISOLATION LEVEL {level}")
        answered += sum(compare(*spelled(statement(rng), rng.random() < 0.5)) for _ in range(4))
        if level:
            compare(rng.choice(["COMMIT", "COMMIT", "ROLLBACK"]))
        # Other values for one text use its generic plan.
        sql, values = spelled(statement(rng), True)
        for _ in range(3):
            compare(sql, [rng.choice([value] * 6 + [None, "0", "-1", "17", "999"]) for value in values])
    compare("TABLE {t}")

    def replay():
        """The number of statements that have taken the fast path in any replay."""
        fast.execute("DELETE FROM fast")
        for place, step in enumerate(script):
            count = fast_statements(ebla)
            outcome(fast, *step)
            if fast_statements(ebla) > count:
                taken.add(place)
        return len(taken)

    # On a busy machine, a statement can use up its turn.
    assert fast_statements(ebla) - before > answered / 2 or wait(lambda: replay() > answered / 2)


KEYS = {
    "int": ["-2147483648", "-10", "-9", "0", "9", "10", "2147483647"],
    "text": ["''", "' '", "'a'", "'a '", "'a/b'", "'a%'", "'b'", "'ä'"],
    "char(2)": ["''", "'a'", "'a!'", "'b'"],
    "numeric(4,1)": ["-1", "2", "2.5", "10"],
    "uuid": [f"'{digit * 32}'" for digit in "09Af"],
    "timestamp(0)": ["'-infinity'", "'1969-12-31'", "'2020-01-01 00:00:00.4'", "'infinity'"],
}


@pytest.mark.parametrize("kind", KEYS)
def test_plain_columns_of_a_key_range(ebla, kind):
    sides, rng, table = [owned(ebla.connect()), postgres()], random.Random(kind), f"range_{kind[:3]}"
    rows = ", ".join(f"({a}, {b}, {rng.random()})" for a in KEYS[kind] for b in KEYS[kind])
    for db in sides:
        db.execute(f"CREATE TABLE {table} (a {kind}, b {kind}, n decimal(12,11), PRIMARY KEY (a, b))")
        db.execute(f"INSERT INTO {table} VALUES {rows}")
    for _ in range(size(10, 60)):
        x, y, z = (f"<<{rng.choice(KEYS[kind])}>>" for _ in range(3))
        op, other = rng.choices(["=", "<", "<=", ">", ">="], k=2)
        condition = rng.choice([f"a {op} {x}", f"b {op} {y} AND a = {x}", f"a = {x} AND b {op} {y} AND t.b {other} {z}"])
        items, order = rng.choice(["*", "n, t.b AS c", "n AS b"]), rng.choice(["a, b", "a DESC, b DESC", "a, t.b DESC"])
        template = f"SELECT {items} FROM {table} t WHERE {condition} ORDER BY {order} LIMIT <<3>>"
        sql, values = spelled(template, rng.random() < 0.5)
        ours, theirs = (outcome(db, sql, values) for db in sides)
        assert ours == theirs, (sql, values)


def test_a_count_of_ties_has_no_generic_plan(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE ties (id int PRIMARY KEY, n int); INSERT INTO ties VALUES (1, 5), (2, 5)")
    query = "SELECT id FROM ties WHERE id > 0 ORDER BY n FETCH FIRST $1 ROWS WITH TIES"
    assert [len(outcome(db, query, [count]).rows) for count in "01"] == [0, 2]


def test_requests_use_cached_plans():
    dev = Dev()
    dev.ebla("sql", "CREATE TABLE cached (id int PRIMARY KEY, n int, doc jsonb)")
    dev.ebla("sql", """INSERT INTO cached VALUES (1, 10, '{"0": "key"}'), (2, 20, '["index"]')""")

    def over_http(sql, *params):
        return dev.http("sql", {"sql": sql, "params": params})["rows"]

    def by_command(sql, *params):
        return dev.ebla("sql", sql, *(f"--param={it}" for it in params))["rows"]

    for ask in over_http, by_command:
        for sql in "SELECT n + $1 FROM cached WHERE id = $2", "UPDATE cached SET n = n WHERE id = $2 RETURNING n + $1":
            before = counted(dev, "ebla_sql_plan_cache_hits_total")
            for more in range(20):
                row = 1 + more % 2
                assert ask(sql, more, row) == [[10 * row + more]]
            # A statement may leave the fast path on a busy machine.
            assert counted(dev, "ebla_sql_plan_cache_hits_total") >= before + 10, sql
    # Only in a request is an integer also a key, so the Postgres port needs its own plan.
    member = "SELECT doc ->> $1 FROM cached WHERE id = $2"
    with dev.connect() as db:
        db.execute(f"PREPARE member(int, int) AS {member}")
        for _ in range(3):
            assert over_http(member, 0, 1) + over_http(member, 0, 2) == [["key"], ["index"]]
            assert db.execute("EXECUTE member(0, 1)").fetchall() == [(None,)]


def test_a_generic_plan_takes_the_time_and_the_settings_of_its_statement(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE generic (id int PRIMARY KEY, at timestamptz, note text); INSERT INTO generic VALUES (1)")
    update = "UPDATE generic SET at = $1, note = '2020-01-01 12:00'::timestamptz WHERE id = $2"
    for zone, offset in ("UTC", "+00"), ("Asia/Tokyo", "+09"), ("UTC", "+00"):
        db.execute(f"BEGIN; SET LOCAL timezone = '{zone}'")
        outcome(db, update, ["now", "1"])
        assert db.execute("SELECT at = now(), note FROM generic").fetchall() == [(True, f"2020-01-01 12:00:00{offset}")]
        db.execute("COMMIT")


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT * FROM t WHERE id = 1",
        "SELECT * FROM t WHERE id = $1",
        "SELECT * FROM t WHERE id > 5",
        "SELECT * FROM t WHERE id > 5 LIMIT 2",
        "SELECT * FROM t WHERE id = 1 LIMIT 0 FOR UPDATE",
        "UPDATE t SET n = 2 WHERE id = 7 RETURNING *",
        "INSERT INTO t VALUES (2, 2) RETURNING *",
        "BEGIN; INSERT INTO t VALUES (2, 2) RETURNING *",
        "INSERT INTO t VALUES (2, 2, 2) RETURNING *",
    ],
)
def test_a_stale_schema_is_not_used(ebla, sql, request):
    """A worker subscribes to the routes of a new table only after half a second."""
    db, table = owned(ebla.connect()), f"stale{request.node.callspec.indices['sql']}"
    ebla.typed(table, "id integer, n integer", "{id:4}")
    db.execute(f"INSERT INTO {table} VALUES (1, 1)")
    ebla.ebla("schema", "set", table, "--columns", "id integer, n integer, added integer", "--key", "{id:4}")
    answer = outcome(db, sql.replace(" t ", f" {table} "), ["1"] * sql.count("$"))
    assert [name for name, _ in answer.columns] == ["id", "n", "added"]


def test_a_replaced_table_is_not_used(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE twice (a int PRIMARY KEY, b int); TABLE twice")
    ebla.ebla("table", "drop", "twice", "--yes")
    ebla.typed("twice", "a integer, b integer", "{a}/{b}")
    db.execute("INSERT INTO twice VALUES (1, 1), (1, 2)")
    assert ebla.rows("SELECT _key FROM twice") == [["1/1"], ["1/2"]]


def test_an_update_keeps_the_expiry(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE leases (id int PRIMARY KEY, n int)")
    db.execute("INSERT INTO leases (id, _expires) VALUES (1, now() + interval '1 hour')")
    db.execute("UPDATE leases SET n = 1 WHERE id = 1")
    db.execute("INSERT INTO leases VALUES (1) ON CONFLICT (id) DO UPDATE SET n = leases.n + 1")
    assert ebla.rows("SELECT n FROM leases WHERE _expires > now() + interval '50 minutes'") == [[2]]


def test_a_heavy_statement_leaves_the_path_and_runs_once(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE heavy (id int PRIMARY KEY, n int); INSERT INTO heavy VALUES (1, 0)")
    for begin, end in ("", ""), ("BEGIN", "COMMIT"):
        before = fast_statements(ebla)
        db.execute(f"{begin}; UPDATE heavy SET n = n + 1 WHERE id = 1 RETURNING length(repeat('x', n * 3000000)); {end}")
        assert fast_statements(ebla) == before
    assert ebla.rows("SELECT n FROM heavy") == [[2]]
    db.execute("SET statement_timeout = 30")
    assert outcome(db, "SELECT factorial(30000 + n) / factorial(20000 + n) FROM heavy WHERE id = 1") == Failure("57014")


def test_no_master_is_asked(ebla):
    db, master = owned(ebla.connect()), ebla.processes[ebla.master]
    db.execute("CREATE TABLE alone (id int PRIMARY KEY, n int); TABLE alone")
    statements = [
        "INSERT INTO alone VALUES ($1, 1) RETURNING n",
        "INSERT INTO alone VALUES ($1, 1) ON CONFLICT (id) DO UPDATE SET n = alone.n + excluded.n",
        "UPDATE alone SET n = coalesce(n, 0) + 1 WHERE id = $1 AND now() > '2020-01-01'",
        "SELECT * FROM alone WHERE id = $1 LIMIT 1",
        "SELECT n * 2 FROM alone WHERE id >= $1 ORDER BY id DESC LIMIT 5",
        "SELECT n FROM alone WHERE id IN ($1, 99) FOR UPDATE",
        "DELETE FROM alone WHERE id = $1",
    ]
    pending = set(statements)

    def each_has_taken_the_path():
        for sql in statements:
            before = fast_statements(ebla)
            for id in range(8):
                if isinstance(got := outcome(db, sql, [str(id)]), Failure):
                    pytest.fail(f"{sql}: {got}")  # `wait` would retry an assertion
            if fast_statements(ebla) > before:
                pending.discard(sql)
        assert not pending
        return True

    master.send_signal(signal.SIGSTOP)
    try:
        # On a busy machine, a statement can use up its turn.
        wait(each_has_taken_the_path)
    finally:
        master.send_signal(signal.SIGCONT)
