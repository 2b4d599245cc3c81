"""Running a transaction's body for each attempt of the native retry loop."""

from collections.abc import Awaitable, Callable
from contextlib import closing

from aspen_db import _native
from aspen_db._scope import Attempt
from aspen_db._types import T
from aspen_db.aio._calls import current_task, finished, wait


async def transact(
    db: _native.Database,
    body: Callable[[_native.Transaction], Awaitable[T]],
    *,
    is_one_write: bool = False,
) -> T:
    with closing(_native.Attempts(db, is_one_write)) as attempts:
        tx = await wait(attempts.next(commit=False))
        while tx:
            try:
                with Attempt(attempts.database(), current_task):
                    result = await finished(body(tx))
            except Exception:
                # The exception may come from an outdated read, and then there is another attempt.
                if not (tx := await wait(attempts.next(commit=False))):
                    raise
            else:
                tx = await wait(attempts.next(commit=True))
        return result
