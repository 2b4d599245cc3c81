"""Giving the fields of dicts and patches the names under which a model stores them."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from aspen_db._operands import JSON_SCALARS, plain, stored_form
from aspen_db._shapes import Shape


@dataclass(frozen=True)
class Renaming:
    """`unknown` receives the path of each written field that the model does not store."""

    unknown: Callable[[str], None] = lambda path: None
    converts: bool = False

    def value(self, shape: Shape, value: Any, path: str = "") -> Any:
        """Translate a document, a part of one, or a JSON Merge Patch."""
        if shape.is_opaque and isinstance(value, Mapping | list | tuple):
            return value
        if isinstance(value, Mapping):
            return dict(self._field(shape, value, name, path) for name in value)
        if isinstance(value, list | tuple):
            items = shape.items()
            return [self.value(items, item, f"{path}[*]") for item in value] if items else value
        if self.converts:
            with suppress(TypeError, ValueError):
                return stored_form(shape, value) if type(plain(value)) in JSON_SCALARS else value
        return value

    def _field(self, shape: Shape, fields: Any, name: Any, parent: str) -> tuple[Any, Any]:
        member, path = shape.member(name), f"{parent}.{name}".removeprefix(".")
        if not member:
            # Removing a field that the model no longer has is no mistake.
            if fields[name] is not None:
                self.unknown(path)
            return name, fields[name]
        stored = name if member.stored in fields else member.stored
        return stored, self.value(member.shape, fields[name], path)

    def operation(self, root: Shape, operation: Any) -> Any:
        """Translate an operation of a JSON Patch."""
        if not isinstance(operation, Mapping):
            return operation
        result = dict(operation)
        if "from" in result:
            result["from"] = _pointer(root, result["from"])[0]
        if "path" in result:
            result["path"], shape = _pointer(root, result["path"])
            is_test = result.get("op") == "test"
            if not shape and not is_test and result.get("op") != "remove":
                self.unknown(operation["path"])
            if shape and "value" in result:
                renaming = Renaming(converts=True) if is_test else self
                result["value"] = renaming.value(shape, result["value"], operation["path"])
        return result


def _pointer(root: Shape, pointer: Any) -> tuple[Any, Shape | None]:
    """Return a JSON Pointer with stored names, and its shape if the model knows it."""
    if not isinstance(pointer, str):
        return pointer, Shape()
    tokens = pointer.split("/")
    shape: Shape | None = root
    for depth, token in enumerate(tokens[1:], 1):
        name = token.replace("~1", "/").replace("~0", "~")
        member = shape.member(name) if shape else None
        if member and member.stored != name:
            tokens[depth] = member.stored.replace("~", "~0").replace("/", "~1")
        is_position = token == "-" or token.isdigit()
        shape = member.shape if member else shape.items() if shape and is_position else None
    return "/".join(tokens), shape
