"""A read-only DB-API 2.0 (PEP 249) connection, for `pandas.read_sql` and similar tools.

As in `sqlite3`, columns have no type codes, and placeholders are `?` or `:name`.
"""

from __future__ import annotations

import datetime
from collections import deque
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any, NoReturn

from aspen_db import Database, Rows, errors
from aspen_db._sql import Params

apilevel = "2.0"
paramstyle = "qmark"
threadsafety = 2

Warning = errors.SqlWarning
Error = DatabaseError = errors.Error
InterfaceError = errors.ClosedError
OperationalError = errors.UnavailableError
IntegrityError = errors.ConflictError
InternalError = errors.InternalError
ProgrammingError = DataError = NotSupportedError = errors.InvalidError

Binary = bytes
Date = datetime.date
Time = datetime.time
Timestamp = datetime.datetime


def connect(database: Database) -> Connection:
    """Return a connection to an open database or namespace. Closing it leaves that open."""
    if not isinstance(database, Database):
        raise TypeError("expected the result of aspen_db.open, connect or memory")
    return Connection(database)


class Connection:
    """Each query reads its own snapshot; there are no transactions."""

    def __init__(self, database: Database) -> None:
        self._database: Database | None = database

    def _open(self) -> Database:
        if self._database is None:
            raise errors.ClosedError("the connection is closed")
        return self._database

    def cursor(self) -> Cursor:
        """Return a new cursor."""
        self._open()
        return Cursor(self)

    def execute(self, query: str, params: Params | None = None) -> Cursor:
        """Start a query on a new cursor."""
        return self.cursor().execute(query, params)

    def commit(self) -> None:
        """Do nothing, since queries cannot write."""
        self._open()

    rollback = commit

    def close(self) -> None:
        """Close the connection and its cursors."""
        self._database = None

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Cursor(Iterator[tuple[Any, ...]]):
    """The rows of a query, which are fetched page by page."""

    rowcount = -1

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.arraysize = 1
        self.description: list[tuple[str, None, None, None, None, None, None]] | None = None
        self._pages: Iterator[Rows] | None = None
        self._rows: deque[tuple[Any, ...]] = deque()
        self._is_closed = False

    def _open(self) -> Database:
        if self._is_closed:
            raise errors.ClosedError("the cursor is closed")
        return self.connection._open()

    def execute(self, query: str, params: Params | None = None) -> Cursor:
        """Start a query, and wait for its first page."""
        self.description, self._pages, self._rows = None, None, deque()
        pages = self._open().sql_pages(query, () if params is None else params)
        first = next(pages)
        self.description = [(name, None, None, None, None, None, None) for name in first.columns]
        self._pages, self._rows = pages, deque(first)
        return self

    def executemany(self, query: str, params: Iterable[Params]) -> NoReturn:
        """Raise NotSupportedError."""
        raise errors.InvalidError("executemany is for writes, and SQL is read-only")

    def __next__(self) -> tuple[Any, ...]:
        self._open()
        if not self._rows:
            # After an error, the result must not look complete.
            pages, self._pages = self._pages, None
            if pages is None:
                raise errors.InvalidError("the cursor has no result; call execute")
            self._pages, self._rows = pages, deque(next(pages, ()))
        if not self._rows:
            raise StopIteration
        return self._rows.popleft()

    def fetchone(self) -> tuple[Any, ...] | None:
        """Return the next row, or None after the last."""
        return next(self, None)

    def fetchmany(self, size: int | None = None) -> list[tuple[Any, ...]]:
        """Return up to `size` rows, by default `arraysize`."""
        return list(islice(self, self.arraysize if size is None else size))

    def fetchall(self) -> list[tuple[Any, ...]]:
        """Return the remaining rows."""
        return list(self)

    def setinputsizes(self, sizes: object) -> None:
        """Ignore the hint, as PEP 249 allows."""

    def setoutputsize(self, size: int, column: int | None = None) -> None:
        """Ignore the hint, as PEP 249 allows."""

    def close(self) -> None:
        """Discard the remaining rows."""
        self._is_closed, self._pages, self._rows = True, None, deque()

    def __enter__(self) -> Cursor:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
