"""The reads of keys that transactions and snapshots share."""

from __future__ import annotations

from collections.abc import Iterator

from aspen_db import _native
from aspen_db._blocking.streams import scan
from aspen_db._types import Data


class KeyReads:
    _handle: _native.Transaction | _native.Snapshot

    def get(self, key: Data) -> bytes | None:
        """Return the value of a key, or None if it does not exist."""
        return self._handle.get(key).wait()

    def range(
        self,
        start: Data | None = None,
        end: Data | None = None,
        *,
        reverse: bool = False,
        limit: int | None = None,
    ) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over the keys with `start <= key < end`, and their values."""
        return scan(self._handle.range(start, end, (reverse, limit)))

    def prefix(
        self, prefix: Data, *, reverse: bool = False, limit: int | None = None
    ) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over the keys that start with a prefix, and their values."""
        return scan(self._handle.prefix(prefix, (reverse, limit)))
