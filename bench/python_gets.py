"""Gets of one thread: the package `ebla` beside redis-py. `python_gets.py EBLA` starts both servers on loopback."""

import contextlib
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

import redis

import ebla

KEYS, VALUE, TURNS = [f"key{number}" for number in range(5_000)], b"v" * 100, 15


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return int(probe.getsockname()[1])


def start(stack: contextlib.ExitStack, *command: str) -> None:
    place = stack.enter_context(tempfile.TemporaryDirectory())
    server = stack.enter_context(subprocess.Popen(command, cwd=place, stdout=subprocess.PIPE, text=True))
    stack.callback(server.kill)
    if not any("ready" in line.lower().split() for line in server.stdout or ()):
        sys.exit(f"{command[0]} has not started")


def rate(get: Callable[[str], object]) -> float:
    began = time.perf_counter()
    assert all(map(get, KEYS))
    return len(KEYS) / (time.perf_counter() - began)


with contextlib.ExitStack() as stack:
    start(stack, sys.argv[1], "dev", "--servers", "1", "--listen", address := f"127.0.0.1:{free_port()}")
    start(stack, "redis-server", "--bind", "127.0.0.1", "--port", str(port := free_port()))
    ours, theirs = ebla.connect(address), redis.Redis("127.0.0.1", port)
    ours.create_table("t")
    for key in KEYS:
        ours.set("t", key, VALUE)
        theirs.set(key, VALUE)
    turns = [(rate(lambda key: ours.get("t", key)), rate(theirs.get)) for _ in range(TURNS)]
    first, second = map(statistics.median, zip(*turns))
    print(f"gets/s: ebla {first:,.0f}, redis-py {second:,.0f}, ratio {statistics.median(a / b for a, b in turns):.2f}")
