"""In a table without constraints, an index with an expression or a predicate is a feed."""

import random

import pytest

from harness import postgres, shared, size, wait
from harness.clusters import small_cluster

from .oracle import Failure, outcome
from .test_access_paths import few_rows, plan
from .test_isolation import owned

TABLE = """
CREATE TABLE {t} (id int PRIMARY KEY, email text, state text, n int);
INSERT INTO {t} SELECT i, 'U' || i, CASE WHEN i % 100 = 0 THEN 'new' ELSE 'done' END, nullif(i % 97, 5)
    FROM generate_series(1, 1000) i;
CREATE INDEX {t}_email ON {t} (lower(email));
CREATE INDEX {t}_open ON {t} (n) WHERE state = 'new';
CREATE INDEX {t}_pair ON {t} ((n / 2), (-id))
"""


@pytest.fixture
def ebla():
    return shared(small_cluster)


def create(name, *sessions):
    for db in sessions:
        for sql in TABLE.format(t=name).split(";"):
            db.execute(sql)


def is_served(ebla, db, sql, index):
    wait(lambda: f"index={index}" in plan(db, sql))
    wait(lambda: few_rows(ebla, sql, 100) >= 0)


def test_queries_read_few_rows_and_see_every_write(ebla):
    rng, ours, theirs = random.Random(1), owned(ebla.connect()), postgres()
    create("fed", ours, theirs)
    queries = [
        ("email", "SELECT id FROM fed WHERE lower(email) = 'u{n}' ORDER BY id"),
        ("email", "SELECT lower(email) FROM fed WHERE lower(email) > 'u{n}' ORDER BY lower(email) LIMIT 3"),
        ("open", "SELECT id FROM fed WHERE state = 'new' ORDER BY id"),
        ("open", "SELECT id FROM fed WHERE state = 'new' ORDER BY n DESC, id LIMIT 2"),
        ("pair", "SELECT id FROM fed WHERE n / 2 = {n} ORDER BY -id LIMIT 3"),
        ("pair", "SELECT id FROM fed ORDER BY n / 2 DESC, -id LIMIT 3"),
    ]
    for index, sql in queries:
        is_served(ebla, ours, sql.format(n=7), f"fed_{index}")
    assert "index=" not in plan(ours, "SELECT id FROM fed WHERE n = 7")
    for _ in range(size(3, 30)):
        n, state = rng.randrange(48), rng.choice(["new", "done"])
        change = f"UPDATE fed SET email = 'u{n}', state = '{state}', n = {2 * n} WHERE id = {rng.randrange(10) * 100}"
        assert outcome(ours, change) == outcome(theirs, change)
        for sql in (sql.format(n=n) for _, sql in queries):
            expected = outcome(theirs, sql)
            for setting in "off", "on":
                ours.execute(f"SET ebla.fast_path = {setting}")
                assert outcome(ours, sql) == expected, (setting, sql)


def test_the_index_follows_the_changes_of_its_table(ebla):
    ours, theirs = owned(ebla.connect()), postgres()
    create("moved", ours, theirs)
    names = "SELECT indexname FROM pg_indexes WHERE tablename = 'moved' ORDER BY 1"
    for step in (
        "ALTER TABLE moved RENAME email TO mail",
        "SELECT indexdef FROM pg_indexes WHERE indexname = 'moved_email'",
        "ALTER TABLE moved ALTER mail TYPE int USING length(mail)",
        "ALTER TABLE moved ALTER n TYPE bigint",
        "CREATE INDEX moved_open ON moved (lower(state))",
        "CREATE INDEX ON moved (lower(state))",
        "ALTER TABLE moved DROP state",
        names,
        "CREATE TABLE alike (LIKE moved INCLUDING ALL)",
        "SELECT count(*) FROM pg_indexes WHERE tablename = 'alike'",
    ):
        assert outcome(ours, step) == outcome(theirs, step), step
    by_mail = "SELECT id FROM moved WHERE lower(mail) = 'u7'"
    is_served(ebla, ours, by_mail, "moved_email")
    is_served(ebla, ours, "SELECT id FROM moved WHERE n / 2 = 7", "moved_pair")
    ours.execute("ALTER TABLE moved ADD CHECK (id > 0)")
    ours.execute("CREATE INDEX CONCURRENTLY moved_late ON moved (upper(mail))")
    assert ebla.ebla("feed", "describe", "moved_late")["state"] == "live"
    ours.execute("REINDEX TABLE moved")
    assert not [feed for feed in ebla.ebla("feed", "list") if feed["feed"].startswith("moved_")]
    assert (ours.execute(by_mail).fetchall(), "index=moved_email" in plan(ours, by_mail)) == ([(7,)], True)


def test_a_row_on_which_the_expression_fails_is_accepted_and_found(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TABLE shares (id int PRIMARY KEY, kind int, n int)")
    db.execute("INSERT INTO shares SELECT i, i, 1 FROM generate_series(1, 500) i")
    db.execute("CREATE INDEX shares_kind ON shares (kind, (10 / n))")
    db.execute("UPDATE shares SET n = 0 WHERE id = 7")
    sql = "SELECT id FROM shares WHERE kind = 7"
    assert ebla.rows(sql) == [[7]]
    wait(lambda: "skipped rows" in str(ebla.ebla("sql", sql)["notes"]))
    assert ebla.rows(sql) == [[7]]
    db.execute("UPDATE shares SET n = 2 WHERE id = 7")
    is_served(ebla, db, sql, "shares_kind")


def test_a_predicate_follows_its_enum(ebla):
    db = owned(ebla.connect())
    db.execute("CREATE TYPE stage AS ENUM ('new', 'done'); CREATE TABLE staged (id int PRIMARY KEY, at stage)")
    db.execute(
        "INSERT INTO staged SELECT i, CASE i WHEN 7 THEN 'new' ELSE 'done' END::stage FROM generate_series(1, 500) i"
    )
    db.execute("CREATE INDEX staged_new ON staged (id) WHERE at = 'new'::stage")
    assert outcome(db, "ALTER TYPE stage RENAME VALUE 'new' TO 'fresh'") == Failure("0A000")
    sql = "SELECT id FROM staged WHERE at = 'new'"
    for step in "", "ALTER TYPE stage RENAME TO phase", "ALTER TYPE phase ADD VALUE 'early' BEFORE 'new'":
        db.execute(step)
        is_served(ebla, db, sql, "staged_new")
        assert db.execute(sql).fetchall() == [(7,)], step


def test_an_index_that_can_have_no_feed_is_accepted_with_a_note(ebla):
    ebla.rows("CREATE TABLE unfed (id int PRIMARY KEY, doc jsonb)")
    assert "speeds up no query" in ebla.ebla("sql", "CREATE INDEX ON unfed ((doc -> 'a'))")["notes"][0]
    assert not ebla.ebla("sql", "CREATE INDEX ON unfed ((doc ->> 'a'))")["notes"]
