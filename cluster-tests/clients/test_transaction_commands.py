"""Transactions by HTTP and on the command line, and what operators see of them."""

import contextlib
import gzip
import json
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path

import pytest

from harness import DEADLINE, TIMEOUT_S, Cluster, Dev, directory, shared, spawn, wait


def shop():
    dev = Dev()
    dev.ebla("table", "create", "a", "--split-at", "m")
    dev.ebla("table", "create", "b")
    dev.ebla("table", "create", "log", "--shape", "log")
    return dev


def add(table, key, delta=1):
    return {"type": "add", "table": table, "key": key, "delta": delta}


def check(condition, **span):
    return {"type": "check", "table": "b", "if": condition, **span}


def value(cluster, table, key):
    return cluster.ebla("get", table, key)["value"]


def test_checks_guard_all_tables_and_errors_name_their_element():
    dev = shared(shop)
    ts = dev.ebla("set", "b", "user", "ann")["ts"]
    for holds, fails in [
        (check({"exists": True}, key="user"), check({"exists": True}, key="nobody")),
        (check({"absent": True}, key="nobody"), check({"absent": True}, key="user")),
        (check({"ts": ts}, key="user"), check({"ts": "17"}, key="user")),
        (check({"value": "ann"}, key="user"), {**add("b", "user"), "if": {"value": "bob"}}),
        (check({"absent": True}, to="user", **{"from": "u"}), check({"absent": True}, to="", **{"from": "u"})),
    ]:
        refused = dev.http("transactions", [add("a", "c"), holds, add("a", "x"), fails])
        assert (refused["status"], refused["reason"], refused["element"]) == (412, "CONDITION_FAILED", 3)
        assert dev.http("transactions", [holds])["outcome"] == "committed"
        committed = dev.http("transactions", [add("a", "c"), holds, add("a", "x")])
        for key in "cx":
            assert dev.ebla("get", "a", key, "--session", committed["session"])["ts"] == committed["ts"]
    assert [value(dev, "a", key) for key in "cx"] == [5, 5]


@pytest.mark.parametrize("dated", [False, True])
def test_a_retry_takes_effect_once(dated):
    dev, now = shared(shop), f"{time.time_ns() // 1_000_000:012x}"
    key = f"{now[:8]}-{now[8:]}-7000-8000-000000000001" if dated else "order 17"

    def send(path, body):
        with contextlib.closing(HTTPConnection(dev.web, timeout=TIMEOUT_S)) as connection:
            connection.request("POST", f"/v1/{path}", json.dumps(body), {"Idempotency-Key": key})
            response = connection.getresponse()
            assert response.status == 200, response.read()
            return json.load(response)

    transaction = [check({"absent": True}, key=key), add("b", key), add("a", f"z{key}")]
    batch = [{"type": "add", "key": prefix + key, "delta": 1} for prefix in "az"]
    for path, body in ("transactions", transaction), ("tables/a:write", batch):
        first, again = send(path, body), send(path, body)
        # An undated retry may learn only the outcome.
        assert (again["ts"], again["session"] or first["session"]) == (first["ts"], first["session"])
    assert [value(dev, "b", key), value(dev, "a", f"z{key}")] == [1, 2]


@pytest.mark.parametrize(
    ("element", "status", "code", "hint"),
    [
        ({"type": "delete", "key": "k"}, 400, 2, "`table`"),
        ({**add("b", "k"), "tll": "1s"}, 400, 2, "`tll`"),
        (7, 400, 2, "an object"),
        (add("b", ""), 400, 2, "key"),
        (check({"absent": True}), 400, 2, "element 1"),
        (check({"exists": False}, key="k"), 400, 2, "must be true"),
        (check({"exists": True}, to="z", **{"from": "a"}), 400, 2, "a range"),
        (add("missing", "k"), 404, 3, "missing"),
        (add("log", "k"), 409, 1, "shape"),
    ],
)
def test_bad_input_writes_nothing(element, status, code, hint):
    dev, body = shared(shop), [add("a", "bad"), element]
    by_http, by_command = dev.http("transactions", body), dev.refusal("transaction", "commit", "-", input=json.dumps(body))
    assert (by_http["status"], by_command["exit"]) == (status, code)
    assert hint in by_http["message"] and hint in by_command["message"]
    assert dev.http("tables/a/rows/bad")["status"] == 404


def test_files_are_read_as_people_save_them():
    dev, file = shared(shop), Path(directory(), "order.json")
    text = json.dumps([add("a", "café"), add("b", "café")], ensure_ascii=False, indent=2).replace("\n", "\r\n")
    for content in text.encode(), text.encode("utf-8-sig"), text.encode("utf-16"), gzip.compress(text.encode()):
        file.write_bytes(content)
        dev.ebla("transaction", "commit", file)
    for content in b"", b"[]", text[:-1].encode(), text.encode("latin-1"):
        file.write_bytes(content)
        assert dev.refusal("transaction", "commit", file)["exit"] == 2
    assert "directory" in dev.refusal("transaction", "commit", file.parent)["message"]
    assert [value(dev, table, "café") for table in "ab"] == [4, 4]


def test_batches_keep_working_after_a_split():
    dev, batch = shared(shop), [{"type": "add", "key": key, "delta": 1} for key in "ahpz"]
    dev.ebla("table", "create", "grows")
    assert dev.http("tables/grows:write", batch)["outcome"] == "committed"
    dev.ebla("tablet", "split", dev.ebla("tablet", "list", "grows")[0]["id"], "--at", "m")
    assert dev.http("tables/grows:write", batch)["outcome"] == "committed"
    assert dev.http("tables/grows:write", [{"type": "delete_range", "from": "b", "to": "y"}])["outcome"] == "committed"
    assert [(row["key"], row["value"]) for row in dev.ebla("range", "grows")] == [("a", 2), ("z", 2)]
    refused = dev.http("tables/grows:write", [{"type": "check", "key": "a", "if": {"exists": True}}])
    assert "/v1/transactions" in refused["message"]


@pytest.mark.parametrize(("flags", "left"), [((), 0), (("--together", 1), 0), (("--kind", "memory"), 2)])
def test_a_range_is_deleted_in_all_its_tablets_or_in_none(flags, left):
    dev, table = shared(shop), f"range{len(flags)}{left}"
    dev.ebla("table", "create", table, "--split-at", "m/", *flags)
    for key in "a/1", "h/1", "p/1":
        dev.ebla("set", table, key, "v")
    assert dev.http(f"tables/{table}:write", [{"type": "delete_range", "from": "", "to": "b"}])["level"].startswith("copies=")
    answer = dev.http(f"tables/{table}:write", [{"type": "delete_range", "from": "", "to": ""}])
    assert (answer.get("reason"), len(dev.ebla("range", table))) == ("BATCH_SPANS_TABLETS" if left else None, left)


def test_a_waiter_is_listed_with_the_lock_that_blocks_it():
    dev = shared(shop)
    with ThreadPoolExecutor() as pool, dev.connect() as waiter, dev.connect() as holder:
        holder.execute("CREATE TABLE seats (id text PRIMARY KEY, name text)")
        holder.execute("INSERT INTO seats VALUES ('4', 'ann')")
        holder.execute("BEGIN; SELECT * FROM seats FOR UPDATE")
        waiting = pool.submit(waiter.execute, "BEGIN; SELECT * FROM seats FOR SHARE; COMMIT")
        [blocked] = wait(lambda: dev.http("transactions?table=seats")["waiters"])
        [lock] = dev.ebla("transaction", "list")["locks"]
        assert (lock["key"], lock["mode"], blocked["mode"]) == ("4", "update", "share")
        assert blocked["blocked_by"] == [lock["owner"]]
        assert dev.output("transaction", "list").decode().count(lock["owner"]) == 2
        assert dev.ebla("transaction", "list", "a")["locks"] == []
        wait(lambda: b"0 prepared, 1 row locks, 1 waiters" in dev.output("status"))
        holder.execute("COMMIT")
        waiting.result()
    assert dev.refusal("transaction", "list", "missing")["reason"] == "TABLE_NOT_FOUND"


def test_rows_in_doubt_are_listed_while_the_masters_are_down():
    cluster = Cluster(workers=0)
    cluster.ebla("table", "create", "t", "--replicas", "1", "--split-at", "b", "--split-at", "c")
    tablets = cluster.ebla("tablet", "list", "t")
    addresses = {server["id"]: server["address"] for server in cluster.ebla("server", "list")}
    home, participant, slow = (addresses[tablet["leader"]] for tablet in tablets)
    assert len({home, participant, slow}) == 3
    file = Path(directory(), "transaction.json")
    file.write_text(json.dumps([add("t", key) for key in "abc"]))

    # The home cannot decide while one participant is frozen.
    cluster.processes[slow].send_signal(signal.SIGSTOP)
    commit = spawn(cluster.line("transaction", "commit", file, *DEADLINE), file.with_name("log"))

    def freeze_home():
        cluster.processes[home].send_signal(signal.SIGCONT)
        time.sleep(0.5)
        cluster.processes[home].send_signal(signal.SIGSTOP)
        return (cluster.ebla("status")["transactions"] or {}).get("prepared")

    wait(freeze_home)
    cluster.kill(cluster.master)
    cluster.master = participant
    # The timeout ends the wait for the frozen servers. The participant can miss it too.
    listed = wait(lambda: (found := cluster.ebla("transaction", "list", "--timeout", "2s"))["prepared"] and found)
    [part] = listed["prepared"]
    assert (part["key"], part["home_key"], part["home_tablet"]) == ("b", "a", tablets[0]["id"])
    assert {addresses[server] for server in listed["unreachable"]} == {home, slow}
    assert cluster.refusal("get", "t", "b", "--timeout", "300ms")["exit"] == 4
    cluster.ebla("set", "t", "b2", "other rows are served")

    for address in home, slow:
        cluster.processes[address].send_signal(signal.SIGCONT)
    assert commit.wait() == 0
    assert cluster.ebla("outcome", part["token"])["outcome"] == "committed"
    assert [value(cluster, "t", key) for key in "abc"] == [1, 1, 1]
