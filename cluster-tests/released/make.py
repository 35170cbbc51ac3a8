#!/usr/bin/env python3
"""Writes what a release leaves on disk, for `cluster-tests/tests/processes/released.rs`.

usage: make.py [--small] EBLA_BINARY DIRECTORY [FIRST_PORT]     (or `make released VERSION=0.3.0`)

DIRECTORY gets
  stopped.tar.gz  the data directory of `ebla dev`, with an offline replica in `device`, after a clean stop
  killed.tar.gz   the same after a start, more writes and `kill -9`
  backup.tar.gz   two chains of a full and an incremental backup; one is encrypted
  expected.json   what must be found, and the flags and keys that `ebla dev` needs
  interface.txt   commands, flags, exit codes, JSON fields and HTTP routes
  proto.tar.gz    the protos of this checkout: it must be that of the binary
  examples.*      the examples of this checkout's manual: see `manual.py`
  commands.txt    all commands, in their order

With `--small`, the set has one server, one chain of backups, and the contents of `relations.py` instead of all others.
That needs release 0.5.0 or later.

The keys and tokens are made up, and protect nothing. The cluster uses six loopback ports from FIRST_PORT on.
The script needs `openssl`, and release 0.3.0 or later.
"""
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Sequence

sys.dont_write_bytecode = True
import buckets
import interface
import manual
import models
import relations
import tables
from cluster import FLAGS, KEYS, Cluster, Json, until
from faults import drop_a_write, write_alone
from outputs import OUTPUTS, PASSING, cases, read_interface
from tables import CONSUME, ROW_TABLES, answers

# Below the ports of other tests and of outgoing connections.
FIRST_PORTS = range(7_800, 7_990, 6)


def back_up(cluster: Cluster) -> None:
    """Each shape changes between the full and the incremental backup."""
    run = cluster.run
    chains = [("--to", "file://DIR/backup/plain"), ("--to", "file://DIR/backup/encrypted", "--encrypt")]
    full = [run("backup", "create", *chain, "--wait")[0]["id"] for chain in chains]
    run("set", "rows", "after", "the full backup")
    run("set", "secrets", "after", "the full backup")
    run("delete", "secrets", "k003")
    run("log", "append", "queue", "after the full backup", "--topic", "paid")
    run(*CONSUME, "1")
    run("series", "write", "metrics", "after", "1")
    run("add", "carts", "visits", "1", "--ack", "copies=3")
    run("set", "people", "spilled", "after the full backup", "--column", "again:c70")
    run("set", "todos", "bob/after", "the full backup")
    buckets.put(cluster, "media", "after", 270_000)
    run("file", "delete", "media", "gone")
    run("sql", "DELETE FROM sales WHERE region = 'asia'")
    run("sql", "INSERT INTO sales VALUES ('eu', 6, 'Keyboard after the full backup', 1, NULL)")
    for chain, base in zip(chains, full):
        run("backup", "create", *chain, "--incremental-from", base, "--wait")
    target = ("--to", "file://DIR/scheduled")
    rarely = ("--every", "3650d", "--full-every", "3650d")
    run("backup", "schedule", "set", *target, *rarely, "--keep", "2", "--table", "solo")
    until("the scheduled backup ends", lambda: '"complete"' in cluster.call("backup", "list", *target).stdout)


def make_backups(cluster: Cluster) -> Json:
    """Fills the cluster, and returns what is expected so far."""
    process = cluster.start()
    before = tables.write_rows(cluster)
    tables.write_logs(cluster)
    tables.write_crdt(cluster)
    tokens = tables.make_tokens(cluster) + models.make_issuer(cluster)
    tables.write_series(cluster)
    models.write_wide(cluster)
    models.write_replica(cluster)
    buckets.write_files(cluster)
    buckets.interrupt_upload(cluster)
    multipart = buckets.begin_multipart(cluster)
    models.write_schemas(cluster)
    # Feeds come last, because they keep appending to the logs.
    models.write_sql(cluster)
    back_up(cluster)
    unread = cluster.ask("log", "read", "queue", "--topic", "paid")[4:]
    expected = {
        "past": {"table": "rows", "key": "k001", "at": str(before), "value": "value 1 äöü"},
        "tables": {table: cluster.rows(table) for table in ROW_TABLES},
        "answers": {"backup": answers(cluster)},
        "unread": {"backup": unread, "stopped": unread},
        "crdt": {"backup": {"carts": {"cart:7/apple": "", "cart:7/pear": "2", "note": "first", "visits": 11}}},
        "tokens": {"stopped": tokens},
        "layers": {"stopped": models.answers(cluster)},
        "unfinished_bytes": buckets.UNFINISHED_BYTES,
        "multipart": multipart,
    }
    cluster.end(signal.SIGTERM, process)
    return expected


def make_stopped(cluster: Cluster, expected: Json) -> Sequence[str]:
    lost = drop_a_write(cluster, expected)
    stop = signal.SIGTERM
    write_alone(cluster, 1, stop, ("add", "visits", "100"), ("delete", "cart:7/apple"), ("delete", "cart:7/pear"))
    write_alone(cluster, 2, stop, ("add", "visits", "1000"), ("set", "cart:7/pear", "3"), ("set", "cart:8/fig", "1"))
    expected["crdt"]["stopped"] = {"carts": {"cart:7/pear": "3", "cart:8/fig": "1", "note": "first", "visits": 1111}}
    return lost


def make_killed(cluster: Cluster, expected: Json, lost: Sequence[str]) -> None:
    process, run, row = cluster.start(), cluster.run, {"unflushed": "only in the log"}
    run("set", "rows", "unflushed", "only in the log")
    run("add", "solo", "n", "1")
    run("set", "secrets", "unflushed", "only in the log")
    expected["killed"] = {"rows": row, "solo": {"n": -6}, "secrets": row}
    run("log", "append", "queue", "only in the log", "--topic", "paid")
    run(*CONSUME, "1")
    run("series", "write", "metrics", "unflushed", "2")
    run("add", "carts", "visits", "2")
    run("set", "people", "spilled", "only in the log", "--column", "again:c71")
    buckets.put(cluster, "media", "only in the log", 270_000)
    run("sql", "INSERT INTO sales VALUES ('eu', 7, 'Keyboard only in the log', 900, NULL)")
    expected["layers"]["killed"] = models.answers(cluster)
    late = run("token", "create", "late", "--allow", "read secrets")[0]["secret"]
    last = ["the last token", late, ["get", "secrets", "unflushed"], ""]
    expected["tokens"]["killed"] = [*expected["tokens"]["stopped"], last]
    expected["answers"]["killed"] = answers(cluster, lost)
    expected["unread"]["killed"] = cluster.ask("log", "read", "queue", "--topic", "paid")[5:]
    tablet = cluster.ask("tablet", "list", "rows")[-1]["id"]
    upload, backup = expected["multipart"]["upload"], "file://DIR/backup/plain"
    expected["outputs"] = cases(OUTPUTS, tablet=tablet, backup=backup, lost=" ".join(lost), upload=upload)
    cluster.end(signal.SIGKILL, process)
    write_alone(cluster, 3, signal.SIGKILL, ("add", "visits", "-5"), ("set", "note", "only in the journal"))
    carts = expected["crdt"]["stopped"]["carts"]
    expected["crdt"]["killed"] = {"carts": carts | {"visits": 1108, "note": "only in the journal"}}


def compact(value: Json) -> str:
    """JSON with about one record on each line."""
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    if len(text) > 200 and isinstance(value, list):
        return "[" + ",\n".join(map(compact, value)) + "]"
    if len(text) > 2_000 and isinstance(value, dict):
        return "{" + ",\n".join(f"{compact(name)}:{compact(inner)}" for name, inner in value.items()) + "}"
    return text


def make_full(cluster: Cluster, out: str) -> Json:
    expected = make_backups(cluster)
    cluster.pack("backup", f"{out}/backup.tar.gz")
    lost = make_stopped(cluster, expected)
    cluster.pack("data", f"{out}/stopped.tar.gz")
    make_killed(cluster, expected, lost)
    cluster.pack("data", f"{out}/killed.tar.gz")
    return expected


def make(cluster: Cluster, out: str, is_small: bool) -> None:
    expected: Json = {
        "made_by": subprocess.check_output([cluster.ebla, "--version"], text=True).strip(),
        "note": "The keys and tokens of this set are made up, and protect nothing.",
        "keys": KEYS,
        "flags": FLAGS + cluster.size,
    }
    expected |= relations.make(cluster, out) if is_small else make_full(cluster, out)
    here = os.path.dirname(os.path.abspath(__file__))
    shutil.copytree(f"{here}/../../proto/proto", f"{cluster.place}/proto")
    cluster.pack("proto", f"{out}/proto.tar.gz")
    manual.record(f"{here}/../..", out)
    with open(f"{out}/expected.json", "w") as file:
        file.write(compact(expected) + "\n")
    with open(f"{out}/commands.txt", "w") as file:
        file.write("\n".join(cluster.commands) + "\n")
    # Only what three runs agree on counts.
    lines = set.intersection(*(read_interface(cluster, out, expected["outputs"]) for _ in range(3)))
    lines = {line for line in lines if not any(part in line for part in PASSING)} | interface.commands(cluster.ebla)
    with open(f"{out}/interface.txt", "w") as file:
        file.writelines(line + "\n" for line in sorted(lines))


def main(is_small: bool, ebla: str, out: str, first_port: str = "") -> None:
    os.makedirs(out, exist_ok=True)
    # The metadata keeps the paths of backups, and TMPDIR may name a user.
    with tempfile.TemporaryDirectory(prefix="ebla-released-", dir="/tmp") as place:
        port = int(first_port or random.choice(FIRST_PORTS))
        cluster = Cluster(os.path.abspath(ebla), place, port, servers=1 if is_small else 3)
        try:
            make(cluster, out, is_small)
        finally:
            for process in cluster.processes:
                process.kill()
                process.wait()


if __name__ == "__main__":
    positional = [word for word in sys.argv[1:] if word != "--small"]
    if len(positional) not in (2, 3):
        sys.exit(__doc__)
    main("--small" in sys.argv, *positional)
