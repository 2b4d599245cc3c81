"""The mapping protocol of tables. `aio/_mapping.py` has the part that asyncio can offer."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import ItemsView, Iterator, Mapping, MutableMapping, ValuesView
from typing import Any

from aspen_db import _native
from aspen_db._blocking.calls import wait
from aspen_db._codec import TableCodec
from aspen_db._types import K, V


class ReadMapping(Mapping[K, V]):
    _handle: _native.Table | _native.TransactionTable | _native.SnapshotTable
    _codec: TableCodec[V]

    @abstractmethod
    def range(
        self, *, reverse: bool = False, limit: int | None = None
    ) -> Iterator[tuple[K, V]]: ...

    def items(self) -> ItemsView[K, V]:
        """Return the entries, in key order."""
        return _Items(self)

    def values(self) -> ValuesView[V]:
        """Return the values, in key order."""
        return _Values(self)

    def __getitem__(self, key: K) -> V:
        if found := wait(self._handle.get(key)):
            return self._codec.decode(found[0])
        raise KeyError(key)

    def __iter__(self) -> Iterator[K]:
        return (key for key, _ in self.range())

    def __reversed__(self) -> Iterator[K]:
        return (key for key, _ in self.range(reverse=True))

    def __len__(self) -> int:
        return wait(self._handle.count())

    def __bool__(self) -> bool:
        return any(self.range(limit=1))


# The standard views would look up each key again, in a later state.
class _Items(ItemsView[K, V]):
    _mapping: ReadMapping[K, V]

    def __iter__(self) -> Iterator[tuple[K, V]]:
        return self._mapping.range()


class _Values(ValuesView[V]):
    _mapping: ReadMapping[Any, V]

    def __iter__(self) -> Iterator[V]:
        return (value for _, value in self._mapping.range())

    def __contains__(self, value: object) -> bool:
        return any(value == stored for stored in self)


class TransactionMapping(ReadMapping[K, V], MutableMapping[K, V]):
    def __delitem__(self, key: K) -> None:
        self.pop(key)


class TableMapping(ReadMapping[K, V], MutableMapping[K, V]):
    @abstractmethod
    def put(self, key: K, value: V) -> None: ...

    @abstractmethod
    def delete(self, key: K) -> bool: ...

    def __setitem__(self, key: K, value: V) -> None:
        self.put(key, value)

    def __delitem__(self, key: K) -> None:
        if not self.delete(key):
            raise KeyError(key)
