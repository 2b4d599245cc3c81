"""Points of time series, and their native form."""

from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta, timezone
from typing import NamedTuple, TypeAlias

from aspen_db._types import as_list

Tags: TypeAlias = Mapping[str, str] | None
TagFilter: TypeAlias = Mapping[str, str | Iterable[str]] | None
NativeSample: TypeAlias = tuple[str, dict[str, str], int, float, bool]

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_MICROSECOND = timedelta(microseconds=1)


class Sample(NamedTuple):
    """A value to record. Without a time, it is recorded now and replaces no other value."""

    metric: str
    value: float
    time: datetime | None = None
    tags: Tags = None


class Point(NamedTuple):
    """A recorded or aggregated value. The time is in UTC."""

    time: datetime
    value: float


def encode_samples(samples: Iterable[Sample]) -> list[NativeSample]:
    return [
        (metric, dict(tags or {}), _to_micros(time), value, time is not None)
        for metric, value, time, tags in samples
    ]


def encode_filter(tags: TagFilter) -> dict[str, list[str]]:
    return {tag: as_list(values) for tag, values in (tags or {}).items()}


def encode_times(start: datetime, end: datetime | None) -> tuple[int, int]:
    # The end is exclusive, and the default must include a point that was just recorded.
    return _to_micros(start), _to_micros(end) + (1 if end is None else 0)


def decode_points(points: Iterable[tuple[int, float]]) -> list[Point]:
    return [Point(_EPOCH + micros * _MICROSECOND, value) for micros, value in points]


def _to_micros(time: datetime | None) -> int:
    if time is None:
        time = datetime.now(timezone.utc)
    if not isinstance(time, datetime):
        raise TypeError(f"expected a datetime, not {type(time).__name__}")
    return (time.astimezone(timezone.utc) - _EPOCH) // _MICROSECOND
