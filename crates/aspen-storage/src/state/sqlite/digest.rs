//! The digest of a group's replicated state, for comparing replicas.
//!
//! It is the sum of the hashes of all rows, so their order does not matter. Rows that depend on how
//! far compaction has come are left out or normalized. A change to what is hashed needs a new
//! [`StateDigest::VERSION`].

use std::sync::Arc;

use aspen_core::{codec, runtime};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Row, params_from_iter};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::close::ConnectionPermit;
use super::core::StateCore;
use super::disk::keys::{KeyRuns, undo_value_sql};
use super::disk::registers::load_sessions;
use super::disk::sql::from_sql;
use super::flush::flusher::FlushJob;
use super::{SqliteStateMachine, broken_task, stopped};
use crate::state::{AppliedState, StateError};

/// How many bytes one step hashes, unless a single row is larger.
const STEP_BYTES: usize = 512 * 1024;

/// A scan should stop pausing once the write-ahead log is as long as the database, within these
/// limits. The log cannot be checkpointed while the scan reads.
const URGENT_WAL_BYTES_MIN: u64 = 96 * 1024 * 1024;
const URGENT_WAL_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// A digest of a replica's state. Replicas that have applied the same entries have the same one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StateDigest([u8; 16]);

impl StateDigest {
    /// Identifies how digests are computed. Digests of different versions cannot be compared.
    pub const VERSION: u32 = 1;
}

impl std::fmt::Display for StateDigest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// The rows of one table that are hashed.
struct Section {
    table: &'static str,
    /// The primary key, by which a step resumes.
    key: &'static [&'static str],
    /// Starts with a tag. Empty for a table that is read only to verify its checksums.
    columns: &'static str,
    filter: &'static str,
}

const PINNED: &str =
    "'pinned', key, revision, mod_revision, create_revision, version, lease, $value";

const IS_PINNED: &str = "revision <= $horizon AND version > 0 AND EXISTS \
    (SELECT 1 FROM pin p WHERE p.revision >= t.mod_revision AND p.revision < t.revision)";

// `part` and `ended_lease` differ between healthy replicas after an upgrade or a snapshot.
const SECTIONS: &[Section] = &[
    Section {
        table: "register",
        key: &["one"],
        columns: "'register', revision, horizon, clock_ms, applied_index, applied_marker, \
                  membership_index, membership_marker, membership, lease_grants, abort_floor_ms",
        filter: "1",
    },
    Section {
        table: "current",
        key: &["key"],
        columns: "'current', key, mod_revision, create_revision, version, lease, $value",
        filter: "version > 0 OR mod_revision > $horizon",
    },
    // A replica that had already compacted a key's deletion recorded that there was no row. The
    // `+` keeps SQLite from starting each step at the horizon.
    Section {
        table: "undo",
        key: &["revision", "key"],
        columns: "'undo', revision, key, deletes, \
                  iif(version > 0 OR mod_revision > $horizon, mod_revision, 0), \
                  create_revision, version, lease, $value",
        filter: "+revision > $horizon",
    },
    Section { table: "undo", key: &["revision", "key"], columns: PINNED, filter: IS_PINNED },
    Section { table: "pinned", key: &["key", "revision"], columns: PINNED, filter: IS_PINNED },
    Section { table: "pin", key: &["revision", "lease"], columns: "'pin', *", filter: "1" },
    Section { table: "lease", key: &["lease"], columns: "'lease', *", filter: "1" },
    Section { table: "leased", key: &["lease", "key"], columns: "'leased', *", filter: "1" },
    Section { table: "txn", key: &["id"], columns: "'txn', *", filter: "1" },
    Section { table: "part", key: &["revision", "id"], columns: "", filter: "1" },
    Section { table: "ended_lease", key: &["lease"], columns: "", filter: "1" },
];

impl Section {
    fn query(&self, horizon: i64, resumes: bool) -> String {
        let Self { table, columns, filter, .. } = self;
        let (key, places) = (self.key.join(", "), vec!["?"; self.key.len()].join(", "));
        let after = if resumes { format!("({key}) > ({places})") } else { "1".to_owned() };
        let columns = if columns.is_empty() { "NULL" } else { columns };
        format!(
            "SELECT {key}, {columns} FROM {table} t WHERE ({filter}) AND {after} ORDER BY {key}"
        )
        .replace("$horizon", &horizon.to_string())
        .replace(
            "$value",
            &format!(
                "coalesce({}, (SELECT value FROM large_value WHERE id = large))",
                undo_value_sql()
            ),
        )
    }
}

/// One read transaction on the on-disk state, and how much of it has been hashed.
pub(super) struct Scanner {
    connection: Connection,
    _permit: ConnectionPermit,
    horizon: i64,
    sections: &'static [Section],
    /// The key of the last row that was hashed in the first section.
    after: Vec<Value>,
    sum: u128,
}

/// A [`Scanner`]'s position, as the upkeep record stores it.
#[derive(Serialize, Deserialize)]
struct ScanPosition {
    sections_done: usize,
    after: Vec<KeyColumn>,
}

#[derive(Serialize, Deserialize)]
enum KeyColumn {
    Integer(i64),
    Blob(Vec<u8>),
}

impl Scanner {
    fn position(&self) -> Option<Vec<u8>> {
        let column = |value: &Value| match value {
            Value::Integer(number) => Some(KeyColumn::Integer(*number)),
            Value::Blob(bytes) => Some(KeyColumn::Blob(bytes.clone())),
            _ => None,
        };
        let after = self.after.iter().map(column).collect::<Option<_>>()?;
        let sections_done = SECTIONS.len() - self.sections.len();
        codec::encode(&ScanPosition { sections_done, after }).ok().map(Vec::from)
    }

    /// Skips the rows up to a position, unless it does not fit this version's sections.
    fn skip_to(&mut self, position: &[u8]) {
        let Ok(ScanPosition { sections_done, after }) = codec::decode(position) else { return };
        let sections = SECTIONS.get(sections_done..).unwrap_or_default();
        if sections.first().is_some_and(|section| section.key.len() == after.len()) {
            let value = |column| match column {
                KeyColumn::Integer(number) => Value::Integer(number),
                KeyColumn::Blob(bytes) => Value::Blob(bytes),
            };
            (self.sections, self.after) = (sections, after.into_iter().map(value).collect());
        }
    }

    /// Fixes the state that the on-disk state has now.
    fn begin(core: &StateCore) -> Result<Self, StateError> {
        let _permit = core.connections.permit()?;
        let connection = core.open_reader(&core.disk().path)?;
        connection.execute_batch("BEGIN").map_err(from_sql)?;
        let horizon = connection.query_row("SELECT horizon FROM register", [], |row| row.get(0));
        let horizon = horizon.map_err(from_sql)?;
        // The state's cache would hide damage of the file.
        KeyRuns::new().expose(&connection).map_err(from_sql)?;
        Ok(Self { connection, _permit, horizon, sections: SECTIONS, after: Vec::new(), sum: 0 })
    }

    fn step(&mut self) -> Result<Option<StateDigest>, StateError> {
        let mut bytes = 0;
        while let Some(section) = self.sections.first() {
            if !self.scan(section, &mut bytes).map_err(from_sql)? {
                return Ok(None);
            }
            (self.sections, self.after) = (&self.sections[1..], Vec::new());
        }
        // `results_bytes` is left out, because every start recomputes it.
        for (client, session) in load_sessions(&self.connection)? {
            let row = codec::encode(&(client, session.floor, session.used_ms, session.results));
            let row = row.map_err(|error| StateError::Io(error.to_string()))?;
            self.sum = self.sum.wrapping_add(hash(&row));
        }
        Ok(Some(StateDigest(self.sum.to_be_bytes())))
    }

    /// Returns whether the section is finished.
    fn scan(&mut self, section: &Section, bytes: &mut usize) -> rusqlite::Result<bool> {
        let query = section.query(self.horizon, !self.after.is_empty());
        let mut select = self.connection.prepare_cached(&query)?;
        let columns = section.key.len()..select.column_count();
        let mut rows = select.query(params_from_iter(&self.after))?;
        let mut encoded = Vec::new();
        while let Some(row) = rows.next()? {
            encoded.clear();
            columns.clone().try_for_each(|column| encode(row, column, &mut encoded))?;
            if !section.columns.is_empty() {
                self.sum = self.sum.wrapping_add(hash(&encoded));
            }
            *bytes += encoded.len().max(64);
            if *bytes >= STEP_BYTES {
                let key = (0..section.key.len()).map(|column| row.get(column));
                self.after = key.collect::<Result<_, _>>()?;
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn encode(row: &Row<'_>, column: usize, out: &mut Vec<u8>) -> rusqlite::Result<()> {
    let (tag, number, bytes): (u8, u64, &[u8]) = match row.get_ref(column)? {
        ValueRef::Null => (0, 0, &[]),
        ValueRef::Integer(number) => (1, number.cast_unsigned(), &[]),
        ValueRef::Real(number) => (2, number.to_bits(), &[]),
        ValueRef::Text(bytes) => (3, bytes.len() as u64, bytes),
        ValueRef::Blob(bytes) => (4, bytes.len() as u64, bytes),
    };
    out.push(tag);
    out.extend_from_slice(&number.to_le_bytes());
    out.extend_from_slice(bytes);
    Ok(())
}

fn hash(row: &[u8]) -> u128 {
    blake3::hash(row).as_bytes().first_chunk().map_or(0, |half| u128::from_le_bytes(*half))
}

/// A digest that waits for the flush thread to write its state.
pub(super) struct PendingDigest {
    pub(super) applied: AppliedState,
    reply: oneshot::Sender<Result<Scanner, StateError>>,
}

impl PendingDigest {
    /// Starts the scan after the last flush that it needs, or reports that flush's failure.
    pub(super) fn start(self, core: &StateCore, flushed: Result<(), StateError>) {
        let scanner = flushed.and_then(|()| {
            if core.memtable.read().flushed != self.applied {
                return Err(StateError::Stopped("the state to compare was replaced".to_owned()));
            }
            Scanner::begin(core)
        });
        // The caller may have gone.
        let _ = self.reply.send(scanner.map_err(|error| core.note_error(error)));
    }
}

impl SqliteStateMachine {
    /// Fixes the state of a digest without waiting for a running flush, which can take seconds.
    /// All replicas do this at the same entry, so waiting would stall the whole group.
    pub(super) async fn freeze_for_digest(&self) -> Result<DigestScan, StateError> {
        let is_queued = self.core.memtable.read().queued.is_some();
        if is_queued || self.core.pending_digest.lock().is_some() {
            self.ask_flush(FlushJob::Barrier).await?;
        }
        let (reply, scanner) = oneshot::channel();
        self.between_entries(|core, applier| {
            let mut memtable = core.memtable.write();
            applier.freeze_or_queue(core, &mut memtable);
            let applied = memtable.registers.applied.clone();
            *core.pending_digest.lock() = Some(PendingDigest { applied, reply });
            Ok(())
        })
        .await?;
        Ok(DigestScan::new(self.core.clone(), scanner))
    }
}

/// The computation of a [`StateDigest`] in short steps, which the caller paces.
pub struct DigestScan {
    /// Yields the scanner once the flush thread has written the state that it is to read.
    pending: Option<oneshot::Receiver<Result<Scanner, StateError>>>,
    /// Dropped before the core, whose own connection must be the last to close.
    scanner: Option<Scanner>,
    core: Arc<StateCore>,
    is_urgent: bool,
    is_resumable: bool,
}

impl DigestScan {
    fn new(core: Arc<StateCore>, pending: oneshot::Receiver<Result<Scanner, StateError>>) -> Self {
        Self { pending: Some(pending), scanner: None, core, is_urgent: false, is_resumable: false }
    }

    /// Makes the scan continue one that an earlier process left unfinished. It then only checks
    /// pages, and its digest cannot be compared.
    #[doc(hidden)]
    #[must_use]
    pub fn resumable(self) -> Self {
        Self { is_resumable: true, ..self }
    }

    /// Hashes the next rows, and returns the digest after the last ones.
    ///
    /// # Errors
    /// `Corrupt` if the state is damaged. The scan cannot continue after an error.
    pub async fn step(&mut self) -> Result<Option<StateDigest>, StateError> {
        if let Some(pending) = self.pending.take() {
            let scanner = self.scanner.insert(pending.await.map_err(|_| stopped())??);
            let position = self.core.upkeep.scan_position().filter(|_| self.is_resumable);
            position.inspect(|position| scanner.skip_to(position));
        }
        let (mut scanner, core) = (self.scanner.take().ok_or_else(stopped)?, self.core.clone());
        let step = move || {
            // Ends the scan of a state that is closing.
            drop(core.connections.permit()?);
            let digest = scanner.step().map_err(|error| core.note_error(error))?;
            let limit =
                core.size.lock().total_bytes.clamp(URGENT_WAL_BYTES_MIN, URGENT_WAL_BYTES_MAX);
            let is_urgent = core.wal_bytes() >= limit;
            Ok((digest.is_none().then_some(scanner), is_urgent, digest))
        };
        let digest;
        (self.scanner, self.is_urgent, digest) =
            runtime::spawn_blocking(step).await.unwrap_or_else(broken_task)?;
        let unfinished = self.scanner.as_ref().filter(|_| self.is_resumable);
        self.core.upkeep.set_scan_position(unfinished.and_then(Scanner::position));
        Ok(digest)
    }

    /// Returns whether the remaining steps should follow without pauses, because the scan holds
    /// back too much disk space.
    pub fn is_urgent(&self) -> bool {
        self.is_urgent
    }
}

impl std::fmt::Debug for DigestScan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DigestScan").field("group", &self.core.group).finish_non_exhaustive()
    }
}
