#!/usr/bin/env python3
"""Writes what a release leaves on disk, for `cluster-tests/tests/processes/released.rs`.

usage: make.py EBLA_BINARY DIRECTORY [FIRST_PORT]     (or `make released VERSION=0.3.0`)

DIRECTORY gets
  stopped.tar.gz  the data directory of `ebla dev`, one master and three tablet servers, after a clean stop
  killed.tar.gz   the same after a start, more writes and `kill -9`
  backup.tar.gz   two chains of a full and an incremental backup; one is encrypted
  expected.json   what must be found, and the flags and keys that `ebla dev` needs
  interface.txt   commands, flags, exit codes, JSON fields and HTTP routes
  proto.tar.gz    the protos of this checkout: it must be that of the binary
  commands.txt    all commands, in their order

The keys and tokens are made up, and protect nothing. The cluster uses five loopback ports from FIRST_PORT on,
and the tests use them again.
"""
import json
import os
import random
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import time

sys.dont_write_bytecode = True
import interface

# Below the ports of other tests and of outgoing connections.
FIRST_PORTS = range(7_800, 7_990, 5)
KEYS = {"master.key": bytes(range(32, 64)).hex(), "backup.key": bytes(range(32)).hex()}
FLAGS = ["--auth", "required", "--key-file", "DIR/master.key"]
ROW_TABLES = ("rows", "solo", "loud", "secrets")
CONSUME = ("log", "consume", "queue", "--topic", "paid", "--group", "billing", "--limit")
SETTINGS = {
    "name", "shape", "kind", "replicas", "min_in_sync", "policy", "ack", "retention_ms", "keep_ms", "keep_lane_bytes",
    "lanes", "encrypted", "publish_changes", "split_bytes", "max_memory", "eviction", "leader_zone", "rejoin_ms",
    "split_load", "auto_merge", "spread",
}

# Commands whose exit codes and JSON fields are recorded, in this order. `+` asks for JSON lines.
OUTPUTS = """
status | server list | masters list | upgrade status | table list | table list --system | table describe rows
table describe cache | table describe secrets | table describe queue | table describe metrics
table describe carts | tablet list | tablet describe {tablet} | tablet verify {tablet}
tablet split {tablet} --at k07 --dry-run | balancer status | balancer why {tablet} | job list | job show 1
top --interval 100ms | get rows k001 | get rows n | get rows expiring | --hex get rows 00ff10 | get rows missing
get missing k | range rows | range rows --count | range rows --keys-only | +export rows | set rows a 1
set rows a 2 --if-absent | add rows m 1 | delete rows a | delete-range rows y z --yes | load rows DIR/in.tsv
set carts a 1 | +export queue | log append queue m | log load queue DIR/in.jsonl | log read queue --topic paid
log topics queue | log groups queue | log dead-letters queue --topic mail --group sender
+log consume queue --topic paid --group new --limit 1 | log delete-group queue --topic paid --group new --yes
+export metrics | series write metrics a 1 | series list metrics | series query metrics place
series query metrics --prefix cpu/ --step 1d --show count,sum,avg,min,max,first,last,p99 | room publish news m
room who news | lost list | lost show {lost} | lost replay {lost} | lost discard {lost} --yes | token list
token describe reader | token create new --allow read | token rotate new | token limit new --connections 5
token revoke new | audit tail | backup list --to {backup} | backup describe --to {backup}
backup verify --from {backup} | backup prune --to {backup} | backup log | backup schedule list
backup create --to file://DIR/new --wait | backup restore --from {backup} --table solo --as again
backup schedule set --to file://DIR/new --every 1h | backup schedule remove --to file://DIR/new
table create new | table set new --split-load 0 | table rotate-key secrets | table drop new --yes
tablet split {tablet} --at k07 | balancer pause | balancer resume
server restart-check 1 --allow-single-copies --wait | server drain 3 | server activate 3
cert init --out DIR/certs --node localhost | cert client a --out DIR/certs
"""

# Fields that come and go with the state of a cluster.
PASSING = (".warnings[]", ".decisions[]", "top --interval 100ms: .keys[]", "top --interval 100ms: .tablets[]")


def until(what, is_done, seconds=60):
    deadline = time.monotonic() + seconds
    while not is_done():
        assert time.monotonic() < deadline, f"timeout while waiting until {what}"
        time.sleep(0.3)


class Cluster:
    def __init__(self, ebla, place, first_port):
        self.ebla, self.place = ebla, place
        self.address, *self.servers, self.http = (f"127.0.0.1:{first_port + step}" for step in range(5))
        self.commands, self.processes = [], []
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("EBLA_")}
        self.environment |= {"EBLA_USER": "release", "EBLA_BACKUP_KEY_FILE": f"{place}/backup.key"}
        os.makedirs(f"{place}/data")
        os.makedirs(f"{place}/backup")
        for name, key in KEYS.items():
            os.chmod(self.write(name, key + "\n"), 0o600)
        self.write("data/dev.json", json.dumps({"masters": [self.address], "servers": self.servers}))

    def write(self, name, text):
        with open(f"{self.place}/{name}", "w") as file:
            file.write(text)
        return file.name

    def note(self, arguments):
        words = (word if word and " " not in word else repr(word) for word in arguments)
        self.commands.append("ebla " + " ".join(words).replace(self.place, "DIR"))

    def command(self, arguments):
        return [self.ebla, *(word.replace("DIR", self.place) for word in arguments)]

    def spawn(self, *arguments):
        self.note((*arguments, *FLAGS))
        with open(f"{self.place}/log", "ab") as log:
            command = self.command((*arguments, *FLAGS))
            process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True, env=self.environment)
        self.processes.append(process)
        return process

    def start(self):
        process = self.spawn("dev", "--data-dir", "DIR/data", "--listen", self.address, "--http", self.http)
        if not process.stdout.readline().startswith("ready"):
            with open(f"{self.place}/log") as log:
                raise RuntimeError(log.read()[-2_000:])
        with open(f"{self.place}/data/admin.token") as file:
            self.environment["EBLA_TOKEN"] = self.token = file.read().strip()
        return process

    def start_server(self, number):
        listen, directory = self.servers[number - 1], f"DIR/data/server-{number}"
        return self.spawn("tabletserver", "--masters", self.address, "--listen", listen, "--data-dir", directory)

    def end(self, how, *processes):
        self.commands.append(f"# {how.name}")
        for process in processes:
            process.send_signal(how)
        for process in processes:
            assert process.wait(60) == (0 if how == signal.SIGTERM else -how)

    def call(self, *arguments, output="jsonl", server=None):
        """Runs a command that may fail, at the master or at one tablet server."""
        endpoint = self.servers[server - 1] if server else self.address
        command = self.command(("-o", output, "--endpoints", endpoint, *arguments))
        return subprocess.run(
            command, check=False, stdin=subprocess.DEVNULL, capture_output=True, text=True, env=self.environment,
            timeout=120,
        )

    def ask(self, *arguments, server=None):
        done = self.call(*arguments, server=server)
        assert done.returncode == 0, (arguments, done.returncode, done.stderr)
        return [json.loads(line) for line in done.stdout.splitlines()]

    def run(self, *arguments, server=None):
        """The same for a command that belongs in `commands.txt`."""
        self.note(("--endpoints", self.servers[server - 1], *arguments) if server else arguments)
        return self.ask(*arguments, server=server)

    def rows(self, table):
        return [{name: row[name] for name in ("key", "value", "ts")} for row in self.ask("range", table)]

    def wait_until_healthy(self):
        def is_healthy():
            done = self.call("status", output="json")
            return done.returncode == 0 and all("dropped" in str(it) for it in json.loads(done.stdout)["warnings"])

        until("the cluster is healthy", is_healthy)

    def pack(self, folder, archive):
        """Packs a folder, without the logs of RocksDB, which name this machine."""
        def wanted(entry):
            name = os.path.basename(entry.name)
            entry.uname = entry.gname = "ebla"
            return None if name in ("LOG", "LOCK") or name.startswith("LOG.old") else entry

        with tarfile.open(archive, "w:gz") as tar:
            tar.add(f"{self.place}/{folder}", arcname=folder, filter=wanted)


def write_rows(cluster):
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
    return changed - 1


def write_logs(cluster):
    """One lane with a group in its middle and a dead letter, and an encrypted log with many lanes."""
    run = cluster.run
    run("table", "create", "queue", "--shape", "log", "--lanes", "1", "--keep", "30000d", "--keep-lane", "1GiB")
    run("table", "create", "events", "--shape", "log", "--encrypt")
    for number in range(10):
        run("log", "append", "queue", f"order {number} äöü", "--topic", "paid", "--key", f"customer-{number % 3}")
        run("log", "append", "events", f"event {number}", "--key", f"key-{number}")
    run(*CONSUME, "3")
    run("log", "append", "queue", "bad", "--topic", "mail")
    run("log", "append", "queue", "good", "--topic", "mail")
    run("log", "consume", "queue", "--topic", "mail", "--group", "sender", "--limit", "1", "--exec", "grep -q good")


def write_series(cluster):
    """Two weeks of points, several values, a correction, and small writes that the servers pack."""
    def write(*points):
        lines = (json.dumps(dict(zip(("series", "time", "value"), point))) + "\n" for point in points)
        cluster.run("series", "write", "metrics", "--file", cluster.write("points.jsonl", "".join(lines)))

    def is_packed():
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


def write_crdt(cluster):
    run = cluster.run
    run("table", "create", "carts", "--shape", "crdt")
    run("set", "carts", "cart:7/apple", "")
    run("set", "carts", "cart:7/pear", "2")
    run("set", "carts", "note", "first", "--ttl", "30000d")
    run("set", "carts", "gone", "x")
    run("delete", "carts", "gone")
    run("add", "carts", "visits", "10", "--ack", "copies=3")


def make_tokens(cluster):
    """Returns cases: a name, a secret, a command, and the reason of its refusal, if any."""
    def secret(*arguments):
        return cluster.run("token", *arguments)[0]["secret"]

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


def back_up(cluster):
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
    for chain, base in zip(chains, full):
        run("backup", "create", *chain, "--incremental-from", base, "--wait")
    target = ("--to", "file://DIR/scheduled")
    rarely = ("--every", "3650d", "--full-every", "3650d")
    run("backup", "schedule", "set", *target, *rarely, "--keep", "2", "--table", "solo")
    until("the scheduled backup ends", lambda: '"complete"' in cluster.call("backup", "list", *target).stdout)


def answers(cluster, lost=None):
    """Commands with what they print, without the fields that change over time. Without `lost`, a record of the
    loss ledger, they are only about tables: a backup holds nothing else."""
    def ask(*arguments, only=None):
        lines = [{name: it[name] for name in it if only is None or name in only} for it in cluster.ask(*arguments)]
        assert lines and all(lines), arguments
        return [arguments, lines]

    found = [
        ask("table", "list", only=SETTINGS),
        ask("export", "queue"),
        ask("export", "events"),
        ask("export", "metrics"),
        ask("log", "groups", "queue", only={"topic", "group", "behind", "dead_letters"}),
        ask("log", "dead-letters", "queue", "--topic", "mail", "--group", "sender"),
        ask("series", "query", "metrics", "--prefix", "cpu/", "--show", "count,sum,min,max"),
        ask("export", "secrets", "--prefix", "second"),
    ]
    if lost:
        schedule = ask("backup", "schedule", "list", only={"every_ms", "full_every_ms", "keep", "tables"})
        found += [ask("token", "list"), schedule, ask("lost", "show", *lost)]
    return found


def write_at_leader_only(cluster, servers):
    """Returns the number of the server that has the write. A leader whose followers are silent takes writes
    only for a moment, so it may take several tries."""
    write = ("set", "loud", "dropped", "only the old leader had it", "--ack", "leader", "--timeout", "2s")
    for _ in range(10):
        cluster.wait_until_healthy()
        cluster.run("delete", "loud", "dropped", "--ack", "copies=3")
        leader_id = cluster.ask("tablet", "list", "loud")[0]["leader"]
        address = next(it["address"] for it in cluster.ask("server", "list") if it["id"] == leader_id)
        leader = cluster.servers.index(address) + 1
        followers = [process for number, process in servers.items() if number != leader]
        for process in followers:
            process.send_signal(signal.SIGSTOP)
        if cluster.call(*write, server=leader).returncode == 0:
            cluster.commands.append("# SIGSTOP for the followers")
            cluster.note(write)
            return leader
        for process in followers:
            process.send_signal(signal.SIGCONT)
        time.sleep(3)
    sys.exit("no leader took a write while its followers were stopped")


def drop_a_write(cluster, expected):
    """Runs the roles as separate processes. The master writes a snapshot, and a failover drops a write. Returns
    the server and the id of its record in the loss ledger."""
    def dropped():
        return [(str(it["server"]), str(it["id"])) for it in cluster.ask("lost", "list") if it["state"] == "dropped"]

    master = cluster.spawn(
        *("master", "--id", "1", "--peers", f"1={cluster.address}", "--data-dir", "DIR/data/master-1"),
        *("--snapshot-entries", "10", "--admin-token-file", "DIR/data/admin.token", "--balance-interval", "off"),
    )
    servers = {number: cluster.start_server(number) for number in (1, 2, 3)}
    leader = write_at_leader_only(cluster, servers)
    cluster.end(signal.SIGKILL, *servers.values())
    running = [cluster.start_server(number) for number in servers if number != leader]
    until("another server leads", lambda: cluster.call("get", "loud", "dropped").returncode == 3)
    running.append(cluster.start_server(leader))
    until("the ledger has the write", dropped)
    cluster.wait_until_healthy()
    lost = dropped()[0]
    expected["answers"]["stopped"] = answers(cluster, lost)
    assert os.listdir(f"{cluster.place}/data/master-1/snapshots")
    cluster.end(signal.SIGTERM, *running)
    cluster.end(signal.SIGTERM, master)
    return lost


def write_alone(cluster, number, how, *writes):
    """A server takes writes to the CRDT table while no other process runs, so that no leader folds them."""
    process = cluster.start_server(number)
    until("a server serves alone", lambda: cluster.call("get", "carts", "visits", server=number).returncode == 0)
    for command, *arguments in writes:
        cluster.run(command, "carts", *arguments, server=number)
    cluster.end(how, process)


def make_backups(cluster):
    """Fills the cluster, and returns what is expected so far."""
    process = cluster.start()
    before = write_rows(cluster)
    write_logs(cluster)
    write_crdt(cluster)
    tokens = make_tokens(cluster)
    write_series(cluster)
    back_up(cluster)
    unread = cluster.ask("log", "read", "queue", "--topic", "paid")[4:]
    expected = {
        "made_by": subprocess.check_output([cluster.ebla, "--version"], text=True).strip(),
        "note": "The keys and tokens of this set are made up, and protect nothing.",
        "keys": KEYS,
        "flags": FLAGS,
        "past": {"table": "rows", "key": "k001", "at": str(before), "value": "value 1 äöü"},
        "tables": {table: cluster.rows(table) for table in ROW_TABLES},
        "answers": {"backup": answers(cluster)},
        "unread": {"backup": unread, "stopped": unread},
        "crdt": {"backup": {"carts": {"cart:7/apple": "", "cart:7/pear": "2", "note": "first", "visits": 11}}},
        "tokens": {"stopped": tokens},
    }
    cluster.end(signal.SIGTERM, process)
    return expected


def make_stopped(cluster, expected):
    lost = drop_a_write(cluster, expected)
    stop = signal.SIGTERM
    write_alone(cluster, 1, stop, ("add", "visits", "100"), ("delete", "cart:7/apple"), ("delete", "cart:7/pear"))
    write_alone(cluster, 2, stop, ("add", "visits", "1000"), ("set", "cart:7/pear", "3"), ("set", "cart:8/fig", "1"))
    expected["crdt"]["stopped"] = {"carts": {"cart:7/pear": "3", "cart:8/fig": "1", "note": "first", "visits": 1111}}
    return lost


def make_killed(cluster, expected, lost):
    process, run, row = cluster.start(), cluster.run, {"unflushed": "only in the log"}
    run("set", "rows", "unflushed", "only in the log")
    run("add", "solo", "n", "1")
    run("set", "secrets", "unflushed", "only in the log")
    expected["killed"] = {"rows": row, "solo": {"n": -6}, "secrets": row}
    run("log", "append", "queue", "only in the log", "--topic", "paid")
    run(*CONSUME, "1")
    run("series", "write", "metrics", "unflushed", "2")
    run("add", "carts", "visits", "2")
    late = run("token", "create", "late", "--allow", "read secrets")[0]["secret"]
    last = ["the last token", late, ["get", "secrets", "unflushed"], ""]
    expected["tokens"]["killed"] = [*expected["tokens"]["stopped"], last]
    expected["answers"]["killed"] = answers(cluster, lost)
    expected["unread"]["killed"] = cluster.ask("log", "read", "queue", "--topic", "paid")[5:]
    tablet = cluster.ask("tablet", "list", "rows")[-1]["id"]
    outputs = OUTPUTS.format(tablet=tablet, backup="file://DIR/backup/plain", lost=" ".join(lost))
    outputs = [command.strip() for command in outputs.strip().replace("\n", "|").split("|")]
    cases = ((it.lstrip("+"), "jsonl" if it[0] == "+" else "json") for it in outputs)
    expected["outputs"] = [[label, output, label.split()] for label, output in cases]
    cluster.end(signal.SIGKILL, process)
    write_alone(cluster, 3, signal.SIGKILL, ("add", "visits", "-5"), ("set", "note", "only in the journal"))
    carts = expected["crdt"]["stopped"]["carts"]
    expected["crdt"]["killed"] = {"carts": carts | {"visits": 1108, "note": "only in the journal"}}


def read_interface(cluster, out, outputs):
    """The routes and outputs of a new copy of the stopped cluster."""
    for folder in ("data", "backup", "new", "certs"):
        shutil.rmtree(f"{cluster.place}/{folder}", ignore_errors=True)
    for archive in ("stopped", "backup"):
        subprocess.run(["tar", "--no-same-owner", "-xzf", f"{out}/{archive}.tar.gz", "-C", cluster.place], check=True)
    cluster.write("in.tsv", "a\t1\n")
    cluster.write("in.jsonl", '{"value":"m"}\n')
    process = cluster.start()
    found = interface.routes(cluster.http, cluster.token)
    for label, output, arguments in outputs:
        found |= interface.output(label, cluster.call(*arguments, output=output))
    cluster.end(signal.SIGTERM, process)
    return found


def make(cluster, out):
    expected = make_backups(cluster)
    cluster.pack("backup", f"{out}/backup.tar.gz")
    lost = make_stopped(cluster, expected)
    cluster.pack("data", f"{out}/stopped.tar.gz")
    make_killed(cluster, expected, lost)
    cluster.pack("data", f"{out}/killed.tar.gz")
    here = os.path.dirname(os.path.abspath(__file__))
    shutil.copytree(f"{here}/../../proto/proto", f"{cluster.place}/proto")
    cluster.pack("proto", f"{out}/proto.tar.gz")
    with open(f"{out}/expected.json", "w") as file:
        json.dump(expected, file, ensure_ascii=False, indent=1)
    with open(f"{out}/commands.txt", "w") as file:
        file.write("\n".join(cluster.commands) + "\n")
    # Only what three runs agree on counts.
    lines = set.intersection(*(read_interface(cluster, out, expected["outputs"]) for _ in range(3)))
    lines = {line for line in lines if not any(part in line for part in PASSING)} | interface.commands(cluster.ebla)
    with open(f"{out}/interface.txt", "w") as file:
        file.writelines(line + "\n" for line in sorted(lines))


def main(ebla, out, first_port=None):
    os.makedirs(out, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="ebla-released-") as place:
        cluster = Cluster(os.path.abspath(ebla), place, int(first_port or random.choice(FIRST_PORTS)))
        try:
            make(cluster, out)
        finally:
            for process in cluster.processes:
                process.kill()
                process.wait()


if __name__ == "__main__":
    if len(sys.argv) not in (3, 4):
        sys.exit(__doc__)
    main(*sys.argv[1:])
