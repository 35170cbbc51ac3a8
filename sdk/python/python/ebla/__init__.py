"""Client for the Ebla database. `ebla.aio` has the same calls for asyncio.

db = ebla.connect("127.0.0.1:7400")
db.set("towns", "ebla", b"3500 BC")
"""

import pkgutil

from . import aio
from ._batch import Batch
from ._blocking import Client, Stream, Subscription, Transaction, connect
from ._tuples import pack, unpack
from ._types import (
    Delivery,
    EblaError,
    Event,
    File,
    Highlight,
    Hit,
    Joined,
    Left,
    LogMessage,
    ManyRows,
    Member,
    Missed,
    Range,
    Reverted,
    RoomMessage,
    RoomUpdate,
    Row,
    SearchResult,
    SqlResult,
    Who,
    Written,
)

# Generated gRPC stubs are the package `ebla.v1`, in another directory.
__path__ = pkgutil.extend_path(__path__, __name__)

__all__ = [
    "Batch",
    "Client",
    "Delivery",
    "EblaError",
    "Event",
    "File",
    "Highlight",
    "Hit",
    "Joined",
    "Left",
    "LogMessage",
    "ManyRows",
    "Member",
    "Missed",
    "Range",
    "Reverted",
    "RoomMessage",
    "RoomUpdate",
    "Row",
    "SearchResult",
    "SqlResult",
    "Stream",
    "Subscription",
    "Transaction",
    "Who",
    "Written",
    "aio",
    "connect",
    "pack",
    "unpack",
]
