//! Disk guard: refuses puts while there is still room for deletes, and for all that the node owes.

mod admission;
mod cost;
#[cfg(not(madsim))]
mod file_system;
mod recent_result;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
#[cfg(not(madsim))]
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use aspen_core::{GroupId, runtime};
use aspen_raft::RaftHost;
use aspen_storage::StateError;
use aspen_storage::state::DiskAccount;

pub(crate) use self::admission::DiskAdmission;
pub(crate) use self::cost::Cost;
pub(crate) use self::recent_result::RecentResult;

/// How long a report waits for sizes: half of the time that another node waits for the report.
const SIZES_TIMEOUT: Duration = Duration::from_millis(500);

/// With less room, the disk is checked at least this often. A follower admits no writes, so only
/// its checks notice them.
const SHORT_ROOM_BYTES: i64 = 2 << 30;
const SHORT_CHECK_INTERVAL: Duration = Duration::from_millis(250);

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

    /// Returns the sizes by which writes are admitted. Without them, only the percentage counts.
    #[doc(hidden)]
    fn space(&self) -> Option<DiskSpace> {
        None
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

/// The size of a disk, and its free part, in bytes.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
#[allow(missing_docs, reason = "as in `DiskUsage`")]
pub struct DiskSpace {
    pub size_bytes: u64,
    pub free_bytes: u64,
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

    fn space(&self) -> Option<DiskSpace> {
        file_system::space(&self.path).ok().filter(|space| space.size_bytes > 0)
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
    account: Arc<DiskAccount>,
    /// What was free, and what the states owed, at the last measurement.
    measured_free: AtomicI64,
    owed_bytes: AtomicU64,
    /// Whether the free space was down to the reserve, even after settling.
    is_at_reserve: AtomicBool,
    /// Whether a flush has found no space. A quota shows in no other way.
    is_refusing_flushes: AtomicBool,
    logged_level: parking_lot::Mutex<DiskLevel>,
    settling: tokio::sync::Mutex<()>,
    settlements: AtomicU64,
    state_sizes: RecentResult<BTreeMap<GroupId, u64>>,
    usage: RecentResult<Option<DiskUsage>>,
}

/// The guard's `used_percent` before its first check.
const UNMEASURED: u8 = u8::MAX;

impl DiskGuard {
    /// A guard that has not checked the disk yet.
    pub(crate) fn new(probe: Arc<dyn DiskProbe>, limits: DiskLimits, host: &RaftHost) -> Self {
        let state_sizes = RecentResult::new(Duration::ZERO, SIZES_TIMEOUT);
        let usage = RecentResult::new(Duration::ZERO, SIZES_TIMEOUT);
        Self {
            probe,
            limits,
            used_percent: AtomicU8::new(UNMEASURED),
            account: host.disk_account(),
            measured_free: i64::MAX.into(),
            owed_bytes: 0.into(),
            is_at_reserve: false.into(),
            is_refusing_flushes: false.into(),
            logged_level: DiskLevel::Normal.into(),
            settling: Default::default(),
            settlements: 0.into(),
            state_sizes,
            usage,
        }
    }

    /// Checks the disk, and returns the time until the next check.
    pub(crate) async fn check(&self, host: &RaftHost, interval: Duration) -> Duration {
        self.measure(host).await;
        let (room, owed) = (self.account.room(), self.owed_bytes.load(Ordering::Relaxed));
        let depends_on_debts = |limit: i64| room < limit && owed >= limit.abs_diff(room);
        if [self.account.full_below(), 2 * self.account.floor()].into_iter().any(depends_on_debts) {
            self.settle(host).await;
        }
        self.update_level(host);
        if room < SHORT_ROOM_BYTES { interval.min(SHORT_CHECK_INTERVAL) } else { interval }
    }

    /// Asks on a blocking thread, since a file system may hang.
    async fn measure(&self, host: &RaftHost) {
        let (measurement, probe) = (self.account.begin(), self.probe());
        let owed = host.groups().iter().map(|group| group.state().files().owed_bytes()).sum();
        let asked = runtime::spawn_blocking(move || Ok((probe.used_percent()?, probe.space())));
        match asked.await.flatten() {
            Ok((percent, space)) => {
                self.used_percent.store(percent, Ordering::Relaxed);
                self.owed_bytes.store(owed, Ordering::Relaxed);
                if let Some(space) = space.filter(|_| !runtime::planted("only-percentage-counts")) {
                    self.account.update(measurement, owed, space.free_bytes, space.size_bytes);
                    let free = i64::try_from(space.free_bytes).unwrap_or(i64::MAX);
                    self.measured_free.store(free, Ordering::Relaxed);
                }
            }
            Err(error) => tracing::warn!(%error, "failed to query free disk space"),
        }
    }

    fn free_bytes(&self) -> i64 {
        self.measured_free.load(Ordering::Relaxed)
    }

    fn update_level(&self, host: &RaftHost) {
        // What is owed is an overestimate, so it holds up writes but makes no disk full.
        let free = self.free_bytes();
        self.is_at_reserve.store(free < self.account.full_below(), Ordering::Relaxed);
        let mut failures =
            host.groups().into_iter().map(|group| group.state().files().flush_failure());
        let is_refusing = failures.any(|it| matches!(it, Some(StateError::DiskFull(_))));
        self.is_refusing_flushes.store(is_refusing, Ordering::Relaxed);
        let (level, percent) = (self.level(), self.used_percent());
        host.set_disk_full(level == DiskLevel::Full);
        host.set_disk_room(free.max(0).cast_unsigned());
        match level {
            _ if std::mem::replace(&mut *self.logged_level.lock(), level) == level => {}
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
        let reserve = usage.size_bytes / 100 * reserve_percent;
        usage.free_bytes.saturating_sub(reserve.max(self.account.reserve().cast_unsigned()))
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
            _ if self.is_at_reserve.load(Ordering::Relaxed) => DiskLevel::Full,
            _ if self.is_refusing_flushes.load(Ordering::Relaxed) => DiskLevel::Full,
            percent if percent >= self.limits.refuse_percent => DiskLevel::Full,
            percent if percent >= self.limits.warn_percent => DiskLevel::Warning,
            // A small disk reaches its reserve before the percentage.
            _ if self.free_bytes() < self.account.reserve() * 3 / 2 => DiskLevel::Warning,
            _ => DiskLevel::Normal,
        }
    }
}
