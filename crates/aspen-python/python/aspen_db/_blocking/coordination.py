# Generated from aio/_coordination.py by `cargo xtask python --generate`. Do not edit.
"""Locks, elections and queues."""

from __future__ import annotations

import json
from typing import Any

from aspen_db import _native
from aspen_db._base import cleanup_after, in_time
from aspen_db._blocking.calls import acquiring, wait
from aspen_db._blocking.streams import Watch
from aspen_db._messages import DeadLetter, QueueCounts, encode_body, reason_text
from aspen_db._types import Data, Duration, QueueStatus


class Guard:
    """A held lock or a won election, and a context manager that releases it.

    It is held until it is released or the database is closed, even if no variable refers to it. It
    is also released about 10 seconds after its process has died or was cut off.
    """

    def __init__(self, native: _native.Guard) -> None:
        self._handle = native
        native.deliver()

    @property
    def token(self) -> int:
        """The fencing token. It increases with each holder, so others can reject stale writes."""
        return self._handle.token

    @property
    def held(self) -> bool:
        """Whether it is certainly still held."""
        return self._handle.is_held()

    def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Wait until it is released or may have been lost. Return False after a timeout."""
        return wait(self._handle.lost(timeout))

    def release(self) -> None:
        """Release the lock, or resign. Raises ConflictError if it had been lost."""
        if call := self._handle.release():
            wait(call)

    def __enter__(self) -> Guard:
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        with cleanup_after(error_type):
            self.release()


class Election:
    """An election, in which at most one candidate leads at a time; see `Database.election`."""

    def __init__(self, native: _native.Election) -> None:
        self._handle = native

    @acquiring
    def campaign(self, value: Data) -> Guard:
        """Wait until this candidate leads. Others see it as `value`, such as its address."""
        return Guard(wait(self._handle.campaign(value)))

    def leader(self) -> bytes | None:
        """Return the value of the current leader, or None if there is no candidate."""
        return wait(self._handle.leader())

    def observe(self) -> Watch[bytes]:
        """Watch the values of the current leader and of each later one."""
        return Watch(self._handle.observe(), bytes)


class Message:
    """A received message. As a context manager, it calls `ack`, or `nack` after an exception.

    After `Transaction.ack`, the context manager leaves the acknowledgement to that transaction.
    """

    def __init__(self, native: _native.Message) -> None:
        self._handle = native

    @property
    def id(self) -> int:
        """The id, which is the same in every delivery."""
        return self._handle.id

    @property
    def body(self) -> bytes:
        """The bytes that were sent."""
        return self._handle.body

    @property
    def attempt(self) -> int:
        """How often the message has been delivered, starting at 1."""
        return self._handle.attempt

    def json(self) -> Any:
        """Decode the body as JSON."""
        return json.loads(self.body)

    def ack(self) -> None:
        """Remove the message. Raises ConflictError if it has been delivered again."""
        wait(self._handle.settle(ack=True, required=True))

    def nack(
        self, *, delay: Duration | None = None, reason: str | BaseException | None = None
    ) -> None:
        """Make the message available again after `delay`, or else after the queue's backoff.

        This delivery counts as an attempt. A dead letter keeps the `reason` of its last one.
        """
        if delay is None:
            wait(self._handle.settle(ack=False, required=True, reason=reason_text(reason)))
        else:
            wait(self._handle.nack_after(delay, reason_text(reason)))

    def extend(self, visibility: Duration) -> None:
        """Keep the message hidden for `visibility` from now."""
        wait(self._handle.extend(visibility))

    def __enter__(self) -> Message:
        return self

    def __exit__(self, error_type: object, error: object = None, *_: object) -> None:
        with cleanup_after(error_type):
            reason = reason_text(error)
            wait(self._handle.settle(ack=error_type is None, required=False, reason=reason))


class Queue:
    """A work queue with at-least-once delivery; see `Database.queue`."""

    def __init__(self, native: _native.Queue) -> None:
        self._handle = native

    def send(self, body: object, *, delay: Duration | None = None) -> str:
        """Send a message, which is delivered no sooner than after `delay` by the wall clock.

        Strings and bytes are sent as they are, and other values as JSON. Returns a reference
        for `cancel`.
        """
        return wait(self._handle.send(encode_body(body), delay))

    def cancel(self, message: str | int) -> bool:
        """Remove a waiting message, by its id or the result of `send`. Return whether it waited."""
        return wait(self._handle.cancel(str(message)))

    @acquiring
    def receive(self, timeout: Duration | None = None) -> Message:
        """Wait for the oldest available message, or raise TimeoutError.

        Interrupting or cancelling the call may use up one delivery of a message.
        """
        return Message(in_time(wait(self._handle.receive(timeout)), "a message"))

    def try_receive(self) -> Message | None:
        """Return the oldest available message, or None."""
        message = wait(self._handle.receive(0))
        return Message(message) if message else None

    def status(self) -> QueueStatus:
        """Count the messages that are ready, in flight and dead."""
        ready, _, in_flight, dead = wait(self._handle.counts())
        return QueueStatus(ready, in_flight, dead)

    def counts(self) -> QueueCounts:
        """Like `status`, but also count the messages that wait for a delay or backoff."""
        return QueueCounts(*wait(self._handle.counts()))

    def dead_letters(self, limit: int = 100) -> list[DeadLetter]:
        """Return the oldest messages that have used up their attempts."""
        return [DeadLetter(*letter) for letter in wait(self._handle.dead_letters(limit))]

    def retry(self, id: int) -> bool:
        """Put a dead letter back with fresh attempts. Return False if none has this id."""
        return wait(self._handle.retry(id))

    def retry_all(self) -> int:
        """Put all dead letters back, and return their number."""
        return wait(self._handle.retry_all())

    def discard(self, id: int) -> bool:
        """Delete a dead letter. Return False if none has this id."""
        return wait(self._handle.discard(id))

    def discard_all(self) -> int:
        """Delete all dead letters, and return their number."""
        return wait(self._handle.discard_all())

    def purge(self) -> int:
        """Delete the waiting and delayed messages, and return their number."""
        return wait(self._handle.purge())

    def destroy(self) -> int:
        """Delete the queue with all its messages, and return their number."""
        return wait(self._handle.destroy())
