"""The calls that manage snapshots and named watches, in the form of those in `_calls`."""

from typing import Any

from . import _native
from ._calls import Base, One
from ._types import Data, Duration, Hold, Part, Snapshot, encode, milliseconds


def _holds(native: Any) -> list[Hold]:
    return [*map(Hold._make, native)]


def _snapshot(native: Any) -> Snapshot:
    name, ts, until_ms, bounds = native
    return Snapshot(name, ts, until_ms, [Part(start=start, end=end, at=ts) for start, end in bounds])


def snapshot(self: Base, /, table: str, *, prefix: Data = b"", ttl: Duration = 3600, parts: int = 1) -> One[Snapshot]:
    """Keeps the present rows readable for `ttl`, and cuts them into at most `parts` ranges of about the same size."""
    return _native.snapshot(self._db, table, encode(prefix), milliseconds(ttl), parts), _snapshot


def snapshots(self: Base, /, table: str | None = None) -> One[list[Hold]]:
    """Lists the snapshots of a table, or of all tables."""
    return _native.holds(self._db, table, "snapshot"), _holds


def drop_snapshot(self: Base, /, table: str, name: str) -> One[None]:
    """Drops a snapshot. If it does not exist, the reason of the error is HOLD_NOT_FOUND."""
    return _native.drop_hold(self._db, table, "snapshot", name), lambda _: None


def watches(self: Base, /, table: str | None = None) -> One[list[Hold]]:
    """Lists the named watches of a table, or of all tables."""
    return _native.holds(self._db, table, "watch"), _holds


def drop_watch(self: Base, /, table: str, name: str) -> One[None]:
    """Drops a named watch. If it does not exist, the reason of the error is HOLD_NOT_FOUND."""
    return _native.drop_hold(self._db, table, "watch", name), lambda _: None
