//! Automatic compaction, by etcd's rules.
//!
//! Every gateway applies its own rule whoever leads, so the shortest retention holds.

use std::time::Duration;

use aspen_core::etcd::EtcdCommand;
use aspen_core::{Revision, runtime};

use crate::Gateway;

const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(300);

/// How often the age of revisions is checked.
const TICK: Duration = Duration::from_secs(1);

/// How much history automatic compaction keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    /// The revisions of this period.
    Periodic(Duration),
    /// This many revisions.
    Revisions(u64),
}

impl Gateway {
    pub(crate) async fn compact_automatically(&self) {
        let (age, kept, interval) = match self.options.auto_compaction {
            None => return,
            Some(AutoCompaction::Periodic(age)) => (age, 0, age / 10),
            Some(AutoCompaction::Revisions(kept)) => (Duration::ZERO, kept, INTERVAL_MAX),
        };
        let interval = interval.clamp(INTERVAL_MIN, INTERVAL_MAX);
        loop {
            runtime::sleep(interval.min(TICK)).await;
            let Ok(state) = self.state_now() else { continue };
            let aged = self.backend.aged_revision(interval, age);
            let target = aged.map(|revision| Revision::new(revision.get().saturating_sub(kept)));
            if let Some(target) = target.filter(|target| *target > state.horizon.next())
                && let Err(error) = self.backend.propose(EtcdCommand::Compact(target)).await
            {
                tracing::debug!(%error, "failed to compact the etcd keyspace");
            }
        }
    }
}
