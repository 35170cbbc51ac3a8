"""Writes a small set: constraints, sequences, an enum, exact types, transactions, Redis keys, views, synonyms, a
database, a schema, synchronous indexes and a timeline.
"""
import base64
import hashlib
import json
import os
import shlex
import signal
import time
from pathlib import Path

from cluster import Cluster, Json, until
from outputs import cases


def sql(statement: str) -> list[str]:
    return ["sql", "--timeout", "2m", " ".join(statement.split())]


def redis(command: str, table: str = "jobs", db: int = 0) -> list[str]:
    return ["redis", "call", "--timeout", "2m", table, "--db", str(db), *shlex.split(command)]


# Long enough for several rounds of a continuous backup.
ROUNDS_S = 8

# Its entry has a hashed key.
LONG_NAME = "a name that is too long to stand in the key of an entry," * 2
STATEMENTS = f"""
CREATE TYPE role AS ENUM ('keeper', 'forward');
CREATE SEQUENCE tickets START 100 INCREMENT -10 MINVALUE 0 MAXVALUE 100;
SELECT nextval('tickets');
CREATE TABLE clubs (id serial PRIMARY KEY, name text NOT NULL CONSTRAINT one_name UNIQUE);
CREATE TABLE players (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, mail text,
  team int CONSTRAINT in_team REFERENCES clubs ON DELETE CASCADE,
  fan_of text CONSTRAINT known_team REFERENCES clubs (name) DEFERRABLE INITIALLY DEFERRED, role role DEFAULT 'forward',
  goals int DEFAULT 0 CONSTRAINT no_debt CHECK (goals >= 0), points int GENERATED ALWAYS AS (goals * 3) STORED, old text);
CREATE UNIQUE INDEX one_mail ON players (lower(mail)) WHERE goals < 100;
COMMENT ON TABLE players IS 'äöü';
INSERT INTO clubs (name) VALUES ('Mari'), ('Ur'), ('{LONG_NAME}');
INSERT INTO players (mail, team, fan_of, role, goals, old)
  VALUES ('Ann@x', 1, 'Ur', 'keeper', 1, 'dropped'), ('bob@x', 2, NULL, DEFAULT, 7, NULL);
ALTER TYPE role ADD VALUE 'defender' BEFORE 'forward';
ALTER TABLE players DROP COLUMN old;
CREATE TABLE goods (id int PRIMARY KEY, item text, price numeric);
INSERT INTO goods VALUES (1, 'Lamp', 12.5), (2, 'Desk', 70.25);
CREATE VIEW dear AS SELECT id, price / 3 AS third FROM goods WHERE price > 20;
CREATE MATERIALIZED VIEW stock AS SELECT count(*) AS n, sum(price) AS total, max(price) AS most FROM goods;
CREATE DATABASE shop;
CREATE SCHEMA archive;
CREATE TABLE archive.seasons (year int PRIMARY KEY, winner text UNIQUE, goals int);
CREATE INDEX by_goals ON archive.seasons (goals DESC) WHERE goals > 0;
CREATE INDEX by_winner ON archive.seasons (lower(winner));
INSERT INTO archive.seasons VALUES (1, 'Mari', 7), (2, 'Ur', 0), (3, 'Kish', 9)
"""

# The columns of `kinds`. All but the last two are unique.
VALUES = {
    "smallint": "-32768", "real": "0.1", "numeric": "123456789012345678901234567890123456789012.500",
    "varchar(5)": "äöü", "char(4)": "ab", "uuid": "00112233-4455-6677-8899-aabbccddeeff", "inet": "2001:db8::1/64",
    "interval": "1 year -2 days 00:00:03.5", "timestamptz(0)": "2026-01-31 10:00:00+01", "date": "infinity",
    "role": "defender", "jsonb": '{"b": 1.50, "a": [null]}', "int[][]": "{{1,2},{3,NULL}}",
}
KINDS = [(f"c{at}", kind, f"'{value}'") for at, (kind, value) in enumerate(VALUES.items())]
KEY = r"'ffffffff-0000-0000-0000-000000000001', '\x002fff'"

# A key of each type that fits its head, and one with pages. All expire.
FILL = """
for _, n in ipairs({2, 300}) do
  redis.call('SET', 'string' .. n, string.rep('ä', n))
  for i = 1, n do
    local m = 'member-' .. i
    redis.call('HSET', 'hash' .. n, m, i)
    redis.call('SADD', 'set' .. n, m)
    redis.call('ZADD', 'zset' .. n, -i / 4, m)
    redis.call('RPUSH', 'list' .. n, m)
    redis.call('XADD', 'stream' .. n, i .. '-1', 'job', m)
  end
  for i, t in ipairs({'string', 'hash', 'set', 'zset', 'list', 'stream'}) do
    redis.call('EXPIREAT', t .. n, 4000000000 + n + i)
  end
end
redis.call('SADD', 'set300', string.rep('long', 300))
"""
# The type, the expiry and a digest of each key.
SUMMARY = """
local all, reads = {}, {string = {'GET'}, hash = {'HKEYS'}, set = {'SMEMBERS'}, zset = {'ZRANGE', 0, -1, 'WITHSCORES'},
  list = {'LRANGE', 0, -1}, stream = {'XRANGE', '-', '+'}}
for _, k in ipairs(redis.call('KEYS', '*')) do
  local t = redis.call('TYPE', k).ok
  local it = redis.call(reads[t][1], k, unpack(reads[t], 2))
  if t == 'hash' or t == 'set' then
    table.sort(it)
    it = {it, redis.call(t == 'hash' and 'HMGET' or 'SMISMEMBER', k, unpack(it))}
  end
  all[#all + 1] = table.concat({k, t, redis.call('EXPIRETIME', k), redis.sha1hex(cjson.encode(it))}, ' ')
end
table.sort(all)
return all
"""

# What the last transactions change.
TRANSACTED = [
    ["range", "credit"],
    ["range", "proofs"],
    sql("SELECT * FROM teams ORDER BY id"),
    sql(f"SELECT id FROM teams WHERE name IN ('Ur', '{LONG_NAME}', 'Ebla') ORDER BY id"),
]
QUERIES = [
    sql("SELECT * FROM players ORDER BY role, id"),
    sql("SELECT id FROM search('goods', 'reading light')"),
    sql("SELECT id FROM search('goods', 'furniture')"),
    sql("SELECT * FROM dear, stock"),
    sql("SELECT year FROM archive.seasons WHERE goals > 0 ORDER BY goals DESC"),
    sql("SELECT year FROM archive.seasons WHERE lower(winner) = 'ur'"),
    sql("SELECT datname FROM pg_database WHERE datname = 'shop'"),
    sql(f"SELECT * FROM kinds WHERE (id, raw) = ({KEY})"),
    sql("SELECT " + ", ".join(f"(SELECT {c}::text FROM kinds WHERE {c} = {value}) AS {c}" for c, _, value in KINDS)),
    sql("""SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute
        WHERE attrelid = 'kinds'::regclass AND attnum > 0 ORDER BY attnum"""),
    sql("""SELECT conname, contype, condeferred, obj_description(conrelid, 'pg_class') FROM pg_constraint
        WHERE conrelid = 'players'::regclass ORDER BY 1"""),
    redis(f"EVALSHA {hashlib.sha1(SUMMARY.encode()).hexdigest()} 0"),
    redis("XPENDING stream300 workers"),
    redis("GET count", db=3),
    redis("GET a", "slots"),
    redis("LRANGE {b}list 0 -1", "slots"),
]

# Commands that must fail, each with a word of its error.
VIOLATIONS = [
    (sql(f"UPDATE teams SET name = '{LONG_NAME}' WHERE id = 1"), "one_name"),
    (sql("UPDATE players SET mail = 'ANN@X' WHERE id = 2"), "one_mail"),
    (sql("UPDATE players SET team = 99"), "in_team"),
    (sql("DELETE FROM teams WHERE name = 'Ur'"), "known_team"),
    (sql("UPDATE players SET goals = -1"), "no_debt"),
    (sql("UPDATE players SET role = 'coach'"), "22P02"),
    (["range", "clubs"], "TABLE_NOT_FOUND"),
]
# Commands for a later release, with the lines that they must print.
LATER: Json = {
    "writes": [
        (sql("SELECT nextval('tickets')"), [{"nextval": 90}]),
        (sql("INSERT INTO teams (name) VALUES ('Kish') RETURNING id"), [{"id": 4}]),
        (sql("INSERT INTO players (team, goals) VALUES (4, 2)"), [{"changed": 1}]),
        (sql("DELETE FROM teams WHERE id = 1"), [{"changed": 1}]),
        (sql("UPDATE goods SET item = 'Floor lamp', price = 1.25 WHERE id = 2"), [{"changed": 1}]),
        (redis("INCR count"), [{"reply": 42}]),
        (redis("ZREM zset300 member-200"), [{"reply": 1}]),
        (redis("XACK stream300 workers 1-1 2-1"), [{"reply": 1}]),
        (
            redis("XREADGROUP GROUP workers bob COUNT 1 STREAMS stream300 >"),
            [{"reply": [["stream300", [["4-1", ["job", "member-4"]]]]]}],
        ),
    ],
    "written": [
        (sql("SELECT * FROM players WHERE id IN (1, 4)"), [{"id": 4, "role": "forward", "points": 6}]),
        (sql("SELECT * FROM stock"), [{"n": 2, "total": "13.75", "most": "12.5"}]),
        (sql("SELECT id FROM search('goods', 'reading light') ORDER BY id"), [{"id": 1}, {"id": 2}]),
        (redis("ZRANK zset300 member-100"), [{"reply": 199}]),
    ],
    "drops": [
        (sql(f"DROP {what} CASCADE"), [{}])
        for what in ("TABLE players, teams, kinds, goods", "TYPE role", "SEQUENCE tickets", "SCHEMA archive")
    ] + [(sql("DROP DATABASE shop"), [{}])],
}
OUTPUTS = """
status | transaction commit DIR/in.json | transaction list | table describe jobs | schema show players
redis call jobs GET count | redis call jobs LPOP count | table rename proofs renamed
sql 'UPDATE players SET goals = -1' | dev token ann --allow read
"""


def write_rows(cluster: Cluster) -> Json:
    """The tables that every set has. Returns what is expected of them."""
    run = cluster.run
    run("table", "create", "rows", "--retention", "36500d")
    run("table", "create", "cache", "--kind", "memory", "--max-memory", "16MiB")
    run("table", "create", "loud", "--publish-changes")
    first = run("set", "rows", "k", "first")[0]["ts"]
    run("set", "rows", "k", "changed")
    past = {"table": "rows", "key": "k", "at": first, "value": "first"}
    return {"past": past, "tables": {"rows": cluster.rows("rows")}}


def write_sql(cluster: Cluster) -> None:
    """`teams` is renamed, and its entries have a tablet of their own. `kinds` is rewritten."""
    run = cluster.run
    for statement in STATEMENTS.split(";"):
        run(*sql(statement))
    run("table", "rename", "clubs", "teams")
    run("tablet", "split", str(cluster.ask("tablet", "list", "teams")[0]["id"]), "--at", "~")
    parts = [f"{name} {kind}" for name, kind, _ in KINDS] + [f"UNIQUE ({name})" for name, *_ in KINDS[:-2]]
    run(*sql(f"CREATE TABLE kinds (id uuid, raw bytea, {', '.join(parts)}, PRIMARY KEY (id, raw))"))
    run(*sql(f"INSERT INTO kinds VALUES ({KEY}, {', '.join(value for *_, value in KINDS)})"))
    run(*sql("ALTER TABLE kinds ADD added int DEFAULT 5"))
    run("search", "set", "goods", "--text", "item", "--synonyms", "lamp,reading light", "--synonyms", "furniture=>desk")


def write_redis(cluster: Cluster) -> None:
    """Keys of each type, a stored script, a group with pending entries, a second database and hash slots."""
    run = cluster.run
    run("table", "create", "jobs", "--shape", "redis", "--retention", "1h")
    run("table", "create", "slots", "--shape", "redis", "--hash-slots", "--split-at", "8192")
    for command in (
        f'EVAL "{FILL}" 0', f'SCRIPT LOAD "{SUMMARY}"', "INCRBY count 41", "SET expired x PX 1",
        "XGROUP CREATE stream300 workers 0", "XREADGROUP GROUP workers ann COUNT 3 STREAMS stream300 >",
        "XACK stream300 workers 2-1",
    ):
        run(*redis(command))
    run(*redis("SET count other", db=3))
    run(*redis("SET a high", "slots"))
    run(*redis("RPUSH {b}list low", "slots"))


def transfer(cluster: Cluster, amount: int, name: str) -> None:
    """A transaction over two tablets and an encrypted table."""
    operations = [
        {"type": "add", "table": "credit", "key": "blue/sum", "delta": -amount},
        {"type": "add", "table": "credit", "key": "red/sum", "delta": amount},
        {"type": "set", "table": "proofs", "key": name, "value": str(amount), "if": {"absent": True}},
    ]
    cluster.run("transaction", "commit", cluster.write("transfer.json", json.dumps(operations)))


def answers(cluster: Cluster, commands: list[list[str]]) -> list[Json]:
    for feed in cluster.ask("feed", "list"):
        cluster.ask("feed", "wait", feed["feed"], "--timeout", "100s")
    return [cluster.answer(*command) for command in commands]


def commit_and_kill(cluster: Cluster) -> list[Json]:
    """Leaves the last transactions only in the log. It tries again if a flush comes between."""
    def has(mark: str, files: str) -> bool:
        return any(mark.encode() in it.read_bytes() for it in Path(cluster.place, "data/server-1").glob(files))

    process = cluster.start()
    cluster.run(*redis("RPUSH list300 'before the kill'"))
    others = answers(cluster, QUERIES)
    for _ in range(5):
        # Compression leaves it as it is.
        mark = base64.b32encode(os.urandom(10)).decode()
        transfer(cluster, 100, mark)
        cluster.run(*sql("DELETE FROM teams WHERE id = 50"))
        cluster.run(*sql("INSERT INTO teams VALUES (50, 'Ebla')"))
        found = [cluster.answer(*command) for command in TRANSACTED]
        process.send_signal(signal.SIGSTOP)
        if has(mark, "oplog/*.raftlog") and not has(mark, "data/*.sst"):
            cluster.end(signal.SIGKILL, process)
            return found + others
        process.send_signal(signal.SIGCONT)
    raise RuntimeError("the server flushed after each of five transactions")


def make(cluster: Cluster, out: str) -> Json:
    """Packs the directories and backups, and returns what is expected of them."""
    process, run = cluster.start(), cluster.run
    expected = write_rows(cluster)
    write_sql(cluster)
    write_redis(cluster)
    run("table", "create", "credit", "--split-at", "m")
    run("table", "create", "proofs", "--encrypt")
    transfer(cluster, 1, "first")

    back_up = ("backup", "create", "--to", "file://DIR/backup/plain", "--wait")
    timeline = "file://DIR/backup/timeline"
    run("backup", "schedule", "set", "--to", timeline, "--every", "3650d", "--full-every", "3650d", "--continuous")
    until("the timeline has a backup", lambda: cluster.call("backup", "verify", "--from", timeline).returncode == 0)
    full = run(*back_up)[0]["id"]
    run(*sql("INSERT INTO players (mail, team, role) VALUES ('after the full backup', 3, 'defender')"))
    run(*redis("LMOVE list300 taken LEFT RIGHT"))
    transfer(cluster, 10, "after the full backup")
    run(*back_up, "--incremental-from", full)
    # Only the rounds of the timeline have the changes since its backup.
    time.sleep(ROUNDS_S)
    run("backup", "schedule", "remove", "--to", timeline)
    cluster.pack("backup", f"{out}/backup.tar.gz")

    delete_parent = (["delete", "teams", cluster.rows("teams")[0]["key"]], "CONSTRAINT_VIOLATED")
    relations = LATER | {"violations": [*VIOLATIONS, delete_parent], "stopped": answers(cluster, TRANSACTED + QUERIES)}
    cluster.end(signal.SIGTERM, process)
    master = cluster.start_master()
    until("the master has a snapshot", lambda: list(Path(cluster.place).glob("data/master-1/snapshots/*")))
    until("the master serves", lambda: cluster.call("table", "list").returncode == 0)
    cluster.end(signal.SIGTERM, master)
    cluster.pack("data", f"{out}/stopped.tar.gz")

    relations["killed"] = commit_and_kill(cluster)
    cluster.pack("data", f"{out}/killed.tar.gz")
    return expected | {"relations": relations, "outputs": cases(OUTPUTS), "has_timeline": True}
