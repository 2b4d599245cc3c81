"""Tables."""

from __future__ import annotations

from collections.abc import (
    AsyncIterator,
)
from typing import Any, Generic, overload

from aspen_db import _native
from aspen_db._base import TransactionTableBase, entries_of
from aspen_db._types import MISSING, Change, Duration, K, T, V
from aspen_db.aio._attempts import transact
from aspen_db.aio._calls import acquiring, wait
from aspen_db.aio._streams import Column, Scan, Watch, changes


class _TableReads(Generic[K, V]):
    _handle: _native.Table | _native.TransactionTable | _native.SnapshotTable

    @overload
    async def get(self, key: K, /) -> V | None: ...

    @overload
    async def get(self, key: K, /, default: V | T) -> V | T: ...

    async def get(self, key: K, /, default: Any = None) -> Any:
        found = await wait(self._handle.get(key))
        return found[0] if found else default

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
        return Scan(self._handle.range(start, end, (reverse, limit)))

    def prefix(
        self, first: object, *, reverse: bool = False, limit: int | None = None
    ) -> AsyncIterator[tuple[K, V]]:
        return Scan(self._handle.prefix(first, (reverse, limit)))

    def items(self) -> AsyncIterator[tuple[K, V]]:
        return self.range()

    def keys(self) -> AsyncIterator[K]:
        """Return the keys, in order."""
        return Column(self.range(), 0)

    def values(self) -> AsyncIterator[V]:
        return Column(self.range(), 1)

    def __aiter__(self) -> AsyncIterator[K]:
        return self.keys()


class SnapshotTable(_TableReads[K, V]):
    def __init__(self, native: _native.SnapshotTable) -> None:
        self._handle = native


class TransactionTable(TransactionTableBase[K, V], _TableReads[K, V]):
    _handle: _native.TransactionTable

    async def pop(self, key: K, default: Any = MISSING) -> Any:
        return self._pop(key, await wait(self._handle.get(key)), default)

    async def setdefault(self, key: K, default: Any = None) -> V:
        return self._setdefault(key, await wait(self._handle.get(key)), default)

    async def popitem(self) -> tuple[K, V]:
        async for key, value in self.range(reverse=True, limit=1):
            self.delete(key)
            return (key, value)
        raise KeyError("the table is empty")


class Table(_TableReads[K, V]):
    _handle: _native.Table

    def __init__(self, db: _native.Database, name: str) -> None:
        self._db = db
        self._handle = _native.Table(db, name)
        self.name = name

    async def put(self, key: K, value: V, *, ttl: Duration | None = None) -> None:
        await wait(self._handle.put(key, value, ttl))

    async def put_if_absent(self, key: K, value: V) -> bool:
        return await wait(self._handle.put_if_absent(key, value))

    async def delete(self, key: K) -> bool:
        return await wait(self._handle.delete(key))

    async def clear(self) -> None:
        await wait(self._handle.clear())

    async def update(self, other: Any = (), /, **values: V) -> None:
        entries = entries_of(other, values)

        async def write(tx: _native.Transaction) -> None:
            self._within(tx).update(entries)

        await transact(self._db, write)

    async def pop(self, key: K, default: Any = MISSING) -> Any:
        return await transact(self._db, lambda tx: self._within(tx).pop(key, default))

    async def setdefault(self, key: K, default: Any = None) -> V:
        return await transact(self._db, lambda tx: self._within(tx).setdefault(key, default))

    async def popitem(self) -> tuple[K, V]:
        return await transact(self._db, lambda tx: self._within(tx).popitem())

    @acquiring
    async def watch(self) -> Watch[Change[K, V]]:
        return changes(await wait(self._handle.watch()))

    async def snapshot_and_watch(self) -> tuple[AsyncIterator[tuple[K, V]], Watch[Change[K, V]]]:
        current, later = await wait(self._handle.snapshot_and_watch())
        return (Scan(current), changes(later))

    def _within(self, tx: _native.Transaction) -> TransactionTable[K, V]:
        return TransactionTable(_native.TransactionTable(tx, self._handle))

    def __repr__(self) -> str:
        return f"<Table {self.name!r}>"
