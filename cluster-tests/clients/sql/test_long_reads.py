"""A cursor and the pages of HTTP outlast the retention. A scenario repeats if its pin came too late."""

import contextlib
import json
from http.client import HTTPConnection

import psycopg

from harness import TIMEOUT_S, wait


def outlast_retention(ebla, table):
    later = ebla.ebla("set", table, "99", "later")["ts"]
    wait(lambda: ebla.refusal("get", table, "99", "--at", later)["reason"] == "TIMESTAMP_OUT_OF_RANGE")


def test_a_cursor_reaches_its_last_tablets_after_the_retention(ebla):
    keys = [str(key) for key in range(76, 100)]
    ebla.ebla("table", "create", "slow", "--retention", "3s", "--replicas", 1, *(f"--split-at={key}" for key in keys))
    for key in keys:
        ebla.ebla("set", "slow", key, "old")

    def scenario():
        with ebla.connect() as db, contextlib.suppress(psycopg.errors.SnapshotTooOld):
            db.execute("DECLARE c CURSOR WITH HOLD FOR SELECT key FROM slow")
            first = db.execute("FETCH c").fetchall()
            outlast_retention(ebla, "slow")
            return first + db.execute("FETCH ALL c").fetchall()
        return None

    assert len(wait(scenario)) == len(keys)


def test_the_next_page_of_a_scan_follows_after_the_retention(ebla):
    ebla.ebla("table", "create", "paged", "--retention", "3s")

    def page(path):
        with contextlib.closing(HTTPConnection(ebla.web, timeout=TIMEOUT_S)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            assert response.status == 200, response.read()
            return [json.loads(line) for line in response.read().splitlines()]

    def scenario():
        for key in "10", "99":
            ebla.ebla("set", "paged", key, "old")
        first = page("/v1/tables/paged/rows?limit=1")
        outlast_retention(ebla, "paged")
        return page(first[-1]["next"])

    assert wait(scenario)[0]["value"] == "old"
