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

use super::bolt::{Bolt, Span, TRUNCATED};
use crate::proto;
use crate::proto::{AuthStore, StoredLease};

/// The longest row that is read. Old versions may exceed Aspen's limits, since they are dropped.
const ROW_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The size of what [`Snapshot::next_entries`] returns.
const BATCH_KEYS: usize = 5_000;
const BATCH_BYTES: usize = 1024 * 1024;

/// The first bytes of gzip, zstd, xz, bzip2 and zip files.
const COMPRESSED: [&[u8]; 5] = [b"\x1f\x8b", b"\x28\xb5\x2f\xfd", b"\xfd7zX", b"BZh", b"PK"];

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
    pub fn open(file: R) -> Result<Self> {
        Self::read(file, true)
    }

    /// Like [`Snapshot::open`], but also accepts the file `member/snap/db` of a stopped etcd. That
    /// has no checksum, and lacks the last writes if etcd has crashed.
    ///
    /// # Errors
    /// See [`SnapshotError`].
    pub fn open_database(file: R) -> Result<Self> {
        Self::read(file, false)
    }

    fn read(mut file: R, needs_checksum: bool) -> Result<Self> {
        let (len_bytes, digest) = verify(&mut file, needs_checksum)?;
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
                // A row that only raises the revision, as `etcdutl snapshot restore` writes.
                _ if value.len == 0 => None,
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

/// Returns the length of the database and its checksum.
fn verify(file: &mut (impl Read + Seek), needs_checksum: bool) -> Result<(u64, [u8; 32])> {
    let len_bytes = database_bytes(file, needs_checksum)?;
    file.rewind()?;
    let (mut computed, mut buffer) = (Context::new(&SHA256), vec![0; 256 * 1024]);
    let mut database = file.take(len_bytes);
    while let read @ 1.. = database.read(&mut buffer)? {
        computed.update(&buffer[..read]);
    }
    let (mut digest, mut stored) = ([0; 32], Vec::new());
    digest.copy_from_slice(computed.finish().as_ref());
    if file.take(32).read_to_end(&mut stored)? > 0 && stored != digest {
        return Err(damaged("its checksum does not match"));
    }
    Ok((len_bytes, digest))
}

fn database_bytes(file: &mut (impl Read + Seek), needs_checksum: bool) -> Result<u64> {
    let mut start = Vec::new();
    file.rewind()?;
    file.take(4).read_to_end(&mut start)?;
    if COMPRESSED.iter().any(|magic| start.starts_with(magic)) {
        return Err(damaged("it is compressed; decompress it first"));
    }
    let file_bytes = file.seek(SeekFrom::End(0))?;
    // First, so that a truncated or foreign file is reported as such.
    Bolt::open(file, file_bytes)?;
    match file_bytes % 512 {
        32 => Ok(file_bytes - 32),
        0 if needs_checksum => Err(damaged(
            "it does not end with a checksum; use `etcdctl snapshot save`, or pass \
             --skip-hash-check for the file member/snap/db of a stopped etcd",
        )),
        0 => Ok(file_bytes),
        _ => Err(damaged(TRUNCATED)),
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
