"""Iterating over tables. `_blocking/mapping.py` has the whole mapping protocol instead."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import AsyncIterator
from operator import itemgetter
from typing import Generic

from aspen_db._types import K, V
from aspen_db.aio._calls import mapped


class ReadMapping(Generic[K, V]):
    @abstractmethod
    def range(self) -> AsyncIterator[tuple[K, V]]: ...

    def items(self) -> AsyncIterator[tuple[K, V]]:
        """Return the entries, in key order."""
        return self.range()

    def keys(self) -> AsyncIterator[K]:
        """Return the keys, in order."""
        return mapped(itemgetter(0), self.range())

    def values(self) -> AsyncIterator[V]:
        """Return the values, in key order."""
        return mapped(itemgetter(1), self.range())

    def __aiter__(self) -> AsyncIterator[K]:
        return self.keys()


# Assigning to a subscript or deleting it cannot be awaited.
TableMapping = ReadMapping
TransactionMapping = ReadMapping
