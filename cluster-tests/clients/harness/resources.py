"""Processes, directories and ports, and the scopes that release them."""

import contextlib
import random
import socket
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TypeVar, cast

T = TypeVar("T")
Process = subprocess.Popen[bytes]

ROOT = Path(__file__).resolve().parents[3]
# Below the ephemeral ports, which the kernel may give to any socket while their owner is down.
STABLE_PORTS = range(10_240, 32_000)


@dataclass
class Scope:
    """What a module, class or test owns."""

    cleanups: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)
    logs: set[Path] = field(default_factory=set)
    shared: dict[object, object] = field(default_factory=dict)


# The open scopes, with the module's first. New resources belong to the last one.
scopes: list[Scope] = []


@contextlib.contextmanager
def scope() -> Iterator[None]:
    """Releases what is created inside it, in reverse order."""
    scopes.append(Scope())
    try:
        yield
    finally:
        scopes.pop().cleanups.close()


def shared(create: Callable[[], T]) -> T:
    """Calls `create` once for the current module, which then owns its resources."""
    module = scopes[0]
    if create not in module.shared:
        scopes.append(module)
        try:
            module.shared[create] = create()
        finally:
            scopes.pop()
    return cast(T, module.shared[create])


def directory() -> str:
    return scopes[-1].cleanups.enter_context(tempfile.TemporaryDirectory(prefix="ebla-"))


def free_addresses(count: int) -> list[str]:
    """Reserves TCP ports on loopback. A UDP socket holds each number, as in Rust's `FreePort`."""
    addresses = []
    for port in random.SystemRandom().sample(STABLE_PORTS, 200):
        with contextlib.suppress(OSError), contextlib.ExitStack() as attempt:
            attempt.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind(("127.0.0.1", port))
            # This probe does not listen, so a child that inherits it for a moment blocks no server.
            with socket.socket() as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                probe.bind(("127.0.0.1", port))
            scopes[-1].cleanups.push(attempt.pop_all())
            addresses.append(f"127.0.0.1:{port}")
        if len(addresses) == count:
            return addresses
    raise OSError("cannot bind a port: check that loopback is up, and the limit of open files")


def spawn(command: Sequence[object], log: str | Path, owner: Scope | None = None, **options: Any) -> Process:
    """Starts a process that appends its output to `log`. `options` go to `Popen`."""
    owner = owner or scopes[-1]
    with open(log, "ab") as file:
        options = {"stdout": file, "stderr": file, **options}
        process = subprocess.Popen([*map(str, command)], **options)
    owner.logs.add(Path(log))
    owner.cleanups.callback(end, process)
    return process


def end(process: Process) -> None:
    process.kill()
    process.wait()
