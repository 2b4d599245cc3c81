"""Describing a model to the native module: the names, types and defaults of its fields."""

from __future__ import annotations

import dataclasses
import functools
import sys
import typing
from collections import abc
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, Flag
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, NamedTuple, TypeVar, Union
from uuid import UUID

from aspen_db import _json
from aspen_db._models import build, hints

Dump = Callable[[Any], Any]

# A class must come before its bases.
_TYPES: dict[type, str] = {
    bool: "bool",
    int: "number",
    float: "number",
    str: "text",
    Decimal: "decimal",
    UUID: "uuid",
    datetime: "datetime",
    date: "date",
    time: "time",
    timedelta: "duration",
}

_PYDANTIC_TYPES = {
    "AwareDatetime": "timestamp",
    "NaiveDatetime": "local-datetime",
    **dict.fromkeys(["PastDatetime", "FutureDatetime"], "datetime"),
    **dict.fromkeys(["PastDate", "FutureDate"], "date"),
}

# These show whether a serializer writes the usual form.
_NOON = datetime(2001, 2, 3, 12, 4, 5)
_SAMPLES: dict[str, list[Any]] = {
    "datetime": [_NOON, _NOON.replace(tzinfo=timezone.utc)],
    "timestamp": [_NOON.replace(tzinfo=timezone.utc)],
    "local-datetime": [_NOON],
    "date": [_NOON.date()],
    "decimal": [Decimal("1.5")],
    "uuid": [UUID(int=10)],
}

_CONSTANT_FACTORIES = (list, dict, set, frozenset, tuple, str, int, float, bool, Decimal)

# Bounds an alias that contains itself, such as a list of itself.
_LIST_DEPTH_MAX = 8


class _Field(NamedTuple):
    annotation: Any
    # Its names and default, in the native module's terms.
    member: dict[str, Any]
    # The enclosing pydantic model, whose configuration applies.
    owner: Any = None
    dump: Dump = _json.typed
    has_serializer: bool = False
    is_required: bool = False


class Description:
    """A model's shapes, and the functions that store the values of those with their own form."""

    def __init__(self, model: Any, id_field: str | None) -> None:
        self.dumps: dict[int, Dump] = {}
        self._shapes: list[dict[str, Any]] = []
        self._known: list[tuple[object, int]] = []
        self._coerces = False
        self._add([_Field(model or Any, {})])
        members = self._shapes[0]["members"]
        if id_field and all(member["name"] != id_field for member in members):
            members.append({"name": id_field, "shape": self._add([_Field(Any, {})])})
        for member in members:
            if member["name"] == id_field:
                member["fallback"] = member.get("fallback", {}) | {"missing": "id"}
        name = getattr(model, "__name__", str(model))
        self.json = {"name": name, "shapes": self._shapes, "coerces": self._coerces}

    def _add(self, fields: list[_Field], depth: int = 0) -> int:
        """Add the shape of a field, which several classes of a union may have."""
        marks: list[Any] = []
        kinds = [it for field in fields for it in _alternatives(field.annotation, marks)]
        first = fields[0]
        has_serializer = any(it.has_serializer for it in fields) or any(
            "Serialize" in type(mark).__name__ for mark in marks
        )
        key = (kinds, first.owner) if all(map(_has_fields, kinds)) and not has_serializer else None
        if found := [at for other, at in self._known if key and other == key]:
            return found[0]
        shape: dict[str, Any] = {"type": _type_of(kinds, marks), "members": []}
        at = len(self._shapes)
        self._shapes.append(shape)
        self._known.append((key, at))
        if has_serializer:
            shape["type"] = _serialized_type(shape["type"], first.dump)
            if shape["type"] in ("any", "opaque"):
                self.dumps[at] = lambda it: it if _json.is_scalar(it) else first.dump(it)
        elif shape["type"] == "any" and len(kinds) == 1 and _is_a(kinds[0], object):
            self.dumps |= {} if kinds[0] is Any else {at: _converter(kinds[0], first)}
        elif all(map(_choices, kinds)):
            shape["choices"] = [choice for kind in kinds for choice in _choices(kind)]
        elif Any not in kinds and depth < _LIST_DEPTH_MAX:
            self._add_parts(shape, kinds, first, depth)
        return at

    def _add_parts(
        self, shape: dict[str, Any], kinds: list[Any], outer: _Field, depth: int
    ) -> None:
        named: dict[str, list[_Field]] = {}
        classes: list[list[_Field]] = []
        rest = []
        for kind in kinds:
            arguments = [it for it in typing.get_args(kind) if it is not ...]
            self._coerces |= _json.is_pydantic(kind)
            if _has_fields(kind):
                fields, is_open = _fields(kind, outer.owner)
                rest += [_Field(Any, {})] if is_open else []
                classes.append(fields)
                for field in fields:
                    named.setdefault(field.member["name"], []).append(field)
            elif _is_a(kind, abc.Mapping):
                classes.append([])
                rest.append(_Field((arguments[1:] or [Any])[0], {}, outer.owner))
            elif shape["type"] == "list":
                item = _Field(Any, {}, outer.owner, lambda it: outer.dump([it])[0])
                rest += [item._replace(annotation=it) for it in arguments or [Any]]
        for name, fields in named.items():
            member: dict[str, Any] = dict(fields[0].member, shape=self._add(fields))
            if len(classes) > 1:
                member["fallback"] = _union_fallback(name, fields, classes)
            shape["members"].append(member)
        if rest and shape["type"] != "any":
            shape["rest"] = self._add(rest, depth + 1)


def _union_fallback(name: str, fields: list[_Field], classes: list[list[_Field]]) -> dict[str, Any]:
    """Return how a union reads a missing field, which `fields` describes for some classes."""

    def describe(own: list[_Field]) -> dict[str, Any]:
        # A field with an alias may be stored under either name.
        plain = {it.member["name"]: it for it in own if not it.member["fallback"].get("aliases")}
        kinds = {key: [*_alternatives(it.annotation, [])] for key, it in plain.items()}
        missing = (it.member["fallback"]["missing"] for it in own if it.member["name"] == name)
        return {
            "required": [key for key, it in plain.items() if it.is_required],
            "choices": {
                key: [choice for kind in its for choice in _choices(kind)]
                for key, its in kinds.items()
                if all(map(_choices, its))
            },
            "missing": next(missing, "null"),
        }

    described = [describe(own) for own in classes]
    first = described[0]["missing"]
    aliases = [alias for it in fields for alias in it.member["fallback"].get("aliases", [])]
    is_fixed = all(it["missing"] == first for it in described)
    return {"aliases": aliases, "missing": first if is_fixed else {"classes": described}}


def _origin(kind: Any) -> Any:
    return typing.get_origin(kind) or kind


def _is_a(kind: Any, base: Any) -> bool:
    return isinstance(_origin(kind), type) and issubclass(_origin(kind), base)


def _has_fields(kind: Any) -> bool:
    # `typing.is_typeddict` does not know the class of typing_extensions.
    marks = "__dataclass_fields__", "__required_keys__"
    return _json.is_pydantic(kind) or any(hasattr(_origin(kind), mark) for mark in marks)


def _alternatives(annotation: Any, marks: list[Any]) -> Iterator[Any]:
    """Yield the types of a union but None, without the wrappers that do not show in JSON."""
    origin, inner = _origin(annotation), typing.get_args(annotation)
    if origin is Annotated:
        marks.extend(inner[1:])
        inner = inner[:1]
    elif target := getattr(origin, "__supertype__", None) or getattr(origin, "__value__", None):
        inner = (target,)
    elif _json.is_pydantic(origin) and origin.__pydantic_decorators__.model_serializers:
        inner = (Any,)
    elif _json.is_pydantic(origin) and origin.__pydantic_root_model__:
        inner = (origin.model_fields["root"].annotation,)
    elif origin not in (Union, UnionType):
        is_open = origin is object or isinstance(origin, TypeVar | typing.ForwardRef | str)
        if origin not in (None, NoneType):
            yield Any if is_open or hasattr(origin, "_fields") else annotation
        return
    for part in inner:
        yield from _alternatives(part, marks)


def _choices(kind: Any) -> list[Any]:
    is_enum = _is_a(kind, Enum) and not _is_a(kind, Flag)
    choices = typing.get_args(kind) if _origin(kind) is Literal else kind if is_enum else ()
    return [_json.plain(_json.typed(choice)) for choice in choices]


def _type_of(kinds: list[Any], marks: list[Any]) -> str:
    def of(kind: Any) -> str:
        if _has_fields(kind) or _is_a(kind, abc.Mapping):
            return "object"
        named = (getattr(it, "__name__", "") for it in [kind, *marks])
        types = [_PYDANTIC_TYPES[name] for name in named if name in _PYDANTIC_TYPES]
        types += [name for base, name in _TYPES.items() if _is_a(kind, base)]
        is_list = _is_a(kind, abc.Sequence | abc.Set) and not _is_a(kind, bytes | bytearray)
        return types[0] if types else "list" if is_list else "any"

    plain = [it for kind in kinds for it in [*map(type, _choices(kind))] or [kind]]
    types = {of(kind) for kind in plain if kind is not NoneType}
    if len(types) == 1:
        return types.pop()
    if types == {"number", "decimal"}:
        return "decimal"
    return "datetime" if types and types <= {"datetime", "timestamp", "local-datetime"} else "any"


def _serialized_type(usual: str, dump: Dump) -> str:
    for sample in _SAMPLES.get(usual, []):
        # A serializer is the application's code, and may need the other fields.
        with suppress(Exception):
            if build(type(sample), _json.plain(dump(sample))) == sample:
                return usual
    return "any" if usual in ("any", "text", "list", "object") else "opaque"


def _converter(kind: Any, field: _Field) -> Dump:
    """Return the function that stores a value such as bytes or a URL."""

    def convert(value: Any) -> Any:
        with suppress(Exception):
            if field.owner:
                value = sys.modules["pydantic"].TypeAdapter(kind).validate_python(value)
            return field.dump(value)
        return value

    return convert


def _missing(default: Any, factory: Any, dump: Dump) -> Any:
    """Return the value of a field that a document lacks, in the native module's terms."""
    if factory and factory not in _CONSTANT_FACTORIES:
        # The fields of an empty object have their own defaults.
        return {"value": {}} if _has_fields(factory) else "unknown"
    with suppress(Exception):
        value = factory() if factory else default
        return "null" if value is None else {"value": _json.plain(dump(value))}
    return "unknown"


def _fields(kind: Any, owner: Any) -> tuple[list[_Field], bool]:
    """Return the fields of a class, and whether it may have others."""
    if _json.is_pydantic(kind):
        return [*_pydantic_fields(kind)], kind.model_config.get("extra") == "allow"
    own = getattr(_origin(kind), "__dataclass_fields__", {})
    defaults = {
        name: [None if it is dataclasses.MISSING else it for it in (f.default, f.default_factory)]
        for name, f in own.items()
    }
    required = {
        name for name, it in own.items() if it.default is it.default_factory is dataclasses.MISSING
    } | getattr(_origin(kind), "__required_keys__", frozenset())
    try:
        types = {name: hint for name, hint in hints(kind).items() if name in own or not own}
        if owner:
            return [
                it._replace(is_required=it.member["attribute"] in required)
                for it in _pydantic_fields(_as_pydantic(kind, owner, types, defaults))
            ], False
    except Exception:
        # Pydantic resolves more annotations than `typing` does, and has errors of its own.
        return [], True
    missing = {name: _missing(it[0], it[1], _json.typed) for name, it in defaults.items()}
    return [
        _Field(
            hint,
            {"name": name, "fallback": {"missing": missing.get(name, "null")}},
            is_required=name in required,
        )
        for name, hint in types.items()
    ], False


def _as_pydantic(kind: Any, owner: Any, types: dict[str, Any], defaults: dict[str, Any]) -> Any:
    """Return a model with the same fields, since pydantic gives aliases to nested classes too."""
    pydantic = sys.modules["pydantic"]
    given = getattr(kind, "__pydantic_fields__", None) or {
        name: pydantic.Field(default_factory=factory) if factory else default
        for name, (default, factory) in defaults.items()
    }
    fields = {name: (hint, given.get(name, ...)) for name, hint in types.items()}
    config = getattr(kind, "__pydantic_config__", owner.model_config)
    return pydantic.create_model("Nested", __config__=config, **fields)


def _pydantic_fields(model: Any) -> Iterator[_Field]:
    decorators, config = model.__pydantic_decorators__, model.model_config
    serialized = {name for it in decorators.field_serializers.values() for name in it.info.fields}
    # Such a validator may fill a missing field from any other.
    is_rewritten = any(it.info.mode != "after" for it in decorators.model_validators.values())
    reads_names = config.get("populate_by_name") or config.get("validate_by_name")
    for name, field in model.model_fields.items():
        if field.exclude:
            continue
        dump = functools.partial(_json.pydantic_field, model, name)
        stored, alias = field.serialization_alias or name, field.validation_alias or name
        choices = [*getattr(alias, "choices", [alias]), *([name] if reads_names else [])]
        read = [*dict.fromkeys(it for it in choices if isinstance(it, str))]
        # A value would be lost under an alias that the model only writes.
        stored = read[0] if read and stored not in read and not is_rewritten else stored
        default = None if field.is_required() else field.default
        missing = _missing(default, field.default_factory, dump)
        is_optional = missing == "null" and not field.is_required()
        if (is_rewritten and not is_optional) or not all(isinstance(it, str) for it in choices):
            missing = "unknown"
        fallback = {"aliases": [it for it in read if it != stored], "missing": missing}
        member = {"name": stored, "attribute": name, "fallback": fallback}
        has_serializer = bool(serialized & {name, "*"})
        is_required = field.is_required() and missing == "null"
        yield _Field(field.rebuild_annotation(), member, model, dump, has_serializer, is_required)
