"""The JSON form of table values and documents, as the native module calls it."""

import json

from aspen_db.errors import InvalidError

_encoder = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))

raw_decode = json.JSONDecoder().raw_decode


def encode(value: object) -> str:
    try:
        return _encoder.encode(value)
    except (ValueError, RecursionError) as error:
        raise InvalidError(f"cannot store the value as JSON: {error}") from None
