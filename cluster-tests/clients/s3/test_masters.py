"""The ports of a worker outlive the masters that it was started with."""

import unittest
from pathlib import Path

from cluster import Processes, free_addresses, send, wait


class Masters(unittest.TestCase):
    def test_a_worker_follows_replaced_masters(self):
        cluster, (server, address, web, second, third) = Processes(), free_addresses(5)
        first = cluster.master
        masters = [cluster.start("master", first, "--id", "1", "--peers", f"1={first}")]
        cluster.start("tabletserver", server, "--masters", first, "--memory", "256MiB")
        wait(lambda: cluster.ebla("server", "list"))

        def start():
            return cluster.start("worker", address, "--masters", first, "--s3", cluster.port, "--http", web)

        def replace(new):
            masters.append(cluster.start("master", new, "--join", cluster.master))
            wait(lambda: cluster.run("masters", "replace", str(len(masters) - 1), "--with", new))
            masters[-2].wait(60)
            cluster.master = new

        def serves():
            wait(lambda: cluster.ebla("sql", "SELECT 1"))
            self.assertEqual(send("GET", f"http://{web}/v1/tables").status, 200)
            self.assertEqual(cluster.client().list_buckets()["Buckets"], [])

        worker = start()
        wait(lambda: cluster.ebla("worker", "list"))
        replace(second)
        serves()
        wait(lambda: any(second in file.read_text() for file in Path(cluster.place, address).glob("addresses-*")))
        worker.kill()
        worker.wait()
        replace(third)
        start()
        serves()
