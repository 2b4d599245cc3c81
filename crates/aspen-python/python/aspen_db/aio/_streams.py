"""Scans and watches."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncIterator, Callable
from typing import Any

from aspen_db import _native
from aspen_db._base import WatchBase, in_time
from aspen_db._feed import Batch, FeedBase, countdown
from aspen_db._types import Change, Duration, K, T, V
from aspen_db.aio._calls import wait
from aspen_db.errors import ClosedError


class Scan(AsyncIterator[T]):
    """Unlike a generator, it continues after a cancelled step."""

    def __init__(self, cursor: _native.Cursor[T]) -> None:
        self._cursor = cursor
        self._items: deque[T] = deque()

    async def __anext__(self) -> T:
        while not self._items:
            if (batch := self._cursor.take()) is None:
                raise StopAsyncIteration
            self._items.extend(batch)
            if not batch:
                await wait(self._cursor.fill())
        return self._items.popleft()


class Mapped(AsyncIterator[T]):
    """Like `map`, for a scan."""

    def __init__(self, convert: Callable[[Any], T], items: AsyncIterator[Any]) -> None:
        self._convert = convert
        self._items = items

    async def __anext__(self) -> T:
        return self._convert(await anext(self._items))


class Watch(WatchBase[T]):
    async def next(self, timeout: Duration | None = None) -> T:
        if batch := (await self._take(timeout)):
            return self._decode(batch[0])
        raise ClosedError("the watch is closed")

    async def _take(self, timeout: Duration | None) -> list[Any] | None:
        while (batch := self._cursor.take()) == []:
            in_time(await wait(self._cursor.fill(timeout)), "a change")
        return batch

    def __aiter__(self) -> Watch[T]:
        return self

    async def __anext__(self) -> T:
        if batch := (await self._take(None)):
            return self._decode(batch[0])
        raise StopAsyncIteration

    async def __aenter__(self) -> Watch[T]:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


class Feed(FeedBase[K, V], Watch[Change[K, V]]):
    async def next_batch(self, timeout: Duration | None = None) -> Batch[K, V]:
        if batch := await self._take_batch(timeout):
            return batch
        raise ClosedError("the watch is closed")

    def batches(self) -> AsyncIterator[Batch[K, V]]:
        return _Batches(self)

    async def lag(self) -> int:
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

    async def __aenter__(self) -> Feed[K, V]:
        return self


class _Batches(AsyncIterator[Batch[K, V]]):
    """Unlike a generator, it continues after a cancelled step."""

    def __init__(self, feed: Feed[K, V]) -> None:
        self._feed = feed

    async def __anext__(self) -> Batch[K, V]:
        if batch := await self._feed._take_batch(None):
            return batch
        raise StopAsyncIteration
