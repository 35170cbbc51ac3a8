"""`ebla load` gives a table the rows that COPY gives it, and rejects exactly the lines that violate a constraint."""

import json
import os
import pty
import subprocess

import pytest

from harness import Dev, shared, size

COLUMNS = """nick text DEFAULT 'x', tags text[], doc jsonb, mood mood, price numeric(6,2), raw bytea, day date,
    active boolean NOT NULL DEFAULT true, rounded int DEFAULT 1.6, usual mood DEFAULT 'NA',
    grid int[][] DEFAULT '{{1},{2}}', size int GENERATED ALWAYS AS (length(nick)) STORED"""

FILE = r"""nick,tags,doc,mood,price,raw,day
ann,"{a,""b c"",NULL}",null,NA,1.005,\x00ff,0044-03-15 BC
"",{},"{""b"":1, ""a"":2}",ok,2,"",infinity
,,,,3,,
"""


@pytest.fixture
def dev():
    return shared(Dev)


def load(dev, table, text, *flags, kind="csv"):
    """The rejected lines."""
    done = dev.run("load", table, "-", "--format", kind, *flags, input=text)
    report = json.loads(done.stdout)
    assert report.get("complete", True) and done.returncode == bool(report["rejected"]), done.stderr
    return report["rejected_lines"]


def test_a_load_gives_the_rows_of_copy(dev):
    db = dev.connect()
    db.execute("CREATE TYPE mood AS ENUM ('ok', 'NA')")
    for n, key in enumerate(["id serial PRIMARY KEY", "id int GENERATED ALWAYS AS IDENTITY"]):
        tables = copied, loaded = f"copied{n}", f"loaded{n}"
        for table in tables:
            db.execute(f"CREATE TABLE {table} ({key}, {COLUMNS})")
        with db.cursor().copy(f"COPY {copied} ({FILE.split()[0]}) FROM STDIN CSV HEADER") as copy:
            copy.write(FILE)
        db.execute(f"INSERT INTO {copied} (nick) VALUES (DEFAULT), (NULL)")
        assert load(dev, loaded, FILE, "--dry-run") == [2] and load(dev, loaded, FILE, "--round") == []
        assert load(dev, loaded, '{}\n{"nick": null}\n', kind="jsonl") == []
        expected, found = (db.execute(f"SELECT t::text FROM {table} t ORDER BY id").fetchall() for table in tables)
        assert found == expected


def test_other_typed_tables_keep_the_rules_for_spreadsheets(dev):
    columns, text = "id bigint, nick text, price decimal(6,2)", 'id,nick,price\n1,"",1\n2,x,1.005\n'
    dev.typed("padded", columns, "{id:3}")
    dev.typed("lookalike", columns, "{id:19}")
    dev.ebla("sql", "ALTER TABLE lookalike ADD COLUMN more text")
    dev.ebla("table", "create", "keyless")
    dev.ebla("schema", "set", "keyless", "--columns", columns)
    for table, *flags in ["padded"], ["lookalike"], ["keyless", "--key-field", "id"]:
        assert load(dev, table, text, *flags) == [3]
        assert dev.rows(f"SELECT nick FROM {table}") == [[None]]
    dev.ebla("sql", f"CREATE TABLE plain ({columns}, PRIMARY KEY (id))")
    dev.ebla("sql", "ALTER TABLE plain ADD COLUMN more text")
    assert load(dev, "plain", text, "--round") == []
    assert dev.rows("SELECT nick, price FROM plain ORDER BY id") == [["", "1.00"], ["x", "1.01"]]


def test_a_line_that_repeats_the_header_is_a_row(dev):
    dev.connect().execute("CREATE TABLE headwords (word text PRIMARY KEY, n int DEFAULT 0)")
    assert load(dev, "headwords", "word\na\nword\n") == []
    assert load(dev, "headwords", "word,n\nb,1\nword,n\n") == []
    assert dev.rows("SELECT word FROM headwords ORDER BY word") == [["a"], ["b"], ["word"]]


def test_blank_rows_and_empty_parts_of_keys_are_those_of_copy(dev):
    db = dev.connect()
    for table, columns, text in [
        ("blank_lines", "id serial PRIMARY KEY, t text", 't\r\n\r\na\r\n \r\n""\r\n'),
        ("blank_rows", "t text, u text", "t,u\n,\n , \na,b\n"),
        ("blank_keys", "t text, u text, PRIMARY KEY (t, u)", 't,u\n"",a\n , \n'),
    ]:
        names = table, f"{table}_copy"
        for name in names:
            db.execute(f"CREATE TABLE {name} ({columns})")
        with db.cursor().copy(f"COPY {table}_copy ({text.split()[0]}) FROM STDIN CSV HEADER") as copy:
            copy.write(text)
        assert load(dev, table, text) == []
        found, expected = (db.execute(f"SELECT r::text FROM {name} r ORDER BY 1").fetchall() for name in names)
        assert found == expected
    assert load(dev, "blank_keys", '{"t": "", "u": "b"}\n', kind="jsonl") == []
    assert load(dev, "blank_keys", 't,u\n"two\nlines",c\n,d\n,\nzero,by\0te\n') == [4, 6]


def test_a_header_without_a_key_may_have_quoted_separators(dev):
    dev.connect().execute('CREATE TABLE quoted_names ("a,b" text, "c""d" date)')
    assert load(dev, "quoted_names", '"a,b","c""d"\nx,epoch\n') == []
    assert dev.rows("SELECT * FROM quoted_names") == [["x", "1970-01-01"]]


def test_a_note_says_that_an_ordinary_column_gives_the_keys(dev):
    dev.connect().execute("CREATE TABLE implied_keys (key text, value text)")
    command, text = ("load", "implied_keys", "-", "--format", "csv"), "key,value\na,1\n"
    assert "use COPY" in dev.ebla(*command, input=text)["notes"][0]
    assert dev.ebla(*command, "--key-field", "key", input=text)["notes"] == []


def test_a_drawn_key_replaces_no_row(dev):
    db = dev.connect()
    db.execute("CREATE TABLE drawn (id serial PRIMARY KEY, name text, token uuid UNIQUE DEFAULT gen_random_uuid())")
    assert load(dev, "drawn", "id,name\n2,old\n") == []
    assert load(dev, "drawn", "name\na\nb\nc\n") == [3]
    assert db.execute("SELECT id, name FROM drawn ORDER BY id").fetchall() == [(1, "a"), (2, "old"), (3, "c")]


def test_only_the_lines_that_violate_a_constraint_are_rejected(dev):
    db, end = dev.connect(), size(300, 6_000)
    db.execute("CREATE TABLE clubs (id int PRIMARY KEY)")
    db.execute("CREATE TABLE fans (id int PRIMARY KEY, u int UNIQUE, n int CHECK (9 / n > 0), c int REFERENCES clubs)")
    bad = {7: "2,1,", 8: "8,-1,", 9: "9,0,", 10: "10,1,5", 290: "250,1,"}
    lines = [f"{end - line}," + bad.get(line, f"{line},1,") for line in range(2, end)]
    assert load(dev, "fans", "\n".join(["id,u,n,c", *lines])) == list(bad)
    assert db.execute("SELECT count(*) FROM fans").fetchone() == (len(lines) - len(bad),)


def test_a_line_replaces_nothing_unless_that_is_allowed(dev):
    dev.connect().execute("CREATE TABLE kept_sql (key text PRIMARY KEY, v text UNIQUE)")
    for shape in "rows", "crdt", "wide":
        dev.ebla("table", "create", f"kept_{shape}", "--shape", shape)
    dev.ebla("family", "create", "kept_wide", "f")
    for table in "kept_sql", "kept_rows", "kept_crdt", "kept_wide":

        def rejected(pairs, *flags, table=table):
            member = (lambda v: {"cells": [{"column": "f:q", "value": v}]}) if "wide" in table else lambda v: {"v": v}
            text = "".join(json.dumps({"key": key, **member(v)}) + "\n" for key, v in pairs)
            return load(dev, table, text, *flags, kind="jsonl")

        assert rejected([("a", "old"), ("b", "same")]) == []
        lines = [("a", "new"), ("b", "same"), ("c", "first"), ("c", "second")]
        assert rejected(lines) == [1, 4]
        stored = dev.output("range", table)
        assert all(v in stored for v in (b"old", b"first")) and not any(v in stored for v in (b"new", b"second"))
        assert rejected(lines, "--replace") == []
        assert all(v in dev.output("range", table) for v in (b"new", b"second"))


@pytest.mark.parametrize(
    ("name", "kind", "text", "flags"),
    [
        ("copy_text", "tsv", '1\t"a"\\tb\\\\\t\\\\x00ff\t2026-03-01\n2\t\\N\t\\N\t\\N\n', []),
        ("copy_csv", "csv", '1,"""a""\tb\\",\\x00ff,2026-03-01\n2,,,\n', ["--header-row", "0"]),
        (
            "mysql",
            "tsv",
            'id\tt\tb\tday\n1\t"a"\\tb\\\\\t0x00FF\t2026-03-01\n2\tNULL\tNULL\tNULL\n',
            ["--escapes", "backslash"],
        ),
        ("r", "tsv", '"id"\t"t"\t"b"\t"day"\n"1"\t1\t"""a""\tb\\"\t"0x00FF"\t2026-03-01\n"2"\t2\tNA\tNA\tNA\n', []),
        ("pandas", "csv", ',id,t,b,day\n0,1,"""a""\tb\\",00FF,2026-03-01\n1,2,,,\n', ["--binary", "hex"]),
        (
            "mongo",
            "json",
            (
                '{"id":{"$numberInt":"1"},"t":"\\"a\\"\\tb\\\\","b":{"$binary":{"base64":"AP8=","subType":"00"}},'
                '"day":{"$date":"2026-03-01T00:00:00Z"}}\n{"id":2}'
            ),
            [],
        ),
    ],
)
def test_the_exports_of_other_programs_give_the_same_rows(dev, name, kind, text, flags):
    db = dev.connect()
    db.execute(f"CREATE TABLE of_{name} (id int PRIMARY KEY, t text, b bytea, day date)")
    assert load(dev, f"of_{name}", text, *flags, kind=kind) == []
    found = db.execute(f"SELECT id, t, b, day::text FROM of_{name} ORDER BY id").fetchall()
    assert found == [(1, '"a"\tb\\', b"\x00\xff", "2026-03-01"), (2, None, None, None)]


def test_a_cell_that_could_be_two_values_is_rejected(dev):
    dev.connect().execute("CREATE TABLE doubts (id int PRIMARY KEY, t text, kg numeric, b bytea)")
    text = "id\tt\tkg\tb\n1\tC:\\temp\t\t\n2\t\t1,250\t\n3\t\t\t89504E47\n4\t\t1.250\t\n"
    assert load(dev, "doubts", text, kind="tsv") == [2, 3, 4]
    assert load(dev, "doubts", text, "--escapes", "none", "--decimal", "point", "--binary", "hex", kind="tsv") == []


def test_a_value_loses_digits_only_if_that_is_allowed(dev):
    columns = "n numeric(6,2), r real, d float8, ts timestamp, day date, ns numeric(6,2)[]"
    dev.connect().execute(f"CREATE TABLE digits (id int PRIMARY KEY, {columns})")
    cells = [
        ("n", "1.5000", "1.005"),
        ("r", "0.100000001", "16777217"),
        ("d", "0.30000000000000004", "9007199254740993"),
        ("ts", "2026-03-01 10:00:00.1234560", "2026-03-01 10:00:00.1234567"),
        ("day", "2026-03-01 00:00:00", "2026-03-01 10:00:00"),
        ("ns", '"{1.50,NULL,2}"', '"{1.5,1.005}"'),
    ]
    for name, exact, rounded in cells:
        text = f"id,{name}\n1,{exact}\n2,{rounded}\n"
        assert load(dev, "digits", text, "--replace") == [3], name
        assert load(dev, "digits", text, "--replace", "--round") == [], name
    text = '{"id":3,"r":0.5}\n{"id":4,"r":16777217}\n{"id":5,"d":9007199254740993}\n'
    assert load(dev, "digits", text, kind="jsonl") == [2, 3]
    assert load(dev, "digits", text, "--round", kind="jsonl") == []


def test_a_word_that_could_be_null_is_rejected(dev):
    dev.connect().execute("CREATE TABLE lands (code text PRIMARY KEY, region text, n int)")
    text = 'code,region,n\nNA,"NA",NA\nUS,NA,1\nXX,NULL,2\n'
    assert load(dev, "lands", text) == [3, 4]
    assert load(dev, "lands", text, "--null", "") == []
    assert load(dev, "lands", "code,region\nYY,NA\n", "--null", "NA") == []
    assert dev.rows("SELECT region FROM lands ORDER BY code") == [["NA"], ["NA"], ["NULL"], [None]]


def test_two_stray_quotes_merge_no_rows(dev):
    dev.ebla("table", "create", "pipes")
    text = 'key,size\na,"1\nb,5"\n'
    assert load(dev, "pipes", text) == [2] and load(dev, "pipes", text, "--trust-quotes") == []


def test_defaults_are_computed_in_the_database_of_the_table(dev):
    dev.connect().execute("CREATE DATABASE billing")
    dev.ebla("sql", "CREATE SEQUENCE billing.public.numbers")
    columns = "id int PRIMARY KEY, number text DEFAULT current_database() || nextval('numbers')"
    dev.ebla("sql", f"CREATE TABLE billing.public.bills ({columns})")
    assert load(dev, "billing:public:bills", "id\n1\n2\n") == []
    assert dev.rows("SELECT number FROM billing.public.bills ORDER BY 1") == [["billing1"], ["billing2"]]


def test_rows_may_precede_their_parents(dev):
    db, count = dev.connect(), size(300, 6_000)
    db.execute("CREATE TABLE staff (id int PRIMARY KEY, boss int DEFAULT 1 REFERENCES staff)")
    chain = [f"{n},{n + 1}" for n in range(1, count)]
    assert load(dev, "staff", "\n".join(["id,boss", "-1,-2", "-2,-3", "0,", *chain, f"{count},20"])) == [2, 3]
    rows, export = db.execute("SELECT * FROM staff ORDER BY id").fetchall(), dev.output("export", "staff").decode()
    db.execute("TRUNCATE staff")
    assert load(dev, "staff", export, kind="jsonl") == []
    assert db.execute("SELECT * FROM staff ORDER BY id").fetchall() == rows and len(rows) == count + 1


def test_loaded_text_does_not_act_on_a_terminal(dev):
    text = "\x1b]0;x\x07"
    dev.ebla("table", "create", "titles")
    assert load(dev, "titles", f"k\t{text}\n", kind="tsv") == []

    def shown(*arguments):
        near, far = pty.openpty()
        subprocess.run(dev.line(*arguments), stdout=far, stderr=far, check=False)
        os.close(far)
        with os.fdopen(near, "rb", buffering=0) as terminal:
            return terminal.read(4096).decode()

    for command in ("get", "titles", "k"), ("export", "titles", "--format", "tsv"), ("load", "titles", f"{text}.csv"):
        assert r"\x1b]0;x\x07" in shown(*command)
    assert shown("get", "titles", "k", "--raw") == dev.output("get", "titles", "k").decode().strip() == text
