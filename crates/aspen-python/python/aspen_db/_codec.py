"""Conversions between stored JSON and the values of one table or collection."""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Generic
from uuid import UUID

from aspen_db import _json, _native
from aspen_db._models import MISMATCH, build, id_field_of, require_preserved
from aspen_db._scope import warn
from aspen_db._types import Document, Id, Page, T
from aspen_db.errors import InvalidError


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


def warn_of_string_keys() -> None:
    warn(UserWarning("`prefix` matches only tuple keys; use `starts_with` for strings and bytes"))


class DocumentCodec(Generic[T]):
    def __init__(self, model: Any, id_field: str | None) -> None:
        self.model = model
        self._id_field = id_field or id_field_of(model)
        self.fills_id = self._id_field == "id"

    def decode(self, document: Document) -> T:
        found: Any = document
        if self._id_field and document.get(self._id_field) is None:
            found = Document({**document, self._id_field: document.id}, document.id)
        decoded: T = _build(self.model, found, f"document {found.id!r}") if self.model else found
        return decoded

    def decode_each(self, documents: Iterable[Document | None]) -> list[T | None]:
        return [None if document is None else self.decode(document) for document in documents]

    def decode_page(self, documents: list[Document], cursor: bytes | None) -> Page[T]:
        text = base64.urlsafe_b64encode(cursor).decode().rstrip("=") if cursor else None
        return Page(map(self.decode, documents), text)

    def encode(self, value: Any, id: Id | None, generate_id: Callable[[], str]) -> tuple[str, Any]:
        """Return the id and the JSON of a document that is about to be written."""
        if not self.model and not self._id_field:
            return generate_id() if id is None else id_text(id), value
        fields = json.loads(_json.encode_document(_json.typed(value) if self.model else value))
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
        _check_read_back(self.model, value, self.decode(Document(fields, text)))
        return text, fields

    def changed(self, stored: Document, change: Callable[[T], T | None]) -> Document:
        value = self.decode(stored)
        known = self._revised(stored, value).keys() if self.model else set(stored)
        result = change(value)
        if result is not None and not (self.model and isinstance(result, type(value))):
            raise TypeError("`change` must modify the document in place, and return None")
        revised = self._revised(stored, value if result is None else result)
        if self.model:
            # Another version of the application may have added fields.
            revised.update({name: stored[name] for name in stored.keys() - known})
        return revised

    def patched(self, stored: Document, patch: Mapping[str, Any] | list[Any]) -> Document:
        fields = _native.Collection.patched(stored, _json.typed(patch) if self.model else patch)
        if not isinstance(fields, dict):
            raise InvalidError("the patched document is not a JSON object")
        return self._revised(stored, fields)

    def _revised(self, stored: Document, value: Any) -> Document:
        return Document(self.encode(value, stored.id, str)[1], stored.id)


def id_text(id: Id) -> str:
    if isinstance(id, str):
        return id
    if isinstance(id, bool) or not isinstance(id, int | UUID):
        raise TypeError(f"expected an id of type str, int or UUID, not {type(id).__name__}")
    return str(id)


def decode_cursor(text: str | None) -> bytes | None:
    try:
        return None if text is None else base64.urlsafe_b64decode(text + "==")
    except ValueError:
        raise InvalidError("`after` is not the cursor of a page") from None


def _check_read_back(model: Any, written: Any, read: Any) -> None:
    # Another class with the model's fields, such as a request's body, is converted on purpose.
    if model is None or (type(read) is model and not isinstance(written, type(read))):
        return
    try:
        require_preserved(written, read)
    except ValueError as error:
        raise InvalidError(f"cannot store the value: {error}") from None


def _build(model: Any, value: Any, subject: str) -> Any:
    try:
        return build(model, value)
    except MISMATCH as error:
        name = getattr(model, "__name__", model)
        raise InvalidError(f"{subject} does not fit the model {name}: {error}") from error
