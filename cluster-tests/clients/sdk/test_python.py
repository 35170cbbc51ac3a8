"""The Python package, installed from its wheel."""

import asyncio
import pickle
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import ebla
import pytest

from harness import ROOT, TIMEOUT_S, Dev, directory, shared, wait
from harness.examples import EXAMPLES, run_example
from sdk.refusals import failure


@pytest.fixture
def db():
    with ebla.connect(shared(Dev).master, timeout=TIMEOUT_S) as client:
        yield client


def run(program):
    program = program.replace('"127.0.0.1:7400"', f"{shared(Dev).master!r}, timeout={TIMEOUT_S}")
    return subprocess.check_output([sys.executable, "-c", program], cwd=directory(), text=True, timeout=TIMEOUT_S)


def test_the_programs_of_the_manual_run_and_have_types():
    pages = (ROOT / "docs/python.md").read_text() + (ROOT / "docs/reference/python-api.md").read_text()
    program = "\n".join(re.findall(r"```python\n(.*?)```", pages, re.DOTALL))
    assert run(program).startswith("b'ebla' b'3500 BC'\n")
    checked = subprocess.run(
        ["mypy", "--strict", "-c", program + "db.get(1, '')"],
        cwd=directory(),
        capture_output=True,
        text=True,
        check=False,
    )
    assert re.findall(r"\[([a-z-]+)\]$", checked.stdout, re.MULTILINE) == ["arg-type"], checked.stdout


def test_the_examples_of_the_latest_release_run():
    program = "".join(EXAMPLES[name] for name in sorted(EXAMPLES) if name.startswith(("python_", "readme_")))
    *lines, changed, readme = run_example(program, {"127.0.0.1:7400": Dev().master})
    assert lines == ["b'ebla' b'3500 BC'", "CONDITION_FAILED True", "b'mari' b'hello'", f"{2**60 + 1} EBLA"]
    assert (changed.startswith("b'ugarit' "), "b'6000 BC'" in changed, readme) == (True, True, "b'3500 BC'")


def test_rows_and_batches(db, t):
    first = db.set(t, b"\xff\0", "ä", if_absent=True, ack="in-sync")
    assert (db.get(t, b"\xff\0"), db.get(t, "none")) == ((b"\xff\0", "ä".encode(), first.ts), None)
    assert db.batch(t, ebla.Batch().set("a", b"").add("n", 2**63 - 1)).counters == [None, 2**63 - 1]
    error = pickle.loads(pickle.dumps(failure(db.batch, t, ebla.Batch().delete("a").set("n", "", if_ts=1))))
    assert (error.reason, error.definite, failure(db.add, t, "n").reason) == (
        "CONDITION_FAILED",
        True,
        "COUNTER_OVERFLOW",
    )
    db.delete(t, b"\xff\0", if_ts=first.ts)
    assert [row[:2] for row in db.range(t, reverse=True)] == [(b"n", 2**63 - 1), (b"a", b"")]
    assert list(db.range(t, at=first.ts)) == [db.get(t, b"\xff\0", at=first.ts)]
    assert (list(db.range(t, limit=0)), db.create_table(t)) == ([], False)
    for value, options in (7, {}), (None, {}), ("", {"ttl": 0}), ("", {"expires": 1}):
        with pytest.raises((TypeError, ValueError)):
            db.set(t, "k", value, **options)


def test_many_keys_pages_and_reverts(db, t):
    old = db.batch(t, ebla.Batch().set("a/1", "x").set("a/2", "y").add("a/3", 7).set("b", "z")).ts
    db.batch(t, ebla.Batch().delete("a/1").add("a/3").set("a/4", "").delete("b"))
    ranges = [ebla.Range(prefix="a/", after="a/3", reverse=True, limit=1), ebla.Range(start="c")]
    found = db.get_many(t, ["b", "a/4", "b"], ranges=ranges, at=old)
    assert found == ([(b"b", b"z", old), None, (b"b", b"z", old)], [[(b"a/2", b"y", old)], []], old)
    assert [row.key for row in db.range(t, after="a/2")] == [b"a/3", b"a/4"]
    assert [row.key for row in db.transaction(lambda tx: tx.range(t, after="a/3", reverse=True))] == [b"a/2"]
    with pytest.raises(TypeError, match="brackets"):
        db.get_many(t, "ab")

    async def main():
        async with ebla.aio.connect(shared(Dev).master, timeout=TIMEOUT_S) as aio:
            for dry_run, values in (True, [None, 8, b"", None]), (False, [b"x", 7, None, None]):
                assert await aio.revert(t, "a/", to=old, dry_run=dry_run) == (2, 1, 1, 0)
                rows = (await aio.get_many(t, ["a/1", "a/3", "a/4", "b"])).rows
                assert [row and row.value for row in rows] == values

    asyncio.run(main())
    db.create_table("reverted_copy")
    assert (db.revert("reverted_copy", "", source=t).restored, db.get("reverted_copy", "a/3").value) == (3, 7)


def test_a_failed_condition_has_the_row(db, t):
    ts = db.set(t, "lock", "ann", ttl=3600).ts
    error = pickle.loads(pickle.dumps(failure(db.delete, t, "lock", if_value="bob")))
    assert (error.reason, error.found) == ("CONDITION_FAILED", (b"lock", b"ann", ts))
    assert error.found.expires_ms == db.get(t, "lock").expires_ms > 0
    db.set(t, "lock", "", if_value="ann")
    db.delete(t, "lock", if_value="")
    assert failure(db.set, t, "lock", "bob", if_value="").found is None
    with pytest.raises(ValueError, match="one condition"):
        db.delete(t, "lock", if_ts=ts, if_value="")


def test_times_to_live(db):
    db.create_table(t := "expiring", ttl=timedelta(hours=5))
    assert [db.add(t, "a", ttl=hours * 3600) for hours in (1, 9)] == [1, 2]
    db.batch(t, ebla.Batch().add("b", ttl=7200).set("c", "").set("d", "", ttl="never").add("e", ttl="never"))
    db.transaction(lambda tx: tx.add(t, "f", ttl=3 * 3600))
    now_ms = datetime.now(UTC).timestamp() * 1000
    hours = [row.expires_ms and round((row.expires_ms - now_ms) / 3_600_000) for row in db.range(t)]
    assert hours == [1, 2, 5, None, None, 3]
    with pytest.raises(ValueError, match="shape rows"):
        db.create_table("expiring_log", shape="log", ttl=1)


def test_tuples():
    assert ebla.pack(("a\0", 1)) == b"ta\1\1\0i\x80\0\0\0\0\0\0\1"
    tuples = [(), (b"",), (b"\xff",), (-(2**63),), (9, "b"), (10, "a"), (2**63 - 1,), ("",), ("ä", b"\0")]
    assert [ebla.unpack(key) for key in sorted(map(ebla.pack, reversed(tuples)))] == tuples
    for bad, error in ((True,), TypeError), ((1.0,), TypeError), ("ab", TypeError), ((2**63,), ValueError):
        with pytest.raises(error):
            ebla.pack(bad)
    assert failure(ebla.unpack, b"plain").reason == "BAD_REQUEST"


def test_bounded_and_session_reads(db, t):
    written = db.set(t, "k", "v")
    ts, _counters = written
    assert db.get(t, "k", session=pickle.loads(pickle.dumps(written)).session) == (b"k", b"v", ts)
    assert db.get(t, "none", bounded=5) is None
    assert failure(db.get, t, "k", session="1.999.1.1").reason == "WRITE_LOST"
    assert failure(db.get, t, "k", session=ts).reason == "BAD_REQUEST"
    for options in {"bounded": 0}, {"bounded": 1, "at": ts}, {"bounded": 1, "session": written.session}:
        with pytest.raises(ValueError):
            db.get(t, "k", **options)


def test_transactions_repeat_after_conflicts_and_roll_back(db, t):
    def increment(tx):
        count = len(tx.range(t))
        tx.set(t, str(count), "")
        return count

    with ThreadPoolExecutor(4) as threads:
        assert sorted(threads.map(db.transaction, [increment] * 24)) == list(range(24))
    with pytest.raises(ZeroDivisionError):
        db.transaction(lambda tx: (tx.get(t, "0", for_update=True), tx.delete(t, "0"), 1 / 0))
    assert db.transaction(lambda tx: tx.get(t, "0", for_update=True))
    assert failure(db.transaction, lambda tx: tx.add(t, "0")).reason == "NOT_A_COUNTER"
    assert "ended" in failure(db.transaction(lambda tx: tx).set, t, "late", "").message


def test_a_watch_resumes_and_another_thread_closes_it(db, t):
    with db.watch(t) as events:
        db.set(t, "a", "1")
        db.delete(t, "a")
        first = next(events)
    with ThreadPoolExecutor() as threads, db.watch(t, since=first.token) as events:
        assert (first[:3], next(events)[:3]) == (("set", b"a", b"1"), ("delete", b"a", None))
        rest = threads.submit(list, events)
        db.get(t, "a")
    assert (rest.result(), failure(db.watch, "none").reason) == ([], "TABLE_NOT_FOUND")


def test_a_paused_watch_resumes(db, t):
    def is_cut_off():
        with build_opener(ProxyHandler({})).open(f"http://{shared(Dev).web}/metrics") as metrics:
            return re.search(rb"\nebla_watch_cut_off_total\S* [1-9]", metrics.read())

    with db.watch(t) as events:
        # More than all buffers hold.
        keys = [b"%02d" % number for number in range(64)]
        for key in keys:
            db.set(t, key, bytes(2**20))
        wait(is_cut_off)
        db.set(t, "last", "")
        assert [next(events).key for _ in range(65)] == [*keys, b"last"]


def test_logs_and_files(db):
    db.create_table("queue", shape="log")
    offsets = [db.append("queue", "jobs", value, routing_key="k") for value in "ab"]
    assert list(db.read_log("queue", "jobs", after=offsets[0])) == [(offsets[1], b"k", b"b")]
    with db.consume("queue", "jobs", "group") as deliveries:
        db.ack(next(deliveries))
        db.reject(next(deliveries))
        again = next(deliveries)
        assert (again.value, again.tries) == (b"b", 1)
    db.create_table("bucket", shape="files")
    (local := Path(directory(), "file")).write_bytes(data := bytes(range(256)) * 20_000)
    file = db.put_file("bucket", "a/ä.png", local, meta={"by": "ann"})
    assert list(db.list_files("bucket")) == [db.describe_file("bucket", file.path)] == [file]
    assert (file.content_type, db.get_file("bucket", file.path)) == ("image/png", data)
    assert b"".join(db.read_file("bucket", file.path, start=5)) == data[5:]
    assert [db.delete_file("bucket", file.path) for _ in range(2)] == [True, False]


def test_sql_values_keep_their_types(db):
    values = {
        "bigint": 2**63 - 1,
        "boolean": False,
        "bytea": b"\0\xff",
        "bytea[]": [b"\xff"],
        "date": date(2026, 2, 3),
        "float8": -float("inf"),
        "int": None,
        "int[][]": [[1], [None]],
        "json": [],
        "jsonb": {"a": [1]},
        "numeric": Decimal("0.10"),
        "text": "'; --",
        "text[]": ['"\\,', "NULL", None],
        "time": time(1, 2, 3, 4),
        "timestamptz": datetime(2026, 2, 3, 4, 5, 6, 7, UTC),
    }
    for kind, value in values.items():
        assert db.sql(f"SELECT $1::{kind}", [value]).rows == [(value,)], kind
        assert db.sql("SELECT $1", [value]).rows == [(value,)], kind
    computed = db.sql("SELECT $1 < $2, 7 / $3, now() - $4 < now()", [9, 10, 2.0, timedelta(hours=1)])
    assert computed.rows == [(True, 3.5, True)]
    assert failure(db.sql, "SELECT 1 / 0").sqlstate == "22012"


def test_search(db):
    db.sql("CREATE TABLE goods (id text PRIMARY KEY, title text, sold boolean)")
    assert db.sql("INSERT INTO goods VALUES ('a', 'red shoe', true), ('b', 'blue shoe', true)").changed == 2
    shared(Dev).ebla("search", "set", "goods")
    found = db.search("goods", "shoe", facets=["sold"], highlight=["title"], page_size=1, fresh=True)
    assert (found.total, found.facets, bool(found.next)) == (2, {"sold": {True: 2}}, True)
    assert (found.hits[0].row["id"], found.hits[0].highlights) == ("a", {"title": ("red shoe", [(4, 8)])})


def test_cancelled_tasks_leave_no_answer_and_no_lock_behind(t):
    db = ebla.aio.connect(shared(Dev).master, timeout=TIMEOUT_S)

    async def main(key):
        async def hold(tx):
            await tx.get(t, key, for_update=True)
            tx.delete(t, key)
            asyncio.current_task().cancel()
            await asyncio.Future()

        async with db.watch(t, key=key) as events:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(events), 0.01)
            for count in range(1, 30):
                cancelled = asyncio.create_task(db.get(t, "none"))
                await asyncio.sleep(0)
                cancelled.cancel()
                assert await db.add(t, key) == (await anext(events)).value == count
        assert sorted(await asyncio.gather(*(db.add(t, key) for _ in range(200)))) == list(range(30, 230))
        await asyncio.wait([asyncio.create_task(db.transaction(hold))])
        assert (await db.transaction(lambda tx: tx.get(t, key, for_update=True))).value == 229

    # The client outlives its first loop.
    for key in "ab":
        asyncio.run(main(key))


def test_forked_children_and_ctrl_c(t):
    assert run(f"""if True:
        import ebla, os, signal, sys, threading
        signal.signal(signal.SIGINT, signal.default_int_handler)
        db = ebla.connect("127.0.0.1:7400")
        events = db.watch("{t}", key="end")
        for _ in range(4):
            if os.fork() == 0:
                for _ in range(50):
                    db.add("{t}", "n")
                sys.exit()
        print(sum(os.wait()[1] for _ in range(4)), db.get("{t}", "n").value)
        try:
            threading.Timer(0.1, os.kill, [os.getpid(), signal.SIGINT]).start()
            next(events)
        except KeyboardInterrupt:
            db.set("{t}", "end", "")
            print(next(events).type)
        threading.Thread(target=list, args=[events], daemon=True).start()
        """).split() == ["0", "200", "set"]


def test_tls_and_tokens():
    dev = Dev("--secure")
    dev.ebla("table", "create", "t")
    token = dev.ebla("token", "create", "ann", "--allow", "read,write t/ann/")["secret"]
    with ebla.connect(dev.master, token=token, tls_ca=dev.ca, timeout=TIMEOUT_S) as db:
        events = db.watch("t", prefix="ann/")
        db.transaction(lambda tx: tx.get("t", "ann/a") or tx.set("t", "ann/a", "1"))
        assert (next(events).value, failure(db.get, "t", "bob/a").reason) == (b"1", "PERMISSION_DENIED")
    assert "closed" in failure(db.get, "t", "ann/a").message
