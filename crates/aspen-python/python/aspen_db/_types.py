"""The arguments and results that both APIs share."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from os import PathLike
from typing import TYPE_CHECKING, Any, Generic, Literal, NamedTuple, Protocol, TypeAlias, TypeVar
from uuid import UUID

K = TypeVar("K")
V = TypeVar("V")
T = TypeVar("T")

if TYPE_CHECKING:
    import typing_extensions

    from aspen_db._native import Call

    # The default keeps a bare `Collection` valid. Python has defaults only from 3.13.
    D = typing_extensions.TypeVar("D", default="Document")
else:
    D = TypeVar("D")

Data: TypeAlias = str | bytes | bytearray | memoryview
Duration: TypeAlias = timedelta | float
Id: TypeAlias = str | int | UUID
Path: TypeAlias = str | PathLike[str]
Rights: TypeAlias = Literal["read", "write", "admin"]

# Marks an argument that was not given, where None is a valid one.
MISSING: Any = object()


class Cursor(Protocol[T]):
    """A scan's source. `take` returns an empty list if it needs `fill`, and None at the end."""

    def fill(self) -> "Call[bool]": ...
    def take(self) -> list[T] | None: ...


@dataclass(frozen=True, slots=True)
class Change(Generic[K, V]):
    """A change of one key. If the key was deleted or has expired, `value` is None.

    A watch that resumes after `position` misses nothing. Unless this is the last change of its
    transaction, that watch starts with the whole transaction again. `previous` is the earlier
    value, if the watch asked for it and the key existed. Reading it raises InvalidError if it
    does not fit the model.
    """

    key: K
    value: V | None
    deleted: bool
    position: str = field(default="", compare=False, repr=False)
    previous: V | None = field(default=None, compare=False, repr=False)


class Progress(NamedTuple):
    """How many documents one run of a bulk change has found, and how many it has changed."""

    matched: int
    changed: int


class QueueStatus(NamedTuple):
    """The numbers of messages in a queue."""

    ready: int
    in_flight: int
    dead: int


class Document(dict[str, Any]):
    """A stored document: a dict with an `id` attribute. `id_field` puts the id in the dict too."""

    def __init__(self, fields: Mapping[str, Any], id: str = "") -> None:
        super().__init__(fields)
        self.id = id


class Rows(list[tuple[Any, ...]]):
    """The result of a SQL query: a list of tuples, with its `columns` and `warnings`."""

    def __init__(
        self,
        rows: Iterable[Sequence[Any]],
        columns: Iterable[str] = (),
        warnings: Iterable[str] = (),
    ) -> None:
        super().__init__(map(tuple, rows))
        self.columns = list(columns)
        self.warnings = list(warnings)


class Page(list[T]):
    """A list of documents, with the `cursor` of the next page, or None after the last one."""

    def __init__(self, documents: Iterable[T], cursor: str | None = None) -> None:
        super().__init__(documents)
        self.cursor = cursor


def several(items: Iterable[T]) -> list[T]:
    """Return a list, but not of the characters of one key."""
    if isinstance(items, str | bytes):
        raise TypeError(f"expected a list, not {type(items).__name__}")
    return list(items)


def as_list(names: str | Iterable[str]) -> list[str]:
    return [names] if isinstance(names, str) else list(names)
