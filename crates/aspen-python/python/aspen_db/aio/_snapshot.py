"""Snapshots."""

from __future__ import annotations

from aspen_db import _native
from aspen_db._base import expect
from aspen_db._types import D, K, V
from aspen_db.aio._documents import Collection, SnapshotCollection
from aspen_db.aio._key_reads import KeyReads
from aspen_db.aio._table import SnapshotTable, Table


class Snapshot(KeyReads):
    _handle: _native.Snapshot

    def __init__(self, native: _native.Snapshot) -> None:
        self._handle = native

    def table(self, table: Table[K, V]) -> SnapshotTable[K, V]:
        native = _native.SnapshotTable(self._handle, expect(Table, table)._handle)
        return SnapshotTable(native, table._codec)

    def collection(self, collection: Collection[D]) -> SnapshotCollection[D]:
        native = expect(Collection, collection)._handle.at(self._handle)
        return SnapshotCollection(native, collection._codec)

    async def __aenter__(self) -> Snapshot:
        return self

    async def __aexit__(self, *_: object) -> None:
        pass
