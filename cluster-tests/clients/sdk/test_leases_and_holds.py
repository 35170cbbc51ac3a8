"""Leases, locks, quotas, named watches and snapshots in the Python package. It uses the harness of cluster-tests."""

import asyncio
import pickle
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import ebla
import pytest

from harness import TIMEOUT_S, Dev, wait
from harness.resources import scope
from sdk.refusals import reason


@pytest.fixture(scope="module")
def master():
    with scope():
        yield Dev().master


@pytest.fixture
def db(master):
    with ebla.connect(master, timeout=TIMEOUT_S) as client:
        yield client


@pytest.fixture
def aio(master):
    return ebla.aio.connect(master, timeout=TIMEOUT_S)


def test_rows_end_with_their_lease(db, t):
    db.set(t, "plain", "")
    with db.lease(600) as lease:
        db.set(t, "a", "", lease=lease)
        db.batch(t, ebla.Batch().set("b", "").set("c", ""), lease=lease.id)
        assert [(row.leased, row.expires_ms) for row in db.range(t)] == [(True, None)] * 3 + [(False, None)]
        assert pickle.loads(pickle.dumps(db.get(t, "a"))).leased
        assert (lease.is_held, lease.wait_lost(0.01)) == (True, None)
        assert reason(db.set, t, "d", "", lease=lease, ttl=1) == reason(db.set, t, "d", "", lease="") == "BAD_REQUEST"
    assert ([row.key for row in db.range(t)], lease.is_held) == ([b"plain"], False)
    assert "released" in lease.wait_lost().message
    lease.revoke()
    assert (reason(db.set, t, "a", "", lease=lease), reason(db.lease, 0.5)) == ("LEASE_NOT_FOUND", "BAD_REQUEST")


def test_a_dropped_lease_is_revoked(db, t):
    lease = db.lease(600)
    db.set(t, "a", "", lease=lease)
    del lease
    wait(lambda: db.get(t, "a") is None)


def test_a_lock_excludes_and_fences(db, t):
    def write(lock):
        db.transaction(lambda tx: (tx.check_fence(lock), tx.set(t, "by", str(lock.fence))))

    with ThreadPoolExecutor() as threads:
        with db.lock(t, "k", ttl=600, wait=0) as first:
            write(first)
            assert [reason(db.lock, t, "k", wait=seconds) for seconds in (0, 0.05)] == ["LOCKED"] * 2
            waiting = threads.submit(db.lock, t, "k", ttl=600)
        second = waiting.result()
    assert (first.is_held, second.is_held, second.fence > first.fence) == (False, True, True)
    assert (reason(write, first), int(db.get(t, "by").value)) == ("CONDITION_FAILED", first.fence)
    second.unlock()
    assert (db.get(t, "k"), reason(db.lock, t, "by")) == (None, "BAD_REQUEST")


def test_a_lost_lock_is_reported(db, t):
    with pytest.raises(ebla.EblaError, match="LOCK_LOST"), db.lock(t, "k", ttl=1) as lock:
        db.delete(t, "k")
        cause = lock.wait_lost()
        assert not lock.is_held
    assert cause.reason == "LOCK_LOST"
    with pytest.raises(ZeroDivisionError) as caught, db.lock(t, "k", ttl=600):
        db.delete(t, "k")
        raise ZeroDivisionError
    assert "LOCK_LOST" in caught.value.__notes__[0]


def test_ctrl_c_and_forks_leave_a_lock_alone(master, t):
    program = f"""if True:
        import ebla, os, signal, sys, threading
        signal.signal(signal.SIGINT, signal.default_int_handler)
        db = ebla.connect({master!r}, timeout={TIMEOUT_S})
        with db.lock("{t}", "k", ttl=600) as lock:
            if os.fork() == 0:
                sys.exit(lock.is_held)
            print(os.wait()[1])
            for blocked in lambda: db.lock("{t}", "k"), lock.wait_lost:
                try:
                    threading.Timer(0.1, os.kill, [os.getpid(), signal.SIGINT]).start()
                    blocked()
                except KeyboardInterrupt:
                    print("interrupted")
        print(db.lock("{t}", "k").is_held)
        """
    printed = subprocess.check_output([sys.executable, "-c", program], text=True, timeout=TIMEOUT_S)
    assert printed.split() == ["0", "interrupted", "interrupted", "True"]


def test_leases_and_locks_with_asyncio(aio, t):
    async def main():
        async def fenced(tx):
            tx.check_fence(lock)
            tx.set(t, "done", "")

        async with aio.lease(600) as lease, aio.lock(t, "k", ttl=600) as lock:
            await aio.set(t, "a", "", lease=lease)
            await aio.transaction(fenced)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(aio.lock(t, "k"), 0.1)
            loss = asyncio.create_task(lease.wait_lost())
            assert await lock.wait_lost(0.01) is None
        assert (await loss).reason == "BAD_REQUEST"
        again = await aio.lock(t, "k", ttl=600)
        assert again.fence > lock.fence
        await again.unlock()
        assert [row.key async for row in aio.range(t)] == [b"done"]

    asyncio.run(main())


def test_usage_and_quotas(db, aio, t):
    db.batch(t, ebla.Batch().set("a/x:1", "12345").set("a/y:1", "").set("b/x:1", ""))
    assert db.usage(t, exact=True) == [(b"a/", 2, 15), (b"b/", 1, 5)]
    assert [usage.prefix for usage in db.usage(t, prefix="a/", separator=":")] == [b"a/x:", b"a/y:"]
    assert asyncio.run(aio.usage(t, depth=0)) == [ebla.Usage(prefix=b"", rows=3, bytes=20)]
    db.set_quota(t, "a/", 10)
    assert (db.quotas(t), reason(db.set, t, "a/z", "")) == ({b"a/": 10}, "QUOTA_EXCEEDED")
    db.set_quota(t, "a/", None)
    db.set(t, "a/z", "")
    assert db.quotas(t) == {}


@pytest.mark.parametrize("name", [None, "old"])
def test_old_values(db, name):
    db.create_table(t := f"old_values_{name}".lower())
    with db.watch(t, name=name, old_values=True) as events:
        db.batch(t, ebla.Batch().set("a", "1").add("n", 0))
        db.set(t, "a", "2")
        db.delete(t, "n")
        seen = [next(events) for _ in range(4)]
    assert [(event.value, event.old_value) for event in seen] == [(b"1", None), (0, None), (b"2", b"1"), (None, 0)]
    assert len(seen[0]) == 6


def test_a_named_watch_saves_only_on_request(db, aio, t):
    def position():
        [hold] = db.watches(t)
        return hold.ts

    async def resume():
        async with aio.watch(t, name="w", prefix="k") as events:
            return (await anext(events)).key

    db.watch(t, name="w", prefix="k").close()
    written = db.set(t, "k1", "").ts
    with db.watch(t, name="w", prefix="k", resolved=True) as events:
        assert next(event for event in events if event.type == "set").key == b"k1"
        resolved = next(events).ts
        # A save would be due by now.
        time.sleep(1.2)
        assert position() < written <= resolved
        assert asyncio.run(resume()) == b"k1"
        db.set(t, "k2", "")
        next(events)
        assert position() == resolved
    assert asyncio.run(resume()) == b"k2"
    assert (t, "w", b"k", b"l") in [hold[:4] for hold in db.watches()]
    assert reason(db.watch, t, name="w", prefix="other") == "BAD_REQUEST"
    db.drop_watch(t, "w")
    assert (db.watches(t), reason(db.drop_watch, t, "w")) == ([], "HOLD_NOT_FOUND")


def test_the_parts_of_a_snapshot_are_ranges(db, aio, t):
    keys, batch = [b"a/%03d" % number for number in range(200)], ebla.Batch().set("b", "")
    for key in keys:
        batch.set(key, bytes(1000))
    db.batch(t, batch)
    snapshot = pickle.loads(pickle.dumps(db.snapshot(t, prefix="a/", ttl=600, parts=4)))
    db.delete(t, keys[0])
    assert [row.key for part in snapshot.parts for row in db.range(t, **part)] == keys
    assert len(snapshot.parts) == 4 and db.get(t, keys[0], at=snapshot.ts)
    assert [hold[:6] for hold in db.snapshots(t)] == [(t, snapshot.name, b"a/", b"a0", snapshot.ts, snapshot.until_ms)]
    asyncio.run(aio.drop_snapshot(t, snapshot.name))
    assert (db.snapshots(t), reason(db.drop_snapshot, t, snapshot.name)) == ([], "HOLD_NOT_FOUND")
    assert reason(db.snapshot, t, parts=0) == "BAD_REQUEST"
