"""Workers that block, subscribe, pipeline and disconnect. Each pushed element is delivered once, or is in its list."""

import random
import re
import socket

import pytest

from harness import shared, size, wait

from .ports import Port, blocked, send

TABLES = [(), ("--kind", "memory", "--hash-slots")]
POPS = ["blpop {q} 0", "brpop {q}none {q} 0", "blmpop 0 1 {q} left count 3", "blpop {q} 0.001", "rpop {q}"]


@pytest.mark.parametrize("flags", TABLES, ids=["disk", "memory"])
def test_each_element_is_delivered_once_or_stays(flags):
    port, dice = shared(Port), random.Random(1)
    client, workers, pushed, delivered = port.table(*flags), [], [], []

    def leave(worker):
        # The port sees a closed connection, and the test still sees all that the port has sent.
        with worker, worker.makefile("rb") as replies:
            worker.shutdown(socket.SHUT_WR)
            pushed.append(b"job%d" % len(pushed))
            client.pipeline(dice.random() < 0.5).rpush("{q}", pushed[-1]).publish("news", 1).execute()
            delivered.extend(re.findall(rb"job\d+", replies.read()))

    for _ in range(size(100, 2_000)):
        lines = [dice.choice(["ping", "hello 3", "hello 3\nsubscribe news"])]
        lines += dice.choices([*POPS, "incr n"], k=dice.randint(1, 3))
        workers.append(send(port.address, "\n".join([*lines, ""]).encode()))
        while len(workers) > dice.randrange(6):
            leave(workers.pop(dice.randrange(len(workers))))
    for worker in workers:
        leave(worker)
    wait(lambda: sorted(delivered + client.lrange("{q}", 0, -1)) == sorted(pushed))


@pytest.mark.parametrize(
    ("pop", "push", "take"),
    [
        ("brpop q 0", "lpush q job", "rpop q"),
        ("blmove q taken left right 0", "lpush q job", "rpop q"),
        ("bzpopmin q 0", "zadd q 1 job", "zrem q job"),
    ],
)
def test_a_worker_that_has_gone_takes_no_job(pop, push, take):
    port = shared(Port)
    client = port.table()
    for _ in range(size(8, 200)):
        with send(port.address, f"{pop}\n".encode()):
            blocked(client, 1)
        client.execute_command(*push.split())
        wait(lambda: client.execute_command(*take.split()))
        blocked(client, 0)
    assert client.dbsize() == 0
