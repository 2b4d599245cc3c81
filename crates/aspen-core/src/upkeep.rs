//! The record that lets a replica's periodic jobs make progress in short-lived processes.
//!
//! Ages count the time that the replica has been open, over all of its processes. No wall clock is
//! involved, so a revision is never taken to be older than it is.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::runtime::{self, Instant};
use crate::{Revision, codec};

/// The record of one replica. Its state machine stores it.
#[derive(Debug)]
pub struct UpkeepRecord {
    opened: Instant,
    verified_before_ms: u64,
    stored: Mutex<StoredUpkeep>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct StoredUpkeep {
    /// The time that earlier processes have had the replica open.
    uptime: Duration,
    /// Revisions with the uptime at which each was current, oldest first.
    samples: VecDeque<(Duration, Revision)>,
    verified_ms: u64,
    scan_position: Option<Vec<u8>>,
}

impl Default for UpkeepRecord {
    fn default() -> Self {
        let (samples, verified_ms) = (VecDeque::new(), runtime::unix_time_ms());
        Self::open(StoredUpkeep {
            uptime: Duration::ZERO,
            samples,
            verified_ms,
            scan_position: None,
        })
    }
}

impl UpkeepRecord {
    fn open(stored: StoredUpkeep) -> Self {
        let verified_before_ms = stored.verified_ms;
        Self { opened: runtime::now(), verified_before_ms, stored: Mutex::new(stored) }
    }

    fn uptime(&self, stored: &StoredUpkeep) -> Duration {
        stored.uptime.saturating_add(runtime::elapsed(self.opened))
    }

    /// Samples the current revision at most once per `interval`, and returns the newest sample that
    /// has reached an age.
    pub fn aged_revision(
        &self,
        current: Revision,
        interval: Duration,
        age: Duration,
    ) -> Option<Revision> {
        let mut stored = self.stored.lock();
        let (now, samples) = (self.uptime(&stored), &mut stored.samples);
        let is_due = |(at, last): &(Duration, Revision)| {
            *last < current && now.saturating_sub(*at) >= interval
        };
        if samples.back().is_none_or(is_due) {
            samples.push_back((now, current));
        }
        let old = samples.partition_point(|(at, _)| now.saturating_sub(*at) >= age);
        samples.drain(..old.checked_sub(1)?);
        samples.front().map(|(_, revision)| *revision).filter(|revision| *revision <= current)
    }

    /// Returns whether a sample above the horizon is still ageing.
    pub fn has_samples_above(&self, horizon: Revision) -> bool {
        self.stored.lock().samples.back().is_some_and(|(_, revision)| *revision > horizon)
    }

    /// Returns when the replica was created or last compared before this process, in Unix
    /// milliseconds.
    pub fn verified_ms(&self) -> u64 {
        self.verified_before_ms
    }

    /// Tells later processes that a comparison is due.
    pub fn forget_verified(&self) {
        self.stored.lock().verified_ms = 0;
    }

    /// Tells later processes that the replica is being compared now.
    pub fn note_verified(&self) {
        self.stored.lock().verified_ms = runtime::unix_time_ms();
    }

    /// Returns how far an unfinished check of the state's pages has come.
    pub fn scan_position(&self) -> Option<Vec<u8>> {
        self.stored.lock().scan_position.clone()
    }

    /// Sets [`UpkeepRecord::scan_position`].
    pub fn set_scan_position(&self, position: Option<Vec<u8>>) {
        self.stored.lock().scan_position = position;
    }

    /// Returns the contents of the record's file: a checksum, and the record.
    pub fn encode(&self) -> Option<Vec<u8>> {
        let stored = self.stored.lock().clone();
        let body = codec::encode(&StoredUpkeep { uptime: self.uptime(&stored), ..stored }).ok()?;
        Some([&seahash::hash(&body).to_le_bytes(), &body[..]].concat())
    }

    /// Returns `None` for a damaged file.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (checksum, body) = bytes.split_first_chunk()?;
        (seahash::hash(body).to_le_bytes() == *checksum).then_some(())?;
        codec::decode(body).ok().map(Self::open)
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn revisions_age_only_while_a_process_runs_and_across_all_of_them() {
        let (mut record, lifetime) = (UpkeepRecord::default(), Duration::from_secs(2));
        for run in 1..=10_u64 {
            let aged = record.aged_revision(Revision::new(run), lifetime, 3 * lifetime);
            assert_eq!(aged, (run > 3).then(|| Revision::new(run - 3)));
            runtime::sleep(lifetime).await;
            let mut file = record.encode().unwrap();
            runtime::sleep(1_000 * lifetime).await;
            record = UpkeepRecord::decode(&file).unwrap();
            file[9] ^= 1;
            assert!(UpkeepRecord::decode(&file).is_none());
        }
    }
}
