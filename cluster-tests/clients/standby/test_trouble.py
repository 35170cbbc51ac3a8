"""A standby whose servers, size or target differ from what its source has."""

import os
from pathlib import Path

from harness import Cluster, Dev, end, slow, wait

from .sites import Target, status, values, waits_for
from .test_roles import switch_over


def copies(site, table):
    found = site.ebla("table", "describe", table)
    return found["replicas"], found["min_in_sync"], found["ack"]


@slow
def test_a_server_is_down_at_the_first_restore_and_for_a_new_table():
    east, west = Cluster(workers=0), Cluster(workers=0)
    target = Target(east)
    west.kill(west.servers[2])
    wait(lambda: sum(server["state"] == "up" for server in west.ebla("server", "list")) == 2)
    target.follow(west)
    for name, flags in (("new", []), ("all", ["--min-in-sync", 3])):
        east.ebla("table", "create", name, *flags)
        east.ebla("set", name, "k", "v")
    target.sync(west)
    assert values(west, "new") == values(west, "all") == {"k": "v"}
    west.start_server(west.servers[2])
    for name in ("beat", "new", "all"):
        wait(lambda name=name: copies(west, name) == copies(east, name))


@slow
def test_copies_survive_a_switchover_to_a_smaller_standby():
    east, west = Cluster(workers=0), Cluster(workers=1)
    east.ebla("table", "create", "orders", "--ack", "copies=3")
    target = Target(east)
    target.follow(west, "--replicas", 1)
    switch_over(target, west)
    west.ebla("table", "protect", "orders")
    west.ebla("table", "set", "beat", "--ack", "leader")
    west.rows("CREATE TABLE fresh (id int PRIMARY KEY)")
    target.sync(east)
    switch_over(target, east)
    expected = {"orders": (3, 2, "copies=3"), "beat": (3, 2, "leader"), "fresh": (3, 2, "copies=2")}
    assert {name: copies(east, name) for name in expected} == expected
    east.ebla("table", "create", "later")
    target.sync(west)
    assert copies(west, "later") == copies(west, "orders") == (1, 1, "copies=1")


def test_a_standby_passes_damage_with_a_manual_backup_and_follows_to_other_targets(dev):
    target, west = Target(dev), Dev()
    mount = Path(west.place, "mount")
    mount.symlink_to(target.path)
    west.ebla("standby", "create", "--from", f"file://{mount}")
    end(west.process)
    dev.ebla("set", "beat", "damaged", "v")
    target.sync()
    target.objects("data")[-1].write_bytes(b"damaged")
    west.start()
    waits_for(west, "next backup")
    dev.ebla("backup", "create", "--to", target.url, "--wait")
    mount.unlink()
    assert target.follow(west)["url"] == target.url
    target.sync(west)

    dev.ebla("backup", "schedule", "remove", "--to", target.url)
    target.path.rename(target.path.with_name("lost"))
    target.url += "-second"
    target.schedule("--every", "1h")
    wait(lambda: target.timelines()[0]["from_ts"])
    target.follow(west, "--rejoin", "--yes")
    target.sync(west)
    assert values(west, "beat") == values(dev, "beat")


@slow
def test_a_forced_promotion_ends_although_a_read_of_the_target_hangs(dev):
    target, west = Target(dev), Dev()
    target.follow(west)
    dev.ebla("set", "beat", "k", "v")
    target.sync(west)
    end(dev.process)
    head = target.path / "timelines" / target.id / "timeline.json"
    head.unlink()
    os.mkfifo(head)
    waits_for(west, "does not answer")
    west.ebla("standby", "promote", "--force", "--yes")
    assert (status(west)["state"], values(west, "beat")["k"]) == ("source", "v")
