"""Tables."""

from __future__ import annotations

from collections.abc import ItemsView, Iterator, Mapping, MutableMapping, ValuesView
from typing import Any, overload

from aspen_db import _native
from aspen_db._base import TransactionTableBase, entries_of
from aspen_db._blocking.attempts import transact
from aspen_db._blocking.streams import Watch, changes, scan
from aspen_db._types import MISSING, Change, Duration, K, T, V


class _TableReads(Mapping[K, V]):
    _handle: _native.Table | _native.TransactionTable | _native.SnapshotTable

    @overload
    def get(self, key: K, /) -> V | None: ...
    @overload
    def get(self, key: K, /, default: V | T) -> V | T: ...
    def get(self, key: K, /, default: Any = None) -> Any:
        """Return the value of a key, or `default` if it does not exist."""
        found = self._handle.get(key).wait()
        return found[0] if found else default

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
        return scan(self._handle.range(start, end, (reverse, limit)))

    def prefix(
        self, first: object, *, reverse: bool = False, limit: int | None = None
    ) -> Iterator[tuple[K, V]]:
        """Iterate over the entries whose tuple key has this first element."""
        return scan(self._handle.prefix(first, (reverse, limit)))

    def items(self) -> ItemsView[K, V]:
        """Return the entries, in key order."""
        return _Items(self)

    def values(self) -> ValuesView[V]:
        """Return the values, in key order."""
        return _Values(self)

    def __getitem__(self, key: K) -> V:
        found: tuple[V] | None = self._handle.get(key).wait()
        if found:
            return found[0]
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

    def __init__(self, native: _native.SnapshotTable) -> None:
        self._handle = native


class TransactionTable(TransactionTableBase[K, V], _TableReads[K, V], MutableMapping[K, V]):
    """A table within a transaction; see `Transaction.table`."""

    _handle: _native.TransactionTable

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

    def __init__(self, db: _native.Database, name: str) -> None:
        self._db = db
        self._handle = _native.Table(db, name)
        self.name = name

    def put(self, key: K, value: V, *, ttl: Duration | None = None) -> None:
        """Set the value of a key; see `Database.put`."""
        self._handle.put(key, value, ttl).wait()

    def put_if_absent(self, key: K, value: V) -> bool:
        """Set a key only if it does not exist. Return whether it was set."""
        return self._handle.put_if_absent(key, value).wait()

    def delete(self, key: K) -> bool:
        """Delete a key. Return whether it existed."""
        return self._handle.delete(key).wait()

    def clear(self) -> None:
        """Delete all entries; at most 100,000 of each shard."""
        self._handle.clear().wait()

    def update(self, other: Any = (), /, **values: V) -> None:
        """Set several keys in one transaction, from the arguments that `dict.update` takes."""
        entries = entries_of(other, values)
        transact(self._db, lambda tx: self._within(tx).update(entries))

    def pop(self, key: K, default: Any = MISSING) -> Any:
        """Delete a key and return its value. Without a `default`, a missing key is a KeyError."""
        return transact(self._db, lambda tx: self._within(tx).pop(key, default))

    def setdefault(self, key: K, default: Any = None) -> V:
        """Return the value of a key, after setting it to `default` if it does not exist."""
        return transact(self._db, lambda tx: self._within(tx).setdefault(key, default))

    def popitem(self) -> tuple[K, V]:
        """Delete and return the last entry, or raise KeyError."""
        return transact(self._db, lambda tx: self._within(tx).popitem())

    def watch(self) -> Watch[Change[K, V]]:
        """Watch the table. Every change after this call is delivered."""
        return changes(self._handle.watch().wait())

    def snapshot_and_watch(self) -> tuple[Iterator[tuple[K, V]], Watch[Change[K, V]]]:
        """Return the current entries, and every change after that state."""
        current, later = self._handle.snapshot_and_watch().wait()
        return scan(current), changes(later)

    def _within(self, tx: _native.Transaction) -> TransactionTable[K, V]:
        return TransactionTable(_native.TransactionTable(tx, self._handle))

    def __setitem__(self, key: K, value: V) -> None:
        self.put(key, value)

    def __delitem__(self, key: K) -> None:
        if not self.delete(key):
            raise KeyError(key)

    def __repr__(self) -> str:
        return f"<Table {self.name!r}>"
