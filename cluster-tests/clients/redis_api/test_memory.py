"""Full tables in memory: garbage goes before live keys, cold keys before hot ones, and a queue drains."""

import pytest
import redis

from harness import shared

from .generator import Connection
from .ports import Port

RESERVE = "local job = redis.call('lpop', KEYS[1]) redis.call('zadd', KEYS[2], 1, job) return job"


def table(*flags):
    return shared(Port).table("--kind", "memory", "--max-memory", "2MiB", *flags)


def fields(count):
    return dict.fromkeys(range(count), bytes(10_000))


@pytest.mark.parametrize("flags", [[], ["--eviction=lru"], ["--eviction=lfu", "--hash-slots", "--split-at=8000"]])
def test_deleted_data_neither_evicts_nor_refuses(flags):
    client, sessions = table(*flags), [f"{{b}}{n}" for n in range(50)]
    # So many keys leave a range tombstone.
    client.mset({f"{{a}}{n}": bytes(400) for n in range(2_100)})
    client.flushall()
    client.mset(dict.fromkeys(sessions, 1))
    for _ in range(4):
        client.hset("{a}next", mapping=fields(40))
        client.rename("{a}next", "{a}catalogue")
        client.set("{a}page", bytes(200_000))
    assert (client.exists(*sessions), client.hlen("{a}catalogue")) == (50, 40)


def test_eviction_takes_the_oldest_keys_and_no_more_than_it_needs():
    client = table("--eviction=lru", "--hash-slots")
    client.mset({f"{{a}}{n}": 1 for n in range(31)})
    for key in range(22):
        client.hset(key, mapping=fields(10))
    kept = sorted(map(int, client.keys()))
    assert 0 < kept[0] <= 7 and kept == list(range(kept[0], 22))


@pytest.mark.parametrize("eviction", ["none", "lru"])
def test_a_pipeline_of_overwrites_neither_evicts_nor_refuses(eviction):
    client = table("--eviction", eviction)
    client.mset(dict.fromkeys(range(128), bytes(14_000)))
    pipeline = client.pipeline(transaction=False)
    # These commands arrive together, and each rewrites its string.
    for key in range(40):
        pipeline.setrange(key, 0, "x")
    assert pipeline.execute() == [14_000] * 40 and client.dbsize() == 128


def test_a_write_is_not_refused_for_the_size_of_others():
    table().set("old", bytes(1_500_000))
    large, *others = (Connection(shared(Port).address).call("get n") for _ in range(9))
    for _ in range(5):
        for other in others:
            other.send("incr n")
        large.send("setrange new 700000 x")
        for other in others:
            other.call()
    assert large.hears("-OOM")


def test_receipts_leave_the_space_of_a_drained_queue_to_keys():
    client = table()
    workers = [Connection(shared(Port).address).call() for _ in range(100)]
    client.rpush("jobs", *["x" * 900] * len(workers))
    for worker in workers:
        worker.call("blpop jobs 0")
    assert client.info("memory")["used_memory"] < 50_000 and client.set("job", bytes(2_000_000))


def test_scripts_drain_a_full_queue():
    client = table()
    with pytest.raises(redis.OutOfMemoryError):
        for n in range(99):
            client.rpush("jobs", bytes([n]) * 100_000)
    reserve = client.register_script(RESERVE)
    # A sorted set stores a member twice, so the live data now exceeds the limit.
    jobs = [reserve(["jobs", "reserved"]) for _ in range(3)]
    assert [client.zrem("reserved", job) for job in jobs] == [1, 1, 1]
    assert client.flushall() and client.set("job", bytes(1_000_000))
