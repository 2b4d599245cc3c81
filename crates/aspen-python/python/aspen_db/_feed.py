"""The parts of change feeds that both APIs share."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Generic, TypeAlias

from aspen_db._types import Change, Duration, K, V
from aspen_db.errors import InvalidError

# A key, its value, whether it was deleted and its previous value; the position if a transaction
# ends here; and whether a batch does.
Step: TypeAlias = tuple[tuple[Any, Any, bool, Any] | None, str | None, bool]


@dataclass(frozen=True, slots=True)
class Batch(Generic[K, V]):
    """The changes of whole transactions, and the position after them. A checkpoint has none."""

    changes: list[Change[K, V]]
    position: str

    @property
    def copying(self) -> bool:
        """Whether the copy that `initial=True` asks for is still incomplete after this batch."""
        return self.position.endswith("~")


def decode_change(
    decode: Callable[[Any], V], key: K, value: Any, deleted: bool, previous: Any, position: str
) -> Change[K, V]:
    current = None if deleted else decode(value)
    try:
        earlier = None if previous is None else decode(previous)
    except InvalidError as error:
        return _Migration(key, current, deleted, position, error)
    return Change(key, current, deleted, position, earlier)


class _Migration(Change[K, Any]):
    """A change whose previous value no longer fits the model, so that reading it raises."""

    def __getattribute__(self, name: str) -> Any:
        found = object.__getattribute__(self, name)
        if name == "previous":
            raise InvalidError(f"cannot read the previous value: {found}")
        return found


def countdown(timeout: Duration | None) -> Iterator[Duration | None]:
    """Yield a timeout, and from then on the time that is left of it."""
    start = time.monotonic()
    yield timeout
    seconds = timeout.total_seconds() if isinstance(timeout, timedelta) else timeout
    while True:
        yield None if seconds is None else max(start + seconds - time.monotonic(), 0)
