"""Scans and watches."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from typing import Any

from aspen_db import _native
from aspen_db._base import WatchBase, in_time
from aspen_db._feed import Batch, FeedBase, countdown
from aspen_db._types import Change, Duration, K, T, V
from aspen_db.errors import ClosedError


def scan(cursor: _native.Cursor[T]) -> Iterator[T]:
    # No Python code runs between the items of a batch.
    return chain.from_iterable(_batches(cursor))


def _batches(cursor: _native.Cursor[T]) -> Iterator[list[T]]:
    cursor.fill().wait()
    while (batch := cursor.take()) is not None:
        if batch:
            yield batch
        else:
            cursor.fill().wait()


class Watch(WatchBase[T]):
    """An endless iterator of changes, and a context manager that closes it.

    A watch of keys delivers each change once, in order for each key, also across failovers. It
    fails if it falls further behind than history is kept, five minutes by default.
    """

    def next(self, timeout: Duration | None = None) -> T:
        """Wait for the next change, or raise TimeoutError. No change is lost by a timeout."""
        if batch := self._take(timeout):
            return self._decode(batch[0])
        raise ClosedError("the watch is closed")

    def _take(self, timeout: Duration | None) -> list[Any] | None:
        while (batch := self._cursor.take()) == []:
            in_time(self._cursor.fill(timeout).wait(), "a change")
        return batch

    def __iter__(self) -> Watch[T]:
        return self

    def __next__(self) -> T:
        if batch := self._take(None):
            return self._decode(batch[0])
        raise StopIteration

    def __enter__(self) -> Watch[T]:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Feed(FeedBase[K, V], Watch[Change[K, V]]):
    """A watch of keys, a table or a collection, which can be resumed after a position.

    It raises HistoryExpiredError if that is older than the history, or is from another cluster or
    feed. Start again with `snapshot_and_watch` then.
    """

    def next_batch(self, timeout: Duration | None = None) -> Batch[K, V]:
        """Return the whole transactions that are waiting, or wait for one, or raise TimeoutError.

        A batch has up to 256 changes or 512 KiB, or one larger transaction.
        A quiet feed returns a checkpoint without changes at most every ten seconds. Save its
        position too, or the saved one falls behind the history.
        """
        if batch := self._take_batch(timeout):
            return batch
        raise ClosedError("the watch is closed")

    def batches(self) -> Iterator[Batch[K, V]]:
        """Iterate over the results of `next_batch`, until the watch is closed."""
        while batch := self._take_batch(None):
            yield batch

    def lag(self) -> int:
        """Count the changes after `position`, up to 100,000, without those of an initial copy."""
        return self._source.lag(self._position).wait()

    def _take(self, timeout: Duration | None) -> list[Any] | None:
        left = countdown(timeout)
        while not (change := self._pop_change()) and (steps := super()._take(next(left))):
            self._steps.extend(steps)
        return change

    def _take_batch(self, timeout: Duration | None) -> Batch[K, V] | None:
        while not (batch := self._pop_batch()) and (steps := super()._take(timeout)):
            self._steps.extend(steps)
        return batch

    def __enter__(self) -> Feed[K, V]:
        return self
