"""Passing the native log to `logging`, from a thread that belongs to the interpreter."""

from __future__ import annotations

import atexit
import logging
import os
import threading
import traceback
from contextlib import suppress

from aspen_db import _native

_POLL_SECONDS = 0.1

# How long a blocked handler may delay a call, a fork or the exit.
_HANDLER_TIMEOUT_SECONDS = 2

_logger = logging.getLogger("aspen_db")
_logger.addHandler(logging.NullHandler())


class _Forwarder:
    """The forwarding of one process."""

    def __init__(self) -> None:
        self.started = threading.Lock()
        # Reentrant, because a handler may use Aspen or fork.
        self.delivering = threading.RLock()
        self.stopping = threading.Event()

    def run(self) -> None:
        while not self.stopping.wait(_POLL_SECONDS):
            with self.delivering:
                # After the last flush, the interpreter may end this thread inside a native call.
                if not self.stopping.is_set():
                    _deliver()


_forwarder = _Forwarder()


def start() -> None:
    """Start forwarding in this process, unless it has started already."""
    if _forwarder.started.acquire(blocking=False):
        flush()
        # An interpreter that is exiting starts no threads.
        with suppress(RuntimeError):
            threading.Thread(target=_forwarder.run, name="aspen-logging", daemon=True).start()


def flush() -> None:
    """Deliver the queued records now."""
    if _pause():
        try:
            _deliver()
        finally:
            _resume()


def _deliver() -> None:
    events, dropped = _native.drain_log(_logger.isEnabledFor(logging.DEBUG))
    if dropped:
        message = f"dropped {dropped} log records, because the handlers did not keep up"
        events.append((logging.WARNING, __name__, 0, message))
    for level, module, line, message in events:
        if not _logger.isEnabledFor(level):
            continue
        try:
            _logger.handle(_logger.makeRecord(_logger.name, level, module, line, message, (), None))
        except Exception:
            # As `logging.Handler.handleError` does.
            if logging.raiseExceptions:
                with suppress(OSError, ValueError):
                    traceback.print_exc()


def _pause() -> bool:
    return _forwarder.delivering.acquire(timeout=_HANDLER_TIMEOUT_SECONDS)


def _resume() -> None:
    # The pause may have timed out.
    with suppress(RuntimeError):
        _forwarder.delivering.release()


def _reset() -> None:
    global _forwarder
    _forwarder = _Forwarder()


def _stop() -> None:
    _forwarder.stopping.set()
    flush()


# A child must not inherit a stream that a handler has locked.
os.register_at_fork(before=_pause, after_in_parent=_resume, after_in_child=_reset)
# Runs after `_process`, which imports this module, has closed the databases.
atexit.register(_stop)
