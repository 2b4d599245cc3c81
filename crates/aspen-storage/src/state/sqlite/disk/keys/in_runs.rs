//! Keys as records of sorted runs.
//!
//! A record's sequence number is its `mod_revision`. Its attributes are varints: flags, the
//! version, the `create_revision`, and as the flags say, the lease and the id of a large value.

use aspen_core::{KeyRange, LeaseId, Revision, ScanOrder};
use bytes::Bytes;

use crate::state::StateError;
use crate::state::sqlite::disk::key_state::{Content, StoredVersion};
use crate::state::sqlite::disk::schema::INLINE_BYTES_MAX;
use crate::state::sqlite::disk::sql::from_sql;
use crate::state::sqlite::runs::{
    BatchWriter, Cursor, Decoder, Found, Malformed, RUN_VALUE_BYTES_MAX, Record, RunReader,
    ValuePlace, put_varint,
};

const HAS_LEASE: u64 = 1;
const IS_LARGE: u64 = 2;
/// The runs had no record of the key when it was created, not even a deletion.
const IS_FIRST: u64 = 4;

/// A smaller flush copies the values that it replaces, instead of keeping whole runs for them.
const KEEPING_KEYS_MIN: usize = if cfg!(any(test, madsim)) { 2 } else { 2_000 };

const _: () = assert!(INLINE_BYTES_MAX <= RUN_VALUE_BYTES_MAX);

/// Returns a record's version, without reading its value.
pub(super) fn decode(record: Record<'_>, value: ValuePlace) -> Result<StoredVersion, Malformed> {
    let mod_revision = Revision::new(record.sequence);
    let Some(mut rest) = record.attributes.map(Decoder) else {
        return Ok(StoredVersion::deletion(mod_revision));
    };
    let (flags, version, create_revision) = (rest.varint()?, rest.varint()?, rest.varint()?);
    let mut optional = |flag| (flags & flag != 0).then(|| rest.varint()).transpose();
    let lease = optional(HAS_LEASE)?.map(LeaseId::new);
    let content = match optional(IS_LARGE)? {
        Some(id) => Content::Large(id.cast_signed()),
        None if value.is_empty() => Content::Inline(Bytes::new()),
        None => Content::InRun(value),
    };
    let create_revision = Revision::new(create_revision);
    Ok(StoredVersion { mod_revision, create_revision, version, lease, content })
}

/// Returns the revision that created a record's key, if the key is known not to have existed
/// before. Otherwise returns 0.
pub(super) fn absent_before(record: Record<'_>) -> u64 {
    let mut rest = Decoder(record.attributes.unwrap_or_default());
    let is_first = rest.varint().is_ok_and(|flags| flags & IS_FIRST != 0);
    if is_first { rest.varint().and_then(|_version| rest.varint()).unwrap_or(0) } else { 0 }
}

fn encode(version: &StoredVersion, is_first: bool, out: &mut Vec<u8>) {
    let (lease, large) = (version.lease.map(LeaseId::get), version.large().map(i64::cast_unsigned));
    let flags = lease.map_or(0, |_| HAS_LEASE) | large.map_or(0, |_| IS_LARGE);
    let flags = if is_first { flags | IS_FIRST } else { flags };
    let numbers = [flags, version.version, version.create_revision.get()];
    numbers.into_iter().chain(lease).chain(large).for_each(|number| put_varint(out, number));
}

/// Is called with each key and its version, and returns whether to continue.
type VisitStored<'a> = dyn FnMut(&[u8], StoredVersion) -> Result<bool, StateError> + 'a;

/// Reads keys within one transaction. Values stay in their runs unless they are asked for.
pub(crate) struct KeyReader<'c>(pub(super) RunReader<'c>);

impl KeyReader<'_> {
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<StoredVersion>, StateError> {
        self.0.get(key, |found| Ok(decode(found.record, found.value)?)).map_err(from_sql)
    }

    pub(crate) fn scan(
        &self,
        range: &KeyRange,
        order: ScanOrder,
        with_values: bool,
        visit: &mut VisitStored<'_>,
    ) -> Result<(), StateError> {
        self.scan_for(Revision::new(u64::MAX), range, order, with_values, visit)
    }

    /// Like [`KeyReader::scan`], for a reader of an earlier revision. Keys that did not exist then
    /// may be left out or have an older version, and later versions may lack their contents.
    pub(crate) fn scan_for(
        &self,
        at: Revision,
        range: &KeyRange,
        order: ScanOrder,
        with_values: bool,
        visit: &mut VisitStored<'_>,
    ) -> Result<(), StateError> {
        let at = at.get();
        let mut cursor = Cursor::open_at(&self.0, range.clone(), order, at).map_err(from_sql)?;
        while let Some(current) = cursor.current() {
            let record = current.record();
            let is_later = record.sequence > at;
            if !is_later || absent_before(record) <= at {
                let mut version =
                    decode(record, current.place()).map_err(|it| from_sql(it.into()))?;
                if with_values && !is_later && matches!(version.content, Content::InRun(_)) {
                    let value = current.shared_value(&self.0).map_err(from_sql)?;
                    version.content = Content::Inline(value);
                }
                if !visit(record.key, version)? {
                    break;
                }
            }
            cursor.advance(&self.0).map_err(from_sql)?;
        }
        Ok(())
    }

    /// Reads a value that an undo row refers to.
    pub(crate) fn value(&self, place: ValuePlace) -> Result<Bytes, StateError> {
        self.0.value(place).map_err(from_sql)
    }
}

/// Changes keys within one transaction, each at most once and in ascending order.
pub(crate) struct KeyWriter<'c> {
    writer: BatchWriter<'c>,
    /// Whether undo rows may refer to values in bases, instead of copying them.
    keeps_bases: bool,
    keeps_all_runs: bool,
    attributes: Vec<u8>,
    /// The key that was looked up last, and the revision before which it is known to be absent.
    looked_up: (Vec<u8>, u64),
}

impl<'c> KeyWriter<'c> {
    pub(super) fn new(writer: BatchWriter<'c>, keys: usize) -> rusqlite::Result<Self> {
        let keeps_bases = keys >= KEEPING_KEYS_MIN && writer.reader().may_keep_more()?;
        let (attributes, looked_up) = Default::default();
        Ok(Self { writer, keeps_bases, keeps_all_runs: false, attributes, looked_up })
    }

    /// Returns the version that a revision is about to replace, in the form for its undo row.
    ///
    /// Only a base is worth keeping. Newer runs are merged soon, with few of their values replaced.
    pub(crate) fn replaced(
        &mut self,
        key: &[u8],
        at: Revision,
    ) -> Result<Option<StoredVersion>, StateError> {
        key.clone_into(&mut self.looked_up.0);
        self.looked_up.1 = at.get();
        let read = |found: Found<'_>| {
            self.looked_up.1 = absent_before(found.record);
            Ok((decode(found.record, found.value)?, found.is_in_base))
        };
        let found = self.writer.reader().get(key, read).map_err(from_sql)?;
        let Some((mut version, is_in_base)) = found else { return Ok(None) };
        match version.content {
            Content::InRun(place) if self.keeps_all_runs || (is_in_base && self.keeps_bases) => {
                self.writer.keep(key, place, at.get()).map_err(from_sql)?;
            }
            Content::InRun(place) => {
                version.content =
                    Content::Inline(self.writer.reader().value(place).map_err(from_sql)?);
            }
            _ => {}
        }
        Ok(Some(version))
    }

    /// Makes `replaced` refer to values instead of copying them.
    pub(crate) fn leave_values_in_place(&mut self) {
        self.keeps_all_runs = true;
    }

    pub(crate) fn put(&mut self, key: &[u8], version: &StoredVersion) -> Result<(), StateError> {
        self.attributes.clear();
        let is_first = self.looked_up.1 == version.create_revision.get() && self.looked_up.0 == key;
        encode(version, is_first, &mut self.attributes);
        let attributes = (!version.is_deletion()).then_some(&self.attributes[..]);
        let value = match &version.content {
            Content::Nothing | Content::Large(_) => &[][..],
            Content::Inline(value) if value.len() <= RUN_VALUE_BYTES_MAX => value,
            _ => return Err(StateError::Corrupt("a row holds an impossible value".to_owned())),
        };
        let record = Record { key, sequence: version.mod_revision.get(), attributes };
        self.writer.push(record, value).map_err(from_sql)
    }

    pub(crate) fn finish(self) -> Result<(), StateError> {
        self.writer.finish().map_err(from_sql)
    }
}
