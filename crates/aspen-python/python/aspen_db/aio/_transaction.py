"""Transactions."""

from __future__ import annotations

from collections.abc import AsyncIterator

from aspen_db._base import TransactionBase, expect
from aspen_db._types import Data, K, V
from aspen_db.aio._calls import wait
from aspen_db.aio._documents import Collection, TransactionCollection
from aspen_db.aio._streams import Scan
from aspen_db.aio._table import Table, TransactionTable


class Transaction(TransactionBase):
    async def get(self, key: Data) -> bytes | None:
        return await wait(self._handle.get(key))

    def range(
        self,
        start: Data | None = None,
        end: Data | None = None,
        *,
        reverse: bool = False,
        limit: int | None = None,
    ) -> AsyncIterator[tuple[bytes, bytes]]:
        return Scan(self._handle.range(start, end, (reverse, limit)))

    def prefix(
        self, prefix: Data, *, reverse: bool = False, limit: int | None = None
    ) -> AsyncIterator[tuple[bytes, bytes]]:
        return Scan(self._handle.prefix(prefix, (reverse, limit)))

    def table(self, table: Table[K, V]) -> TransactionTable[K, V]:
        return expect(Table, table)._within(self._handle)

    def collection(self, collection: Collection) -> TransactionCollection:
        return expect(Collection, collection)._within(self._handle)
