"""Opening directories, and what happens to them at a fork and at exit."""

from __future__ import annotations

import atexit
import os
import pathlib
import socket
import stat
import threading
from collections.abc import Mapping
from contextlib import suppress

from aspen_db import _logging, _native
from aspen_db._types import Duration, Path
from aspen_db.errors import Error, ForkError, InvalidError

# The files that a running node locks, and those that show that it runs; see docs/format.md.
_LOCKED_FILES = ("host.lock", "lock", "log.redb*", "*/state.lock", "*/state-*.db")
_NODE_FILES = ("lock", "*/state-*.db")

_opened: set[pathlib.Path] = set()

# Directories whose node was running in an ancestor at the fork. SQLite's state was copied into
# this process, so opening their files could corrupt them, and any other file could wait forever for
# a mutex that a thread of the ancestor held.
_inherited: set[pathlib.Path] = set()


def open_directory(
    path: Path,
    shared: bool,
    shards: int | None,
    listen: str | None,
    cookie: str | None,
    node_id: int | None,
    join: str | None,
    request_timeout: Duration | None,
    settings: Mapping[str, object] | None,
) -> _native.Call[_native.Database]:
    if not os.fspath(path):
        raise InvalidError("the directory path is empty")
    if (listen is None) != (cookie is None):
        raise InvalidError("`listen` and `cookie` must be given together")
    if (node_id is None) != (join is None):
        raise InvalidError("`join` and `node_id` must be given together")
    if path == ":memory:" and not os.path.exists(path):
        if listen or join or settings or request_timeout is not None:
            raise InvalidError("`:memory:` takes no other option than `shards`")
        _logging.start()
        return _native.memory(1 if shards is None else shards)
    directory = pathlib.Path(os.path.realpath(path))
    may_host = not _inherited
    if not may_host and not (shared and (directory / "host.lock").exists()):
        raise ForkError(
            f"cannot host {directory}, because {min(_inherited)} was open during a fork; "
            "close it before forking, or use the `spawn` start method"
        )
    _opened.add(directory)
    network = None if listen is None or cookie is None else (listen, cookie)
    cluster = None if node_id is None or join is None else (node_id, join)
    _logging.start()
    given = (settings or {}).items()
    tuning = (
        request_timeout,
        [(name, _as_flag(value)) for name, value in given if value is not None],
    )
    return _native.open(str(directory), (shared, may_host), shards, network, cluster, tuning)


def _as_flag(value: object) -> str:
    if isinstance(value, list | tuple):
        return ",".join(map(str, value))
    return str(value).lower() if isinstance(value, bool) else str(value)


def _release_inherited() -> None:
    """Drop a child's copies of locks and ports, which would outlive the host and block the next."""
    descriptors = _descriptors() if _opened else {}
    for directory in _opened:
        held = _open_among(descriptors, directory, _LOCKED_FILES)
        if _open_among(descriptors, directory, _NODE_FILES):
            _inherited.add(directory)
            held += _node_sockets(descriptors, directory)
        with open(os.devnull, "rb") as null:
            for descriptor in held:
                # Not closed, so that its number is not reused while a Rust object owns it.
                os.dup2(null.fileno(), descriptor, inheritable=False)
    _opened.clear()


def _descriptors() -> dict[int, os.stat_result]:
    found = {}
    for descriptor in map(int, os.listdir("/dev/fd")):
        with suppress(OSError):
            found[descriptor] = os.fstat(descriptor)
    return found


def _open_among(
    descriptors: dict[int, os.stat_result], directory: pathlib.Path, patterns: tuple[str, ...]
) -> list[int]:
    files = set()
    for pattern in patterns:
        for path in directory.glob(pattern):
            with suppress(OSError):
                found = path.stat()
                files.add((found.st_dev, found.st_ino))
    return [number for number, file in descriptors.items() if (file.st_dev, file.st_ino) in files]


def _node_sockets(descriptors: dict[int, os.stat_result], directory: pathlib.Path) -> list[int]:
    try:
        host, _, port = (directory / "listen").read_text().rpartition(":")
        address = (host.strip("[]"), int(port))
    except (OSError, ValueError):
        return []
    sockets = [number for number, file in descriptors.items() if stat.S_ISSOCK(file.st_mode)]
    return [number for number in sockets if _is_bound_to(number, address)]


def _is_bound_to(descriptor: int, address: tuple[str, int]) -> bool:
    # With a default timeout, wrapping a socket would make it non-blocking, in the parent too.
    timeout = socket.getdefaulttimeout()
    socket.setdefaulttimeout(None)
    try:
        with socket.socket(fileno=os.dup(descriptor)) as copy:
            return copy.type == socket.SOCK_DGRAM and copy.getsockname()[:2] == address
    except OSError:
        return False
    finally:
        socket.setdefaulttimeout(timeout)


def _close_all() -> None:
    report = threading.excepthook

    def report_others(failure: threading.ExceptHookArgs) -> None:
        if not issubclass(failure.exc_type, Error):
            report(failure)

    if call := _native.close_all():
        # Closing fails the calls of daemon threads, which are about to be stopped anyway.
        threading.excepthook = report_others
        call.wait()


os.register_at_fork(after_in_child=_release_inherited)
atexit.register(_close_all)
