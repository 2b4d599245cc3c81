"""The handle of a database."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from datetime import datetime
from os import fspath
from typing import Any, Concatenate, ParamSpec

from aspen_db import _logging, _native
from aspen_db._backups import BackupReport, encode_moment
from aspen_db._base import in_time, wrap_body
from aspen_db._blocking.attempts import transact
from aspen_db._blocking.coordination import Election, Guard, Queue
from aspen_db._blocking.documents import Collection
from aspen_db._blocking.snapshot import Snapshot
from aspen_db._blocking.streams import Watch, changes, scan
from aspen_db._blocking.table import Table
from aspen_db._blocking.time_series import TimeSeries
from aspen_db._blocking.transaction import Transaction
from aspen_db._process import open_directory
from aspen_db._query import Index
from aspen_db._types import Change, Data, Duration, Path, Rights, Rows, T

P = ParamSpec("P")


def open(
    path: Path,
    *,
    shared: bool = True,
    shards: int | None = None,
    listen: str | None = None,
    cookie: str | None = None,
    join: str | None = None,
    node_id: int | None = None,
) -> Database:
    """Open the database in a directory, creating both if needed.

    Args:
        shared: Let other processes of this user open it too. One of them hosts it, and another
            takes over when the host exits or dies.
        shards: The number of shards of a new database, 1 by default and at most 256.
        listen: A UDP address such as "0.0.0.0:7400", for clients and other nodes.
        cookie: With `listen`, the secret that all nodes of the cluster share.
        join: With `listen`, a ticket of the cluster that a new directory joins.
        node_id: With `join`, an id that the cluster has never used. The first node has id 1.
    """
    return Database(open_directory(path, shared, shards, listen, cookie, node_id, join).wait())


def connect(ticket: str) -> Database:
    """Connect to a cluster, with a ticket from `aspen ticket` or `Database.ticket`."""
    _logging.start()
    return Database(_native.connect(ticket).wait())


def memory(*, shards: int = 1) -> Database:
    """Create an empty database in memory."""
    _logging.start()
    return Database(_native.memory(shards).wait())


class Database:
    """A handle from `open`, `connect` or `memory`, and a context manager that closes it.

    Threads and tasks can share it. Keys and values are bytes; a str is encoded as UTF-8. Durations
    are timedeltas or seconds.
    """

    def __init__(self, native: _native.Database) -> None:
        self._handle = native

    def get(self, key: Data) -> bytes | None:
        """Return the value of a key, or None if it does not exist."""
        return self._handle.get(key).wait()

    def put(self, key: Data, value: Data, *, ttl: Duration | None = None) -> None:
        """Set the value of a key, and set or remove its TTL.

        A TTL is at least one second. A failover, takeover or restart begins it again.
        """
        self._handle.put(key, value, ttl).wait()

    def put_if_absent(self, key: Data, value: Data) -> bool:
        """Set a key only if it does not exist. Return whether it was set."""
        return self._handle.put_if_absent(key, value).wait()

    def compare_and_swap(self, key: Data, expected: Data, value: Data) -> bool:
        """Set a key only if its value is `expected`. Return whether it was set."""
        return self._handle.compare_and_swap(key, expected, value).wait()

    def delete(self, key: Data) -> bool:
        """Delete a key. Return whether it existed."""
        return self._handle.delete(key).wait()

    def delete_prefix(self, prefix: Data) -> None:
        """Delete every key that starts with a prefix, atomically; at most 100,000 of each shard."""
        self._handle.delete_prefix(prefix).wait()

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
        self, body: Callable[Concatenate[Transaction, P], T], /, *args: P.args, **kwargs: P.kwargs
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

    def snapshot(self) -> Snapshot:
        """Take a snapshot of everything that this handle may read, in any namespace.

        It includes every write that was acknowledged before the call. On several shards, taking it
        may briefly delay writers. Reading from it never does.
        """
        return Snapshot(_native.Snapshot.take(self._handle).wait())

    def table(self, name: str) -> Table[Any, Any]:
        """Return the table with this name. Tables need not be created."""
        return Table(self._handle, name)

    def table_names(self) -> list[str]:
        """Return the names of the tables that have entries, in order. This is not a snapshot."""
        return self._handle.table_names().wait()

    def watch(self, prefix: Data) -> Watch[Change[bytes, bytes]]:
        """Watch the keys that start with a prefix. Every change after this call is delivered."""
        return changes(self._handle.watch(prefix).wait())

    def watch_key(self, key: Data) -> Watch[Change[bytes, bytes]]:
        """Watch exactly one key."""
        return changes(self._handle.watch_key(key).wait())

    def snapshot_and_watch(
        self, prefix: Data
    ) -> tuple[Iterator[tuple[bytes, bytes]], Watch[Change[bytes, bytes]]]:
        """Return the keys under a prefix, and every later change, with no gap or overlap."""
        current, later = self._handle.snapshot_and_watch(prefix).wait()
        return scan(current), changes(later)

    def lock(self, name: Data, timeout: Duration | None = None) -> Guard:
        """Wait for a lock, or raise TimeoutError. Locks are fair, and not reentrant."""
        guard = _native.Guard.lock(self._handle, name, timeout).wait()
        return Guard(in_time(guard, f"lock {name!r}"))

    def try_lock(self, name: Data) -> Guard | None:
        """Take a lock if it is free, or return None."""
        guard = _native.Guard.lock(self._handle, name, 0).wait()
        return Guard(guard) if guard else None

    def election(self, name: Data) -> Election:
        """Return the election with this name."""
        return Election(_native.Election(self._handle, name))

    def queue(self, name: Data, *, visibility: Duration = 30, max_attempts: int = 5) -> Queue:
        """Return the queue with this name.

        A received message is delivered again unless it is acknowledged within `visibility`. After
        `max_attempts` deliveries it becomes a dead letter.
        """
        return Queue(_native.Queue(self._handle, name, visibility, max_attempts))

    def collection(
        self, name: str, *, indexes: Iterable[Index] = (), schema: dict[str, Any] | None = None
    ) -> Collection:
        """Open a collection of documents, creating it with an optional JSON Schema if needed.

        Missing indexes are built before this returns; other indexes are kept.
        """
        call = _native.Collection.open(self._handle, name, list(indexes), schema)
        return Collection(self._handle, call.wait())

    def time_series(self, name: str) -> TimeSeries:
        """Open a collection of time series, creating it if needed."""
        return TimeSeries(_native.TimeSeries.open(self._handle, name).wait())

    def sql(self, query: str) -> Rows:
        """Run a read-only SQLite query over the view `kv`, the tables and the collections.

        Queries take no parameters, so do not build one from untrusted input.
        """
        return Rows(*self._handle.sql(query).wait())

    def namespace(self, prefix: Data) -> Database:
        """Return a handle that keeps everything but plain keys under a prefix."""
        return Database(self._handle.namespace(prefix))

    def backup(self, path: Path) -> BackupReport:
        """Write a consistent backup to a file or an s3:// URL. Return the number of keys."""
        return BackupReport(*self._handle.backup(fspath(path)).wait())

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
        return BackupReport(*call.wait())

    def ticket(self, rights: Rights) -> str:
        """Issue a ticket to connect or join with. An embedded database needs `listen` for this."""
        return self._handle.ticket(rights).wait()

    def close(self) -> None:
        """Release this handle's locks, and close it with its namespaces. Exiting does so too."""
        if call := self._handle.close():
            call.wait()

    def __enter__(self) -> Database:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
