"""A worker or a tablet server whose wall clock is wrong."""

import os
import struct
import subprocess
import unittest
from pathlib import Path
from unittest import mock

from harness import (
    ROOT,
    Cluster,
    free_addresses,
    wait,
)

SHIM = ROOT / "cluster-tests/partitions/clockshim.c"


def shifted_clock(ebla):
    """The environment of a process whose clock is shifted, and the file that says by how many milliseconds."""
    library, shift = f"{ebla.place}/clock.so", Path(ebla.place, "shift")
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, SHIM], check=True)
    return mock.patch.dict(os.environ, LD_PRELOAD=library, CLOCK_SHIFT_FILE=str(shift)), shift


class WrongClock(unittest.TestCase):
    def test_snapshots_and_schemas_account_for_every_server(self):
        ebla = Cluster(servers=1, workers=1)
        ebla.ebla("table", "create", "behind", "--replicas", 1)
        (environment, shift), [address] = shifted_clock(ebla), free_addresses(1)
        shift.write_bytes(struct.pack("q", 400))
        with environment:
            ebla.start_server(address)
        wait(lambda: [server["state"] for server in ebla.ebla("server", "list")] == ["up"] * 2)
        ebla.ebla("table", "create", "ahead", "--replicas", 1)
        ebla.ebla("schema", "set", "ahead", "--columns", "n int")
        self.assertNotEqual(*(ebla.ebla("tablet", "list", table)[0]["leader"] for table in ("behind", "ahead")))
        with ebla.connect() as writer, ebla.connect() as reader:
            for count in range(1, 6):
                writer.execute(f"INSERT INTO ahead VALUES ({count})")
                with ebla.connect() as new:
                    new.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM behind")
                    self.assertEqual(new.execute("SELECT count(*) FROM ahead").fetchall(), [(count,)])
            ebla.kill(address)
            for _ in range(2):
                reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM behind; COMMIT")
        error = ebla.refusal("schema", "set", "ahead", "--columns", "n int, added int", "--timeout", "1s")
        self.assertIn("the change is stored", error["message"])

    def test_expiries_follow_the_time_of_the_cluster(self):
        ebla = Cluster(servers=1, workers=1)
        environment, shift = shifted_clock(ebla)
        ebla.ebla("sql", "CREATE TABLE t (id int PRIMARY KEY, n int)")
        for hours in 2, -2:
            ebla.kill(ebla.workers[0])
            shift.write_bytes(struct.pack("q", hours * 3_600_000))
            with environment:
                ebla.start_worker(ebla.workers[0], "--postgres", ebla.postgres)
            with wait(ebla.connect) as session:
                with session.transaction():
                    session.execute(f"INSERT INTO t (id, n, _expires) VALUES ({hours}, 0, now() + interval '1 hour')")
                for partial in "off", "on":
                    session.execute(f"SET ebla.partial = {partial}")
                    session.execute(f"UPDATE t SET n = n + 1 WHERE id = {hours}")
                near = "_expires BETWEEN now() + interval '50 minutes' AND now() + interval '70 minutes'"
                self.assertEqual(session.execute(f"SELECT n FROM t WHERE id = {hours} AND {near}").fetchall(), [(2,)])
