"""Transactions."""

from __future__ import annotations

from aspen_db import _native
from aspen_db._base import TransactionBase, expect
from aspen_db._messages import TransactionQueue, native_message
from aspen_db._scope import must_await
from aspen_db._types import D, Data, K, V
from aspen_db.aio._calls import wait
from aspen_db.aio._coordination import Message, Queue
from aspen_db.aio._documents import Collection, TransactionCollection
from aspen_db.aio._key_reads import KeyReads
from aspen_db.aio._table import Table, TransactionTable
from aspen_db.aio._time_series import TimeSeries, TransactionTimeSeries


class Transaction(TransactionBase, KeyReads):
    _handle: _native.Transaction

    @must_await
    async def add(self, key: Data, delta: int = 1) -> int:
        return await wait(self._handle.add(key, delta))

    def table(self, table: Table[K, V]) -> TransactionTable[K, V]:
        return expect(Table, table)._within(self._handle)

    def collection(self, collection: Collection[D]) -> TransactionCollection[D]:
        return expect(Collection, collection)._within(self._handle)

    def queue(self, queue: Queue) -> TransactionQueue:
        return TransactionQueue(expect(Queue, queue)._handle, self._handle)

    @must_await
    async def ack(self, message: Message) -> None:
        await wait(native_message(message).ack_in(self._handle))

    @must_await
    async def cancel(self, queue: Queue, message: str | int) -> bool:
        return await wait(expect(Queue, queue)._handle.cancel_in(self._handle, str(message)))

    def time_series(self, collection: TimeSeries) -> TransactionTimeSeries:
        return TransactionTimeSeries(expect(TimeSeries, collection)._handle, self._handle)
