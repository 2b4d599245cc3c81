//! The check that a cut continues the chain. A client's watch outlasts a rollback of the store,
//! and then delivers the changes of the other history.

use std::time::Duration;

use aspen_core::runtime;

use super::Follower;
use crate::BackupError;
use crate::follow::layout::segment::includes;
use crate::follow::record::feed::Point;
use crate::follow::record::retry::{clock_went_back, start_over};
use crate::follow::record::witness::{Lineage, compare_base};

/// If cuts are further apart than this, the store may have restarted between them.
const INTERRUPTED_AFTER: Duration = Duration::from_secs(2);

/// After a longer delay, the chain goes on only with evidence. An election must not cost a base.
/// Uploads do not count, or a slow destination would get one base after another.
const EVIDENCE_NEEDED_AFTER: Duration = Duration::from_secs(10);

impl Follower<'_> {
    pub(super) async fn require_continuity(&mut self, point: &Point) -> Result<(), BackupError> {
        let base_ms = self.last_base.as_ref().map_or(0, |base| base.header.taken_ms);
        if point.time_ms < self.recorder.time_ms || runtime::unix_time_ms() < base_ms {
            return Err(clock_went_back());
        }
        let needs_evidence =
            self.last_base.is_some() && runtime::elapsed(self.last_save) > EVIDENCE_NEEDED_AFTER;
        match self.lineage(point).await? {
            Lineage::Forked => return Err(start_over("the store does not continue its backup")),
            Lineage::Unknown if needs_evidence => {
                return Err(start_over("the backup cannot be compared with the store"));
            }
            Lineage::Same | Lineage::Unknown => {}
        }
        self.last_comparison = runtime::now();
        Ok(())
    }

    async fn lineage(&mut self, point: &Point) -> Result<Lineage, BackupError> {
        let (store, witness) = (self.store, &self.recorder.witness);
        if !includes(&point.revisions, witness.position_at_cut()) {
            return Ok(Lineage::Forked);
        }
        let was_interrupted = runtime::elapsed(self.last_comparison) > INTERRUPTED_AFTER;
        let may_differ = was_interrupted || point.revisions != *witness.position_at_cut();
        // First without the waiting changes, so that the earlier cuts can still be uploaded.
        let lineage = match self.last_base.as_ref().filter(|_| witness.is_empty() && may_differ) {
            Some(base) => compare_base(store, base).await?,
            None => witness.spot_check(store, &point.revisions).await?,
        };
        if lineage == Lineage::Forked || !was_interrupted {
            return Ok(lineage);
        }
        self.recorder.write_waiting().await?;
        Ok(lineage.max(self.recorder.witness.compare(store).await?))
    }
}
