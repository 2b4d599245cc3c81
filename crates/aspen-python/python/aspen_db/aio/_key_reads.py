"""The reads of keys that transactions and snapshots share."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable

from aspen_db import _native
from aspen_db._types import Data, several
from aspen_db.aio._calls import wait
from aspen_db.aio._streams import Scan


class KeyReads:
    _handle: _native.Transaction | _native.Snapshot

    async def get(self, key: Data) -> bytes | None:
        return await wait(self._handle.get(key))

    async def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        return await wait(self._handle.get_many(several(keys)))

    async def get_number(self, key: Data) -> int | None:
        return await wait(self._handle.get_number(key))

    def range(
        self,
        start: Data | None = None,
        end: Data | None = None,
        *,
        reverse: bool = False,
        limit: int | None = None,
    ) -> AsyncIterator[tuple[bytes, bytes]]:
        return Scan(self._handle.range(start, end, (reverse, limit)))

    def prefix(
        self, prefix: Data, *, reverse: bool = False, limit: int | None = None
    ) -> AsyncIterator[tuple[bytes, bytes]]:
        return Scan(self._handle.prefix(prefix, (reverse, limit)))
