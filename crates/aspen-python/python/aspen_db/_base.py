"""The methods that never wait, and so are the same in both APIs."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext, suppress
from datetime import datetime
from typing import Any, Generic, TypeVar

from aspen_db import _native
from aspen_db._codec import TableCodec
from aspen_db._expiry import expiry
from aspen_db._types import MISSING, Data, Duration, K, T, V
from aspen_db.errors import Error

F = TypeVar("F", bound=Callable[..., Any])


class TransactionBase:
    def __init__(self, native: _native.Transaction) -> None:
        self._handle = native

    def put(
        self,
        key: Data,
        value: Data,
        *,
        ttl: Duration | None = None,
        expires_at: datetime | None = None,
        keep_ttl: bool = False,
    ) -> None:
        """Set the value of a key; see `Database.put`."""
        self._handle.put(key, value, expiry(ttl, expires_at, keep_ttl))

    def delete(self, key: Data) -> None:
        """Delete a key if it exists."""
        self._handle.delete(key)

    def delete_prefix(self, prefix: Data) -> None:
        """Delete every key that starts with a prefix."""
        self._handle.delete_prefix(prefix)


class TransactionTableBase(Generic[K, V]):
    def __init__(self, native: _native.TransactionTable, codec: TableCodec[V]) -> None:
        self._handle = native
        self._codec = codec

    def put(
        self,
        key: K,
        value: V,
        *,
        ttl: Duration | None = None,
        expires_at: datetime | None = None,
        keep_ttl: bool = False,
    ) -> None:
        """Set the value of a key; see `Database.put`."""
        self._handle.put(key, self._codec.encode(value), expiry(ttl, expires_at, keep_ttl))

    def delete(self, key: K) -> None:
        """Delete a key if it exists."""
        self._handle.delete(key)

    def clear(self) -> None:
        """Delete all entries."""
        self._handle.clear()

    def update(self, other: Any = (), /, **values: V) -> None:
        """Set several keys, from the arguments that `dict.update` takes."""
        for key, value in entries_of(other, values):
            self.put(key, value)

    def __setitem__(self, key: K, value: V) -> None:
        self._handle.put(key, self._codec.encode(value), None)

    def _pop(self, key: K, found: tuple[V] | None, default: Any) -> Any:
        if found:
            self.delete(key)
            return self._codec.decode(found[0])
        if default is MISSING:
            raise KeyError(key)
        return default

    def _setdefault(self, key: K, found: tuple[V] | None, default: V) -> V:
        if found:
            return self._codec.decode(found[0])
        self.put(key, default)
        return default


class GuardBase:
    def __init__(self, native: _native.Guard) -> None:
        self._handle = native

    @property
    def token(self) -> int:
        """The fencing token. It increases with each holder, so others can reject stale writes."""
        return self._handle.token

    @property
    def held(self) -> bool:
        """Whether it is certainly still held."""
        return self._handle.is_held()


class WatchBase(Generic[T]):
    def __init__(self, cursor: _native.Cursor[Any], decode: Callable[[Any], T]) -> None:
        self._cursor = cursor
        self._decode = decode

    def close(self) -> None:
        """End the watch, and any loop over it in another thread or task."""
        self._cursor.close()


def cleanup_after(error_type: object) -> AbstractContextManager[None]:
    """Keep a failed cleanup from replacing the exception that ended a `with` block."""
    return suppress(Error) if error_type else nullcontext()


def add_note(error: Exception, note: str) -> None:
    """Like `Exception.add_note`, which Python 3.10 lacks."""
    vars(error).setdefault("__notes__", []).append(note)


def in_time(result: T | None, what: str) -> T:
    if not result:
        raise TimeoutError(f"timed out waiting for {what}")
    return result


def entries_of(other: Any, values: Mapping[str, Any]) -> list[tuple[Any, Any]]:
    """Return the arguments of `update` as a list. A dict would merge the keys 1, 1.0 and True."""
    pairs: Iterable[tuple[Any, Any]] = other
    if isinstance(other, Mapping):
        pairs = other.items()
    elif hasattr(other, "keys"):
        pairs = dict(other).items()
    return [*pairs, *values.items()]


def expect(kind: type, value: T) -> T:
    if not isinstance(value, kind):
        method = kind.__name__.lower().replace("timeseries", "time_series")
        raise TypeError(f"expected the result of db.{method}(name), not {value!r}")
    return value


def wrap_body(wrapper: F, body: Callable[..., Any]) -> F:
    """Give `wrapper` the name and signature of `body`, without `tx`: frameworks inspect them."""
    if next(iter(inspect.signature(body).parameters), None) in ("self", "cls"):
        raise TypeError("`transactional` cannot decorate a method; call db.transact(self.method)")
    functools.update_wrapper(wrapper, body)
    vars(wrapper)["__signature__"] = inspect.signature(functools.partial(body, None))
    return wrapper
