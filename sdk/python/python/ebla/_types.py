"""Arguments, results and errors."""

import math
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, Literal, NamedTuple, TypeAlias

from . import _native

# Text is sent as UTF-8.
Data: TypeAlias = str | bytes | bytearray | memoryview
# A number counts seconds.
Duration: TypeAlias = float | timedelta
# A number counts copies.
Ack: TypeAlias = Literal["leader", "in-sync", "local"] | int


def encode(data: Data) -> bytes:
    if isinstance(data, str):
        return data.encode()
    if isinstance(data, (bytes, bytearray, memoryview)):
        return bytes(data)
    raise TypeError(f"expected bytes or str, not {type(data).__name__}: encode it, for example with json.dumps")


def milliseconds(duration: Duration) -> int:
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if not 0 < seconds < math.inf:
        raise ValueError(f"{duration!r} is not a duration: give a positive number of seconds")
    return math.ceil(seconds * 1000)


class EblaError(Exception):
    """A call has failed. Unless the error is `definite`, its write may have taken effect: see `Client.outcome`."""

    def __init__(
        self, message: str, reason: str, definite: bool, sqlstate: str | None = None, ticket: str | None = None
    ) -> None:
        # With all arguments it can be pickled, as task queues do.
        super().__init__(message, reason, definite, sqlstate, ticket)
        self.message, self.reason, self.definite = message, reason, definite
        self.sqlstate, self.ticket = sqlstate, ticket

    def __str__(self) -> str:
        return f"{self.reason}: {self.message}"


class Row(NamedTuple):
    """The value of a counter is an `int`. `ts` is the version of the row."""

    key: bytes
    value: bytes | int
    ts: int


class _Written(NamedTuple):
    ts: int
    counters: list[int | None]


class Written(_Written):
    """`counters` has an item for each operation: the new value after an add, and otherwise None.

    `session` lets `get` read this write from any copy. It is an attribute, and no item of the tuple.
    """

    session: str | None = None


class Event(NamedTuple):
    """A `delete_range` or a `break` covers the keys from `key` to `end`. An empty `end` is no bound."""

    type: Literal["set", "delete", "expire", "delete_range", "resolved", "break"]
    key: bytes
    value: bytes | int | None
    ts: int
    end: bytes
    token: str


class _RoomMessage(NamedTuple):
    room: bytes
    message: bytes
    seq: int
    rejoined: bool


class RoomMessage(_RoomMessage):
    """With `rejoined`, earlier messages of this room may be missing.

    `sender` is the name of the publisher's token or the `sub` of its JWT, and empty without a token. A request has
    `reply_to`, the room for its reply. Both are attributes, and no items of the tuple.
    """

    sender: str = ""
    reply_to: bytes | None = None


class Member(NamedTuple):
    """A subscriber of one room, without a group. It gets another `id` when it connects again."""

    room: bytes
    id: str
    sender: str
    state: bytes


class Who(NamedTuple):
    """The count is `partial` if a server did not answer in time."""

    subscribers: int
    partial: bool


@dataclass(frozen=True)
class Missed:
    """Messages and presence events of these rooms and prefixes may be missing. The subscription is in effect again."""

    rooms: frozenset[bytes]
    prefixes: frozenset[bytes]


@dataclass(frozen=True)
class Joined:
    """A member has joined a room, or has changed its state."""

    member: Member


@dataclass(frozen=True)
class Left:
    """A member has left a room."""

    member: Member


RoomUpdate: TypeAlias = RoomMessage | Missed | Joined | Left


class LogMessage(NamedTuple):
    offset: str
    routing_key: bytes
    value: bytes


@dataclass(frozen=True)
class Delivery:
    """A message for a consumer, who passes it to `ack` or `reject`. `tries` counts its earlier deliveries."""

    offset: str
    routing_key: bytes
    value: bytes
    tries: int
    _receipt: _native.Receipt = field(repr=False)


class File(NamedTuple):
    path: str
    size: int
    sha256: str
    content_type: str
    meta: dict[str, str]
    ts: int


@dataclass(frozen=True)
class SqlResult:
    """Iterates over its rows. `changed` counts the rows that a write has changed."""

    columns: list[str]
    rows: list[tuple[Any, ...]]
    changed: int | None

    def __iter__(self) -> Iterator[tuple[Any, ...]]:
        return iter(self.rows)


class Highlight(NamedTuple):
    """Each match is `text[start:end]`."""

    text: str
    spans: list[tuple[int, int]]


class Hit(NamedTuple):
    key: bytes
    score: float
    row: dict[str, Any]
    highlights: dict[str, Highlight]


@dataclass(frozen=True)
class SearchResult:
    """`next` is the `page` of the next call. A facet has the count of each value."""

    hits: list[Hit]
    total: int
    facets: dict[str, dict[Any, int]]
    next: str | None
