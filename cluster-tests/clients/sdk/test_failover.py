"""One scenario in three languages, while leaders die and tablets split. Each program checks its own watch."""

import os
import subprocess
import sys
from pathlib import Path

import ebla

from harness import EBLA, TIMEOUT_S, Cluster, directory, free_addresses, spawn, wait


def test_counters_are_exact_and_watches_miss_nothing():
    cluster, logs, (worker, second_web) = Cluster(workers=1), Path(directory()), free_addresses(2)
    cluster.start_worker(worker, "--http-apps", second_web, "--auth=off")
    cluster.ebla("table", "create", "t", "--ack", "copies=2")
    commands = {
        "js": ["node", os.environ["EBLA_JS_SCENARIO"], f"http://{cluster.web},http://{second_web}"],
        "python": [sys.executable, Path(__file__).with_name("scenario.py"), cluster.master],
        "rust": [Path(EBLA).parent / "examples/failover", cluster.master],
    }
    programs = {name: spawn([*line, "t", name], logs / name, stdin=subprocess.PIPE) for name, line in commands.items()}

    def rounds(name):
        return (logs / name).read_text().count("\n")

    def proceed():
        for name, program in programs.items():
            goal = rounds(name) + 10
            wait(lambda name=name, goal=goal, it=program: rounds(name) >= goal or it.poll() is not None)
            assert program.poll() is None, name

    for name, server in zip(commands, cluster.servers):
        proceed()
        wait(lambda name=name: cluster.split("t", f"{name}/row/{rounds(name) + 5:06}"))
        proceed()
        cluster.kill(server)
        proceed()
        cluster.start_server(server)
        cluster.settle()
    cluster.kill(cluster.workers[0])
    proceed()

    db = ebla.connect(cluster.master, timeout=TIMEOUT_S)
    for name, program in programs.items():
        program.stdin.close()
        assert program.wait(TIMEOUT_S) == 0, name
        assert {int(db.get("t", f"{name}/{key}").value) for key in ("a", "count", "z")} == {rounds(name)}
        assert len(list(db.range("t", prefix=f"{name}/row/"))) == rounds(name)
