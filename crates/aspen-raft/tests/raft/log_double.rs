//! Test double of a log, which fails or slows down on command, and records truncations.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aspen_core::{LogIndex, runtime};
use aspen_storage::log::Completion;
use aspen_storage::{GroupLog, LogError, LogRecord, LogState};
use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::OwnedMutexGuard;

/// A log whose disk fills up on command, and which records what was truncated.
pub(crate) struct LogDouble {
    log: Arc<dyn GroupLog>,
    pub(crate) full: AtomicBool,
    /// Held by a test to stall appends.
    pub(crate) disk: Arc<tokio::sync::Mutex<()>>,
    /// How long a sync takes. A change also applies to the sync that is running.
    pub(crate) sync_time: Arc<Mutex<Duration>>,
    /// The number of entries in each append.
    pub(crate) appended: Mutex<Vec<usize>>,
    /// The first index of each truncation.
    pub(crate) truncated: Mutex<Vec<LogIndex>>,
}

impl LogDouble {
    pub(crate) fn new(log: Arc<dyn GroupLog>) -> Arc<Self> {
        Arc::new(Self {
            log,
            full: AtomicBool::new(false),
            disk: Arc::default(),
            sync_time: Arc::default(),
            appended: Mutex::default(),
            truncated: Mutex::default(),
        })
    }

    fn synced(&self) -> impl Future<Output = OwnedMutexGuard<()>> + use<> {
        let (disk, sync_time) = (self.disk.clone(), self.sync_time.clone());
        async move {
            let (disk, began) = (disk.lock_owned().await, runtime::now());
            while runtime::elapsed(began) < *sync_time.lock().unwrap() {
                runtime::sleep(Duration::from_millis(10)).await;
            }
            disk
        }
    }
}

#[async_trait]
impl GroupLog for LogDouble {
    fn state(&self) -> LogState {
        self.log.state()
    }

    async fn append(&self, records: Vec<LogRecord>) -> Result<(), LogError> {
        self.appended.lock().unwrap().push(records.len());
        let _disk = self.synced().await;
        match self.full.load(Ordering::Relaxed) {
            true => Err(LogError::DiskFull("no space left".into())),
            false => self.log.append(records).await,
        }
    }

    async fn append_begin(&self, records: Vec<LogRecord>, completion: Completion) {
        if self.sync_time.lock().unwrap().is_zero() {
            return completion(self.append(records).await);
        }
        let (log, synced) = (self.log.clone(), self.synced());
        runtime::spawn(async move {
            let _disk = synced.await;
            completion(log.append(records).await);
        });
    }

    async fn sync(&self) -> Result<(), LogError> {
        if !self.sync_time.lock().unwrap().is_zero() {
            drop(self.synced().await);
        }
        Ok(())
    }

    async fn read(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<LogRecord>, LogError> {
        self.log.read(range, bytes_max).await
    }

    async fn truncate(&self, from: LogIndex) -> Result<(), LogError> {
        self.truncated.lock().unwrap().push(from);
        self.log.truncate(from).await
    }

    async fn purge(&self, upto: LogIndex, marker: Bytes) -> Result<(), LogError> {
        self.log.purge(upto, marker).await
    }

    async fn save_vote(&self, vote: Bytes) -> Result<(), LogError> {
        self.sync().await?;
        self.log.save_vote(vote).await
    }

    fn vote(&self) -> Option<Bytes> {
        self.log.vote()
    }

    async fn save_committed(&self, committed: Option<Bytes>) -> Result<(), LogError> {
        self.log.save_committed(committed).await
    }

    fn committed(&self) -> Option<Bytes> {
        self.log.committed()
    }
}
