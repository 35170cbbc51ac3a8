"""The common calls, once. Each gives native work and what converts its result. The two clients run them."""

import json
import mimetypes
import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Literal, TypeAlias, TypedDict, TypeVar

from . import _native
from ._batch import Batch, Writes
from ._types import (
    Ack,
    BaseLease,
    Data,
    Delivery,
    Duration,
    Event,
    File,
    Highlight,
    Hit,
    LogMessage,
    ManyRows,
    Range,
    Reverted,
    Row,
    SearchResult,
    SqlResult,
    Ttl,
    Written,
    encode,
    milliseconds,
    optional_row,
    to_row,
)
from ._values import from_text, to_text, type_of

T = TypeVar("T")
One: TypeAlias = tuple[_native.Call, Callable[[Any], T]]
Many: TypeAlias = tuple[_native.Stream, Callable[[Any], T]]
Path: TypeAlias = str | os.PathLike[str]


class Options(TypedDict, total=False):
    token: str | None
    tls_ca: Path | None
    tls_cert: Path | None
    tls_key: Path | None
    timeout: Duration
    zone: str | None


class Base:
    """What the two clients share."""

    def __init__(
        self,
        endpoints: str | Iterable[str],
        *,
        token: str | None = None,
        tls_ca: Path | None = None,
        tls_cert: Path | None = None,
        tls_key: Path | None = None,
        timeout: Duration = 10,
        zone: str | None = None,
    ) -> None:
        own = (tls_cert, tls_key) if tls_cert and tls_key else None
        if (tls_cert or tls_key) and not (own and tls_ca):
            raise ValueError("a client certificate needs three files: give tls_ca, tls_cert and tls_key")
        addresses = [address.strip() for address in (endpoints.split(",") if isinstance(endpoints, str) else endpoints)]
        self._db = _native.Connection(addresses, milliseconds(timeout), token, tls_ca, own, zone)

    def close(self) -> None:
        """Refuses further calls. The connections close when the open calls and streams have ended."""
        self._db.close()


def _rows(native: Any) -> list[Row]:
    return [*map(to_row, native)]


def _written(native: Any) -> Written:
    written = Written(native[0], native[1])
    written.session = native[2]
    return written


def _keys(prefix: Data, start: Data, end: Data, after: Data | None = None) -> tuple[bytes, bytes, bytes, bytes]:
    return encode(prefix), encode(start), encode(end), b"" if after is None else encode(after)


def create_table(
    self: Base, /, name: str, *, shape: Literal["rows", "log", "files"] = "rows", ttl: Duration | None = None
) -> One[bool]:
    """Creates a table. `ttl` is for rows that are written without one. Returns False if the name is taken."""
    if ttl is not None and shape != "rows":
        raise ValueError("ttl is for tables with the shape rows: leave it out")
    return _native.create_table(self._db, name, shape, None if ttl is None else milliseconds(ttl)), bool


def get(
    self: Base,
    /,
    table: str,
    key: Data,
    *,
    at: int | None = None,
    bounded: Duration | None = None,
    session: str | None = None,
) -> One[Row | None]:
    """Reads a row, now or `at` a timestamp. With `bounded` staleness or the `session` of a write, any copy answers."""
    if bounded is None and session is None:
        return _native.get(self._db, table, encode(key), at), optional_row
    if [at, bounded, session].count(None) < 2:
        raise ValueError("at, bounded and session exclude each other: give one of them")
    freshness = str(session) if bounded is None else milliseconds(bounded)
    return _native.get_from_copy(self._db, table, encode(key), freshness), optional_row


def get_many(
    self: Base, /, table: str, keys: Iterable[Data] = (), *, ranges: Iterable[Range] = (), at: int | None = None
) -> One[ManyRows]:
    """Reads keys and ranges, all at one timestamp. A key without a row gives None."""
    if isinstance(keys, (str, bytes, bytearray, memoryview)):
        raise TypeError("the keys are not a list: put them in brackets")
    return _native.get_many(self._db, table, [*map(encode, keys)], [*map(_scan, ranges)], at), _many_rows


def _scan(wanted: Range) -> tuple[tuple[bytes, bytes, bytes, bytes], int | None, bool]:
    if not isinstance(wanted, Range):
        raise TypeError(f"expected a Range, not {type(wanted).__name__}: write ebla.Range(prefix=...)")
    return _keys(wanted.prefix, wanted.start, wanted.end, wanted.after), wanted.limit, wanted.reverse


def _many_rows(result: Any) -> ManyRows:
    rows, ranges, ts = result
    return ManyRows([*map(optional_row, rows)], [*map(_rows, ranges)], ts)


def batch(
    self: Base, /, table: str, batch: Batch, *, ack: Ack | None = None, lease: BaseLease | str | None = None
) -> One[Written]:
    """Applies all operations or none, in any tablets of the table. The rows that it sets end with the `lease`."""
    lease_id = lease.id if isinstance(lease, BaseLease) else lease
    return _native.write(self._db, table, batch._ops, None if ack is None else str(ack), lease_id), _written


def set(
    self: Base,
    /,
    table: str,
    key: Data,
    value: Data,
    *,
    ttl: Ttl | None = None,
    if_absent: bool = False,
    if_ts: int | None = None,
    if_value: Data | None = None,
    ack: Ack | None = None,
    lease: BaseLease | str | None = None,
) -> One[Written]:
    """Writes a row. If its condition does not hold, the reason of the error is CONDITION_FAILED."""
    ops = Batch().set(key, value, ttl=ttl, if_absent=if_absent, if_ts=if_ts, if_value=if_value)
    return batch(self, table, ops, ack=ack, lease=lease)


def delete(
    self: Base,
    /,
    table: str,
    key: Data,
    *,
    if_ts: int | None = None,
    if_value: Data | None = None,
    ack: Ack | None = None,
) -> One[Written]:
    """Deletes a row, if it exists. If its condition does not hold, the reason of the error is CONDITION_FAILED."""
    return batch(self, table, Batch().delete(key, if_ts=if_ts, if_value=if_value), ack=ack)


def add(
    self: Base, /, table: str, key: Data, delta: int = 1, *, ttl: Ttl | None = None, ack: Ack | None = None
) -> One[int]:
    """Adds to a counter, and returns its new value. `ttl` applies only if this creates the counter."""
    call, _ = batch(self, table, Batch().add(key, delta, ttl=ttl), ack=ack)
    return call, lambda written: written[1][0]


def outcome(self: Base, /, ticket: str) -> One[Written]:
    """Resolves the write of an error that is not definite. The reason is REVERTED if it had no effect."""
    return _native.outcome(self._db, ticket), _written


def range(
    self: Base,
    /,
    table: str,
    *,
    prefix: Data = b"",
    start: Data = b"",
    end: Data = b"",
    after: Data | None = None,
    limit: int | None = None,
    reverse: bool = False,
    at: int | None = None,
) -> Many[Row]:
    """Reads rows in key order, all at one timestamp. `end` is exclusive. `after` is the last key of a page."""
    return _native.scan(self._db, table, _keys(prefix, start, end, after), limit, reverse, at), to_row


def revert(
    self: Base, /, table: str, prefix: Data, *, to: int | None = None, source: str | None = None, dry_run: bool = False
) -> One[Reverted]:
    """Makes the rows of a prefix what they were at the timestamp `to`, in this table or in the table `source`.

    It is not atomic. After an error, call it again with the same arguments. `dry_run` only counts the rows.
    """
    return _native.revert(self._db, table, encode(prefix), to, source, dry_run), Reverted._make


def watch(
    self: Base,
    /,
    table: str,
    *,
    key: Data | None = None,
    prefix: Data = b"",
    start: Data = b"",
    end: Data = b"",
    since: int | str | None = None,
    snapshot: bool = False,
    resolved: bool = False,
    name: str | None = None,
    old_values: bool = False,
) -> Many[Event]:
    """Follows changes from now, `since` a timestamp or an event's token, or after a `snapshot` of the rows.

    With a `name`, the cluster keeps the position, and the watch continues there. Asking for an event confirms the
    earlier ones. With `old_values`, each event has the `old_value` of its row.
    """
    if snapshot and since is not None:
        raise ValueError("a watch has one beginning: give since or snapshot")
    only, begin = None if key is None else encode(key), bool(snapshot) if since is None else since
    options: dict[str, object] = {"name": name, "old_values": old_values, "resolved": resolved}
    return _native.watch(self._db, table, only, _keys(prefix, start, end), begin, options), _event


def _event(native: Any) -> Event:
    event = Event._make(native[:6])
    if native[6] is not None:
        event.old_value = native[6]
    return event


def get_within(self: Writes, /, table: str, key: Data, *, for_update: bool = False) -> One[Row | None]:
    """Reads a row of the snapshot. With `for_update`, it locks the row and reads the newest version."""
    return self._run.get(table, encode(key), for_update), optional_row


def range_within(
    self: Writes,
    /,
    table: str,
    *,
    prefix: Data = b"",
    start: Data = b"",
    end: Data = b"",
    after: Data | None = None,
    limit: int | None = None,
    reverse: bool = False,
) -> One[list[Row]]:
    """Reads rows of the snapshot. The commit fails if the range has changed."""
    return self._run.scan(table, _keys(prefix, start, end, after), limit, reverse), _rows


def append(self: Base, /, table: str, topic: Data, value: Data, *, routing_key: Data = b"") -> One[str]:
    """Appends a message to a log, and returns its offset."""
    return _native.append(self._db, table, encode(topic), encode(routing_key), encode(value)), str


def read_log(
    self: Base, /, table: str, topic: Data, *, after: str | None = None, limit: int | None = None, reverse: bool = False
) -> Many[LogMessage]:
    """Reads the present messages of a topic."""
    return _native.read_log(self._db, table, encode(topic), after, limit, reverse), LogMessage._make


def consume(
    self: Base, /, table: str, topic: Data, group: Data, *, redeliver_after: Duration | None = None
) -> Many[Delivery]:
    """Joins a consumer group. A message comes again unless it is acknowledged."""
    patience = None if redeliver_after is None else milliseconds(redeliver_after)
    deliveries = _native.consume(self._db, table, encode(topic), encode(group), patience)
    return deliveries, lambda item: Delivery(*item[0], *item[1:])


def ack(self: Base, /, delivery: Delivery) -> One[None]:
    """Acknowledges a message."""
    return delivery._receipt.settle(True), lambda _: None


def reject(self: Base, /, delivery: Delivery) -> One[None]:
    """Gives a message back to its group."""
    return delivery._receipt.settle(False), lambda _: None


def put_file(
    self: Base,
    /,
    bucket: str,
    path: str,
    content: Data | os.PathLike[str],
    *,
    content_type: str | None = None,
    meta: Mapping[str, str] | None = None,
) -> One[File]:
    """Stores a file atomically. The content of a `pathlib.Path` is streamed from the disk."""
    source = content if isinstance(content, os.PathLike) else encode(content)
    content_type = content_type or mimetypes.guess_type(path)[0] or "application/octet-stream"
    return _native.put_file(self._db, bucket, path, source, content_type, dict(meta or {})), File._make


def get_file(self: Base, /, bucket: str, path: str) -> One[bytes]:
    """Reads a whole file into memory."""
    return _native.get_file(self._db, bucket, path), bytes


def read_file(self: Base, /, bucket: str, path: str, *, start: int = 0, end: int | None = None) -> Many[bytes]:
    """Streams the bytes of a file."""
    return _native.read_file(self._db, bucket, path, start, end), bytes


def describe_file(self: Base, /, bucket: str, path: str) -> One[File | None]:
    """Reads the size, the hash and the attributes of a file."""
    return _native.describe_file(self._db, bucket, path), lambda file: file and File._make(file)


def list_files(self: Base, /, bucket: str, *, prefix: str = "") -> Many[File]:
    """Lists files in the order of their paths."""
    return _native.list_files(self._db, bucket, prefix), File._make


def delete_file(self: Base, /, bucket: str, path: str) -> One[bool]:
    """Deletes a file, and tells whether it existed."""
    return _native.delete_file(self._db, bucket, path), bool


def sql(
    self: Base,
    /,
    statement: str,
    params: list[Any] | tuple[Any, ...] = (),
    *,
    fresh: bool = False,
    timeout: Duration | None = None,
) -> One[SqlResult]:
    """Runs one statement, in which `$1` is the first of `params`."""
    if not isinstance(params, (list, tuple)):
        raise TypeError("the parameters are not a list: put them in brackets")
    texts = [None if value is None else to_text(value) for value in params]
    timeout_ms = 0 if timeout is None else milliseconds(timeout)
    return _native.sql(self._db, statement, texts, [*map(type_of, params)], fresh, timeout_ms), _sql_result


def _sql_result(result: Any) -> SqlResult:
    columns, rows, changed = result
    kinds = [kind for _, kind in columns]
    return SqlResult([name for name, _ in columns], [tuple(map(from_text, row, kinds)) for row in rows], changed)


def search(
    self: Base,
    /,
    table: str,
    query: str = "",
    *,
    match_any: bool = False,
    as_you_type: bool = False,
    typos: bool = True,
    where: str = "",
    facets: Sequence[str] = (),
    sort: str = "",
    highlight: Sequence[str] = (),
    prefix: Data = b"",
    page_size: int = 20,
    page: str | None = None,
    fresh: bool = False,
) -> One[SearchResult]:
    """Reads one page of hits from the table's search index."""
    options: dict[str, object] = {
        "match_any": match_any,
        "as_you_type": as_you_type,
        "typos_off": not typos,
        "filter": where,
        "facets": facets,
        "sort": sort,
        "highlights": highlight,
        "prefix": encode(prefix),
        "page_size": page_size,
        "page": page or "",
        "fresh": fresh,
    }
    return _native.search(self._db, table, query, options), _search_result


def _search_result(result: Any) -> SearchResult:
    found, total, facets, page = result
    hits = [
        Hit(key, score, json.loads(row), {name: Highlight(text, spans) for name, text, spans in marked})
        for key, score, row, marked in found
    ]
    counts = {name: {json.loads(value): count for value, count in values} for name, values in facets}
    return SearchResult(hits, total, counts, page or None)
