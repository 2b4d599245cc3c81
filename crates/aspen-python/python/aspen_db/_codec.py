"""Conversions between stored JSON and the values of one table or collection."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from copy import deepcopy
from typing import Any, Generic
from uuid import UUID

from aspen_db import _json, _native
from aspen_db._json import same
from aspen_db._models import MISMATCH, build, id_field_of, require_preserved
from aspen_db._query import JUNCTIONS, Condition, Where
from aspen_db._shapes import Description
from aspen_db._types import Document, Id, Page, T, as_list
from aspen_db.errors import Error, InvalidError


class TableCodec(Generic[T]):
    def __init__(self, name: str, model: Any) -> None:
        self.model = model
        self.has_tuple_keys = False
        self._subject = f"a value of table {name!r}"

    def decode(self, value: Any) -> T:
        found: T = value if self.model is None else _build(self.model, value, self._subject)
        return found

    def decode_entry(self, entry: tuple[Any, Any]) -> tuple[Any, T]:
        return entry[0], self.decode(entry[1])

    def encode(self, value: T) -> object:
        if self.model is None:
            return value
        plain = json.loads(_json.encode(_json.typed(value)))
        # A value that cannot be read back would fail every scan.
        _check_read_back(self.model, value, self.decode(plain))
        return plain

    def may_mean_starts_with(self, leading: list[object]) -> bool:
        return not self.has_tuple_keys and len(leading) == 1 and isinstance(leading[0], str | bytes)


class DocumentCodec(Generic[T]):
    def __init__(self, model: Any, id_field: str | None) -> None:
        self.model = model
        self._id_field = id_field or id_field_of(model)
        described = Description(model, self._id_field) if model or id_field else None
        self.native = _native.Model(described.json) if described else None
        self._dumps = described.dumps if described else {}

    def query(
        self, where: Where, order_by: str | Iterable[str] = (), limit: int | None = None
    ) -> tuple[Where, list[str], int | None]:
        """Return a query as the native module takes it."""
        return self._serialized(where) if self._dumps else where, as_list(order_by), limit

    def _serialized(self, where: Any) -> Any:
        """Pass the operands of fields that have a form of their own through their serializers."""
        if not isinstance(where, Condition) or where.operator == "starts with" or not self.native:
            return where
        if where.operator in JUNCTIONS:
            return Condition(where.operator, tuple(map(self._serialized, where.operands)))
        path, *values = where.operands
        dump = self._dumps.get(self.native.shape_at(str(path)) or 0, lambda value: value)
        return Condition(where.operator, (path, *(it if it is None else dump(it) for it in values)))

    def decode(self, document: Document) -> T:
        found: Any = document
        if self._id_field and document.get(self._id_field) is None:
            found = Document({**document, self._id_field: document.id}, document.id)
        decoded: T = _build(self.model, found, f"document {found.id!r}") if self.model else found
        return decoded

    def decode_each(self, documents: Iterable[Document | None]) -> list[T | None]:
        return [None if document is None else self.decode(document) for document in documents]

    def decode_page(self, documents: list[Document], cursor: str | None) -> Page[T]:
        return Page(map(self.decode, documents), cursor)

    def encode(
        self, value: Any, id: Id | None, generate_id: Callable[[], str], stored: Any = None
    ) -> tuple[str, Any]:
        """Return the id and the JSON of a document that is about to replace `stored`."""
        if not self.native:
            return generate_id() if id is None else id_text(id), value
        fields = self._json_of(value)
        if self.model and isinstance(value, Mapping):
            fields = self.native.with_stored_names(fields)
        if not isinstance(fields, dict):
            raise InvalidError(f"a document is a JSON object, not {type(value).__name__}")
        own = fields.get(self._id_field)
        if own is None or own == "":
            own = generate_id() if id is None else id
        text = id_text(own)
        if id is not None and id_text(id) != text:
            raise InvalidError(f"field `{self._id_field}` is {own!r}, but the id is {id!r}")
        if self._id_field:
            fields[self._id_field] = own if isinstance(own, int) else text
        # A document that cannot be read back would fail every query that finds it.
        read = self.decode(Document(fields, text))
        _check_read_back(self.model, value, read)
        if self.model and not (type(read) is type(value) and same(read, value)):
            # A value that only the dict could express, such as a secret, stays as it is.
            with suppress(InvalidError):
                fields = self._as_meant(fields, text, stored, read)
        return text, fields

    def _as_meant(self, fields: Any, id: str, stored: Any, read: T) -> Any:
        """Convert "7" to 7 if the model does, because indexes and queries see what is stored."""
        meant = self._json_of(read)
        exact = _native.as_meant(fields, stored, meant)
        if self._id_field:
            exact[self._id_field] = fields[self._id_field]
        # A validator may change a value again at each read.
        return exact if same(exact, fields) or self._reads_as(exact, id, meant, fields) else fields

    def _json_of(self, value: Any) -> Any:
        return json.loads(_json.encode_document(_json.typed(value) if self.model else value))

    def _read(self, fields: Any, id: str) -> Any:
        """Return a document as the model reads it, or None if it cannot."""
        try:
            return self._json_of(self.decode(Document(fields, id)))
        except InvalidError:
            return None

    def _reads_as(self, fields: Any, id: str, wanted: Any, names: Iterable[str]) -> bool:
        """Return whether the model reads some of the fields of a document as `wanted` has them."""
        read = self._read(fields, id)
        return read is not None and all(same(read.get(name), wanted.get(name)) for name in names)

    def changed(self, stored: Document, change: Callable[[T], T | None]) -> Document:
        value = self.decode(stored)
        before = self._json_of(value) if self.model else None
        result = change(value)
        if result is not None and not (self.model and isinstance(result, type(value))):
            raise TypeError("`change` must modify the document in place, and return None")
        revised = self._revised(stored, value if result is None else result)
        return (
            Document(self._keeping_unknown(stored, before, revised), stored.id)
            if self.model
            else revised
        )

    def _keeping_unknown(self, stored: Document, before: Any, after: Document) -> Any:
        """Add the fields that another version of the application has written, at any depth."""
        return _native.with_unknown_fields(
            stored, before, after, lambda fields: self._read(fields, stored.id)
        )

    def patch(self, patch: Mapping[str, Any] | list[Any]) -> Any:
        return _json.typed(patch) if self.model else patch

    def patched(
        self, handle: _native.Collection, stored: Document, patch: Mapping[str, Any] | list[Any]
    ) -> Document:
        patch = self.patch(patch)
        fields = handle.patched(stored, patch)
        if not isinstance(fields, dict):
            raise InvalidError("the patched document is not a JSON object")
        revised = self._revised(stored, fields)
        before = self._read(stored, stored.id) if self.model else None
        if before is None or same(before, stored):
            return revised
        # The model may read a former name in place of a patched field.
        try:
            meant = self._revised(stored, handle.patched(before, patch))
        except Error:
            return revised
        wanted = self._read(meant, stored.id)
        if self._reads_as(revised, stored.id, wanted, wanted):
            return revised
        return Document(
            self._keeping_unknown(Document(fields, stored.id), before, meant), stored.id
        )

    def _without_former_names(self, stored: Document, fields: dict[str, Any]) -> dict[str, Any]:
        """Drop the stored fields that the model would read in place of a changed one."""
        before = (self.model and self._read(stored, stored.id)) or {}
        former = [name for name in stored if before and name not in before and name in fields]
        if not former or (read := self._read(fields, stored.id)) is None:
            return fields
        changed = {it for it in fields if it not in stored or not same(fields[it], stored[it])}
        undone = {it for it in changed & before.keys() if same(read.get(it), before[it])}
        for name in former if undone else ():
            rest = {other: value for other, value in fields.items() if other != name}
            is_read = not self._reads_as(rest, stored.id, read, undone)
            if is_read and self._reads_as(rest, stored.id, read, read.keys() - undone):
                return self._without_former_names(stored, rest)
        return fields

    def rewritten(self, stored: Document, function: Callable[[Document], Any]) -> Document | None:
        """Let `function` change the stored JSON. Return None if it has not."""
        copy = Document(deepcopy(dict(stored)), stored.id)
        # A result is refused, so that `lambda document: document.pop(name)` stores no part.
        if function(copy) is not None:
            raise TypeError("`function` must modify the dict in place, and return None")
        if same(copy, stored):
            return None
        return self._revised(stored, self._without_former_names(stored, copy))

    def _revised(self, stored: Document, value: Any) -> Document:
        return Document(self.encode(value, stored.id, str, stored)[1], stored.id)


def id_text(id: Id) -> str:
    if isinstance(id, str):
        return id
    if isinstance(id, bool) or not isinstance(id, int | UUID):
        raise TypeError(f"expected an id of type str, int or UUID, not {type(id).__name__}")
    return str(id)


def _check_read_back(model: Any, written: Any, read: Any) -> None:
    # Another class with the model's fields, such as a request's body, is converted on purpose.
    if model is None or (type(read) is model and not isinstance(written, type(read))):
        return
    try:
        require_preserved(written, read, model)
    except ValueError as error:
        raise InvalidError(f"cannot store the value: {error}") from None


def _build(model: Any, value: Any, subject: str) -> Any:
    try:
        return build(model, value)
    except MISMATCH as error:
        name = getattr(model, "__name__", model)
        raise InvalidError(f"{subject} does not fit the model {name}: {error}") from error
