"""PostgreSQL, whose answers are the expected ones."""

import glob
import os
import shutil
import signal
import subprocess
from typing import Any

import psycopg

from .resources import directory, scopes, spawn
from .waiting import wait


def postgres() -> psycopg.Connection[Any]:
    """A connection to a new PostgreSQL server, which listens only on a Unix socket."""
    initdb = max(glob.glob("/usr/lib/postgresql/*/bin/initdb"), default=shutil.which("initdb"))
    assert initdb, "PostgreSQL is missing: run scripts/deps.sh test"
    place = directory()
    options: dict[str, Any] = {"cwd": place}
    if os.getuid() == 0:
        shutil.chown(place, "nobody")
        options["user"] = "nobody"
    create = [initdb, "-D", "data", "-U", "postgres", "--locale=C.UTF-8", "--lc-collate=C", "-E", "UTF8", "--no-sync"]
    subprocess.run(create, check=True, stdout=subprocess.DEVNULL, **options)
    settings = ["--listen_addresses=", "--fsync=off", "--timezone=UTC", "--jit=off", "-k", place]
    server = spawn([f"{os.path.dirname(initdb)}/postgres", "-D", "data", *settings], f"{place}/log", **options)
    # SIGKILL would leave its children and its shared memory.
    cleanups = scopes[-1].cleanups
    cleanups.callback(server.wait)
    cleanups.callback(server.send_signal, signal.SIGINT)
    return cleanups.enter_context(wait(lambda: psycopg.connect(host=place, user="postgres", autocommit=True)))
