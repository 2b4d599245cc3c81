# Generated from aio/_time_series.py by `cargo xtask python --generate`. Do not edit.
"""Time series."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Any

from aspen_db import _native
from aspen_db._blocking.calls import must_await, wait
from aspen_db._samples import (
    Group,
    Point,
    Sample,
    TagFilter,
    Tags,
    decode_groups,
    decode_points,
    decode_time,
    encode_filter,
    encode_numbers,
    encode_samples,
    encode_time_column,
    encode_times,
)
from aspen_db._types import Duration, as_list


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

    def record_columns(
        self,
        metric: str,
        values: Any,
        *,
        time: Any = None,
        time_ns: Any = None,
        tags: Mapping[str, Any] | None = None,
    ) -> None:
        """Record columns, such as lists or those of a data frame, without an object per point.

        Pass `time`, a datetime or a column of them, or `time_ns`, a column of nanoseconds since the
        Unix epoch. A tag's value is a string or a column of strings.
        """
        if (time is None) == (time_ns is None):
            raise TypeError("pass either time or time_ns")
        numbers = encode_numbers(values, "d")
        rows = len(numbers) // 8
        times = encode_numbers(time_ns, "q") if time is None else encode_time_column(time, rows)
        columns = {
            tag: [column] * rows if isinstance(column, str) else list(column)
            for tag, column in (tags or {}).items()
        }
        wait(self._handle.record_columns(metric, columns, times, numbers))

    def latest(self, metric: str, *, tags: TagFilter = None) -> list[Sample]:
        """Return the latest value of each series that matches `tags`, with its time."""
        found = wait(self._handle.latest((metric, encode_filter(tags))))
        times = {nanos: decode_time(nanos) for nanos in {nanos for _, nanos, _ in found}}
        return [Sample(metric, value, times[nanos], own) for own, nanos, value in found]

    def series(self, metric: str, *, tags: TagFilter = None) -> list[dict[str, str]]:
        """Return the tags of each series that matches `tags`."""
        return wait(self._handle.series((metric, encode_filter(tags))))

    def drop_series(self, metric: str, *, tags: TagFilter = None) -> int:
        """Drop the series that match `tags` with their points, and return their number."""
        return wait(self._handle.drop_series((metric, encode_filter(tags))))

    def columns(
        self, metric: str, start: datetime, end: datetime | None = None, *, tags: Tags = None
    ) -> dict[str, list[Any]]:
        """Return the same points as `points`, as the exact columns `time_ns` and `value`."""
        found = wait(self._handle.points(metric, dict(tags or {}), encode_times(start, end)))
        return {"time_ns": [nanos for nanos, _ in found], "value": [value for _, value in found]}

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

        `function` is one of those of `query`, which has more options.
        """
        groups = self.query(metric, start, end, window=window, functions=function, tags=tags)
        found = ((it.time, it.values[function]) for group in groups for it in group.windows)
        return [Point(time, value) for time, value in found if value is not None]

    def query(
        self,
        metric: str,
        start: datetime,
        end: datetime | None = None,
        *,
        functions: str | Iterable[str] = "avg",
        window: Duration | None = None,
        months: int | None = None,
        zone: str | None = None,
        fill: float | str | None = None,
        tags: TagFilter = None,
        group_by: str | Iterable[str] = (),
        by_series: bool = False,
    ) -> list[Group]:
        """Aggregate the series that match `tags`, in groups and windows.

        A function is count, sum, avg, min, max, first, last, rate, increase, or a percentile such
        as p99. Windows have a duration or a number of `months`, and follow the clocks of `zone`,
        such as "Europe/Berlin". Those without points are omitted, unless `fill` is a number,
        "null", "previous" or "linear".
        """
        names, grouping = as_list(functions), as_list(group_by)
        if by_series and grouping:
            raise TypeError("pass either group_by or by_series")
        call = self._handle.query(
            (metric, encode_filter(tags)),
            encode_times(start, end),
            (window, months, zone, None if fill is None else str(fill)),
            names,
            None if by_series else grouping,
        )
        return decode_groups(wait(call), names)

    def set_retention(
        self,
        retention: Duration | None,
        *,
        rollups: Mapping[Duration, Duration | None] | None = None,
    ) -> None:
        """Set how long points are kept, or None for no limit. Later writes delete the rest.

        `rollups` does the same for the roll-ups of these widths.
        """
        wait(self._handle.set_retention(retention, list((rollups or {}).items())))

    def expire(self) -> int:
        """Delete what has expired now, as writes do gradually. Return how many series had any."""
        return wait(self._handle.expire())


class TransactionTimeSeries:
    """Time series in a transaction."""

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
