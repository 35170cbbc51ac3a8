"""The two kinds of cluster. Use `Dev`, unless a test needs several copies or kills a single role."""

import subprocess
from collections.abc import Sequence
from pathlib import Path

from .client import EBLA, Client
from .resources import Process, directory, end, free_addresses, scopes, spawn
from .tiers import size
from .waiting import wait


def master_key() -> tuple[str, Path]:
    """The flags that allow encrypted tables."""
    file = Path(directory(), "key")
    file.write_text("0123456789abcdef" * 4)
    return "--key-file", file


class Deployment(Client):
    """The addresses and the directory of a cluster, and its administrator."""

    # The certificate of the authority, if the cluster requires TLS.
    ca: str | None = None

    def __init__(self) -> None:
        master, self.web, self.postgres, self.s3, self.bigtable = free_addresses(5)
        super().__init__(master)
        self.place = directory()
        # A process that a test restarts must live as long as the cluster.
        self.owner = scopes[-1]

    def ports(self) -> list[str]:
        return ["--http", self.web, "--postgres", self.postgres, "--s3", self.s3]


class Dev(Deployment):
    """`ebla dev` with all its ports, ready for requests."""

    def __init__(self, *options: object, servers: int = 1) -> None:
        super().__init__()
        self.options = ["--servers", servers, "--bigtable", self.bigtable, *self.ports(), *options]
        self.token_file = Path(self.place, "data/admin.token")
        self.start()
        if "--secure" in options:
            self.ca = f"{self.place}/data/certificates/ca.crt"
            self.flags = "--tls-ca", self.ca
        if self.token_file.exists():
            self.flags = *self.flags, "--token-file", self.token_file

    def start(self) -> None:
        log = Path(self.place, "log")
        command = [EBLA, "dev", "--listen", self.master, "--data-dir", f"{self.place}/data", *self.options]
        self.process = spawn(command, log, self.owner, stdout=subprocess.PIPE)
        assert self.process.stdout and self.process.stdout.readline().startswith(b"ready "), log.read_text()


class Cluster(Deployment):
    """A master, tablet servers and workers, each in a process that is known by its address.

    The first server has the Bigtable port. The first worker has the other ports, and gets `worker_flags`.
    The balancer is off, so leaders stay where they are.
    """

    def __init__(self, *, servers: int = 3, workers: int = 2, worker_flags: Sequence[str] = ()) -> None:
        super().__init__()
        addresses = free_addresses(servers + workers)
        self.servers, self.workers = addresses[:servers], addresses[servers:]
        self.processes: dict[str, Process] = {}
        self.start("master", self.master, "--id", "1", "--peers", f"1={self.master}", "--balance-interval", "off")
        for address in self.servers:
            self.start_server(address)
        wait(lambda: [server["state"] for server in self.ebla("server", "list")] == ["up"] * servers)
        for address in self.workers[:1]:
            self.start_worker(address, *self.ports(), *worker_flags)
        for address in self.workers[1:]:
            self.start_worker(address)
        wait(lambda: len(self.ebla("worker", "list")) == workers)

    def start(self, role: str, address: str, *flags: object) -> Process:
        command = [EBLA, role, "--listen", address, "--data-dir", f"{self.place}/{address}", *flags]
        self.processes[address] = spawn(command, f"{self.place}/{role}-{address}.log", self.owner)
        return self.processes[address]

    def start_server(self, address: str) -> None:
        flags = ["--masters", self.master, "--memory", "256MiB", "--flush-interval", "2s"]
        if address == self.servers[0]:
            flags += "--bigtable", self.bigtable
        self.start("tabletserver", address, *flags)

    def start_worker(self, address: str, *flags: object) -> None:
        self.start("worker", address, "--masters", self.master, "--query-memory", "128MiB", *flags)

    def kill(self, address: str) -> None:
        end(self.processes[address])

    def split(self, table: str, key: str) -> bool:
        """Makes a tablet begin at this key."""
        tablet = [tablet for tablet in self.ebla("tablet", "list", table) if tablet["start"] <= key][-1]
        return tablet["start"] == key or bool(self.ebla("tablet", "split", tablet["id"], "--at", key))

    def settle(self) -> None:
        """Waits until every copy is in sync."""
        wait(lambda: all(len(tablet["in_sync"]) == len(self.servers) for tablet in self.ebla("tablet", "list")))


def small_cluster() -> Cluster:
    """For tests that kill no tablet server. Tables have several copies only at full size."""
    return Cluster(servers=size(1, 3))
