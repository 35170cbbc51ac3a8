"""The calls of usage and quotas, in the form of those in `_calls`."""

from . import _native
from ._calls import Base, One
from ._types import Data, Usage, encode


def usage(
    self: Base, /, table: str, *, prefix: Data = b"", depth: int = 1, separator: Data = "/", exact: bool = False
) -> One[list[Usage]]:
    """Measures each prefix that ends `depth` separators after `prefix`. Unless `exact`, large ones are estimated."""
    call = _native.usage(self._db, table, encode(prefix), depth, encode(separator), exact)
    return call, lambda found: [*map(Usage._make, found)]


def set_quota(self: Base, /, table: str, prefix: Data, bytes_max: int | None) -> One[None]:
    """Limits the bytes of the keys and values with a prefix. None removes the quota."""
    return _native.set_quota(self._db, table, encode(prefix), bytes_max), lambda _: None


def quotas(self: Base, /, table: str) -> One[dict[bytes, int]]:
    """Reads the `bytes_max` of each prefix that has a quota."""
    return _native.quotas(self._db, table), dict
