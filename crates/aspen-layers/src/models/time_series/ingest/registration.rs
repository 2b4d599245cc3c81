//! Finds or creates the ids of the series that a transaction writes.

use std::collections::BTreeMap;

use aspen_core::runtime::{self, boxed};
use aspen_core::{Key, Value};
use aspen_txn::Transaction;

use super::SeriesWrite;
use crate::time_series::head::SeriesHead;
use crate::time_series::header::{SeriesGroup, decode_record};
use crate::time_series::journal::APPEND_SEARCH_NS;
use crate::time_series::layer::{encoded, missing};
use crate::time_series::point::ceiling;
use crate::time_series::series::{SeriesGroupId, SeriesId};
use crate::time_series::{TimeSeries, TimeSeriesError};

/// The groups that a transaction has read.
#[derive(Default)]
struct GroupRecords(BTreeMap<SeriesGroupId, GroupRecord>);

struct GroupRecord {
    key: Key,
    stored: Option<SeriesGroup>,
    wanted: SeriesGroup,
}

impl TimeSeries {
    /// Returns the id of each series and its group's floor. It registers new series, and extends
    /// the groups to the points' times.
    #[boxed]
    pub(super) async fn register(
        &self,
        tx: &Transaction,
        writes: &[SeriesWrite],
    ) -> Result<Vec<(SeriesId, i64)>, TimeSeriesError> {
        let known: Vec<_> = {
            let known = self.known.lock();
            writes.iter().map(|(series, _)| known.ids.get(series).copied()).collect()
        };
        let mut ids: Vec<_> = known.iter().map(|known| known.map(|(id, _)| id)).collect();
        let mut groups = GroupRecords::default();
        self.read_groups(tx, &mut groups, writes, &ids).await?;
        for (id, known) in ids.iter_mut().zip(&known) {
            let stored = id.and_then(|id| groups.0.get(&id.group())?.stored);
            id.take_if(|_| stored.map(|group| group.token) != known.map(|(_, token)| token));
        }
        if ids.contains(&None) {
            self.look_up(tx, &mut groups, writes, &mut ids).await?;
        }
        let mut found = Vec::with_capacity(writes.len());
        for (id, (_, points)) in ids.into_iter().flatten().zip(writes) {
            let Some(GroupRecord { wanted, .. }) = groups.0.get_mut(&id.group()) else { continue };
            let until = ceiling(points.last_ns() + APPEND_SEARCH_NS, self.options.bucket_ns);
            wanted.until_ns = wanted.until_ns.max(until);
            found.push((id, wanted.floor_ns));
        }
        debug_assert_eq!(found.len(), writes.len());
        let mut cache = self.known.lock();
        cache.make_room();
        for ((id, _), ((series, _), known)) in found.iter().zip(writes.iter().zip(known)) {
            let current = groups.0.get(&id.group()).map(|group| (*id, group.wanted.token));
            cache
                .ids
                .extend(current.filter(|it| Some(*it) != known).map(|it| (series.clone(), it)));
        }
        for GroupRecord { key, stored, wanted } in groups.0.into_values() {
            // An outdated id may have led to a group that no longer exists.
            if wanted.token != 0 {
                let value = encoded(&wanted)?;
                if stored != Some(wanted) {
                    tx.set(key.clone(), value.clone())?;
                }
                cache.groups.insert(key, value);
            }
        }
        Ok(found)
    }

    /// Reads the header and the groups of some ids, or guesses that they are as last seen.
    async fn read_groups(
        &self,
        tx: &Transaction,
        groups: &mut GroupRecords,
        writes: &[SeriesWrite],
        ids: &[Option<SeriesId>],
    ) -> Result<(), TimeSeriesError> {
        let mut new = BTreeMap::new();
        for (id, (series, _)) in ids.iter().zip(writes) {
            let unread = id.map(SeriesId::group).filter(|group| !groups.0.contains_key(group));
            new.extend(unread.map(|group| (group, series.metric())));
        }
        let mut keys = vec![self.registry.keys.header()?];
        for (group, metric) in &new {
            keys.push(self.registry.keys.group(metric, *group)?);
        }
        if !ids.contains(&None) && groups.0.is_empty() {
            let known = self.known.lock();
            let values = keys[1..].iter().map(|key| known.groups.get(key).cloned());
            let values = std::iter::once(known.header.clone()).chain(values);
            tx.guess(keys.iter().cloned().zip(values).filter(|(_, value)| value.is_some()));
        }
        let mut values = tx.get_many(&keys).await?.into_iter();
        let header = values.next().flatten();
        self.known.lock().header.clone_from(&header);
        if header.is_none() {
            // The transaction may be older than the collection.
            tx.require_latest(&keys[0]).await?;
            return Err(missing(self.name()));
        }
        for (group, (key, value)) in new.into_keys().zip(keys.into_iter().skip(1).zip(values)) {
            let stored: Option<SeriesGroup> = decode_record(value.as_ref())?;
            groups.0.insert(group, GroupRecord { key, stored, wanted: stored.unwrap_or_default() });
        }
        Ok(())
    }

    /// Fills in the missing ids.
    #[boxed]
    async fn look_up(
        &self,
        tx: &Transaction,
        groups: &mut GroupRecords,
        writes: &[SeriesWrite],
        ids: &mut [Option<SeriesId>],
    ) -> Result<(), TimeSeriesError> {
        let unknown: Vec<usize> = (0..ids.len()).filter(|at| ids[*at].is_none()).collect();
        let found = self.registry.ids_in(tx, unknown.iter().map(|at| &writes[*at].0)).await?;
        let mut new = Vec::new();
        for (at, found) in unknown.into_iter().zip(found) {
            ids[at] = found;
            new.extend(found.is_none().then_some(at));
        }
        // The writes are sorted, so those of a metric follow each other.
        let metric = |at: &usize| writes[*at].0.metric();
        let by_metric: Vec<_> = new.chunk_by(|a, b| metric(a) == metric(b)).collect();
        let keys = by_metric.iter().map(|new| self.registry.keys.last_id(metric(&new[0])));
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        let lasts: Vec<Option<Value>> = tx.get_many(&keys).await?;
        for (new, (key, last)) in by_metric.into_iter().zip(keys.into_iter().zip(lasts)) {
            let mut last = decode_record(last.as_ref())?.map(SeriesId);
            for at in new {
                let (id, series) = (SeriesId::after(last), &writes[*at].0);
                self.registry.add(tx, id, series, &SeriesHead::default())?;
                (ids[*at], last) = (Some(id), Some(id));
            }
            tx.set(key, encoded(&last.map_or(0, |id| id.0))?)?;
        }
        self.read_groups(tx, groups, writes, ids).await?;
        for id in new.into_iter().filter_map(|at| ids[at]) {
            let group = groups.0.get_mut(&id.group());
            group.into_iter().for_each(|group| group.wanted.token = runtime::random_u64() | 1);
        }
        Ok(())
    }
}
