"""A dead table or a silent target stops only itself."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from harness import Cluster, Dev, size, slow, wait

from .sites import Target, now, status, values


def lose_scratch(*flags):
    """A source whose table `scratch` has lost its only server, and that server."""
    east = Cluster(servers=3, workers=0)
    east.ebla("table", "create", "orders")
    east.ebla("table", "create", "scratch", "--replicas", 1)
    east.ebla("set", "scratch", "old", "v")
    target = Target(east, *flags)
    target.sync()
    (tablet,) = east.ebla("tablet", "list", "scratch")
    (address,) = (server["address"] for server in east.ebla("server", "list") if server["id"] == tablet["leader"])
    east.kill(address)
    east.ebla("set", "orders", "during", "v")
    return east, target, address


def warnings(site):
    return json.dumps(json.loads(site.run("status").stdout)["warnings"])


def test_the_rounds_go_on_when_a_dead_table_is_dropped():
    east, target, _ = lose_scratch()
    during = now()
    east.ebla("table", "drop", "scratch", "--yes")
    target.sync()
    target.restore(east, "--at", during, "--table", "orders", "--as", "copy", "--replicas", 1)
    assert values(east, "copy") == {"during": "v"}
    assert status(east)["waits_for"] is None


@slow
def test_a_dead_table_is_named_keeps_its_last_backup_and_returns():
    east, target, address = lose_scratch()
    west = Dev()
    target.follow(west, "--replicas", 1)
    target.sync(west)
    assert values(west, "orders") == {"during": "v"}
    assert all("table scratch" in warnings(site) for site in (east, west))
    target.schedule("--every", "1s", "--full-every", "1s", "--keep", 1, "--yes")
    seen = set()

    def backups():
        listed = east.ebla("backup", "list", "--to", target.url)
        seen.update(backup["id"] for backup in listed)
        return listed

    wait(lambda: backups() and len(seen) > 3)
    wait(lambda: "lack table scratch" in warnings(east))
    target.schedule("--every", "1h", "--full-every", "24h")
    first, *_, last = backups()
    other = Dev()
    assert first["id"] in str(target.restore(other, "--id", last["id"], "--replicas", 1))
    assert "was unavailable" in str(target.restore(other, "--table", "scratch", "--replicas", 1))
    assert (values(other, "orders"), values(other, "scratch")) == ({"during": "v"}, {"old": "v"})

    east.start_server(address)
    east.ebla("set", "scratch", "new", "v")
    wait(lambda: values(west, "scratch") == {"old": "v", "new": "v"})
    wait(lambda: all("table scratch" not in warnings(site) for site in (east, west)))
    target.restore(east, "--table", "scratch", "--as", "copy")
    assert values(east, "copy") == {"old": "v", "new": "v"}


@slow
def test_a_forced_promotion_names_a_dead_table():
    _, target, _ = lose_scratch()
    west = Dev()
    target.follow(west, "--replicas", 1)
    target.sync(west)
    assert "table scratch" in west.ebla("standby", "promote", "--force", "--yes")["waits_for"]


def test_a_silent_target_stops_no_other_schedule_backup_or_restore(monkeypatch):
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "test")
    monkeypatch.setenv("no_proxy", "*")
    site = Dev()
    other = f"file://{Path(site.place, 'other')}"
    site.ebla("table", "create", "t")
    site.ebla("set", "t", "k", "v")
    site.ebla("backup", "create", "--to", other, "--wait")
    is_stuck, has_ended = threading.Event(), threading.Event()

    class Bucket(BaseHTTPRequestHandler):
        """It is empty, and never answers a write."""

        def do_GET(self):
            body = b"<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>"
            self.send_response(200)
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_HEAD(self):
            self.do_GET()

        def do_PUT(self):
            is_stuck.set()
            has_ended.wait()

    bucket = ThreadingHTTPServer(("127.0.0.1", 0), Bucket)
    threading.Thread(target=bucket.serve_forever, daemon=True).start()
    try:
        silent = f"s3://ebb/ebla?endpoint=http://127.0.0.1:{bucket.server_port}&timeout=5m"
        site.ebla("backup", "schedule", "set", "--to", silent, "--every", "1s")
        wait(is_stuck.is_set)
        site.ebla("backup", "restore", "--from", other, "--table", "t", "--as", "copy")
        assert values(site, "copy") == {"k": "v"}
        # Each of these backups waits 5 s for the stuck one.
        if size(False, True):
            site.ebla("backup", "create", "--to", other, "--wait")
            site.ebla("backup", "schedule", "set", "--to", other, "--every", "1s")
            wait(lambda: len(site.ebla("backup", "list", "--to", other)) > 3)
            assert "gave way" in warnings(site)
    finally:
        has_ended.set()
        bucket.shutdown()
        bucket.server_close()
