//! An operation that a thread waits for, or an event loop awaits.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use aspen_db::raw::core::runtime;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use parking_lot::Mutex;
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;

use crate::failure::{Failure, Result};
use crate::notifier::Notifier;
use crate::process::{Process, ProcessLocal};

/// How often a waiting thread lets Python handle signals.
const SIGNAL_INTERVAL: Duration = Duration::from_millis(50);

/// A result that is converted on the thread that takes it.
pub(crate) trait Output: Send + 'static {
    fn into_object(self: Box<Self>, py: Python<'_>) -> PyResult<Py<PyAny>>;
}

impl<T: for<'py> IntoPyObject<'py> + Send + 'static> Output for T {
    fn into_object(self: Box<Self>, py: Python<'_>) -> PyResult<Py<PyAny>> {
        (*self).into_py_any(py)
    }
}

type Outcome = Result<Box<dyn Output>>;
type Work = BoxFuture<'static, Outcome>;

/// An operation that has not finished. Dropping it cancels it.
#[pyclass(generic, module = "aspen_db._native")]
pub(crate) struct Call {
    /// The mutex only makes it `Sync`.
    work: Mutex<ProcessLocal<Work>>,
    is_spawned: bool,
}

impl Call {
    /// Creates a call that starts on the caller's thread, so that a read from memory needs no
    /// other thread.
    pub(crate) fn new<T: Output>(
        process: &'static Process,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Self {
        let work = work.map_ok(|output| Box::new(output) as Box<dyn Output>).boxed();
        Self { work: Mutex::new(ProcessLocal::new(process, work)), is_spawned: false }
    }

    /// Moves the call to the runtime, because it may compute for long without waiting.
    pub(crate) fn spawned(mut self) -> Result<Self> {
        self.spawn()?;
        Ok(self)
    }

    fn spawn(&mut self) -> Result<()> {
        if !std::mem::replace(&mut self.is_spawned, true) {
            let work = self.work.get_mut();
            let (task, result) = catch_panic(work.take()?).remote_handle();
            let _context = work.process.enter();
            runtime::spawn(task);
            work.set(result.boxed());
        }
        Ok(())
    }

    fn advance(&mut self, waker: &Waker) -> Poll<Outcome> {
        let slot = self.work.get_mut();
        let _context = slot.process.enter();
        let mut work = slot.take()?;
        let outcome = work.poll_unpin(&mut Context::from_waker(waker));
        if outcome.is_pending() {
            slot.set(work);
        }
        outcome
    }

    /// Blocks for at most about [`SIGNAL_INTERVAL`].
    fn block(&mut self, waker: &Waker) -> Poll<Outcome> {
        let mut deadline = None;
        loop {
            if let Poll::Ready(outcome) = self.advance(waker) {
                return Poll::Ready(outcome);
            }
            let now = runtime::now();
            let left = deadline.get_or_insert(now + SIGNAL_INTERVAL).saturating_duration_since(now);
            if left.is_zero() {
                return Poll::Pending;
            }
            thread::park_timeout(left);
        }
    }
}

#[pymethods]
impl Call {
    /// Waits for the result without the GIL. An exception from a signal handler cancels the call.
    fn wait(&mut self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        thread_local!(static WAKER: Waker = Arc::new(Unpark(thread::current())).into());
        loop {
            if let Poll::Ready(outcome) = py.detach(|| WAKER.with(|waker| self.block(waker))) {
                return outcome?.into_object(py);
            }
            py.check_signals().inspect_err(|_| self.cancel())?;
        }
    }

    /// Returns the result in a tuple, or `None` if the notifier will report `token` later.
    fn poll(
        &mut self,
        py: Python<'_>,
        notifier: &Notifier,
        token: u64,
    ) -> PyResult<Option<(Py<PyAny>,)>> {
        let mut outcome = if self.is_spawned { Poll::Pending } else { self.advance(Waker::noop()) };
        if outcome.is_pending() {
            // A busy event loop must not delay a commit that holds locks.
            self.spawn()?;
            outcome = self.advance(&notifier.waker(token));
        }
        match outcome {
            Poll::Ready(outcome) => Ok(Some((outcome?.into_object(py)?,))),
            Poll::Pending => Ok(None),
        }
    }

    /// Drops the operation, or its result.
    fn cancel(&mut self) {
        self.work.get_mut().clear();
    }
}

async fn catch_panic(work: Work) -> Outcome {
    let panicked = |_| Err(Failure::Panicked("the operation panicked; see stderr".to_owned()));
    AssertUnwindSafe(work).catch_unwind().await.unwrap_or_else(panicked)
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
