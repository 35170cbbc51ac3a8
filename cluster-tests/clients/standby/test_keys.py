"""Rounds follow the backup key, and the keys of a table are destroyed in all timelines."""

import shutil
from pathlib import Path

from harness import Dev, directory, master_key, wait

from .sites import Target, status, values


def test_the_list_names_every_key_that_rounds_need(monkeypatch):
    file = Path(directory(), "backup.key")

    def use(*keys):
        fresh = file.with_suffix(".new")
        fresh.write_text("".join(f"{key * 64}\n" for key in keys))
        fresh.chmod(0o600)
        fresh.rename(file)

    def key_ids():
        return [set(backup["key_ids"]) for backup in site.ebla("backup", "list", "--to", target.url)]

    use("1")
    monkeypatch.setenv("EBLA_BACKUP_KEY_FILE", str(file))
    site = Dev()
    site.ebla("table", "create", "t")
    target = Target(site)
    # No backup ever has the second key.
    for keys in ("21", "321"):
        use(*keys)
        site.ebla("set", "t", keys, "v")
        target.sync()
    (former,) = key_ids()
    assert len(former) == 2
    target.schedule("--every", "1s")
    wait(lambda: len(key_ids()) > 1)
    target.schedule("--every", "1h")
    assert len(key_ids()[-1]) == 1
    assert not key_ids()[-1] & former
    use("3")
    site.ebla("set", "t", "3", "v")
    target.sync()
    target.restore(site, "--table", "t", "--as", "copy")
    assert set(values(site, "copy")) == {"21", "321", "3"}


def test_the_keys_of_a_table_are_destroyed_in_child_timelines_and_behind_a_damaged_head():
    east, west = Dev(*master_key()), Dev(*master_key())
    for name in ("first", "second", "kept"):
        east.ebla("table", "create", name, "--encrypt")
        east.ebla("set", name, "k", "v")
    target = Target(east)
    target.follow(west)
    west.ebla("standby", "promote", "--force", "--yes")
    child, keys = status(west)["timeline"], target.path / "keys"
    wait(lambda: len(list(keys.glob("*.json"))) == 6 and len(east.ebla("backup", "list", "--to", target.url)) == 2)
    assert child in east.run("table", "destroy-key", "first", "--yes").stderr
    target.follow(west, "--rejoin", "--yes", "--timeline", target.id)
    east.ebla("table", "destroy-key", "first", "--yes")
    assert len(list(keys.iterdir())) == 4
    head = target.path / "timelines" / child / "timeline.json"
    whole = shutil.copy(head, east.place)
    head.write_text("{")
    east.ebla("table", "destroy-key", "second", "--yes")
    assert len(list(keys.iterdir())) == 2
    shutil.copy(whole, head)
    target.restore(east, "--timeline", child, "--table", "kept", "--as", "copy")
    assert values(east, "copy") == {"k": "v"}
