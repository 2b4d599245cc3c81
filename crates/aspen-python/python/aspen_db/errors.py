"""The exceptions of Aspen. Each says whether a write may have happened."""


class Error(Exception):
    """The base class of all database errors."""

    may_have_applied: bool = False
    """Whether a write may have been applied, or may still be, despite the error."""

    retryable: bool = False
    """Whether the error is temporary and nothing was written, so the call can be repeated."""


class OutcomeUnknownError(Error):
    """A write may have been applied. Read the current state before you repeat it."""

    may_have_applied = True


class UnavailableError(Error):
    """The database is unreachable, overloaded or full. Nothing was written; try again later."""

    retryable = True


class ConflictError(Error):
    """An id or unique value is taken, a lock was lost, or a transaction kept conflicting.

    Its subclasses tell the common causes apart.
    """


class DuplicateError(ConflictError):
    """A document's id or unique value is taken."""

    id: str
    """The id of the existing document."""

    index: str | None
    """The unique index, or None if the id itself is taken."""


class ContentionError(ConflictError):
    """Other transactions kept changing the data that this one read. Nothing was written."""

    key: bytes
    """The stored key that the last attempt lost on."""

    attempts: int
    """The number of attempts."""


class TransactionExpiredError(ConflictError):
    """A transaction's function took too long; see `Database.with_timeouts`."""

    limit: float
    """The seconds that an attempt may take."""


class HistoryExpiredError(ConflictError):
    """A snapshot, cursor or watch needs history that is no longer kept."""


class LeaseLostError(ConflictError):
    """A lock, a leadership or a received message was lost."""


class InvalidError(Error, ValueError):
    """The request is invalid. The message names the limit or argument."""


class ClosedError(InvalidError):
    """The database or watch is closed."""


class ForkError(Error, RuntimeError):
    """The handle belongs to the process that this one was forked from."""


class DeniedError(Error):
    """The ticket or the user lacks a permission."""


class CorruptError(Error):
    """Stored data is damaged."""


class InternalError(Error):
    """A bug in Aspen. Please report it."""

    may_have_applied = True


class SqlWarning(UserWarning):
    """A query is valid, but its result is probably not what you meant."""
