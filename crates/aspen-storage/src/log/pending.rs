//! The rows that are in the journal and not yet in redb's file.
//!
//! A record's body is a list of changes, each a byte for its kind, then numbers (big-endian) and
//! bytes:
//!
//! | byte | change | then |
//! |---|---|---|
//! | 1 | an entry's row is removed | sequence `u64` |
//! | 2 | an entry's row is added | sequence `u64`, length `u32`, value |
//! | 3 | a metadata row is removed | key `u64` |
//! | 4 | a metadata row is set | key `u64`, length `u32`, value |
//! | 5 | the file gets its owner | cluster id, node `u64` |

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use redb::{Database, WriteTransaction};

use super::header::{self, ENTRIES, FileOwner, METADATA, OWNER_BYTES};
use super::plan::{Insert, Plan};
use super::row::{self, ENTRY_PREFIX_BYTES};
use super::{LogError, purged_rows};

const REMOVE_ENTRY: u8 = 1;
const INSERT_ENTRY: u8 = 2;
const REMOVE_METADATA: u8 = 3;
const SET_METADATA: u8 = 4;
const SET_OWNER: u8 = 5;

/// The rows, by table; `None` removes one.
#[derive(Debug, Default)]
pub(super) struct Pending {
    entries: BTreeMap<u64, Option<Insert>>,
    metadata: BTreeMap<u64, Option<Vec<u8>>>,
    owner: Option<FileOwner>,
}

impl Pending {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.metadata.is_empty() && self.owner.is_none()
    }

    /// An entry that is to be added.
    pub(super) fn entry(&self, sequence: u64) -> Option<&Insert> {
        self.entries.get(&sequence)?.as_ref()
    }

    /// Takes over the rows of a plan.
    pub(super) fn add(&mut self, plan: &mut Plan) {
        std::mem::take(&mut plan.removes).into_iter().for_each(|row| self.remove(row));
        debug_assert!(plan.inserts.keys().all(|row| !self.entries.contains_key(row)));
        let inserts = std::mem::take(&mut plan.inserts).into_iter();
        self.entries.extend(inserts.map(|(sequence, insert)| (sequence, Some(insert))));
        self.metadata.append(&mut plan.metadata);
        self.owner = plan.owner.or(self.owner);
    }

    /// Keys are never reused: a pending row is not in redb's file, and need not be removed there.
    fn remove(&mut self, sequence: u64) {
        if !matches!(self.entries.remove(&sequence), Some(Some(_))) {
            self.entries.insert(sequence, None);
        }
    }

    /// Drops those of the rows that are pending; returns the others, which are in redb's file.
    pub(super) fn forget(&mut self, rows: &BTreeSet<u64>) -> Vec<u64> {
        let is_in_file = |row: &u64| !matches!(self.entries.remove(row), Some(Some(_)));
        rows.iter().copied().filter(is_in_file).collect()
    }

    /// Takes over a record's changes.
    ///
    /// # Errors
    /// [`LogError::Corrupt`] when it cannot be decoded.
    pub(super) fn decode(&mut self, mut body: &[u8]) -> Result<(), LogError> {
        while let Some((kind, rest)) = body.split_first() {
            body = rest;
            self.decode_one(*kind, &mut body)
                .ok_or_else(|| LogError::Corrupt("invalid journal record".to_owned()))??;
        }
        Ok(())
    }

    fn decode_one(&mut self, kind: u8, body: &mut &[u8]) -> Option<Result<(), LogError>> {
        if kind == SET_OWNER {
            self.owner = Some(FileOwner::decode(take(body, OWNER_BYTES)?)?);
            return Some(Ok(()));
        }
        let key = u64::from_be_bytes(take(body, 8)?.try_into().ok()?);
        let value = match kind {
            REMOVE_ENTRY | REMOVE_METADATA => None,
            INSERT_ENTRY | SET_METADATA => {
                let len = u32::from_be_bytes(take(body, 4)?.try_into().ok()?);
                Some(take(body, len as usize)?)
            }
            _ => return None,
        };
        match (kind, value) {
            (INSERT_ENTRY, Some(value)) => match row::decode_entry(key, value) {
                Ok((group, index, payload)) => {
                    let payload = Bytes::copy_from_slice(payload);
                    self.entries.insert(key, Some(Insert { group, index, payload }));
                }
                Err(error) => return Some(Err(error)),
            },
            (REMOVE_ENTRY, _) => self.remove(key),
            _ => drop(self.metadata.insert(key, value.map(<[u8]>::to_vec))),
        }
        Some(Ok(()))
    }

    /// Writes the rows into redb's file, and removes others, in one durable commit that names the
    /// journal's pass. Returns the purged rows that it had no time for.
    pub(super) fn write<'a>(
        &self,
        database: &Database,
        purged: &'a [u64],
        removals_min: usize,
        pass: u64,
    ) -> Result<&'a [u64], LogError> {
        let transaction = database.begin_write()?;
        let left =
            purged_rows::remove_rows(&mut transaction.open_table(ENTRIES)?, purged, removals_min)?;
        self.write_entries(&transaction)?;
        self.write_metadata(&transaction)?;
        if let Some(owner) = self.owner {
            header::write(&transaction, owner)?;
        }
        header::write_pass(&transaction, pass)?;
        transaction.commit()?;
        Ok(left)
    }

    fn write_entries(&self, transaction: &WriteTransaction) -> Result<(), LogError> {
        let mut entries = transaction.open_table(ENTRIES)?;
        for (&sequence, insert) in &self.entries {
            let Some(insert) = insert else {
                entries.remove(sequence)?;
                continue;
            };
            let mut value = entries.insert_reserve(sequence, value_len(insert))?;
            encode_value(value.as_mut(), sequence, insert);
        }
        Ok(())
    }

    fn write_metadata(&self, transaction: &WriteTransaction) -> Result<(), LogError> {
        let mut metadata = transaction.open_table(METADATA)?;
        for (key, value) in &self.metadata {
            match value {
                Some(value) => metadata.insert(key, value.as_slice())?,
                None => metadata.remove(key)?,
            };
        }
        Ok(())
    }
}

/// Adds the rows of a plan to a record.
pub(super) fn encode(plan: &Plan, record: &mut Vec<u8>) {
    for sequence in &plan.removes {
        begin(record, REMOVE_ENTRY, *sequence);
    }
    for (sequence, insert) in &plan.inserts {
        begin(record, INSERT_ENTRY, *sequence);
        let (len, start) = (value_len(insert), record.len() + 4);
        record.extend_from_slice(&(len as u32).to_be_bytes());
        record.resize(start + len, 0);
        encode_value(&mut record[start..], *sequence, insert);
    }
    for (key, value) in &plan.metadata {
        begin(record, if value.is_some() { SET_METADATA } else { REMOVE_METADATA }, *key);
        if let Some(value) = value {
            record.extend_from_slice(&(value.len() as u32).to_be_bytes());
            record.extend_from_slice(value);
        }
    }
    if let Some(owner) = plan.owner {
        record.push(SET_OWNER);
        record.extend_from_slice(&owner.encode());
    }
}

fn begin(record: &mut Vec<u8>, kind: u8, key: u64) {
    record.push(kind);
    record.extend_from_slice(&key.to_be_bytes());
}

fn value_len(insert: &Insert) -> usize {
    ENTRY_PREFIX_BYTES + insert.payload.len()
}

fn encode_value(out: &mut [u8], sequence: u64, insert: &Insert) {
    row::encode_entry(out, sequence, insert.group, insert.index, &insert.payload);
}

fn take<'a>(body: &mut &'a [u8], len: usize) -> Option<&'a [u8]> {
    let (taken, rest) = body.split_at_checked(len)?;
    *body = rest;
    Some(taken)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aspen_core::{ClusterId, GroupId, NodeId};

    use super::*;

    fn insert(index: u64) -> Insert {
        let group = GroupId::from_raw(0x0102);
        Insert { group, index, payload: Bytes::from_static(b"ab") }
    }

    fn plan() -> Plan {
        Plan {
            removes: [3].into(),
            inserts: [(7, insert(5))].into(),
            metadata: [(8, None), (9, Some(b"xyz".to_vec()))].into(),
            owner: Some(FileOwner { cluster: ClusterId::new([1; 16]), node: NodeId::new(2) }),
            ..Plan::default()
        }
    }

    #[test]
    fn changes_are_pinned_and_read_back() {
        let mut body = Vec::new();
        encode(&plan(), &mut body);
        let wanted = [
            &[1, 0, 0, 0, 0, 0, 0, 0, 3, 2, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 18, 0, 0, 1, 2][..],
            &[0, 0, 0, 0, 0, 0, 0, 5, 41, 112, 211, 45, b'a', b'b', 3, 0, 0, 0, 0, 0, 0, 0, 8],
            &[4, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 3, b'x', b'y', b'z', 5],
            &[1; 16],
            &[0, 0, 0, 0, 0, 0, 0, 2],
        ];
        assert_eq!(body, wanted.concat());
        let (mut read, mut taken) = (Pending::default(), Pending::default());
        read.decode(&body).unwrap();
        taken.add(&mut plan());
        assert_eq!(format!("{read:?}"), format!("{taken:?}"));
        for end in (1..body.len()).filter(|end| ![9, 40, 49, 65].contains(end)) {
            assert!(Pending::default().decode(&body[..end]).is_err(), "{end} bytes");
        }
    }

    #[test]
    fn a_row_removed_while_pending_never_reaches_the_file() {
        let mut pending = Pending::default();
        pending.add(&mut Plan { inserts: [(1, insert(1)), (2, insert(2))].into(), ..plan() });
        pending.add(&mut Plan { removes: [1, 4].into(), ..Plan::default() });
        assert!(pending.entry(1).is_none() && pending.entry(2).is_some());
        assert_eq!(pending.forget(&[1, 2, 5].into()), [1, 5]);
        assert_eq!(pending.entries.keys().copied().collect::<Vec<_>>(), [3, 4]);
    }
}
