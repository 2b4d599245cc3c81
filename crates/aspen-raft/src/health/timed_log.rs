//! A group's log that reports how long its disk operations take.

use std::ops::Range;
use std::sync::Arc;

use aspen_core::{GroupId, LogIndex};
use aspen_storage::log::Completion;
use aspen_storage::{GroupLog, LogError, LogRecord, LogState};
use async_trait::async_trait;
use bytes::Bytes;

use super::vitals::{Io, Vitals};

pub(crate) struct TimedLog {
    pub(crate) log: Arc<dyn GroupLog>,
    pub(crate) group: GroupId,
    pub(crate) vitals: Arc<Vitals>,
}

#[async_trait]
impl GroupLog for TimedLog {
    fn state(&self) -> LogState {
        self.log.state()
    }

    async fn append(&self, records: Vec<LogRecord>) -> Result<(), LogError> {
        self.vitals.time(Io::LogWrite, self.group, self.log.append(records)).await
    }

    async fn append_begin(&self, records: Vec<LogRecord>, completion: Completion) {
        let timer = self.vitals.begin(Io::LogWrite, self.group);
        let timed = move |outcome| {
            timer.complete();
            completion(outcome);
        };
        self.log.append_begin(records, Box::new(timed)).await;
    }

    async fn read(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<LogRecord>, LogError> {
        self.vitals.time(Io::Read, self.group, self.log.read(range, bytes_max)).await
    }

    async fn truncate(&self, from: LogIndex) -> Result<(), LogError> {
        self.vitals.time(Io::LogWrite, self.group, self.log.truncate(from)).await
    }

    async fn purge(&self, upto: LogIndex, marker: Bytes) -> Result<(), LogError> {
        self.log.purge(upto, marker).await
    }

    async fn save_vote(&self, vote: Bytes) -> Result<(), LogError> {
        self.vitals.time(Io::LogWrite, self.group, self.log.save_vote(vote)).await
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

    async fn sync(&self) -> Result<(), LogError> {
        self.vitals.time(Io::LogWrite, self.group, self.log.sync()).await
    }
}
