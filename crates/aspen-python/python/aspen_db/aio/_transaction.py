"""Transactions."""

from __future__ import annotations

from aspen_db import _native
from aspen_db._base import TransactionBase, expect
from aspen_db._types import K, V
from aspen_db.aio._documents import Collection, TransactionCollection
from aspen_db.aio._key_reads import KeyReads
from aspen_db.aio._table import Table, TransactionTable


class Transaction(TransactionBase, KeyReads):
    _handle: _native.Transaction

    def table(self, table: Table[K, V]) -> TransactionTable[K, V]:
        return expect(Table, table)._within(self._handle)

    def collection(self, collection: Collection) -> TransactionCollection:
        return expect(Collection, collection)._within(self._handle)
