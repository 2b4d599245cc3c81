"""Points of time series, and their native form."""

import time as clock
from array import array
from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta, timezone
from typing import Any, NamedTuple, TypeAlias

from aspen_db._types import as_list

Tags: TypeAlias = Mapping[str, str] | None
TagFilter: TypeAlias = Mapping[str, str | Iterable[str]] | None
NativeSample: TypeAlias = tuple[str, dict[str, str], int, float, bool]
NativeGroup: TypeAlias = tuple[dict[str, str], list[tuple[int, list[float | None]]]]

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_MICROSECOND = timedelta(microseconds=1)
_NANOS_MAX = 2**63 - 1


class Sample(NamedTuple):
    """A value of a series. Without a time, it is recorded now and replaces no other value."""

    metric: str
    value: float
    time: datetime | None = None
    tags: Tags = None


class Point(NamedTuple):
    """A recorded or aggregated value. The time is in UTC."""

    time: datetime
    value: float


class Window(NamedTuple):
    """A window of a query: its start in UTC, and the value of each function."""

    time: datetime
    values: dict[str, float | None]


class Group(NamedTuple):
    """The windows of the series that have the same values of the grouping tags."""

    tags: dict[str, str]
    windows: list[Window]


def encode_samples(samples: Iterable[Sample]) -> list[NativeSample]:
    return [
        (metric, dict(tags or {}), _to_nanos(time), value, time is not None)
        for metric, value, time, tags in samples
    ]


def encode_filter(tags: TagFilter) -> dict[str, list[str]]:
    return {tag: as_list(values) for tag, values in (tags or {}).items()}


def encode_times(start: datetime, end: datetime | None) -> tuple[int, int]:
    # The end is exclusive, and the default must include points that were just appended.
    return _to_nanos(start), _to_nanos(end) + (1_000_000 if end is None else 0)


def encode_numbers(column: Any, code: str) -> bytes:
    """Return a column as an array of a type, without an object per row if it is NumPy's."""
    if hasattr(column, "to_numpy"):
        column = column.to_numpy()
    if hasattr(column, "astype"):
        if column.ndim != 1 or (hasattr(column, "mask") and column.mask.any()):
            raise ValueError("a column must have one dimension, and no masked values")
        return bytes(column.astype(code, casting="same_kind").tobytes())
    return array(code, column).tobytes()


def encode_time_column(column: Any, rows: int) -> bytes:
    if isinstance(column, datetime):
        return array("q", [_to_nanos(column)]).tobytes() * rows
    kind = getattr(column, "dtype", None)
    if getattr(kind, "tz", None) is not None:
        return bytes(column.to_numpy("datetime64[ns]").tobytes())
    if getattr(kind, "kind", None) == "M":
        raise ValueError("the times have no zone; call tz_localize, or pass time_ns")
    return array("q", (_checked_nanos(it) for it in column)).tobytes()


def decode_points(points: Iterable[tuple[int, float]]) -> list[Point]:
    return [Point(decode_time(nanos), value) for nanos, value in points]


def decode_groups(groups: list[NativeGroup], functions: list[str]) -> list[Group]:
    def decode(nanos: int, values: list[float | None]) -> Window:
        return Window(decode_time(nanos), dict(zip(functions, values, strict=True)))

    return [Group(tags, [decode(*it) for it in windows]) for tags, windows in groups]


def decode_time(nanos: int) -> datetime:
    return _EPOCH + nanos // 1_000 * _MICROSECOND


def _to_nanos(time: datetime | None) -> int:
    return clock.time_ns() // 1_000 * 1_000 if time is None else _checked_nanos(time)


def _checked_nanos(time: datetime) -> int:
    if not isinstance(time, datetime):
        raise TypeError(f"expected a datetime, not {type(time).__name__}")
    if time.tzinfo is None:
        time = time.astimezone(timezone.utc)
    # The times of pandas have nanoseconds.
    nanos: int = (time - _EPOCH) // _MICROSECOND * 1_000 + getattr(time, "nanosecond", 0)
    return max(-_NANOS_MAX, min(nanos, _NANOS_MAX))
