"""The JSON form of table values and documents, as the native module calls it."""

import base64
import dataclasses
import json
import re
import sys
from collections.abc import Callable, Mapping
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from aspen_db.errors import InvalidError


def is_pydantic(kind: object) -> bool:
    # An application that has a model has imported pydantic.
    pydantic = sys.modules.get("pydantic")
    return pydantic is not None and pydantic.BaseModel in getattr(kind, "__mro__", ())


def _simplify(value: Any) -> Any:
    """Convert a value that `json` does not know. It calls this again for the result's parts."""
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, datetime):
        # One zone and one width, so that the strings sort by time.
        moment = value if value.utcoffset() is None else value.astimezone(timezone.utc)
        return moment.isoformat(timespec="microseconds").replace("+00:00", "Z")
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, timedelta):
        if timedelta(seconds=value.total_seconds()) != value:
            raise ValueError(f"{value!r} is too precise for its length; round it to seconds")
        return value.total_seconds()
    if isinstance(value, Decimal):
        return _decimal(value)
    if isinstance(value, UUID):
        return str(value)
    if isinstance(value, Enum):
        return value.value
    if is_pydantic(type(value)):
        return _dump(value)
    if dataclasses.is_dataclass(type(value)):
        return {part.name: typed(getattr(value, part.name)) for part in dataclasses.fields(value)}
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")


def _dump(instance: Any, **options: Any) -> Any:
    options |= {"by_alias": True, "round_trip": True}
    return _merge(instance.model_dump(**options), instance.model_dump(mode="json", **options))


def pydantic_field(model: Any, name: str, value: Any) -> Any:
    """Serialize a value as one field of a pydantic model."""
    # Unlike `model_construct`, this runs no default factory.
    instance = model.__new__(model)
    instance.__setstate__({"__dict__": {name: value}, "__pydantic_fields_set__": {name}})
    [dumped] = _dump(instance, include={name}, warnings=False).values()
    return dumped


def _decimal(value: Decimal) -> int | float | str:
    """Return a number, which queries and SQL can compare, unless that would lose digits."""
    if not value.is_finite():
        raise ValueError(f"{value!r} is not finite")
    if value == value.to_integral_value() and abs(value) < 2**63:
        return int(value)
    return float(value) if Decimal(repr(float(value))) == value else str(value)


def _simplify_for_queries(value: Any) -> Any:
    simple = _simplify(value)
    if isinstance(value, Decimal) and isinstance(simple, str):
        raise ValueError(f"{value!r} is too precise; round it to 15 digits, or use a str")
    return simple


def typed(value: Any) -> Any:
    """Convert the sets, bytes and keys that only a type annotation can restore."""
    if isinstance(value, Mapping):
        return _with_distinct_keys([(_key(key), typed(item)) for key, item in value.items()])
    if isinstance(value, list | tuple | set | frozenset):
        return [typed(item) for item in value]
    return base64.b64encode(value).decode() if isinstance(value, bytes) else value


def _key(key: Any) -> Any:
    name = key if key is None or isinstance(key, str | int | float) else _simplify(key)
    return json.dumps(name, allow_nan=False) if isinstance(name, int | float | None) else name


def _merge(python: Any, plain: Any) -> Any:
    """Return pydantic's JSON, except where it would not sort or could not be read back."""
    if isinstance(python, dict) and isinstance(plain, dict) and len(python) == len(plain):
        pairs = zip(plain, python.values(), strict=True)
        return {name: _merge(python.get(name, item), plain[name]) for name, item in pairs}
    if isinstance(python, dict) and isinstance(plain, dict) and len(python) > len(plain):
        as_json = sys.modules["pydantic_core"].to_jsonable_python
        if len(as_json(dict.fromkeys(python), serialize_unknown=True)) < len(python):
            raise InvalidError(_SAME_KEYS)
    if isinstance(python, list | tuple) and isinstance(plain, list) and len(python) == len(plain):
        return list(map(_merge, python, plain))
    if isinstance(python, datetime | timedelta | Decimal):
        is_custom = plain != sys.modules["pydantic_core"].to_jsonable_python(python)
        return plain if is_custom else python
    if hasattr(python, "get_secret_value") and plain == "*" * 10:
        raise ValueError("pydantic hides the value of a secret; give its field a serializer")
    # pydantic may turn NaN into null.
    return python if isinstance(python, float) and plain is None else plain


def _encoder(simplify: Callable[[Any], Any]) -> Callable[[object], str]:
    encoder = json.JSONEncoder(
        ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=simplify
    )

    def encode(value: object) -> str:
        try:
            return encoder.encode(value)
        except (ValueError, OverflowError, RecursionError) as error:
            raise InvalidError(f"cannot store the value as JSON: {error}") from None

    return encode


def _with_distinct_keys(pairs: list[tuple[Any, Any]]) -> dict[Any, Any]:
    if len(found := dict(pairs)) < len(pairs):
        raise InvalidError(_SAME_KEYS)
    return found


def encode(value: object) -> str:
    text = _encode(value)
    if _CONVERTED_NAME.search(text):
        json.loads(text, object_pairs_hook=_with_distinct_keys)
    return text


_SAME_KEYS = 'two keys of a dict are the same in JSON, as 1 and "1" are; keep one'
_CONVERTED_NAME = re.compile(r'"(?:-?\d[\d.e+-]*|true|false|null)":')
_encode = _encoder(_simplify)
encode_document = _encoder(_simplify_for_queries)
raw_decode = json.JSONDecoder().raw_decode


def is_scalar(value: Any) -> bool:
    return value is None or type(value) in (str, int, float, bool)


def plain(value: Any) -> Any:
    """Return a value as it would be read from a document."""
    return value if is_scalar(value) else json.loads(encode_document(value))


def same(one: Any, other: Any) -> bool:
    """Compare JSON values. In Python, True equals 1."""
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(same(one[name], other[name]) for name in one)
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(same, one, other))
    return isinstance(one, bool) == isinstance(other, bool) and bool(one == other)
