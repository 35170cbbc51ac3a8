"""A source, its target and its standbys."""

import contextlib
import shutil
import time
from pathlib import Path

from harness import wait


def now():
    """A timestamp above all acknowledged writes, and below all later ones."""
    time.sleep(0.003)
    ts = time.time_ns() // 1_000_000 << 16
    time.sleep(0.003)
    return ts


def status(site):
    return site.ebla("standby", "status")


def catch_up(site, ts=None):
    """Waits until a standby, or the target of a source, has the writes up to `ts`. A round needs a write."""
    ts = ts or now()

    def has_it():
        found = status(site)
        assert int(found["applied_ts"] or 0) >= ts, found
        return True

    wait(has_it)


def waits_for(site, words):
    wait(lambda: words in (status(site)["waits_for"] or ""))


def values(site, table, *flags):
    return {row["key"]: row["value"] for row in site.ebla("range", table, *flags)}


def tables(site):
    return sorted(table["name"] for table in site.ebla("table", "list"))


class Target:
    """A directory with the timeline of `source`."""

    def __init__(self, source, *flags):
        self.path = Path(source.place, "target")
        self.url = f"file://{self.path}"
        self.source = source
        source.ebla("table", "create", "beat")
        self.schedule(*flags or ["--every", "1h"])
        self.id = status(source)["timeline"]
        wait(lambda: self.timeline()["from_ts"])

    def schedule(self, *flags):
        self.source.ebla("backup", "schedule", "set", "--to", self.url, "--continuous", *flags)

    def expire(self):
        """Lets retention delete the present rounds."""
        old = self.objects("data") + self.objects("rounds")
        self.schedule("--every", "1s", "--full-every", "1s", "--keep", 1, "--yes")
        wait(lambda: not any(path.exists() for path in old))
        self.schedule("--every", "1h", "--full-every", "24h", "--keep", 7)
        wait(lambda: all(job["state"] != "running" for job in self.source.ebla("job", "list")))

    @contextlib.contextmanager
    def gone(self):
        away = self.path.rename(self.path.with_name("away"))
        # A round in flight may have created the directory again.
        wait(lambda: shutil.rmtree(self.path, ignore_errors=True) or self.path.write_text("not a directory"))
        yield
        self.path.unlink()
        away.rename(self.path)

    def timelines(self):
        return self.source.ebla("backup", "timelines", "--from", self.url)

    def timeline(self, name=None):
        return next(one for one in self.timelines() if one["timeline"] == (name or self.id))

    def objects(self, kind):
        return sorted((self.path / "timelines" / self.id / kind).iterdir())

    def follow(self, site, *flags):
        return site.ebla("standby", "create", "--from", self.url, *flags)

    def restore(self, site, *flags):
        return site.ebla("backup", "restore", "--from", self.url, *flags)

    def sync(self, *sites):
        """Waits until the target and the standbys have all earlier writes of the source, and this one to `beat`."""
        ts = max(now(), int(self.source.ebla("add", "beat", "n", 1)["ts"]))
        for site in (self.source, *sites):
            catch_up(site, ts)
