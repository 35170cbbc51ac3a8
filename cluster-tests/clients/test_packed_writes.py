"""Writes that share a log entry keep their own timestamps and tokens."""

import importlib
import itertools
import os
import time

import grpc

from harness import TIMEOUT_S, Cluster, wait
from harness.stubs import generate_stubs

KEYS = [b"%02d" % n for n in reversed(range(20))]


def call(db, service, method, **fields):
    """A call at the leader of the table."""
    leader = wait(lambda: db.ebla("tablet", "list", "t")[0]["leader"])
    address = next(server["address"] for server in db.ebla("server", "list") if server["id"] == leader)
    messages, stubs = (importlib.import_module(f"ebla.v1.{service.lower()}_pb2{end}") for end in ("", "_grpc"))
    request = getattr(messages, f"{method}Request")(**fields)
    send = getattr(getattr(stubs, f"{service}ServiceStub")(grpc.insecure_channel(address)), method)
    db.leader = address
    return send(iter([request]) if method == "Pipe" else request, TIMEOUT_S)


def write(db, calls):
    answers = [answer for frame in call(db, "Kv", "Pipe", calls=calls) for answer in frame.answers]
    return [(answer.write.seq, answer.write.ts) for answer in sorted(answers, key=lambda answer: answer.id)]


def changes(db, count, **begin):
    stream = call(db, "Watch", "Watch", table="t", **begin)
    events = list(itertools.islice((event for message in stream for event in message.events if event.key), count))
    stream.cancel()
    return events


def test_reads_watches_and_retries_tell_packed_writes_apart():
    db = Cluster(workers=0)
    generate_stubs()
    db.ebla("balancer", "pause")
    db.ebla("table", "create", "t", "--ack", "copies=2")
    db.ebla("set", "t", "first", "row")
    token = {"issued_ms": int(time.time() * 1000), "client_id": os.urandom(16)}
    calls = [
        {"id": n, "write": {"table": "t", "ops": [{"set": {"key": key, "value": b"v"}}], "token": {**token, "seq": n}}}
        for n, key in enumerate(KEYS)
    ]
    written = write(db, calls)
    times = [ts for _, ts in written]
    assert len({seq for seq, _ in written}) < len(KEYS) / 2
    assert times == sorted(set(times))

    def check():
        rows = [row for page in call(db, "Kv", "Scan", table="t", to=b"a", at_ts=times[9]) for row in page.rows]
        assert [(row.key, row.ts) for row in reversed(rows)] == list(zip(KEYS, times, strict=True))[:10]
        later = changes(db, 10, since_ts=times[9])
        assert [(event.key, event.ts) for event in later] == list(zip(KEYS, times, strict=True))[10:]
        assert changes(db, 1, token=later[2].token)[0].key == later[3].key
        assert write(db, calls) == written

    check()
    db.kill(db.leader)
    wait(lambda: db.run("get", "t", "first").returncode == 0)
    check()
