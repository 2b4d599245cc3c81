# Generated from aio/_documents.py by `cargo xtask python --generate`. Do not edit.
"""Collections of documents."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Generic

from aspen_db import _native
from aspen_db._blocking.attempts import transact
from aspen_db._blocking.bulk import run_bulk
from aspen_db._blocking.calls import acquiring, mapped, must_await, scan, wait
from aspen_db._blocking.streams import Feed
from aspen_db._codec import DocumentCodec, id_text
from aspen_db._query import Where
from aspen_db._types import D, Document, Id, Page, Progress, several
from aspen_db.errors import InvalidError


class _DocumentReads(Generic[D]):
    def __init__(self, native: _native.Collection, codec: DocumentCodec[D]) -> None:
        self._handle = native
        self._codec = codec
        self._query = codec.query

    def get(self, id: Id) -> D | None:
        """Return the document with an id, or None."""
        [document] = self.get_many([id])
        return document

    def get_many(self, ids: Iterable[Id]) -> list[D | None]:
        """Return the documents with these ids, in the same order, with None for missing ones."""
        call = self._handle.get_many([id_text(id) for id in several(ids)])
        return self._codec.decode_each(wait(call))

    def find(
        self,
        where: Where = None,
        *,
        order_by: str | Iterable[str] = (),
        limit: int | None = None,
        index: str | None = None,
    ) -> Iterator[D]:
        """Iterate over the matching documents.

        They come from one consistent state, except as described for `Transaction`.

        `where` is a condition such as `field("age") >= 18`, or a filter string. A leading "-" in
        `order_by` sorts that field in descending order. With `index`, the query uses that index or
        raises InvalidError.
        """
        cursor = self._using(index).find(self._query(where, order_by, limit))
        return mapped(self._codec.decode, scan(cursor))

    def find_one(
        self, where: Where = None, *, order_by: str | Iterable[str] = (), index: str | None = None
    ) -> D | None:
        """Return the first matching document, or None."""
        found = wait(self._using(index).find_one(self._query(where, order_by, 1)))
        return None if found is None else self._codec.decode(found)

    def count(self, where: Where = None, *, index: str | None = None) -> int:
        """Count the matching documents."""
        return wait(self._using(index).count(self._query(where)))

    def explain(
        self,
        where: Where = None,
        *,
        order_by: str | Iterable[str] = (),
        limit: int | None = None,
        index: str | None = None,
    ) -> str:
        """Describe how `find` would run, and which index it would use."""
        return wait(self._using(index).explain(self._query(where, order_by, limit)))

    def _using(self, index: str | None) -> _native.Collection:
        return self._handle if index is None else self._handle.using_index(index)


class SnapshotCollection(_DocumentReads[D]):
    """A read-only collection within a snapshot; see `Snapshot.collection`."""


class _Documents(_DocumentReads[D]):
    def insert(self, document: D | Mapping[str, Any], *, id: Id | None = None) -> str:
        """Insert a document and return its id: `id`, that of its id field, or a generated one.

        Raises DuplicateError if the id or a unique value is taken.
        """
        [inserted] = wait(self._handle.insert_many([self._encode(document, id)]))
        return inserted

    def insert_many(self, documents: Iterable[D | Mapping[str, Any]]) -> list[str]:
        """Insert all documents or none, within the limits of one transaction. Return their ids."""
        batch = [self._encode(document, None) for document in documents]
        return wait(self._handle.insert_many(batch))

    def put(self, id: Id, document: D | Mapping[str, Any]) -> None:
        """Insert or replace a document."""
        wait(self._handle.put(id_text(id), self._encode(document, id)[1]))

    def delete(self, id: Id) -> bool:
        """Delete a document. Return whether it existed."""
        return wait(self._handle.delete(id_text(id)))

    def _encode(self, document: object, id: Id | None) -> tuple[str, Any]:
        return self._codec.encode(document, id, self._handle.generate_id)


class TransactionCollection(_Documents[D]):
    """A collection within a transaction; see `Transaction.collection`."""

    # Type checkers would lose `D` in these assignments.
    if not TYPE_CHECKING:
        insert = must_await(_Documents.insert)
        insert_many = must_await(_Documents.insert_many)
        put = must_await(_Documents.put)
        delete = must_await(_Documents.delete)

    @must_await
    def update(self, id: Id, change: Callable[[D], D | None]) -> D | None:
        """Let `change` modify a document; see `Collection.update`."""
        return self._revise(id, lambda stored: self._codec.changed(stored, change))

    @must_await
    def patch(self, id: Id, patch: Mapping[str, Any] | list[Any]) -> D | None:
        """Change some fields of a document; see `Collection.patch`."""
        return self._revise(id, lambda old: self._codec.patched(self._handle, old, patch))

    def _revise(self, id: Id, revise: Callable[[Document], Document]) -> D | None:
        while found := wait(self._handle.get_to_replace(id_text(id))):
            revised = revise(found[0])
            # This fails only if an overlapping call has changed the document.
            if wait(self._handle.replace_unchanged(found[1], revised)):
                return self._codec.decode(revised)
        return None


class Collection(_Documents[D]):
    """A collection of JSON documents; see `Database.collection`. Each write is a transaction."""

    def __init__(
        self, db: _native.Database, native: _native.Collection, codec: DocumentCodec[D]
    ) -> None:
        super().__init__(native, codec)
        self._db = db

    @acquiring
    def watch(
        self, *, after: str | None = None, initial: bool = False, previous: bool = False
    ) -> Feed[str, D]:
        """Watch the documents; see `Database.watch`. A change's key is the id."""
        return Feed(wait(self._handle.watch((after, initial, previous))), self._codec.decode)

    def snapshot_and_watch(self) -> tuple[Iterator[D], Feed[str, D]]:
        """Return the current documents, and every later change, with no gap or overlap."""
        current, later = wait(self._handle.snapshot_and_watch())
        return SnapshotCollection(current, self._codec).find(), Feed(later, self._codec.decode)

    def find_page(
        self,
        where: Where = None,
        *,
        order_by: str | Iterable[str] = (),
        size: int = 100,
        after: str | None = None,
        index: str | None = None,
        live: bool = False,
    ) -> Page[D]:
        """Return the first `size` matching documents, or those `after` the `cursor` of a page.

        All pages show the state of the first one. A cursor works in any process, with the same
        query, for as long as history is kept: five minutes by default. With `live`, the cursors
        do not expire, and each page shows the current state.
        """
        call = self._using(index).find_page(self._query(where, order_by), size, after, live)
        return self._codec.decode_page(*wait(call))

    def update(self, id: Id, change: Callable[[D], D | None]) -> D | None:
        """Let `change` modify a document. Return the result, or None if it does not exist.

        `change` may run more than once, and cannot use the database. With a model, it may return a
        changed copy instead.
        """
        return transact(self._db, lambda tx: self._within(tx).update(id, change), is_one_write=True)

    def patch(self, id: Id, patch: Mapping[str, Any] | list[Any]) -> D | None:
        """Change some fields of a document. Return the result, or None if it does not exist.

        A dict is a JSON Merge Patch, in which None removes a field. A list is a JSON Patch.
        """
        return transact(self._db, lambda tx: self._within(tx).patch(id, patch), is_one_write=True)

    def update_where(
        self,
        where: Where,
        patch: Mapping[str, Any] | list[Any],
        *,
        name: str | None = None,
        progress: Callable[[Progress], object] | None = None,
    ) -> Progress:
        """Patch all matching documents; see `patch` and `rewrite`."""
        run = self._bulk(where, name, patch=self._codec.patch(patch))
        return run_bulk(
            self._db, run, lambda old: self._codec.patched(self._handle, old, patch), progress
        )

    def delete_where(
        self,
        where: Where,
        *,
        name: str | None = None,
        progress: Callable[[Progress], object] | None = None,
    ) -> Progress:
        """Delete all matching documents; see `rewrite`."""
        if where is None:
            raise InvalidError("`where` must not be None; to delete all, use `drop_collection`")
        return run_bulk(self._db, self._bulk(where, name, is_deletion=True), None, progress)

    def rewrite(
        self,
        function: Callable[[Document], None],
        where: Where = None,
        *,
        name: str | None = None,
        progress: Callable[[Progress], object] | None = None,
    ) -> Progress:
        """Let `function` modify the stored dict of each matching document in place.

        The result must fit the model. It runs in short transactions, and calls `progress` after
        each. A document that matches all along is changed exactly once, although `function` may
        run again after a conflict. An error stops it, with a note that names the document.

        With a `name`, any process continues where the last run of that name has stopped, and does
        nothing once it is finished. It must have the same `where` and patch.
        """
        run = self._bulk(where, name)
        return run_bulk(self._db, run, lambda old: self._codec.rewritten(old, function), progress)

    def _bulk(
        self, where: Where, name: str | None, patch: object = None, is_deletion: bool = False
    ) -> _native.BulkRun:
        return self._handle.bulk(self._query(where), name, patch, is_deletion)

    def set_schema(self, schema: dict[str, Any] | None) -> None:
        """Set or remove the JSON Schema. Existing documents are checked at their next write."""
        wait(self._handle.set_schema(schema))

    def set_kinds(self, kinds: Mapping[str, str | None]) -> None:
        """Declare the kinds of fields by their paths, as in {"due": "timestamp"}.

        None forgets one. The indexes on those fields are rebuilt. A model declares its own kinds.
        """
        wait(self._handle.set_kinds(list(kinds.items())))

    def rebuild_columns(self) -> None:
        """Rebuild SQL's columns from the current documents. If interrupted, call it again."""
        wait(self._handle.rebuild_columns())

    def drop_index(self, name: str) -> None:
        """Remove an index."""
        wait(self._handle.drop_index(name))

    def _within(self, tx: _native.Transaction) -> TransactionCollection[D]:
        return TransactionCollection(self._handle.within(tx), self._codec)
