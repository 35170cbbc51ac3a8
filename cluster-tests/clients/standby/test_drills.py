"""Drills: what they prove, what fails them, and that they leave nothing behind."""

import itertools
import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest
import redis

from harness import Dev, directory, end, free_addresses, master_key, meanwhile, shared, wait

from .sites import Target


class Site(Dev):
    def __init__(self):
        (self.redis,) = free_addresses(1)
        super().__init__("--redis", self.redis, *master_key())

    def back_up(self, *tables):
        """Gives the directory of a new target."""
        path = Path(directory())
        self.ebla("backup", "create", "--to", f"file://{path}", "--wait", *(f"--table={name}" for name in tables))
        return path

    def scratch_tables(self):
        return [table for table in self.ebla("table", "list", "--system") if table["name"].startswith("ebla.drill.")]

    def drills_of(self, url):
        return next(drills for drills in self.ebla("status")["drills"] if drills["url"] == url)


@pytest.fixture
def site():
    return shared(Site)


def test_every_shape_is_proven_while_it_takes_writes(site):
    shapes = {"bucket": "files", "queue": "log", "cpu": "series", "likes": "crdt", "cells": "wide"}
    for name, shape in shapes.items():
        site.ebla("table", "create", name, "--shape", shape)
    site.ebla("family", "create", "cells", "f")
    site.ebla("table", "create", "secret", "--encrypt")
    site.ebla("table", "create", "cache", "--kind", "memory")
    site.rows("CREATE TABLE users (id serial PRIMARY KEY, name text UNIQUE)")
    site.rows("CREATE TABLE posts (id serial PRIMARY KEY, author int REFERENCES users)")
    file, numbers, keys = Path(directory(), "file"), itertools.count(1), redis.Redis(*site.redis.split(":"))
    file.write_bytes(os.urandom(600_000))

    def write():
        n = next(numbers)
        site.ebla("file", "put", "bucket", n % 2, file)
        site.ebla("log", "append", "queue", n)
        site.ebla("series", "write", "cpu", "host", n)
        site.ebla("add", "likes", "post", n)
        site.ebla("set", "cells", "row", n, "--column", "f:c")
        site.ebla("delete-range", "secret", "a", "b", "--yes")
        site.ebla("set", "secret", f"a{n}", n)
        site.ebla("set", "secret", f"short{n}", n, "--ttl", "1s")
        site.rows(f"INSERT INTO users (name) VALUES ('{n}')")
        site.rows("INSERT INTO posts (author) SELECT max(id) FROM users")
        keys.rpush("list", n)

    write()
    target = Target(site)
    write()
    with meanwhile(write):
        drill = site.ebla("backup", "drill")
    assert {*shapes, "secret", "redis", "users", "posts", "users_id_seq"} <= set(drill["tables"])
    assert [table["table"] for table in drill["skipped"]] == ["cache"]
    proof = site.drills_of(target.url)
    assert (proof["ts"], proof["rows"], proof["error"]) == (drill["ts"], drill["rows"], None)
    assert drill["rows"] > 20
    assert not site.scratch_tables()

    target.schedule("--drill-every", "1s")
    wait(lambda: site.drills_of(target.url)["job"] > drill["job"])
    assert site.ebla("backup", "schedule", "set", "--to", target.url, "--keep", 8)["drill_every_s"] == 1
    assert site.ebla("backup", "schedule", "set", "--to", target.url, "--no-drill")["drill_every_s"] is None
    site.ebla("backup", "schedule", "remove", "--to", target.url)
    wait(lambda: not site.ebla("job", "list", "--running"))


def test_a_damaged_file_names_its_table_and_warns_until_a_drill_succeeds(site):
    site.ebla("table", "create", "orders")
    site.ebla("set", "orders", 1, "tea")
    path = site.back_up("orders")
    url, file = f"file://{path}", next(path.glob("backups/*/data/*"))
    whole = file.read_bytes()
    file.write_bytes(bytes(len(whole)))
    refusal = site.refusal("backup", "drill", "--from", url)
    assert refusal["exit"] == 1
    assert "table orders" in refusal["message"]
    assert any(url in warning for warning in site.ebla("status")["warnings"])
    file.write_bytes(whole)
    site.ebla("job", "wait", site.http("backups:drill", {"from": url})["job"])
    assert not any(url in warning for warning in site.ebla("status")["warnings"])


def test_ctrl_c_cancels_it(site):
    site.ebla("table", "create", "large")
    site.ebla("set", "large", 1, os.urandom(60_000).hex())
    line = site.line("backup", "drill", "--from", f"file://{site.back_up('large')}", "--rate", "1KiB")
    with subprocess.Popen(line) as drill:
        job = wait(lambda: [job["id"] for job in site.ebla("job", "list", "--running") if job["kind"] == "drill"])[0]
        drill.send_signal(signal.SIGINT)
    assert drill.returncode == 130
    assert site.ebla("job", "show", job)["state"] == "cancelled"
    assert not site.scratch_tables()


def test_rows_that_differ_fail_it(site):
    site.ebla("table", "create", "stock")
    site.ebla("set", "stock", "tea", 1)
    data, snapshot = Path(site.place, "data"), Path(directory(), "data")
    end(site.process)
    shutil.copytree(data, snapshot)
    site.start()
    site.ebla("set", "stock", "tea", 2)
    path = site.back_up("stock")
    end(site.process)
    shutil.rmtree(data)
    snapshot.rename(data)
    site.start()
    refusal = site.refusal("backup", "drill", "--from", f"file://{path}")
    assert refusal["exit"] == 1
    assert "table stock differs" in refusal["message"]
    assert not site.scratch_tables()
