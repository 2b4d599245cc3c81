//! Test double of a log, which fails on command and records truncations.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use aspen_core::LogIndex;
use aspen_storage::{GroupLog, LogError, LogRecord, LogState};
use async_trait::async_trait;
use bytes::Bytes;

/// A log whose disk fills up on command, and which records what was truncated.
pub(crate) struct LogDouble {
    log: Arc<dyn GroupLog>,
    pub(crate) full: AtomicBool,
    /// Held by a test to stall appends.
    pub(crate) disk: tokio::sync::Mutex<()>,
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
            disk: tokio::sync::Mutex::default(),
            appended: Mutex::default(),
            truncated: Mutex::default(),
        })
    }
}

#[async_trait]
impl GroupLog for LogDouble {
    fn state(&self) -> LogState {
        self.log.state()
    }

    async fn append(&self, records: Vec<LogRecord>) -> Result<(), LogError> {
        self.appended.lock().unwrap().push(records.len());
        let _disk = self.disk.lock().await;
        match self.full.load(Ordering::Relaxed) {
            true => Err(LogError::DiskFull("no space left".into())),
            false => self.log.append(records).await,
        }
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
