"""Running a transaction's body for each attempt of the native retry loop."""

import inspect
from collections.abc import Callable
from contextlib import closing

from aspen_db import _native
from aspen_db._scope import NESTED, Attempt, warn_if_in_transaction
from aspen_db._types import T


def transact(
    db: _native.Database, body: Callable[[_native.Transaction], T], instead: str = NESTED
) -> T:
    warn_if_in_transaction(instead)
    with closing(_native.Attempts(db)) as attempts:
        tx = attempts.next(commit=False).wait()
        while tx:
            try:
                with Attempt():
                    result = _finished(body(tx))
            except Exception:
                # The exception may come from an outdated read, and then there is another attempt.
                if not (tx := attempts.next(commit=False).wait()):
                    raise
            else:
                tx = attempts.next(commit=True).wait()
        return result


def _finished(result: T) -> T:
    if inspect.iscoroutine(result) or inspect.isgenerator(result):
        result.close()
        raise TypeError("a transaction cannot be a generator, and `async def` needs aspen_db.aio")
    return result
