"""Scans and watches."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncIterator
from typing import Any

from aspen_db import _native
from aspen_db._base import WatchBase, in_time
from aspen_db._types import Change, Duration, T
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


class Column(AsyncIterator[Any]):
    """The keys or the values of a scan."""

    def __init__(self, entries: AsyncIterator[tuple[Any, Any]], index: int) -> None:
        self._entries = entries
        self._index = index

    async def __anext__(self) -> Any:
        return (await anext(self._entries))[self._index]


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


def changes(cursor: _native.Cursor[tuple[Any, Any, bool]]) -> Watch[Change[Any, Any]]:
    return Watch(cursor, lambda fields: Change(*fields))
