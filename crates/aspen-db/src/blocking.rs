//! A synchronous API, for applications without an async runtime.
//!
//! The methods match those of [`crate::Aspen`] and block the calling thread. Background work, such
//! as keeping locks alive, runs on threads that all handles share.
//!
//! ```
//! use aspen_db::blocking::{Aspen, wait};
//!
//! # fn main() -> aspen_db::Result<()> {
//! let db = Aspen::memory()?;
//! db.put("greeting", "hello")?;
//!
//! let visits = db.table::<String, u64>("visits");
//! db.transact(|tx| {
//!     let visits = tx.table(&visits);
//!     visits.put("home", &(visits.get("home")?.unwrap_or(0) + 1))
//! })?;
//! for entry in visits.scan() {
//!     println!("{:?}", entry?);
//! }
//!
//! // Any other operation of the async API:
//! let election = db.as_async().election("scheduler")?;
//! assert!(wait(election.leader())?.is_none());
//! # Ok(())
//! # }
//! ```

mod queue;
mod table;
#[cfg(feature = "time-series")]
mod time_series;

use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, Stream, StreamExt};
use tokio::runtime::Runtime;

use crate::{
    Change, Error, ErrorKind, Expiry, FeedBatch, FeedOptions, FeedPosition, KeyBounds, Result,
    Rights, Rows, Scan, Watch,
};
pub use queue::{Message, Queue};
pub use table::{SnapshotTable, Table, TransactionTable};
#[cfg(feature = "time-series")]
pub use time_series::{TimeSeries, TransactionTimeSeries};

/// How many threads run the background work.
const WORKER_THREADS: usize = 2;

static RUNTIME: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(WORKER_THREADS).thread_name("aspen").enable_all().build()
});

/// Runs an operation of the async API, blocking until it completes.
///
/// # Errors
/// Those of the operation, or if the background threads cannot be started.
pub fn wait<T>(operation: impl Future<Output = Result<T>>) -> Result<T> {
    let failed =
        |error| Error::new(ErrorKind::Unavailable, format!("cannot start threads: {error}"));
    let _context = RUNTIME.as_ref().map_err(failed)?.enter();
    // Unlike `Runtime::block_on`, this can be nested, as it is in a transaction.
    pollster::block_on(tokio::task::unconstrained(operation))
}

/// A blocking handle to a database; see [`crate::Aspen`]. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Aspen(crate::Aspen);

/// Defines methods that wait for the async methods of the same name on `self.0`.
macro_rules! blocking {
    ($type:literal: $(
        fn $name:ident$(<$value:ident>)?($($argument:ident: $kind:ty),*) -> $output:ty;
    )*) => {$(
        #[doc = concat!("See [`crate::", $type, "::", stringify!($name), "`].")]
        pub fn $name$(<$value: serde::Serialize + ?Sized>)?(&self, $($argument: $kind),*)
            -> $crate::Result<$output>
        $(where V: std::borrow::Borrow<$value>)?
        {
            $crate::blocking::wait(self.0.$name($($argument),*))
        }
    )*};
}
use blocking;

/// Defines the scans of plain keys.
macro_rules! scans {
    () => {
        /// Reads the keys in a range, with their values.
        pub fn range(&self, range: impl KeyBounds<Key: AsRef<[u8]>>) -> Iter<Scan<Bytes, Bytes>> {
            Iter(self.0.range(range))
        }

        /// Reads the keys that start with a prefix, with their values.
        pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Iter<Scan<Bytes, Bytes>> {
            Iter(self.0.prefix(prefix))
        }
    };
}

impl Aspen {
    /// Opens the database in a directory; see [`crate::Aspen::open`].
    #[cfg(feature = "node")]
    pub fn open(dir: impl Into<std::path::PathBuf>) -> Result<Self> {
        wait(crate::Aspen::open(dir)).map(Self)
    }

    /// Opens a database with the options of a builder.
    #[cfg(feature = "node")]
    pub fn open_with(builder: crate::Builder) -> Result<Self> {
        wait(builder.open()).map(Self)
    }

    /// Creates an empty database in memory.
    #[cfg(feature = "node")]
    pub fn memory() -> Result<Self> {
        wait(crate::Aspen::memory()).map(Self)
    }

    /// Connects to a cluster; see [`crate::Aspen::connect`].
    pub fn connect(ticket: impl AsRef<str>) -> Result<Self> {
        wait(crate::Aspen::connect(ticket)).map(Self)
    }

    /// See [`crate::Aspen::connect_with_timeout`].
    pub fn connect_with_timeout(ticket: impl AsRef<str>, timeout: Duration) -> Result<Self> {
        wait(crate::Aspen::connect_with_timeout(ticket, timeout)).map(Self)
    }

    blocking! { "Aspen":
        fn get(key: impl AsRef<[u8]>) -> Option<Bytes>;
        fn get_many(keys: impl IntoIterator<Item: AsRef<[u8]>>) -> Vec<Option<Bytes>>;
        fn get_number(key: impl AsRef<[u8]>) -> Option<i64>;
        fn add(key: impl AsRef<[u8]>, delta: i64) -> i64;
        fn put(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> ();
        fn put_with_ttl(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, ttl: Duration) -> ();
        fn put_if_absent(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> bool;
        fn put_with(
            key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, expiry: impl Into<Expiry>
        ) -> ();
        fn put_if_absent_with(
            key: impl AsRef<[u8]>, value: impl AsRef<[u8]>, expiry: impl Into<Expiry>
        ) -> bool;
        fn ttl(key: impl AsRef<[u8]>) -> Option<Duration>;
        fn expire(key: impl AsRef<[u8]>, expiry: impl Into<Expiry>) -> bool;
        fn compare_and_swap(
            key: impl AsRef<[u8]>, expected: impl AsRef<[u8]>, value: impl AsRef<[u8]>
        ) -> bool;
        fn delete(key: impl AsRef<[u8]>) -> bool;
        fn delete_prefix(prefix: impl AsRef<[u8]>) -> ();
        fn sql(query: impl Into<String>) -> Rows;
        fn sql_with(query: impl Into<String>, parameters: impl Into<crate::SqlParameters>) -> Rows;
        fn backup(path: impl AsRef<Path>) -> u64;
        fn backup_with_report(path: impl AsRef<Path>) -> crate::BackupReport;
        fn restore(path: impl AsRef<Path>) -> u64;
        fn restore_with(
            path: impl AsRef<Path>, options: crate::RestoreOptions
        ) -> crate::RestoreReport;
        fn ticket(rights: Rights) -> String;
        fn lock(name: impl AsRef<[u8]>) -> crate::coordination::LockGuard;
        fn try_lock(name: impl AsRef<[u8]>) -> Option<crate::coordination::LockGuard>;
    }

    scans!();

    /// Watches the keys that start with a prefix. The iterator blocks until the next change.
    pub fn watch(&self, prefix: impl AsRef<[u8]>) -> Result<Iter<Watch<Bytes, Bytes>>> {
        wait(self.0.watch(prefix)).map(Iter)
    }

    /// See [`crate::Aspen::watch_with`].
    pub fn watch_with(
        &self,
        prefix: impl AsRef<[u8]>,
        options: &FeedOptions,
    ) -> Result<Iter<Watch<Bytes, Bytes>>> {
        wait(self.0.watch_with(prefix, options)).map(Iter)
    }

    /// See [`crate::Aspen::watch_after`].
    pub fn watch_after(
        &self,
        prefix: impl AsRef<[u8]>,
        position: &FeedPosition,
    ) -> Result<Iter<Watch<Bytes, Bytes>>> {
        wait(self.0.watch_after(prefix, position)).map(Iter)
    }

    /// Runs a closure in a transaction; see [`crate::Aspen::transact`].
    pub fn transact<T>(&self, body: impl FnMut(Transaction) -> Result<T>) -> Result<T> {
        self.try_transact(body)
    }

    /// See [`crate::Aspen::try_transact`].
    pub fn try_transact<T, E: From<Error>>(
        &self,
        mut body: impl FnMut(Transaction) -> Result<T, E>,
    ) -> Result<T, E> {
        wait(self.0.try_transact(|tx| std::future::ready(body(Transaction(tx)))).map(Ok))?
    }

    /// Streams the result of a query; see [`crate::Aspen::sql_pages`].
    pub fn sql_pages(
        &self,
        query: impl Into<String>,
        parameters: impl Into<crate::SqlParameters>,
    ) -> Iter<crate::SqlPages> {
        Iter(self.0.sql_pages(query, parameters))
    }

    /// Takes a snapshot; see [`crate::Aspen::snapshot`].
    pub fn snapshot(&self) -> Result<Snapshot> {
        wait(self.0.snapshot()).map(Snapshot)
    }

    /// Closes the database; see [`crate::Aspen::close`].
    pub fn close(self) {
        // The threads are running, or this handle would not exist.
        let _ = wait(async {
            self.0.close().await;
            Ok(())
        });
    }

    /// See [`crate::Aspen::namespace`].
    pub fn namespace(&self, prefix: impl AsRef<[u8]>) -> Result<Self> {
        self.0.namespace(prefix).map(Self)
    }

    /// See [`crate::Aspen::with_timeouts`].
    pub fn with_timeouts(&self, attempt: Duration, transaction: Duration) -> Result<Self> {
        self.0.with_timeouts(attempt, transaction).map(Self)
    }

    /// Returns the async handle, whose operations [`wait`] runs.
    pub fn as_async(&self) -> &crate::Aspen {
        &self.0
    }
}

/// One attempt of a blocking transaction; see [`crate::Transaction`].
#[derive(Clone, Debug)]
pub struct Transaction(crate::Transaction);

impl Transaction {
    blocking! { "Transaction":
        fn get(key: impl AsRef<[u8]>) -> Option<Bytes>;
        fn get_many(keys: impl IntoIterator<Item: AsRef<[u8]>>) -> Vec<Option<Bytes>>;
        fn get_number(key: impl AsRef<[u8]>) -> Option<i64>;
        fn add(key: impl AsRef<[u8]>, delta: i64) -> i64;
    }

    /// Sets the value of a key.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        self.0.put(key, value)
    }

    /// Deletes a key if it exists.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Result<()> {
        self.0.delete(key)
    }

    /// See [`crate::Transaction::outside`].
    pub fn outside<T>(&self, calls: impl FnOnce() -> Result<T>) -> Result<T> {
        wait(self.0.outside(async { calls() }))
    }

    scans!();

    /// Returns the async transaction, for its other operations.
    pub fn as_async(&self) -> &crate::Transaction {
        &self.0
    }
}

/// A read-only view of one state; see [`crate::Snapshot`].
#[derive(Clone, Debug)]
pub struct Snapshot(crate::Snapshot);

impl Snapshot {
    blocking! { "Snapshot":
        fn get(key: impl AsRef<[u8]>) -> Option<Bytes>;
        fn get_many(keys: impl IntoIterator<Item: AsRef<[u8]>>) -> Vec<Option<Bytes>>;
        fn get_number(key: impl AsRef<[u8]>) -> Option<i64>;
    }

    scans!();

    /// Returns the async snapshot, for collections and its other operations.
    pub fn as_async(&self) -> &crate::Snapshot {
        &self.0
    }
}

/// A stream of the async API as a blocking iterator.
#[derive(Debug)]
#[must_use = "nothing is read until the iterator is advanced"]
pub struct Iter<S>(S);

impl<S> From<S> for Iter<S> {
    fn from(stream: S) -> Self {
        Self(stream)
    }
}

impl<K, V> Iter<Scan<K, V>> {
    /// Reads from the last key to the first.
    pub fn reverse(self) -> Self {
        Self(self.0.reverse())
    }

    /// Returns at most `limit` entries.
    pub fn limit(self, limit: u64) -> Self {
        Self(self.0.limit(limit))
    }
}

impl<K: 'static, V: 'static> Iter<Watch<K, V>> {
    /// See [`Watch::next_batch`].
    pub fn next_batch(&mut self) -> Result<FeedBatch<Change<K, V>>> {
        wait(self.0.next_batch())
    }

    /// See [`Watch::lag`].
    pub fn lag(&self) -> Result<u64> {
        wait(self.0.lag())
    }

    /// See [`Watch::position`]. `position` is taken by `Iterator`.
    pub fn feed_position(&self) -> &FeedPosition {
        self.0.position()
    }
}

impl<T, S: Stream<Item = Result<T>> + Unpin> Iterator for Iter<S> {
    type Item = Result<T>;

    fn next(&mut self) -> Option<Result<T>> {
        wait(async { self.0.next().await.transpose() }).transpose()
    }
}
