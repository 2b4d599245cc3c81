"""The API of `aspen_db` for asyncio. Exceptions and plain data types are in `aspen_db`.

Methods that wait are coroutines, and scans and watches are asynchronous iterators. A cancelled
write is applied either completely or not at all.
"""

from aspen_db._messages import TransactionQueue
from aspen_db.aio._coordination import Election, Guard, Message, Queue
from aspen_db.aio._database import Database, connect, memory, open
from aspen_db.aio._documents import Collection, SnapshotCollection, TransactionCollection
from aspen_db.aio._snapshot import Snapshot
from aspen_db.aio._streams import Feed, Watch
from aspen_db.aio._table import SnapshotTable, Table, TransactionTable
from aspen_db.aio._time_series import TimeSeries, TransactionTimeSeries
from aspen_db.aio._transaction import Transaction

__all__ = [
    "Collection",
    "Database",
    "Election",
    "Feed",
    "Guard",
    "Message",
    "Queue",
    "Snapshot",
    "SnapshotCollection",
    "SnapshotTable",
    "Table",
    "TimeSeries",
    "Transaction",
    "TransactionCollection",
    "TransactionQueue",
    "TransactionTable",
    "TransactionTimeSeries",
    "Watch",
    "connect",
    "memory",
    "open",
]
