"""The client whose calls block their thread. They release the GIL, and Ctrl-C interrupts them."""

import functools
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Generic, ParamSpec, Self, TypeVar, Unpack

from . import _calls, _holds, _leases, _native, _rooms, _tenants
from ._batch import Writes
from ._types import BaseLease, BaseLock, Holder, RoomMessage, RoomUpdate

P = ParamSpec("P")
T = TypeVar("T")


class Stream(Generic[T]):
    """An iterator that is open from the start. Any thread may close it."""

    def __init__(self, items: _native.Stream, convert: Callable[[Any], T]) -> None:
        self._items, self._convert = items, convert
        items.open().wait()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        if (item := self._items.buffered()) is None and (item := self._items.next().wait()) is None:
            raise StopIteration
        return self._convert(item)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._items.close()


def _one(begin: Callable[P, _calls.One[T]]) -> Callable[P, T]:
    @functools.wraps(begin)
    def method(*args: P.args, **kwargs: P.kwargs) -> T:
        call, convert = begin(*args, **kwargs)
        return convert(call.wait())

    return method


def _many(begin: Callable[P, _calls.Many[T]]) -> Callable[P, Stream[T]]:
    @functools.wraps(begin)
    def method(*args: P.args, **kwargs: P.kwargs) -> Stream[T]:
        return Stream(*begin(*args, **kwargs))

    return method


class Subscription(Stream[RoomMessage], _rooms.Subscriber):
    """The messages of rooms. Any thread may join and leave, also while another one reads."""

    join = _one(_rooms.join)
    leave = _one(_rooms.leave)

    def __init__(self, subscriber: _native.Subscriber) -> None:
        super().__init__(subscriber.updates, _rooms.update)
        self._subscriber = subscriber
        self._updates: Stream[RoomUpdate] = Stream(self._items, self._convert)

    def __next__(self) -> RoomMessage:
        while not isinstance(update := next(self._updates), RoomMessage):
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

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, failure: BaseException | None, _traceback: object) -> None:
        with _leases.leaving(failure):
            self._release()


class Lease(_Holder, BaseLease):
    """A lease that renews itself. With its secret `id`, other processes can attach rows too."""

    revoke = _one(_leases.revoke)


class Lock(_Holder, BaseLock):
    """A lock that renews itself. Its `fence` is greater than that of every earlier holder."""

    unlock = _one(_leases.unlock)


def _held(begin: Callable[P, _native.Call], kind: Callable[[Any], T]) -> Callable[P, T]:
    @functools.wraps(begin)
    def method(*args: P.args, **kwargs: P.kwargs) -> T:
        return kind(begin(*args, **kwargs).wait())

    return method


class Transaction(Writes):
    """One run of a transaction."""

    get = _one(_calls.get_within)
    range = _one(_calls.range_within)


class Client(_calls.Base):
    """A connection to a cluster. Threads and forked processes can share it."""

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

    def transaction(self, body: Callable[[Transaction], T]) -> T:
        """Runs `body` and commits. After a conflict it runs again. An exception rolls back."""
        with Stream(_native.transact(self._db), Transaction) as runs:
            for tx in runs:
                try:
                    result, failure = body(tx), None
                    if isinstance(result, Awaitable):
                        raise TypeError("the function of the transaction is async: use ebla.aio")
                except Exception as error:  # noqa: BLE001 - It may follow from a stale read, and then the run repeats.
                    failure = error
                tx._run.end(commits=failure is None)
        if failure is not None:
            raise failure
        return result

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def connect(endpoints: str | Iterable[str] = "127.0.0.1:7400", **options: Unpack[_calls.Options]) -> Client:
    """Connects to a cluster by the addresses of any of its masters or tablet servers."""
    client = Client(endpoints, **options)
    client._db.open().wait()
    return client
