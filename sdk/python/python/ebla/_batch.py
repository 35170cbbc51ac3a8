"""Writes that are collected before they are sent."""

import operator
from typing import NamedTuple, Self

from . import _native
from ._types import Data, Duration, encode, milliseconds


class Op(NamedTuple):
    key: bytes
    value: bytes | None = None
    delta: int | None = None
    ttl_ms: int | None = None
    if_absent: bool = False
    if_ts: int | None = None


class Batch:
    """Operations on one table that take effect together, or not at all."""

    def __init__(self) -> None:
        self._ops: list[Op] = []

    def __len__(self) -> int:
        return len(self._ops)

    def set(
        self, key: Data, value: Data, *, ttl: Duration | None = None, if_absent: bool = False, if_ts: int | None = None
    ) -> Self:
        if if_absent and if_ts is not None:
            raise ValueError("a row cannot be absent and have a version: give if_absent or if_ts")
        self._ops.append(
            Op(encode(key), encode(value), None, None if ttl is None else milliseconds(ttl), if_absent, if_ts)
        )
        return self

    def delete(self, key: Data, *, if_ts: int | None = None) -> Self:
        self._ops.append(Op(encode(key), if_ts=if_ts))
        return self

    def add(self, key: Data, delta: int = 1) -> Self:
        self._ops.append(Op(encode(key), delta=operator.index(delta)))
        return self


class Writes:
    """The writes of a transaction. Its own reads see them at once, and others after the commit."""

    def __init__(self, run: _native.Run) -> None:
        self._run = run

    def batch(self, table: str, batch: Batch) -> None:
        self._run.write(table, batch._ops)

    def set(self, table: str, key: Data, value: Data, *, ttl: Duration | None = None) -> None:
        self.batch(table, Batch().set(key, value, ttl=ttl))

    def delete(self, table: str, key: Data) -> None:
        self.batch(table, Batch().delete(key))

    def add(self, table: str, key: Data, delta: int = 1) -> None:
        self.batch(table, Batch().add(key, delta))
