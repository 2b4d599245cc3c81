"""Collections of documents."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from typing import Any

from aspen_db import _native
from aspen_db._base import changed
from aspen_db._query import Where
from aspen_db._types import Document, as_list
from aspen_db.aio._attempts import transact
from aspen_db.aio._calls import wait
from aspen_db.aio._streams import Scan


class _DocumentReads:
    def __init__(self, native: _native.Collection) -> None:
        self._handle = native

    async def get(self, id: str) -> Document | None:
        return await wait(self._handle.get(id))

    def find(
        self, where: Where = None, *, order_by: str | Iterable[str] = (), limit: int | None = None
    ) -> AsyncIterator[Document]:
        return Scan(self._handle.find((where, as_list(order_by), limit)))

    async def count(self, where: Where = None) -> int:
        return await wait(self._handle.count((where, [], None)))

    async def explain(
        self, where: Where = None, *, order_by: str | Iterable[str] = (), limit: int | None = None
    ) -> str:
        return await wait(self._handle.explain((where, as_list(order_by), limit)))


class SnapshotCollection(_DocumentReads):
    pass


class _Documents(_DocumentReads):
    async def insert(self, document: Mapping[str, Any], *, id: str | None = None) -> str:
        return await wait(self._handle.insert(id, document))

    async def put(self, id: str, document: Mapping[str, Any]) -> None:
        await wait(self._handle.put(id, document))

    async def delete(self, id: str) -> bool:
        return await wait(self._handle.delete(id))


class TransactionCollection(_Documents):
    async def update(self, id: str, change: Callable[[Document], None]) -> Document | None:
        document = await wait(self._handle.get(id))
        if document is not None:
            await wait(self._handle.put(id, changed(document, change)))
        return document


class Collection(_Documents):
    def __init__(self, db: _native.Database, native: _native.Collection) -> None:
        super().__init__(native)
        self._db = db

    async def update(self, id: str, change: Callable[[Document], None]) -> Document | None:
        return await transact(self._db, lambda tx: self._within(tx).update(id, change))

    async def rebuild_columns(self) -> None:
        await wait(self._handle.rebuild_columns())

    async def drop_index(self, name: str) -> None:
        await wait(self._handle.drop_index(name))

    def _within(self, tx: _native.Transaction) -> TransactionCollection:
        return TransactionCollection(self._handle.within(tx))
