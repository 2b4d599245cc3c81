"""Time series."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime

from aspen_db import _native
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
        """Record a value, replacing any that the series has at the same time."""
        self.record_all([Sample(metric, value, time, tags)])

    def record_all(self, samples: Iterable[Sample]) -> None:
        """Record many values at once. After an error, some of them may be stored."""
        self._handle.record_all(encode_samples(samples)).wait()

    def points(
        self, metric: str, start: datetime, end: datetime | None = None, *, tags: Tags = None
    ) -> list[Point]:
        """Return the points of the series with exactly these tags, oldest first."""
        call = self._handle.points(metric, dict(tags or {}), encode_times(start, end))
        return decode_points(call.wait())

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
        return decode_points(call.wait())
