"""A worker whose wall clock is wrong."""

import os
import struct
import subprocess
import unittest
from pathlib import Path
from unittest import mock

from harness import (
    ROOT,
    Cluster,
    wait,
)

SHIM = ROOT / "cluster-tests/partitions/clockshim.c"


class WrongClock(unittest.TestCase):
    def test_expiries_follow_the_time_of_the_cluster(self):
        ebla = Cluster(servers=1, workers=1)
        library, shift = f"{ebla.place}/clock.so", Path(ebla.place, "shift")
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, SHIM], check=True)
        ebla.ebla("sql", "CREATE TABLE t (id int PRIMARY KEY, n int)")
        for hours in 2, -2:
            ebla.kill(ebla.workers[0])
            shift.write_bytes(struct.pack("q", hours * 3_600_000))
            with mock.patch.dict(os.environ, LD_PRELOAD=library, CLOCK_SHIFT_FILE=str(shift)):
                ebla.start_worker(ebla.workers[0], "--postgres", ebla.postgres)
            with wait(ebla.connect) as session:
                with session.transaction():
                    session.execute(f"INSERT INTO t (id, n, _expires) VALUES ({hours}, 0, now() + interval '1 hour')")
                for partial in "off", "on":
                    session.execute(f"SET ebla.partial = {partial}")
                    session.execute(f"UPDATE t SET n = n + 1 WHERE id = {hours}")
                near = "_expires BETWEEN now() + interval '50 minutes' AND now() + interval '70 minutes'"
                self.assertEqual(session.execute(f"SELECT n FROM t WHERE id = {hours} AND {near}").fetchall(), [(2,)])
