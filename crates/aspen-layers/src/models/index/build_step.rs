//! Single steps of an index build: one transaction on one partition.

use aspen_core::{Key, KeyRange, Revision, TRANSACTION_OPERATIONS_MAX, Value};
use aspen_txn::{RangeQuery, Transaction};
use bytes::Bytes;
use parking_lot::Mutex;

use super::buffered_writes::BufferedWrites;
use super::catalog::{Catalog, StoredIndex};
use super::collection::CollectionInner;
use super::entry::ENTRIES_OF_RECORD_MAX;
use super::keys::{Keys, range_of, rest_after};
use super::progress::StoredProgress;
use super::stored_record::FirstPart;
use super::write::{EntryDiff, write_entries};
use super::{Codec, IndexDefinition, IndexError, IndexState, Reader};
use crate::subspace::Subspace;

/// The most entries that one step writes, and their most bytes, not counting those of its last
/// record. An entry of a unique index is read too, so it counts as two operations.
const STEP_ENTRIES_MAX: usize = 3_000;
const STEP_BYTES_MAX: usize = 2 * 1024 * 1024;

const _: () =
    assert!(2 * (STEP_ENTRIES_MAX + ENTRIES_OF_RECORD_MAX) + 100 < TRANSACTION_OPERATIONS_MAX);

/// The outcome of a step once it is committed.
pub(crate) enum StepOutcome {
    /// The number of removed entries, and the last of them.
    Cleared(usize, Key),
    /// The number of indexed records, if no more are left.
    Worked(usize),
    /// The number of indexed records, and the progress after which more are left.
    Indexed(usize, StoredProgress),
    /// The index of this partition is readable.
    Readable,
}

/// One step on one partition.
pub(crate) struct BuildStep<'a, C: Codec> {
    pub(crate) inner: &'a CollectionInner<C>,
    pub(crate) tx: &'a Transaction,
    pub(crate) keys: &'a Keys,
    /// The last entry that the previous step removed.
    pub(crate) cleared: Option<&'a Key>,
    pub(crate) end: &'a Mutex<Option<BuildEnd>>,
}

/// Where the build of a partition ends. Later records were written while the index was being
/// built, so their own writes have indexed them.
#[derive(Clone)]
pub(crate) struct BuildEnd {
    /// It holds only while the catalog has this revision: the index may have been disabled since.
    catalog: Option<Revision>,
    /// The end of the range of records.
    records: Bytes,
}

impl<C: Codec> BuildStep<'_, C> {
    /// Prepares the next step, after `progress` if that is not stored yet. The transaction then
    /// overwrites a progress that it has not read, which is safe: it reads the catalog, so it
    /// commits only while the index is being built, and an older progress only causes records to be
    /// indexed again.
    pub(crate) async fn prepare(
        &self,
        name: &str,
        progress: Option<StoredProgress>,
        size: usize,
    ) -> Result<StepOutcome, IndexError> {
        let key = self.keys.catalog_key()?;
        let catalog = Catalog::decode(self.tx.get(&key).await?.as_ref())?;
        let missing = || IndexError::NoSuchIndex { name: name.to_owned() };
        let mut catalog = catalog.ok_or_else(missing)?;
        let index = find_index(&catalog, name)?.clone();
        let (worked, next) = match index.state {
            IndexState::Readable => return Ok(StepOutcome::Readable),
            IndexState::Dropping => return Err(missing()),
            IndexState::Disabled => {
                match clear(self.tx, self.keys, index.number, self.cleared, size).await? {
                    None => {
                        // An unchecked read can miss an entry whose commit is not finished yet.
                        let entries = self.keys.entries(index.number)?.range();
                        self.tx.add_read_conflict_range(entries).await?;
                        (0, IndexState::Building)
                    }
                    Some((count, last)) => return Ok(StepOutcome::Cleared(count, last)),
                }
            }
            IndexState::Building => match self.index(&index, progress, size).await? {
                (records, None) => (records, IndexState::Readable),
                (records, Some(progress)) => return Ok(StepOutcome::Indexed(records, progress)),
            },
        };
        if let Some(index) = catalog.index_mut(index.number) {
            index.state = next;
        }
        self.tx.set(key, catalog.encode()?)?;
        Ok(StepOutcome::Worked(worked))
    }

    /// Indexes the next records; returns how many, and the progress if they were not the last. The
    /// range is a read conflict, so a concurrent write in it makes the step fail.
    async fn index(
        &self,
        index: &StoredIndex,
        progress: Option<StoredProgress>,
        size: usize,
    ) -> Result<(usize, Option<StoredProgress>), IndexError> {
        let definition = index.definition_in(&self.inner.indexes);
        let definition = definition.ok_or_else(|| IndexError::UnknownIndex {
            name: index.name.clone(),
            stored: index.definition().to_owned(),
        })?;
        let progress_key = self.keys.progress(index.number)?;
        let mut progress = match progress {
            Some(progress) => progress,
            None => StoredProgress::decode(self.tx.get(&progress_key).await?.as_ref())?,
        };
        let known = self.end.lock().clone();
        let end = match known {
            Some(end) => end,
            None => {
                let current = self.current_end().await?;
                self.end.lock().insert(current).clone()
            }
        };
        let mut range = self.keys.records.range();
        if let Some(last) = &progress.last {
            range = rest_after(&range, last);
        }
        range.end = Some(end.records.max(range.start.clone()));
        let page = u32::try_from(size).unwrap_or(u32::MAX);
        let page = self.tx.get_range(RangeQuery::new(range).page(page)).await?;
        let found = page.entries.len();
        let entries = self.keys.entries(index.number)?;
        let (records, diffs) = self.entries(definition, &entries, page.entries).await?;
        let mut writes = BufferedWrites::default();
        write_entries(self.tx, definition, &entries, diffs.iter(), &mut writes).await?;
        writes.apply(self.tx)?;
        let mut is_last = page.next.is_none() && records.len() == found;
        if is_last {
            // The transaction has read the catalog, so it notices any later change.
            is_last = self.current_end().await?.catalog == end.catalog;
            self.end.lock().take_if(|_| !is_last);
        }
        progress.done.records += records.len() as u64;
        progress.done.entries += diffs.iter().map(|it| it.added.len() as u64).sum::<u64>();
        progress.last = records.last().cloned().or(progress.last);
        self.tx.set(progress_key, progress.encode()?)?;
        Ok((records.len(), (!is_last).then_some(progress)))
    }

    /// Reads a snapshot, because a read without conflicts can miss an unfinished commit.
    async fn current_end(&self) -> Result<BuildEnd, IndexError> {
        let partition = range_of(std::slice::from_ref(self.keys));
        let snapshot = self.inner.database.snapshot_of(&partition).await?;
        let catalog = snapshot.get(&self.keys.catalog_key()?).await?;
        let last = RangeQuery::new(self.keys.records.range()).reverse().limit(1);
        let last = snapshot.get_range(last).await?.entries.pop();
        Ok(BuildEnd {
            catalog: catalog.map(|catalog| catalog.mod_revision),
            records: last.map(|last| last.key.successor()).unwrap_or_default(),
        })
    }

    /// The entries of the first records, up to the limits of a step.
    async fn entries(
        &self,
        definition: &IndexDefinition<C>,
        entries: &Subspace,
        page: Vec<(Key, Value)>,
    ) -> Result<(Vec<Key>, Vec<EntryDiff>), IndexError> {
        let (mut records, mut diffs) = (Vec::new(), Vec::new());
        let (mut count, mut bytes) = (0, 0);
        let reader = Reader::from(self.tx);
        for (stored, value) in page {
            let key: C::Key = super::keys::unpacked(&stored, &self.keys.records)?;
            let first_part = FirstPart::decode(&stored, value)?;
            let record =
                self.inner.record_of(&key, first_part.read(&reader, self.keys, &key).await?)?;
            let new = definition.entries_with(&self.inner.codec, entries, &key, &record, true)?;
            count += new.len();
            bytes +=
                new.iter().map(|(key, value)| key.as_bytes().len() + value.len()).sum::<usize>();
            records.push(stored);
            diffs.push(EntryDiff::adding(new));
            if count >= STEP_ENTRIES_MAX || bytes >= STEP_BYTES_MAX {
                break;
            }
        }
        Ok((records, diffs))
    }
}

/// Removes some entries of an index that writes do not update, starting after the last one removed.
/// Returns their number and the last of them. `None` means that no entries are left, and that the
/// stored progress is removed too.
pub(crate) async fn clear(
    tx: &Transaction,
    keys: &Keys,
    index: u32,
    after: Option<&Key>,
    size: usize,
) -> Result<Option<(usize, Key)>, IndexError> {
    let all = keys.entries(index)?.range();
    let rest = after.filter(|key| all.contains(key.as_bytes())).map(|key| rest_after(&all, key));
    // The final pass covers the whole index, which may have been enabled between two steps.
    for range in rest.into_iter().chain([all]) {
        let query = RangeQuery::new(range.clone()).page(u32::try_from(size).unwrap_or(u32::MAX));
        let page = tx.snapshot().get_range(query).await?;
        if let Some((last, _)) = page.entries.last() {
            tx.delete_range(KeyRange { start: range.start, end: Some(last.successor()) })?;
            return Ok(Some((page.entries.len(), last.clone())));
        }
    }
    tx.delete(keys.progress(index)?)?;
    Ok(None)
}

/// The index with this name.
pub(crate) fn find_index<'a>(
    catalog: &'a Catalog,
    name: &str,
) -> Result<&'a StoredIndex, IndexError> {
    catalog.index(name).ok_or_else(|| IndexError::NoSuchIndex { name: name.to_owned() })
}
