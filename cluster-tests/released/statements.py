#!/usr/bin/env python3
"""Records the answers of a release at its Postgres port, and compares those of a later version with them.

usage: statements.py record EBLA_BINARY DIRECTORY    writes `statements.jsonl` from `statements.sql`
       statements.py replay HOST:PORT DIRECTORY      prints each answer that differs

A record has a statement that succeeded, the OIDs of its columns, and its rows as text.
"""
import json
import socket
import struct
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

Answer = dict[str, Any]

PROTOCOL = 3 << 16
TIMEOUT_S = 120


class Connection:
    """The simple query protocol. Unlike a driver, it sends no setting and converts no value."""

    def __init__(self, address: str) -> None:
        host, port = address.rsplit(":", 1)
        with socket.create_connection((host, int(port)), TIMEOUT_S) as connection:
            self.stream = connection.makefile("rwb")
        self.exchange(b"", struct.pack("!i", PROTOCOL) + b"user\0ebla\0\0")

    def close(self) -> None:
        self.stream.close()

    def ask(self, sql: str) -> Answer:
        return {"sql": sql} | self.exchange(b"Q", sql.encode() + b"\0")

    def exchange(self, tag: bytes, body: bytes) -> Answer:
        self.stream.write(tag + struct.pack("!i", len(body) + 4) + body)
        self.stream.flush()
        answer: Answer = {}
        while tag != b"Z":
            tag, length = struct.unpack("!ci", self.stream.read(5))
            body = self.stream.read(length - 4)
            if tag == b"T":
                answer = {"types": list(types(body[2:])), "rows": []}
            elif tag == b"D":
                answer["rows"].append(list(values(body[2:])))
            elif tag == b"E":
                fields = {field[:1]: field[1:] for field in body.decode().split("\0")}
                answer = {"error": f"{fields['C']} {fields['M']}"}
        return answer


def types(fields: bytes) -> Iterator[int]:
    after_name = struct.Struct("!6xi8x")
    while fields:
        fields = fields.partition(b"\0")[2]
        yield after_name.unpack_from(fields)[0]
        fields = fields[after_name.size :]


def values(row: bytes) -> Iterator[str | None]:
    while row:
        (length,) = struct.unpack_from("!i", row)
        yield row[4 : 4 + length].decode() if length >= 0 else None
        row = row[4 + max(length, 0) :]


@contextmanager
def served(ebla: str) -> Iterator[str]:
    """The Postgres port of an empty cluster."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    ports = [f"--{name}=127.0.0.1:0" for name in ("listen", "http", "s3")] + [f"--postgres={address}"]
    with tempfile.TemporaryDirectory() as place:
        command = [ebla, "dev", "--data-dir", place, "--servers", "1", *ports]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                assert process.stdout and process.stdout.readline().startswith("ready")
                yield address
            finally:
                process.kill()


def record(ebla: str, folder: str) -> None:
    lines = Path(__file__).with_suffix(".sql").read_text().splitlines()
    with served(ebla) as address, closing(Connection(address)) as connection:
        answers = [connection.ask(line) for line in lines if line and not line.startswith("--")]
    kept = (json.dumps(answer, ensure_ascii=False) + "\n" for answer in answers if "error" not in answer)
    Path(folder, "statements.jsonl").write_text("".join(kept))


def differences(address: str, folder: str) -> Iterator[str]:
    with closing(Connection(address)) as connection:
        for wanted in map(json.loads, Path(folder, "statements.jsonl").read_text().splitlines()):
            found = connection.ask(wanted["sql"])
            if found != wanted:
                yield f"wanted {wanted}\n found {found}"


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["record", binary, directory]:
            record(binary, directory)
        case ["replay", endpoint, directory]:
            sys.exit("\n".join(differences(endpoint, directory)) or None)
        case _:
            sys.exit(__doc__)
