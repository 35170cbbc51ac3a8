"""Replicas in directories, a proxy for their network, and a table for each test."""

import contextlib
import json
import shutil
import socket
import threading
import time
import unittest
import uuid
from pathlib import Path

from harness import DEADLINE, EBLA, TIMEOUT_S, Client, Dev, directory, end, shared, spawn, wait


def pick(record, names):
    return tuple(record.get(name) for name in names.split())


def by_key(rows):
    return {row["key"]: row["value"] for row in rows}


class Device(Client):
    """Runs `ebla replica COMMAND DIRECTORY`."""

    def __init__(self, *flags):
        self.dir, self.flags = Path(directory(), "replica"), flags

    def line(self, command, *arguments):
        return [EBLA, "-o", "json", *self.flags, "replica", command, self.dir, *map(str, arguments)]

    def run(self, *arguments, **options):
        return self.execute(self.line(*arguments), timeout=TIMEOUT_S, **options)

    def with_timeout(self, arguments):
        """Local commands take none."""
        return arguments

    def do(self, *lines):
        for line in lines:
            self.ebla(*line.split())

    def refused(self, *arguments, **options):
        return pick(self.refusal(*arguments, **options), "reason exit")

    def sync(self, *flags, conflicts=0):
        done = self.run("sync", *DEADLINE, *flags)
        assert done.stdout, done.stderr
        report = json.loads(done.stdout)
        assert (done.returncode, report["conflicts"]) == (min(conflicts, 1), conflicts), self.ebla("conflicts")
        return report

    def rows(self, *flags):
        return by_key(self.ebla("range", *flags))

    def status(self):
        return pick(self.ebla("status"), "state pending")

    def conflicts(self, names):
        return [pick(conflict, names) for conflict in self.ebla("conflicts")]

    def keep_mine(self):
        for (number,) in dict.fromkeys(self.conflicts("conflict")):
            self.do(f"resolve {number} --keep mine")

    def copy(self):
        other = Device(*self.flags)
        shutil.copytree(self.dir, other.dir)
        return other


class Proxy:
    """Forwards TCP and counts its bytes. `drops` can end a connection at a chunk from the server.

    `rate` limits the bytes per second.
    """

    def __init__(self, target, drops=lambda chunk: False, rate=1e12):
        self.rate, self.has_dropped = rate, False
        self.listener, self.target, self.drops, self.sizes = socket.create_server(("127.0.0.1", 0)), target, drops, []
        self.url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            near, far = self.listener.accept()[0], socket.create_connection(tuple(self.target.split(":")))
            for half in (near, far, lambda chunk: False), (far, near, self.drops):
                threading.Thread(target=self.forward, args=half, daemon=True).start()

    def forward(self, source, sink, drops):
        with contextlib.suppress(OSError):
            while (chunk := source.recv(1 << 16)) and not drops(chunk):
                self.sizes.append(len(chunk))
                sink.sendall(chunk)
                time.sleep(len(chunk) / self.rate)
            if chunk:
                self.has_dropped = True
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


class WithTable(unittest.TestCase):
    scheme, deployment = "http", Dev

    @classmethod
    def setUpClass(cls):
        cls.db = shared(cls.deployment)

    def create(self, *flags, groups=("--together", 1)):
        self.table = f"t{uuid.uuid4().hex}"
        self.db.ebla("table", "create", self.table, *groups, *flags, *DEADLINE)
        self.addCleanup(self.db.run, "table", "drop", self.table, "--yes")

    def remote(self, command, *arguments, **options):
        return self.db.ebla(*command.split(), self.table, *arguments, *DEADLINE, **options)

    def fill(self, rows):
        lines = "".join(json.dumps({"key": key, "value": value}) + "\n" for key, value in rows.items())
        self.remote("load", "-", "--format", "jsonl", "--value-field", "value", "--replace", input=lines)

    def stored(self, *flags):
        return by_key(self.remote("range", *flags))

    def device(self, *settings, prefix="ann/", flags=()):
        device = Device(*flags)
        device.ebla("create", self.table, "--prefix", prefix, "--url", f"{self.scheme}://{self.db.web}", *settings)
        return device

    def synced(self, *lines, **options):
        device = self.device(**options)
        device.do(*lines)
        device.sync()
        return device

    def follow(self, device, *flags):
        """Starts `sync --follow`, and waits for its first report."""
        log = Path(directory(), "log")
        process = spawn(device.line("sync", "--follow", *flags), log)
        self.addCleanup(end, process)
        wait(lambda: '"pulled"' in log.read_text() or process.poll() is not None)
        self.assertIn('"pulled"', log.read_text())
        return process

    def shows(self, device, rows):
        wait(lambda: self.assertEqual((device.status(), device.rows()), (("synced", 0), rows)) or True)

    def agree(self, rows, *devices):
        for device in devices:
            device.sync()
            self.assertEqual((device.status(), device.rows()), (("synced", 0), rows))
        self.assertEqual(self.stored(), rows)
