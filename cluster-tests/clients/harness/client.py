"""Commands, HTTP and the Postgres port of a cluster."""

import contextlib
import json
import os
import re
import subprocess
from collections.abc import Mapping, Sequence
from http.client import HTTPConnection
from typing import Any

import psycopg

from .tiers import size
from .waiting import TIMEOUT_S

EBLA = os.environ["EBLA_BIN"]
DEADLINE = "--timeout", f"{TIMEOUT_S}s"

# The default timeout of these commands is too short at full size. A search without --fresh keeps its default,
# because it must not wait for a rebuild.
PATIENT = re.compile(
    r"(add|backup (?!list|prune|timelines)|balancer|bootstrap|delete(-range)?|family|feed|file (?!link)|get|load|log"
    r"|module|outcome|range|room|schema|series|server list|set|table|tablet|token|transaction commit)\b"
    r"|search (set|drop|query .*--fresh)"
)


def environment() -> dict[str, str]:
    """The environment of a command. Only the full tiers check that the product's default timeout suffices."""
    return {**os.environ, "EBLA_TIMEOUT": f"{size(TIMEOUT_S // 2, 10)}s"}


class Client:
    """One caller. `flags` go to every command, and carry its credentials."""

    web: str
    postgres: str

    def __init__(self, master: str, *flags: object) -> None:
        self.master = master
        self.flags: Sequence[object] = flags

    def line(self, *arguments: object) -> list[str]:
        return [EBLA, "--endpoints", self.master, *map(str, [*self.flags, *arguments])]

    def output(self, *arguments: object) -> bytes:
        """The raw output of a command that must succeed."""
        done = subprocess.run(self.line(*arguments), check=False, capture_output=True, env=environment())
        assert done.returncode == 0, done.stderr
        return done.stdout

    def run(self, *arguments: object, **options: Any) -> subprocess.CompletedProcess[str]:
        """Runs a command that prints JSON, and may fail."""
        return self.execute(self.line("-o", "json", *arguments), **options)

    @staticmethod
    def execute(command: Sequence[str], **options: Any) -> subprocess.CompletedProcess[str]:
        return subprocess.run(command, check=False, capture_output=True, text=True, env=environment(), **options)

    def ebla(self, *arguments: object, **options: Any) -> Any:
        """The result of a command that must succeed."""
        done = self.run(*self.with_timeout(arguments), **options)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def with_timeout(self, arguments: Sequence[object]) -> Sequence[object]:
        if "--timeout" in arguments or not PATIENT.match(" ".join(map(str, arguments))):
            return arguments
        end = arguments.index("--") if "--" in arguments else len(arguments)
        return [*arguments[:end], *DEADLINE, *arguments[end:]]

    def refusal(self, *arguments: object, **options: Any) -> dict[str, Any]:
        """The error of a command that must fail, with its `exit` code."""
        done = self.run(*arguments, **options)
        assert done.returncode != 0, done.stdout
        return {**json.loads(done.stderr.splitlines()[-1]), "exit": done.returncode}

    def rows(self, *arguments: object) -> Any:
        return self.ebla("sql", *arguments)["rows"]

    def http(self, path: str, body: object = None, method: str | None = None) -> Any:
        """Sends and receives JSON. An error also has its `status`."""
        headers = {"content-type": "application/json", "accept": "application/json"}
        data = None if body is None else json.dumps(body)
        with contextlib.closing(HTTPConnection(self.web, timeout=TIMEOUT_S)) as connection:
            connection.request(method or ("POST" if data else "GET"), f"/v1/{path}", data, headers)
            response = connection.getresponse()
            answer = json.load(response)
        return answer if response.status < 300 else {**answer, "status": response.status}

    def connect(self, **options: Any) -> psycopg.Connection[Any]:
        return psycopg.connect(f"postgresql://{self.postgres}/ebla", autocommit=True, **options)

    def typed(self, table: str, columns: str, key: str, *flags: object) -> None:
        """Creates a table with a schema."""
        self.ebla("table", "create", table, *flags)
        self.ebla("schema", "set", table, "--columns", columns, "--key", key)

    def load(self, table: str, rows: Mapping[str, Mapping[str, object]]) -> None:
        """Stores a dictionary of rows in a table whose key is the column `id`."""
        lines = "".join(json.dumps({"id": key, **row}) + "\n" for key, row in rows.items())
        self.ebla("load", table, "-", "--format", "jsonl", "--replace", input=lines)

    def search(self, table: str, query: str = "", *flags: object) -> Any:
        return self.ebla("search", "query", table, *flags, "--", query)

    def found(self, table: str, query: str = "", *flags: object) -> list[str]:
        return [hit["key"] for hit in self.search(table, query, *flags)["hits"]]
