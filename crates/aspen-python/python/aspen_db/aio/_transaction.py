"""Transactions."""

from __future__ import annotations

from contextlib import AbstractContextManager
from datetime import datetime

from aspen_db import _native
from aspen_db._base import expect
from aspen_db._expiry import expiry
from aspen_db._messages import TransactionQueue, native_message
from aspen_db._scope import outside
from aspen_db._types import D, Data, Duration, K, V
from aspen_db.aio._calls import buffered, must_await, wait
from aspen_db.aio._coordination import Message, Queue
from aspen_db.aio._documents import Collection, TransactionCollection
from aspen_db.aio._key_reads import KeyReads
from aspen_db.aio._table import Table, TransactionTable
from aspen_db.aio._time_series import TimeSeries, TransactionTimeSeries


class Transaction(KeyReads):
    """One attempt of a transaction; see `Database.transact`.

    Reads see the transaction's own writes. Writes are buffered until the commit. Calls that
    overlap behave as if they ran in some order, and a loop does not see its own writes.

    The attempt whose result or exception reaches the caller has read one consistent state. On
    several shards, an earlier attempt can see each shard at a different time before it is retried.
    Reads from `Database.snapshot` always see one state.
    """

    _handle: _native.Transaction

    def __init__(self, native: _native.Transaction) -> None:
        self._handle = native

    @buffered
    def put(
        self,
        key: Data,
        value: Data,
        *,
        ttl: Duration | None = None,
        expires_at: datetime | None = None,
        keep_ttl: bool = False,
    ) -> None:
        """Set the value of a key; see `Database.put`."""
        self._handle.put(key, value, expiry(ttl, expires_at, keep_ttl))

    @buffered
    def delete(self, key: Data) -> None:
        """Delete a key if it exists."""
        self._handle.delete(key)

    @buffered
    def delete_prefix(self, prefix: Data) -> None:
        """Delete every key that starts with a prefix."""
        self._handle.delete_prefix(prefix)

    @must_await
    async def add(self, key: Data, delta: int = 1) -> int:
        """Add to the integer in a key, and return the sum; see `Database.add`."""
        return await wait(self._handle.add(key, delta))

    def outside(self) -> AbstractContextManager[None]:
        """Allow calls through other handles within a `with` block, which otherwise fail.

        They are not part of the transaction: their reads are not checked at its commit, and their
        writes happen in every attempt, even one that fails.
        """
        return outside()

    def table(self, table: Table[K, V]) -> TransactionTable[K, V]:
        """Return a view of a table whose reads and writes are part of this transaction."""
        return expect(Table, table)._within(self._handle)

    def collection(self, collection: Collection[D]) -> TransactionCollection[D]:
        """Return a view of a collection whose reads and writes are part of this transaction."""
        return expect(Collection, collection)._within(self._handle)

    def queue(self, queue: Queue) -> TransactionQueue:
        """Return a view of a queue whose messages are sent when this transaction commits."""
        return TransactionQueue(expect(Queue, queue)._handle, self._handle)

    @must_await
    async def ack(self, message: Message) -> None:
        """Acknowledge a message when this transaction commits, so that its writes happen once.

        Raises ConflictError if the message has been delivered again.
        """
        await wait(native_message(message).ack_in(self._handle))

    @must_await
    async def cancel(self, queue: Queue, message: str | int) -> bool:
        """Remove a waiting message when this transaction commits; see `Queue.cancel`."""
        return await wait(expect(Queue, queue)._handle.cancel_in(self._handle, str(message)))

    def time_series(self, collection: TimeSeries) -> TransactionTimeSeries:
        """Return a view of time series whose points are stored when this transaction commits."""
        return TransactionTimeSeries(expect(TimeSeries, collection)._handle, self._handle)
