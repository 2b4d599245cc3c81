"""Tables."""

from __future__ import annotations

from collections.abc import (
    AsyncIterator,
    Iterable,
)
from datetime import datetime
from operator import itemgetter
from typing import Any, Generic, overload

from aspen_db import _native
from aspen_db._base import TransactionTableBase, entries_of
from aspen_db._codec import TableCodec, warn_of_string_keys
from aspen_db._expiry import expiry, new_expiry
from aspen_db._scope import must_await, warn_if_in_transaction
from aspen_db._types import MISSING, Duration, K, T, V, several
from aspen_db.aio._attempts import transact
from aspen_db.aio._calls import acquiring, wait
from aspen_db.aio._streams import Feed, Mapped, Scan


class _TableReads(Generic[K, V]):
    _handle: _native.Table | _native.TransactionTable | _native.SnapshotTable
    _codec: TableCodec[V]

    @overload
    async def get(self, key: K, /) -> V | None: ...

    @overload
    async def get(self, key: K, /, default: V | T) -> V | T: ...

    async def get(self, key: K, /, default: Any = None) -> Any:
        found = await wait(self._handle.get(key))
        return self._codec.decode(found[0]) if found else default

    async def get_many(self, keys: Iterable[K], default: Any = None) -> list[V | Any]:
        values = await wait(self._handle.get_many(several(keys)))
        return [self._codec.decode(found[0]) if found else default for found in values]

    async def count(self) -> int:
        return await wait(self._handle.count())

    def range(
        self,
        start: K | None = None,
        end: K | None = None,
        *,
        reverse: bool = False,
        limit: int | None = None,
    ) -> AsyncIterator[tuple[K, V]]:
        return self._entries(self._handle.range(start, end, (reverse, limit)))

    def prefix(
        self, first: object, *more: object, reverse: bool = False, limit: int | None = None
    ) -> AsyncIterator[tuple[K, V]]:
        leading = [first, *more]
        entries = self._entries(self._handle.prefix(leading, (reverse, limit)))
        if limit != 0 and self._codec.may_mean_starts_with(leading):
            return _CheckedPrefix(self, entries, first)
        return entries

    def starts_with(
        self, prefix: str | bytes, *, reverse: bool = False, limit: int | None = None
    ) -> AsyncIterator[tuple[K, V]]:
        return self._entries(self._handle.starts_with(prefix, (reverse, limit)))

    def _entries(self, cursor: _native.Cursor[tuple[Any, Any]]) -> AsyncIterator[tuple[K, V]]:
        return Mapped(self._codec.decode_entry, Scan(cursor)) if self._codec.model else Scan(cursor)

    def items(self) -> AsyncIterator[tuple[K, V]]:
        return self.range()

    def keys(self) -> AsyncIterator[K]:
        """Return the keys, in order."""
        return Mapped(itemgetter(0), self.range())

    def values(self) -> AsyncIterator[V]:
        return Mapped(itemgetter(1), self.range())

    def __aiter__(self) -> AsyncIterator[K]:
        return self.keys()


class _CheckedPrefix(AsyncIterator[T]):
    """A scan of tuple keys that warns if it is empty, and `starts_with` would not be."""

    def __init__(
        self, table: _TableReads[Any, Any], entries: AsyncIterator[T], first: object
    ) -> None:
        self._table, self._entries, self._first = table, entries, first

    async def __anext__(self) -> T:
        async for entry in self._entries:
            self._table._codec.has_tuple_keys = True
            return entry
        if not self._table._codec.has_tuple_keys:
            async for _ in Scan(self._table._handle.starts_with(self._first, (False, 1))):
                warn_of_string_keys()
        raise StopAsyncIteration


class SnapshotTable(_TableReads[K, V]):
    def __init__(self, native: _native.SnapshotTable, codec: TableCodec[V]) -> None:
        self._handle = native
        self._codec = codec


class TransactionTable(TransactionTableBase[K, V], _TableReads[K, V]):
    _handle: _native.TransactionTable

    @must_await
    async def add(self, key: K, delta: int = 1) -> int:
        return await wait(self._handle.add(key, delta))

    @must_await
    async def pop(self, key: K, default: Any = MISSING) -> Any:
        return self._pop(key, await wait(self._handle.get(key)), default)

    @must_await
    async def setdefault(self, key: K, default: Any = None) -> V:
        return self._setdefault(key, await wait(self._handle.get(key)), default)

    @must_await
    async def popitem(self) -> tuple[K, V]:
        async for key, value in self.range(reverse=True, limit=1):
            self.delete(key)
            return (key, value)
        raise KeyError("the table is empty")


class Table(_TableReads[K, V]):
    _handle: _native.Table

    def __init__(self, db: _native.Database, name: str, model: Any = None) -> None:
        self._db = db
        self._codec = TableCodec(name, model)
        self._handle = _native.Table(db, name)
        self.name = name

    async def put(
        self,
        key: K,
        value: V,
        *,
        ttl: Duration | None = None,
        expires_at: datetime | None = None,
        keep_ttl: bool = False,
    ) -> None:
        warn_if_in_transaction("tx.table(table).put")
        await wait(
            self._handle.put(key, self._codec.encode(value), expiry(ttl, expires_at, keep_ttl))
        )

    async def put_if_absent(
        self, key: K, value: V, *, ttl: Duration | None = None, expires_at: datetime | None = None
    ) -> bool:
        warn_if_in_transaction("tx.table(table).setdefault")
        return await wait(
            self._handle.put_if_absent(key, self._codec.encode(value), expiry(ttl, expires_at))
        )

    async def ttl(self, key: K) -> float | None:
        return await wait(self._handle.ttl(key))

    async def expire(
        self, key: K, ttl: Duration | None = None, *, expires_at: datetime | None = None
    ) -> bool:
        warn_if_in_transaction("tx.table(table).put")
        return await wait(self._handle.expire(key, new_expiry(ttl, expires_at)))

    async def persist(self, key: K) -> bool:
        warn_if_in_transaction("tx.table(table).put")
        return await wait(self._handle.expire(key, None))

    async def add(self, key: K, delta: int = 1) -> int:
        warn_if_in_transaction("tx.table(table).add")
        return await wait(self._handle.add(key, delta))

    async def delete(self, key: K) -> bool:
        warn_if_in_transaction("tx.table(table).delete")
        return await wait(self._handle.delete(key))

    async def clear(self) -> None:
        warn_if_in_transaction("tx.table(table).clear")
        await wait(self._handle.clear())

    async def update(self, other: Any = (), /, **values: V) -> None:
        entries = entries_of(other, values)

        async def write(tx: _native.Transaction) -> None:
            self._within(tx).update(entries)

        await transact(self._db, write, "tx.table(table).update")

    async def pop(self, key: K, default: Any = MISSING) -> Any:
        return await transact(
            self._db, lambda tx: self._within(tx).pop(key, default), "tx.table(table).pop"
        )

    async def setdefault(self, key: K, default: Any = None) -> V:
        return await transact(
            self._db,
            lambda tx: self._within(tx).setdefault(key, default),
            "tx.table(table).setdefault",
        )

    async def popitem(self) -> tuple[K, V]:
        return await transact(
            self._db, lambda tx: self._within(tx).popitem(), "tx.table(table).popitem"
        )

    @acquiring
    async def watch(
        self, *, after: str | None = None, initial: bool = False, previous: bool = False
    ) -> Feed[K, V]:
        return Feed(await wait(self._handle.watch((after, initial, previous))), self._codec.decode)

    async def snapshot_and_watch(self) -> tuple[AsyncIterator[tuple[K, V]], Feed[K, V]]:
        current, later = await wait(self._handle.snapshot_and_watch())
        return (self._entries(current), Feed(later, self._codec.decode))

    def _within(self, tx: _native.Transaction) -> TransactionTable[K, V]:
        return TransactionTable(_native.TransactionTable(tx, self._handle), self._codec)

    def __repr__(self) -> str:
        return f"<Table {self.name!r}>"
