//! Writing the file that `etcdctl snapshot save` writes: a bbolt database and its SHA-256.

mod bolt;
mod spool;
#[cfg(test)]
#[cfg(feature = "import")]
mod tests;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;

use aspen_core::{KeyValue, LeaseGrant, LeaseId, Revision, runtime};
use prost::Message;
use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};

use crate::lease::{TTL_MIN, seconds};
use crate::proto::{self, AuthStore, StoredLease};
use bolt::{BOLT_PAGE_BYTES, BoltWriter, Row};
use spool::Spool;

/// The memory for sorting. Merging takes 8 KiB for each such part of the keyspace.
const RUN_BYTES: usize = 32 * 1024 * 1024;

/// Collects the keys of one revision in a temporary file.
pub struct SnapshotBuilder {
    revision: Revision,
    auth: AuthStore,
    ttls_s: BTreeMap<LeaseId, i64>,
    spool: Spool,
    last_put: Revision,
}

/// A snapshot that is ready to be written.
pub struct PreparedSnapshot {
    contents: SnapshotBuilder,
    pages: u64,
}

impl SnapshotBuilder {
    /// Starts a snapshot without keys. They will take their size in `temporary_dir`.
    ///
    /// # Errors
    /// If the temporary file cannot be created.
    pub async fn new(
        temporary_dir: PathBuf,
        revision: Revision,
        leases: impl IntoIterator<Item = LeaseGrant>,
        auth: AuthStore,
    ) -> io::Result<Self> {
        let ttls_s = leases.into_iter().map(|grant| (grant.lease, seconds(grant.ttl_ms))).collect();
        let file = runtime::spawn_blocking(|| tempfile::tempfile_in(temporary_dir)).await??;
        let spool = Spool::new(file, RUN_BYTES);
        Ok(Self { revision, auth, ttls_s, spool, last_put: Revision::ZERO })
    }

    /// Adds keys. A lease that was not listed has ended since the revision, and gets the least TTL.
    ///
    /// # Errors
    /// If the temporary file cannot be written.
    pub async fn with_keys(mut self, entries: Vec<KeyValue>) -> io::Result<Self> {
        let add = move || {
            for entry in entries {
                if let Some(lease) = entry.lease {
                    self.ttls_s.entry(lease).or_insert(TTL_MIN);
                }
                self.last_put = self.last_put.max(entry.mod_revision);
                self.spool
                    .push((entry.mod_revision, proto::KeyValue::from(entry).encode_to_vec()))?;
            }
            Ok(self)
        };
        runtime::spawn_blocking(add).await?
    }

    /// Lays the file out.
    ///
    /// # Errors
    /// If the temporary file fails.
    pub async fn finish(mut self) -> io::Result<PreparedSnapshot> {
        let lay_out = move || {
            if self.last_put < self.revision {
                // `etcdutl` takes the revision from the last row. Nobody can watch its empty key.
                self.spool.push((self.revision, Vec::new()))?;
            }
            self.spool.flush()?;
            Ok(PreparedSnapshot { pages: self.write(&mut io::sink(), 0)?, contents: self })
        };
        runtime::spawn_blocking(lay_out).await?
    }

    /// Omits `storageVersion`, so that etcd 3.5 accepts the file too.
    fn write(&self, out: &mut dyn Write, pages: u64) -> io::Result<u64> {
        let AuthStore { enabled, revision, users, roles, .. } = &self.auth;
        let mut bolt = BoltWriter::new(out, pages)?;
        let row = |key: &str, value: Vec<u8>| Ok((key.into(), value));
        for name in ["alarm", "cluster", "members", "members_removed"] {
            bolt.bucket(name, [])?;
        }
        let revision = row("authRevision", revision.max(&1).to_be_bytes().into());
        bolt.bucket("auth", [row("authEnabled", vec![u8::from(*enabled)]), revision])?;
        bolt.bucket("authRoles", roles.iter().map(|role| row(&role.name, role.encode_to_vec())))?;
        bolt.bucket("authUsers", users.iter().map(|user| row(&user.name, user.encode_to_vec())))?;
        let compacted = |name| row(name, position(self.revision, 0));
        bolt.bucket("meta", ["finishedCompactRev", "scheduledCompactRev"].map(compacted))?;
        let leases = self.ttls_s.iter().map(|(lease, &ttl)| {
            let id = lease.get().cast_signed();
            Ok((id.to_be_bytes().into(), StoredLease { id, ttl }.encode_to_vec()))
        });
        bolt.bucket("lease", leases)?;
        bolt.bucket("key", self.key_rows()?)?;
        bolt.finish()
    }

    fn key_rows(&self) -> io::Result<impl Iterator<Item = io::Result<Row>>> {
        let (mut previous, mut place) = (Revision::ZERO, 0);
        Ok(self.spool.sorted()?.map(move |record| {
            let (revision, value) = record?;
            (previous, place) = (revision, if revision == previous { place + 1 } else { 0 });
            let mut key = position(revision, place);
            // A tombstone.
            key.extend(value.is_empty().then_some(b't'));
            Ok((key, value))
        }))
    }
}

/// Encodes a revision and the place of a change in it.
fn position(revision: Revision, place: u64) -> Vec<u8> {
    [&revision.get().to_be_bytes()[..], b"_", &place.to_be_bytes()].concat()
}

impl PreparedSnapshot {
    /// Returns the revision of the keys.
    pub fn revision(&self) -> Revision {
        self.contents.revision
    }

    /// Returns the size of the file.
    pub fn len_bytes(&self) -> u64 {
        self.pages * BOLT_PAGE_BYTES + SHA256_OUTPUT_LEN as u64
    }

    /// Writes the file. `out` is flushed before and after the checksum. Blocks.
    ///
    /// # Errors
    /// If `out` or the temporary file fails.
    pub fn write(self, out: impl Write) -> io::Result<()> {
        let mut hashed = Hashed { out, digest: Context::new(&SHA256) };
        self.contents.write(&mut hashed, self.pages)?;
        hashed.flush()?;
        hashed.out.write_all(hashed.digest.finish().as_ref())?;
        hashed.out.flush()
    }
}

struct Hashed<W> {
    out: W,
    digest: Context,
}

impl<W: Write> Write for Hashed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write(bytes).inspect(|len| self.digest.update(&bytes[..*len]))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
