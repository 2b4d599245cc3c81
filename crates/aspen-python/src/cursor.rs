//! Streams that Python reads in batches.
//!
//! Filling the buffer and taking from it are separate steps, so a cancelled call loses no item.

use std::ops::Bound as RangeBound;

use aspen_db::raw::core::runtime;
use aspen_db::{Error, Scan};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt};
use pyo3::exceptions::{PyRecursionError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::PyList;
use tokio::sync::Mutex;

use crate::call::Call;
use crate::connection::{Handle, Object};
use crate::convert::{Data, JsonText, Seconds, to_count};
use crate::failure::{Result, exception};
use crate::flag::Flag;

/// A batch ends once its values have this many bytes.
const BATCH_BYTES: usize = 256 * 1024;

/// What each item counts for beside its value, which limits a batch to 512 items.
const ITEM_BYTES: usize = 512;

pub(crate) trait Item: for<'py> IntoPyObject<'py> + Clone + Send + 'static {}

impl<T: for<'py> IntoPyObject<'py> + Clone + Send + 'static> Item for T {}

pub(crate) trait ValueItem: Item {
    fn len_bytes(&self) -> usize;
}

impl ValueItem for Data {
    fn len_bytes(&self) -> usize {
        self.0.len()
    }
}

impl ValueItem for JsonText {
    fn len_bytes(&self) -> usize {
        self.0.get().len()
    }
}

/// Whether a scan is reversed, and its limit.
pub(crate) type ScanOptions = (bool, Option<i64>);

pub(crate) fn half_open<K>(start: Option<K>, end: Option<K>) -> (RangeBound<K>, RangeBound<K>) {
    let start = start.map_or(RangeBound::Unbounded, RangeBound::Included);
    (start, end.map_or(RangeBound::Unbounded, RangeBound::Excluded))
}

#[pyclass(frozen, generic, module = "aspen_db._native")]
pub(crate) struct Cursor {
    source: Handle<Source>,
    is_spawning: bool,
}

struct Source {
    buffer: Mutex<Box<dyn AnyBuffer>>,
    closed: Flag,
}

impl Cursor {
    pub(crate) fn new<T: Item>(
        owner: &Object<impl Sized>,
        stream: impl Stream<Item = Result<T, Error>> + Send + 'static,
        len_bytes: fn(&T) -> usize,
    ) -> Self {
        let buffer = Buffer { stream: Some(stream.boxed()), len_bytes, items: vec![], error: None };
        let source = Source { buffer: Mutex::new(Box::new(buffer)), closed: Flag::default() };
        Self { source: owner.attach(source), is_spawning: false }
    }

    /// Fills on the runtime's threads, because finding one item may take long.
    pub(crate) fn spawning(self) -> Self {
        Self { is_spawning: true, ..self }
    }

    /// Reads one item at a time, because the next one may never come.
    pub(crate) fn endless<T: Item>(
        owner: &Object<impl Sized>,
        stream: impl Stream<Item = Result<T, Error>> + Send + 'static,
    ) -> Self {
        Self::new(owner, stream, |_| BATCH_BYTES)
    }

    pub(crate) fn scan<K: Item, V: ValueItem>(
        owner: &Object<impl Sized>,
        mut scan: Scan<impl Into<K> + 'static, impl Into<V> + 'static>,
        (reverse, limit): ScanOptions,
    ) -> Result<Self> {
        if reverse {
            scan = scan.reverse();
        }
        if let Some(limit) = limit {
            scan = scan.limit(to_count("limit", limit)?);
        }
        let entries = scan.map_ok(|(key, value)| (key.into(), value.into()));
        Ok(Self::new(owner, entries, |(_, value): &(K, V)| value.len_bytes()))
    }
}

#[pymethods]
impl Cursor {
    /// Waits until there is something to take. The result is false after a timeout.
    #[pyo3(signature = (timeout=None))]
    fn fill(&self, timeout: Option<Seconds>) -> Result<Call> {
        let call = self.source.call(|source| async move {
            let filled =
                source.closed.unless_set(async { source.buffer.lock().await.fill().await });
            let filled = source.connection.while_open(filled);
            Ok(Seconds::limit(timeout, filled).await.transpose()?.is_some())
        })?;
        if self.is_spawning { call.spawned() } else { Ok(call) }
    }

    /// Returns the buffered items, or `None` at the end.
    fn take<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyList>>> {
        let source = self.source.even_if_closed()?;
        if source.closed.is_set() {
            return Ok(None);
        }
        source
            .buffer
            .try_lock()
            .map_or_else(|_| Ok(Some(PyList::empty(py))), |mut buffer| buffer.take(py))
    }

    fn close(&self) {
        let Ok(source) = self.source.even_if_closed().cloned() else { return };
        source.closed.set();
        let _context = source.connection.process.enter();
        if source.buffer.try_lock().map(|mut buffer| buffer.close()).is_err() {
            let source = source.clone();
            runtime::spawn(async move { source.buffer.lock().await.close() });
        }
    }
}

trait AnyBuffer: Send {
    fn fill(&mut self) -> BoxFuture<'_, ()>;
    fn take<'py>(&mut self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyList>>>;
    fn close(&mut self);
}

struct Buffer<T> {
    stream: Option<BoxStream<'static, Result<T, Error>>>,
    len_bytes: fn(&T) -> usize,
    items: Vec<T>,
    /// Raised by every call after the items, so that the stream never looks complete.
    error: Option<Error>,
}

impl<T: Item> AnyBuffer for Buffer<T> {
    fn fill(&mut self) -> BoxFuture<'_, ()> {
        let mut room = if self.items.is_empty() { BATCH_BYTES } else { 0 };
        async move {
            while let Some(stream) = self.stream.as_mut().filter(|_| room > 0) {
                match stream.try_next().await {
                    Ok(Some(item)) => {
                        room = room.saturating_sub(ITEM_BYTES + (self.len_bytes)(&item));
                        self.items.push(item);
                    }
                    end => (self.stream, self.error) = (None, end.err()),
                }
            }
        }
        .boxed()
    }

    fn take<'py>(&mut self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyList>>> {
        if self.items.is_empty() && self.stream.is_none() {
            return self.error.as_ref().map_or(Ok(None), |error| Err(exception(error)));
        }
        // Ctrl-C can interrupt the conversion, so the items stay until it has succeeded. But a
        // single change that Python cannot represent must not block its watch.
        let items = PyList::new(py, self.items.iter().cloned());
        let is_bad_item = |error: &PyErr| {
            self.items.len() == 1
                && (error.is_instance_of::<PyValueError>(py)
                    || error.is_instance_of::<PyRecursionError>(py))
        };
        if items.as_ref().err().is_none_or(is_bad_item) {
            self.items.clear();
        }
        items.map(Some)
    }

    fn close(&mut self) {
        self.stream = None;
    }
}
