"""The names, types and defaults that a model gives to each place in its documents."""

from __future__ import annotations

import dataclasses
import functools
import sys
import typing
from collections import abc
from collections.abc import Callable, Iterator
from types import NoneType, UnionType
from typing import Annotated, Any, TypeVar, Union

from aspen_db import _json
from aspen_db._merging import ABSENT
from aspen_db._models import hints

# Among the fields of an object, this key stands for every other name.
_OTHER: Any = object()


@dataclasses.dataclass(frozen=True)
class Shape:
    """The types that a value may have. `Any` among them allows every name and value."""

    kinds: tuple[Any, ...] = (Any,)
    # The metadata of `Annotated`.
    marks: tuple[Any, ...] = ()
    # The enclosing pydantic model, whose configuration applies.
    owner: Any = None
    dump: Callable[[Any], Any] = _json.typed
    has_serializer: bool = False

    @property
    def is_opaque(self) -> bool:
        return self.has_serializer or Any in self.kinds

    def walk(self, names: list[str | None]) -> list[Member]:
        """Follow a path as far as the model knows it. None stands for the items of an array."""
        members, shape = [], self
        for name in names:
            items = shape.items() if name is None else None
            member = items and Member("", items) if name is None else shape.member(name)
            if not member:
                break
            members.append(member)
            shape = member.shape
        return members

    def items(self) -> Shape | None:
        """Return the shape of an array's items, or None if the value is never an array."""
        found = [
            item
            for kind in self.kinds
            if _is_a(kind, abc.Iterable)
            and not _is_a(kind, (str, bytes, abc.Mapping))
            and not _has_fields(kind)
            for item in typing.get_args(kind) or [Any]
            if item is not ...
        ]
        if self.is_opaque or not found:
            return Shape() if self.is_opaque else None
        return shape_of(found, self.owner, lambda item: self.dump([item])[0])

    def member(self, name: str) -> Member | None:
        """Find a field by its stored name, or else by its attribute name."""
        if self.has_serializer:
            return Member(name, Shape())
        classes = [found for kind in self.kinds if (found := _members(kind, self.owner))]
        named = [members[name] for members in classes if name in members]
        named = [member for member in named if member.stored == name] or named
        if not named:
            others = (Member(name, it[_OTHER].shape) for it in classes if _OTHER in it)
            return next(others, None)
        if len(classes) == 1:
            return named[0]
        if len({member.stored for member in named}) > 1:
            return None
        # Which class of a union reads the document is unknown, and so is the default.
        kinds = tuple(kind for member in named for kind in member.shape.kinds)
        return Member(named[0].stored, dataclasses.replace(named[0].shape, kinds=kinds))


@dataclasses.dataclass(frozen=True)
class Member:
    """A field of a class. It has `default` if a document lacks `stored` and all `other_names`."""

    stored: str
    shape: Shape
    default: Any = ABSENT
    other_names: tuple[str, ...] = ()


def shape_of(
    annotations: list[Any],
    owner: Any = None,
    dump: Callable[[Any], Any] = _json.typed,
    has_serializer: bool = False,
) -> Shape:
    marks: list[Any] = []
    kinds = tuple(kind for annotation in annotations for kind in _kinds(annotation, marks))
    has_serializer |= any("Serialize" in type(mark).__name__ for mark in marks)
    return Shape(kinds, tuple(marks), owner, dump, has_serializer)


def _origin(kind: Any) -> Any:
    return typing.get_origin(kind) or kind


def _is_a(kind: Any, base: Any) -> bool:
    return isinstance(_origin(kind), type) and issubclass(_origin(kind), base)


def _has_fields(kind: Any) -> bool:
    # `typing.is_typeddict` does not know the class of typing_extensions.
    marks = "__dataclass_fields__", "__required_keys__"
    return _json.is_pydantic(kind) or any(hasattr(_origin(kind), mark) for mark in marks)


def _kinds(annotation: Any, marks: list[Any]) -> Iterator[Any]:
    """Yield the alternatives of a union, without the wrappers that do not show in JSON."""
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
        is_named_tuple = hasattr(origin, "_fields")
        yield Any if is_open or is_named_tuple else NoneType if origin is None else annotation
        return
    for part in inner:
        yield from _kinds(part, marks)


def _members(kind: Any, owner: Any) -> dict[str, Member]:
    """Return the fields of a type by each of their names."""
    if _has_fields(kind):
        return _class_members(kind, owner)
    if kind is Any or _is_a(kind, abc.Mapping):
        return {_OTHER: Member("", shape_of(list(typing.get_args(kind)[1:] or [Any]), owner))}
    return {}


@functools.lru_cache(maxsize=1024)
def _class_members(kind: Any, owner: Any) -> dict[str, Member]:
    if _json.is_pydantic(kind):
        return _pydantic_members(kind)
    fields = getattr(_origin(kind), "__dataclass_fields__", {})
    defaults = {
        name: it.default for name, it in fields.items() if it.default is not dataclasses.MISSING
    }
    try:
        types = hints(kind)
        if owner:
            return _pydantic_members(_as_pydantic(kind, owner, types, defaults))
    except Exception:
        # Pydantic resolves more annotations than `typing` does, and has errors of its own.
        return {_OTHER: Member("", Shape())}
    return {
        name: Member(name, shape_of([hint]), defaults.get(name, ABSENT))
        for name, hint in types.items()
    }


def _as_pydantic(kind: Any, owner: Any, types: dict[str, Any], defaults: dict[str, Any]) -> Any:
    """Return a model with the same fields, since pydantic gives aliases to nested classes too."""
    given = getattr(kind, "__pydantic_fields__", None) or defaults
    fields = {name: (hint, given.get(name, ...)) for name, hint in types.items()}
    config = getattr(kind, "__pydantic_config__", owner.model_config)
    return sys.modules["pydantic"].create_model("Nested", __config__=config, **fields)


def _pydantic_members(model: Any) -> dict[str, Member]:
    decorators, config = model.__pydantic_decorators__, model.model_config
    serialized = {name for it in decorators.field_serializers.values() for name in it.info.fields}
    # Such a validator may fill a missing field from any other.
    is_rewritten = any(it.info.mode != "after" for it in decorators.model_validators.values())
    reads_names = config.get("populate_by_name") or config.get("validate_by_name")
    members: dict[str, Member] = {}
    for name, field in model.model_fields.items():
        if field.exclude:
            continue
        dump = functools.partial(_json.pydantic_field, model, name)
        shape = shape_of([field.rebuild_annotation()], model, dump, bool(serialized & {name, "*"}))
        stored, alias = field.serialization_alias or name, field.validation_alias or name
        read = [*getattr(alias, "choices", [alias]), *([name] if reads_names else [])]
        has_default = not (field.is_required() or field.default_factory or is_rewritten)
        has_default = has_default and all(isinstance(other, str) for other in read)
        others = tuple(other for other in read if other != stored)
        members[stored] = Member(stored, shape, field.default if has_default else ABSENT, others)
        # A value would be lost under an alias that the model only writes.
        is_lost = stored not in read and not is_rewritten
        members.setdefault(name, Member(name, shape) if is_lost else members[stored])
    return members | ({_OTHER: Member("", Shape())} if config.get("extra") == "allow" else {})
