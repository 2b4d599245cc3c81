# Generated from aio/_bulk.py by `cargo xtask python --generate`. Do not edit.
"""Running the transactions of a change of many documents."""

from collections.abc import Callable

from aspen_db import _native
from aspen_db._base import add_note
from aspen_db._blocking.attempts import transact
from aspen_db._blocking.calls import notify, wait
from aspen_db._types import Document, Progress
from aspen_db.errors import Error, OutcomeUnknownError


def run_bulk(
    db: _native.Database,
    run: _native.BulkRun,
    revise: Callable[[Document], Document | None] | None,
    observe: Callable[[Progress], object] | None,
) -> Progress:
    """Revise the documents, or delete them if there is no function."""

    def step(tx: _native.Transaction) -> None:
        if revise is None:
            wait(run.delete(tx))
        else:
            wait(run.write(tx, [revise(stored) for stored in wait(run.read(tx))]))

    progress = Progress(0, 0)
    try:
        while wait(run.next_step()):
            try:
                transact(db, step)
            except Exception as error:
                if not wait(run.retries_smaller(isinstance(error, OutcomeUnknownError))):
                    raise
            else:
                progress = Progress(*wait(run.committed()))
                if observe:
                    notify(observe, progress)
    except Exception as error:
        add_note(error, wait(run.place()))
        if isinstance(error, Error) and progress.changed:
            error.may_have_applied, error.retryable = True, False
        raise
    return progress
