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
from aspen_db._scope import must_await, warn_if_in_transaction
from aspen_db._types import Duration
from aspen_db.aio._calls import wait


class TimeSeries:
    def __init__(self, native: _native.TimeSeries) -> None:
        self._handle = native

    async def record(
        self, metric: str, value: float, *, time: datetime | None = None, tags: Tags = None
    ) -> None:
        await self.record_all([Sample(metric, value, time, tags)])

    async def record_all(self, samples: Iterable[Sample]) -> None:
        warn_if_in_transaction("tx.time_series(collection).record")
        await wait(self._handle.record_all(encode_samples(samples)))

    async def points(
        self, metric: str, start: datetime, end: datetime | None = None, *, tags: Tags = None
    ) -> list[Point]:
        call = self._handle.points(metric, dict(tags or {}), encode_times(start, end))
        return decode_points(await wait(call))

    async def aggregate(
        self,
        metric: str,
        start: datetime,
        end: datetime | None = None,
        *,
        window: Duration,
        function: str = "avg",
        tags: TagFilter = None,
    ) -> list[Point]:
        times = encode_times(start, end)
        call = self._handle.aggregate(metric, encode_filter(tags), times, window, function)
        return decode_points(await wait(call))

    async def set_retention(self, retention: Duration | None) -> None:
        await wait(self._handle.set_retention(retention))

    async def expire(self) -> int:
        return await wait(self._handle.expire())


class TransactionTimeSeries:
    def __init__(self, native: _native.TimeSeries, tx: _native.Transaction) -> None:
        self._handle = native
        self._tx = tx

    @must_await
    async def record(
        self, metric: str, value: float, *, time: datetime | None = None, tags: Tags = None
    ) -> None:
        await self.record_all([Sample(metric, value, time, tags)])

    @must_await
    async def record_all(self, samples: Iterable[Sample]) -> None:
        await wait(self._handle.record_in(self._tx, encode_samples(samples)))
