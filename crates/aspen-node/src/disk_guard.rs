//! Disk guard: refuses puts before the disk under the data directory is full.

#[cfg(not(madsim))]
mod file_system;
mod recent_result;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
#[cfg(not(madsim))]
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use aspen_core::{Command, GroupId, Operation, WriteError, WriteFailure};

pub(crate) use self::recent_result::RecentResult;

/// How long a report waits for sizes: half of the time that another node waits for the report.
const SIZES_TIMEOUT: Duration = Duration::from_millis(500);

/// How many bytes a transaction that deletes may store on a full disk. Layers mark what they remove
/// first, and keep counts.
const REMOVAL_MARK_BYTES_MAX: usize = 4 * 1024;

/// Tells how full a disk is.
pub trait DiskProbe: Send + Sync + 'static {
    /// The part in use, in percent rounded up.
    ///
    /// # Errors
    /// When it cannot be told; the last answer stays in force.
    fn used_percent(&self) -> std::io::Result<u8>;

    /// The sizes in bytes, for the metrics; `None` when they are unknown.
    ///
    /// # Errors
    /// When they cannot be told; the metrics lack them then.
    fn usage(&self) -> std::io::Result<Option<DiskUsage>> {
        Ok(None)
    }

    /// What the state of a group takes, in bytes; 0 when that is unknown.
    fn state_bytes(&self, _group: GroupId) -> u64 {
        0
    }

    /// Writes a few bytes durably, to find out whether the disk takes them. By default it does.
    ///
    /// # Errors
    /// When the disk does not; the node is reported as unhealthy then.
    fn try_write(&self) -> std::io::Result<()> {
        Ok(())
    }
}

/// The sizes of a disk and of what a node keeps there, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    /// What the node could use if nothing were stored.
    pub size_bytes: u64,
    /// What it can still use.
    pub free_bytes: u64,
    /// What its log takes.
    pub log_bytes: u64,
    /// What its state and snapshots take.
    pub state_bytes: u64,
}

/// Asks the file system that holds a directory.
#[cfg(not(madsim))]
pub(crate) struct FileSystemProbe {
    path: PathBuf,
}

#[cfg(not(madsim))]
impl FileSystemProbe {
    /// Looks at the disk under `path`.
    pub(crate) fn new(path: &Path) -> Self {
        Self { path: path.to_owned() }
    }
}

#[cfg(not(madsim))]
impl DiskProbe for FileSystemProbe {
    fn used_percent(&self) -> std::io::Result<u8> {
        let disk = rustix::fs::statvfs(&self.path)?;
        Ok(percent(disk.f_blocks - disk.f_bfree, disk.f_bavail))
    }

    fn usage(&self) -> std::io::Result<Option<DiskUsage>> {
        file_system::usage(&self.path).map(Some)
    }

    fn state_bytes(&self, group: GroupId) -> u64 {
        file_system::state_bytes(&self.path, group)
    }

    fn try_write(&self) -> std::io::Result<()> {
        file_system::try_write(&self.path)
    }
}

/// Used blocks as a part of those that we could use: what is reserved for the system's
/// administrator counts neither as used nor as free, as in `df`.
#[cfg(not(madsim))]
fn percent(used: u64, available: u64) -> u8 {
    let total = used.saturating_add(available).max(1);
    let percent = (u128::from(used) * 100).div_ceil(u128::from(total));
    u8::try_from(percent).unwrap_or(100)
}

/// How full the disk may become.
#[derive(Clone, Copy, Debug)]
pub struct DiskLimits {
    /// The use from which on the node warns.
    pub warn_percent: u8,
    /// The use from which on puts are refused.
    pub refuse_percent: u8,
}

/// How full the disk is, compared with the limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DiskLevel {
    Normal,
    Warning,
    Full,
}

/// The result of the last check of the disk, and the decision that follows from it.
pub(crate) struct DiskGuard {
    probe: Arc<dyn DiskProbe>,
    limits: DiskLimits,
    used_percent: AtomicU8,
    state_sizes: RecentResult<BTreeMap<GroupId, u64>>,
    usage: RecentResult<Option<DiskUsage>>,
}

/// The guard's `used_percent` before its first check.
const UNMEASURED: u8 = u8::MAX;

impl DiskGuard {
    /// A guard that has not checked the disk yet.
    pub(crate) fn new(probe: Arc<dyn DiskProbe>, limits: DiskLimits) -> Self {
        let state_sizes = RecentResult::new(Duration::ZERO, SIZES_TIMEOUT);
        let usage = RecentResult::new(Duration::ZERO, SIZES_TIMEOUT);
        Self { probe, limits, used_percent: AtomicU8::new(UNMEASURED), state_sizes, usage }
    }

    /// Checks the disk and logs a change of level. Blocks for as long as the file system does.
    pub(crate) fn check(&self) {
        let before = self.level();
        match self.probe.used_percent() {
            Ok(percent) => self.used_percent.store(percent, Ordering::Relaxed),
            Err(error) => return tracing::warn!(%error, "failed to query free disk space"),
        }
        let (level, percent) = (self.level(), self.used_percent());
        match level {
            _ if level == before => {}
            DiskLevel::Normal => tracing::info!(percent, "disk has room again"),
            DiskLevel::Warning => tracing::warn!(percent, "disk is filling up; free some space"),
            DiskLevel::Full => tracing::error!(percent, "disk is nearly full; puts are refused"),
        }
    }

    /// What tells the state of the disk.
    pub(crate) fn probe(&self) -> Arc<dyn DiskProbe> {
        self.probe.clone()
    }

    /// Returns the bytes that the states of groups take, or nothing while the disk hangs.
    /// Concurrent calls share the result of the first.
    pub(crate) async fn state_sizes(&self, groups: Vec<GroupId>) -> BTreeMap<GroupId, u64> {
        let probe = self.probe();
        let size = move |group| (group, probe.state_bytes(group));
        self.state_sizes.get(|| groups.into_iter().map(size).collect()).await.unwrap_or_default()
    }

    /// Returns the disk's sizes, or `None` if they are unknown or the disk hangs.
    pub(crate) async fn usage(&self) -> Option<DiskUsage> {
        let probe = self.probe();
        self.usage.get(move || probe.usage().ok().flatten()).await.flatten()
    }

    /// Returns how much more can be stored before puts are refused.
    pub(crate) fn room_bytes(&self, usage: &DiskUsage) -> u64 {
        let reserve_percent = u64::from(100_u8.saturating_sub(self.limits.refuse_percent));
        usage.free_bytes.saturating_sub(usage.size_bytes / 100 * reserve_percent)
    }

    /// How full the disk was, in percent; 0 before the first check.
    pub(crate) fn used_percent(&self) -> u8 {
        self.measured_percent().unwrap_or(0)
    }

    pub(crate) fn measured_percent(&self) -> Option<u8> {
        Some(self.used_percent.load(Ordering::Relaxed)).filter(|percent| *percent != UNMEASURED)
    }

    /// The same compared with the limits.
    pub(crate) fn level(&self) -> DiskLevel {
        match self.used_percent() {
            percent if percent >= self.limits.refuse_percent => DiskLevel::Full,
            percent if percent >= self.limits.warn_percent => DiskLevel::Warning,
            _ => DiskLevel::Normal,
        }
    }

    /// Refuses a command that could store more while the disk is nearly full. Deletes, compaction
    /// and sessions go on: they are what frees space, and cost little.
    pub(crate) fn admit(&self, command: &Command) -> Result<(), WriteError> {
        if stores(command) { self.require_room() } else { Ok(()) }
    }

    /// Fails while the disk is nearly full.
    pub(crate) fn require_room(&self) -> Result<(), WriteError> {
        if self.level() < DiskLevel::Full {
            return Ok(());
        }
        let percent = self.used_percent();
        Err(WriteError::not_applied(WriteFailure::DiskFull(format!(
            "the disk of this node is {percent} % full, {} % is the limit for puts \
             (disk_refuse_percent); deletes and reads go on",
            self.limits.refuse_percent
        ))))
    }
}

fn stores(command: &Command) -> bool {
    match command {
        Command::Transaction(transaction) => {
            grows(&transaction.success) || grows(&transaction.failure)
        }
        Command::Commit(step) => step.transaction().is_some_and(|part| grows(&part.success)),
        Command::Load(step) => !step.is_empty(),
        // A pin keeps revisions from being removed.
        Command::GrantLease { .. } | Command::PinRevision { .. } => true,
        Command::OpenSession { .. }
        | Command::Compact { .. }
        | Command::RevokeLease { .. }
        | Command::ExpireLeases { .. } => false,
    }
}

/// Whether operations store more than the marks and counts of a removal.
fn grows(operations: &[Operation]) -> bool {
    let stored = operations.iter().filter(|operation| operation.stores());
    let stored_bytes: usize = stored.map(Operation::len_bytes).sum();
    stored_bytes > 0 && (stored_bytes > REMOVAL_MARK_BYTES_MAX || !operations.iter().any(deletes))
}

fn deletes(operation: &Operation) -> bool {
    matches!(operation, Operation::Delete { .. } | Operation::DeleteRange { .. })
}
