"""Running the transactions of a change of many documents."""

from collections.abc import Callable

from aspen_db import _native
from aspen_db._base import add_note
from aspen_db._blocking.attempts import transact
from aspen_db._scope import OUTSIDE
from aspen_db._types import Document, Progress
from aspen_db.errors import OutcomeUnknownError


def run_bulk(
    db: _native.Database,
    run: _native.BulkRun,
    revise: Callable[[Document], Document | None] | None,
    observe: Callable[[Progress], object] | None,
) -> Progress:
    """Revise the documents, or delete them if there is no function."""

    def step(tx: _native.Transaction) -> None:
        if revise is None:
            run.delete(tx).wait()
        else:
            run.write(tx, [revise(stored) for stored in run.read(tx).wait()]).wait()

    progress = Progress(0, 0)
    while run.next_step().wait():
        try:
            transact(db, step, OUTSIDE)
        except Exception as error:
            if place := run.failed(isinstance(error, OutcomeUnknownError)).wait():
                add_note(error, place)
                raise
        else:
            progress = Progress(*run.committed().wait())
            if observe:
                observe(progress)
    return progress
