"""What a standby serves and refuses."""

import os
from pathlib import Path

import psycopg
import pytest
import redis

from harness import Client, Dev, directory, end, free_addresses, master_key, shared, wait

from .sites import Target, status, tables, values, waits_for


class Pair:
    """Two clusters with every port, whose target and tables can be encrypted."""

    def __init__(self):
        key = Path(directory(), "backup.key")
        key.write_text("ab" * 32)
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("EBLA_BACKUP_KEY_FILE", str(key))
            self.redis = free_addresses(2)
            self.east, self.west = (Dev("--redis", port, *master_key()) for port in self.redis)
            self.target = Target(self.east, "--every", "1h", "--encrypt")
        self.west.ebla("table", "drop", "redis", "--yes")
        self.target.follow(self.west)

    def sync(self):
        self.target.sync(self.west)

    def same(self, *command):
        answer = self.east.ebla(*command)
        assert answer
        assert self.west.ebla(*command) == answer


@pytest.fixture
def pair():
    return shared(Pair)


def test_sql_with_its_indexes_views_and_search(pair):
    east, west = pair.east, pair.west
    east.rows("CREATE TYPE mood AS ENUM ('sad', 'glad')")
    east.rows("CREATE TABLE posts (id serial PRIMARY KEY, slug text UNIQUE, body text, mood mood)")
    east.rows("CREATE INDEX by_mood ON posts (mood)")
    east.rows("CREATE VIEW glad AS SELECT slug FROM posts WHERE mood = 'glad'")
    east.rows("CREATE MATERIALIZED VIEW moods AS SELECT mood, count(*) FROM posts GROUP BY 1")
    east.ebla("search", "set", "posts", "--text", "body")
    for slug, body in (("a", "a quiet standby"), ("b", "a loud source")):
        east.rows(f"INSERT INTO posts (slug, body, mood) VALUES ('{slug}', '{body}', 'glad')")
        pair.sync()
        wait(lambda body=body: len(west.found("posts", body)) == 1)
    assert west.rows("SELECT id FROM posts WHERE slug = 'b'") == [[2]]
    assert west.rows("SELECT * FROM glad ORDER BY 1") == [["a"], ["b"]]
    wait(lambda: west.rows("SELECT * FROM moods") == [["glad", 2]])
    with west.connect() as session:
        wait(lambda: session.execute("SELECT pg_is_in_recovery()").fetchone() == (True,))
        assert session.execute("SHOW transaction_read_only").fetchone() == ("on",)
        with psycopg.connect(f"postgresql://{west.postgres},{east.postgres}/ebla?target_session_attrs=primary") as primary:
            assert f"127.0.0.1:{primary.info.port}" == east.postgres
        with session.transaction():
            assert session.execute("SELECT count(*) FROM posts").fetchone() == (2,)
            east.rows("DELETE FROM posts WHERE slug = 'a'")
            pair.sync()
        assert session.execute("SELECT count(*) FROM posts").fetchone() == (1,)
        refused = [
            "INSERT INTO posts (slug) VALUES ('c')",
            "UPDATE posts SET body = ''",
            "SELECT * FROM posts FOR UPDATE",
            "SELECT nextval('posts_id_seq')",
            "TRUNCATE posts",
            "CREATE TABLE own (id int PRIMARY KEY)",
            "CREATE INDEX ON posts (body)",
            "ALTER TABLE posts ADD COLUMN n int",
            "DROP VIEW glad",
            "SELECT pg_advisory_lock(1)",
        ]
        for statement in refused:
            with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
                session.execute(statement)


def test_migrations_and_a_swap_of_names_arrive_whole(pair):
    with pair.east.connect() as east, pair.west.connect() as west:
        for name in ("blue", "green"):
            east.execute(f"CREATE TABLE {name} (id int PRIMARY KEY, n int); INSERT INTO {name} VALUES (1, {len(name)})")
        both = "SELECT (SELECT n FROM blue), (SELECT n FROM green)"
        steps = [
            "ALTER TABLE blue RENAME TO x; ALTER TABLE green RENAME TO blue; ALTER TABLE x RENAME TO green",
            "ALTER TABLE blue ALTER COLUMN n TYPE text; UPDATE green SET n = 9",
            "DROP TABLE green; CREATE TABLE green (n bool PRIMARY KEY); INSERT INTO green VALUES (true)",
        ]
        for step in steps:
            with east.transaction():
                east.execute(step)
            pair.sync()
            assert west.execute(both).fetchall() == east.execute(both).fetchall(), step
    assert tables(pair.west) == tables(pair.east)


def test_rows_files_logs_and_series(pair):
    east, west, content = pair.east, pair.west, os.urandom(3 << 20)
    for name, shape in (("kv", "rows"), ("bucket", "files"), ("queue", "log"), ("cpu", "series"), ("likes", "crdt")):
        east.ebla("table", "create", name, "--shape", shape)
    file = Path(directory(), "file")
    file.write_bytes(content)
    east.ebla("file", "put", "bucket", "a", file)
    east.ebla("log", "append", "queue", "first")
    east.ebla("series", "write", "cpu", "host", 1.5)
    east.ebla("add", "likes", "post", 3)
    for key in "abcd":
        east.ebla("set", "kv", key, key)
    east.ebla("delete-range", "kv", "b", "d", "--yes")
    pair.sync()
    assert values(west, "kv") == {"a": "a", "d": "d"}
    assert west.output("file", "get", "bucket", "a") == content
    pair.same("log", "read", "queue")
    pair.same("series", "list", "cpu")
    pair.same("range", "kv")
    wait(lambda: west.output("get", "likes", "post", "--raw") == east.output("get", "likes", "post", "--raw"))
    refused = [
        ("set", "kv", "a", "x"),
        ("add", "likes", "post", 1),
        ("watch", "kv"),
        ("file", "put", "bucket", "b", file),
        ("log", "consume", "queue", "--group", "g"),
        ("table", "drop", "kv", "--yes"),
        ("table", "create", "own"),
        ("backup", "create", "--to", pair.target.url),
        ("standby", "promote"),
    ]
    for command in refused:
        refusal = west.refusal(*command, timeout=60)
        assert (refusal["reason"], refusal["exit"]) == ("STANDBY", 1), command


def test_redis(pair):
    east, west = (redis.Redis(*address.split(":")) for address in pair.redis)
    east.hset("user", "name", "Ada")
    east.set("short", "lived", px=200)
    east.rpush("list", 1, 2, 3)
    east.lpop("list")
    wait(lambda: not east.exists("short"))
    pair.sync()
    assert (west.hgetall("user"), west.lrange("list", 0, -1)) == ({b"name": b"Ada"}, [b"2", b"3"])
    assert sorted(west.keys()) == [b"list", b"user"]
    with pytest.raises(redis.ReadOnlyError):
        west.set("k", "v")


def test_keys_are_rotated_and_destroyed(pair):
    east, west = pair.east, pair.west
    east.ebla("table", "create", "secret", "--encrypt")
    east.ebla("set", "secret", "a", "plain text one")
    pair.sync()
    east.ebla("table", "rotate-key", "secret")
    east.ebla("set", "secret", "b", "plain text two")
    pair.sync()
    assert values(west, "secret") == {"a": "plain text one", "b": "plain text two"}
    east.ebla("table", "destroy-key", "secret", "--yes")
    pair.sync()
    assert west.refusal("get", "secret", "a")["reason"] == east.refusal("get", "secret", "a")["reason"]


def test_a_standby_keeps_serving_before_a_damaged_round(dev):
    dev.ebla("table", "create", "t")
    target, west = Target(dev), Dev()
    target.follow(west)
    end(west.process)
    dev.ebla("set", "t", "k", "old")
    target.sync()
    good = target.objects("data")
    dev.ebla("set", "t", "k", "new")
    target.sync()
    file = target.objects("data")[len(good)]
    whole = file.read_bytes()
    file.write_bytes(whole[:-1])
    west.start()
    waits_for(west, file.name)
    assert values(west, "t") == {"k": "old"}
    file.write_bytes(whole)
    target.sync(west)
    assert (values(west, "t"), status(west)["waits_for"]) == ({"k": "new"}, None)


def test_a_standby_restores_again_after_its_rounds_were_deleted(dev):
    dev.ebla("table", "create", "t")
    dev.ebla("set", "t", "gone", "v")
    target, west = Target(dev), Dev()
    target.follow(west)
    end(west.process)
    dev.ebla("delete", "t", "gone")
    dev.ebla("set", "t", "new", "v")
    target.sync()
    target.expire()
    west.start()
    target.sync(west)
    assert (values(west, "t"), tables(west)) == ({"new": "v"}, ["beat", "t"])


def test_a_forced_promotion_continues_behind_a_missing_round_and_without_the_head(dev):
    dev.ebla("table", "create", "t")
    target, west = Target(dev), Dev()
    target.follow(west)
    end(west.process)
    dev.ebla("set", "t", "in the hole", "v")
    target.sync()
    hole = target.objects("rounds")[-1]
    target.sync()
    dev.ebla("backup", "create", "--to", target.url, "--wait")
    dev.ebla("set", "t", "last", "v")
    target.sync()
    end(dev.process)
    hole.unlink()
    (target.path / "timelines" / target.id / "timeline.json").unlink()
    west.start()
    assert west.ebla("standby", "promote", "--force", "--yes")["waits_for"] is None
    assert list(values(west, "t")) == ["in the hole", "last"]


def test_tokens_for_a_prefix_and_graphql_read_a_standby(dev):
    dev.rows("CREATE TABLE t (id text PRIMARY KEY, n int)")
    dev.rows("INSERT INTO t VALUES ('eu/1', 1), ('us/1', 2)")
    target, west, guarded = Target(dev), Dev(), Dev("--auth", "required")
    for site in (west, guarded):
        target.follow(site)
    assert west.http("graphql", {"query": '{ tByPk(id: "us/1") { n } }'}) == {"data": {"tByPk": {"n": 2}}}
    token = Path(directory(), "token")
    token.write_text(guarded.ebla("token", "create", "eu", "--allow", "read t/eu/")["secret"])
    reader = Client(guarded.master, "--token-file", token)
    assert reader.rows("SELECT n FROM t WHERE id LIKE 'eu/%'") == [[1]]
    assert reader.refusal("get", "t", "us/1")["reason"] == "PERMISSION_DENIED"


def test_a_new_standby_waits_for_missing_keys_but_not_for_destroyed_ones():
    east, west = Dev(*master_key()), Dev(*master_key())
    for name in ("secret", "destroyed"):
        east.ebla("table", "create", name, "--encrypt")
        east.ebla("set", name, "k", "v")
    east.ebla("table", "destroy-key", "destroyed", "--yes")
    target = Target(east)
    (file,) = (target.path / "keys").iterdir()
    away = file.rename(target.path / "away")
    target.follow(west, "--no-wait")
    waits_for(west, "keys of table secret")
    away.rename(file)
    target.follow(west)
    assert (values(west, "secret"), tables(west)) == ({"k": "v"}, tables(east))
