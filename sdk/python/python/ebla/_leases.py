"""The calls of leases and locks, in the form of those in `_calls`."""

import contextlib
from collections.abc import Iterator
from datetime import timedelta

from . import _native
from ._calls import Base, One
from ._types import BaseLease, BaseLock, Data, Duration, EblaError, Holder, encode, milliseconds


def _wait_ms(wait: Duration | None) -> int | None:
    if wait is None:
        return None
    return 0 if wait in (0, timedelta()) else milliseconds(wait)


def lease(self: Base, /, ttl: Duration) -> _native.Call:
    """Begins a lease that renews itself. It lasts for `ttl` after its last renewal: from 1 second to 24 hours."""
    return _native.lease(self._db, milliseconds(ttl))


def lock(self: Base, /, table: str, key: Data, *, ttl: Duration = 10, wait: Duration | None = None) -> _native.Call:
    """Waits for a lock that renews itself. After `wait`, which may be 0, the reason of the error is LOCKED."""
    return _native.acquire_lock(self._db, table, encode(key), milliseconds(ttl), _wait_ms(wait))


def wait_lost(self: Holder, /, timeout: Duration | None = None) -> One[EblaError | None]:
    """Waits until it is lost or released, and returns the cause. Returns None if it is still held at the timeout."""
    return self._holder.lost(_wait_ms(timeout)), lambda cause: cause


def release(self: Holder, /) -> One[None]:
    return self._holder.release(), lambda _: None


def revoke(self: BaseLease, /) -> One[None]:
    """Ends the lease, and returns when its rows are deleted. A second call does nothing."""
    return release(self)


def unlock(self: BaseLock, /) -> One[None]:
    """Releases the lock. If it has expired, the reason of the error is LOCK_LOST. A second call does nothing."""
    return release(self)


@contextlib.contextmanager
def leaving(failure: BaseException | None) -> Iterator[None]:
    """Surrounds the release at the end of a `with` block, so that its error does not replace that of the block."""
    try:
        yield
    except EblaError as error:
        if failure is None:
            raise
        failure.add_note(f"The release has failed too: {error}")
