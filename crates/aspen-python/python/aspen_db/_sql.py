"""The parameters and results of SQL queries, which both APIs share."""

import json
import sys
import warnings
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any, SupportsIndex, TypeAlias

from aspen_db._json import encode
from aspen_db._types import Rows
from aspen_db.errors import InvalidError, SqlWarning

Params: TypeAlias = Sequence[Any] | Mapping[str, Any]
Arguments: TypeAlias = tuple[list[str] | None, list[Any]]
Page: TypeAlias = tuple[list[list[Any]], list[str], list[str]]


def arguments(params: Params) -> Arguments:
    if isinstance(params, Mapping):
        return list(params), [_scalar(value) for value in params.values()]
    if isinstance(params, str | bytes | bytearray) or not isinstance(params, Sequence):
        raise TypeError(f"params must be a list, tuple or dict, not {type(params).__name__}")
    return None, [_scalar(value) for value in params]


def _scalar(value: Any) -> Any:
    """Return what SQL would read from a field with this value."""
    if value is None or isinstance(value, str | float | bytes | bytearray | memoryview):
        return value
    if isinstance(value, SupportsIndex):
        if not -(2**63) <= value.__index__() < 2**63:
            raise InvalidError(
                "an integer parameter must fit in 64 bits with a sign; pass it as str"
            )
        return value.__index__()
    if isinstance(value, Decimal):  # SQL shows a long one as text without an exponent or padding.
        digits = format(value, "f")
        value = Decimal(digits.rstrip("0") if "." in digits else digits)
        if isinstance(json.loads(encode(value)), str):
            return format(value, "f")
    text = encode(value)
    return text if text[0] in "[{" else _scalar(json.loads(text))


class PageReader:
    """Converts the pages of one result, and issues each of its warnings once."""

    def __init__(self) -> None:
        self._warned: set[str] = set()

    def read(self, page: Page) -> Rows:
        rows = Rows(*page)
        for message in rows.warnings:
            if message not in self._warned:
                self._warned.add(message)
                warnings.warn(message, SqlWarning, stacklevel=_caller_level())
        return rows


def _caller_level() -> int:
    level, frame = 1, sys._getframe(1)
    while frame.f_back and frame.f_globals.get("__name__", "").startswith(("aspen_db.", "pandas.")):
        level, frame = level + 1, frame.f_back
    return level
