"""Snapshots."""

from __future__ import annotations

from aspen_db import _native
from aspen_db._base import expect
from aspen_db._types import D, K, V
from aspen_db.aio._documents import Collection, SnapshotCollection
from aspen_db.aio._key_reads import KeyReads
from aspen_db.aio._table import SnapshotTable, Table


class Snapshot(KeyReads):
    """A read-only view of one state, on any number of shards; see `Database.snapshot`.

    It holds no locks and needs no closing, so `with` is optional. It stays readable for as long as
    history is kept, five minutes by default. Once it has expired, reads raise ConflictError.
    """

    _handle: _native.Snapshot

    def __init__(self, native: _native.Snapshot) -> None:
        self._handle = native

    def table(self, table: Table[K, V]) -> SnapshotTable[K, V]:
        """Return a view of a table in this snapshot."""
        native = _native.SnapshotTable(self._handle, expect(Table, table)._handle)
        return SnapshotTable(native, table._codec)

    def collection(self, collection: Collection[D]) -> SnapshotCollection[D]:
        """Return a view of a collection in this snapshot. Queries fail if it did not exist yet."""
        native = expect(Collection, collection)._handle.at(self._handle)
        return SnapshotCollection(native, collection._codec)

    async def __aenter__(self) -> Snapshot:
        return self

    async def __aexit__(self, *_: object) -> None:
        pass
