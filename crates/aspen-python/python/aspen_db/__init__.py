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
from aspen_db._blocking.streams import Watch
from aspen_db._blocking.table import SnapshotTable, Table, TransactionTable
from aspen_db._blocking.time_series import TimeSeries
from aspen_db._blocking.transaction import Transaction
from aspen_db._native import VERSION as _VERSION
from aspen_db._query import Condition, Field, Index, field
from aspen_db._samples import Point, Sample
from aspen_db._types import Change, Data, Document, Duration, QueueStatus, Rows
from aspen_db.errors import (
    ClosedError,
    ConflictError,
    CorruptError,
    DeniedError,
    Error,
    ForkError,
    InternalError,
    InvalidError,
    OutcomeUnknownError,
    UnavailableError,
)

__all__ = [
    "BackupReport",
    "Change",
    "ClosedError",
    "Collection",
    "Condition",
    "ConflictError",
    "CorruptError",
    "Data",
    "Database",
    "DeniedError",
    "Document",
    "Duration",
    "Election",
    "Error",
    "Field",
    "ForkError",
    "Guard",
    "Index",
    "InternalError",
    "InvalidError",
    "Message",
    "OutcomeUnknownError",
    "Point",
    "Queue",
    "QueueStatus",
    "Rows",
    "Sample",
    "Snapshot",
    "SnapshotCollection",
    "SnapshotTable",
    "Table",
    "TimeSeries",
    "Transaction",
    "TransactionCollection",
    "TransactionTable",
    "UnavailableError",
    "Watch",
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
