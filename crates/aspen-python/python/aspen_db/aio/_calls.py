"""How tasks wait for native calls. `_blocking/calls.py` has the same functions for threads."""

from __future__ import annotations

import asyncio
import functools
import inspect
import itertools
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator
from contextlib import AbstractAsyncContextManager
from typing import Any, ParamSpec, TypeVar
from weakref import WeakKeyDictionary

from aspen_db import _native
from aspen_db._scope import buffered as buffered
from aspen_db._scope import must_await as must_await
from aspen_db._types import Cursor, T

P = ParamSpec("P")
R = TypeVar("R", bound=AbstractAsyncContextManager[Any, None])

# Reads from memory finish without waiting, so a loop of them would starve other tasks.
_YIELD_EVERY = 64


class _Waiters:
    """The calls in flight on one event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.notifier = _native.Notifier()
        self.tokens = itertools.count(1)
        self.futures: dict[int, asyncio.Future[None]] = {}
        loop.add_reader(self.notifier.fileno(), self._wake)

    def _wake(self) -> None:
        for token in self.notifier.drain():
            future = self.futures.pop(token, None)
            if future and not future.done():
                future.set_result(None)


_waiters: WeakKeyDictionary[asyncio.AbstractEventLoop, _Waiters] = WeakKeyDictionary()


async def wait(call: _native.Call[T]) -> T:
    loop = asyncio.get_running_loop()
    waiters = _waiters.get(loop) or _waiters.setdefault(loop, _Waiters(loop))
    token = next(waiters.tokens)
    try:
        if token % _YIELD_EVERY == 0:
            await asyncio.sleep(0)
        while not (result := call.poll(waiters.notifier, token)):
            waiters.futures[token] = loop.create_future()
            await waiters.futures[token]
    except BaseException:
        # The traceback would keep the call alive, along with any lock that it has acquired.
        call.cancel()
        waiters.futures.pop(token, None)
        raise
    return result[0]


class scan(AsyncIterator[T]):
    """Unlike a generator, it continues after a cancelled step."""

    def __init__(self, cursor: Cursor[T]) -> None:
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


class mapped(AsyncIterator[T]):
    """Like `map`, for a scan."""

    def __init__(self, convert: Callable[[Any], T], items: AsyncIterator[Any]) -> None:
        self._convert = convert
        self._items = items

    async def __anext__(self) -> T:
        return self._convert(await anext(self._items))


def current_task() -> object:
    try:
        return asyncio.current_task()
    except RuntimeError:
        # `asyncio.to_thread` passes the context to a thread without an event loop.
        return None


def finished(result: Awaitable[T]) -> Awaitable[T]:
    """Check the result of calling a transaction's function."""
    if not inspect.isawaitable(result):
        raise TypeError("a transaction of aspen_db.aio must be an `async def` function")
    return result


async def notify(observe: Callable[[T], object], event: T) -> None:
    if inspect.isawaitable(result := observe(event)):
        await result


class Acquiring(Coroutine[Any, Any, R]):
    """A coroutine that returns a context manager. Use it with `await` or with `async with`."""

    def __init__(self, coroutine: Coroutine[Any, Any, R]) -> None:
        self._coroutine = coroutine

    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *error: Any) -> Any:
        return self._coroutine.throw(*error)

    def close(self) -> None:
        self._coroutine.close()

    def __await__(self) -> Generator[Any, None, R]:
        return self._coroutine.__await__()

    async def __aenter__(self) -> R:
        self._resource = await self._coroutine
        return self._resource

    async def __aexit__(self, *error: Any) -> None:
        await self._resource.__aexit__(*error)


def acquiring(function: Callable[P, Coroutine[Any, Any, R]]) -> Callable[P, Acquiring[R]]:
    @functools.wraps(function)
    def start(*args: P.args, **kwargs: P.kwargs) -> Acquiring[R]:
        return Acquiring(function(*args, **kwargs))

    return start
