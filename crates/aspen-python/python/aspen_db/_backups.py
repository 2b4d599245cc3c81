"""The times and results of backups and restores."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime, timedelta

from aspen_db._samples import _EPOCH, _to_nanos


class BackupReport(int):
    """The number of keys in a backup or a restore, with the state's `time` and the `warnings`."""

    time: datetime
    warnings: list[str]

    def __new__(cls, keys: int, time_ms: int = 0, warnings: Iterable[str] = ()) -> BackupReport:
        report = super().__new__(cls, keys)
        report.time = _EPOCH + timedelta(milliseconds=time_ms)
        report.warnings = list(warnings)
        return report


def encode_moment(time: datetime | None) -> int | None:
    return None if time is None else max(_to_nanos(time) // 1_000_000, 0)
