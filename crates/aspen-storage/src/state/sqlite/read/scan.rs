//! Scans over memtable and on-disk state as one ordered map.

use aspen_core::{Key, KeyRange, KeyValue, Revision, ScanOrder, Value};
use bytes::BytesMut;
use parking_lot::RwLock;
use rusqlite::Connection;

use super::deleted_run::DeletedRun;
use super::view::DiskView;
use crate::state::sqlite::disk::keys::KeyRuns;
use crate::state::sqlite::memtable::chunk::Chunk;
use crate::state::sqlite::memtable::layers::Memtable;
use crate::state::{StateError, Version};

/// A view that is begun when it is needed, and begun again after a flush has moved changes from the
/// memtable to the on-disk state.
pub(crate) struct LazyView<'c> {
    connection: &'c Connection,
    keys: KeyRuns,
    view: Option<DiskView<'c>>,
}

impl<'c> LazyView<'c> {
    pub(crate) fn new(connection: &'c Connection, keys: KeyRuns) -> Self {
        Self { connection, keys, view: None }
    }

    /// A view that sees at least everything up to `revision`.
    ///
    /// # Errors
    /// `Stopped` when the file never will, because a snapshot replaced it.
    pub(crate) fn covering(&mut self, revision: Revision) -> Result<&DiskView<'c>, StateError> {
        let stale = self.view.take_if(|view| view.revision < revision);
        drop(stale);
        if self.view.is_none() {
            self.view = Some(DiskView::begin(self.connection, &self.keys)?);
        }
        match &self.view {
            Some(view) if view.revision >= revision => Ok(view),
            _ => Err(StateError::Stopped(REPLACED.to_owned())),
        }
    }
}

/// The error of a read on a replaced file; it is caught, and the read starts again on the new file.
pub(crate) const REPLACED: &str = "the state was replaced by a snapshot";

/// The specification of a scan.
pub(crate) struct ScanSpec {
    pub(crate) range: KeyRange,
    pub(crate) order: ScanOrder,
    /// The revision to read; above all revisions for the newest versions.
    pub(crate) at: Revision,
    /// Whether values are wanted; they are empty otherwise.
    pub(crate) with_values: bool,
    /// About how many keys will be wanted.
    pub(crate) keys: usize,
}

impl ScanSpec {
    /// Returns what the memtable has at the beginning of a range, and the parts of the on-disk
    /// state below it.
    fn chunk(
        &self,
        memtable: &Memtable,
        range: &KeyRange,
    ) -> Result<(Chunk, Vec<KeyRange>), StateError> {
        memtable.check_no_load_after(self.at)?;
        let chunk = memtable.chunk(range, self.order, self.at, self.keys);
        let parts = memtable.deleted.remainder(&chunk.covers, self.order, self.at);
        Ok((chunk, parts))
    }
}

/// Visits the existing keys of a scan in order until `visit` returns `false`.
pub(crate) fn scan(
    memtable: &RwLock<Memtable>,
    view: &mut LazyView<'_>,
    mut spec: ScanSpec,
    visit: &mut dyn FnMut(KeyValue) -> bool,
) -> Result<(), StateError> {
    let mut rest = Some(spec.range.clone()).filter(|range| !range.is_empty());
    let mut run = DeletedRun::new(memtable, &spec);
    while let Some(range) = rest.take() {
        // The memtable goes first: an on-disk state that is newer than it can be walked back, an
        // older one would miss the changes of a flush in between.
        let (chunk, parts) = spec.chunk(&memtable.read(), &range)?;
        let view = view.covering(chunk.disk_revision)?;
        view.check_readable(spec.at)?;
        if !merge(chunk.entries, &parts, view, &spec, &mut run, visit)? {
            break;
        }
        // The keys of this chunk may all have been deleted.
        (rest, spec.keys) = (chunk.rest, spec.keys.saturating_mul(2));
    }
    run.finish();
    Ok(())
}

/// The rows of the on-disk state that one step of a count passes. They should fit into a reader's
/// cache.
const COUNT_STEP_ROWS: usize = if cfg!(any(test, madsim)) { 64 } else { 4_096 };

pub(crate) struct CountStep {
    pub(crate) keys: u64,
    /// What remains to be counted.
    pub(crate) rest: Option<KeyRange>,
}

/// Counts the keys at the start of a range.
pub(crate) fn count_step(
    memtable: &RwLock<Memtable>,
    view: &mut LazyView<'_>,
    range: &KeyRange,
    at: Revision,
) -> Result<CountStep, StateError> {
    if range.is_empty() {
        return Ok(CountStep { keys: 0, rest: None });
    }
    let order = ScanOrder::Forward;
    let parts = memtable.read().deleted.remainder(range, order, at);
    let disk = view.covering(Revision::ZERO)?;
    let split =
        parts.iter().find_map(|part| disk.nth_key(part, order, COUNT_STEP_ROWS).transpose());
    let (split, mut range) = (split.transpose()?, range.clone());
    let rest = split.map(|start| KeyRange { end: range.end.replace(start.clone()), start });
    let spec = ScanSpec { range, order, at, with_values: false, keys: usize::MAX };
    Ok(CountStep { keys: count(memtable, view, spec)?, rest })
}

/// Counts the existing keys of a scan. Where the memtable has no keys and nothing in the on-disk
/// state is newer than the scan's revision, no merge is needed.
fn count(
    memtable: &RwLock<Memtable>,
    view: &mut LazyView<'_>,
    spec: ScanSpec,
) -> Result<u64, StateError> {
    let (chunk, parts) = spec.chunk(&memtable.read(), &spec.range)?;
    let disk = view.covering(chunk.disk_revision)?;
    if chunk.entries.is_empty() && chunk.rest.is_none() && disk.revision <= spec.at {
        return parts.iter().map(|part| disk.count(part)).sum();
    }
    let mut keys = 0;
    scan(memtable, view, spec, &mut |_| {
        keys += 1;
        true
    })?;
    Ok(keys)
}

/// Merges a chunk of the memtable with the on-disk state below it; returns whether to continue.
fn merge(
    entries: Vec<(Key, Version)>,
    parts: &[KeyRange],
    view: &DiskView<'_>,
    spec: &ScanSpec,
    run: &mut DeletedRun<'_>,
    visit: &mut dyn FnMut(KeyValue) -> bool,
) -> Result<bool, StateError> {
    let mut entries = entries.into_iter().peekable();
    let mut emit = |key: &Key, version: &Version| version.to_key_value(key).is_none_or(&mut *visit);
    let (mut goes_on, mut keys) = (true, KeyArena::default());
    let mut parts = parts.iter();
    while goes_on && let Some(part) = parts.next() {
        view.range(part, spec.order, spec.at, spec.with_values, &mut |key, version| {
            run.pass(key, version.live.is_none());
            let comes_first = |entry: &(Key, Version)| match spec.order {
                ScanOrder::Forward => entry.0.as_bytes() < key,
                ScanOrder::Reverse => entry.0.as_bytes() > key,
            };
            while goes_on && let Some((key, newer)) = entries.next_if(comes_first) {
                goes_on = emit(&key, &newer);
            }
            if goes_on {
                goes_on = match entries.next_if(|entry| entry.0.as_bytes() == key) {
                    Some((key, newer)) => emit(&key, &newer),
                    None => version.live.is_none() || emit(&keys.copy(key)?, &version),
                };
            }
            Ok(goes_on)
        })?;
    }
    while goes_on && let Some((key, newer)) = entries.next() {
        goes_on = emit(&key, &newer);
    }
    Ok(goes_on)
}

/// Copies keys into shared buffers, which spares an allocation for each.
#[derive(Default)]
struct KeyArena(BytesMut);

impl KeyArena {
    const BUFFER_BYTES: usize = 2_048;

    fn copy(&mut self, key: &[u8]) -> Result<Key, StateError> {
        if self.0.capacity() < key.len() {
            self.0 = BytesMut::with_capacity(key.len().max(Self::BUFFER_BYTES));
        }
        self.0.extend_from_slice(key);
        Key::new(self.0.split()).map_err(|error| StateError::Corrupt(error.to_string()))
    }
}

/// Returns a copy of a scan's entry that shares no buffer with others.
pub(crate) fn detached(entry: KeyValue) -> KeyValue {
    let key = Key::new(entry.key.as_bytes().to_vec()).unwrap_or(entry.key);
    let value = Value::stored(entry.value.as_bytes().to_vec()).unwrap_or(entry.value);
    KeyValue { key, value, ..entry }
}
