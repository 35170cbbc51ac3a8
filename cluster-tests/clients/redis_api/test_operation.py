"""What operators set and read: statistics, rate limits and the advertised address."""

import time

import pytest
import redis

from harness import shared, wait

from .ports import Port, connect, transcript


class GuardedPort(Port):
    def __init__(self):
        super().__init__("--secure", "--redis-advertise", "[::1]:7000")
        self.password = self.token_file.read_text().split()[0]

    def table(self, *flags):
        super().table(*flags)
        return connect(self.address, password=self.password)

    def holder(self, name, *flags):
        return connect(self.address, password=self.ebla("token", "create", name, *flags)["secret"])


@pytest.fixture
def port():
    return shared(GuardedPort)


@pytest.mark.parametrize("flags", [[], ["--kind", "memory", "--hash-slots", "--split-at", 8_000]])
def test_info_counts_each_key_and_lookup_once(port, flags):
    client = port.table(*flags)
    before = client.info("stats")["total_commands_processed"]
    client.pipeline(transaction=False).set("a", 1, ex=9_000).set("b", 2).set("{a}old", 3, pxat=1).execute()
    # The expired key makes these reads run again.
    client.pipeline(transaction=False).mget("a", "{a}old").get("a").get("b").execute()
    assert [client.get("a"), client.get("c"), client.getset("b", 3), client.incr("b")] == [b"1", None, b"2", 4]
    client.eval("redis.call('strlen', 'a') redis.call('sunionstore', '{a}1', '{a}2')", 1, "a")
    port.ebla("table", "set", "redis", "--retention", "11s")
    info = client.info("all")
    assert [info[name] for name in ("keyspace_hits", "keyspace_misses", "expired_keys", "evicted_keys")] == [6, 3, 1, 0]
    assert info["db0"] == {"keys": 2, "expires": 1, "avg_ttl": pytest.approx(9_000_000, rel=0.1)}
    assert info["total_commands_processed"] == before + 12
    wait(lambda: client.info().get("used_memory", 0) > 0)


def test_a_plain_info_lists_the_keys_that_its_token_may_read(port):
    admin, narrow = port.table(), port.holder("narrow", "--allow", "read redis/a")
    admin.mset({"a": 1, "b": 2, "c": 3})
    admin.move("c", 15)

    def counts(client):
        return {name: value["keys"] for name, value in client.info().items() if name.startswith("db")}

    wait(lambda: counts(admin) == {"db0": 2, "db15": 1} and counts(narrow) == {"db0": 1})


def test_info_shows_a_full_cache(port):
    # The connection has known a table on disk.
    client = port.table()
    client.get(0)
    port.table("--kind", "memory", "--max-memory", "1MiB", "--eviction", "lru")
    wait(lambda: client.info("memory")["maxmemory"])
    for key in range(30):
        client.set(key, bytes(50_000))
    wait(lambda: client.info("stats")["evicted_keys"] == 30 - client.dbsize() > 0)
    memory = client.info("memory")
    assert client.dbsize() * 45_000 < memory["used_memory"] <= memory["used_memory_peak"] < 1_200_000
    assert memory["maxmemory_human"] == "1.00M" and memory["used_memory_human"][-1] in "KM"


def test_a_rate_limit_slows_a_pipeline_down(port):
    port.table()
    pipeline = port.holder("slow", "--allow", "read,write redis", "--requests-per-second", 50).pipeline(False)
    for _ in range(75):
        pipeline.incr("n")
    began = time.monotonic()
    assert pipeline.execute() == list(range(1, 76))
    assert time.monotonic() - began >= 0.5


def test_cluster_commands_name_the_advertised_address(port):
    port.table("--hash-slots")
    for action, address in ("slots", "\n::1\r\n:7000\r"), ("nodes", " ::1:7000@"), ("shards", "endpoint\r\n$3\r\n::1"):
        assert address in transcript(port.address, f"auth {port.password}\ncluster {action}\n".encode()).decode()


def test_bit_commands_obey_rights_and_the_limit_of_strings(port):
    admin, app = port.table(), port.holder("app", "--allow", "read redis/in", "--allow", "write redis/out")
    assert admin.bitfield("in").overflow("sat").incrby("u16", "#1", 70_000).execute() == [65_535]
    assert app.bitop("not", "out", "in") == 4 and admin.get("out") == b"\xff\xff\0\0"
    for command in "bitop not in in", "bitop not out out", "setbit out 0 1", "bitfield out get u8 0":
        with pytest.raises(redis.exceptions.NoPermissionError):
            app.execute_command(*command.split())
    with pytest.raises(redis.ResponseError, match="maximum allowed size"):
        admin.bitfield("in").set("u8", 0, 1).set("u8", 2**32 - 1, 1).execute()
    assert admin.get("in") == b"\0\0\xff\xff"
