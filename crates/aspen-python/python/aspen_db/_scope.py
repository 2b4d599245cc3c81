"""Detection of calls that look like a part of a transaction, and are not."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Coroutine, Generator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from types import CoroutineType
from typing import Any, TypeVar, cast

from aspen_db.errors import InvalidError

F = TypeVar("F", bound=Callable[..., Coroutine[Any, Any, Any]])
W = TypeVar("W", bound=Callable[..., Any])

_current: ContextVar[Attempt | None] = ContextVar("aspen_db.attempt", default=None)


class Attempt:
    """A context manager around one run of a transaction's function."""

    def __init__(self, database: int, current_task: Callable[[], Any]) -> None:
        self.database, self.current_task = database, current_task
        # A transaction of another database may enclose this one.
        self.outer = _current.get()

    def __enter__(self) -> None:
        # A task that the function starts inherits the context, and may outlive the attempt.
        self.is_running = True
        self.writes: list[CoroutineType[Any, Any, Any]] = []
        self.writers: set[Any] = set()
        self._token = _current.set(self)

    def __exit__(self, error_type: object, *_: object) -> None:
        self.is_running = False
        # The garbage collector closes an abandoned coroutine in another context.
        with suppress(ValueError):
            _current.reset(self._token)
        if not error_type:
            self._require_finished_writes()

    def _require_finished_writes(self) -> None:
        problem = None
        for write in self.writes:
            state = inspect.getcoroutinestate(write)
            if state == inspect.CORO_CREATED:
                problem = problem or f"`{write.__name__}` needs `await`"
                write.close()
            elif state != inspect.CORO_CLOSED:
                problem = problem or (
                    f"`{write.__name__}` was still running when the function returned; wait for "
                    "every write, as `asyncio.gather` does with `return_exceptions=True`"
                )
        if not all(task.done() for task in self.writers - {self.current_task()}):
            problem = problem or (
                "a task that has written was still running when the function returned; wait for "
                "it, as `asyncio.gather` does with `return_exceptions=True`"
            )
        if problem:
            raise InvalidError(f"{problem}; the transaction wrote nothing")


def note_writer() -> Attempt | None:
    """Fail the transaction if its function returns before the calling task has finished."""
    if not (attempt := _current.get()) or not attempt.is_running:
        return None
    if task := attempt.current_task():
        attempt.writers.add(task)
    return attempt


def buffered(write: W) -> W:
    """Mark a write that needs no `await`; see `note_writer`."""

    @functools.wraps(write)
    def noted(*args: Any, **kwargs: Any) -> Any:
        note_writer()
        return write(*args, **kwargs)

    return cast(W, noted)


def must_await(write: F) -> F:
    """Fail the transaction if its function returns before this coroutine has finished."""

    @functools.wraps(write)
    def start(*args: Any, **kwargs: Any) -> Any:
        coroutine: Any = write(*args, **kwargs)
        if attempt := note_writer():
            attempt.writes.append(coroutine)
        return coroutine

    return cast(F, start)


def refuse_in_transaction(database: int) -> None:
    """Fail if a transaction of this database is running the caller. The native module calls it."""
    attempt = _current.get()
    while attempt:
        if attempt.is_running and attempt.database == database:
            raise InvalidError(
                "this call is not part of the running transaction, and was not made; go through "
                "`tx`, as in `tx.table(table)`, or make the call in a `with tx.outside():` block"
            )
        attempt = attempt.outer


@contextmanager
def outside() -> Generator[None]:
    attempt = _current.get()
    token = _current.set(attempt.outer if attempt else None)
    try:
        yield
    finally:
        _current.reset(token)
