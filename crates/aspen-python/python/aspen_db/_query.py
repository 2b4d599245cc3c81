"""Conditions and indexes of document collections."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import KW_ONLY, dataclass
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import NoReturn, TypeAlias
from uuid import UUID

from aspen_db._types import as_list

Scalar: TypeAlias = str | float | bool | Decimal | date | time | timedelta | UUID | Enum | None

JUNCTIONS = ("and", "or", "not")


@dataclass(frozen=True)
class Index:
    """An index on one or more field paths, such as "address.city" or "tags[*]".

    `covering` stores more fields in the index. `only` is a filter string that limits the index to
    some documents.
    """

    name: str
    fields: str | Sequence[str]
    _: KW_ONLY
    unique: bool = False
    covering: str | Sequence[str] = ()
    only: str | None = None

    def __post_init__(self) -> None:
        for name in ("fields", "covering"):
            object.__setattr__(self, name, tuple(as_list(getattr(self, name))))


@dataclass(frozen=True)
class Condition:
    """A test of documents; see `field`. Combine conditions with `&`, `|` and `~`."""

    operator: str
    operands: tuple[object, ...]

    def __and__(self, other: Condition) -> Condition:
        return self._join("and", other)

    def __or__(self, other: Condition) -> Condition:
        return self._join("or", other)

    def __invert__(self) -> Condition:
        return Condition("not", (self,))

    def __bool__(self) -> NoReturn:
        raise TypeError("combine conditions with &, | and ~, as in (a > 1) & (a < 5)")

    def _join(self, operator: str, other: Condition) -> Condition:
        if not isinstance(other, Condition):
            raise TypeError("put each comparison in parentheses, as in (a > 1) & (a < 5)")
        return Condition(operator, self._parts(operator) + other._parts(operator))

    def _parts(self, operator: str) -> tuple[object, ...]:
        return self.operands if self.operator == operator else (self,)


@dataclass(frozen=True, eq=False)
class Field:
    """A field of a document. Comparing it with a value returns a `Condition`."""

    path: str

    def __eq__(self, value: Scalar) -> Condition:  # type: ignore[override]
        return self.is_in([value])

    def __ne__(self, value: Scalar) -> Condition:  # type: ignore[override]
        return ~self.is_in([value])

    def __lt__(self, value: Scalar) -> Condition:
        return Condition("<", (self.path, value))

    def __le__(self, value: Scalar) -> Condition:
        return Condition("<=", (self.path, value))

    def __gt__(self, value: Scalar) -> Condition:
        return Condition(">", (self.path, value))

    def __ge__(self, value: Scalar) -> Condition:
        return Condition(">=", (self.path, value))

    def is_in(self, values: Iterable[Scalar]) -> Condition:
        """Match any of the values."""
        if isinstance(values, str):
            raise TypeError("expected a list of values, not str")
        return Condition("in", (self.path, *values))

    def is_null(self) -> Condition:
        """Match if the field is null or missing."""
        return self.is_in([None])

    def starts_with(self, prefix: str) -> Condition:
        """Match strings that start with a prefix."""
        return Condition("starts with", (self.path, prefix))


def field(path: str) -> Field:
    """Return the field at a path, such as "age", "address.city", "tags[*]" or "@id"."""
    return Field(path)


Where: TypeAlias = Condition | str | None
