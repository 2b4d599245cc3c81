"""The handle of a database."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Mapping
from datetime import datetime
from os import fspath
from typing import Any, Concatenate, ParamSpec, overload

from aspen_db import _logging, _native
from aspen_db._backups import BackupReport, encode_moment
from aspen_db._base import in_time, wrap_body
from aspen_db._codec import DocumentCodec
from aspen_db._expiry import expiry, new_expiry
from aspen_db._process import open_directory
from aspen_db._query import Index
from aspen_db._scope import warn_if_in_transaction
from aspen_db._sql import PageReader, Params, arguments
from aspen_db._types import Data, Document, Duration, Path, Rights, Rows, T, several
from aspen_db.aio._attempts import transact
from aspen_db.aio._calls import acquiring, wait
from aspen_db.aio._coordination import Election, Guard, Queue
from aspen_db.aio._documents import Collection, open_collection
from aspen_db.aio._snapshot import Snapshot
from aspen_db.aio._sql import SqlPages
from aspen_db.aio._streams import Feed, Scan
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
    request_timeout: Duration | None = None,
    settings: Mapping[str, object] | None = None,
) -> Database:
    network = listen, cookie, node_id, join
    call = open_directory(path, shared, shards, *network, request_timeout, settings)
    return Database(await wait(call))


@acquiring
async def connect(ticket: str, *, request_timeout: Duration | None = None) -> Database:
    _logging.start()
    return Database(await wait(_native.connect(ticket, request_timeout)))


@acquiring
async def memory(*, shards: int = 1) -> Database:
    _logging.start()
    return Database(await wait(_native.memory(shards)))


class Database:
    def __init__(self, native: _native.Database, *, is_derived: bool = False) -> None:
        self._handle = native
        self._is_derived = is_derived

    async def get(self, key: Data) -> bytes | None:
        return await wait(self._handle.get(key))

    async def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        return await wait(self._handle.get_many(several(keys)))

    async def get_number(self, key: Data) -> int | None:
        return await wait(self._handle.get_number(key))

    async def put(
        self,
        key: Data,
        value: Data,
        *,
        ttl: Duration | None = None,
        expires_at: datetime | None = None,
        keep_ttl: bool = False,
    ) -> None:
        warn_if_in_transaction("tx.put")
        await wait(self._handle.put(key, value, expiry(ttl, expires_at, keep_ttl)))

    async def put_if_absent(
        self,
        key: Data,
        value: Data,
        *,
        ttl: Duration | None = None,
        expires_at: datetime | None = None,
    ) -> bool:
        warn_if_in_transaction("tx.get and tx.put")
        return await wait(self._handle.put_if_absent(key, value, expiry(ttl, expires_at)))

    async def ttl(self, key: Data) -> float | None:
        return await wait(self._handle.ttl(key))

    async def expire(
        self, key: Data, ttl: Duration | None = None, *, expires_at: datetime | None = None
    ) -> bool:
        warn_if_in_transaction("tx.put")
        return await wait(self._handle.expire(key, new_expiry(ttl, expires_at)))

    async def persist(self, key: Data) -> bool:
        warn_if_in_transaction("tx.put")
        return await wait(self._handle.expire(key, None))

    async def compare_and_swap(self, key: Data, expected: Data, value: Data) -> bool:
        warn_if_in_transaction("tx.get and tx.put")
        return await wait(self._handle.compare_and_swap(key, expected, value))

    async def add(self, key: Data, delta: int = 1) -> int:
        warn_if_in_transaction("tx.add")
        return await wait(self._handle.add(key, delta))

    async def delete(self, key: Data) -> bool:
        warn_if_in_transaction("tx.delete")
        return await wait(self._handle.delete(key))

    async def delete_prefix(self, prefix: Data) -> None:
        warn_if_in_transaction("tx.delete_prefix")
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

    @overload
    def table(self, name: str, *, model: type[T]) -> Table[Any, T]: ...
    @overload
    def table(self, name: str, *, model: None = None) -> Table[Any, Any]: ...
    def table(self, name: str, *, model: Any = None) -> Table[Any, Any]:
        return Table(self._handle, name, model)

    async def table_names(self) -> list[str]:
        return await wait(self._handle.table_names())

    @acquiring
    async def watch(
        self,
        prefix: Data,
        *,
        after: str | None = None,
        initial: bool = False,
        previous: bool = False,
    ) -> Feed[bytes, bytes]:
        return Feed(await wait(self._handle.watch(prefix, (after, initial, previous))))

    @acquiring
    async def watch_key(self, key: Data, *, after: str | None = None) -> Feed[bytes, bytes]:
        return Feed(await wait(self._handle.watch_key(key, after)))

    async def snapshot_and_watch(
        self, prefix: Data
    ) -> tuple[AsyncIterator[tuple[bytes, bytes]], Feed[bytes, bytes]]:
        current, later = await wait(self._handle.snapshot_and_watch(prefix))
        return (Scan(current), Feed(later))

    @acquiring
    async def lock(self, name: Data, timeout: Duration | None = None) -> Guard:
        guard = await wait(_native.Guard.lock(self._handle, name, timeout))
        return Guard(in_time(guard, f"lock {name!r}"))

    async def try_lock(self, name: Data) -> Guard | None:
        guard = await wait(_native.Guard.lock(self._handle, name, 0))
        return Guard(guard) if guard else None

    def election(self, name: Data) -> Election:
        return Election(_native.Election(self._handle, name))

    def queue(
        self,
        name: Data,
        *,
        visibility: Duration = 30,
        max_attempts: int = 5,
        backoff: Duration | None = None,
        max_backoff: Duration = 3600,
    ) -> Queue:
        native = _native.Queue(self._handle, name, visibility, max_attempts, backoff, max_backoff)
        return Queue(native)

    @overload
    async def collection(
        self,
        name: str,
        *,
        model: type[T],
        id_field: str | None = None,
        indexes: Iterable[Index] = (),
        schema: dict[str, Any] | None = None,
        placement: str | None = None,
    ) -> Collection[T]: ...
    @overload
    async def collection(
        self,
        name: str,
        *,
        model: None = None,
        id_field: str | None = None,
        indexes: Iterable[Index] = (),
        schema: dict[str, Any] | None = None,
        placement: str | None = None,
    ) -> Collection[Document]: ...
    async def collection(
        self,
        name: str,
        *,
        model: Any = None,
        id_field: str | None = None,
        indexes: Iterable[Index] = (),
        schema: dict[str, Any] | None = None,
        placement: str | None = None,
    ) -> Collection[Any]:
        codec: DocumentCodec[Any] = DocumentCodec(model, id_field)
        return await open_collection(self._handle, name, codec, indexes, schema, placement)

    async def collection_names(self) -> list[str]:
        return await wait(self._handle.collection_names())

    async def drop_collection(self, name: str) -> bool:
        warn_if_in_transaction("it before or after the transaction")
        return await wait(self._handle.drop_collection(name))

    async def time_series(self, name: str) -> TimeSeries:
        return TimeSeries(await wait(_native.TimeSeries.open(self._handle, name)))

    async def sql(self, query: str, params: Params = ()) -> Rows:
        return PageReader().read(await wait(self._handle.sql(query, arguments(params))))

    def sql_pages(self, query: str, params: Params = ()) -> AsyncIterator[Rows]:
        return SqlPages(Scan(self._handle.sql_pages(query, arguments(params))))

    def namespace(self, prefix: Data) -> Database:
        return Database(self._handle.namespace(prefix), is_derived=True)

    def with_timeouts(self, *, attempt: Duration = 5, transaction: Duration = 30) -> Database:
        return Database(self._handle.with_timeouts(attempt, transaction), is_derived=True)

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
        if not self._is_derived:
            await self.close()
