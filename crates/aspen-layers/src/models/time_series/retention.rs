//! Retention: a sweep visits each group, raises its series' floors and deletes what lies below.

mod cleaning;

use aspen_core::runtime::boxed;
use aspen_core::{InvalidRequest, Key, Value};
use aspen_txn::{RangeQuery, Transaction};
use futures_util::TryFutureExt;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::head::{Floors, SeriesHead};
use super::header::{CollectionHeader, GRACE_NS, SeriesGroup, decode_record};
use super::journal::JournalRecord;
use super::keys::group_in;
use super::layer::encoded;
use super::registry::{SeriesHeads, heads_of};
use super::series::{SeriesGroupId, SeriesId};
use super::{TimeSeries, TimeSeriesError, TimeSeriesOptions};
use crate::models::removal_mark::set_removal_mark;

/// How many groups or series are processed at once.
const SWEPT_IN_FLIGHT: usize = 8;

/// How often a group is folded when expired points keep arriving. The next sweep tries again.
const FOLDS_MAX: usize = 3;

/// How much [`TimeSeries::expire`] has deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expired {
    /// The number of series in which data has expired.
    pub series: u64,
    /// The number of point blocks and roll-up chunks that were deleted or shortened.
    pub keys: u64,
}

type OptionsChange = dyn Fn(&mut TimeSeriesOptions) -> Result<(), InvalidRequest> + Send + Sync;

/// What remains to be done after a group's floors were raised.
#[derive(Default)]
struct RaisedGroup {
    to_clean: Vec<SeriesId>,
    vanished: Vec<SeriesId>,
}

impl TimeSeries {
    /// Deletes all points and roll-ups that are past their retention at `now_ns`, in bounded
    /// batches. Writes do the same step by step, so only a collection without writes needs this.
    ///
    /// Points are deleted a whole bucket at a time. New points for a deleted bucket are then
    /// rejected ([`super::Ingested::too_old`]), because the remaining roll-ups could not be
    /// updated. It is safe to run at any time, even concurrently, and the next run finishes an
    /// interrupted one.
    ///
    /// # Errors
    /// [`TimeSeriesError::Missing`] if the collection was removed; otherwise transaction errors.
    /// Deletions made before the error are not rolled back.
    #[boxed]
    pub async fn expire(&self, now_ns: i64) -> Result<Expired, TimeSeriesError> {
        self.registry.purge_dropped().await?;
        self.change_options(&|_| Ok(())).await?;
        self.registry.set_expiring(true).await?;
        let (mut expired, mut after) = (Expired::default(), None);
        loop {
            let page = self.registry.groups_after(after.as_ref()).await?;
            let Some((last, _)) = page.last() else { break };
            after = Some(last.clone());
            let mut swept = stream::iter(page)
                .map(async |(key, group)| self.sweep_group(&key, group, now_ns).await)
                .buffer_unordered(SWEPT_IN_FLIGHT);
            while let Some(more) = swept.try_next().await? {
                expired.series += more.series;
                expired.keys += more.keys;
            }
        }
        self.registry.database.run(async |tx| self.end_sweep(&tx, now_ns).await).await?;
        self.registry.set_expiring(false).await?;
        Ok(expired)
    }

    /// Calls [`TimeSeries::expire`] with the present time.
    ///
    /// # Errors
    /// As [`TimeSeries::expire`].
    #[doc(hidden)]
    pub async fn expire_now(&self) -> Result<Expired, TimeSeriesError> {
        self.expire(self.layer.now_ns() - GRACE_NS).await
    }

    /// Changes the options in the catalog, and puts their retention into force.
    #[boxed]
    pub(crate) async fn change_options(
        &self,
        change: &OptionsChange,
    ) -> Result<Self, TimeSeriesError> {
        self.migrate_once().await?;
        let body = async |tx: Transaction| {
            let mut entry = self.registry.entry_in(&tx).await?;
            let (stored, before) = (self.registry.header_in(&tx).await?, entry.clone());
            change(&mut entry.options)?;
            entry.options.validate()?;
            let header = CollectionHeader { kept_ns: entry.options.kept_ns(), ..stored.clone() };
            if header != stored || entry != before {
                self.registry.write_entry(&tx, &entry)?;
                set_removal_mark(&tx, self.registry.keys.header()?, encoded(&header)?)?;
                tx.delete(self.registry.keys.sweep()?)?;
            }
            Ok::<_, TimeSeriesError>(entry)
        };
        let entry = self.registry.database.run(body).await?;
        self.known.lock().header = None;
        Ok(Self { options: entry.options.into(), ..self.clone() })
    }

    /// Continues the sweep that is due. Each group is claimed first, so that writers share the
    /// work.
    #[boxed]
    pub(crate) async fn sweep_some(&self, groups: usize) -> Result<(), TimeSeriesError> {
        let now_ns = self.layer.now_ns();
        let claim = async |tx: Transaction| {
            let (header, key) = (self.registry.header_in(&tx).await?, self.registry.keys.sweep()?);
            if !header.is_sweep_due(now_ns, self.options.bucket_ns) {
                return Ok(Vec::new());
            }
            let mut rest = self.registry.keys.all_groups();
            let progress: Option<(i64, Key)> = decode_record(tx.get(&key).await?.as_ref())?;
            let began_ns = progress.as_ref().map_or(now_ns - GRACE_NS, |(began_ns, _)| *began_ns);
            rest.start = progress.map_or(rest.start, |(_, last)| last.successor());
            let query = RangeQuery::new(rest).limit(groups as u64 + 1);
            let mut claimed: Vec<(Key, Value)> = tx.snapshot().stream(query).try_collect().await?;
            let has_more = claimed.len() > groups;
            claimed.truncate(groups);
            match claimed.last().filter(|_| has_more) {
                Some((last, _)) => set_removal_mark(&tx, key, encoded(&(began_ns, last))?)?,
                None => self.end_sweep(&tx, began_ns).await?,
            }
            Ok::<_, TimeSeriesError>(claimed)
        };
        for (key, _) in self.registry.database.run(claim).await? {
            self.sweep_group(&key, group_in(&key)?, now_ns - GRACE_NS).await?;
        }
        Ok(())
    }

    async fn end_sweep(&self, tx: &Transaction, began_ns: i64) -> Result<(), TimeSeriesError> {
        let stored = self.registry.header_in(tx).await?;
        let swept = stored.floors(began_ns, self.options.bucket_ns);
        if swept != stored.swept {
            let header = encoded(&CollectionHeader { swept, ..stored })?;
            set_removal_mark(tx, self.registry.keys.header()?, header)?;
        }
        Ok(tx.delete(self.registry.keys.sweep()?)?)
    }

    #[boxed]
    async fn sweep_group(
        &self,
        key: &Key,
        group: SeriesGroupId,
        now_ns: i64,
    ) -> Result<Expired, TimeSeriesError> {
        let raise = async |tx: Transaction| self.raise_floors(&tx, key, group, now_ns).await;
        let mut raised = self.registry.database.run(raise).await?;
        for _ in 0..FOLDS_MAX {
            if raised.is_none() {
                self.fold(group, &[]).await?;
                raised = self.registry.database.run(raise).await?;
            }
        }
        let RaisedGroup { to_clean, vanished } = raised.unwrap_or_default();
        let series = (to_clean.len() + vanished.len()) as u64;
        let mut work: Vec<_> = to_clean.into_iter().map(|id| self.clean(id)).collect();
        work.extend(vanished.into_iter().map(|id| self.registry.purge(id)));
        let deleted = stream::iter(work).buffer_unordered(SWEPT_IN_FLIGHT);
        Ok(Expired { series, keys: deleted.try_fold(0, async |sum, keys| Ok(sum + keys)).await? })
    }

    /// Raises the floors of a group's series, and unregisters those that have nothing left. Returns
    /// `None` if the journal has expired points, which must be folded first.
    #[boxed]
    async fn raise_floors(
        &self,
        tx: &Transaction,
        key: &Key,
        group: SeriesGroupId,
        now_ns: i64,
    ) -> Result<Option<RaisedGroup>, TimeSeriesError> {
        let keys = &self.registry.keys;
        let all = |range| tx.stream(RangeQuery::new(range)).try_collect::<Vec<_>>().err_into();
        let (header, record, members, journal) = futures_util::try_join!(
            self.registry.header_in(tx),
            tx.get(key).err_into(),
            all(keys.members(group)?),
            all(keys.journal(group, i64::MIN)?),
        )?;
        let Some(mut record) = decode_record::<SeriesGroup>(record.as_ref())? else {
            return Ok(Some(RaisedGroup::default()));
        };
        let floors = header.floors(now_ns, self.options.bucket_ns);
        let mut pending = Vec::new();
        for entry in journal {
            pending.extend(JournalRecord::decode(group, entry)?.points);
        }
        if pending.iter().any(|it| it.point.at_ns < floors.points()) {
            return Ok(None);
        }
        let (mut raised, mut gone, before) = (RaisedGroup::default(), SeriesHeads::new(), record);
        for (id, (series, mut head)) in heads_of(members)? {
            if has_vanished(&head, &floors) && !pending.iter().any(|it| it.series == id) {
                gone.insert(id, (series, head));
                continue;
            }
            if head.expire(&floors, self.options.bucket_ns) {
                set_removal_mark(tx, keys.by_id(id)?, head.to_value(&series)?)?;
                record.floor_ns = record.floor_ns.max(head.floors.points());
            }
            raised.to_clean.extend((head.cleaned != head.floors).then_some(id));
        }
        if record != before {
            tx.set(key.clone(), encoded(&record)?)?;
        }
        let vanished_ns = gone.values().map(|(_, head)| head.span().end - 1).max();
        if vanished_ns > header.vanished_ns {
            tx.set(keys.header()?, encoded(&CollectionHeader { vanished_ns, ..header })?)?;
        }
        raised.vanished.extend(gone.keys());
        let gone = gone.iter().map(|(id, (series, _))| (*id, series));
        self.registry.unregister(tx, gone.collect()).await?;
        Ok(Some(raised))
    }
}

fn has_vanished(head: &SeriesHead, floors: &Floors) -> bool {
    head.last().is_some_and(|last| last.at_ns < floors.lowest())
}
