//! The native module of the Python package, `aspen_db._native`.
//!
//! It converts arguments and results, and leaves all logic to `aspen-db`. A method that may wait
//! returns a `Call`, which the blocking API waits for and the asyncio API awaits.
//!
//! Architecture invariant: the runtime's threads never enter the interpreter, and futures hold no
//! Python objects. The interpreter can therefore exit at any time.

mod bulk;
mod call;
mod connection;
mod convert;
mod cursor;
mod database;
mod documents;
mod exit;
mod expiry;
mod failure;
mod feed;
mod flag;
mod guard;
mod log_queue;
mod model;
mod notifier;
mod process;
mod query;
mod queue;
mod snapshot;
mod sql;
mod table;
mod table_key;
mod time_series;
mod transaction;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[pyo3::pymodule(gil_used = true)]
mod _native {
    #[pymodule_export]
    use crate::{
        bulk::BulkRun,
        call::Call,
        cursor::Cursor,
        database::{Database, close_all, connect, memory, open},
        documents::{Collection, StoredDocument},
        feed::FeedSource,
        guard::{Election, Guard},
        log_queue::drain_log,
        model::{Model, as_meant, with_unknown_fields},
        notifier::Notifier,
        queue::{Message, Queue},
        snapshot::Snapshot,
        table::{SnapshotTable, Table, TransactionTable},
        time_series::TimeSeries,
        transaction::{Attempts, Transaction},
    };

    #[pymodule_export]
    const VERSION: &str = env!("CARGO_PKG_VERSION");

    #[pymodule_init]
    fn init(module: &pyo3::Bound<'_, pyo3::types::PyModule>) -> pyo3::PyResult<()> {
        crate::failure::import_exceptions(module.py());
        Ok(())
    }
}
