"""The parts of queues that both APIs share."""

import json
from dataclasses import dataclass, field
from traceback import format_exception_only
from typing import Any, NamedTuple

from aspen_db import _native
from aspen_db._json import encode
from aspen_db._scope import note_writer
from aspen_db._types import Data, Duration


class QueueCounts(NamedTuple):
    """The numbers of messages in a queue, including those that wait for a delay or backoff."""

    ready: int
    delayed: int
    in_flight: int
    dead: int


@dataclass(frozen=True, slots=True)
class DeadLetter:
    """A message that has used up its attempts. `reason` is None if the last one timed out."""

    id: int
    body: bytes
    attempts: int
    reason: str | None = field(default=None, compare=False)

    def json(self) -> Any:
        """Decode the body as JSON."""
        return json.loads(self.body)


class TransactionQueue:
    """A queue in a transaction; see `Transaction.queue`."""

    def __init__(self, native: _native.Queue, tx: _native.Transaction) -> None:
        self._handle = native
        self._tx = tx

    def send(self, body: object, *, delay: Duration | None = None) -> str | None:
        """Send a message if and when the transaction commits; see `Queue.send`.

        Only a delayed message has a reference, which the same transaction can store.
        """
        note_writer()
        return self._handle.send_in(self._tx, encode_body(body), delay)


def reason_text(reason: object) -> str | None:
    if reason is None:
        return None
    lines = format_exception_only(reason) if isinstance(reason, BaseException) else [str(reason)]
    return "".join(lines).strip().encode(errors="replace").decode()


def encode_body(body: object) -> Data:
    return body if isinstance(body, str | bytes | bytearray | memoryview) else encode(body)


def native_message(message: object) -> _native.Message:
    native = getattr(message, "_handle", None)
    if not isinstance(native, _native.Message):
        raise TypeError(f"expected the result of queue.receive(), not {message!r}")
    return native
