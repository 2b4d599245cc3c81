"""Tables."""

from __future__ import annotations

from collections.abc import ItemsView, Iterable, Iterator, Mapping, MutableMapping, ValuesView
from datetime import datetime
from typing import Any, overload

from aspen_db import _native
from aspen_db._base import TransactionTableBase, entries_of
from aspen_db._blocking.attempts import transact
from aspen_db._blocking.streams import Feed, scan
from aspen_db._codec import TableCodec, warn_of_string_keys
from aspen_db._expiry import expiry, new_expiry
from aspen_db._scope import warn_if_in_transaction
from aspen_db._types import MISSING, Duration, K, T, V, several


class _TableReads(Mapping[K, V]):
    _handle: _native.Table | _native.TransactionTable | _native.SnapshotTable
    _codec: TableCodec[V]

    @overload
    def get(self, key: K, /) -> V | None: ...
    @overload
    def get(self, key: K, /, default: V | T) -> V | T: ...
    def get(self, key: K, /, default: Any = None) -> Any:
        """Return the value of a key, or `default` if it does not exist."""
        found = self._handle.get(key).wait()
        return self._codec.decode(found[0]) if found else default

    def get_many(self, keys: Iterable[K], default: Any = None) -> list[V | Any]:
        """Return the values of several keys in the same order, with `default` for missing ones."""
        values = self._handle.get_many(several(keys)).wait()
        return [self._codec.decode(found[0]) if found else default for found in values]

    def count(self) -> int:
        """Count the entries. This visits every key."""
        return self._handle.count().wait()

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
        entries = self._entries(self._handle.prefix(leading, (reverse, limit)))
        if limit != 0 and self._codec.may_mean_starts_with(leading):
            return self._checked_prefix(entries, first)
        return entries

    def starts_with(
        self, prefix: str | bytes, *, reverse: bool = False, limit: int | None = None
    ) -> Iterator[tuple[K, V]]:
        """Iterate over the entries whose str or bytes key starts with a prefix."""
        return self._entries(self._handle.starts_with(prefix, (reverse, limit)))

    def _entries(self, cursor: _native.Cursor[tuple[Any, Any]]) -> Iterator[tuple[K, V]]:
        return map(self._codec.decode_entry, scan(cursor)) if self._codec.model else scan(cursor)

    def _checked_prefix(self, entries: Iterator[T], first: object) -> Iterator[T]:
        for entry in entries:
            self._codec.has_tuple_keys = True
            yield entry
        if not self._codec.has_tuple_keys and any(
            scan(self._handle.starts_with(first, (False, 1)))
        ):
            warn_of_string_keys()

    def items(self) -> ItemsView[K, V]:
        """Return the entries, in key order."""
        return _Items(self)

    def values(self) -> ValuesView[V]:
        """Return the values, in key order."""
        return _Values(self)

    def __getitem__(self, key: K) -> V:
        found: tuple[V] | None = self._handle.get(key).wait()
        if found:
            return self._codec.decode(found[0])
        raise KeyError(key)

    def __iter__(self) -> Iterator[K]:
        return (key for key, _ in self.range())

    def __reversed__(self) -> Iterator[K]:
        return (key for key, _ in self.range(reverse=True))

    def __len__(self) -> int:
        return self.count()

    def __bool__(self) -> bool:
        return any(self.range(limit=1))


# The standard views would look up each key again, in a later state.
class _Items(ItemsView[K, V]):
    _mapping: _TableReads[K, V]

    def __iter__(self) -> Iterator[tuple[K, V]]:
        return self._mapping.range()


class _Values(ValuesView[V]):
    _mapping: _TableReads[Any, V]

    def __iter__(self) -> Iterator[V]:
        return (value for _, value in self._mapping.range())

    def __contains__(self, value: object) -> bool:
        return any(value == stored for stored in self)


class SnapshotTable(_TableReads[K, V]):
    """A read-only table within a snapshot; see `Snapshot.table`."""

    def __init__(self, native: _native.SnapshotTable, codec: TableCodec[V]) -> None:
        self._handle = native
        self._codec = codec


class TransactionTable(TransactionTableBase[K, V], _TableReads[K, V], MutableMapping[K, V]):
    """A table within a transaction; see `Transaction.table`."""

    _handle: _native.TransactionTable

    def add(self, key: K, delta: int = 1) -> int:
        """Add to the integer in an entry, and return the sum; see `Table.add`."""
        return self._handle.add(key, delta).wait()

    def pop(self, key: K, default: Any = MISSING) -> Any:
        """Delete a key and return its value. Without a `default`, a missing key is a KeyError."""
        return self._pop(key, self._handle.get(key).wait(), default)

    def setdefault(self, key: K, default: Any = None) -> V:
        """Return the value of a key, after setting it to `default` if it does not exist."""
        return self._setdefault(key, self._handle.get(key).wait(), default)

    def popitem(self) -> tuple[K, V]:
        """Delete and return the last entry, or raise KeyError."""
        for key, value in self.range(reverse=True, limit=1):
            self.delete(key)
            return key, value
        raise KeyError("the table is empty")

    def __delitem__(self, key: K) -> None:
        self.pop(key)


class Table(_TableReads[K, V], MutableMapping[K, V]):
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
        warn_if_in_transaction("tx.table(table).put")
        self._handle.put(key, self._codec.encode(value), expiry(ttl, expires_at, keep_ttl)).wait()

    def put_if_absent(
        self, key: K, value: V, *, ttl: Duration | None = None, expires_at: datetime | None = None
    ) -> bool:
        """Set a key only if it does not exist. Return whether it was set."""
        warn_if_in_transaction("tx.table(table).setdefault")
        return self._handle.put_if_absent(
            key, self._codec.encode(value), expiry(ttl, expires_at)
        ).wait()

    def ttl(self, key: K) -> float | None:
        """Return the seconds until a key expires, or None if it is permanent or missing."""
        return self._handle.ttl(key).wait()

    def expire(
        self, key: K, ttl: Duration | None = None, *, expires_at: datetime | None = None
    ) -> bool:
        """Give a key a new expiry. Return whether it exists."""
        warn_if_in_transaction("tx.table(table).put")
        return self._handle.expire(key, new_expiry(ttl, expires_at)).wait()

    def persist(self, key: K) -> bool:
        """Remove a key's expiry. Return whether it exists."""
        warn_if_in_transaction("tx.table(table).put")
        return self._handle.expire(key, None).wait()

    def add(self, key: K, delta: int = 1) -> int:
        """Add to the integer in an entry atomically, and return the sum.

        A missing entry counts as 0, and an existing one keeps its TTL.
        """
        warn_if_in_transaction("tx.table(table).add")
        return self._handle.add(key, delta).wait()

    def delete(self, key: K) -> bool:
        """Delete a key. Return whether it existed."""
        warn_if_in_transaction("tx.table(table).delete")
        return self._handle.delete(key).wait()

    def clear(self) -> None:
        """Delete all entries: atomically up to 100,000 in each shard, and otherwise in batches."""
        warn_if_in_transaction("tx.table(table).clear")
        self._handle.clear().wait()

    def update(self, other: Any = (), /, **values: V) -> None:
        """Set several keys in one transaction, from the arguments that `dict.update` takes."""
        entries = entries_of(other, values)
        transact(self._db, lambda tx: self._within(tx).update(entries), "tx.table(table).update")

    def pop(self, key: K, default: Any = MISSING) -> Any:
        """Delete a key and return its value. Without a `default`, a missing key is a KeyError."""
        return transact(
            self._db, lambda tx: self._within(tx).pop(key, default), "tx.table(table).pop"
        )

    def setdefault(self, key: K, default: Any = None) -> V:
        """Return the value of a key, after setting it to `default` if it does not exist."""
        return transact(
            self._db,
            lambda tx: self._within(tx).setdefault(key, default),
            "tx.table(table).setdefault",
        )

    def popitem(self) -> tuple[K, V]:
        """Delete and return the last entry, or raise KeyError."""
        return transact(self._db, lambda tx: self._within(tx).popitem(), "tx.table(table).popitem")

    def watch(
        self, *, after: str | None = None, initial: bool = False, previous: bool = False
    ) -> Feed[K, V]:
        """Watch the table; see `Database.watch`."""
        return Feed(self._handle.watch((after, initial, previous)).wait(), self._codec.decode)

    def snapshot_and_watch(self) -> tuple[Iterator[tuple[K, V]], Feed[K, V]]:
        """Return the current entries, and every change after that state."""
        current, later = self._handle.snapshot_and_watch().wait()
        return self._entries(current), Feed(later, self._codec.decode)

    def _within(self, tx: _native.Transaction) -> TransactionTable[K, V]:
        return TransactionTable(_native.TransactionTable(tx, self._handle), self._codec)

    def __setitem__(self, key: K, value: V) -> None:
        self.put(key, value)

    def __delitem__(self, key: K) -> None:
        if not self.delete(key):
            raise KeyError(key)

    def __repr__(self) -> str:
        return f"<Table {self.name!r}>"
