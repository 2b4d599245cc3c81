"""Building dataclasses, pydantic models and other annotated types from JSON."""

import base64
import dataclasses
import functools
import inspect
import itertools
import json
import typing
from collections import abc
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, TypeVar, Union
from uuid import UUID

from aspen_db._json import is_pydantic, is_scalar

# The exceptions that mean that a value does not fit a type.
MISMATCH = (TypeError, ValueError, ArithmeticError)

# For each type, the JSON types that can hold it, and the conversion.
SCALARS: dict[object, tuple[tuple[type, ...], abc.Callable[[Any], object]]] = {
    NoneType: ((NoneType,), lambda _: None),
    bool: ((bool,), bool),
    int: ((int,), int),
    float: ((int, float), float),
    str: ((str,), str),
    bytes: ((str,), lambda text: base64.b64decode(text, validate=True)),
    Decimal: ((int, float, str), lambda number: Decimal(str(number))),
    UUID: ((str,), UUID),
    # Python 3.10 does not parse the "Z".
    datetime: ((str,), lambda text: datetime.fromisoformat(text.replace("Z", "+00:00"))),
    date: ((str,), date.fromisoformat),
    time: ((str,), time.fromisoformat),
    timedelta: ((int, float), lambda seconds: timedelta(seconds=seconds)),
}

_SEQUENCES: dict[object, type] = {
    list: list,
    tuple: tuple,
    set: set,
    frozenset: frozenset,
    abc.Sequence: list,
    abc.Set: frozenset,
}


def build(kind: Any, value: Any) -> Any:
    """Convert a JSON value to a type, or raise one of `MISMATCH`."""
    origin, arguments = typing.get_origin(kind) or kind, typing.get_args(kind)
    if origin in SCALARS:
        accepted, convert = SCALARS[origin]
        _require(type(value) in accepted, kind, value)
        return convert(value)
    if origin in (Any, object) or isinstance(origin, TypeVar):
        return value
    if origin in (Union, UnionType):
        return _one_of(arguments, value)
    if origin is Annotated:
        return build(arguments[0], value)
    if origin is Literal:
        matches = [choice for choice in arguments if getattr(choice, "value", choice) == value]
        _require(bool(matches), kind, value)
        return matches[0]
    if origin in _SEQUENCES:
        _require(isinstance(value, list), kind, value)
        if origin is not tuple or not arguments or arguments[-1] is ...:
            arguments = (arguments[:1] or (Any,)) * len(value)
        _require(len(arguments) == len(value), kind, value)
        return _SEQUENCES[origin](map(build, arguments, value))
    if origin in (dict, abc.Mapping, abc.MutableMapping):
        _require(isinstance(value, dict), kind, value)
        keys, items = arguments or (Any, Any)
        return {from_text(keys, key): build(items, item) for key, item in value.items()}
    return _named(kind, value)


def require_preserved(written: Any, read: Any, annotation: Any) -> None:
    """Raise ValueError if a value was read back as another class, or without a field."""
    parts: abc.Iterable[tuple[Any, Any, Any]] = ()
    if type(written) in SCALARS and not is_scalar(written):
        if type(read) is not type(written) and _mentions(annotation, type(written)):
            raise ValueError(f"{written!r} would be read back as {read!r}; use two fields")
    elif names := _field_names(type(written)):
        if not _field_names(type(read)):
            return
        if not isinstance(written, type(read)):
            mistake = f"{type(written).__name__} would be read back as {type(read).__name__}"
            raise ValueError(f"{mistake}; tell them apart with a Literal field")
        if is_pydantic(type(read)):
            _require_fields_read(written, read)
        kind: type = type(read)
        types = _field_types(kind)
        parts = [
            (getattr(written, it, None), getattr(read, it, None), types.get(it)) for it in names
        ]
    elif isinstance(written, abc.Mapping) and isinstance(read, abc.Mapping):
        parts = [(item, read[key], annotation) for key, item in written.items() if key in read]
    elif isinstance(written, list | tuple) and isinstance(read, list | tuple):
        parts = zip(written, read, itertools.repeat(annotation), strict=False)
    for part in parts:
        require_preserved(*part)


def _mentions(annotation: Any, kind: type) -> bool:
    return annotation is kind or any(_mentions(it, kind) for it in typing.get_args(annotation))


@functools.lru_cache(maxsize=1024)
def _field_types(kind: Any) -> dict[str, Any]:
    if is_pydantic(kind):
        return {name: field.annotation for name, field in kind.model_fields.items()}
    # Pydantic resolves more annotations of a nested class than `typing` does.
    with suppress(NameError):
        return hints(kind)
    return {}


def _field_names(kind: Any) -> list[str]:
    if dataclasses.is_dataclass(kind):
        return [field.name for field in dataclasses.fields(kind)]
    if is_pydantic(kind):
        return [name for name, field in kind.model_fields.items() if not field.exclude]
    return []


def _require_fields_read(written: Any, read: Any) -> None:
    for name in _field_names(type(read)):
        if name not in read.model_fields_set and getattr(written, name) != getattr(read, name):
            raise ValueError(f"field `{name}` would be lost; read and write it by the same alias")


def id_field_of(model: Any) -> str | None:
    """Return the stored name of a model's field `id`, if it has one."""
    if is_pydantic(model):
        field = model.model_fields.get("id")
        return (field.serialization_alias or "id") if field else None
    return "id" if "id" in getattr(model, "__dataclass_fields__", ()) else None


def _named(annotation: Any, value: Any) -> Any:
    """Convert a value to a type that the application has defined."""
    kind = typing.get_origin(annotation) or annotation
    bases = getattr(kind, "__mro__", ())
    if is_pydantic(kind):
        return kind.model_validate_json(json.dumps(value))
    if hasattr(kind, "__dataclass_fields__"):
        return _dataclass(kind, _fields(annotation, value))
    if typing.is_typeddict(kind):
        return _fields(annotation, value)
    if Enum in bases:
        return kind(value)
    if tuple in bases and hasattr(kind, "_fields"):
        named = dict(zip(kind._fields, build(list, value), strict=True))
        return kind(**_fields(annotation, named))
    # A NewType, or an alias from a `type` statement.
    if target := getattr(kind, "__supertype__", None) or getattr(kind, "__value__", None):
        return build(target, value)
    raise TypeError(f"the type {kind!r} is not supported")


def _dataclass(kind: Any, found: dict[str, Any]) -> Any:
    fields = [field for field in dataclasses.fields(kind) if field.name in found]
    built = kind(**{field.name: found[field.name] for field in fields if field.init})
    for field in fields:
        if not field.init:
            object.__setattr__(built, field.name, found[field.name])
    return built


def _fields(kind: Any, value: Any) -> dict[str, Any]:
    _require(isinstance(value, dict), kind, value)
    found = {}
    for name, hint in hints(kind).items():
        if name in value:
            try:
                found[name] = build(hint, value[name])
            except MISMATCH as error:
                raise ValueError(f"field `{name}`: {error}") from error
    return found


def hints(kind: Any) -> dict[str, Any]:
    """Return the types of a class's fields, with the arguments of a generic class filled in."""
    origin: Any = typing.get_origin(kind) or kind
    found = _inherited_hints(origin)
    if origin is kind:
        return found
    given = dict(zip(origin.__parameters__, typing.get_args(kind), strict=False))

    def fill(hint: Any) -> Any:
        if isinstance(hint, TypeVar):
            return given.get(hint, hint)
        variables = getattr(hint, "__parameters__", ()) if typing.get_origin(hint) else ()
        return hint[tuple(map(fill, variables))] if variables else hint

    return {name: fill(hint) for name, hint in found.items()}


@functools.lru_cache(maxsize=1024)
def _inherited_hints(kind: Any) -> dict[str, Any]:
    """Return the types of a class's fields, with the arguments that it gives to its bases."""
    found, own = typing.get_type_hints(kind), inspect.get_annotations(kind)
    for base in reversed(vars(kind).get("__orig_bases__", kind.__bases__)):
        if dataclasses.is_dataclass(typing.get_origin(base) or base):
            found |= {name: hint for name, hint in hints(base).items() if name not in own}
    return found


def _one_of(kinds: tuple[Any, ...], value: Any) -> Any:
    def distance(kind: Any) -> int:
        """Prefer the value's own type, and the class that ignores the fewest of its fields."""
        if kind is type(value):
            return -1
        names = getattr(kind, "__dataclass_fields__", None) or getattr(kind, "model_fields", None)
        if names and isinstance(value, dict):
            return len(value.keys() ^ names.keys())
        # A date also parses as a datetime.
        return int(kind is datetime)

    errors = []
    for kind in sorted(kinds, key=distance):
        try:
            return build(kind, value)
        except MISMATCH as error:
            errors.append(str(error))
    raise ValueError("; or ".join(errors))


def from_text(kind: Any, text: str) -> Any:
    """Convert a string, or else the JSON in it, such as the "7" that stands for a key 7."""
    with suppress(*MISMATCH):
        return build(kind, text)
    return build(kind, json.loads(text))


def _require(fits: bool, kind: Any, value: Any) -> None:
    if not fits:
        name = kind.__name__ if isinstance(kind, type) else kind
        raise TypeError(f"expected {name}, not {type(value).__name__}")
