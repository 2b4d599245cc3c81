"""The checks and small functions that both APIs share."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext, suppress
from typing import Any, TypeVar

from aspen_db._types import T
from aspen_db.errors import Error

F = TypeVar("F", bound=Callable[..., Any])


def unchanged(value: T) -> T:
    return value


def cleanup_after(error_type: object) -> AbstractContextManager[None]:
    """Keep a failed cleanup from replacing the exception that ended a `with` block."""
    return suppress(Error) if error_type else nullcontext()


def add_note(error: Exception, note: str) -> None:
    """Like `Exception.add_note`, which Python 3.10 lacks."""
    vars(error).setdefault("__notes__", []).append(note)


def in_time(result: T | None, what: str) -> T:
    if not result:
        raise TimeoutError(f"timed out waiting for {what}")
    return result


def entries_of(other: Any, values: Mapping[str, Any]) -> list[tuple[Any, Any]]:
    """Return the arguments of `update` as a list. A dict would merge the keys 1, 1.0 and True."""
    pairs: Iterable[tuple[Any, Any]] = other
    if isinstance(other, Mapping):
        pairs = other.items()
    elif hasattr(other, "keys"):
        pairs = dict(other).items()
    return [*pairs, *values.items()]


def expect(kind: type, value: T) -> T:
    if not isinstance(value, kind):
        method = kind.__name__.lower().replace("timeseries", "time_series")
        raise TypeError(f"expected the result of db.{method}(name), not {value!r}")
    return value


def wrap_body(wrapper: F, body: Callable[..., Any]) -> F:
    """Give `wrapper` the name and signature of `body`, without `tx`: frameworks inspect them."""
    if next(iter(inspect.signature(body).parameters), None) in ("self", "cls"):
        raise TypeError("`transactional` cannot decorate a method; call db.transact(self.method)")
    functools.update_wrapper(wrapper, body)
    vars(wrapper)["__signature__"] = inspect.signature(functools.partial(body, None))
    return wrapper
