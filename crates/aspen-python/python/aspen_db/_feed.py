"""The state of a change feed, which both APIs share."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Generic, TypeAlias

from aspen_db import _native
from aspen_db._base import WatchBase
from aspen_db._types import Change, Duration, K, V

# A key, its value and whether it was deleted; and the position if a batch ends here.
Step: TypeAlias = tuple[tuple[Any, Any, bool] | None, str | None]


@dataclass(frozen=True, slots=True)
class Batch(Generic[K, V]):
    """The changes of whole transactions, and the position after them. A checkpoint has none."""

    changes: list[Change[K, V]]
    position: str


class FeedBase(WatchBase[Change[K, V]]):
    def __init__(
        self,
        started: tuple[_native.Cursor[Step], str],
        decode_value: Callable[[Any], V] = lambda value: value,
    ) -> None:
        cursor, self._position = started
        # Not a method, whose reference cycle would keep an abandoned watch open.
        super().__init__(cursor, lambda fields: _change(decode_value, *fields))
        # Kept here, so that a timeout or a cancellation within a batch loses nothing.
        self._steps: deque[Step] = deque()

    @property
    def position(self) -> str:
        """The position after the last complete transaction. Pass it to `watch` as `after`."""
        return self._position

    def _pop_change(self) -> list[Any] | None:
        while self._steps:
            fields, end = self._steps.popleft()
            self._position = end or self._position
            if fields:
                return [(*fields, self._position)]
        return None

    def _pop_batch(self) -> Batch[K, V] | None:
        position = self._steps[-1][1] if self._steps else None
        if not position:
            return None
        # If one value does not fit the model, the batch stays, so that the others are not lost.
        changes = [
            self._decode((*fields, end or self._position)) for fields, end in self._steps if fields
        ]
        self._steps.clear()
        self._position = position
        return Batch(changes, position)


def _change(
    decode: Callable[[Any], V], key: K, value: Any, deleted: bool, position: str
) -> Change[K, V]:
    return Change(key, None if deleted else decode(value), deleted, position)


def countdown(timeout: Duration | None) -> Iterator[Duration | None]:
    """Yield a timeout, and from then on the time that is left of it."""
    start = time.monotonic()
    yield timeout
    seconds = timeout.total_seconds() if isinstance(timeout, timedelta) else timeout
    while True:
        yield None if seconds is None else max(start + seconds - time.monotonic(), 0)
