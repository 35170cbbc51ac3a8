"""Runs redis-benchmark against Ebla, Redis and Kvrocks in turns, and prints Markdown. `make bench-redis` calls it."""

import argparse
import re
import shutil
import socket
import statistics
import subprocess
import tempfile
import time
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

VALUE = "x" * 100
WORKS = {
    "SET": f"set key:__rand_int__ {VALUE}",
    "GET": "get key:__rand_int__",
    "INCR": "incr counter:__rand_int__",
    "LPUSH": f"lpush list {VALUE}",
    "RPOP": "rpop list",
    "HSET": f"hset hash field:__rand_int__ {VALUE}",
    "ZADD": "zadd ranks __rand_int__ member:__rand_int__",
    "ZRANK": "zrank ranks member:__rand_int__",
    "script": "eval " + "redis.call('incr',KEYS[1]);" * 10 + " 1 script:__rand_int__",
}
SYNCED = "--appendonly yes --appendfsync always"
BASIC = ["SET", "GET", "INCR", "LPUSH", "RPOP", "HSET"]


def run(*words: object) -> str:
    return subprocess.run([str(word) for word in words], check=True, capture_output=True, text=True).stdout


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


@dataclass
class Server:
    name: str
    port: int
    pid: int

    def rate(self, command: str, requests: int, keys: int, pipeline: int) -> float:
        flags = ["-p", self.port, "-c", 50, "-n", requests, "-r", keys, "-P", pipeline, "--csv"]
        return float(run("redis-benchmark", *flags, *command.split()).splitlines()[-1].split('","')[1])

    def resident_bytes(self) -> int:
        return 1024 * int(re.findall(r"RssAnon:\s*(\d+)", Path(f"/proc/{self.pid}/status").read_text())[0])


class Bench:
    def __init__(self, options: argparse.Namespace, stack: ExitStack) -> None:
        self.options, self.stack = options, stack

    def start(self, name: str, line: str) -> Server:
        port, place = free_port(), self.stack.enter_context(tempfile.TemporaryDirectory(dir=self.options.dir))
        words = [word.format(port=port, dir=place, nothing="") for word in line.split()]
        process = self.stack.enter_context(subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.STDOUT))
        self.stack.callback(process.kill)
        for _ in range(300):
            with suppress(subprocess.CalledProcessError):
                run("redis-cli", "-e", "-p", port, "get", "a")
                return Server(name, port, process.pid)
            time.sleep(0.1)
        raise SystemExit(f"{name} does not answer: try {' '.join(words)}")

    def ebla(self, copies: int = 1, kind: str = "durable", memory: str = "2GiB") -> Server:
        program, master = self.options.ebla, f"127.0.0.1:{free_port()}"
        flags = f"--listen {master} --http 127.0.0.1:0 --postgres 127.0.0.1:0 --servers {copies} --memory {memory}"
        server = self.start("Ebla", f"{program} dev {flags} --data-dir {{dir}} --redis 127.0.0.1:{{port}}")
        for command in "drop redis --yes", f"create redis --shape redis --kind {kind} --replicas {copies}":
            run(program, "--endpoints", master, "table", *command.split())
        return server

    def redis(self, flags: str = "") -> Server:
        return self.start("Redis", "redis-server --bind 127.0.0.1 --port {port} --dir {dir} --save {nothing} " + flags)

    def kvrocks(self, cache_mib: int) -> list[Server]:
        flags = f"--rocksdb.write_options.sync yes --rocksdb.block_cache_size {cache_mib}"
        line = "kvrocks --bind 127.0.0.1 --port {port} --dir {dir} " + flags
        return [self.start("Kvrocks", line)] if shutil.which("kvrocks") else []

    def compare(self, servers: list[Server], works: list[str], pipelines: list[int], keys: int = 100_000) -> None:
        for server in servers:
            if "ZADD" in works:
                server.rate(WORKS["ZADD"], keys, keys, 16)
            else:
                fill(server, keys)
        names = [server.name for server in servers] + [f"Ratio to {server.name}" for server in servers[1:]]
        print("| Commands/s | Pipeline |", " | ".join(names), "|\n|---|" + "---:|" * (1 + len(names)))
        for pipeline in pipelines:
            for work in works:
                job = WORKS[work], self.options.requests * min(pipeline, 2), keys, pipeline
                turns = [[server.rate(*job) for server in servers] for _ in range(self.options.turns)]
                rates = [statistics.median(own) for own in zip(*turns, strict=True)]
                cells = [f"{rate:,.0f}" for rate in rates] + [f"{rates[0] / rate:.2f}" for rate in rates[1:]]
                print(f"| {work} | {pipeline} |", " | ".join(cells), "|", flush=True)

    def disk(self) -> None:
        """One copy; every write is synced."""
        self.compare([self.ebla(), *self.kvrocks(1024), self.redis(SYNCED)], BASIC, [1, 16])

    def cold(self) -> None:
        """The same with more keys than the caches of the process hold."""
        self.compare([self.ebla(memory="128MiB"), *self.kvrocks(64)], BASIC, [1], 2 * self.options.keys)

    def memory(self) -> None:
        """One copy in memory; Redis without persistence."""
        servers = [self.ebla(kind="memory"), self.redis()]
        self.compare(servers, BASIC, [1, 16])
        self.compare(servers, ["ZADD", "ZRANK"], [1], self.options.keys)

    def replicated(self) -> None:
        """Three copies; Redis syncs, and has two replicas for which it does not wait."""
        primary = self.redis(f"{SYNCED} --repl-diskless-sync-delay 0")
        for _ in range(2):
            self.redis(f"{SYNCED} --replicaof 127.0.0.1 {primary.port}")
        self.compare([self.ebla(3), primary], ["SET", "LPUSH", "RPOP", "script"], [1, 16])

    def footprint(self) -> None:
        """Resident memory for each hash of ten fields of ten bytes."""
        fields = " ".join(f"field{field} {VALUE[:10]}" for field in range(10))
        for server in self.ebla(kind="memory"), self.redis():
            before = server.resident_bytes()
            server.rate(f"hset hash:__rand_int__ {fields}", self.options.keys, 2_000_000_000, 16)
            print(f"{server.name}: {(server.resident_bytes() - before) // self.options.keys} bytes")

    def queue(self) -> None:
        """Pushes and pops of one list on disk, which is never empty, after many jobs and after few."""
        servers, batch = [self.ebla(), self.ebla()], 10_000
        for server, jobs in zip(servers, [10 * self.options.keys, batch], strict=True):
            server.name = f"{jobs:,} jobs"
            server.rate(WORKS["LPUSH"], batch, 1, 1)
            for _ in range(jobs // batch):
                server.rate("lpush list" + f" {VALUE}" * 100, batch // 100, 1, 1)
                server.rate("rpop list 100", batch // 100, 1, 1)
        self.compare(servers, ["LPUSH", "RPOP"], [1], 1_000)


def fill(server: Server, keys: int) -> None:
    """Sets all keys that `GET` asks for."""
    with socket.create_connection(("127.0.0.1", server.port)) as link, link.makefile("rb") as replies:
        for first in range(0, keys, 1_000):
            pairs = (f"$16\r\nkey:{key:012}\r\n$100\r\n{VALUE}\r\n" for key in range(first, first + 1_000))
            link.sendall(f"*2001\r\n$4\r\nmset\r\n{''.join(pairs)}".encode())
            if (reply := replies.readline()) != b"+OK\r\n":
                raise SystemExit(f"{server.name} answers {reply!r}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ebla", required=True, help="a release build")
    parser.add_argument("--dir", help="where the servers keep their data")
    parser.add_argument("--only", default="disk,cold,memory,replicated,footprint,queue")
    parser.add_argument("--requests", type=int, default=100_000, help="of one turn")
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--keys", type=int, default=1_000_000)
    options = parser.parse_args()
    for name in options.only.split(","):
        with ExitStack() as stack:
            scenario = getattr(Bench(options, stack), name)
            print(f"\n{scenario.__doc__}\n")
            scenario()


if __name__ == "__main__":
    main()
