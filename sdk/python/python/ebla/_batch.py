"""Writes that are collected before they are sent."""

import operator
from typing import NamedTuple, Self

from . import _native
from ._types import BaseLock, Data, Ttl, encode, milliseconds


class Op(NamedTuple):
    key: bytes
    value: bytes | None = None
    delta: int | None = None
    ttl_ms: int | None = None
    never_expires: bool = False
    if_absent: bool = False
    if_ts: int | None = None
    if_value: bytes | None = None


def _lifetime(ttl: Ttl | None) -> tuple[int | None, bool]:
    if ttl is None or ttl == "never":
        return None, ttl is not None
    return milliseconds(ttl), False


def _conditional(op: Op, if_absent: bool, if_ts: int | None, if_value: Data | None) -> Op:
    conditions = bool(if_absent) + (if_ts is not None) + (if_value is not None)
    if conditions == 0:
        return op
    if conditions > 1:
        raise ValueError("a write has at most one condition: give one of if_absent, if_ts and if_value")
    return op._replace(if_absent=if_absent, if_ts=if_ts, if_value=None if if_value is None else encode(if_value))


class Batch:
    """Operations on one table that take effect together, or not at all."""

    def __init__(self) -> None:
        self._ops: list[Op] = []

    def __len__(self) -> int:
        return len(self._ops)

    def set(
        self,
        key: Data,
        value: Data,
        *,
        ttl: Ttl | None = None,
        if_absent: bool = False,
        if_ts: int | None = None,
        if_value: Data | None = None,
    ) -> Self:
        op = Op(encode(key), encode(value), None, *_lifetime(ttl))
        self._ops.append(_conditional(op, if_absent, if_ts, if_value))
        return self

    def delete(self, key: Data, *, if_ts: int | None = None, if_value: Data | None = None) -> Self:
        self._ops.append(_conditional(Op(encode(key)), False, if_ts, if_value))
        return self

    def add(self, key: Data, delta: int = 1, *, ttl: Ttl | None = None) -> Self:
        self._ops.append(Op(encode(key), None, operator.index(delta), *_lifetime(ttl)))
        return self


class Writes:
    """The writes of a transaction. Its own reads see them at once, and others after the commit."""

    def __init__(self, run: _native.Run) -> None:
        self._run = run

    def batch(self, table: str, batch: Batch) -> None:
        self._run.write(table, batch._ops)

    def set(self, table: str, key: Data, value: Data, *, ttl: Ttl | None = None) -> None:
        self.batch(table, Batch().set(key, value, ttl=ttl))

    def delete(self, table: str, key: Data) -> None:
        self.batch(table, Batch().delete(key))

    def add(self, table: str, key: Data, delta: int = 1, *, ttl: Ttl | None = None) -> None:
        self.batch(table, Batch().add(key, delta, ttl=ttl))

    def check_fence(self, lock: BaseLock) -> None:
        """Lets the transaction commit only while `lock` is held. Otherwise the reason is CONDITION_FAILED."""
        self._run.check_fence(lock.table, lock.key, lock.fence)
