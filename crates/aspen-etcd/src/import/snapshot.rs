//! The current keys and the leases in a file written by `etcdctl snapshot save`.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek, SeekFrom};

use aspen_core::{
    InvalidRequest, KeyValue, LEASE_COUNT_MAX, LEASE_KEYS_MAX, LeaseGrant, LeaseId, LoadEntry,
    Revision, VALUE_BYTES_MAX,
};
use bytes::Bytes;
use prost::Message;
use ring::digest::{Context, SHA256};

use super::bolt::{Bolt, Span};
use crate::proto;
use crate::proto::AuthStore;

/// The longest row that is read. Old versions may exceed Aspen's limits, since they are dropped.
const ROW_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The size of what [`Snapshot::next_entries`] returns.
const BATCH_KEYS: usize = 5_000;
const BATCH_BYTES: usize = 1024 * 1024;

pub(super) type Result<T> = std::result::Result<T, SnapshotError>;

/// A snapshot that cannot be imported.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The file cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The file is damaged, or is something else.
    #[error("not a valid etcd snapshot: {0}")]
    Damaged(&'static str),
    /// It holds something that Aspen cannot store.
    #[error("cannot import {0}")]
    Unsupported(String),
}

pub(super) fn damaged(what: &'static str) -> SnapshotError {
    SnapshotError::Damaged(what)
}

fn unsupported(what: &str, why: impl std::fmt::Display) -> SnapshotError {
    SnapshotError::Unsupported(format!("{what}: {why}"))
}

#[derive(Message)]
struct StoredLease {
    #[prost(int64, tag = 1)]
    id: i64,
    #[prost(int64, tag = 2)]
    ttl: i64,
}

/// A verified snapshot. Keys are held in memory while it is opened; values never are.
pub struct Snapshot<R> {
    bolt: Bolt<R>,
    digest: [u8; 32],
    auth: AuthStore,
    revision: Revision,
    ttls_ms: BTreeMap<LeaseId, u64>,
    /// The row of each current key that has not been returned yet, in key order.
    rows: std::vec::IntoIter<Span>,
}

impl<R: Read + Seek> Snapshot<R> {
    /// Reads the whole file, and checks it against its checksum and Aspen's limits. Blocks.
    ///
    /// # Errors
    /// See [`SnapshotError`].
    pub fn open(mut file: R) -> Result<Self> {
        let (len_bytes, digest) = verify(&mut file)?;
        let (auth, revision, ttls_ms, rows) = Default::default();
        let bolt = Bolt::open(file, len_bytes)?;
        let mut snapshot = Self { bolt, digest, auth, revision, ttls_ms, rows };
        snapshot.read_auth()?;
        for name in ["finishedCompactRev", "scheduledCompactRev"] {
            let compacted = snapshot.setting("meta", name)?.map(|it| revision_of(&it));
            snapshot.revision = snapshot.revision.max(compacted.transpose()?.unwrap_or_default());
        }
        snapshot.read_leases()?;
        snapshot.find_current_rows()?;
        snapshot.check_rows()?;
        Ok(snapshot)
    }

    /// Returns the file's SHA-256 checksum.
    pub fn digest(&self) -> [u8; 32] {
        self.digest
    }

    /// Returns etcd's revision when the snapshot was taken.
    pub fn revision(&self) -> Revision {
        self.revision.max(Revision::new(1))
    }

    /// Returns the number of keys that [`Snapshot::next_entries`] has yet to return.
    pub fn keys(&self) -> usize {
        self.rows.len()
    }

    /// Returns the users and roles, and whether authentication is enabled.
    pub fn auth(&self) -> &AuthStore {
        &self.auth
    }

    /// Returns the leases, each with its full TTL.
    pub fn leases(&self) -> Vec<LeaseGrant> {
        self.ttls_ms.iter().map(|(&lease, &ttl_ms)| LeaseGrant { lease, ttl_ms }).collect()
    }

    /// Returns the next keys in order, or `None` at the end. Blocks.
    ///
    /// # Errors
    /// If the file has changed or cannot be read.
    pub fn next_entries(&mut self) -> Result<Option<Vec<LoadEntry>>> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while entries.len() < BATCH_KEYS
            && bytes < BATCH_BYTES
            && let Some(row) = self.rows.next()
        {
            let entry = self.entry(row)?;
            bytes += entry.len_bytes();
            let ttl_ms = entry.lease.and_then(|lease| self.ttls_ms.get(&lease).copied());
            entries.push(LoadEntry::Put { entry, ttl_ms });
        }
        Ok((!entries.is_empty()).then_some(entries))
    }

    fn setting(&mut self, bucket: &str, name: &str) -> Result<Option<Vec<u8>>> {
        let Some(bucket) = self.bolt.bucket(bucket)? else { return Ok(None) };
        self.bolt.get(bucket, name)?.map(|value| read(&mut self.bolt, value)).transpose()
    }

    fn read_auth(&mut self) -> Result<()> {
        self.auth.enabled = self.setting("auth", "authEnabled")?.is_some_and(|it| it != [0]);
        let revision = self.setting("auth", "authRevision")?.map(|it| revision_of(&it));
        self.auth.revision = revision.transpose()?.unwrap_or_default().get();
        (self.auth.users, self.auth.roles) =
            (self.auth_rows("authUsers")?, self.auth_rows("authRoles")?);
        if self.auth.enabled && self.auth.users.iter().all(|user| user.name != "root") {
            return Err(damaged("it has authentication, but no root user"));
        }
        check_auth_size(self.auth.encoded_len() as u64)
    }

    fn auth_rows<M: Message + Default>(&mut self, bucket: &str) -> Result<Vec<M>> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        let Some(bucket) = self.bolt.bucket(bucket)? else { return Ok(rows) };
        self.bolt.for_each(bucket, |bolt, _, value| {
            bytes += value.len + 1;
            check_auth_size(bytes)?;
            decode(bolt, value).map(|row| rows.push(row))
        })?;
        Ok(rows)
    }

    fn read_leases(&mut self) -> Result<()> {
        let Some(bucket) = self.bolt.bucket("lease")? else { return Ok(()) };
        self.bolt.for_each(bucket, |bolt, _, value| {
            let StoredLease { id, ttl } = decode(bolt, value)?;
            if id <= 0 {
                return Err(unsupported(&format!("lease {id}"), "its ID must be positive"));
            }
            self.ttls_ms.insert(proto::lease(id), crate::lease::ttl_ms(ttl));
            InvalidRequest::check_limit("LEASE_COUNT_MAX", LEASE_COUNT_MAX, self.ttls_ms.len())
                .map_err(|error| unsupported("the leases", error))
        })
    }

    /// Replays the history, which is ordered by revision.
    fn find_current_rows(&mut self) -> Result<()> {
        let bucket = self.bolt.bucket("key")?.ok_or_else(|| damaged("it has no `key` bucket"))?;
        let mut current = BTreeMap::<Box<[u8]>, Span>::new();
        self.bolt.for_each(bucket, |bolt, key, value| {
            let (position, entry) = (read(bolt, key)?, decode::<proto::KeyValue, R>(bolt, value)?);
            self.revision = self.revision.max(revision_of(&position)?);
            match position.get(17) {
                Some(b't') => current.remove(&entry.key[..]),
                _ => current.insert(entry.key[..].into(), value),
            };
            Ok(())
        })?;
        self.rows = current.into_values().collect::<Vec<_>>().into_iter();
        Ok(())
    }

    fn check_rows(&mut self) -> Result<()> {
        let mut attached = BTreeMap::<LeaseId, usize>::new();
        for row in self.rows.clone() {
            let Some(lease) = self.entry(row)?.lease else { continue };
            let keys = *attached.entry(lease).and_modify(|keys| *keys += 1).or_insert(1);
            InvalidRequest::check_limit("LEASE_KEYS_MAX", LEASE_KEYS_MAX, keys)
                .map_err(|error| unsupported(&format!("lease {:x}", lease.get()), error))?;
        }
        Ok(())
    }

    fn entry(&mut self, row: Span) -> Result<KeyValue> {
        let stored: proto::KeyValue = decode(&mut self.bolt, row)?;
        let revisions = [1, stored.create_revision, stored.mod_revision];
        if stored.version < 1
            || !revisions.is_sorted()
            || revisions[2] > proto::signed(self.revision)
        {
            return Err(damaged("a key has inconsistent revisions"));
        }
        let shown = stored.key.slice(..stored.key.len().min(200));
        let mut entry = KeyValue::try_from(stored)
            .map_err(|error| unsupported(&format!("key \"{}\"", shown.escape_ascii()), error))?;
        // etcd, too, keeps a key whose lease is missing.
        entry.lease.take_if(|lease| !self.ttls_ms.contains_key(lease));
        Ok(entry)
    }
}

fn check_auth_size(bytes: u64) -> Result<()> {
    InvalidRequest::check_limit("VALUE_BYTES_MAX", VALUE_BYTES_MAX as u64, bytes)
        .map_err(|error| unsupported("the users and roles", error))
}

/// Returns the length of the database, and the checksum that follows it.
fn verify(file: &mut (impl Read + Seek)) -> Result<(u64, [u8; 32])> {
    let file_bytes = file.seek(SeekFrom::End(0))?;
    if file_bytes % 512 != 32 {
        return Err(damaged("it does not end with a checksum; use `etcdctl snapshot save`"));
    }
    file.rewind()?;
    let (mut computed, mut buffer) = (Context::new(&SHA256), vec![0; 256 * 1024]);
    let mut database = file.take(file_bytes - 32);
    while let read @ 1.. = database.read(&mut buffer)? {
        computed.update(&buffer[..read]);
    }
    let mut digest = [0; 32];
    file.read_exact(&mut digest)?;
    match computed.finish().as_ref() == digest {
        true => Ok((file_bytes - 32, digest)),
        false => Err(damaged("its checksum does not match")),
    }
}

fn read<R: Read + Seek>(bolt: &mut Bolt<R>, span: Span) -> Result<Vec<u8>> {
    InvalidRequest::check_limit("ROW_BYTES_MAX", ROW_BYTES_MAX, span.len)
        .map_err(|error| unsupported("a row", error))?;
    bolt.read(span)
}

fn decode<M: Message + Default, R: Read + Seek>(bolt: &mut Bolt<R>, span: Span) -> Result<M> {
    M::decode(Bytes::from(read(bolt, span)?)).map_err(|_| damaged("a row is malformed"))
}

fn revision_of(position: &[u8]) -> Result<Revision> {
    let main = position.first_chunk().ok_or_else(|| damaged("a revision is too short"))?;
    Ok(proto::revision(i64::from_be_bytes(*main)).unwrap_or_default())
}

#[cfg(test)]
mod tests;
