"""At SIGTERM, a worker lets open transactions and statements end, and closes idle connections."""

import select
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from harness import TIMEOUT_S, Cluster, Dev, size, wait


@pytest.mark.parametrize("role", size(["worker"], ["worker", "dev"]))
def test_work_in_flight_ends(role):
    ebla = Dev() if role == "dev" else Cluster(servers=1, workers=1)
    process = ebla.process if isinstance(ebla, Dev) else ebla.processes[ebla.workers[0]]
    idle, busy = ebla.connect(), ebla.connect()
    busy.execute("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)")
    busy.execute("BEGIN; UPDATE t SET n = 1")
    add = "UPDATE t SET n = n + 1 RETURNING n"
    with ThreadPoolExecutor() as pool:
        waiting = [pool.submit(ebla.http, "sql", {"sql": add}), pool.submit(ebla.ebla, "sql", add)]
        wait(lambda: len(ebla.http("transactions")["waiters"]) == len(waiting))
        process.terminate()
        assert select.select([idle.fileno()], [], [], TIMEOUT_S)[0]
        with pytest.raises(psycopg.errors.AdminShutdown):
            idle.execute("SELECT 1")
        with pytest.raises(psycopg.OperationalError):
            ebla.connect()
        busy.execute("INSERT INTO t SELECT 2, 0 WHERE false")
        busy.execute("COMMIT")
        assert sorted(it.result()["rows"] for it in waiting) == [[[2]], [[3]]]
    with pytest.raises(psycopg.OperationalError):
        busy.execute("BEGIN")
    assert process.wait(TIMEOUT_S) == 0
