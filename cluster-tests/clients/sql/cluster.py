"""Real processes for the tests of SQL: a master, three tablet servers and two workers, and PostgreSQL."""

import atexit
import contextlib
import functools
import glob
import json
import os
import shutil
import socket
import subprocess
import tempfile
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import psycopg

EBLA = os.environ["EBLA_BIN"]


def free_addresses(count):
    listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    addresses = [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]
    for listener in listeners:
        listener.close()
    return addresses


def directory():
    place = tempfile.mkdtemp()
    atexit.register(shutil.rmtree, place)
    return place


def spawn(command, log, **options):
    with open(log, "ab") as file:
        process = subprocess.Popen(command, **{"stdout": file, "stderr": file, **options})
    atexit.register(process.wait)
    atexit.register(process.kill)
    return process


def wait(is_done):
    deadline = time.monotonic() + 60
    while True:
        try:
            result = is_done()
            assert result
            return result
        except (AssertionError, psycopg.OperationalError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


@contextlib.contextmanager
def meanwhile(action):
    """Repeats an action in another thread."""
    stop = threading.Event()

    def repeat():
        while not stop.is_set():
            action()

    with ThreadPoolExecutor() as pool:
        running = pool.submit(repeat)
        try:
            yield
        finally:
            stop.set()
        running.result()


class Client:
    """Commands, HTTP and the Postgres port of a cluster."""

    flags = ()

    def run(self, *arguments, **options):
        command = [EBLA, "--endpoints", self.master, *self.flags, "-o", "json", *map(str, arguments)]
        return subprocess.run(command, check=False, capture_output=True, text=True, **options)

    def ebla(self, *arguments, **options):
        done = self.run(*arguments, **options)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def refusal(self, *arguments, **options):
        done = self.run(*arguments, **options)
        assert done.returncode != 0, done.stdout
        return {**json.loads(done.stderr.splitlines()[-1]), "exit": done.returncode}

    def rows(self, *arguments):
        return self.ebla("sql", *arguments)["rows"]

    def http(self, path, body=None, method=None):
        headers = {"content-type": "application/json", "accept": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"http://{self.web}/v1/{path}", data, headers, method=method)
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            return {**json.load(error), "status": error.code}

    def connect(self, **options):
        return psycopg.connect(f"postgresql://{self.postgres}", **{"autocommit": True, **options})

    def typed(self, table, columns, key, *flags):
        self.ebla("table", "create", table, *flags)
        self.ebla("schema", "set", table, "--columns", columns, "--key", key)

    def load(self, table, rows):
        """Stores a dictionary of rows in a table whose key is the column `id`."""
        lines = "".join(json.dumps({"id": key, **row}) + "\n" for key, row in rows.items())
        self.ebla("load", table, "-", "--format", "jsonl", input=lines)

    def search(self, table, query="", *flags):
        return self.ebla("search", "query", table, *flags, "--", query)

    def found(self, table, query="", *flags):
        return [hit["key"] for hit in self.search(table, query, *flags)["hits"]]


class Cluster(Client):
    def __init__(self):
        self.master, self.postgres, self.web, *addresses = free_addresses(8)
        self.place, self.processes, self.workers = directory(), {}, addresses[:2]
        self.start("master", self.master, "--id", "1", "--peers", f"1={self.master}")
        for address in addresses[2:]:
            self.start_server(address)
        wait(lambda: len(self.ebla("server", "list")) == 3)
        self.start_worker(self.workers[0], "--postgres", self.postgres, "--http", self.web)
        self.start_worker(self.workers[1])
        wait(lambda: len(self.ebla("worker", "list")) == 2)

    def start(self, role, address, *flags):
        command = [EBLA, role, "--listen", address, "--data-dir", f"{self.place}/{address}", *flags]
        self.processes[address] = spawn(command, f"{self.place}/{address}.log")

    def start_server(self, address):
        self.start("tabletserver", address, "--masters", self.master, "--memory", "256MiB", "--flush-interval", "2s")

    def start_worker(self, address, *flags):
        self.start("worker", address, "--masters", self.master, "--query-memory", "128MiB", *flags)

    def kill(self, address):
        self.processes[address].kill()
        self.processes[address].wait()


shared = functools.cache(Cluster)


@functools.cache
def postgres():
    """A connection to a new PostgreSQL server, which listens only on a Unix socket."""
    programs, place = max(glob.glob("/usr/lib/postgresql/*/bin")), directory()
    options = {"cwd": place}
    if os.getuid() == 0:
        shutil.chown(place, "nobody")
        options["user"] = "nobody"
    create = [f"{programs}/initdb", "-D", "data", "-U", "postgres", "--locale=C", "-E", "UTF8", "--no-sync"]
    subprocess.run(create, check=True, capture_output=True, **options)
    settings = ["--listen_addresses=", "--fsync=off", "--timezone=UTC", "-k", place]
    server = spawn([f"{programs}/postgres", "-D", "data", *settings], f"{place}/log", **options)
    connection = wait(lambda: psycopg.connect(host=place, user="postgres", autocommit=True))
    atexit.register(lambda: (connection.close(), server.terminate(), server.wait()))
    return connection
