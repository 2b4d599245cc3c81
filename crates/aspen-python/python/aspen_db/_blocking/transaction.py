"""Transactions."""

from __future__ import annotations

from aspen_db import _native
from aspen_db._base import TransactionBase, expect
from aspen_db._blocking.documents import Collection, TransactionCollection
from aspen_db._blocking.key_reads import KeyReads
from aspen_db._blocking.table import Table, TransactionTable
from aspen_db._types import K, V


class Transaction(TransactionBase, KeyReads):
    """One attempt of a transaction; see `Database.transact`.

    Reads see the transaction's own writes. Writes are buffered until the commit.

    The attempt whose result or exception reaches the caller has read one consistent state. On
    several shards, an earlier attempt can see each shard at a different time before it is retried.
    Reads from `Database.snapshot` always see one state.
    """

    _handle: _native.Transaction

    def table(self, table: Table[K, V]) -> TransactionTable[K, V]:
        """Return a view of a table whose reads and writes are part of this transaction."""
        return expect(Table, table)._within(self._handle)

    def collection(self, collection: Collection) -> TransactionCollection:
        """Return a view of a collection whose reads and writes are part of this transaction."""
        return expect(Collection, collection)._within(self._handle)
