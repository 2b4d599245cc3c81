"""The reads of keys that transactions and snapshots share."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable

from aspen_db import _native
from aspen_db._types import Data, several
from aspen_db.aio._calls import scan, wait


class KeyReads:
    _handle: _native.Transaction | _native.Snapshot

    async def get(self, key: Data) -> bytes | None:
        """Return the value of a key, or None if it does not exist."""
        return await wait(self._handle.get(key))

    async def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        """Return the values of several keys, in the same order, with one request for each shard."""
        return await wait(self._handle.get_many(several(keys)))

    async def get_number(self, key: Data) -> int | None:
        """Return the integer in a key, or None if it does not exist; see `Database.add`."""
        return await wait(self._handle.get_number(key))

    def range(
        self,
        start: Data | None = None,
        end: Data | None = None,
        *,
        reverse: bool = False,
        limit: int | None = None,
    ) -> AsyncIterator[tuple[bytes, bytes]]:
        """Iterate over the keys with `start <= key < end`, and their values."""
        return scan(self._handle.range(start, end, (reverse, limit)))

    def prefix(
        self, prefix: Data, *, reverse: bool = False, limit: int | None = None
    ) -> AsyncIterator[tuple[bytes, bytes]]:
        """Iterate over the keys that start with a prefix, and their values."""
        return scan(self._handle.prefix(prefix, (reverse, limit)))
