"""Watches."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncIterator, Callable
from typing import Any, Generic

from aspen_db import _native
from aspen_db._base import in_time, unchanged
from aspen_db._feed import Batch, Step, countdown, decode_change
from aspen_db._types import Change, Duration, K, T, V
from aspen_db.aio._calls import wait
from aspen_db.errors import ClosedError


class Watch(Generic[T]):
    """An endless iterator of changes, and a context manager that closes it.

    A watch of keys delivers each change once, in order for each key, also across failovers. It
    fails if it falls further behind than history is kept, five minutes by default.
    """

    def __init__(self, cursor: _native.Cursor[Any], decode: Callable[[Any], T]) -> None:
        self._cursor = cursor
        self._decode = decode

    async def next(self, timeout: Duration | None = None) -> T:
        """Wait for the next change, or raise TimeoutError. No change is lost by a timeout."""
        if batch := await self._take(timeout):
            return self._decode(batch[0])
        raise ClosedError("the watch is closed")

    def close(self) -> None:
        """End the watch, and any loop over it in another thread or task."""
        self._cursor.close()

    async def _take(self, timeout: Duration | None) -> list[Any] | None:
        while (batch := self._cursor.take()) == []:
            in_time(await wait(self._cursor.fill(timeout)), "a change")
        return batch

    def __aiter__(self) -> Watch[T]:
        return self

    async def __anext__(self) -> T:
        if batch := await self._take(None):
            return self._decode(batch[0])
        raise StopAsyncIteration

    async def __aenter__(self) -> Watch[T]:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


class Feed(Watch[Change[K, V]]):
    """A watch of keys, a table or a collection, which can be resumed after a position.

    It raises HistoryExpiredError if that is older than the history, or is from another cluster or
    feed. Start again with `snapshot_and_watch` then.
    """

    def __init__(
        self,
        started: tuple[_native.Cursor[Step], str, _native.FeedSource],
        decode_value: Callable[[Any], V] = unchanged,
    ) -> None:
        cursor, self._position, self._source = started
        # Not a method, whose reference cycle would keep an abandoned watch open.
        super().__init__(cursor, lambda fields: decode_change(decode_value, *fields))
        # Kept here, so that a timeout or a cancellation within a batch loses nothing.
        self._steps: deque[Step] = deque()

    @property
    def position(self) -> str:
        """The position after the last complete transaction. Pass it to `watch` as `after`."""
        return self._position

    async def next_batch(self, timeout: Duration | None = None) -> Batch[K, V]:
        """Return the whole transactions that are waiting, or wait for one, or raise TimeoutError.

        A batch has up to 256 changes or 512 KiB, or one larger transaction.
        A quiet feed returns a checkpoint without changes at most every ten seconds. Save its
        position too, or the saved one falls behind the history.
        """
        if batch := await self._take_batch(timeout):
            return batch
        raise ClosedError("the watch is closed")

    def batches(self) -> AsyncIterator[Batch[K, V]]:
        """Iterate over the results of `next_batch`, until the watch is closed."""
        return _Batches(self)

    async def lag(self) -> int:
        """Count the changes after `position`, up to 100,000, without those of an initial copy."""
        return await wait(self._source.lag(self._position))

    async def _take(self, timeout: Duration | None) -> list[Any] | None:
        left = countdown(timeout)
        while not (change := self._pop_change()) and (steps := await super()._take(next(left))):
            self._steps.extend(steps)
        return change

    async def _take_batch(self, timeout: Duration | None) -> Batch[K, V] | None:
        while not (batch := self._pop_batch()) and (steps := await super()._take(timeout)):
            self._steps.extend(steps)
        return batch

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

    async def __aenter__(self) -> Feed[K, V]:
        return self


class _Batches(AsyncIterator[Batch[K, V]]):
    """Unlike a generator, it continues after an interrupted step."""

    def __init__(self, feed: Feed[K, V]) -> None:
        self._feed = feed

    async def __anext__(self) -> Batch[K, V]:
        if batch := await self._feed._take_batch(None):
            return batch
        raise StopAsyncIteration
