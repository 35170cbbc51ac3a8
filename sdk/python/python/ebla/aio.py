"""The client for asyncio. Cancelling a task cancels its call; a cancelled write may still take effect."""

import asyncio
import functools
from collections.abc import Awaitable, Callable, Coroutine, Generator, Iterable
from typing import Any, Generic, ParamSpec, Self, TypeVar, Unpack

from . import _calls, _holds, _leases, _native, _rooms, _tenants
from ._batch import Writes
from ._poller import run
from ._types import BaseLease, BaseLock, Holder, RoomMessage, RoomUpdate

__all__ = ["Acquisition", "Client", "Lease", "Lock", "Stream", "Subscription", "Transaction", "connect"]

P = ParamSpec("P")
T = TypeVar("T")
H = TypeVar("H", bound="_Holder")

# A stream that never has to wait lets other tasks run after so many items.
_ITEMS_PER_TURN = 256


class Stream(Generic[T]):
    """An async iterator. It opens with `await`, with `async with`, or at its first read."""

    def __init__(self, items: _native.Stream, convert: Callable[[Any], T]) -> None:
        self._items, self._convert, self._reads = items, convert, 0

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        self._reads += 1
        if self._reads % _ITEMS_PER_TURN == 0:
            await asyncio.sleep(0)
        if (item := self._items.buffered()) is None and (item := await run(self._items.next())) is None:
            raise StopAsyncIteration
        return self._convert(item)

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Self:
        await run(self._items.open())
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._items.close()


def _one(begin: Callable[P, _calls.One[T]]) -> Callable[P, Coroutine[Any, Any, T]]:
    @functools.wraps(begin)
    async def method(*args: P.args, **kwargs: P.kwargs) -> T:
        call, convert = begin(*args, **kwargs)
        return convert(await run(call))

    return method


def _many(begin: Callable[P, _calls.Many[T]]) -> Callable[P, Stream[T]]:
    @functools.wraps(begin)
    def method(*args: P.args, **kwargs: P.kwargs) -> Stream[T]:
        return Stream(*begin(*args, **kwargs))

    return method


class Subscription(Stream[RoomMessage], _rooms.Subscriber):
    """The messages of rooms. Any task may join and leave, also while another one reads."""

    join = _one(_rooms.join)
    leave = _one(_rooms.leave)

    def __init__(self, subscriber: _native.Subscriber) -> None:
        super().__init__(subscriber.updates, _rooms.update)
        self._subscriber = subscriber
        self._updates: Stream[RoomUpdate] = Stream(self._items, self._convert)

    async def __anext__(self) -> RoomMessage:
        while not isinstance(update := await anext(self._updates), RoomMessage):
            pass
        return update

    def updates(self) -> Stream[RoomUpdate]:
        """The same stream with its gaps and presence events. Read it instead of the subscription."""
        return self._updates


def _subscription(begin: Callable[P, _native.Subscriber]) -> Callable[P, Subscription]:
    @functools.wraps(begin)
    def method(*args: P.args, **kwargs: P.kwargs) -> Subscription:
        return Subscription(begin(*args, **kwargs))

    return method


class _Holder(Holder):
    wait_lost = _one(_leases.wait_lost)
    _release = _one(_leases.release)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, _kind: object, failure: BaseException | None, _traceback: object) -> None:
        with _leases.leaving(failure):
            await self._release()


class Lease(_Holder, BaseLease):
    """A lease that renews itself. With its secret `id`, other processes can attach rows too."""

    revoke = _one(_leases.revoke)


class Lock(_Holder, BaseLock):
    """A lock that renews itself. Its `fence` is greater than that of every earlier holder."""

    unlock = _one(_leases.unlock)


class Acquisition(Generic[H]):
    """Gives a lease or a lock, with `await` or with `async with`."""

    def __init__(self, call: _native.Call, kind: Callable[[Any], H]) -> None:
        self._call, self._kind = call, kind

    def __await__(self) -> Generator[Any, None, H]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> H:
        self._held = self._kind(await run(self._call))
        return self._held

    async def __aexit__(self, kind: object, failure: BaseException | None, traceback: object) -> None:
        await self._held.__aexit__(kind, failure, traceback)


def _held(begin: Callable[P, _native.Call], kind: Callable[[Any], H]) -> Callable[P, Acquisition[H]]:
    @functools.wraps(begin)
    def method(*args: P.args, **kwargs: P.kwargs) -> Acquisition[H]:
        return Acquisition(begin(*args, **kwargs), kind)

    return method


class Transaction(Writes):
    """One run of a transaction. Only its reads are awaited."""

    get = _one(_calls.get_within)
    range = _one(_calls.range_within)


class Client(_calls.Base):
    """A connection to a cluster. Event loops and forked processes can share it."""

    create_table = _one(_calls.create_table)
    get = _one(_calls.get)
    get_many = _one(_calls.get_many)
    set = _one(_calls.set)
    delete = _one(_calls.delete)
    add = _one(_calls.add)
    batch = _one(_calls.batch)
    outcome = _one(_calls.outcome)
    range = _many(_calls.range)
    revert = _one(_calls.revert)
    watch = _many(_calls.watch)
    watches = _one(_holds.watches)
    drop_watch = _one(_holds.drop_watch)
    snapshot = _one(_holds.snapshot)
    snapshots = _one(_holds.snapshots)
    drop_snapshot = _one(_holds.drop_snapshot)
    usage = _one(_tenants.usage)
    set_quota = _one(_tenants.set_quota)
    quotas = _one(_tenants.quotas)
    lease = _held(_leases.lease, Lease)
    lock = _held(_leases.lock, Lock)
    publish = _one(_rooms.publish)
    request = _one(_rooms.request)
    who = _one(_rooms.who)
    members = _one(_rooms.members)
    subscribe = _subscription(_rooms.subscribe)
    append = _one(_calls.append)
    read_log = _many(_calls.read_log)
    consume = _many(_calls.consume)
    ack = _one(_calls.ack)
    reject = _one(_calls.reject)
    put_file = _one(_calls.put_file)
    get_file = _one(_calls.get_file)
    read_file = _many(_calls.read_file)
    describe_file = _one(_calls.describe_file)
    list_files = _many(_calls.list_files)
    delete_file = _one(_calls.delete_file)
    sql = _one(_calls.sql)
    search = _one(_calls.search)

    async def transaction(self, body: Callable[[Transaction], Awaitable[T]]) -> T:
        """Runs `body` and commits. After a conflict it runs again. An exception rolls back."""
        async with Stream(_native.transact(self._db), Transaction) as runs:
            async for tx in runs:
                try:
                    result, failure = await body(tx), None
                except Exception as error:  # noqa: BLE001 - It may follow from a stale read, and then the run repeats.
                    failure = error
                tx._run.end(commits=failure is None)
        if failure is not None:
            raise failure
        return result

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Self:
        await run(self._db.open())
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


def connect(endpoints: str | Iterable[str] = "127.0.0.1:7400", **options: Unpack[_calls.Options]) -> Client:
    """As `ebla.connect`. It connects with `await`, with `async with`, or at the first call."""
    return Client(endpoints, **options)
