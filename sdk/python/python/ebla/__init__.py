"""Client for the Ebla database. `ebla.aio` has the same calls for asyncio.

db = ebla.connect("127.0.0.1:7400")
db.set("towns", "ebla", b"3500 BC")
"""

import pkgutil

from . import aio
from ._batch import Batch
from ._blocking import Client, Lease, Lock, Stream, Subscription, Transaction, connect
from ._tuples import pack, unpack
from ._types import (
    Delivery,
    EblaError,
    Event,
    File,
    Highlight,
    Hit,
    Hold,
    Joined,
    Left,
    LogMessage,
    ManyRows,
    Member,
    Missed,
    Part,
    Range,
    Reverted,
    RoomMessage,
    RoomUpdate,
    Row,
    SearchResult,
    Snapshot,
    SqlResult,
    Usage,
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
    "Hold",
    "Joined",
    "Lease",
    "Left",
    "Lock",
    "LogMessage",
    "ManyRows",
    "Member",
    "Missed",
    "Part",
    "Range",
    "Reverted",
    "RoomMessage",
    "RoomUpdate",
    "Row",
    "SearchResult",
    "Snapshot",
    "SqlResult",
    "Stream",
    "Subscription",
    "Transaction",
    "Usage",
    "Who",
    "Written",
    "aio",
    "connect",
    "pack",
    "unpack",
]
