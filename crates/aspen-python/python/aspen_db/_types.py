"""The arguments and results that both APIs share."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from os import PathLike
from typing import Any, Generic, Literal, NamedTuple, TypeAlias, TypeVar

K = TypeVar("K")
V = TypeVar("V")
T = TypeVar("T")

Data: TypeAlias = str | bytes | bytearray | memoryview
Duration: TypeAlias = timedelta | float
Path: TypeAlias = str | PathLike[str]
Rights: TypeAlias = Literal["read", "write", "admin"]

# Marks an argument that was not given, where None is a valid one.
MISSING: Any = object()


@dataclass(frozen=True, slots=True)
class Change(Generic[K, V]):
    """A change of one key. If the key was deleted or has expired, `value` is None."""

    key: K
    value: V | None
    deleted: bool


class QueueStatus(NamedTuple):
    """The numbers of messages in a queue."""

    ready: int
    in_flight: int
    dead: int


class Document(dict[str, Any]):
    """A stored document: a dict with an `id` attribute."""

    def __init__(self, fields: Mapping[str, Any], id: str = "") -> None:
        super().__init__(fields)
        self.id = id


class Rows(list[tuple[Any, ...]]):
    """The result of a SQL query: a list of tuples, with the names of the `columns`."""

    def __init__(self, rows: Iterable[Sequence[Any]], columns: Iterable[str] = ()) -> None:
        super().__init__(map(tuple, rows))
        self.columns = list(columns)


def as_list(names: str | Iterable[str]) -> list[str]:
    return [names] if isinstance(names, str) else list(names)
