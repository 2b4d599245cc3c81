"""Locks, elections and queues."""

from __future__ import annotations

from aspen_db import _native
from aspen_db._base import GuardBase, cleanup_after, in_time
from aspen_db._blocking.streams import Watch
from aspen_db._messages import DeadLetter, MessageBase, QueueCounts, encode_body, reason_text
from aspen_db._scope import OUTSIDE, RECEIVE_FIRST, warn_if_in_transaction
from aspen_db._types import Data, Duration, QueueStatus


class Guard(GuardBase):
    """A held lock or a won election, and a context manager that releases it.

    It is also released when it is garbage-collected or the database is closed, and about 10
    seconds after its process has died or was cut off.
    """

    def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Wait until it is released or may have been lost. Return False after a timeout."""
        return self._handle.lost(timeout).wait()

    def release(self) -> None:
        """Release the lock, or resign. Raises ConflictError if it had been lost."""
        if call := self._handle.release():
            call.wait()

    def __enter__(self) -> Guard:
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        with cleanup_after(error_type):
            self.release()


class Election:
    """An election, in which at most one candidate leads at a time; see `Database.election`."""

    def __init__(self, native: _native.Election) -> None:
        self._handle = native

    def campaign(self, value: Data) -> Guard:
        """Wait until this candidate leads. Others see it as `value`, such as its address."""
        return Guard(self._handle.campaign(value).wait())

    def leader(self) -> bytes | None:
        """Return the value of the current leader, or None if there is no candidate."""
        return self._handle.leader().wait()

    def observe(self) -> Watch[bytes]:
        """Watch the values of the current leader and of each later one."""
        return Watch(self._handle.observe(), bytes)


class Message(MessageBase):
    """A received message. As a context manager, it calls `ack`, or `nack` after an exception.

    After `Transaction.ack`, the context manager leaves the acknowledgement to that transaction.
    """

    def ack(self) -> None:
        """Remove the message. Raises ConflictError if it has been delivered again."""
        warn_if_in_transaction("tx.ack")
        self._handle.settle(ack=True, required=True).wait()

    def nack(
        self, *, delay: Duration | None = None, reason: str | BaseException | None = None
    ) -> None:
        """Make the message available again after `delay`, or else after the queue's backoff.

        This delivery counts as an attempt. A dead letter keeps the `reason` of its last one.
        """
        warn_if_in_transaction(OUTSIDE)
        if delay is None:
            self._handle.settle(ack=False, required=True, reason=reason_text(reason)).wait()
        else:
            self._handle.nack_after(delay, reason_text(reason)).wait()

    def extend(self, visibility: Duration) -> None:
        """Keep the message hidden for `visibility` from now."""
        self._handle.extend(visibility).wait()

    def __enter__(self) -> Message:
        warn_if_in_transaction(RECEIVE_FIRST)
        return self

    def __exit__(self, error_type: object, error: object = None, *_: object) -> None:
        with cleanup_after(error_type):
            reason = reason_text(error)
            self._handle.settle(ack=error_type is None, required=False, reason=reason).wait()


class Queue:
    """A work queue with at-least-once delivery; see `Database.queue`."""

    def __init__(self, native: _native.Queue) -> None:
        self._handle = native

    def send(self, body: object, *, delay: Duration | None = None) -> str:
        """Send a message, which is delivered no sooner than after `delay` by the wall clock.

        Strings and bytes are sent as they are, and other values as JSON. Returns a reference
        for `cancel`.
        """
        warn_if_in_transaction("tx.queue(queue).send")
        return self._handle.send(encode_body(body), delay).wait()

    def cancel(self, message: str | int) -> bool:
        """Remove a waiting message, by its id or the result of `send`. Return whether it waited."""
        warn_if_in_transaction("tx.cancel")
        return self._handle.cancel(str(message)).wait()

    def receive(self, timeout: Duration | None = None) -> Message:
        """Wait for the oldest available message, or raise TimeoutError.

        Interrupting or cancelling the call may use up one delivery of a message.
        """
        warn_if_in_transaction(RECEIVE_FIRST)
        return Message(in_time(self._handle.receive(timeout).wait(), "a message"))

    def try_receive(self) -> Message | None:
        """Return the oldest available message, or None."""
        warn_if_in_transaction(RECEIVE_FIRST)
        message = self._handle.receive(0).wait()
        return Message(message) if message else None

    def status(self) -> QueueStatus:
        """Count the messages that are ready, in flight and dead."""
        ready, _, in_flight, dead = self._handle.counts().wait()
        return QueueStatus(ready, in_flight, dead)

    def counts(self) -> QueueCounts:
        """Like `status`, but also count the messages that wait for a delay or backoff."""
        return QueueCounts(*self._handle.counts().wait())

    def dead_letters(self, limit: int = 100) -> list[DeadLetter]:
        """Return the oldest messages that have used up their attempts."""
        return [DeadLetter(*letter) for letter in self._handle.dead_letters(limit).wait()]

    def retry(self, id: int) -> bool:
        """Put a dead letter back with fresh attempts. Return False if none has this id."""
        warn_if_in_transaction(OUTSIDE)
        return self._handle.retry(id).wait()

    def retry_all(self) -> int:
        """Put all dead letters back, and return their number."""
        warn_if_in_transaction(OUTSIDE)
        return self._handle.retry_all().wait()

    def discard(self, id: int) -> bool:
        """Delete a dead letter. Return False if none has this id."""
        warn_if_in_transaction(OUTSIDE)
        return self._handle.discard(id).wait()

    def discard_all(self) -> int:
        """Delete all dead letters, and return their number."""
        warn_if_in_transaction(OUTSIDE)
        return self._handle.discard_all().wait()

    def purge(self) -> int:
        """Delete the waiting and delayed messages, and return their number."""
        warn_if_in_transaction(OUTSIDE)
        return self._handle.purge().wait()

    def destroy(self) -> int:
        """Delete the queue with all its messages, and return their number."""
        warn_if_in_transaction(OUTSIDE)
        return self._handle.destroy().wait()
