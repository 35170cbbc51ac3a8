"""One server: connections, blocking, scripts, pub/sub, memory, slots, rights and import."""

import time
from pathlib import Path

import pytest
import redis

from harness import TIMEOUT_S, limit, shared, wait

from .ports import Port, blocked, connect, converse, real_redis, replies_of_redis, send, transcript


@pytest.fixture
def port():
    return shared(Port)


CONVERSATIONS = [
    "ping;ping a;ping a b;echo 'a b';select 16;select x;select 3;set a 1;select 0;get a;client nope;nope 1;hello 4",
    "exec;discard;multi;multi;watch a;set a 1;select 2;ping;get a;client getname;lpop a 1 2;exec;get a",
    "multi;set a 2;get;exec;get a;watch a;incr a;multi;exec;watch a;unwatch;incr a;multi;get a;exec",
    "watch b;set b 1;del b;multi;exec;multi;blpop q 0;blmove q r left left 0;exec;blpop q 0.01;brpoplpush q r 0.01",
    "unsubscribe;subscribe a b a;psubscribe a*;ssubscribe c;ping;get a;unsubscribe a x;punsubscribe;reset;get a",
    "client reply skip;incr n;incr n;client reply off;incr n;client reply on;client setname 'a b';get n",
    "config set notify-keyspace-events KEA;config get notify*;config set notify-keyspace-events '';wait 0 0",
    # No time passes within a transaction.
    "multi;set t 1 ex 100;ttl t;getex t px 7000;ttl t;expire t 5 gt;setex t 9 2;set t 3 keepttl;ttl t;exec",
    "cluster slots",
    "script kill;function list;command getkeys mset a 1 b 2;pubsub numsub z;xread block 5 streams s $",
    "zadd z 1 a 2 b 3 c;zrange z [b [c bylex;client reply off;subscribe a;unsubscribe;client reply on",
    # Faults that Kvrocks had: 161, 167, 168, 170, 171, 172, 174, 254 and 1651.
    "setrange e 0 '';exists e;set f ' 1';incr f;incrbyfloat f 1;hset h a '1 ';hincrby h a 1;getrange f -9 -8",
    "rpush l a b;rpoplpush l f;linsert l before x y;ltrim l -999999999999 0;lrange l 0 -1;zremrangebyrank z 2 0",
    "sadd s m m n;smove s f m;srem s m m;scard s;zcard z;subscribe a;psubscribe b;punsubscribe b;unsubscribe",
    "ping;*1\r\n$-5",
    "*2000000000000",
    "set 'a",
]


@pytest.mark.parametrize("protocol", [2, 3])
def test_conversations_are_those_of_redis(port, protocol):
    port.table()
    theirs = replies_of_redis(protocol, CONVERSATIONS)
    for lines, own in converse(port.address, protocol, CONVERSATIONS).items():
        assert own == theirs[lines] != "", lines


def test_a_pipeline_sees_its_expiries_in_time(port):
    pipeline = port.table().pipeline(transaction=False).set("t", 1, ex=1000).ttl("t").getex("t", px=700_000).ttl("t")
    pipeline.expire("t", 5, gt=True).execute_command("SETEX", "t", 900, 2).set("t", 3, keepttl=True).ttl("t")
    first, second, third = (pytest.approx(ttl, abs=limit(0)) for ttl in (1000, 700, 900))
    assert pipeline.execute() == [True, first, b"1", second, False, True, True, third]


def test_bad_input_changes_nothing(port):
    client = port.table()
    assert transcript(port.address, b"POST / HTTP/1.1\r\nHost: a\r\n\r\nset a 1\r\n") == b""
    for size, complaint in (8 << 20, "maximum allowed size"), (17 << 20, "16 MiB"):
        with pytest.raises(redis.ResponseError, match=complaint):
            client.set("a", bytes(size))
    with pytest.raises(redis.ResponseError, match="ebla backup create"):
        client.bgsave()
    assert client.dbsize() == 0
    for command in ["get", "redis", "a"], ["set", "redis", "a", 1], ["watch", "redis"], ["export", "redis"]:
        assert port.refusal(*command)["reason"] == "WRONG_SHAPE"


def test_a_long_pipeline_is_sent_before_it_is_read(port):
    pipeline, value = port.table().pipeline(transaction=False), bytes(100_000)
    for _ in range(200):
        pipeline.set("a", value).get("a")
    assert pipeline.execute() == [True, value] * 200


def test_waiters_are_served_in_order_after_whole_transactions(port):
    client, waiters = port.table(), []
    for count in range(1, 5):
        waiters.append(send(port.address, b"brpoplpush q done 0\r\n"))
        blocked(client, count)
    waiters.pop(0).close()
    blocked(client, 3)
    client.pipeline().lpush("q", "x").delete("q").execute()
    assert client.pipeline(transaction=False).lpush("q", "a", "b").llen("q").execute() == [2, 0]
    assert [waiter.recv(99) for waiter in waiters[:2]] == [b"$1\r\na\r\n", b"$1\r\nb\r\n"]
    (last,) = [peer["id"] for peer in client.client_list() if peer["flags"] == "b"]
    waiters[2].sendall(b"quit\r\n")
    assert client.client_unblock(last, error=True)
    assert waiters[2].makefile("rb").read().endswith(b"CLIENT UNBLOCK\r\n+OK\r\n")


@pytest.mark.parametrize("ending", [("kill", "id"), ("unblock",)])
def test_a_client_takes_nothing_once_its_wait_was_ended(port, ending):
    client = port.table()
    for job in range(5):
        with send(port.address, b"bzpopmin due 0\r\n"):
            blocked(client, 1)
            (waiter,) = [peer["id"] for peer in client.client_list() if peer["flags"] == "b"]
            commands = client.pipeline(transaction=False).execute_command("client", *ending, waiter)
            assert commands.zadd("due", {job: 1}).zpopmin("due").execute() == [1, 1, [(b"%d" % job, 1)]]


def test_each_blocked_read_of_a_pipeline_has_one_reply(port):
    """Kvrocks 831 and 3338."""
    client = port.table()
    client.xgroup_create("s", "g", mkstream=True)
    readers = [send(port.address, b"xreadgroup group g c count 1 block 0 streams s >\n" * 9 + b"quit\n") for _ in "abc"]
    ids = [client.xadd("s", {"a": 1}) for _ in range(27)]
    replies = b"".join(reader.makefile("rb").read() for reader in readers)
    assert [replies.count(entry + b"\r") for entry in ids] == [1] * 27 and b"*-1" not in replies


@pytest.mark.parametrize(
    "script",
    [
        "while true do pcall(function() while true do end end) end",
        "local t = {} while true do t[#t + 1] = string.rep('x', 1e6) .. #t end",
        "for n = 1, 99 do pcall(redis.call, 'set', n, string.rep('x', 1e6)) end",
        "local t = {string.rep('x', 1e6)} for n = 1, 50 do t = {t, t} end return t",
        "local t = {string.rep('x', 1e6)} for n = 1, 12 do t = {t, t} end cmsgpack.pack(t)",
        "return " + "{function() return " * 5000,
    ],
    ids=["time", "memory", "writes", "reply", "library", "nesting"],
)
def test_a_script_past_a_limit_is_undone(port, script):
    client = port.table()
    with pytest.raises(redis.ResponseError):
        client.eval(f"redis.call('set', 'a', 1) {script}", 0)
    assert client.eval("return redis.call('dbsize')", 0) == 0


def test_a_script_keeps_its_writes_after_an_error_and_leaves_nothing_in_the_sandbox(port):
    client = port.table()
    scripts = [f"return {name}" for name in ("os", "io", "require", "loadfile", "getfenv", "debug")] + [
        *(f"rawset({table}, 'a', 1)" for table in ("_G", "redis", "string", "getmetatable('')", "getmetatable(_G)")),
        "local t = {} t[1] = t return cjson.encode(t)",
        "cjson.decode(string.rep('[', 9999))",
        "cmsgpack.unpack(string.rep('\\145', 9999))",
    ]
    for script in scripts:
        with pytest.raises(redis.ResponseError):
            client.eval(f"redis.call('incr', 'n') {script}", 0)
    assert int(client.get("n")) == len(scripts)
    with pytest.raises(redis.ResponseError):
        client.eval("local function f() string.gsub('a', 'a', f) end f()", 0)
    assert b"stack limit" in transcript(port.address, b"eval 'local t = {} t[1] = t return t' 0\r\n")


def test_exec_fails_if_a_watched_key_came_and_went_in_a_large_flush(port):
    client = port.table()
    with client.pipeline() as watcher:
        watcher.watch("brief")
        client.mset({str(key): 1 for key in range(5_000)} | {"brief": 1})
        client.flushdb()
        watcher.multi()
        with pytest.raises(redis.WatchError):
            watcher.incr("n").execute()


def test_dbsize_is_exact_where_info_estimates(port):
    client, count = port.table(), 101_001
    for start in range(0, count, 30_000):
        client.mset({str(key): 1 for key in range(start, min(count, start + 30_000))})
    client.set("expired", 1, px=1)
    wait(lambda: client.dbsize() == count)


def test_messages_and_expiries_reach_subscribers_and_a_slow_one_is_closed(port):
    client = port.table()
    client.config_set("notify-keyspace-events", "Ex")
    subscriber, slow = client.pubsub(), send(port.address, b"subscribe news flood\r\n")
    subscriber.psubscribe("n*s", "__keyevent@0__:*")
    assert [subscriber.get_message(timeout=TIMEOUT_S)["data"] for _ in range(2)] == [1, 2] and slow.recv(99)
    assert client.publish("news", "one") == 2
    replies = client.pipeline().get("a").publish("news", "two").publish("b", 1).set("session", 1, px=1).execute()
    assert replies == [None, 2, 0, True]
    assert [subscriber.get_message(timeout=TIMEOUT_S)["data"] for _ in range(3)] == [b"one", b"two", b"session"]
    assert any(client.publish("flood", bytes(500_000)) == 0 for _ in range(400))


def test_a_full_table_answers_oom_and_still_deletes(port):
    client = port.table("--kind", "memory", "--max-memory", "1MiB")
    client.rpush("queue", *range(100))
    client.hset("hash", mapping={"a": 1, "b": 2})
    for size in 20_000, 1:
        with pytest.raises(redis.OutOfMemoryError):
            for key in range(9_999):
                client.set(f"{size}:{key}", bytes(size))
    pipeline = client.pipeline(transaction=False).lpop("queue").set("big", bytes(99_000)).hdel("hash", "a")
    first, refused, last = pipeline.execute(raise_on_error=False)
    assert (first, type(refused), last) == (b"0", redis.OutOfMemoryError, 1)
    client.flushall()
    wait(lambda: client.pipeline(transaction=False).set("big", bytes(500_000)).execute(False) == [True])


def test_cold_keys_are_evicted_with_all_their_members(port):
    client = port.table("--kind", "memory", "--max-memory", "4MiB", "--eviction", "lru")
    client.set("hot", 1)
    for key in range(150):
        client.hset(key, mapping={field: bytes(5_000) for field in range(20)})
        assert client.get("hot")
        time.sleep(0.02)
    sizes = [len(client.hgetall(key)) for key in range(150)]
    assert set(sizes) == {0, 20} and sizes[0] == 0 and sizes.count(20) > 15
    assert client.set("large", bytes(1 << 20)) and client.info()["maxmemory_policy"] == "allkeys-lru"


def test_a_table_with_slots_spreads_over_tablets(port):
    plain, keys = port.table("--hash-slots", "--split-at", 5_000), {b"k%d" % key for key in range(200)}
    client, waiter = redis.RedisCluster.from_url(f"redis://{port.address}"), send(port.address, b"blpop foo 0\r\n")
    client.mset_nonatomic(dict.fromkeys(keys, 1))
    client.sadd("members", *range(500))
    blocked(plain, 1)
    port.ebla("tablet", "split", port.ebla("tablet", "list", "redis")[1]["id"], "--at", "P")
    assert client.evalsha(plain.script_load("return redis.call('lpush', KEYS[1], 'x')"), 1, "foo") == 1
    assert waiter.recv(99).endswith(b"x\r\n")
    assert set(client.scan_iter("k*", count=7)) == set(plain.keys("k*")) == keys and plain.dbsize() == 201
    assert plain.pipeline().incr("{k1}a").mget("k1", "{k1}a").execute() == [1, [b"1", b"1"]]
    assert transcript(port.address, b"mget k1 k2\nmulti\ndel k1\ndel k2\nexec\n").count(b"CROSSSLOT") == 2
    assert plain.get("k1") and plain.flushall() and plain.randomkey() is None


def test_a_token_is_the_password_and_reaches_only_its_prefix():
    port = Port("--secure")
    port.table("--hash-slots", "--split-at", 8_000)
    secret = port.ebla("token", "create", "app", "--allow", "read,write,room redis/app:")["secret"]
    admin, app = (
        connect(port.address, password=password, ssl=True, ssl_ca_certs=port.ca)
        for password in (port.token_file.read_text().split()[0], secret)
    )
    assert [line[:7] for line in transcript(port.address, b"info\nauth x\n").split(b"\n")[:2]] == [
        b"-NOAUTH",
        b"-WRONGP",
    ]
    assert b"unauthenticated bulk length" in transcript(port.address, b"*1\r\n$5000\r\n")
    admin.set("other", 1)
    assert all(app.set(f"app:{key}", 1) for key in range(9)) and app.dbsize() == len(app.keys()) == 9
    assert app.publish("app:news", 1) == 0 and len(app.client_list()) == 1 < len(admin.client_list())
    denied = ["get other", "watch other", "flushall", "script flush", "publish a 1", "subscribe a", "psubscribe *"]
    for command in [*denied, "eval redis.call('get',KEYS[1]) 1 other", "config set list-compress-depth 1"]:
        with pytest.raises(redis.exceptions.NoPermissionError):
            app.execute_command(*command.split())
    idle = send(port.address, f"auth {secret}\n".encode())
    assert idle.recv(99) == b"+OK\r\n"
    port.ebla("token", "revoke", "app")
    assert idle.recv(99) == b""


def test_import_copies_all_types_and_names_what_it_leaves_out(port):
    target, (address, place) = port.table(), real_redis()
    source, many = connect(address), {str(member): member / 7 for member in range(1_200)}
    source.pipeline().rpush("l", *many).sadd("s", *many).hset("h", mapping=many).zadd("z", many).execute()
    connect(address, db=5).set(b"\xff", b"\0", ex=5_000)
    for entry in range(600):
        source.xadd("x", {"n": entry})
    source.pipeline().xgroup_create("x", "g", 0).xreadgroup("g", "ann", {"x": ">"}, 550).execute()
    source.save()

    def content(client):
        pipeline = client.pipeline().lrange("l", 0, -1).smembers("s").hgetall("h").zrange("z", 0, -1, withscores=True)
        return pipeline.xrange("x").xinfo_groups("x").xpending("x", "g").execute(raise_on_error=False)

    command = "redis", "import", "redis"
    assert port.ebla(*command, "--from", f"redis://{address}", "--dry-run")["keys"] == 6 and not target.dbsize()
    assert port.ebla(*command, "--from", f"redis://{address}")["left_out"] == 0
    dump, short = Path(place, "dump.rdb"), Path(place, "short.rdb")
    short.write_bytes(dump.read_bytes()[:-99])
    assert "--replace" in port.refusal(*command, "--file", dump)["message"]
    assert "no complete RDB" in port.refusal(*command, "--file", short, "--replace")["message"]
    newer = Path(place, "newer.rdb")
    newer.write_bytes(b"REDIS0099" + dump.read_bytes()[9:])
    message = port.refusal(*command, "--file", newer, "--replace")["message"]
    assert "RDB version 99" in message and "--from" in message
    assert content(target) == content(source) and 4_000 < connect(port.address, db=5).ttl(b"\xff") <= 5_000
    done = port.run(*command, "--file", dump, "--replace")
    assert done.returncode == 1 and "a stream needs --from" in done.stdout
    assert content(target)[:4] == content(source)[:4] and not target.exists("x")
    reply = port.http("tables/redis/redis", {"command": ["keys", "*"], "db": 5})
    assert reply == {"reply": ["\\xff"], "escaped": True}
