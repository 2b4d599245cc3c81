"""The JSON form of table values and documents, as the native module calls it."""

import json
from collections.abc import Mapping

from aspen_db.errors import InvalidError


def _as_dict(value: object) -> dict[object, object]:
    if isinstance(value, Mapping):
        return dict(value)
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")


_encoder = json.JSONEncoder(
    ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_as_dict
)

raw_decode = json.JSONDecoder().raw_decode


def encode(value: object) -> str:
    try:
        return _encoder.encode(value)
    except (ValueError, RecursionError) as error:
        raise InvalidError(f"cannot store the value as JSON: {error}") from None
