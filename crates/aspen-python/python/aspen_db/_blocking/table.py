# Generated from aio/_table.py by `cargo xtask python --generate`. Do not edit.
"""Tables."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import datetime
from typing import Any, cast, overload

from aspen_db import _native
from aspen_db._base import entries_of
from aspen_db._blocking.attempts import transact
from aspen_db._blocking.calls import acquiring, buffered, mapped, must_await, scan, wait
from aspen_db._blocking.mapping import ReadMapping, TableMapping, TransactionMapping
from aspen_db._blocking.streams import Feed
from aspen_db._codec import TableCodec
from aspen_db._expiry import expiry, new_expiry
from aspen_db._types import MISSING, Cursor, Duration, K, T, V, several
from aspen_db.errors import InvalidError


class _TableReads(ReadMapping[K, V]):
    _handle: _native.Table | _native.TransactionTable | _native.SnapshotTable
    _codec: TableCodec[V]

    @overload
    def get(self, key: K, /) -> V | None: ...
    @overload
    def get(self, key: K, /, default: V | T) -> V | T: ...
    def get(self, key: K, /, default: Any = None) -> Any:
        """Return the value of a key, or `default` if it does not exist."""
        found = wait(self._handle.get(key))
        return self._codec.decode(found[0]) if found else default

    def get_many(self, keys: Iterable[K], default: Any = None) -> list[V | Any]:
        """Return the values of several keys in the same order, with `default` for missing ones."""
        values = wait(self._handle.get_many(several(keys)))
        return [self._codec.decode(found[0]) if found else default for found in values]

    def count(self) -> int:
        """Count the entries. This visits every key."""
        return wait(self._handle.count())

    def range(
        self,
        start: K | None = None,
        end: K | None = None,
        *,
        reverse: bool = False,
        limit: int | None = None,
    ) -> Iterator[tuple[K, V]]:
        """Iterate over the entries with `start <= key < end`.

        They come from one consistent state, except as described for `Transaction`.
        """
        return self._entries(self._handle.range(start, end, (reverse, limit)))

    def prefix(
        self, first: object, *more: object, reverse: bool = False, limit: int | None = None
    ) -> Iterator[tuple[K, V]]:
        """Iterate over the entries whose tuple key has these leading elements."""
        leading = [first, *more]
        cursor: Cursor[tuple[Any, Any]] = self._handle.prefix(leading, (reverse, limit))
        if limit != 0 and self._codec.may_mean_starts_with(leading):
            cursor = _CheckedPrefix(self, cursor, first)
        return self._entries(cursor)

    def starts_with(
        self, prefix: str | bytes, *, reverse: bool = False, limit: int | None = None
    ) -> Iterator[tuple[K, V]]:
        """Iterate over the entries whose str or bytes key starts with a prefix."""
        return self._entries(self._handle.starts_with(prefix, (reverse, limit)))

    def _entries(self, cursor: Cursor[tuple[Any, Any]]) -> Iterator[tuple[K, V]]:
        return mapped(self._codec.decode_entry, scan(cursor)) if self._codec.model else scan(cursor)


class _CheckedPrefix:
    """A cursor of tuple keys that fails if it is empty, and `starts_with` would not be."""

    def __init__(self, table: _TableReads[Any, Any], cursor: Cursor[Any], first: object) -> None:
        self._table, self._cursor, self._first = table, cursor, first
        self._is_probing = False

    def fill(self) -> _native.Call[bool]:
        return self._cursor.fill()

    def take(self) -> list[Any] | None:
        batch, codec = self._cursor.take(), self._table._codec
        if batch and self._is_probing:
            raise InvalidError(
                "`prefix` matches only tuple keys; use `starts_with` for strings and bytes"
            )
        if batch:
            codec.has_tuple_keys = True
        elif batch is None and not codec.has_tuple_keys and not self._is_probing:
            self._cursor = self._table._handle.starts_with(self._first, (False, 1))
            self._is_probing = True
            return []
        return batch


class SnapshotTable(_TableReads[K, V]):
    """A read-only table within a snapshot; see `Snapshot.table`."""

    def __init__(self, native: _native.SnapshotTable, codec: TableCodec[V]) -> None:
        self._handle = native
        self._codec = codec


class TransactionTable(_TableReads[K, V], TransactionMapping[K, V]):
    """A table within a transaction; see `Transaction.table`."""

    _handle: _native.TransactionTable

    def __init__(self, native: _native.TransactionTable, codec: TableCodec[V]) -> None:
        self._handle = native
        self._codec = codec

    @buffered
    def put(
        self,
        key: K,
        value: V,
        *,
        ttl: Duration | None = None,
        expires_at: datetime | None = None,
        keep_ttl: bool = False,
    ) -> None:
        """Set the value of a key; see `Database.put`."""
        self._handle.put(key, self._codec.encode(value), expiry(ttl, expires_at, keep_ttl))

    @buffered
    def delete(self, key: K) -> None:
        """Delete a key if it exists."""
        self._handle.delete(key)

    @buffered
    def clear(self) -> None:
        """Delete all entries."""
        self._handle.clear()

    def update(self, other: Any = (), /, **values: V) -> None:
        """Set several keys, from the arguments that `dict.update` takes."""
        for key, value in entries_of(other, values):
            self.put(key, value)

    @must_await
    def add(self, key: K, delta: int = 1) -> int:
        """Add to the integer in an entry, and return the sum; see `Table.add`."""
        return wait(self._handle.add(key, delta))

    @must_await
    def pop(self, key: K, default: Any = MISSING) -> Any:
        """Delete a key and return its value. Without a `default`, a missing key is a KeyError."""
        if found := wait(self._handle.take(key)):
            return self._codec.decode(found[0])
        if default is MISSING:
            raise KeyError(key)
        return default

    @must_await
    def setdefault(self, key: K, default: Any = None) -> V:
        """Return the value of a key, after setting it to `default` if it does not exist."""
        while not (found := wait(self._handle.get(key))):
            if wait(self._handle.put_if_absent(key, self._codec.encode(default))):
                return cast(V, default)
        return self._codec.decode(found[0])

    @must_await
    def popitem(self) -> tuple[K, V]:
        """Delete and return the last entry, or raise KeyError."""
        while last := [key for key, _ in self.range(reverse=True, limit=1)]:
            if found := wait(self._handle.take(last[0])):
                return last[0], self._codec.decode(found[0])
        raise KeyError("the table is empty")

    @buffered
    def __setitem__(self, key: K, value: V) -> None:
        self._handle.put(key, self._codec.encode(value), None)


class Table(_TableReads[K, V], TableMapping[K, V]):
    """An ordered map; see `Database.table`. Each write is atomic.

    Keys are str, bytes, int, float, bool, UUID, None or tuples of them. Values are stored as JSON,
    so a read returns a copy.
    """

    _handle: _native.Table

    def __init__(self, db: _native.Database, name: str, model: Any = None) -> None:
        self._db = db
        self._codec = TableCodec(name, model)
        self._handle = _native.Table(db, name)
        self.name = name

    def put(
        self,
        key: K,
        value: V,
        *,
        ttl: Duration | None = None,
        expires_at: datetime | None = None,
        keep_ttl: bool = False,
    ) -> None:
        """Set the value of a key; see `Database.put`."""
        wait(self._handle.put(key, self._codec.encode(value), expiry(ttl, expires_at, keep_ttl)))

    def put_if_absent(
        self, key: K, value: V, *, ttl: Duration | None = None, expires_at: datetime | None = None
    ) -> bool:
        """Set a key only if it does not exist. Return whether it was set."""
        return wait(
            self._handle.put_if_absent(key, self._codec.encode(value), expiry(ttl, expires_at))
        )

    def ttl(self, key: K) -> float | None:
        """Return the seconds until a key expires, or None if it is permanent or missing."""
        return wait(self._handle.ttl(key))

    def expire(
        self, key: K, ttl: Duration | None = None, *, expires_at: datetime | None = None
    ) -> bool:
        """Give a key a new expiry. Return whether it exists."""
        return wait(self._handle.expire(key, new_expiry(ttl, expires_at)))

    def persist(self, key: K) -> bool:
        """Remove a key's expiry. Return whether it exists."""
        return wait(self._handle.expire(key, None))

    def add(self, key: K, delta: int = 1) -> int:
        """Add to the integer in an entry atomically, and return the sum.

        A missing entry counts as 0, and an existing one keeps its TTL.
        """
        return wait(self._handle.add(key, delta))

    def delete(self, key: K) -> bool:
        """Delete a key. Return whether it existed."""
        return wait(self._handle.delete(key))

    def clear(self) -> None:
        """Delete all entries: atomically up to 100,000 in each shard, and otherwise in batches."""
        wait(self._handle.clear())

    def update(self, other: Any = (), /, **values: V) -> None:
        """Set several keys in one transaction, from the arguments that `dict.update` takes."""
        entries = entries_of(other, values)

        def write(tx: _native.Transaction) -> None:
            self._within(tx).update(entries)

        transact(self._db, write)

    def pop(self, key: K, default: Any = MISSING) -> Any:
        """Delete a key and return its value. Without a `default`, a missing key is a KeyError."""
        return transact(self._db, lambda tx: self._within(tx).pop(key, default))

    def setdefault(self, key: K, default: Any = None) -> V:
        """Return the value of a key, after setting it to `default` if it does not exist."""
        return transact(self._db, lambda tx: self._within(tx).setdefault(key, default))

    def popitem(self) -> tuple[K, V]:
        """Delete and return the last entry, or raise KeyError."""
        return transact(self._db, lambda tx: self._within(tx).popitem())

    @acquiring
    def watch(
        self, *, after: str | None = None, initial: bool = False, previous: bool = False
    ) -> Feed[K, V]:
        """Watch the table; see `Database.watch`."""
        return Feed(wait(self._handle.watch((after, initial, previous))), self._codec.decode)

    def snapshot_and_watch(self) -> tuple[Iterator[tuple[K, V]], Feed[K, V]]:
        """Return the current entries, and every change after that state."""
        current, later = wait(self._handle.snapshot_and_watch())
        return self._entries(current), Feed(later, self._codec.decode)

    def _within(self, tx: _native.Transaction) -> TransactionTable[K, V]:
        return TransactionTable(_native.TransactionTable(tx, self._handle), self._codec)

    def __repr__(self) -> str:
        return f"<Table {self.name!r}>"
