"""Locks, elections and queues."""

from __future__ import annotations

from aspen_db import _native
from aspen_db._base import GuardBase, cleanup_after, in_time
from aspen_db._messages import DeadLetter, MessageBase, QueueCounts, encode_body, reason_text
from aspen_db._scope import OUTSIDE, RECEIVE_FIRST, warn_if_in_transaction
from aspen_db._types import Data, Duration, QueueStatus
from aspen_db.aio._calls import acquiring, wait
from aspen_db.aio._streams import Watch


class Guard(GuardBase):
    async def wait_lost(self, timeout: Duration | None = None) -> bool:
        return await wait(self._handle.lost(timeout))

    async def release(self) -> None:
        if call := self._handle.release():
            await wait(call)

    async def __aenter__(self) -> Guard:
        return self

    async def __aexit__(self, error_type: object, *_: object) -> None:
        with cleanup_after(error_type):
            await self.release()


class Election:
    def __init__(self, native: _native.Election) -> None:
        self._handle = native

    @acquiring
    async def campaign(self, value: Data) -> Guard:
        return Guard(await wait(self._handle.campaign(value)))

    async def leader(self) -> bytes | None:
        return await wait(self._handle.leader())

    def observe(self) -> Watch[bytes]:
        return Watch(self._handle.observe(), bytes)


class Message(MessageBase):
    async def ack(self) -> None:
        warn_if_in_transaction("tx.ack")
        await wait(self._handle.settle(ack=True, required=True))

    async def nack(
        self, *, delay: Duration | None = None, reason: str | BaseException | None = None
    ) -> None:
        warn_if_in_transaction(OUTSIDE)
        if delay is None:
            await wait(self._handle.settle(ack=False, required=True, reason=reason_text(reason)))
        else:
            await wait(self._handle.nack_after(delay, reason_text(reason)))

    async def extend(self, visibility: Duration) -> None:
        await wait(self._handle.extend(visibility))

    async def __aenter__(self) -> Message:
        warn_if_in_transaction(RECEIVE_FIRST)
        return self

    async def __aexit__(self, error_type: object, error: object = None, *_: object) -> None:
        with cleanup_after(error_type):
            reason = reason_text(error)
            await wait(self._handle.settle(ack=error_type is None, required=False, reason=reason))


class Queue:
    def __init__(self, native: _native.Queue) -> None:
        self._handle = native

    async def send(self, body: object, *, delay: Duration | None = None) -> str:
        warn_if_in_transaction("tx.queue(queue).send")
        return await wait(self._handle.send(encode_body(body), delay))

    async def cancel(self, message: str | int) -> bool:
        warn_if_in_transaction("tx.cancel")
        return await wait(self._handle.cancel(str(message)))

    @acquiring
    async def receive(self, timeout: Duration | None = None) -> Message:
        warn_if_in_transaction(RECEIVE_FIRST)
        return Message(in_time(await wait(self._handle.receive(timeout)), "a message"))

    async def try_receive(self) -> Message | None:
        warn_if_in_transaction(RECEIVE_FIRST)
        message = await wait(self._handle.receive(0))
        return Message(message) if message else None

    async def status(self) -> QueueStatus:
        ready, _, in_flight, dead = await wait(self._handle.counts())
        return QueueStatus(ready, in_flight, dead)

    async def counts(self) -> QueueCounts:
        return QueueCounts(*await wait(self._handle.counts()))

    async def dead_letters(self, limit: int = 100) -> list[DeadLetter]:
        return [DeadLetter(*letter) for letter in await wait(self._handle.dead_letters(limit))]

    async def retry(self, id: int) -> bool:
        warn_if_in_transaction(OUTSIDE)
        return await wait(self._handle.retry(id))

    async def retry_all(self) -> int:
        warn_if_in_transaction(OUTSIDE)
        return await wait(self._handle.retry_all())

    async def discard(self, id: int) -> bool:
        warn_if_in_transaction(OUTSIDE)
        return await wait(self._handle.discard(id))

    async def discard_all(self) -> int:
        warn_if_in_transaction(OUTSIDE)
        return await wait(self._handle.discard_all())

    async def purge(self) -> int:
        warn_if_in_transaction(OUTSIDE)
        return await wait(self._handle.purge())

    async def destroy(self) -> int:
        warn_if_in_transaction(OUTSIDE)
        return await wait(self._handle.destroy())
