"""Arguments, results and errors."""

import math
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, Literal, NamedTuple, TypeAlias, TypedDict

from . import _native

# Text is sent as UTF-8.
Data: TypeAlias = str | bytes | bytearray | memoryview
# A number counts seconds.
Duration: TypeAlias = float | timedelta
# "never" overrides the default time to live of a table.
Ttl: TypeAlias = Duration | Literal["never"]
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
    if isinstance(seconds, str):
        raise TypeError(f"{duration!r} is not a duration: give a number of seconds or a timedelta")
    if not 0 < seconds < math.inf:
        raise ValueError(f"{duration!r} is not a duration: give a positive number of seconds")
    return math.ceil(seconds * 1000)


class EblaError(Exception):
    """A call has failed. Unless the error is `definite`, its write may have taken effect: see `Client.outcome`.

    After CONDITION_FAILED, `found` is the row that the condition has found. It is None if there was no row, if the row
    could not be read, and in a transaction.
    """

    def __init__(
        self,
        message: str,
        reason: str,
        definite: bool,
        sqlstate: str | None = None,
        ticket: str | None = None,
        _found: Any = None,
    ) -> None:
        # With all arguments it can be pickled, as task queues do.
        super().__init__(message, reason, definite, sqlstate, ticket)
        self.message, self.reason, self.definite = message, reason, definite
        self.sqlstate, self.ticket = sqlstate, ticket
        # It stays out of the arguments, because logs print those. Pickle keeps attributes too.
        self.found: Row | None = optional_row(_found)

    def __str__(self) -> str:
        return f"{self.reason}: {self.message}"


class _Row(NamedTuple):
    key: bytes
    value: bytes | int
    ts: int


class Row(_Row):
    """The value of a counter is an `int`. `ts` is the version of the row.

    `expires_ms` counts milliseconds since 1970, and is None for never. A `leased` row ends with its lease, and has no
    `expires_ms`. Both are attributes, and no items of the tuple.
    """

    expires_ms: int | None = None
    leased: bool = False


def to_row(native: Any) -> Row:
    row = Row._make(native[:3])
    # Only a row that expires pays for a dict.
    if native[3] is not None:
        row.expires_ms = native[3]
    elif native[4]:
        row.leased = True
    return row


def optional_row(native: Any) -> Row | None:
    return None if native is None else to_row(native)


@dataclass(frozen=True, kw_only=True)
class Range:
    """A range for `get_many`. Its fields are the arguments of `Client.range`."""

    prefix: Data = b""
    start: Data = b""
    end: Data = b""
    after: Data | None = None
    limit: int | None = None
    reverse: bool = False


class ManyRows(NamedTuple):
    """`rows` has an item for each key, and `ranges` a list for each range. All were read at `ts`."""

    rows: list[Row | None]
    ranges: list[list[Row]]
    ts: int


class Reverted(NamedTuple):
    """Numbers of rows. A row is `skipped` if another client wrote it during the revert: it keeps that write."""

    restored: int
    deleted: int
    unchanged: int
    skipped: int


class _Written(NamedTuple):
    ts: int
    counters: list[int | None]


class Written(_Written):
    """`counters` has an item for each operation: the new value after an add, and otherwise None.

    `session` lets `get` read this write from any copy. It is an attribute, and no item of the tuple.
    """

    session: str | None = None


class _Event(NamedTuple):
    type: Literal["set", "delete", "expire", "delete_range", "resolved", "break"]
    key: bytes
    value: bytes | int | None
    ts: int
    end: bytes
    token: str


class Event(_Event):
    """A `delete_range` or a `break` covers the keys from `key` to `end`. An empty `end` is no bound.

    In a watch with `old_values`, `old_value` is the row's previous value, or None if there was no row. It is an
    attribute, and no item of the tuple.
    """

    old_value: bytes | int | None = None


class Hold(NamedTuple):
    """A snapshot or a named watch of the keys from `start` to `end`. An empty `end` is no bound.

    `ts` is the timestamp of the snapshot, or the saved position of the watch. It lies `lag_ms` in the past. The table
    keeps its versions up to `until_ms`, which counts milliseconds since 1970.
    """

    table: str
    name: str
    start: bytes
    end: bytes
    ts: int
    until_ms: int
    lag_ms: int


class Part(TypedDict):
    """A range of a snapshot, as arguments: `db.range(table, **part)`."""

    start: bytes
    end: bytes
    at: int


@dataclass(frozen=True)
class Snapshot:
    """Its rows can be read at `ts` up to `until_ms`, which counts milliseconds since 1970."""

    name: str
    ts: int
    until_ms: int
    parts: list[Part]


class Usage(NamedTuple):
    """The live rows of a prefix, and the bytes of their keys and values before compression and replication."""

    prefix: bytes
    rows: int
    bytes: int


class Holder:
    """What leases and locks share."""

    _holder: _native.Holder

    @property
    def is_held(self) -> bool:
        """Whether it lasts for another quarter of its `ttl`, unless another client ends it. It asks no server."""
        return self._holder.is_held()


class BaseLease(Holder):
    """What the leases of the two clients share."""

    id: str

    def __init__(self, native: Any) -> None:
        self._holder, self.id = native


class BaseLock(Holder):
    """What the locks of the two clients share."""

    table: str
    key: bytes
    fence: int

    def __init__(self, native: Any) -> None:
        self._holder, self.table, self.key, self.fence = native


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
