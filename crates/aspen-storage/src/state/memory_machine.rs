//! A state machine in memory.

mod disk;
mod snapshot;

use std::path::PathBuf;
use std::sync::Arc;

use aspen_core::runtime::watch;
use aspen_core::{
    Access, GroupId, Key, LeaseId, LockHeld, PartsReply, PartsRequest, ReadConflict, ReadReply,
    Reply, Revision, ScanPage, ScanRequest, SqlError, SqlReply, SqlRequest, Validation, runtime,
};
use async_trait::async_trait;

pub use disk::MemoryDisk;
use disk::{DiskHandle, DiskState};

use super::apply::{self, apply_batch, log_batch};
use super::sqlite::Versions;
use super::{
    AppliedState, Changes, ChangesRequest, Entry, EntryPayload, LeaseFeed, LeaseTerms, LeasedKeys,
    MemorySql, SnapshotFile, StateError, StateFiles, StateIntegrity, StateLeases, StateLocks,
    StateMachine, StateSnapshots, Tables, Version,
};

/// A [`StateMachine`] over [`MemoryTables`](super::MemoryTables).
///
/// What it applies is durable at once, on a [`MemoryDisk`]: a replica that restarts opens the same
/// disk again and continues from there. Snapshots are real files.
#[derive(Debug)]
pub struct MemoryStateMachine {
    handle: Arc<DiskHandle>,
    leases: LeaseFeed,
    sql: MemorySql,
}

impl MemoryStateMachine {
    /// An empty state machine on a disk of its own, with snapshot files in `dir`.
    pub fn new(group: GroupId, dir: impl Into<PathBuf>) -> Arc<Self> {
        Self::open(&MemoryDisk::new(group, dir))
    }

    /// The state machine of a disk. It takes the disk over from the machine that had it before,
    /// which stops like a crashed process.
    pub fn open(disk: &MemoryDisk) -> Arc<Self> {
        Arc::new(Self {
            handle: Arc::new(disk.open()),
            leases: LeaseFeed::default(),
            sql: MemorySql::default(),
        })
    }

    /// Its disk, to open again after a restart.
    pub fn disk(&self) -> MemoryDisk {
        self.handle.disk().clone()
    }

    /// Does file work on a thread for blocking work.
    async fn blocking<R: Send + 'static>(
        &self,
        work: impl FnOnce(&DiskHandle) -> Result<R, StateError> + Send + 'static,
    ) -> Result<R, StateError> {
        let handle = self.handle.clone();
        runtime::spawn_blocking(move || work(&handle))
            .await
            .map_err(|error| StateError::Stopped(error.to_string()))?
    }
}

/// Applies one entry and returns its replies.
fn apply_entry(state: &mut DiskState, entry: Entry) -> Result<Vec<Reply>, StateError> {
    let replies = match entry.payload {
        EntryPayload::Blank => Vec::new(),
        EntryPayload::Batch(bytes) => {
            let batch = log_batch::decode(&bytes)
                .map_err(|error| StateError::Corrupt(format!("log entry: {error}")))?;
            apply_batch(&mut state.tables, batch)?
        }
        EntryPayload::Membership(bytes) => {
            state.applied.membership = Some((entry.position.clone(), bytes));
            Vec::new()
        }
    };
    state.applied.position = Some(entry.position);
    Ok(replies)
}

#[async_trait]
impl StateMachine for MemoryStateMachine {
    fn applied(&self) -> AppliedState {
        self.handle.peek().applied.clone()
    }

    fn revision(&self) -> Revision {
        self.handle.peek().tables.group().revision
    }

    fn horizon(&self) -> Revision {
        self.handle.peek().tables.group().horizon
    }

    async fn apply(&self, entries: Vec<Entry>) -> Result<Vec<Vec<Reply>>, StateError> {
        let mut state = self.handle.state_mut()?;
        let replies = entries.into_iter().map(|entry| apply_entry(&mut state, entry)).collect();
        self.handle.announce(&state);
        let ended = state.tables.group_mut().leases.take_ended();
        state.ended_ttls.extend(ended);
        let group = state.tables.group_mut();
        self.leases.feed(&group.leases.take_changes());
        // Not needed: readers look at the table itself.
        drop((group.transactions.take_changes(), group.transactions.take_parts()));
        replies
    }

    async fn read(
        &self,
        requests: Vec<(Vec<Key>, Option<Revision>)>,
    ) -> Vec<Result<ReadReply, StateError>> {
        match self.handle.state() {
            Ok(state) => {
                requests.into_iter().map(|(keys, at)| state.tables.read(&keys, at)).collect()
            }
            Err(error) => requests.iter().map(|_| Err(error.clone())).collect(),
        }
    }

    async fn scan(
        &self,
        request: ScanRequest,
        at: Option<Revision>,
    ) -> Result<ScanPage, StateError> {
        self.handle.state()?.tables.scan(&request, at)
    }

    fn is_restoring_whole(&self) -> bool {
        self.handle.peek().tables.group().leases.is_restoring_whole()
    }

    fn resize_number(&self) -> Option<u64> {
        self.handle.peek().tables.group().leases.resize_number()
    }

    async fn sql(&self, request: SqlRequest) -> Result<SqlReply, SqlError> {
        request.validate()?;
        let handle = self.handle.clone();
        let copy = move || {
            let tables = &handle.state()?.tables;
            let each = |(key, versions): (&Key, &Vec<Version>)| {
                versions.iter().map(|version| (key.clone(), version.clone())).collect::<Vec<_>>()
            };
            let (revision, horizon) = (tables.group().revision, tables.group().horizon);
            Ok(Versions { revision, horizon, versions: tables.versions().flat_map(each).collect() })
        };
        self.sql.answer_over(request, copy).await
    }

    async fn changes(&self, request: ChangesRequest) -> Result<Changes, StateError> {
        self.handle.state()?.tables.changes(&request)
    }

    fn revisions(&self) -> watch::Receiver<Revision> {
        self.handle.revisions()
    }

    async fn flush(&self) -> Result<AppliedState, StateError> {
        Ok(self.handle.state()?.applied.clone())
    }

    fn flushed(&self) -> AppliedState {
        self.applied()
    }

    async fn close(&self) -> Result<(), StateError> {
        self.handle.close();
        Ok(())
    }

    fn locks(&self) -> &dyn StateLocks {
        self
    }

    fn leases(&self) -> &dyn StateLeases {
        self
    }

    fn snapshots(&self) -> &dyn StateSnapshots {
        self
    }

    fn integrity(&self) -> &dyn StateIntegrity {
        self
    }

    fn files(&self) -> &dyn StateFiles {
        self
    }
}

#[async_trait]
impl StateLocks for MemoryStateMachine {
    fn lock_on(
        &self,
        accesses: &mut dyn Iterator<Item = Access>,
        prepares: u64,
    ) -> Option<LockHeld> {
        let state = self.handle.peek();
        state.tables.group().transactions.locks().check_first(prepares, accesses).err()
    }

    fn clean_revision(&self, accesses: &[Access]) -> Result<Revision, LockHeld> {
        let state = self.handle.peek();
        let group = state.tables.group();
        group.transactions.locks().check(accesses.iter().cloned()).map(|()| group.revision)
    }

    fn prepares(&self) -> u64 {
        self.handle.peek().tables.group().transactions.locks().prepares()
    }

    fn prepared_transactions(&self) -> usize {
        self.handle.peek().tables.group().transactions.locks().len()
    }

    fn held_transactions(&self) -> Vec<LockHeld> {
        self.handle.peek().tables.group().transactions.locks().held()
    }

    fn future_outcomes(&self, after_ms: u64, id: aspen_core::TransactionId) -> usize {
        let state = self.handle.peek();
        let group = state.tables.group();
        let (clock_ms, table) = (group.clock_ms, &group.transactions);
        let is_ahead = id.begun_ms > clock_ms.max(table.floor_ms().saturating_add(1));
        if is_ahead { table.locks().outcomes_after(after_ms.max(clock_ms)) } else { 0 }
    }

    async fn validate(
        &self,
        reads: Vec<ReadConflict>,
        prepares: u64,
    ) -> Result<Validation, StateError> {
        apply::validate(&self.handle.state()?.tables, &reads, prepares)
    }

    async fn parts(&self, request: PartsRequest) -> Result<PartsReply, StateError> {
        self.handle.state()?.tables.group().transactions.list_parts(&request)
    }
}

#[async_trait]
impl StateLeases for MemoryStateMachine {
    fn pinning_leases(&self) -> Vec<LeaseId> {
        self.handle.peek().tables.group().pins.iter().map(|(_, lease)| lease).collect()
    }

    fn lease_feed(&self) -> &LeaseFeed {
        &self.leases
    }

    fn has_private(&self) -> bool {
        self.handle.peek().tables.group().leases.has_private()
    }

    async fn all(&self) -> Result<Vec<(LeaseId, LeaseTerms)>, StateError> {
        let state = self.handle.state()?;
        Ok(state.tables.group().leases.iter().map(|(lease, it)| (*lease, it.terms)).collect())
    }

    async fn granted_ttls(&self, leases: Vec<LeaseId>) -> Result<Vec<Option<u64>>, StateError> {
        let state = self.handle.state()?;
        let in_force = |lease: &LeaseId| state.tables.group().leases.exported_ttl_ms(*lease);
        Ok(leases.iter().map(|it| in_force(it).or(state.ended_ttls.get(it).copied())).collect())
    }

    async fn leased(
        &self,
        lease: LeaseId,
        keys_max: usize,
    ) -> Result<Option<LeasedKeys>, StateError> {
        let state = self.handle.state()?;
        let Some(granted) = state.tables.group().leases.get(&lease) else { return Ok(None) };
        let keys = state.tables.leased(lease, keys_max)?;
        Ok(Some(LeasedKeys { count: granted.keys, keys }))
    }
}

#[async_trait]
impl StateSnapshots for MemoryStateMachine {
    async fn build_snapshot(&self) -> Result<SnapshotFile, StateError> {
        self.blocking(snapshot::build).await
    }

    async fn latest_snapshot(&self) -> Result<Option<SnapshotFile>, StateError> {
        Ok(self.handle.state()?.snapshots.first().cloned())
    }

    fn incoming_path(&self) -> PathBuf {
        self.handle.fresh_path("incoming")
    }

    async fn install_snapshot(&self, path: PathBuf) -> Result<AppliedState, StateError> {
        let installed = self.blocking(move |handle| snapshot::install(handle, &path)).await;
        self.leases.replaced();
        installed
    }
}

#[async_trait]
impl StateIntegrity for MemoryStateMachine {
    async fn check_integrity(&self) -> Result<Vec<String>, StateError> {
        Ok(self.handle.state()?.tables.check_integrity())
    }
}

impl StateFiles for MemoryStateMachine {}

#[cfg(test)]
mod tests;
