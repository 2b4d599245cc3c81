//! The runtime of this process, and values that must not be used after a fork.

use std::io;

use aspen_db::raw::core::runtime::worker_threads;
use parking_lot::Mutex;
use pyo3::Python;
use tokio::runtime::{Builder, EnterGuard, Runtime};

use crate::connection::Connections;
use crate::failure::{Failure, Result};

/// Locked only with the GIL held, so never during a fork.
static CURRENT: Mutex<Option<&'static Process>> = Mutex::new(None);

pub(crate) struct Process {
    id: u32,
    runtime: Runtime,
    pub(crate) connections: Connections,
}

impl Process {
    /// Starts the runtime on first use, and again in a forked child, which inherits no threads.
    pub(crate) fn current(py: Python<'_>) -> io::Result<&'static Self> {
        // Otherwise the runtime's own descriptors could replace closed streams.
        aspen_db::raw::reserve_standard_streams();
        if let Some(process) = Self::started(py) {
            return Ok(process);
        }
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(worker_threads()).thread_name("aspen").enable_all();
        let process = Self {
            id: std::process::id(),
            runtime: builder.build()?,
            connections: Connections::default(),
        };
        Ok(*CURRENT.lock().insert(Box::leak(Box::new(process))))
    }

    pub(crate) fn started(_gil: Python<'_>) -> Option<&'static Self> {
        CURRENT.lock().filter(|process| process.check().is_ok())
    }

    fn check(&self) -> Result<()> {
        if self.id == std::process::id() { Ok(()) } else { Err(Failure::Forked) }
    }

    /// Lets the calling thread poll futures.
    pub(crate) fn enter(&self) -> EnterGuard<'_> {
        reseed_after_fork(self.id);
        self.runtime.enter()
    }
}

/// The thread that forks keeps its random number generator. Siblings would draw the same session
/// ids, and the writes of one would be discarded as retries of the other's.
#[allow(clippy::disallowed_methods, reason = "reseeds the generator behind aspen_core::runtime")]
fn reseed_after_fork(process: u32) {
    thread_local!(static SEEDED_IN: std::cell::Cell<u32> = const { std::cell::Cell::new(0) });
    if SEEDED_IN.get() != process && rand::rng().reseed().is_ok() {
        SEEDED_IN.set(process);
    }
}

/// A value that is dropped within the runtime. A forked child can neither use nor drop it, because
/// a thread of the parent may have held one of its mutexes.
pub(crate) struct ProcessLocal<T> {
    pub(crate) process: &'static Process,
    value: Option<T>,
}

impl<T> ProcessLocal<T> {
    pub(crate) fn new(process: &'static Process, value: T) -> Self {
        Self { process, value: Some(value) }
    }

    pub(crate) fn get(&self) -> Result<&T> {
        self.process.check()?;
        self.value.as_ref().ok_or(Failure::Closed("call"))
    }

    pub(crate) fn take(&mut self) -> Result<T> {
        self.process.check()?;
        self.value.take().ok_or(Failure::Closed("call"))
    }

    pub(crate) fn set(&mut self, value: T) {
        self.clear();
        self.value = Some(value);
    }

    pub(crate) fn clear(&mut self) {
        let Some(value) = self.value.take() else { return };
        if self.process.check().is_ok() {
            let _context = self.process.enter();
            drop(value);
        } else {
            std::mem::forget(value);
        }
    }
}

impl<T> Drop for ProcessLocal<T> {
    fn drop(&mut self) {
        self.clear();
    }
}
