"""Converting the value in a comparison to the form in which its field is stored."""

import functools
import json
import sys
import typing
from contextlib import suppress
from datetime import date, datetime, time
from decimal import Decimal
from enum import Enum
from types import NoneType
from typing import Any, Literal

from aspen_db import _json
from aspen_db._models import SCALARS, build, from_text
from aspen_db._shapes import Shape

JSON_SCALARS = (str, int, float, bool, NoneType)

# A bound need not satisfy a field's constraints, so only the base of these types matters.
_PYDANTIC_TIMES = {
    **dict.fromkeys(["AwareDatetime", "NaiveDatetime", "PastDatetime", "FutureDatetime"], datetime),
    **dict.fromkeys(["PastDate", "FutureDate"], date),
}


def plain(value: Any) -> Any:
    """Return a value as it would be read from a document."""
    return value if type(value) in JSON_SCALARS else json.loads(_json.encode_document(value))


def stored_form(shape: Shape, value: Any, is_bound: bool = False) -> Any:
    """Convert a scalar by the field's type and serializer, or raise ValueError with the reason.

    Validators and constraints do not apply: `> 0` is a fair test of a field that must be positive.
    """
    given = plain(value)
    kinds = [kind for kind in shape.kinds if kind is not NoneType]
    if value is None or Any in kinds or (shape.has_serializer and type(value) in JSON_SCALARS):
        return given
    is_number = type(given) in (int, float) and any(kind in (int, float, Decimal) for kind in kinds)
    if (is_number or type(given) in kinds) and not shape.has_serializer:
        return given
    if type(value) is date and not is_bound and [*map(_base, kinds)] == [datetime]:
        raise ValueError("it holds times, so compare it with the start and the end of the day")
    # A date also parses as a datetime.
    for kind in sorted(map(_base, kinds), key=lambda kind: kind is datetime):
        try:
            read = _read(shape, kind, given)
        except Exception:  # Pydantic has errors of its own for types that it cannot read.
            if is_bound and (typing.get_origin(kind) is Literal or isinstance(kind, type(Enum))):
                return given
            continue
        _require_clear_zone(shape, read, is_bound)
        # A serializer is the application's code, and may need the other fields.
        with suppress(Exception):
            if type(stored := plain(shape.dump(read))) in JSON_SCALARS:
                return stored
    raise ValueError(f"it holds {' or '.join(getattr(it, '__name__', str(it)) for it in kinds)}")


def _base(kind: Any) -> Any:
    return _PYDANTIC_TIMES.get(getattr(kind, "__name__", ""), kind)


def _read(shape: Shape, kind: Any, given: Any) -> Any:
    if shape.owner and isinstance(kind, type) and kind not in SCALARS and Enum not in kind.__mro__:
        return _adapter(kind).validate_json(json.dumps(given))
    if shape.owner and kind is bytes and isinstance(given, str):
        return _adapter(kind, shape.owner).validate_json(json.dumps(given))
    return from_text(kind, given) if isinstance(given, str) else build(kind, given)


@functools.lru_cache(maxsize=256)
def _adapter(kind: type, owner: Any = None) -> Any:
    return sys.modules["pydantic"].TypeAdapter(kind, config=owner and owner.model_config)


def _require_clear_zone(shape: Shape, read: Any, is_bound: bool) -> None:
    if isinstance(read, time) and is_bound and read.utcoffset() is not None:
        raise ValueError("times of day with a zone are ordered as text")
    if isinstance(read, datetime):
        names = {getattr(kind, "__name__", None) for kind in shape.kinds + shape.marks}
        if names >= {"AwareDatetime", "NaiveDatetime"}:
            return
        if "AwareDatetime" in names and read.utcoffset() is None:
            raise ValueError("its times have a zone, and this one has none")
        if "NaiveDatetime" in names and read.utcoffset() is not None:
            raise ValueError("its times have no zone, and this one has one")
