//! Keeps daemon threads from crashing the interpreter's exit.
//!
//! Before 3.14, CPython ends a daemon thread with `pthread_exit`, which must not unwind through
//! Rust. So by then, no such thread may be running Python code that this module has called.

use std::cell::Cell;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use aspen_db::raw::core::runtime;
use pyo3::PyResult;

use crate::failure::Failure;

/// A forked child also counts the calls of its parent's threads, which never end.
const CALLS_TIMEOUT: Duration = Duration::from_secs(2);
const CALLS_POLL: Duration = Duration::from_millis(1);

static CALLS: AtomicUsize = AtomicUsize::new(0);
static IS_EXITING: AtomicBool = AtomicBool::new(false);

thread_local!(static IS_EXITING_THREAD: Cell<bool> = const { Cell::new(false) });

/// Runs work that executes Python code, unless another thread is ending the interpreter.
pub(crate) fn call_python<T>(work: impl FnOnce() -> PyResult<T>) -> PyResult<T> {
    if IS_EXITING.load(SeqCst) && !IS_EXITING_THREAD.get() {
        return Err(Failure::Closed("database").into());
    }
    CALLS.fetch_add(1, SeqCst);
    let result = work();
    CALLS.fetch_sub(1, SeqCst);
    result
}

/// Refuses the calls of other threads from now on. The future waits for those that are running.
pub(crate) fn begin() -> impl Future<Output = ()> {
    IS_EXITING.store(true, SeqCst);
    IS_EXITING_THREAD.set(true);
    async {
        let deadline = runtime::now() + CALLS_TIMEOUT;
        while CALLS.load(SeqCst) > 0 && runtime::now() < deadline {
            runtime::sleep(CALLS_POLL).await;
        }
    }
}
