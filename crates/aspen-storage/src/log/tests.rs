//! Tests of the log stores through their public interface, on files and on a failing disk.
#![allow(clippy::unwrap_used, clippy::panic)]

mod basics;
mod bit_flips;
mod corruption;
mod crash;
mod equivalence;
pub(super) mod fault_disk;
mod io_errors;
mod model;
mod rows;
mod sharing;
mod torn;
mod workload;

use std::sync::Arc;
use std::time::Duration;

use aspen_core::{GroupId, LogIndex};
use bytes::Bytes;

use super::{GroupLog, LogOptions, LogRecord, RedbLogStore};
use fault_disk::FaultDisk;

pub(super) fn record(index: u64, payload: impl Into<Bytes>) -> LogRecord {
    LogRecord { index: LogIndex::new(index), payload: payload.into() }
}

/// Records of a half-open range whose payloads name their position.
pub(super) fn records(range: std::ops::Range<u64>) -> Vec<LogRecord> {
    range.map(|index| record(index, format!("entry {index}"))).collect()
}

pub(super) fn options() -> LogOptions {
    // A small journal is soon full.
    LogOptions { cache_bytes: 1 << 20, journal_bytes: 256 << 10, ..LogOptions::default() }
}

pub(super) fn open(disk: &Arc<FaultDisk>) -> Arc<RedbLogStore> {
    RedbLogStore::open_on(Arc::clone(disk), options()).unwrap()
}

pub(super) fn group(raw: u32) -> GroupId {
    GroupId::from_raw(raw)
}

/// Gives the idle writer time to remove all rows of purged entries.
pub(super) async fn remove_purged_rows(store: &RedbLogStore) {
    for _ in 0..10_000 {
        if store.metrics().rows_purgeable == 0 {
            return;
        }
        aspen_core::runtime::sleep(Duration::from_millis(5)).await;
    }
    panic!("{} rows are left", store.metrics().rows_purgeable);
}

/// Every entry of a log.
pub(super) async fn read_all(log: &Arc<dyn GroupLog>) -> Vec<LogRecord> {
    let from = log.state().purged.map_or(0, |(upto, _)| upto.get() + 1);
    log.read(from..u64::MAX, usize::MAX).await.unwrap()
}
