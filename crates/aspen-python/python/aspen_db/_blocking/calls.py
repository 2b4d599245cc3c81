"""How threads wait for native calls. `aio/_calls.py` has the same functions for tasks."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterator
from itertools import chain

from aspen_db import _native
from aspen_db._base import unchanged
from aspen_db._types import Cursor, T

# A function around these would slow down every call and every item.
wait = _native.Call.wait
mapped = map


def scan(cursor: Cursor[T]) -> Iterator[T]:
    # No Python code runs between the items of a batch.
    return chain.from_iterable(_batches(cursor))


def _batches(cursor: Cursor[T]) -> Iterator[list[T]]:
    wait(cursor.fill())
    while (batch := cursor.take()) is not None:
        if batch:
            yield batch
        else:
            wait(cursor.fill())


def current_task() -> None:
    return None


def finished(result: T) -> T:
    """Check the result of calling a transaction's function."""
    if inspect.iscoroutine(result) or inspect.isgenerator(result):
        result.close()
        raise TypeError("a transaction cannot be a generator, and `async def` needs aspen_db.aio")
    return result


def notify(observe: Callable[[T], object], event: T) -> None:
    observe(event)


# Only coroutines need these decorators.
acquiring = buffered = must_await = unchanged
