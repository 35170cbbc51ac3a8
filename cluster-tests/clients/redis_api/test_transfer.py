"""An import touches only what it names and reports what it leaves out. An export gives Redis the same keys."""

import select
import socket
import subprocess
import threading
from pathlib import Path

import pytest

from harness import TIMEOUT_S, directory, free_addresses, shared, size, wait
from harness.client import environment

from .ports import Port, connect, real_redis, send

IMPORT = "redis", "import", "redis"


@pytest.fixture
def port():
    return shared(Port)


def new_table(port, *flags):
    """The port remembers for a moment whether the dropped table had slots."""
    port.table(*flags)
    wait(lambda: connect(port.address).info("cluster")["cluster_enabled"] == ("--hash-slots" in flags))
    return connect(port.address)


def test_an_import_leaves_other_databases_alone(port):
    target, (address, place) = new_table(port), real_redis()
    cache, source = connect(port.address, db=1), connect(address, db=1)
    assert target.set("job", 1) and source.set("page", 1) and source.save()
    port.ebla(*IMPORT, "--from", f"redis://{address}/1")
    for flags in ("--from", f"redis://{address}"), ("--file", f"{place}/dump.rdb"):
        cache.set("stale", 1)
        assert "database 1" in port.refusal(*IMPORT, *flags)["message"]
        port.ebla(*IMPORT, *flags, "--replace")
        assert (target.keys(), cache.keys()) == ([b"job"], [b"page"])
    source.execute_command("acl", "setuser", "blind", "on", ">x", "+info", "+select")
    assert "NOPERM" in port.refusal(*IMPORT, "--from", f"redis://blind:x@{address}", "--replace")["message"]
    port.ebla(*IMPORT, "--from", f"redis://{address}/0", "--replace")
    assert (target.keys(), cache.keys()) == ([], [b"page"])


def test_an_import_keeps_expiry_times(port):
    target, (address, _), expiry_ms = new_table(port), real_redis(), 4_102_444_800_123
    source = connect(address)
    source.eval("for key = 1, 500 do redis.call('set', key, ('x'):rep(2000), 'pxat', ARGV[1]) end", 0, expiry_ms)
    port.ebla(*IMPORT, "--from", f"redis://{address}")
    assert {target.pexpiretime(key) for key in range(1, 500, 10)} == {expiry_ms}
    # Redis before 7.0 lacks the command.
    source.execute_command("acl", "setuser", "default", "-pexpiretime")
    port.ebla(*IMPORT, "--from", f"redis://{address}", "--replace")
    assert abs(target.pexpiretime(1) - expiry_ms) < TIMEOUT_S * 1_000


@pytest.mark.parametrize("command", ["get", "incr"])
def test_an_import_reports_the_writes_that_a_save_hides(port, command):
    new_table(port)
    address, _ = real_redis()
    source = connect(address)
    assert source.set("n", 1)

    def relay(listener):
        with listener.accept()[0] as near, send(address, b"") as far:
            ends = {near: far, far: near}
            while data := (end := select.select(list(ends), [], [])[0][0]).recv(65_536):
                if b"\r\nscan\r\n" in data:
                    assert source.execute_command(command, "n") and source.save()
                ends[end].sendall(data)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=relay, args=[listener], daemon=True).start()
        done = port.run(*IMPORT, "--from", f"redis://127.0.0.1:{listener.getsockname()[1]}")
    assert (done.returncode, "its writers" in done.stdout) == ((1, True) if command == "incr" else (0, False))


def test_a_table_is_not_imported_into_itself(port):
    target, flags = new_table(port), ("--from", f"redis://{port.address}", "--replace")
    target.set("job", 1)
    assert "same table" in port.refusal(*IMPORT, *flags)["message"] and target.keys() == [b"job"]
    port.ebla("table", "create", "other", "--shape", "redis")
    assert port.ebla("redis", "import", "other", *flags)["keys"] == 1


def test_a_damaged_dump_changes_nothing_and_losses_are_listed(port):
    target, (address, place) = new_table(port), real_redis()
    source, dump = connect(address), Path(place, "dump.rdb")
    assert target.set("own", 1) and source.set("balance", "EUR 1000") and source.save()
    good = dump.read_bytes()
    for data, why in [
        (good.replace(b"EUR 1", b"EUR 9"), "checksum"),
        (good[:-8], "checksum"),
        (good + b"*1\r\n$7\r\nflushdb\r\n", "append-only"),
    ]:
        dump.write_bytes(data)
        assert why in port.refusal(*IMPORT, "--file", dump, "--replace")["message"] and target.keys() == [b"own"]
    dump.write_bytes(good[:-8] + bytes(8))
    assert port.ebla(*IMPORT, "--file", dump, "--replace")["keys"] == 1
    source.function_load("#!lua name=l\nredis.register_function('f', function() end)")
    assert source.pfadd("visitors", "ann") and source.save()
    for flags in ("--from", f"redis://{address}"), ("--file", dump):
        done = port.run(*IMPORT, *flags, "--replace")
        assert done.returncode == 1 and "HyperLogLog" in done.stdout and "functions" in done.stdout


def test_an_import_into_a_small_cache_fails(port):
    port.table("--kind", "memory", "--max-memory", "1MiB", "--eviction", "lru")
    address, _ = real_redis()
    source = connect(address)
    source.pipeline().set("a", 1).set("b", 1, ex=5_000).rpush("c", 1).execute()
    assert port.ebla(*IMPORT, "--from", f"redis://{address}")["left_out"] == 0
    source.mset({str(key): bytes(10_000) for key in range(500)})
    assert port.run(*IMPORT, "--from", f"redis://{address}", "--replace").returncode != 0


def test_an_import_verifies_a_server_with_tls(port):
    target, source, (secure,), place = new_table(port), connect(real_redis()[0]), free_addresses(1), directory()
    port.run("cert", "init", "--out", place, "--node", "127.0.0.1", "--client", "app").check_returncode()
    for name, file in ("cert", "node-127.0.0.1.crt"), ("key", "node-127.0.0.1.key"), ("ca-cert", "ca.crt"):
        source.config_set(f"tls-{name}-file", f"{place}/{file}")
    assert source.config_set("tls-port", secure.split(":")[1]) and source.set("a", bytes(100_000))
    trust = "--from-ca", f"{place}/ca.crt"
    identity = "--from-cert", f"{place}/client-app.crt", "--from-key", f"{place}/client-app.key"
    assert "--from-ca" in port.refusal(*IMPORT, "--from", f"rediss://{secure}", *identity)["message"]
    assert "rediss://" in port.refusal(*IMPORT, "--from", f"redis://{secure}", *trust)["message"]
    port.ebla(*IMPORT, "--from", f"rediss://{secure}", *trust, *identity)
    assert target.get("a") == source.get("a")


def content(client):
    reads = client.pipeline(transaction=False).lrange("l", 0, -1).smembers("s").hgetall("h").pexpiretime("h")
    reads.zrange("z", 0, -1, withscores=True).xrange("x").xinfo_groups("x").xpending("x", "g").xinfo_groups("empty")
    about = client.xinfo_stream("x")
    return reads.execute(), [about[name] for name in ("last-generated-id", "entries-added", "max-deleted-entry-id")]


def pipe_export(port, address, *flags):
    command = "redis-cli", "-u", f"redis://{address}", "--pipe"
    subprocess.run(command, input=port.output("redis", "export", "redis", *flags), check=True, capture_output=True)


@pytest.mark.parametrize(("flags", "db"), [((), 5), (("--hash-slots", "--split-at", "8000"), 0)])
def test_an_export_gives_redis_the_same_keys(port, flags, db):
    source, (address, _) = new_table(port, *flags), real_redis()
    many = {str(member): member / 7 for member in range(size(520, 5_000))} | {"": float("-inf")}
    writes = source.pipeline(transaction=False).rpush("l", *many).sadd("s", *many).hset("h", mapping=many)
    writes.expire("h", 5_000).zadd("z", many).xgroup_create("empty", "g", mkstream=True)
    for entry in range(1, 7):
        writes.xadd("x", {"n": entry}, id=f"{entry}-0")
    writes.xgroup_create("x", "g", 0).xreadgroup("g", "ann", {"x": ">"}).xdel("x", "3-0", "6-0")
    writes.xtrim("x", 3, approximate=False).execute()
    connect(port.address, db=db).set(b"\xff\r\n", b"\0\r\n")
    target = connect(address)
    target.pipeline().rpush("l", "old").set("other", 1).execute()
    pipe_export(port, address)
    assert content(target) == content(source) and target.exists("other")
    assert connect(address, db=db).get(b"\xff\r\n") == b"\0\r\n"


def test_an_export_shows_one_moment(port):
    source, jobs = new_table(port), range(40)
    source.mset({f"page:{page}": bytes(1_000) for page in range(3_000)})
    for job in jobs:
        source.rpush(f"waiting:{job}", f"<job {job}>")
    with subprocess.Popen(port.line("redis", "export", "redis"), stdout=subprocess.PIPE, env=environment()) as export:
        text = export.stdout.read(1_000)
        for job in jobs:
            source.lmove(f"waiting:{job}", f"active:{job}")
        text += export.stdout.read()
    assert export.returncode == 0 and b"active:" not in text
    assert {text.count(b"<job %d>" % job) for job in jobs} == {1}


def test_an_export_of_one_database_reads_a_list_that_exceeds_a_reply(port):
    new_table(port).set("other", 1)
    address, _ = real_redis()
    for _ in range(8):
        connect(port.address, db=2).rpush("l", bytes(4 << 20))
    pipe_export(port, address, "--db", 2)
    assert connect(address, db=2).llen("l") == 8 and not connect(address).dbsize()
