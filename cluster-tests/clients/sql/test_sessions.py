"""Settings, transactions and the formats of values, compared with PostgreSQL. The JSON forms of results."""

import select
import socket

import psycopg
import pytest
from psycopg.pq import DiagnosticField

from harness import TIMEOUT_S, postgres, shared
from harness.oracle import live, recorded

from .oracle import Failure, outcome

REPORTED = [
    "TimeZone",
    "DateStyle",
    "IntervalStyle",
    "application_name",
    "client_encoding",
    "default_transaction_read_only",
]
STYLED = r"""SELECT timestamptz '2024-07-01 12:00Z', date '01/02/2003', interval '-1 day 2 hours', pi(), bytea '\x0041',
    ARRAY[timestamptz '2024-01-01'], timestamptz '2024-07-01 23:00Z'::date::text"""
STYLES = (
    "SET timezone = 'Asia/Kolkata'; SET datestyle = German; SET intervalstyle = sql_standard;"
    "SET extra_float_digits = -5; SET bytea_output = escape"
)

# Valid and invalid values of each setting.
SETTINGS = {
    "timezone": "'europe/berlin'|'EST5EDT'|-7|5.5|'+02:00'|'GMT-02:00'|utc|'Mars'|DEFAULT",
    "datestyle": "SQL, DMY|'Postgres'|german|ISO|ymd|'iso, sql'|nope|DEFAULT",
    "intervalstyle": "iso_8601|'SQL_STANDARD'|postgres_verbose|nope|a, b",
    "extra_float_digits": "3|0|-15|+2|'-1.5'|4|x|1 + 1",
    "bytea_output": "'ESCAPE'|hex|base64",
    "client_encoding": "'utf-8'|'UNICODE'|sql_ascii|nope",
    "lock_timeout": "60000|'1.5s'|'90 min'|'1d'|'1500us'|'010'|'0x1d'|0|-1|'1S'|'25d'|''",
    "enable_indexscan": "false|on|0|'Y'|'o'|2",
    "application_name": f"Word|\"Word\"|'café'|'default'|'{'x' * 70}'",
    "search_path": "a, 'B c', public|''|'public, x'|pg_catalog, public|DEFAULT",
    "app.tenant": "7|-1.50|'a''b'|true|NULL|DEFAULT",
    "max_identifier_length": "63",
    "nope": "1",
}

# Each part is one message.
SCRIPTS = {
    "zones": """SET TIME ZONE 'Asia/Tokyo' | SET TIME ZONE LOCAL | SET TIME ZONE -3 | SHOW TIME ZONE
        | SET TIME ZONE INTERVAL '+05:30' HOUR TO MINUTE | SET TIME ZONE DEFAULT | SET NAMES 'UTF8' | SET port = 1""",
    "units": """SET lock_timeout = '5s'
        | SELECT setting, unit FROM pg_settings WHERE name IN ('lock_timeout', 'TimeZone')""",
    "scopes": """SHOW a.b | BEGIN | SET a.b = 1 | ROLLBACK | SHOW a.b | BEGIN | SET a.b = 2 | SET LOCAL a.b = 3
        | SAVEPOINT s | SET a.b = 4 | SET timezone = 3 | ROLLBACK TO s | SHOW a.b | COMMIT | SHOW a.b
        | SET LOCAL a.b = 5 | SHOW a.b | SET LOCAL a.b = 6; SHOW a.b | SET a.b = 7; SELECT 1 / 0 | SHOW a.b
        | BEGIN | RESET ALL | SHOW a.b | ROLLBACK | SHOW a.b | DISCARD ALL | SHOW a.b""",
    "functions": """SELECT current_setting('a.b') | SELECT current_setting('a.b', true)
        | SELECT set_config('a.b', 'x', false), current_setting('A.' || 'b') | SELECT set_config('a.b', 'y', true)
        | SHOW a.b | BEGIN | SELECT set_config('timezone', 'asia/tokyo', true) | COMMIT
        | SELECT set_config('a.b', NULL, NULL) | SELECT set_config(NULL, '', false) | SELECT set_config('a.1', '', false)
        | SELECT set_config('a.b', n::text, false) FROM generate_series(1, 3) n | SHOW a.b
        | SELECT set_config('a.b', 'z', false) WHERE false | SHOW a.b
        | SELECT set_config('timezone', 'Asia/Tokyo', false), timestamptz '2024-01-01Z'""",
    "failures": """COMMIT | ROLLBACK | SAVEPOINT s | RELEASE s | ROLLBACK TO s | COMMIT AND CHAIN | START TRANSACTION
        | BEGIN | SAVEPOINT s | SELECT 1 / 0 | SHOW jit | RELEASE s | ROLLBACK TO t | ROLLBACK TO s | RELEASE s
        | DISCARD ALL | END | DEALLOCATE nope | DEALLOCATE ALL | DISCARD TEMP | CLOSE ALL | UNLISTEN * | RESET ROLE""",
    "modes": """CREATE TABLE modes (n int PRIMARY KEY) | BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY
        | SHOW default_transaction_isolation | COMMIT AND CHAIN | SHOW TRANSACTION ISOLATION LEVEL | DELETE FROM modes
        | ROLLBACK AND CHAIN | SELECT 1 | SET TRANSACTION READ WRITE | ROLLBACK | BEGIN | SAVEPOINT s
        | SET TRANSACTION READ ONLY | RELEASE s | SET default_transaction_read_only = on | DELETE FROM modes | COMMIT
        | DROP TABLE modes | BEGIN READ WRITE | DELETE FROM modes | SET TRANSACTION ISOLATION LEVEL REPEATABLE READ
        | ROLLBACK | SET SESSION CHARACTERISTICS AS TRANSACTION READ WRITE | DROP TABLE modes""",
    "path": """CREATE TABLE path (n int PRIMARY KEY) | CREATE VIEW on_path AS SELECT n FROM path
        | SELECT pg_catalog.set_config('search_path', '', false) | SELECT current_schema, current_schemas(true)
        | SELECT * FROM path | DELETE FROM path | CREATE TABLE other (n int) | SELECT * FROM public.on_path
        | WITH path AS (SELECT 1) SELECT * FROM path, generate_series(1, 2) | SET search_path = nope, public
        | SELECT current_schema(), current_schemas(false) | DROP VIEW on_path | DROP TABLE path""",
    "views": """CREATE TABLE seen (n int, m int) | INSERT INTO seen VALUES (1, 2) | SET timezone = 9; SET datestyle = DMY
        | CREATE VIEW fixed AS SELECT timestamptz '01/02/2003' a, date '01/02/2003'::timestamptz b FROM seen
        | RESET ALL | SELECT *, date '01/02/2003' FROM fixed | CREATE VIEW born AS SELECT timestamptz 'now' t FROM seen
        | CREATE VIEW whole AS SELECT to_json(s) FROM seen s | ALTER TABLE seen ADD k int, DROP m | TABLE whole
        | CREATE VIEW bare AS SELECT s FROM seen s | ALTER TABLE seen ADD j int | SELECT s::text FROM bare
        | SELECT t < now() FROM born | SELECT $1""",
    "clock": """CREATE TABLE clock (n int PRIMARY KEY, at timestamptz) | BEGIN | INSERT INTO clock VALUES (1, now())
        | SELECT at = now(), statement_timestamp() > at FROM clock | COMMIT | SELECT at <= now() FROM clock
        | UPDATE clock SET at = now(); SELECT at = now() FROM clock | SELECT now() = statement_timestamp()""",
}

VALUES = {
    "bool": "t",
    "int2": "-32768",
    "int4": "-1",
    "int8": "9223372036854775807",
    "float4": "1.1|NaN|-0",
    "float8": "0.30000000000000004|-Infinity",
    "numeric": "0|0.000|-12345.678|1e60|0.00000001|NaN|Infinity|-Infinity",
    "numeric(6,2)": "-0.5",
    "text": 'é "x"||NULL',
    "varchar(5)": "ab",
    "char(3)": "a",
    "name": "ab",
    '"char"': r"a||\351",
    "bytea": r"\x00ff5c",
    "uuid": "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
    "json": '{"b":1,  "a":2}',
    "jsonb": '{"b":1,  "a":2}',
    "oid": "4294967295",
    "regtype": "23",
    "date": "2003-01-02|0044-03-05 BC|infinity|-infinity",
    "time(3)": "24:00|01:02:03.5",
    "timestamp(0)": "1999-01-02 03:04|infinity",
    "timestamptz": "1850-01-02 03:04:05.678Z|-infinity",
    "interval": "-1 month +2 days +3 seconds|0",
}


def connect_both(ebla, **parameters):
    parameters = {"options": "-c timezone=UTC", "client_encoding": "UTF8"} | parameters
    return ebla.connect(**parameters), shared(postgres).connect(**parameters)


@pytest.fixture
def both(ebla):
    ours, theirs = connect_both(ebla)
    with ours:
        yield ours, theirs


@recorded
def session_state(db):
    return "|".join([db.info.transaction_status.name, *map(db.info.parameter_status, REPORTED)])


def compare(both, statements):
    seen = [(sql, *((outcome(db, sql), session_state(db)) for db in both)) for sql in statements]
    faults = [f"{sql}\n  got {ours}\n  expected {theirs}" for sql, ours, theirs in seen if ours != theirs]
    if faults:
        pytest.fail("\n".join(faults), pytrace=False)


@pytest.mark.parametrize("name", SETTINGS)
def test_a_setting_takes_effect_or_fails(both, name):
    for value in SETTINGS[name].split("|"):
        compare(both, [f"SET {name} = {value}", f"SHOW {name}", STYLED])


@pytest.mark.parametrize("name", SCRIPTS)
def test_scripts(both, name):
    compare(both, SCRIPTS[name].split(" | "))


def test_a_setting_that_would_have_no_effect_is_refused(both):
    for setting in "client_encoding = latin1", "standard_conforming_strings = off", "work_mem = '1GB'", "ROLE other":
        assert outcome(both[0], f"SET {setting}") == Failure("0A000")
    assert outcome(both[0], "SET ebla.parital = on") == Failure("42602")
    assert outcome(both[0], "SELECT set_config('a.b', repeat('x', 100000), false)") == Failure("54000")


def test_reset_returns_to_the_startup_values(ebla, monkeypatch):
    monkeypatch.setenv("PGTZ", "America/New_York")
    monkeypatch.setenv("PGDATESTYLE", "SQL, DMY")
    ours, theirs = connect_both(ebla, options=r"-c timezone=UTC -ca.b=x\ y --default-transaction-read-only=on")
    with ours:
        for reset in "RESET timezone", "RESET ALL", "DISCARD ALL":
            compare((ours, theirs), [STYLED, STYLES, "SET a.b = 1", reset, "SHOW a.b", "CREATE TABLE never (n int)"])
    monkeypatch.setenv("PGTZ", "Mars")
    with pytest.raises(psycopg.OperationalError, match="Mars"):
        ebla.connect()


def test_an_idle_transaction_ends(ebla):
    with ebla.connect(options="-c idle_in_transaction_session_timeout=200") as db:
        assert db.execute("SELECT pg_backend_pid()").fetchone() == (db.info.backend_pid,)
        assert not select.select([db], [], [], 0.3)[0]
        db.execute("BEGIN")
        assert select.select([db], [], [], TIMEOUT_S)[0]
        with pytest.raises(psycopg.errors.IdleInTransactionSessionTimeout):
            db.execute("SELECT 1")


def test_a_read_by_key_uses_the_settings(both):
    rows = "('2024-01-02 00:00Z'), ('2024-01-01 18:30Z')"
    compare(both, ["CREATE TABLE moments (at timestamptz PRIMARY KEY)", f"INSERT INTO moments VALUES {rows}", STYLES])
    for value, oid in ("2024-01-02 00:00:00", 0), ("2.1.2024", 0), ("2024-01-02 00:00Z", 1114), ("x", 0):
        ours, theirs = (outcome(db, "SELECT at FROM moments WHERE at = $1", [value], [oid]) for db in both)
        assert ours == theirs


def test_a_read_by_key_sees_a_dropped_column(ebla, both):
    for db, other in zip(live(both), live(connect_both(ebla))):
        db.execute("CREATE TABLE altered (id int PRIMARY KEY, n int)")
        db.pgconn.prepare(b"get", b"SELECT n FROM altered WHERE id = $1")
        with other:
            other.execute("ALTER TABLE altered DROP n")
        assert db.pgconn.exec_prepared(b"get", [b"1"]).error_field(DiagnosticField.SQLSTATE) == b"42703"


def test_a_prepared_statement_keeps_its_literals(both):
    for db in live(both):
        db.pgconn.prepare(b"apart", b"SELECT timestamptz '2020-01-01' - $1::timestamptz")
        db.execute("SET TIME ZONE 'Asia/Tokyo'")
        assert db.pgconn.exec_prepared(b"apart", [b"2020-01-01"]).get_value(0, 0) == b"09:00:00"


def test_a_parameter_may_name_a_setting(both):
    sql = "SELECT set_config($1, 'UTC', true), date '2020-01-02'::text"
    assert outcome(both[0], sql, ["app.zone"]).rows == [["UTC", "2020-01-02"]]
    assert outcome(both[0], sql, ["timezone"]) == Failure("0A000")


def test_rows_without_columns_are_described(both):
    for db in live(both):
        assert outcome(db, "SELECT FROM generate_series(1, $1)", ["2"]).rows == [[], []]


def test_a_parameter_of_a_missing_type_is_refused(both):
    cidr = 650
    assert outcome(both[0], "SELECT $1 = '1.2.3.4'", ["1.2.3.4/32"], [cidr]) == Failure("0A000")
    assert outcome(both[0], "SELECT $1 IS NULL", [None], [cidr]).rows == [["t"]]


@pytest.mark.parametrize("first", ["SELECT 1", "INSERT INTO snapshots VALUES (0)"])
def test_the_first_query_takes_the_snapshot(ebla, both, first):
    for db, other in zip(live(both), live(connect_both(ebla))):
        with other:
            other.execute("CREATE TABLE snapshots (n int)")
            db.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
            other.execute("INSERT INTO snapshots VALUES (1)")
            db.execute(first)
            other.execute("INSERT INTO snapshots VALUES (2); CREATE TABLE later (n int); INSERT INTO later VALUES (3)")
            assert db.execute("SELECT n FROM snapshots WHERE n > 0 UNION SELECT n FROM later").fetchall() == [(1,)]
            db.execute("ROLLBACK")
            other.execute("DROP TABLE snapshots, later")


def exchange(db, *messages):
    """Sends messages, each a tag and a body, and then Sync. Returns the SQLSTATE of an error."""
    state = None
    with socket.socket(fileno=socket.dup(db.fileno())) as wire, wire.makefile("rb") as answers:
        wire.settimeout(TIMEOUT_S)
        wire.sendall(b"".join(it[:1] + (len(it) + 3).to_bytes(4, "big") + it[1:] for it in (*messages, b"S")))
        while True:
            head = answers.read(5)
            body = answers.read(int.from_bytes(head[1:], "big") - 4)
            if head.startswith(b"E"):
                state = body.split(b"\0C")[1][:5].decode()
            if head.startswith(b"Z"):
                return state


@pytest.mark.parametrize(
    ("sql", "state"),
    [
        ("ROLLBACK TO a", "34000"),
        ("ROLLBACK AND CHAIN", "34000"),
        ("SAVEPOINT b; ROLLBACK TO b", None),
        ("RELEASE a; SAVEPOINT a; ROLLBACK TO a", None),
    ],
)
def test_a_rollback_closes_later_portals(both, sql, state):
    for db in live(both):
        db.execute("BEGIN; SAVEPOINT a")
        exchange(db, b"P\0SELECT 1\0\0\0", b"Bportal" + bytes(8))
        db.execute(sql)
        assert exchange(db, b"Eportal" + bytes(5)) == state


@pytest.mark.parametrize(("oid", "state"), [(25, None), (23, "22P02"), (1007, "22P02"), (2205, "42P01")])
def test_bind_checks_even_an_unused_parameter(both, oid, state):
    for db in live(both):
        db.pgconn.prepare(b"", b"SELECT 1", [oid])
        assert exchange(db, b"B\0\0\0\0\0\1\0\0\0\4nope\0\0") == state


def test_a_signed_year_in_json_reads_back(ebla):
    days = ["-0043-03-15", "+10000-01-01"]
    assert ebla.http("sql", {"sql": "SELECT $1::date, $2::date", "params": days})["rows"] == [days]


@recorded
def binary(db, sql, *parameters):
    """The SQLSTATE, or the OID, size, modifier and bytes of the only value."""
    result = db.pgconn.exec_params(sql.encode(), *parameters, result_format=1)
    state = result.error_field(DiagnosticField.SQLSTATE)
    return state or (result.ftype(0), result.fsize(0), result.fmod(0), result.get_value(0, 0))


@pytest.mark.parametrize("kind", VALUES)
def test_binary_values_go_both_ways(both, kind):
    compare(both, [STYLES])
    for text in VALUES[kind].split("|"):
        value = f"'{text}'::{kind}"
        for item in value, f"ARRAY[{value}, NULL]::{kind}[]", f"'{{}}'::{kind}[]", f"ROW({value}, NULL::int)":
            ours, theirs = (binary(db, f"SELECT {item}", []) for db in both)
            assert ours == theirs, item
            ours, theirs = [binary(db, "SELECT $1", [ours[3]], [ours[0]], [1]) for db in both]
            assert ours == theirs, item


def test_only_declared_digits_are_described(both):
    compare(both, ["CREATE TABLE prices (n numeric(6,2))", "INSERT INTO prices VALUES (1)"])
    for item in "n", "n + 1", "1.5", "sum(n)", "sqrt(n)", "ARRAY[n]":
        ours, theirs = (binary(db, f"SELECT {item} FROM prices", []) for db in both)
        assert ours == theirs, item


def test_malformed_parameters_fail(both):
    late = b"\x7f" + b"\xff" * 6 + b"\0"
    for oid, data in (25, b"a\0"), (25, b"\xff"), (23, b"12"), (23, b"12345"), (1083, late), (1114, late), (114, b"{"):
        ours, theirs = (binary(db, "SELECT $1", [data], [oid], [1]) for db in both)
        assert ours == theirs, data


def test_parameters_are_described(both):
    @recorded
    def described(db):
        db.pgconn.prepare(b"", b"SELECT $1::int2, $2 + 1.5, 1 = ANY($3), $4::uuid, $5::varchar(2), $6 LIMIT $7")
        return [*map(db.pgconn.describe_prepared(b"").param_type, range(7))]

    assert described(both[0]) == described(both[1])


@pytest.mark.parametrize(
    ("item", "kind", "value"),
    [
        ("1::int2", "integer", 1),
        ("1.1::real", "double", 1.1),
        ("'[1]'::jsonb", "json", [1]),
        ("'a'::varchar(2)", "varchar", "a"),
        ("year", "double", 2024),
        ("coalesce(max(year) + 1, 0)", "double", 2025),
        ("array_agg(year)", "double[]", [2024]),
        ("round(sqrt(2.0), 2)", "double", 1.41),
        ("stddev_pop(1)", "double", 0),
        ("year::numeric", "decimal", "2024"),
        ("sum(1.50) OVER (ORDER BY year)", "decimal", "1.50"),
    ],
)
def test_json_keeps_its_forms(ebla, item, kind, value):
    result = ebla.ebla("sql", f"SELECT {item} FROM (SELECT extract(year FROM date '2024-01-01') AS year) t")
    assert (result["columns"][0]["type"], result["rows"]) == (kind, [[value]])
