"""`TransactionService` as a client in another language uses it: validation, locks, bad input, rights and encryption."""

import contextlib
import functools
import json
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest
from google.rpc.error_details_pb2 import ErrorInfo
from google.rpc.status_pb2 import Status

from harness import TIMEOUT_S, Client, Cluster, Dev, limit, master_key, meanwhile, shared, size, wait
from harness.stubs import generate_stubs, module

COMMITTED = 1
TIMEOUT_MS = TIMEOUT_S * 1000
SESSION, SNAPSHOT = "CONSISTENCY_SESSION", "CONSISTENCY_SNAPSHOT"


class Servers(Dev):
    """Three servers with TLS and tokens. A call that needs a leader tries each of them."""

    def __init__(self):
        super().__init__("--secure", "--memory", "192MiB", *master_key(), servers=3)
        generate_stubs()
        trust = grpc.ssl_channel_credentials(Path(self.ca).read_bytes())
        self.channels = [grpc.secure_channel(server["address"], trust) for server in self.ebla("server", "list")]
        self.secret = self.token_file.read_text().strip()
        self.ebla("balancer", "pause")
        self.ebla("table", "create", "t", "--split-at", "m")
        self.ebla("table", "create", "u")
        self.ebla("table", "create", "log", "--shape", "log")
        self.ebla("table", "create", "memory", "--kind", "memory", "--max-memory", "8MiB", "--split-at", "m")
        self.typed("typed", "id text, n int", "{id}")

    def call(self, method, secret=None, at=(0, 1, 2), timeout_s=TIMEOUT_S, **fields):
        service = "Kv" if method in ("Get", "GetOutcome", "Write") else "Transaction"
        messages, stubs = module(f"{service.lower()}_pb2"), module(f"{service.lower()}_pb2_grpc")
        request = getattr(messages, f"{method}Request")(**fields)
        send = getattr(getattr(stubs, f"{service}ServiceStub")(self.channels[at[0]]), method)
        try:
            return send(request, timeout_s, [("authorization", f"Bearer {secret or self.secret}")])
        except grpc.RpcError as error:
            if at[1:] and info(error).reason == "NOT_LEADER":
                return self.call(method, secret, at[1:], timeout_s, **fields)
            raise

    def commit(self, *parts, **fields):
        answer = self.call("Commit", parts=parts, **fields)
        assert answer.write.outcome == COMMITTED
        return answer

    def stream(self, *parts, ends=True, secret=None, **fields):
        """A commit with one chunk for each part."""
        chunks = [module("transaction_pb2").CommitChunk(request={"parts": [one], **fields}) for one in parts]
        chunks[-1].is_last = ends
        send = module("transaction_pb2_grpc").TransactionServiceStub(self.channels[0]).CommitStream
        return send(iter(chunks), TIMEOUT_S, [("authorization", f"Bearer {secret or self.secret}")]).commit

    def lock(self, owner, *keys, table="u", **fields):
        return self.call("Lock", table=table, owner=owner, spans=[{"key": key} for key in keys], **fields)

    def read(self, table, **span):
        """An entry of a read set, as of now."""
        row = self.call("Get", table=table, key=span["key"], consistency=SNAPSHOT)
        return {"span": span, "unchanged_since": {"ts": row.at_ts, "epoch": row.epoch}}

    def listed(self, kind, **fields):
        lists = [self.call("ListTransactions", at=[server], limit=10, **fields) for server in range(3)]
        return [entry for one in lists for entry in getattr(one, kind)]


@pytest.fixture
def db():
    """The cluster. No test leaves anything locked or prepared."""
    servers = shared(Servers)
    yield servers
    assert not servers.listed("locks")
    wait(lambda: not servers.listed("prepared"))


def info(error):
    details = Status.FromString(dict(error.trailing_metadata())["grpc-status-details-bin"]).details
    return next(ErrorInfo.FromString(one.value) for one in details if one.Is(ErrorInfo.DESCRIPTOR))


def refusal(call, *arguments, **fields):
    """The reason, and the operation or check that it is about."""
    with pytest.raises(grpc.RpcError) as raised:
        call(*arguments, **fields)
    error = info(raised.value)
    about = [f"{name} {value}" for name, value in error.metadata.items() if name in ("op", "check")]
    return " ".join([error.reason, *about])


def token():
    return {"client_id": os.urandom(16), "issued_ms": time.time_ns() // 1_000_000}


def part(table, *ops, **checks):
    return {"table": table, "ops": ops, **checks}


def put(key, value=b"v", **fields):
    return {"set": {"key": key, "value": value, **fields}}


def add(key, delta=1):
    return {"add": {"key": key, "delta": delta}}


def check(key=b"k", to=None, **test):
    return {"span": {"key": key, "to": to}, **test}


def counters(write):
    return [result.counter for result in write.results]


def test_any_server_commits_once_and_gives_a_session_for_each_tablet(db):
    parts = part("t", add(b"x", 1)), part("u", add(b"n", 10)), part("t", add(b"a", 100))
    for times in 1, 2, 3:
        name = token()
        first, again = (db.commit(*parts, token=name, at=[server % 3]) for server in (times, times + 1))
        assert counters(first.write) == [times, 10 * times, 100 * times]
        assert again.write == first.write
        assert sorted(session.span.key for session in first.sessions) == [b"a", b"n", b"x"]
        for one in first.sessions:
            row = db.call("Get", table=one.table, key=one.span.key, consistency=SESSION, session=one.session)
            assert row.ts == first.write.ts


@pytest.mark.parametrize(
    "change", [put(b"r/new"), {"delete": {"key": b"r/7"}}, {"delete_range": {"from": b"r/", "to": b"r0"}}]
)
def test_a_change_in_a_range_that_was_read_is_a_conflict(db, change):
    db.commit(part("u", *(put(b"r/%d" % number) for number in range(1500))))
    read = part("u", reads=[db.read("u", key=b"r/", to=b"r0")])
    db.commit(part("u", put(b"r0")), part("t", put(b"a/r")), read)
    db.commit(part("u", change))
    for writes in [], [part("u", put(b"r0"))], [part("t", put(b"a/r"))]:
        assert refusal(db.commit, *writes, read) == "CONFLICT"


def test_the_expiry_of_a_row_that_was_read_is_a_conflict(db):
    ts = db.commit(part("u", put(b"e/1", ttl_ms=50))).write.ts
    wait(lambda: not db.call("Get", table="u", key=b"e/1").found)
    for read in db.read("u", key=b"e/1"), db.read("u", key=b"e/", to=b"e0"):
        read["unchanged_since"]["ts"] = ts
        assert refusal(db.commit, part("u", reads=[read])) == "CONFLICT"
    db.commit(part("u", checks=[check(b"e/", b"e0", absent=True)]))


def test_writes_of_other_rows_do_not_starve_a_long_validation(db):
    db.commit(part("u", *(put(b"l/%d" % number) for number in range(2000))))
    with meanwhile(lambda: db.commit(part("u", put(b"other")))):
        db.commit(part("u", put(b"long"), reads=[db.read("u", key=b"l/", to=b"l0")] * 300), timeout_ms=TIMEOUT_MS)


BAD_PARTS = [
    ("BAD_REQUEST op 2", part("u", {})),
    ("BAD_REQUEST op 3", part("u", put(b"k"), put(b""))),
    ("BAD_REQUEST op 2", part("u", put(b"k\xffebla.large\xff"))),
    ("LIMIT_REACHED", part("u", *[put(b"k", bytes(8 << 20))] * 2)),
    ("BAD_REQUEST", part("u", reads=[check(absent=True)] * 20_001)),
    ("BAD_REQUEST", part("u", checks=[check(if_value=bytes(5 << 20))])),
    ("BAD_REQUEST check 0", part("u", checks=[{"absent": True}])),
    ("BAD_REQUEST check 1", part("u", checks=[check(absent=True), check(exists=False)])),
    ("BAD_REQUEST check 0", part("u", checks=[check(to=b"a", absent=True)])),
    ("BAD_REQUEST check 0", part("u", checks=[check(to=b"z" * 5000, absent=True)])),
    ("BAD_REQUEST check 0", part("u", checks=[check(to=b"z", exists=True)])),
    ("CONDITION_FAILED check 1", part("u", checks=[check(absent=True), check(exists=True)])),
    ("CONDITION_FAILED op 2", part("u", {**put(b"k"), "if_ts": 1})),
    ("NOT_A_COUNTER op 3", part("u", put(b"k"), add(b"k"))),
    ("SCHEMA_MISMATCH op 2", part("typed", put(b"k"))),
    ("TABLE_NOT_FOUND", part("missing", put(b"k"))),
    ("TIMESTAMP_OUT_OF_RANGE", part("u", reads=[check(unchanged_since={"ts": 1})])),
    ("TIMESTAMP_OUT_OF_RANGE", part("u", reads=[check(unchanged_since={"ts": 2**64 - 1})])),
    ("WRONG_SHAPE", part("log", put(b"k"))),
    ("WRONG_SHAPE op 2", part("u", {"append": {"value": b"v"}})),
    ("WRONG_SHAPE", part("memory", put(b"k"))),
]


@pytest.mark.parametrize(("reason", "bad"), BAD_PARTS)
def test_a_bad_part_writes_nothing(db, reason, bad):
    keys = b"a/bad", b"z/bad"
    assert refusal(db.commit, part("t", *map(put, keys)), bad, token=token()) == reason
    assert not any(db.call("Get", table="t", key=key).found for key in keys)


def test_a_streamed_commit_takes_effect_once_and_only_if_it_is_complete(db):
    parts = part("u", add(b"streamed")), part("t", put(b"a/streamed"))
    assert refusal(db.stream, *parts, ends=False) == "BAD_REQUEST"
    assert refusal(db.stream, *parts, part("u", {**put(b"k"), "if_ts": 1})) == "CONDITION_FAILED op 2"
    secret = db.ebla("token", "create", "streamer", "--allow", "write u")["secret"]
    assert refusal(db.stream, *parts, secret=secret) == "PERMISSION_DENIED"
    name = token()
    assert [db.stream(*parts, token=name).write.results[0].counter for _ in range(2)] == [1, 1]
    assert db.call("Get", table="t", key=b"a/streamed").found


def test_a_streamed_commit_above_the_limit_writes_nothing(db):
    assert refusal(db.stream, *[part("u", put(b"huge/%d" % n, bytes(8 << 20))) for n in range(32)], timeout_ms=TIMEOUT_MS) == "LIMIT_REACHED"
    assert not db.call("Get", table="u", key=b"huge/0").found


def test_streamed_commits_that_wait_for_a_row_leave_its_holder_a_slot(db):
    owner, write = token(), functools.partial(db.stream, part("u", add(b"contended")), timeout_ms=TIMEOUT_MS)
    db.lock(owner, b"contended")
    with ThreadPoolExecutor() as pool:
        waiters = [pool.submit(write) for _ in range(2)]
        wait(lambda: db.listed("waiters"))
        assert write(owner=owner).write.results[0].counter == 1
        assert {waiter.result().write.results[0].counter for waiter in waiters} == {2, 3}


def test_a_commit_can_exceed_a_batch(db):
    puts = [put(b"many/%05d" % n) for n in range(12_000)]
    assert refusal(db.commit, part("u", *puts, add(b"many"))) == "BAD_REQUEST"
    assert refusal(db.commit, part("u", *[put(b"many")] * 10_001)) == "LIMIT_REACHED"
    whole = functools.partial(db.commit, part("u", add(b"many", 5), *puts), token=token(), timeout_ms=TIMEOUT_MS)
    first = whole().write
    assert (len(first.results), first.results[0].counter, whole().write.ts) == (12_001, 5, first.ts)
    assert {db.call("Get", table="u", key=key).ts for key in (b"many/00000", b"many/11999")} == {first.ts}


def test_other_bad_requests(db):
    for call in [
        db.commit,
        functools.partial(db.commit, part("u", put(b"k")), ack={"kind": "ACK_KIND_COPIES", "copies": 9}),
        functools.partial(db.commit, part("u", put(b"k")), token={**token(), "issued_ms": 2**63}),
        functools.partial(db.lock, None, b"k"),
        functools.partial(db.lock, token()),
        functools.partial(db.lock, token(), b"k", mode=17),
        functools.partial(db.lock, token(), *[b"k"] * 10_001),
        functools.partial(db.call, "Renew", table="u", owner=token(), wait={"waits_for": b"\xff" * 9}),
    ]:
        assert refusal(call) == "BAD_REQUEST"
    assert refusal(db.lock, token(), b"a", b"z", table="t") == "STALE_ROUTE"
    assert refusal(db.lock, token(), b"k", table="log") == "WRONG_SHAPE"


def test_an_in_memory_table_commits_within_one_tablet(db):
    db.commit(part("memory", put(b"a"), checks=[check(b"b", b"c", absent=True)]))
    assert refusal(db.commit, part("memory", put(b"a"), put(b"z"))) == "WRONG_SHAPE"


def test_a_retry_that_would_be_refused_gets_its_first_outcome(db):
    db.ebla("table", "create", "brief")
    parts, name = (part("u", add(b"once")), part("brief", put(b"k"))), token()
    first = db.commit(*parts, token=name)
    db.ebla("table", "drop", "brief", "--yes")
    assert db.commit(*parts, token=name).write == first.write
    assert refusal(db.commit, *parts, token=token()) == "TABLE_NOT_FOUND"


def test_a_part_can_insist_on_the_id_of_its_table(db):
    assert refusal(db.commit, part("u", put(b"k"), table_id=999)) == "CONFLICT"


def test_locks_queue_and_a_commit_releases_them(db):
    first, second = token(), token()
    ts = db.commit(part("u", put(b"seat"))).write.ts
    assert [row.ts for row in db.lock(first, b"seat", b"none", with_rows=True).rows] == [ts, 0]
    assert db.lock(second, b"seat", b"free", b"more", skip_locked_limit=1).granted == [1]
    assert refusal(db.commit, part("u", put(b"seat")), nowait=True) == "LOCKED"
    assert db.lock(second, b"seat").HasField("wait")
    (waiter,) = db.listed("waiters")
    assert [lock.owner for lock in db.listed("locks") if lock.span.key == b"seat"] == waiter.blocked_by
    db.commit(part("t", put(b"seat")), part("u", put(b"seat", b"taken")), owner=first)
    assert wait(lambda: db.lock(second, b"seat", with_rows=True).rows)[0].value == b"taken"
    db.call("Unlock", table="u", owner=second)


def test_a_batch_across_tablets_breaks_a_lock_like_a_plain_write_in_time(db):
    db.lock(owner := token(), b"z held", table="t")

    def renew():
        """Keeps the lock from expiring instead. It fails once the lock is broken."""
        with contextlib.suppress(grpc.RpcError):
            db.call("Renew", table="t", key=b"z held", owner=owner)
        time.sleep(0.2)

    with meanwhile(renew):
        db.commit(part("t", put(b"a held"), put(b"z held")), is_batch=True, timeout_ms=limit(4) * 1000)


def test_checks_in_several_tablets_hold_at_one_moment(db):
    places = [b"a place", b"z place"]

    def move():
        places.reverse()
        db.commit(part("t", {"delete": {"key": places[0]}}, put(places[1])))

    both = [{"span": {"key": key}, "exists": True} for key in places]
    # They delay the second tablet.
    padding = [{"span": {"key": b"z none %d" % number}, "absent": True} for number in range(200)]
    move()
    db.commit(part("t", checks=both[:1] + padding))
    with meanwhile(move):
        for _ in range(size(20, 60)):
            assert refusal(db.commit, part("t", checks=both + padding)).startswith("CONDITION_FAILED")


def test_a_commit_outlives_its_client(db):
    holder = token()
    db.lock(holder, b"late")
    with pytest.raises(grpc.RpcError):
        db.commit(part("t", put(b"late")), part("u", put(b"late")), at=[0], timeout_s=1)
    db.call("Unlock", table="u", owner=holder)
    wait(lambda: db.call("Get", table="u", key=b"late").found)


def test_locks_count_against_the_memory_and_their_holder_can_still_commit(db):
    owner = token()
    db.lock(owner, *(b"%04000d" % number for number in range(1000)))
    assert refusal(db.lock, token(), b"k") == "OVERLOADED"
    assert refusal(db.lock, owner, b"k") == "LIMIT_REACHED"
    db.commit(part("t", put(b"full")), part("u", put(b"full")), owner=owner)
    db.call("Get", table="u", key=b"full")
    assert db.lock(owner, b"k").granted == [0]
    db.call("Unlock", table="u", owner=owner)


def test_a_token_stays_within_its_prefixes(db):
    secret = db.ebla("token", "create", "app", "--allow", "read,write t/own/", "--allow", "write u/blind/")["secret"]
    own = part("t", put(b"own/1"), checks=[check(b"own/2", b"own0", absent=True)])
    for other in [
        part("t", put(b"other")),
        part("t", checks=[check(b"own/", b"", absent=True)]),
        part("u", reads=[check(b"blind/1", absent=True)]),
        part("missing"),
    ]:
        assert refusal(db.commit, own, other, secret=secret) == "PERMISSION_DENIED"
    assert not db.call("Get", table="t", key=b"own/1").found
    owner = token()
    assert refusal(db.lock, owner, b"blind/1", b"other", secret=secret) == "PERMISSION_DENIED"
    assert refusal(db.lock, owner, b"blind/1", with_rows=True, secret=secret) == "PERMISSION_DENIED"
    assert refusal(db.listed, "locks", secret=secret) == "PERMISSION_DENIED"
    assert db.lock(owner, b"blind/1", secret=secret).granted == [0]
    db.commit(part("u", put(b"blind/1")), own, owner=owner, secret=secret)


def test_each_encrypted_table_seals_its_own_part(db):
    for table in "one", "two":
        db.ebla("table", "create", table, "--encrypt")
    number, text = 0x1122334455667788, b"nobody reads this on a disk"
    for times, home in enumerate(["u", "one"], 1):
        name, sums = token(), [times, times * number, times * 2]
        parts = part("one", add(b"n", number)), part("two", add(b"n", 2), put(b"k", text))
        committed = db.commit(part(home, add(b"home", times)), *parts, token=name).write
        assert counters(committed)[:3] == sums
        assert counters(db.call("GetOutcome", table=home, key=b"home", token=name))[:3] == sums
        db.commit(part("two", checks=[check(if_value=text)]))
    logged = b"".join(file.read_bytes() for file in Path(db.place).rglob("*.raftlog"))
    assert b"home" in logged and text not in logged and number.to_bytes(8, "little") not in logged


def test_only_servers_relay_calls_and_a_malformed_one_ends_its_stream(db, dev):
    def relay(channel, *frames, **options):
        stub = module("transaction_peer_pb2_grpc").TransactionPeerServiceStub(channel)
        return list(stub.Relay((module("transaction_peer_pb2").RelayRequest(**frame) for frame in frames), **options))

    with pytest.raises(grpc.RpcError, match="certificate"):
        relay(db.channels[0], metadata=[("authorization", f"Bearer {db.secret}")])
    master = module("route_pb2_grpc").RouteServiceStub(grpc.insecure_channel(dev.master))
    routes = master.GetRoutes(module("route_pb2").GetRoutesRequest()).routes
    channel = grpc.insecure_channel(routes.servers[0].address)
    greeting = {"greeting": {"cluster_id": routes.cluster_id, "to_server_id": routes.servers[0].id}}
    # A call for one lock, from the key `b` to another.
    lock = bytes(41) + b"\5\1\0\0\0" + b"\1\0\0\0b" + b"\1\1\0\0\0%b" + b"\3" + bytes(8)
    relay(channel, greeting, {"messages": [lock % b"c"]})
    for message in b"", b"\xff" * 99, lock % b"a":
        assert refusal(relay, channel, greeting, {"messages": [message]}) == "BAD_REQUEST"


def test_sole_copies_commit_after_a_restart_without_masters():
    cluster = Cluster(servers=1, workers=0)
    (server,) = cluster.servers
    cluster.ebla("table", "create", "t", "--split-at", "m")
    cluster.kill(cluster.master)
    cluster.processes[server].terminate()
    assert cluster.processes[server].wait(TIMEOUT_S) == 0
    cluster.start_server(server)
    client, sets = Client(server), [{"type": "set", "table": "t", "key": key, "value": "v"} for key in "az"]
    wait(lambda: client.ebla("set", "t", "z", "old"))
    client.ebla("transaction", "commit", "-", input=json.dumps(sets))
    assert [row["value"] for row in client.ebla("range", "t")] == ["v", "v"]


def test_a_scan_returns_no_part_of_a_tablet_that_a_failover_can_change():
    """It would continue at the next leader, which lacks the other row of the batch."""
    cluster = Cluster(workers=0)
    generate_stubs()
    kv, fragment = module("kv_pb2"), module("fragment_pb2")
    cluster.ebla("balancer", "pause")
    cluster.ebla("table", "create", "t", "--ack", "leader")
    (tablet,) = cluster.ebla("tablet", "list", "t")
    followers = {server["id"]: server["address"] for server in cluster.ebla("server", "list")}
    channel = grpc.insecure_channel(followers.pop(tablet["leader"]))
    leader, scan = module("kv_pb2_grpc").KvServiceStub(channel), kv.ScanRequest(table="t")
    run = module("fragment_pb2_grpc").FragmentServiceStub(channel).Run

    def write(*keys, value=b""):
        leader.Write(kv.WriteRequest(table="t", ops=[{"set": {"key": key, "value": value}} for key in keys]))

    write(b"b", b"c", b"d", value=bytes(600_000))
    assert next(leader.Scan(scan)).resume and run(fragment.RunRequest(scan=scan)).next
    for address in followers.values():
        cluster.processes[address].send_signal(signal.SIGSTOP)
    # On a busy machine, the lease may already have ended.
    with contextlib.suppress(grpc.RpcError):
        write(b"a", b"z")
    pages, output = leader.Scan(scan), run.future(fragment.RunRequest(scan=scan))
    assert next(leader.Pipe(iter([kv.PipeRequest(calls=[{"scan": scan}])]))).answers[0].WhichOneof("answer") == "error"
    assert output.exception()
    with pytest.raises(grpc.RpcError):
        next(pages)
