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

# A key, its value, whether it was deleted and its previous value; the position if a transaction
# ends here; and whether a batch does.
Step: TypeAlias = tuple[tuple[Any, Any, bool, Any] | None, str | None, bool]


@dataclass(frozen=True, slots=True)
class Batch(Generic[K, V]):
    """The changes of whole transactions, and the position after them. A checkpoint has none."""

    changes: list[Change[K, V]]
    position: str

    @property
    def copying(self) -> bool:
        """Whether the copy that `initial=True` asks for is still incomplete after this batch."""
        return self.position.endswith("~")


class FeedBase(WatchBase[Change[K, V]]):
    def __init__(
        self,
        started: tuple[_native.Cursor[Step], str, _native.FeedSource],
        decode_value: Callable[[Any], V] = lambda value: value,
    ) -> None:
        cursor, self._position, self._source = started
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
            fields, end, _ = self._steps.popleft()
            self._position = end or self._position
            if fields:
                return [(*fields, self._position)]
        return None

    def _pop_batch(self) -> Batch[K, V] | None:
        if not (self._steps and self._steps[-1][2]):
            return None
        changes: list[Change[K, V]] = []
        position, steps, whole = self._position, 0, 0
        for count, (fields, end, _) in enumerate(self._steps, 1):
            try:
                changes += [self._decode((*fields, end or position))] if fields else []
            except Exception:
                # A transaction that does not fit the model stays, so that none of it is lost.
                if not steps:
                    raise
                break
            if end:
                position, steps, whole = end, count, len(changes)
        for _ in range(steps):
            self._steps.popleft()
        self._position = position
        return Batch(changes[:whole], position)


def _change(
    decode: Callable[[Any], V], key: K, value: Any, deleted: bool, previous: Any, position: str
) -> Change[K, V]:
    earlier = None if previous is None else decode(previous)
    return Change(key, None if deleted else decode(value), deleted, position, earlier)


def countdown(timeout: Duration | None) -> Iterator[Duration | None]:
    """Yield a timeout, and from then on the time that is left of it."""
    start = time.monotonic()
    yield timeout
    seconds = timeout.total_seconds() if isinstance(timeout, timedelta) else timeout
    while True:
        yield None if seconds is None else max(start + seconds - time.monotonic(), 0)
