"""Transactions."""

from __future__ import annotations

from collections.abc import Iterator

from aspen_db._base import TransactionBase, expect
from aspen_db._blocking.documents import Collection, TransactionCollection
from aspen_db._blocking.streams import scan
from aspen_db._blocking.table import Table, TransactionTable
from aspen_db._types import Data, K, V


class Transaction(TransactionBase):
    """One attempt of a transaction; see `Database.transact`.

    Reads see one consistent state, and the transaction's own writes. Writes are buffered until the
    commit.
    """

    def get(self, key: Data) -> bytes | None:
        """Return the value of a key, or None if it does not exist."""
        return self._handle.get(key).wait()

    def range(
        self,
        start: Data | None = None,
        end: Data | None = None,
        *,
        reverse: bool = False,
        limit: int | None = None,
    ) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over the keys with `start <= key < end`, and their values."""
        return scan(self._handle.range(start, end, (reverse, limit)))

    def prefix(
        self, prefix: Data, *, reverse: bool = False, limit: int | None = None
    ) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over the keys that start with a prefix, and their values."""
        return scan(self._handle.prefix(prefix, (reverse, limit)))

    def table(self, table: Table[K, V]) -> TransactionTable[K, V]:
        """Return a view of a table whose reads and writes are part of this transaction."""
        return expect(Table, table)._within(self._handle)

    def collection(self, collection: Collection) -> TransactionCollection:
        """Return a view of a collection whose reads and writes are part of this transaction."""
        return expect(Collection, collection)._within(self._handle)
