# Generated from aio/_database.py by `cargo xtask python --generate`. Do not edit.
"""The handle of a database."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import datetime
from os import fspath
from typing import Any, Concatenate, ParamSpec, overload

from aspen_db import _logging, _native
from aspen_db._backups import BackupReport, encode_moment
from aspen_db._base import in_time, wrap_body
from aspen_db._blocking.attempts import transact
from aspen_db._blocking.calls import acquiring, mapped, scan, wait
from aspen_db._blocking.coordination import Election, Guard, Queue
from aspen_db._blocking.documents import Collection
from aspen_db._blocking.snapshot import Snapshot
from aspen_db._blocking.streams import Feed
from aspen_db._blocking.table import Table
from aspen_db._blocking.time_series import TimeSeries
from aspen_db._blocking.transaction import Transaction
from aspen_db._codec import DocumentCodec
from aspen_db._expiry import expiry, new_expiry
from aspen_db._process import open_directory
from aspen_db._query import Index
from aspen_db._sql import PageReader, Params, arguments
from aspen_db._types import Data, Document, Duration, Path, Rights, Rows, T, several

P = ParamSpec("P")


@acquiring
def open(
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
    """Open the database in a directory, creating both if needed. ":memory:" means `memory`.

    Args:
        shared: Let other processes of this user open it too. One of them hosts it, and another
            takes over when the host exits or dies.
        shards: The number of shards of a new database, 1 by default and at most 256.
        listen: A UDP address such as "0.0.0.0:7400", for clients and other nodes.
        cookie: With `listen`, the secret that all nodes of the cluster share.
        join: With `listen`, a ticket of the cluster that a new directory joins.
        node_id: With `join`, an id that the cluster has never used. The first node has id 1.
        request_timeout: How long a request may take with its retries, 10 seconds by default.
        settings: Settings of `aspen-node` by name, such as {"history_ms": 3_600_000}.
    """
    network = listen, cookie, node_id, join
    call = open_directory(path, shared, shards, *network, request_timeout, settings)
    return Database(wait(call))


@acquiring
def connect(ticket: str, *, request_timeout: Duration | None = None) -> Database:
    """Connect to a cluster, with a ticket from `aspen ticket` or `Database.ticket`."""
    _logging.start()
    return Database(wait(_native.connect(ticket, request_timeout)))


@acquiring
def memory(*, shards: int = 1) -> Database:
    """Create an empty database in memory."""
    _logging.start()
    return Database(wait(_native.memory(shards)))


class Database:
    """A handle from `open`, `connect` or `memory`, and a context manager that closes it.

    Threads and tasks can share it. Keys and values are bytes; a str is encoded as UTF-8. Durations
    are timedeltas or seconds.
    """

    def __init__(self, native: _native.Database, *, is_derived: bool = False) -> None:
        self._handle = native
        self._is_derived = is_derived

    def get(self, key: Data) -> bytes | None:
        """Return the value of a key, or None if it does not exist."""
        return wait(self._handle.get(key))

    def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        """Return the values of several keys, in the same order, with one request for each shard."""
        return wait(self._handle.get_many(several(keys)))

    def get_number(self, key: Data) -> int | None:
        """Return the integer in a key, or None if it does not exist; see `Database.add`."""
        return wait(self._handle.get_number(key))

    def put(
        self,
        key: Data,
        value: Data,
        *,
        ttl: Duration | None = None,
        expires_at: datetime | None = None,
        keep_ttl: bool = False,
    ) -> None:
        """Set the value of a key, and set or remove its TTL.

        `ttl` is at least one second, and also counts while the store is stopped. `expires_at` is
        the time at which the key expires. `keep_ttl` leaves the key's expiry as it is.
        """
        wait(self._handle.put(key, value, expiry(ttl, expires_at, keep_ttl)))

    def put_if_absent(
        self,
        key: Data,
        value: Data,
        *,
        ttl: Duration | None = None,
        expires_at: datetime | None = None,
    ) -> bool:
        """Set a key only if it does not exist. Return whether it was set."""
        return wait(self._handle.put_if_absent(key, value, expiry(ttl, expires_at)))

    def ttl(self, key: Data) -> float | None:
        """Return the seconds until a key expires, or None if it is permanent or missing."""
        return wait(self._handle.ttl(key))

    def expire(
        self, key: Data, ttl: Duration | None = None, *, expires_at: datetime | None = None
    ) -> bool:
        """Give a key a new expiry. Return whether it exists."""
        return wait(self._handle.expire(key, new_expiry(ttl, expires_at)))

    def persist(self, key: Data) -> bool:
        """Remove a key's expiry. Return whether it exists."""
        return wait(self._handle.expire(key, None))

    def compare_and_swap(self, key: Data, expected: Data, value: Data) -> bool:
        """Set a key only if its value is `expected`, keeping its TTL. Return whether it was set."""
        return wait(self._handle.compare_and_swap(key, expected, value))

    def add(self, key: Data, delta: int = 1) -> int:
        """Add to the integer in a key atomically, and return the sum. The key keeps its TTL.

        A missing key counts as 0, and gets decimal text. A binary number stays binary.
        `get_number` reads both forms.
        """
        return wait(self._handle.add(key, delta))

    def delete(self, key: Data) -> bool:
        """Delete a key. Return whether it existed."""
        return wait(self._handle.delete(key))

    def delete_prefix(self, prefix: Data) -> None:
        """Delete the plain keys that start with a prefix, atomically; at most 100,000 a shard.

        Tables and other layers stay, unless the prefix is this handle's namespace. A prefix is
        refused if it is empty, names a layer's keys, or covers another namespace's layers.
        """
        wait(self._handle.delete_prefix(prefix))

    def range(
        self,
        start: Data | None = None,
        end: Data | None = None,
        *,
        reverse: bool = False,
        limit: int | None = None,
    ) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over the keys with `start <= key < end` and their values, from one state."""
        return scan(self._handle.range(start, end, (reverse, limit)))

    def prefix(
        self, prefix: Data, *, reverse: bool = False, limit: int | None = None
    ) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over the keys that start with a prefix and their values, from one state."""
        return scan(self._handle.prefix(prefix, (reverse, limit)))

    def transact(
        self,
        body: Callable[Concatenate[Transaction, P], T],
        /,
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        """Run `body(tx, *args, **kwargs)` in a serializable transaction, and return its result.

        The body runs again after a conflict, so it must have no other side effects. If it raises
        an exception, nothing is written. An attempt may take 5 seconds, and retries stop after 30.

        On several shards, an attempt that is retried may have seen inconsistent data; see
        `Transaction`. Unless a request fails or times out, a body that only reads runs at most
        three times, and no writer waits for it.
        """
        return transact(self._handle, lambda tx: body(Transaction(tx), *args, **kwargs))

    def transactional(self, body: Callable[Concatenate[Transaction, P], T]) -> Callable[P, T]:
        """Decorate a function so that each call runs in `transact`, which supplies `tx`."""

        def run(*args: P.args, **kwargs: P.kwargs) -> T:
            return self.transact(body, *args, **kwargs)

        return wrap_body(run, body)

    @acquiring
    def snapshot(self) -> Snapshot:
        """Take a snapshot of everything that this handle may read.

        It includes every write that was acknowledged before the call. On several shards, taking it
        may briefly delay writers. Reading from it never does.
        """
        return Snapshot(wait(_native.Snapshot.take(self._handle)))

    @overload
    def table(self, name: str, *, model: type[T]) -> Table[Any, T]: ...
    @overload
    def table(self, name: str, *, model: None = None) -> Table[Any, Any]: ...
    def table(self, name: str, *, model: Any = None) -> Table[Any, Any]:
        """Return the table with this name. Tables need not be created.

        `model` is the type of the values, such as a dataclass, a pydantic model or `list[date]`.
        """
        return Table(self._handle, name, model)

    def table_names(self) -> list[str]:
        """Return the names of the tables that have entries, in order. This is not a snapshot."""
        return wait(self._handle.table_names())

    @acquiring
    def watch(
        self,
        prefix: Data,
        *,
        after: str | None = None,
        initial: bool = False,
        previous: bool = False,
    ) -> Feed[bytes, bytes]:
        """Watch the keys that start with a prefix, from now on or after a saved position.

        Unless it resumes, `initial` first delivers all that exists, however long that takes.
        With `previous`, each change has the earlier value.
        """
        return Feed(wait(self._handle.watch(prefix, (after, initial, previous))))

    @acquiring
    def watch_key(self, key: Data, *, after: str | None = None) -> Feed[bytes, bytes]:
        """Watch exactly one key."""
        return Feed(wait(self._handle.watch_key(key, after)))

    def snapshot_and_watch(
        self, prefix: Data
    ) -> tuple[Iterator[tuple[bytes, bytes]], Feed[bytes, bytes]]:
        """Return the keys under a prefix, and every later change, with no gap or overlap."""
        current, later = wait(self._handle.snapshot_and_watch(prefix))
        return scan(current), Feed(later)

    @acquiring
    def lock(self, name: Data, timeout: Duration | None = None) -> Guard:
        """Wait for a lock, or raise TimeoutError. Locks are fair, and not reentrant."""
        guard = wait(_native.Guard.lock(self._handle, name, timeout))
        return Guard(in_time(guard, f"lock {name!r}"))

    def try_lock(self, name: Data) -> Guard | None:
        """Take a lock if it is free, or return None."""
        guard = wait(_native.Guard.lock(self._handle, name, 0))
        return Guard(guard) if guard else None

    def election(self, name: Data) -> Election:
        """Return the election with this name."""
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
        """Return the queue with this name.

        A received message is delivered again unless it is acknowledged within `visibility`. After
        `max_attempts` deliveries it becomes a dead letter. `backoff` is the delay after the first
        `nack`. It doubles with each attempt, up to `max_backoff`.
        """
        native = _native.Queue(self._handle, name, visibility, max_attempts, backoff, max_backoff)
        return Queue(native)

    @overload
    def collection(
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
    def collection(
        self,
        name: str,
        *,
        model: None = None,
        id_field: str | None = None,
        indexes: Iterable[Index] = (),
        schema: dict[str, Any] | None = None,
        placement: str | None = None,
    ) -> Collection[Document]: ...
    def collection(
        self,
        name: str,
        *,
        model: Any = None,
        id_field: str | None = None,
        indexes: Iterable[Index] = (),
        schema: dict[str, Any] | None = None,
        placement: str | None = None,
    ) -> Collection[Any]:
        """Open a collection of documents, creating it if needed.

        Args:
            model: A dataclass or pydantic model to read and write in place of dicts.
            id_field: The field that holds each document's id. By default, a model's field `id`.
            indexes: Missing or changed ones are built before this returns; others are kept.
            schema: A JSON Schema. `Collection.set_schema` changes it later.
            placement: "local" keeps the collection in one shard, and is the default. "local:N"
                spreads it over N partitions, and "global" over all shards. It cannot be changed.
        """
        codec: DocumentCodec[Any] = DocumentCodec(model, id_field)
        call = _native.Collection.open(
            self._handle, name, codec.native, list(indexes), schema, placement
        )
        return Collection(self._handle, wait(call), codec)

    def collection_names(self) -> list[str]:
        """Return the names of the collections, in order."""
        return wait(self._handle.collection_names())

    def drop_collection(self, name: str) -> bool:
        """Drop a collection, and return whether it existed. If interrupted, call it again."""
        return wait(self._handle.drop_collection(name))

    def time_series(
        self,
        name: str,
        *,
        retention: Duration | None = None,
        rollups: Mapping[Duration, Duration | None] | None = None,
        percentiles: bool = True,
        bucket: Duration | None = None,
    ) -> TimeSeries:
        """Open a collection of time series, creating it if needed.

        `rollups` maps each width to how long it is kept, with None for no limit. Points are deleted
        a `bucket` at a time, by default a day. If you pass any option, an existing collection must
        have the same ones.
        """
        options = retention, None if rollups is None else list(rollups.items()), percentiles, bucket
        has_options = options != (None, None, True, None)
        call = _native.TimeSeries.open(self._handle, name, options if has_options else None)
        return TimeSeries(wait(call))

    def time_series_names(self) -> list[str]:
        """Return the names of the collections of time series, in order."""
        return wait(_native.TimeSeries.names(self._handle))

    def drop_time_series(self, name: str) -> bool:
        """Drop a collection of time series, and return whether it existed."""
        return wait(_native.TimeSeries.remove(self._handle, name))

    def sql(self, query: str, params: Params = ()) -> Rows:
        """Run a read-only SQLite query over the view `kv`, the tables and the collections.

        `params` is a sequence of values for `?`, or a mapping for `:name`. The result may have up
        to 10,000 rows; `sql_pages` reads more.
        """
        return PageReader().read(wait(self._handle.sql(query, arguments(params))))

    def sql_pages(self, query: str, params: Params = ()) -> Iterator[Rows]:
        """Stream a result of any length, in one or more pages of up to 10,000 rows.

        All pages show one state, which expires with the history, by default after five minutes.
        """
        return mapped(PageReader().read, scan(self._handle.sql_pages(query, arguments(params))))

    def namespace(self, prefix: Data) -> Database:
        """Return a handle that keeps everything but plain keys under a prefix.

        It shares this handle's connection: leaving its `with` block closes nothing.
        """
        return Database(self._handle.namespace(prefix), is_derived=True)

    def with_timeouts(self, *, attempt: Duration = 5, transaction: Duration = 30) -> Database:
        """Return a handle with other limits for transactions.

        One `attempt` may take up to 5 minutes. `transaction` includes the retries. An `attempt`
        above 5 seconds also applies to `sql`, up to 30 seconds.
        """
        return Database(self._handle.with_timeouts(attempt, transaction), is_derived=True)

    def backup(self, path: Path) -> BackupReport:
        """Write a consistent backup to a file or an s3:// URL. Return the number of keys."""
        return BackupReport(*wait(self._handle.backup(fspath(path))))

    def restore(
        self,
        path: Path,
        *,
        at: datetime | None = None,
        branch: str | None = None,
        prefix: Data | None = None,
        collection: str | None = None,
    ) -> BackupReport:
        """Restore a backup file or a directory of backups. Return the number of keys.

        In a directory, `at` selects an earlier time, and `branch` one of several histories. The
        database must be empty, unless only a `prefix` or a `collection` is restored.
        """
        call = self._handle.restore(fspath(path), encode_moment(at), branch, prefix, collection)
        return BackupReport(*wait(call))

    def ticket(self, rights: Rights) -> str:
        """Issue a ticket to connect or join with. An embedded database needs `listen` for this."""
        return wait(self._handle.ticket(rights))

    def close(self) -> None:
        """Release this handle's locks, and close it with its namespaces. Exiting does so too."""
        if call := self._handle.close():
            wait(call)

    def __enter__(self) -> Database:
        return self

    def __exit__(self, *_: object) -> None:
        if not self._is_derived:
            self.close()
