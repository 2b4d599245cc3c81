"""Collections of documents."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Generic
from weakref import WeakValueDictionary

from aspen_db import _native
from aspen_db._codec import DocumentCodec, decode_cursor, id_text
from aspen_db._query import Index, Where
from aspen_db._scope import must_await, warn_if_in_transaction
from aspen_db._types import D, Document, Id, Page, Progress, several
from aspen_db.aio._attempts import transact
from aspen_db.aio._bulk import run_bulk
from aspen_db.aio._calls import acquiring, wait
from aspen_db.aio._streams import Feed, Mapped, Scan
from aspen_db.errors import InvalidError

# A transaction's concurrent updates of one document would overwrite each other.
_updating: WeakValueDictionary[tuple[_native.Transaction, str], asyncio.Lock]
_updating = WeakValueDictionary()


class _DocumentReads(Generic[D]):
    def __init__(self, native: _native.Collection, codec: DocumentCodec[D]) -> None:
        self._handle = native
        self._codec = codec
        self._query = codec.translation.query

    async def get(self, id: Id) -> D | None:
        [document] = await self.get_many([id])
        return document

    async def get_many(self, ids: Iterable[Id]) -> list[D | None]:
        call = self._handle.get_many([id_text(id) for id in several(ids)])
        return self._codec.decode_each(await wait(call))

    def find(
        self,
        where: Where = None,
        *,
        order_by: str | Iterable[str] = (),
        limit: int | None = None,
        index: str | None = None,
    ) -> AsyncIterator[D]:
        cursor = self._using(index).find(self._query(where, order_by, limit, index))
        return Mapped(self._codec.decode, Scan(cursor))

    async def find_one(
        self, where: Where = None, *, order_by: str | Iterable[str] = (), index: str | None = None
    ) -> D | None:
        return await anext(self.find(where, order_by=order_by, limit=1, index=index), None)

    async def count(self, where: Where = None, *, index: str | None = None) -> int:
        return await wait(self._using(index).count(self._query(where, (), None, index)))

    async def explain(
        self,
        where: Where = None,
        *,
        order_by: str | Iterable[str] = (),
        limit: int | None = None,
        index: str | None = None,
    ) -> str:
        return await wait(self._using(index).explain(self._query(where, order_by, limit, index)))

    def _using(self, index: str | None) -> _native.Collection:
        return self._handle if index is None else self._handle.using_index(index)


class SnapshotCollection(_DocumentReads[D]):
    pass


class _Documents(_DocumentReads[D]):
    async def insert(self, document: D | Mapping[str, Any], *, id: Id | None = None) -> str:
        self._before("insert")
        [inserted] = await wait(self._handle.insert_many([self._encode(document, id)]))
        return inserted

    async def insert_many(self, documents: Iterable[D | Mapping[str, Any]]) -> list[str]:
        self._before("insert_many")
        batch = [self._encode(document, None) for document in documents]
        return await wait(self._handle.insert_many(batch))

    async def put(self, id: Id, document: D | Mapping[str, Any]) -> None:
        self._before("put")
        await wait(self._handle.put(id_text(id), self._encode(document, id)[1]))

    async def delete(self, id: Id) -> bool:
        self._before("delete")
        return await wait(self._handle.delete(id_text(id)))

    def _encode(self, document: object, id: Id | None) -> tuple[str, Any]:
        return self._codec.encode(document, id, self._handle.generate_id)

    def _before(self, write: str) -> None:
        if isinstance(self, Collection):
            warn_if_in_transaction(f"tx.collection(collection).{write}")


class TransactionCollection(_Documents[D]):
    _tx: _native.Transaction

    # Type checkers would lose `D` in these assignments.
    if not TYPE_CHECKING:
        insert = must_await(_Documents.insert)
        insert_many = must_await(_Documents.insert_many)
        put = must_await(_Documents.put)
        delete = must_await(_Documents.delete)

    @must_await
    async def update(self, id: Id, change: Callable[[D], D | None]) -> D | None:
        return await self._revise(id, lambda stored: self._codec.changed(stored, change))

    @must_await
    async def patch(self, id: Id, patch: Mapping[str, Any] | list[Any]) -> D | None:
        return await self._revise(id, lambda stored: self._codec.patched(stored, patch))

    async def _revise(self, id: Id, revise: Callable[[Document], Document]) -> D | None:
        async with _updating.setdefault((self._tx, id_text(id)), asyncio.Lock()):
            [stored] = await wait(self._handle.get_many([id_text(id)]))
            if stored is None:
                return None
            revised = revise(stored)
            await wait(self._handle.put(id_text(id), revised))
        return self._codec.decode(revised)


class Collection(_Documents[D]):
    def __init__(
        self, db: _native.Database, native: _native.Collection, codec: DocumentCodec[D]
    ) -> None:
        super().__init__(native.filling_id_field() if codec.fills_id else native, codec)
        self._db = db

    @acquiring
    async def watch(
        self, *, after: str | None = None, initial: bool = False, previous: bool = False
    ) -> Feed[str, D]:
        return Feed(await wait(self._handle.watch((after, initial, previous))), self._codec.decode)

    async def snapshot_and_watch(self) -> tuple[AsyncIterator[D], Feed[str, D]]:
        current, later = await wait(self._handle.snapshot_and_watch())
        return SnapshotCollection(current, self._codec).find(), Feed(later, self._codec.decode)

    async def find_page(
        self,
        where: Where = None,
        *,
        order_by: str | Iterable[str] = (),
        size: int = 100,
        after: str | None = None,
        index: str | None = None,
        live: bool = False,
    ) -> Page[D]:
        query = self._query(where, order_by, None, index)
        call = self._using(index).find_page(query, size, decode_cursor(after), live)
        return self._codec.decode_page(*await wait(call))

    async def update(self, id: Id, change: Callable[[D], D | None]) -> D | None:
        instead = "tx.collection(collection).update"
        return await transact(self._db, lambda tx: self._within(tx).update(id, change), instead)

    async def patch(self, id: Id, patch: Mapping[str, Any] | list[Any]) -> D | None:
        instead = "tx.collection(collection).patch"
        return await transact(self._db, lambda tx: self._within(tx).patch(id, patch), instead)

    async def update_where(
        self,
        where: Where,
        patch: Mapping[str, Any] | list[Any],
        *,
        name: str | None = None,
        progress: Callable[[Progress], object] | None = None,
    ) -> Progress:
        run = self._bulk(where, name)
        return await run_bulk(self._db, run, lambda old: self._codec.patched(old, patch), progress)

    async def delete_where(
        self,
        where: Where,
        *,
        name: str | None = None,
        progress: Callable[[Progress], object] | None = None,
    ) -> Progress:
        run = self._handle.bulk((self._codec.translation.strictly(where), [], None), name)
        return await run_bulk(self._db, run, None, progress)

    async def rewrite(
        self,
        function: Callable[[Document], None],
        where: Where = None,
        *,
        name: str | None = None,
        progress: Callable[[Progress], object] | None = None,
    ) -> Progress:
        run = self._bulk(where, name)
        return await run_bulk(
            self._db, run, lambda old: self._codec.rewritten(old, function), progress
        )

    def _bulk(self, where: Where, name: str | None) -> _native.BulkRun:
        return self._handle.bulk(self._query(where, (), None, None), name)

    async def set_schema(self, schema: dict[str, Any] | None) -> None:
        await wait(self._handle.set_schema(schema))

    async def rebuild_columns(self) -> None:
        await wait(self._handle.rebuild_columns())

    async def drop_index(self, name: str) -> None:
        await wait(self._handle.drop_index(name))

    def _within(self, tx: _native.Transaction) -> TransactionCollection[D]:
        view = TransactionCollection(self._handle.within(tx), self._codec)
        view._tx = tx
        return view


async def open_collection(
    db: _native.Database,
    name: str,
    codec: DocumentCodec[D],
    indexes: Iterable[Index],
    schema: dict[str, Any] | None,
    placement: str | None,
) -> Collection[D]:
    codec.translation.declare(indexes)
    while True:
        call = _native.Collection.open(db, name, codec.translation.indexes, schema, placement)
        try:
            native = await wait(call)
        except InvalidError as error:
            codec.translation.keep_existing_index(error)
        else:
            codec.translation.warn_of_outdated_indexes()
            codec.translation.has_had_field = native.has_had_field
            return Collection(db, native, codec)
