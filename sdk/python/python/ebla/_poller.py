"""Runs native calls in an event loop, without a further thread."""

import asyncio
import itertools
from typing import Any
from weakref import WeakKeyDictionary

from . import _native


class Poller:
    """The calls that wait in one loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.wakeups, self.ids = _native.Wakeups(), itertools.count()
        self.waiting: dict[int, asyncio.Future[None]] = {}
        loop.add_reader(self.wakeups.fileno(), self.wake)

    def wake(self) -> None:
        for number in self.wakeups.take():
            if (due := self.waiting.get(number)) and not due.done():
                due.set_result(None)


_pollers: WeakKeyDictionary[asyncio.AbstractEventLoop, Poller] = WeakKeyDictionary()


async def run(call: _native.Call) -> Any:
    loop = asyncio.get_running_loop()
    poller = _pollers.get(loop) or _pollers.setdefault(loop, Poller(loop))
    number = next(poller.ids)
    try:
        while (result := call.poll(poller.wakeups, number)) is None:
            due = poller.waiting[number] = loop.create_future()
            await due
        return result[0]
    finally:
        poller.waiting.pop(number, None)
        call.cancel()
