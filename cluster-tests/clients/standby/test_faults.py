"""Transfers and migrations, while both clusters lose processes and change their tablets."""

import contextlib
import random

import psycopg

from harness import Cluster, meanwhile, size, wait

from .sites import Target, catch_up, now, status, values

ACCOUNTS, TOTAL = 40, 4_000
BALANCE = "SELECT count(*), sum(balance)::int FROM {}"


def disturb(site, chance):
    tablet = chance.choice(site.ebla("tablet", "list", "accounts"))
    site.run("tablet", "split", tablet["id"], "--parts", 2)
    server = chance.choice(site.servers)
    site.kill(server)
    site.start_server(server)
    site.kill(site.master)
    site.start("master", site.master, "--id", "1", "--peers", f"1={site.master}", "--balance-interval", "off")
    wait(lambda: all(server["state"] == "up" for server in site.ebla("server", "list")))


def test_the_total_is_kept_on_the_standby_and_at_every_restored_moment():
    east, west = Cluster(workers=1), Cluster(workers=1)
    east.rows("CREATE TABLE accounts (id int PRIMARY KEY, balance int)")
    east.rows(f"INSERT INTO accounts SELECT n, {TOTAL // ACCOUNTS} FROM generate_series(1, {ACCOUNTS}) AS n")
    target, chance, seen, moments = Target(east, "--every", "10s", "--keep", 100), random.Random(1), [], []
    target.follow(west)

    def transfer():
        one, other = sorted(random.sample(range(1, ACCOUNTS + 1), 2))
        with contextlib.suppress(psycopg.Error), east.connect() as session, session.transaction():
            session.execute("UPDATE accounts SET balance = balance - 3 WHERE id = %s", [one])
            if random.random() < 0.02:
                session.execute(f"ALTER TABLE accounts ALTER balance TYPE {random.choice(['int', 'bigint'])}")
            session.execute("UPDATE accounts SET balance = balance + 3 WHERE id = %s", [other])

    def read():
        with contextlib.suppress(psycopg.Error), west.connect() as session:
            seen.extend(session.execute(BALANCE.format("accounts")))

    with meanwhile(transfer, 0.02), meanwhile(read, 0.05):
        for site in [east, west] * size(1, 6):
            disturb(site, chance)
            moments.append(now())
            catch_up(west)
            moments.append(now())
    assert set(seen) == {(ACCOUNTS, TOTAL)}
    target.sync(west)
    everything = "SELECT * FROM accounts ORDER BY id"
    assert west.rows(everything) == east.rows(everything) != [[n, 100] for n in range(1, ACCOUNTS + 1)]
    gaps = [range(int(gap["from_ts"]), int(gap["until_ts"]) + 1) for gap in target.timeline()["gaps"]]
    for number, ts in enumerate(moments):
        before_gap = min([ts] + [gap.start - 1 for gap in gaps if ts in gap])
        target.restore(east, "--at", before_gap, "--table", "accounts", "--as", f"copy{number}")
        assert east.rows(BALANCE.format(f"copy{number}")) == [[ACCOUNTS, TOTAL]]
    east.ebla("backup", "verify", "--from", target.url)
    assert status(west)["state"] == "following"


def test_tables_that_lose_writes_are_exported_and_restored_in_full():
    east, west = Cluster(servers=2, workers=0), Cluster(servers=2, workers=0)
    east.ebla("table", "create", "t", "--replicas", 1)
    east.ebla("set", "t", "old", "v")
    target = Target(east)
    # It must take writes with the one server that is left.
    east.ebla("table", "set", "beat", "--min-in-sync", 1)
    target.follow(west, "--replicas", 1)
    for site, rows in ((west, {"old": "v", "new": "v"}), (east, {"new": "v"})):
        (tablet,) = site.ebla("tablet", "list", "t")
        (server,) = (server for server in site.ebla("server", "list") if server["id"] == tablet["leader"])
        site.kill(server["address"])
        outage = now()
        wait(lambda site=site, server=server: site.ebla("server", "declare-dead", server["id"], "--yes"))
        east.ebla("set", "t", "new", "v")
        target.sync(west)
        wait(lambda rows=rows: values(west, "t") == rows)
    # The rounds wait as long for the table as `declare-dead` does. If they go first, they leave it out and have no gap.
    if not any("lost" in gap["reason"] for gap in target.timeline()["gaps"]):
        restored = target.restore(east, "--at", outage, "--table", "t", "--as", "copy", "--replicas", 1)
        assert "unavailable" in str(restored["warnings"])
        assert values(east, "copy") == {"old": "v", "new": "v"}
