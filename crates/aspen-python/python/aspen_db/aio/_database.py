"""The handle of a database."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable
from datetime import datetime
from os import fspath
from typing import Any, Concatenate, ParamSpec

from aspen_db import _logging, _native
from aspen_db._backups import BackupReport, encode_moment
from aspen_db._base import in_time, wrap_body
from aspen_db._process import open_directory
from aspen_db._query import Index
from aspen_db._types import Change, Data, Duration, Path, Rights, Rows, T
from aspen_db.aio._attempts import transact
from aspen_db.aio._calls import acquiring, wait
from aspen_db.aio._coordination import Election, Guard, Queue
from aspen_db.aio._documents import Collection
from aspen_db.aio._snapshot import Snapshot
from aspen_db.aio._streams import Scan, Watch, changes
from aspen_db.aio._table import Table
from aspen_db.aio._time_series import TimeSeries
from aspen_db.aio._transaction import Transaction

P = ParamSpec("P")


@acquiring
async def open(
    path: Path,
    *,
    shared: bool = True,
    shards: int | None = None,
    listen: str | None = None,
    cookie: str | None = None,
    join: str | None = None,
    node_id: int | None = None,
) -> Database:
    return Database(await wait(open_directory(path, shared, shards, listen, cookie, node_id, join)))


@acquiring
async def connect(ticket: str) -> Database:
    _logging.start()
    return Database(await wait(_native.connect(ticket)))


@acquiring
async def memory(*, shards: int = 1) -> Database:
    _logging.start()
    return Database(await wait(_native.memory(shards)))


class Database:
    def __init__(self, native: _native.Database) -> None:
        self._handle = native

    async def get(self, key: Data) -> bytes | None:
        return await wait(self._handle.get(key))

    async def put(self, key: Data, value: Data, *, ttl: Duration | None = None) -> None:
        await wait(self._handle.put(key, value, ttl))

    async def put_if_absent(self, key: Data, value: Data) -> bool:
        return await wait(self._handle.put_if_absent(key, value))

    async def compare_and_swap(self, key: Data, expected: Data, value: Data) -> bool:
        return await wait(self._handle.compare_and_swap(key, expected, value))

    async def delete(self, key: Data) -> bool:
        return await wait(self._handle.delete(key))

    async def delete_prefix(self, prefix: Data) -> None:
        await wait(self._handle.delete_prefix(prefix))

    def range(
        self,
        start: Data | None = None,
        end: Data | None = None,
        *,
        reverse: bool = False,
        limit: int | None = None,
    ) -> AsyncIterator[tuple[bytes, bytes]]:
        return Scan(self._handle.range(start, end, (reverse, limit)))

    def prefix(
        self, prefix: Data, *, reverse: bool = False, limit: int | None = None
    ) -> AsyncIterator[tuple[bytes, bytes]]:
        return Scan(self._handle.prefix(prefix, (reverse, limit)))

    async def transact(
        self,
        body: Callable[Concatenate[Transaction, P], Awaitable[T]],
        /,
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        return await transact(self._handle, lambda tx: body(Transaction(tx), *args, **kwargs))

    def transactional(
        self, body: Callable[Concatenate[Transaction, P], Awaitable[T]]
    ) -> Callable[P, Coroutine[Any, Any, T]]:

        async def run(*args: P.args, **kwargs: P.kwargs) -> T:
            return await self.transact(body, *args, **kwargs)

        return wrap_body(run, body)

    @acquiring
    async def snapshot(self) -> Snapshot:
        return Snapshot(await wait(_native.Snapshot.take(self._handle)))

    def table(self, name: str) -> Table[Any, Any]:
        return Table(self._handle, name)

    async def table_names(self) -> list[str]:
        return await wait(self._handle.table_names())

    @acquiring
    async def watch(self, prefix: Data) -> Watch[Change[bytes, bytes]]:
        return changes(await wait(self._handle.watch(prefix)))

    @acquiring
    async def watch_key(self, key: Data) -> Watch[Change[bytes, bytes]]:
        return changes(await wait(self._handle.watch_key(key)))

    async def snapshot_and_watch(
        self, prefix: Data
    ) -> tuple[AsyncIterator[tuple[bytes, bytes]], Watch[Change[bytes, bytes]]]:
        current, later = await wait(self._handle.snapshot_and_watch(prefix))
        return (Scan(current), changes(later))

    @acquiring
    async def lock(self, name: Data, timeout: Duration | None = None) -> Guard:
        guard = await wait(_native.Guard.lock(self._handle, name, timeout))
        return Guard(in_time(guard, f"lock {name!r}"))

    async def try_lock(self, name: Data) -> Guard | None:
        guard = await wait(_native.Guard.lock(self._handle, name, 0))
        return Guard(guard) if guard else None

    def election(self, name: Data) -> Election:
        return Election(_native.Election(self._handle, name))

    def queue(self, name: Data, *, visibility: Duration = 30, max_attempts: int = 5) -> Queue:
        return Queue(_native.Queue(self._handle, name, visibility, max_attempts))

    async def collection(
        self, name: str, *, indexes: Iterable[Index] = (), schema: dict[str, Any] | None = None
    ) -> Collection:
        call = _native.Collection.open(self._handle, name, list(indexes), schema)
        return Collection(self._handle, await wait(call))

    async def time_series(self, name: str) -> TimeSeries:
        return TimeSeries(await wait(_native.TimeSeries.open(self._handle, name)))

    async def sql(self, query: str) -> Rows:
        return Rows(*await wait(self._handle.sql(query)))

    def namespace(self, prefix: Data) -> Database:
        return Database(self._handle.namespace(prefix))

    async def backup(self, path: Path) -> BackupReport:
        return BackupReport(*await wait(self._handle.backup(fspath(path))))

    async def restore(
        self,
        path: Path,
        *,
        at: datetime | None = None,
        branch: str | None = None,
        prefix: Data | None = None,
        collection: str | None = None,
    ) -> BackupReport:
        call = self._handle.restore(fspath(path), encode_moment(at), branch, prefix, collection)
        return BackupReport(*await wait(call))

    async def ticket(self, rights: Rights) -> str:
        return await wait(self._handle.ticket(rights))

    async def close(self) -> None:
        if call := self._handle.close():
            await wait(call)

    async def __aenter__(self) -> Database:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
