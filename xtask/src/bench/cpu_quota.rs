//! CPU quotas for measured processes, in new cgroups. No existing cgroup's settings are changed.

use crate::failure::{Failure, Outcome};
use std::path::{Path, PathBuf};

const MOUNT: &str = "/sys/fs/cgroup";

/// Short, so that a throttled node resembles a slow machine rather than one that pauses.
const PERIOD_US: u32 = 20_000;

/// A cgroup. Dropping it removes it, so its processes must have ended by then.
pub(super) struct CpuQuota {
    dir: PathBuf,
    is_v2: bool,
}

impl CpuQuota {
    /// Creates a cgroup without a limit.
    pub(super) fn create(number: u64) -> Outcome<Self> {
        let failed = |error| Failure::of("cannot create a cgroup (needs Linux and root)", error);
        let own = std::fs::read_to_string("/proc/self/cgroup").map_err(failed)?;
        let v1 = own_v1_cgroup(&own);
        let is_v2 = v1.is_none();
        // In version 2, a cgroup that has processes cannot give quotas to its children.
        let parent = v1.unwrap_or_else(|| MOUNT.into());
        let dir = parent.join(format!("aspen-bench-{}-{number}", std::process::id()));
        std::fs::create_dir(&dir).map_err(failed)?;
        let quota = Self { dir, is_v2 };
        quota.limit(None).map(|()| quota)
    }

    /// Moves a process with all its threads into the cgroup.
    pub(super) fn add(&self, pid: u32) -> Outcome {
        self.write("cgroup.procs", &pid.to_string())
    }

    /// Sets or lifts the limit.
    pub(super) fn limit(&self, cores: Option<f64>) -> Outcome {
        let us = cores.map(|cores| format!("{:.0}", cores * f64::from(PERIOD_US)));
        if self.is_v2 {
            return self
                .write("cpu.max", &format!("{} {PERIOD_US}", us.as_deref().unwrap_or("max")));
        }
        self.write("cpu.cfs_period_us", &PERIOD_US.to_string())?;
        self.write("cpu.cfs_quota_us", us.as_deref().unwrap_or("-1"))
    }

    fn write(&self, file: &str, value: &str) -> Outcome {
        let path = self.dir.join(file);
        std::fs::write(&path, value).map_err(|error| Failure::of(path.display(), error))
    }
}

impl Drop for CpuQuota {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir(&self.dir) {
            eprintln!("cannot remove {}: {error}", self.dir.display());
        }
    }
}

/// Finds the CPU controller of version 1 in the text of `/proc/self/cgroup`.
fn own_v1_cgroup(own: &str) -> Option<PathBuf> {
    let mut lines = own.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"));
    let (_, path) = lines.find(|(names, _)| names.split(',').any(|name| name == "cpu"))?;
    Some(Path::new(MOUNT).join("cpu").join(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_is_used_only_if_it_has_the_cpu_controller() {
        let hybrid = "3:cpuset:/a\n2:cpu,cpuacct:/b/c\n0::/d\n";
        assert_eq!(own_v1_cgroup(hybrid), Some("/sys/fs/cgroup/cpu/b/c".into()));
        assert_eq!(own_v1_cgroup("3:cpuset:/a\n0::/d\n"), None);
    }
}
