"""Locks, elections and queues."""

from __future__ import annotations

from aspen_db import _native
from aspen_db._base import GuardBase, MessageBase, cleanup_after, in_time
from aspen_db._blocking.streams import Watch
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
    """A received message. As a context manager, it calls `ack`, or `nack` after an exception."""

    def ack(self) -> None:
        """Remove the message. Raises ConflictError if it has been delivered again."""
        self._handle.settle(ack=True, required=True).wait()

    def nack(self) -> None:
        """Make the message available again immediately. This delivery counts as an attempt."""
        self._handle.settle(ack=False, required=True).wait()

    def extend(self, visibility: Duration) -> None:
        """Keep the message hidden for `visibility` from now."""
        self._handle.extend(visibility).wait()

    def __enter__(self) -> Message:
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        with cleanup_after(error_type):
            self._handle.settle(ack=error_type is None, required=False).wait()


class Queue:
    """A work queue with at-least-once delivery; see `Database.queue`."""

    def __init__(self, native: _native.Queue) -> None:
        self._handle = native

    def send(self, body: Data) -> None:
        """Append a message. This cannot be part of a transaction."""
        self._handle.send(body).wait()

    def receive(self, timeout: Duration | None = None) -> Message:
        """Wait for the oldest available message, or raise TimeoutError.

        Interrupting or cancelling the call may use up one delivery of a message.
        """
        return Message(in_time(self._handle.receive(timeout).wait(), "a message"))

    def try_receive(self) -> Message | None:
        """Return the oldest available message, or None."""
        message = self._handle.receive(0).wait()
        return Message(message) if message else None

    def status(self) -> QueueStatus:
        """Count the messages that are ready, in flight and dead."""
        return QueueStatus(*self._handle.status().wait())
