"""Extending a filter to the documents that lack a field, if the field's default passes it."""

import functools
import operator
from collections.abc import Callable, Iterable, Iterator
from types import NoneType
from typing import Any

from aspen_db._filter_text import join_path, split_path
from aspen_db._merging import ABSENT, same
from aspen_db._operands import plain, stored_form
from aspen_db._query import DEPTH_MAX, JUNCTIONS, Condition, field
from aspen_db._shapes import Member, Shape

_COMPARISONS: dict[str, Callable[[Any, Any], bool]] = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
    "starts with": str.startswith,
}


class Defaults:
    """The defaults of a model. Its methods take conditions with stored names and values."""

    def __init__(self, shape: Shape, id_field: str | None) -> None:
        self._shape = shape
        # A document that lacks its id field is read with its id.
        self._ignored = {join_path([id_field])} if id_field else set()

    def extend(self, condition: Condition, indexed: list[str], depth: int = 0) -> Condition:
        """Extend a filter, in a form that indexes on the paths in `indexed` can serve."""
        if not isinstance(condition, Condition) or depth > DEPTH_MAX:
            return condition
        if condition.operator not in ("or", "not"):
            return self._conjunction(condition, indexed, depth)
        given: tuple[Any, ...] = condition.operands
        parts: list[object] = []
        for part in given:
            wider = self.extend(part, indexed, depth + 1)
            is_spread = condition.operator == "or" and wider is not part
            parts += _alternatives(wider) if is_spread else [wider]
        return condition if _is_same(parts, given) else Condition(condition.operator, tuple(parts))

    def ignore_those_of(self, condition: Any) -> list[str]:
        """Stop using the defaults that would extend a filter, and return their paths."""
        if condition.operator in JUNCTIONS:
            return [path for part in condition.operands for path in self.ignore_those_of(part)]
        if self.extend(condition, []) is condition:
            return []
        path = self._path(condition)
        self._ignored.add(path)
        return [path]

    def _conjunction(self, condition: Condition, indexed: list[str], depth: int) -> Condition:
        given: Any = condition.operands if condition.operator == "and" else (condition,)
        groups: dict[str, list[Condition]] = {}
        for part in given:
            groups.setdefault(self._path(part), []).append(part)
        others = groups.pop("", [])
        parts = [it if it is condition else self.extend(it, indexed, depth + 1) for it in others]
        # The planner reads only the first `or` of a conjunction from indexes.
        for path in sorted(groups, key=[*indexed, *groups].index, reverse=True):
            wider = _extended(groups[path], self._shape.walk(split_path(path) or []))
            parts = wider + parts if path in indexed else parts + wider
        if _is_same(parts, given):
            return condition
        return parts[0] if len(parts) == 1 else Condition("and", tuple(parts))

    def _path(self, test: Any) -> str:
        """Return the path of a test to which a default may apply, or else ""."""
        path, *values = getattr(test, "operands", None) or [None]
        names = split_path(path) if isinstance(path, str) else None
        # A test for null is how a program finds the documents that lack a field.
        if not names or None in names or None in values or join_path(names) in self._ignored:
            return ""
        return join_path(names) if len(self._shape.walk(names)) == len(names) else ""


def _is_same(parts: Iterable[object], given: Iterable[object]) -> bool:
    return {*map(id, parts)} == {*map(id, given)}


def _alternatives(condition: Condition) -> list[object]:
    """Spread out a leading `or`, because the planner does not look for one within another."""
    first, *rest = condition.operands if condition.operator == "and" else (condition,)
    if not isinstance(first, Condition) or first.operator != "or":
        return [condition]
    return [Condition("and", (part, *rest)) if rest else part for part in first.operands]


def _extended(tests: list[Condition], members: list[Member]) -> list[Condition]:
    """Extend tests of one path that must all hold.

    They are extended together, because an index serves `(a > 1 and a < 5) or a is null` with both
    bounds, and `a > 1 and (a < 5 or a is null)` with only one.
    """
    names = [member.stored for member in members]
    missing = []
    for depth, value in _defaults(members):
        if all(_passes(test, value) for test in tests):
            lacked = [names, names[: depth + 1]]
            lacked += [[*names[:depth], name] for name in members[depth].other_names]
            parts = [field(path).is_null() for path in dict.fromkeys(map(join_path, lacked))]
            parts += [~field(join_path(names[:depth])).is_null()] if depth else []
            missing.append(functools.reduce(operator.and_, parts))
    if not missing:
        return tests
    extended = functools.reduce(operator.or_, missing, functools.reduce(operator.and_, tests))
    if len(tests) > 1 or tests[0].operator != "in":
        return [extended]
    # Unlike `or`, a list keeps the order and the later fields of an index usable.
    listed = Condition("in", (*tests[0].operands, None))
    return [listed] if len(members) == 1 and not members[0].other_names else [listed, extended]


def _defaults(members: list[Member]) -> Iterator[tuple[int, Any]]:
    """Yield each depth of a path that has a default, and the path's value within that default."""
    for depth, member in enumerate(members):
        # Filters cannot tell a missing field from a stored null.
        if member.default is ABSENT or {NoneType, Any} & {*map(_class_of, member.shape.kinds)}:
            continue
        try:
            value = plain(member.shape.dump(member.default))
            if depth == len(members) - 1 and not member.shape.has_serializer:
                value = stored_form(member.shape, value)
        except Exception:  # A serializer is the application's code.
            continue
        for inner in members[depth + 1 :]:
            value = value.get(inner.stored) if isinstance(value, dict) else None
        if value is not None:
            yield depth, value


def _class_of(kind: Any) -> Any:
    return NoneType if None in getattr(kind, "__args__", ()) else getattr(kind, "__origin__", kind)


def _passes(test: Condition, value: Any) -> bool:
    operands = test.operands[1:]
    if test.operator == "in":
        return any(same(value, operand) for operand in operands)
    if not operands or isinstance(value, bool) != isinstance(operands[0], bool):
        return False
    try:
        return _COMPARISONS[test.operator](value, operands[0])
    except (TypeError, KeyError):
        return False
