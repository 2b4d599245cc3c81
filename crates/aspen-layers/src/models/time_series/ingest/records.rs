//! Writes points to the journal.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};

use aspen_core::runtime::boxed;
use aspen_txn::Transaction;

use super::{Ingested, SeriesWrite};
use crate::time_series::journal::{JournalRecord, PendingPoint};
use crate::time_series::series::SeriesGroupId;
use crate::time_series::{TimeSeries, TimeSeriesError};

/// The most points in a record.
const RECORD_POINTS_MAX: usize = 4_096;

/// The number of records in a transaction so far, which orders them.
#[derive(Default)]
struct RecordCount(AtomicU32);

/// A record's group and number of points.
pub(crate) type WrittenRecord = (SeriesGroupId, usize);

impl TimeSeries {
    #[boxed]
    pub(super) async fn write_records(
        &self,
        tx: &Transaction,
        writes: &[SeriesWrite],
    ) -> Result<(Ingested, Vec<WrittenRecord>), TimeSeriesError> {
        let ids = self.register(tx, writes).await?;
        let old = ids.iter().zip(writes).filter(|((_, floor), it)| it.1.before(*floor) > 0);
        let heads = self.registry.heads_in(tx, old.map(|((id, _), _)| *id).collect()).await?;
        let mut groups = BTreeMap::<SeriesGroupId, Vec<PendingPoint>>::new();
        let mut ingested = Ingested { transactions: 1, ..Ingested::default() };
        for ((id, _), (_, points)) in ids.into_iter().zip(writes) {
            let floor = heads.get(&id).map_or(i64::MIN, |(_, head)| head.floors.points());
            ingested.too_old += points.before(floor);
            let kept = points.pending(id).filter(|pending| pending.point.at_ns >= floor);
            groups.entry(id.group()).or_default().extend(kept);
        }
        let (count, mut written) = (tx.attachment::<RecordCount>(), Vec::new());
        for (group, points) in groups {
            for points in points.chunks(RECORD_POINTS_MAX) {
                let last_ns = points.iter().map(|it| it.point.at_ns).max().unwrap_or_default();
                let number = count.0.fetch_add(1, Ordering::Relaxed);
                let (key, stamp) = self.registry.keys.record(group, last_ns, number)?;
                tx.set_versionstamped(key, JournalRecord::encode(points, last_ns)?, stamp)?;
                ingested.points += points.len() as u64;
                written.push((group, points.len()));
            }
        }
        Ok((ingested, written))
    }
}
