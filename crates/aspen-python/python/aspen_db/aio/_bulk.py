"""Running the transactions of a change of many documents."""

from collections.abc import Callable

from aspen_db import _native
from aspen_db._base import add_note
from aspen_db._types import Document, Progress
from aspen_db.aio._attempts import transact
from aspen_db.aio._calls import notify, wait
from aspen_db.errors import Error, OutcomeUnknownError


async def run_bulk(
    db: _native.Database,
    run: _native.BulkRun,
    revise: Callable[[Document], Document | None] | None,
    observe: Callable[[Progress], object] | None,
) -> Progress:
    """Revise the documents, or delete them if there is no function."""

    async def step(tx: _native.Transaction) -> None:
        if revise is None:
            await wait(run.delete(tx))
        else:
            await wait(run.write(tx, [revise(stored) for stored in await wait(run.read(tx))]))

    progress = Progress(0, 0)
    try:
        while await wait(run.next_step()):
            try:
                await transact(db, step)
            except Exception as error:
                if not await wait(run.retries_smaller(isinstance(error, OutcomeUnknownError))):
                    raise
            else:
                progress = Progress(*await wait(run.committed()))
                if observe:
                    await notify(observe, progress)
    except Exception as error:
        add_note(error, await wait(run.place()))
        if isinstance(error, Error) and progress.changed:
            error.may_have_applied, error.retryable = True, False
        raise
    return progress
