"""Counters, locks, blocking pops and a job queue, while leaders change and die."""

from contextlib import suppress

import redis
import rq

from harness import Cluster, free_addresses, meanwhile, shared, size, spawn, wait

from .generator import Connection
from .ports import blocked, connect, send


class Replicated(Cluster):
    def __init__(self):
        (self.address,) = free_addresses(1)
        super().__init__(workers=1, worker_flags=["--redis", self.address])
        self.ebla("table", "create", "redis", "--shape", "redis")
        self.settle()

    def tablet(self):
        return self.ebla("tablet", "list", "redis")[0]

    def fail_over(self):
        leader = self.tablet()["leader"]
        (address,) = [server["address"] for server in self.ebla("server", "list") if server["id"] == leader]
        self.kill(address)
        wait(lambda: self.tablet()["leader"] not in (leader, None))
        self.start_server(address)
        self.settle()


def test_a_blocked_command_follows_a_handover():
    cluster = shared(Replicated)
    client, waiter = connect(cluster.address), send(cluster.address, b"blpop handed 0\r\n")
    blocked(client, 1)
    tablet, subscriber = cluster.tablet(), Connection(cluster.address).call("subscribe handed")
    cluster.ebla("tablet", "transfer-leader", tablet["id"], "--to", tablet["leader"] % 3 + 1)
    assert client.lpush("handed", "job") == 1 and waiter.recv(99).endswith(b"job\r\n")
    assert client.wait(1, 0) == 1
    assert client.publish("handed", "still here") == 1 and subscriber.hears("still here")


def test_no_acknowledged_write_is_lost_or_repeated():
    cluster = shared(Replicated)
    client, sent, acknowledged, done, counts = connect(cluster.address), [], set(), [], []
    lock, watcher, sha = client.lock("lock"), client.pipeline(), client.script_load("return 7")
    assert lock.acquire() and watcher.watch("lock")

    def produce():
        sent.append(len(sent))
        with suppress(redis.BusyLoadingError):
            before, _, after = client.pipeline(transaction=False).get("n").lpush("jobs", sent[-1]).incr("n").execute()
            assert after == int(before or 0) + 1
            acknowledged.add(sent[-1])

    def consume():
        with suppress(redis.BusyLoadingError):
            if job := client.brpop("jobs", 1):
                done.append(int(job[1]))
                counts.extend(client.pipeline().incr("count").execute())

    def progress():
        goal = len(acknowledged) + 20
        wait(lambda: len(acknowledged) > goal)

    with meanwhile(consume):
        with meanwhile(produce):
            for _ in range(size(1, 2)):
                progress()
                cluster.fail_over()
            progress()
        wait(lambda: not client.llen("jobs"))
    assert done == sorted(set(done)) and acknowledged <= set(done) and counts == list(range(1, len(counts) + 1))
    watcher.multi()
    assert watcher.evalsha(sha, 0).execute() == [7]
    assert not client.lock("lock").acquire(blocking=False) and lock.owned()


def test_an_rq_worker_continues_after_a_failover():
    cluster = shared(Replicated)
    queue = rq.Queue(connection=connect(cluster.address))
    spawn(["rq", "worker", "--url", f"redis://{cluster.address}"], f"{cluster.place}/rq.log")

    def work():
        numbers = range(1, size(3, 6))
        jobs = [queue.enqueue("operator.mul", number, 2) for number in numbers]
        assert [wait(job.return_value) for job in jobs] == [2 * number for number in numbers]
        blocked(queue.connection, 1)

    work()
    subscribers = [Connection(cluster.address).call(line) for line in ("subscribe news", "psubscribe n*")]
    cluster.fail_over()
    work()
    # The leader may have had messages in flight.
    for subscriber in subscribers:
        subscriber.rest()
