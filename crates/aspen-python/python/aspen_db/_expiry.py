"""The native form of `ttl`, `expires_at` and `keep_ttl`."""

from datetime import datetime
from typing import TypeAlias

from aspen_db._types import Duration

NativeExpiry: TypeAlias = tuple[Duration | None, float | None, bool] | None


def expiry(ttl: Duration | None, expires_at: datetime | None, keep: bool = False) -> NativeExpiry:
    if expires_at is None:
        return ttl, None, keep
    if not isinstance(expires_at, datetime):
        raise TypeError(f"`expires_at` must be a datetime, not {type(expires_at).__name__}")
    return ttl, expires_at.timestamp(), keep


def new_expiry(ttl: Duration | None, expires_at: datetime | None) -> NativeExpiry:
    if ttl is None and expires_at is None:
        raise TypeError("`expire` needs `ttl` or `expires_at`; `persist` removes an expiry")
    return expiry(ttl, expires_at)
