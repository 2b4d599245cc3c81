//! A bounded queue of `tracing` events, which a Python thread passes on to `logging`.

use std::fmt::{self, Write};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use pyo3::prelude::*;
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::subscriber::{Interest, set_global_default};
use tracing::{Event, Level, Metadata, Subscriber, span};

/// Half of them are reserved for warnings and errors.
const LOG_RECORDS_MAX: usize = 2_048;

const LOG_MESSAGE_BYTES_MAX: usize = 8 * 1024;

static FIRST_QUEUE: OnceLock<Box<LogQueue>> = OnceLock::new();
static WANTS_DEBUG: AtomicBool = AtomicBool::new(false);

/// Python's level, the Rust module, its line, and the message.
type QueuedEvent = (u8, &'static str, u32, String);

struct LogQueue {
    process: u32,
    /// The events, and the number of dropped ones.
    pending: Mutex<(Vec<QueuedEvent>, u64)>,
    /// A forked child needs its own queue, because a thread of the parent may have held the mutex.
    of_child: OnceLock<Box<Self>>,
}

impl LogQueue {
    fn current() -> Option<&'static Self> {
        Self::newest().filter(|queue| queue.process == std::process::id())
    }

    fn newest() -> Option<&'static Self> {
        std::iter::successors(FIRST_QUEUE.get(), |queue| queue.of_child.get())
            .last()
            .map(Box::as_ref)
    }

    /// The GIL keeps other threads from forking meanwhile.
    fn start(_gil: Python<'_>) -> &'static Self {
        let slot = Self::newest().map(|inherited| &inherited.of_child).unwrap_or_else(|| {
            // This module has its own copy of `tracing`, so there is no other subscriber.
            let _ = set_global_default(QueueSubscriber);
            &FIRST_QUEUE
        });
        let (pending, of_child) = Default::default();
        slot.get_or_init(|| Box::new(Self { process: std::process::id(), pending, of_child }))
    }

    fn pending(&self) -> MutexGuard<'_, (Vec<QueuedEvent>, u64)> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Takes the queued events and the number of dropped ones. The first call starts collecting them.
#[pyfunction]
pub(crate) fn drain_log(py: Python<'_>, wants_debug: bool) -> (Vec<QueuedEvent>, u64) {
    WANTS_DEBUG.store(wants_debug, Relaxed);
    let queue = LogQueue::current().unwrap_or_else(|| LogQueue::start(py));
    std::mem::take(&mut *queue.pending())
}

/// Selects Aspen's events, and the warnings and errors of its libraries.
fn is_forwarded(metadata: &Metadata<'_>) -> bool {
    let limit = if metadata.target().starts_with("aspen") { Level::DEBUG } else { Level::WARN };
    metadata.is_event() && *metadata.level() <= limit
}

fn describe(event: &Event<'_>) -> String {
    let (mut message, mut fields) = (String::new(), String::new());
    event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
        let _ = match field.name() {
            "message" => write!(message, "{value:?}"),
            name => write!(fields, " {name}={value:?}"),
        };
    });
    message += &fields;
    message[..message.floor_char_boundary(LOG_MESSAGE_BYTES_MAX)].trim_start().to_owned()
}

struct QueueSubscriber;

impl Subscriber for QueueSubscriber {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if is_forwarded(metadata) { Interest::sometimes() } else { Interest::never() }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::DEBUG)
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        (*metadata.level() <= Level::INFO || WANTS_DEBUG.load(Relaxed)) && is_forwarded(metadata)
    }

    fn event(&self, event: &Event<'_>) {
        let Some(queue) = LogQueue::current() else { return };
        let (metadata, message) = (event.metadata(), describe(event));
        let (level, capacity) = match *metadata.level() {
            Level::ERROR => (40, LOG_RECORDS_MAX),
            Level::WARN => (30, LOG_RECORDS_MAX),
            Level::INFO => (20, LOG_RECORDS_MAX / 2),
            _ => (10, LOG_RECORDS_MAX / 2),
        };
        let (events, dropped) = &mut *queue.pending();
        if events.len() < capacity {
            events.push((level, metadata.target(), metadata.line().unwrap_or(0), message));
        } else {
            *dropped += 1;
        }
    }

    // Spans are never enabled.
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
