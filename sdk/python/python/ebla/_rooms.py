"""The calls of rooms, in the form of those in `_calls`."""

from collections.abc import Callable
from typing import Any, NamedTuple

from . import _native
from ._calls import Base, One
from ._types import Data, Duration, Joined, Left, Member, Missed, RoomMessage, RoomUpdate, Who, encode, milliseconds


class Selection(NamedTuple):
    """Rooms and a prefix, with the options of them all."""

    rooms: list[bytes]
    prefix: bytes | None
    group: str | None
    state: bytes = b""
    presence: bool = False


class Subscriber:
    """What the subscriptions of the two clients share."""

    _subscriber: _native.Subscriber


def _names(room: Data | None, rooms: tuple[Data, ...], prefix: Data | None) -> tuple[list[bytes], bytes | None]:
    return [*map(encode, rooms if room is None else (room, *rooms))], None if prefix is None else encode(prefix)


def _message(fields: Any, rejoined: bool = False) -> RoomMessage:
    room, body, seq, sender, reply_to = fields
    message = RoomMessage(room, body, seq, rejoined)
    message.sender, message.reply_to = sender, reply_to
    return message


_UPDATES: dict[str, Callable[[Any], RoomUpdate]] = {
    "message": lambda fields: _message(*fields),
    "missed": lambda fields: Missed(*map(frozenset, fields)),
    "joined": lambda fields: Joined(Member._make(fields)),
    "left": lambda fields: Left(Member._make(fields)),
}


def update(item: Any) -> Any:
    """Converts an item of a subscriber's stream to a `RoomUpdate`."""
    kind, fields = item
    return _UPDATES[kind](fields)


def publish(self: Base, /, room: Data, message: Data) -> One[int]:
    """Sends a message to a room, and counts the subscribers."""
    return _native.publish(self._db, encode(room), encode(message)), int


def request(self: Base, /, room: Data, message: Data, *, timeout: Duration | None = None) -> One[RoomMessage]:
    """Publishes a request, and returns the first reply. If nobody listens, it fails at once with NO_SUBSCRIBERS."""
    timeout_ms = None if timeout is None else milliseconds(timeout)
    return _native.request(self._db, encode(room), encode(message), timeout_ms), _message


def who(self: Base, /, room: Data) -> One[Who]:
    """Counts the subscribers of a room and of its groups."""
    return _native.who(self._db, encode(room)), Who._make


def members(self: Base, /, room: Data) -> One[list[Member]]:
    """Lists all members of a room."""
    return _native.members(self._db, encode(room)), lambda found: [*map(Member._make, found)]


def subscribe(
    self: Base,
    /,
    room: Data | None = None,
    *rooms: Data,
    prefix: Data | None = None,
    group: str | None = None,
    state: Data = b"",
    presence: bool = False,
) -> _native.Subscriber:
    """Opens a subscription, and rejoins after a lost connection. The arguments are those of `Subscription.join`."""
    return _native.subscribe(self._db, Selection(*_names(room, rooms, prefix), group, encode(state), presence))


def join(
    self: Subscriber,
    /,
    room: Data | None = None,
    *rooms: Data,
    prefix: Data | None = None,
    group: str | None = None,
    state: Data = b"",
    presence: bool = False,
) -> One[None]:
    """Joins rooms, and all rooms below a `prefix` that ends with `/`. Each message goes to one member of a `group`.

    Other members see the `state`. With `presence`, `updates` tells who joins and leaves. Joining again replaces both.
    After an error or a cancellation, some of the rooms may be joined.
    """
    selection = Selection(*_names(room, rooms, prefix), group, encode(state), presence)
    return self._subscriber.join(selection), lambda _: None


def leave(
    self: Subscriber, /, room: Data | None = None, *rooms: Data, prefix: Data | None = None, group: str | None = None
) -> One[None]:
    """Leaves what was joined with these arguments. Messages that are already on their way still arrive."""
    return self._subscriber.leave(Selection(*_names(room, rooms, prefix), group)), lambda _: None
