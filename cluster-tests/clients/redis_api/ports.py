"""Servers that speak Redis's protocol, and clients that repeat no command."""

import json
import socket
from contextlib import suppress
from pathlib import Path

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from harness import TIMEOUT_S, Dev, directory, free_addresses, spawn, wait
from harness.oracle import choose_mode


def connect(address, **options):
    host, port = address.split(":")
    return redis.Redis(host, int(port), socket_timeout=TIMEOUT_S, retry=Retry(NoBackoff(), 0), **options)


def send(address, commands):
    """A connection that has sent these bytes."""
    link = socket.create_connection(address.split(":"), TIMEOUT_S)
    link.sendall(commands)
    return link


def transcript(address, commands):
    with send(address, commands + b"QUIT\r\n") as link:
        return link.makefile("rb").read()


def blocked(client, count):
    wait(lambda: client.info("clients")["blocked_clients"] == count)


class Port(Dev):
    password, has_slots = "", False

    def __init__(self, *options):
        (self.address,) = free_addresses(1)
        super().__init__("--redis", self.address, *options)

    def table(self, *flags):
        """Replaces the table, and connects."""
        self.ebla("table", "drop", "redis", "--purge", "--yes")
        self.ebla("table", "create", "redis", "--shape", "redis", *flags)
        if self.has_slots != ("--hash-slots" in flags):
            # The port's cached definition can be a second old.
            login, stale = f"auth {self.password}\n" * bool(self.password), b"cluster_enabled:%d" % self.has_slots
            wait(lambda: stale not in transcript(self.address, f"{login}info cluster\n".encode()))
            self.has_slots = not self.has_slots
        return connect(self.address)


def real_redis():
    """The address and the directory of a Redis server. Debian's redis-tools has it under another name."""
    (address,), place = free_addresses(1), directory()
    flags = ["--bind", "127.0.0.1", "--port", address.split(":")[1], "--dir", place, "--save", ""]
    spawn(["redis-server", *flags], f"{place}/log", executable="redis-check-rdb")

    def answers():
        with suppress(redis.ConnectionError):
            return connect(address).ping()

    wait(answers)
    return address, place


def converse(address, protocol, conversations):
    """The replies to each conversation, from the end of the greeting on. A semicolon ends a line."""
    replies = {}
    for lines in conversations:
        commands = f"hello {protocol};{lines};".replace(";", "\r\n").encode()
        replies[lines] = transcript(address, commands).partition(b"modules")[2].decode()
    return replies


def replies_of_redis(protocol, conversations):
    """The recorded replies of Redis 7.0. A live one checks or renews them; see `EBLA_ORACLE` in harness/oracle.py."""
    file, (address, _) = Path(__file__).with_name("recorded") / f"resp{protocol}.json", real_redis()
    version = connect(address).info("server")["redis_version"]
    is_oracle = version.startswith("7.0.")
    mode = choose_mode(is_installed=is_oracle)
    assert is_oracle or mode == "recorded", f"the live oracle cannot be Redis {version}: install redis-tools 7.0"
    if mode == "record":
        file.write_text(json.dumps(converse(address, protocol, conversations), indent=2) + "\n")
    recorded = json.loads(file.read_text())
    stale = "the recorded replies are stale: with Redis 7.0, run `EBLA_ORACLE=record scripts/clients.sh redis_api`"
    assert list(recorded) == conversations, stale
    assert mode != "live" or converse(address, protocol, conversations) == recorded, stale
    return recorded
