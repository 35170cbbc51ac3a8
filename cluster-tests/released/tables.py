"""Writes what the core stores: rows, logs, series, a CRDT table and access tokens."""
import json
import time
from collections.abc import Sequence

import interface
from cluster import Cluster, Json, until

ROW_TABLES = ("rows", "solo", "loud", "secrets")
CONSUME = ("log", "consume", "queue", "--topic", "paid", "--group", "billing", "--limit")
SETTINGS = {
    "name", "shape", "kind", "replicas", "min_in_sync", "policy", "ack", "retention_ms", "keep_ms", "keep_lane_bytes",
    "lanes", "encrypted", "publish_changes", "split_bytes", "max_memory", "eviction", "leader_zone", "rejoin_ms",
    "split_load", "auto_merge", "spread", "together", "micros", "protected", "keep_uploads_ms",
}


def write_rows(cluster: Cluster) -> int:
    """Every kind of row and job. Returns the time before a row was changed."""
    run, place = cluster.run, cluster.place
    run("table", "create", "rows", "--replicas", "3", "--retention", "36500d", "--split-at", "k05")
    run("table", "create", "solo", "--replicas", "1", "--retention", "36500d")
    run("table", "create", "cache", "--kind", "memory", "--max-memory", "16MiB", "--eviction", "lru")
    run("table", "create", "loud", "--publish-changes", "--policy", "degraded", "--split-size", "64MiB")
    run("table", "create", "secrets", "--encrypt", "--retention", "36500d", "--leader-zone", "default")
    with open(f"{place}/rows.jsonl", "w") as file:
        for number in range(100):
            row = {"k": f"k{number:03}", "v": f"value {number} äöü"}
            file.write(json.dumps(row, ensure_ascii=False) + "\n")
    fields = ("--format", "jsonl", "--key-field", "k", "--value-field", "v")
    for table in ("rows", "solo", "loud", "secrets"):
        run("load", table, f"{place}/rows.jsonl", *fields)
    changed = int(run("set", "rows", "k001", "changed", "--ack", "in-sync")[0]["ts"])
    run("delete", "rows", "k002")
    run("delete", "solo", "k002")
    for table, delta in (("rows", "41"), ("rows", "1"), ("solo", "-7"), ("secrets", "5")):
        run("add", table, "n", delta)
    run("set", "rows", "expiring", "long", "--ttl", "30000d")
    run("set", "rows", "empty", "")
    run("set", "solo", "newer", "once")
    run("set", "solo", "newer", "twice")
    run("set", "--hex", "rows", "00ff10", "fe00")
    with open(f"{place}/many.tsv", "w") as file:
        file.writelines(f"z{number:05}\tx\n" for number in range(1500))
    run("load", "rows", f"{place}/many.tsv", "--format", "tsv")
    run("delete-range", "rows", "z00010", "z01490", "--yes")
    first = run("tablet", "list", "rows")[0]["id"]
    run("tablet", "split", str(first), "--at", "k02")
    left, right = (tablet["id"] for tablet in run("tablet", "list", "rows")[:2])
    run("tablet", "merge", str(left), str(right))
    run("server", "drain", "3")
    run("server", "activate", "3")
    run("table", "rotate-key", "secrets")
    run("add", "secrets", "n", "6")
    run("set", "secrets", "second", "under the second key", "--ttl", "30000d")
    run("delete", "secrets", "k002")
    run("table", "set", "loud", "--retention", "90m")
    return changed - 1


def write_logs(cluster: Cluster) -> None:
    """One lane with a group in its middle and a dead letter, and an encrypted log with many lanes."""
    run = cluster.run
    run("table", "create", "queue", "--shape", "log", "--lanes", "1", "--keep", "30000d", "--keep-lane", "1GiB")
    run("table", "create", "events", "--shape", "log", "--encrypt")
    for number in range(10):
        run("log", "append", "queue", f"order {number} äöü", "--topic", "paid", "--key", f"customer-{number % 3}")
        run("log", "append", "events", f"event {number}", "--key", f"key-{number}")
    run(*CONSUME, "3")
    run("log", "set-group", "events", "--group", "patient", "--tries", "9", "--yes")
    run("log", "append", "queue", "bad", "--topic", "mail")
    run("log", "append", "queue", "good", "--topic", "mail")
    run("log", "consume", "queue", "--topic", "mail", "--group", "sender", "--limit", "1", "--exec", "grep -q good")


def write_series(cluster: Cluster) -> None:
    """Two weeks of points, several values, a correction, and small writes that the servers pack."""
    def write(*points: tuple[str, int, object]) -> None:
        lines = (json.dumps(dict(zip(("series", "time", "value"), point))) + "\n" for point in points)
        cluster.run("series", "write", "metrics", "--file", cluster.write("points.jsonl", "".join(lines)))

    def is_packed() -> bool:
        page = interface.get(cluster.http, cluster.token, "/metrics")[1]
        counters = (line for line in page.splitlines() if line.startswith("ebla_series") and "pack" in line)
        return any(float(line.split()[-1]) > 0 for line in counters)

    cluster.run("table", "create", "metrics", "--shape", "series")
    now_us, hour_us = int(time.time()) * 10**6, 3_600 * 10**6
    first_us = now_us - 240 * hour_us
    points = [(f"cpu/host-{host}", first_us + at * hour_us, at / 4 + host) for host in (1, 2) for at in range(200)]
    write(*points, ("place", now_us - 123_456, [52.5, -13.25]))
    write(("cpu/host-1", first_us, -1.5))
    # The last two hours that ended ten minutes ago.
    chunk_us = ((now_us - hour_us // 6) // (2 * hour_us) - 1) * 2 * hour_us
    for at in range(20):
        write(("packed", chunk_us + at * 10**7, round(0.5 + at / 100, 2)))
    until("points are packed", is_packed, 150)


def write_crdt(cluster: Cluster) -> None:
    run = cluster.run
    run("table", "create", "carts", "--shape", "crdt")
    run("set", "carts", "cart:7/apple", "")
    run("set", "carts", "cart:7/pear", "2")
    run("set", "carts", "note", "first", "--ttl", "30000d")
    run("set", "carts", "gone", "x")
    run("delete", "carts", "gone")
    run("add", "carts", "visits", "10", "--ack", "copies=3")


def make_tokens(cluster: Cluster) -> list[Json]:
    """Returns cases: a name, a secret, a command, and the reason of its refusal, if any."""
    def secret(*arguments: str) -> str:
        return str(cluster.run("token", *arguments)[0]["secret"])

    limits = ("--expires", "30000d", "--requests-per-second", "1000", "--connections", "50")
    reader = secret("create", "reader", "--allow", "read rows/k00", *limits)
    former = secret("create", "turned", "--allow", "read,write solo")
    rotated = secret("rotate", "turned", "--keep", "1ms")
    revoked = secret("create", "revoked", "--admin")
    cluster.run("token", "revoke", "revoked")
    cluster.run("token", "create", "by-certificate", "--certificate", "--allow", "room news")
    return [
        ["a token with a prefix", reader, ["get", "rows", "k001"], ""],
        ["a token outside of its prefix", reader, ["get", "rows", "k010"], "PERMISSION_DENIED"],
        ["a token that may only read", reader, ["set", "rows", "k001", "x"], "PERMISSION_DENIED"],
        ["the new secret of a token", rotated, ["get", "solo", "n"], ""],
        ["the former secret of a token", former, ["get", "solo", "n"], "UNAUTHENTICATED"],
        ["a revoked token", revoked, ["get", "solo", "n"], "UNAUTHENTICATED"],
    ]


def answers(cluster: Cluster, lost: Sequence[str] = ()) -> list[Json]:
    """Commands with what they print, without the fields that change over time. Without `lost`, a record of the
    loss ledger, they are only about tables: a backup holds nothing else."""
    ask = cluster.answer
    found = [
        ask("table", "list", only=SETTINGS),
        ask("export", "queue"),
        ask("export", "events"),
        ask("export", "metrics"),
        ask("log", "groups", "queue", only={"topic", "group", "behind", "dead_letters"}),
        ask("log", "groups", "events", only={"group", "behind", "tries"}),
        ask("log", "dead-letters", "queue", "--topic", "mail", "--group", "sender"),
        ask("series", "query", "metrics", "--prefix", "cpu/", "--show", "count,sum,min,max"),
        ask("export", "secrets", "--prefix", "second"),
    ]
    if lost:
        schedule = ask("backup", "schedule", "list", only={"every_ms", "full_every_ms", "keep", "tables"})
        found += [ask("token", "list"), schedule, ask("lost", "show", *lost)]
    return found
