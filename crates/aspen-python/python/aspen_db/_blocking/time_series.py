# Generated from aio/_time_series.py by `cargo xtask python --generate`. Do not edit.
"""Time series."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime

from aspen_db import _native
from aspen_db._blocking.calls import must_await, wait
from aspen_db._samples import (
    Point,
    Sample,
    TagFilter,
    Tags,
    decode_points,
    encode_filter,
    encode_samples,
    encode_times,
)
from aspen_db._types import Duration


class TimeSeries:
    """A collection of time series, each named by a metric and tags; see `Database.time_series`.

    A naive datetime means local time. Ranges exclude their end, which defaults to now.
    """

    def __init__(self, native: _native.TimeSeries) -> None:
        self._handle = native

    def record(
        self, metric: str, value: float, *, time: datetime | None = None, tags: Tags = None
    ) -> None:
        """Record a value. Only with a `time` does it replace a value that has the same time."""
        self.record_all([Sample(metric, value, time, tags)])

    def record_all(self, samples: Iterable[Sample]) -> None:
        """Record many values at once. After an error, some of them may be stored."""
        wait(self._handle.record_all(encode_samples(samples)))

    def points(
        self, metric: str, start: datetime, end: datetime | None = None, *, tags: Tags = None
    ) -> list[Point]:
        """Return the points of the series with exactly these tags, oldest first."""
        call = self._handle.points(metric, dict(tags or {}), encode_times(start, end))
        return decode_points(wait(call))

    def aggregate(
        self,
        metric: str,
        start: datetime,
        end: datetime | None = None,
        *,
        window: Duration,
        function: str = "avg",
        tags: TagFilter = None,
    ) -> list[Point]:
        """Aggregate all series that match `tags`, and return a point for each non-empty window.

        `function` is count, sum, avg, min, max, first, last, rate, or a percentile such as p99.
        Windows start at multiples of `window` since the Unix epoch.
        """
        times = encode_times(start, end)
        call = self._handle.aggregate(metric, encode_filter(tags), times, window, function)
        return decode_points(wait(call))

    def set_retention(self, retention: Duration | None) -> None:
        """Set how long points are kept, or None for no limit. Only `expire` deletes them."""
        wait(self._handle.set_retention(retention))

    def expire(self) -> int:
        """Delete the days that are past their retention. Return how many series had any."""
        return wait(self._handle.expire())


class TransactionTimeSeries:
    """Time series in a transaction. Transactions that write one series commit one at a time."""

    def __init__(self, native: _native.TimeSeries, tx: _native.Transaction) -> None:
        self._handle = native
        self._tx = tx

    @must_await
    def record(
        self, metric: str, value: float, *, time: datetime | None = None, tags: Tags = None
    ) -> None:
        """Record a value if and when the transaction commits; see `TimeSeries.record`."""
        self.record_all([Sample(metric, value, time, tags)])

    @must_await
    def record_all(self, samples: Iterable[Sample]) -> None:
        """Record several values if and when the transaction commits."""
        wait(self._handle.record_in(self._tx, encode_samples(samples)))
