"""Detection of writes that look like a part of a transaction, and are not."""

from __future__ import annotations

import functools
import inspect
import warnings
from collections.abc import Callable, Coroutine
from contextlib import suppress
from contextvars import ContextVar
from types import CoroutineType
from typing import Any, TypeVar, cast

from aspen_db.errors import InvalidError, TransactionWarning

F = TypeVar("F", bound=Callable[..., Coroutine[Any, Any, Any]])

NESTED = "an undecorated function that takes `tx`"
OUTSIDE = "it before or after the transaction"
RECEIVE_FIRST = "it before the transaction, and tx.ack inside"

_current: ContextVar[Attempt | None] = ContextVar("aspen_db.attempt", default=None)


class Attempt:
    """A context manager around one run of a transaction's function."""

    def __enter__(self) -> None:
        # A task that the function starts inherits the context, and may outlive the attempt.
        self.is_running = True
        self.writes: list[CoroutineType[Any, Any, Any]] = []
        self._token = _current.set(self)

    def __exit__(self, error_type: object, *_: object) -> None:
        self.is_running = False
        # The garbage collector closes an abandoned coroutine in another context.
        with suppress(ValueError):
            _current.reset(self._token)
        if not error_type:
            self._require_finished_writes()

    def _require_finished_writes(self) -> None:
        forgotten = None
        for write in self.writes:
            state = inspect.getcoroutinestate(write)
            if state != inspect.CORO_CLOSED:
                forgotten = forgotten or write.__name__
            if state == inspect.CORO_CREATED:
                write.close()
        if forgotten:
            raise InvalidError(f"`{forgotten}` needs `await`; the transaction wrote nothing")


def must_await(write: F) -> F:
    """Fail the transaction if its function returns before this coroutine has finished."""

    @functools.wraps(write)
    def start(*args: Any, **kwargs: Any) -> Any:
        coroutine: Any = write(*args, **kwargs)
        if (attempt := _current.get()) and attempt.is_running:
            attempt.writes.append(coroutine)
        return coroutine

    return cast(F, start)


def warn_if_in_transaction(instead: str) -> None:
    if (attempt := _current.get()) and attempt.is_running:
        message = "this call is not part of the running transaction: it commits on its own, and "
        warn(TransactionWarning(f"{message}again with every retry; use {instead}"))


def warn(warning: Warning) -> None:
    """Issue a warning at the caller's line, however deep in this package it arises."""
    level, frame = 1, inspect.currentframe()
    while frame and frame.f_globals.get("__name__", "").startswith("aspen_db."):
        level, frame = level + 1, frame.f_back
    warnings.warn(warning, stacklevel=level)
