"""Aspen: an ordered, transactional key-value store, embedded or replicated.

Start with `open`, `connect` or `memory`. `aspen_db.aio` has the same API for asyncio.
"""

import importlib
from typing import TYPE_CHECKING

from aspen_db._backups import BackupReport
from aspen_db._blocking.coordination import Election, Guard, Message, Queue
from aspen_db._blocking.database import Database, connect, memory, open
from aspen_db._blocking.documents import Collection, SnapshotCollection, TransactionCollection
from aspen_db._blocking.snapshot import Snapshot
from aspen_db._blocking.streams import Feed, Watch
from aspen_db._blocking.table import SnapshotTable, Table, TransactionTable
from aspen_db._blocking.time_series import TimeSeries, TransactionTimeSeries
from aspen_db._blocking.transaction import Transaction
from aspen_db._feed import Batch
from aspen_db._messages import DeadLetter, QueueCounts, TransactionQueue
from aspen_db._native import VERSION as _VERSION
from aspen_db._query import Condition, Field, Index, field
from aspen_db._samples import Group, Point, Sample, Window
from aspen_db._types import Change, Data, Document, Duration, Page, Progress, QueueStatus, Rows
from aspen_db.errors import (
    ClosedError,
    ConflictError,
    ContentionError,
    CorruptError,
    DeniedError,
    DuplicateError,
    Error,
    ForkError,
    HistoryExpiredError,
    InternalError,
    InvalidError,
    LeaseLostError,
    OutcomeUnknownError,
    SqlWarning,
    TransactionExpiredError,
    UnavailableError,
)

__all__ = [
    "BackupReport",
    "Batch",
    "Change",
    "ClosedError",
    "Collection",
    "Condition",
    "ConflictError",
    "ContentionError",
    "CorruptError",
    "Data",
    "Database",
    "DeadLetter",
    "DeniedError",
    "Document",
    "DuplicateError",
    "Duration",
    "Election",
    "Error",
    "Feed",
    "Field",
    "ForkError",
    "Group",
    "Guard",
    "HistoryExpiredError",
    "Index",
    "InternalError",
    "InvalidError",
    "LeaseLostError",
    "Message",
    "OutcomeUnknownError",
    "Page",
    "Point",
    "Progress",
    "Queue",
    "QueueCounts",
    "QueueStatus",
    "Rows",
    "Sample",
    "Snapshot",
    "SnapshotCollection",
    "SnapshotTable",
    "SqlWarning",
    "Table",
    "TimeSeries",
    "Transaction",
    "TransactionCollection",
    "TransactionExpiredError",
    "TransactionQueue",
    "TransactionTable",
    "TransactionTimeSeries",
    "UnavailableError",
    "Watch",
    "Window",
    "connect",
    "field",
    "memory",
    "open",
]

__version__ = _VERSION

if TYPE_CHECKING:
    from aspen_db import aio as aio
else:

    def __getattr__(name: str) -> object:
        # On first use, so that blocking programs do not import asyncio.
        if name == "aio":
            return importlib.import_module("aspen_db.aio")
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
