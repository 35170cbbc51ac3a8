"""Servers that speak Redis's protocol, and clients that repeat no command."""

import socket
from contextlib import suppress

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from harness import TIMEOUT_S, Dev, directory, free_addresses, spawn, wait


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
    def __init__(self, *options):
        (self.address,) = free_addresses(1)
        super().__init__("--redis", self.address, *options)

    def table(self, *flags):
        """Replaces the table, and connects."""
        self.ebla("table", "drop", "redis", "--yes")
        self.ebla("table", "create", "redis", "--shape", "redis", *flags)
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
