//! Prometheus' standard metrics of a process, from Linux's `/proc`. Other systems have none.

use std::fs;
use std::time::Duration;

use aspen_core::runtime;
use rustix::process::{Resource, getrlimit};

use super::prometheus::Family;

/// `/proc` counts time in hundredths of a second, whatever the kernel's own tick.
const TICK_MS: u64 = 10;

/// Fields of `/proc/self/stat`, numbered as in proc(5).
const AFTER_NAME: usize = 3;
const USER_TICKS: usize = 14;
const SYSTEM_TICKS: usize = 15;
const START_TICKS: usize = 22;

pub(super) async fn families() -> Vec<Family> {
    runtime::spawn_blocking(read).await.ok().flatten().unwrap_or_default()
}

fn read() -> Option<Vec<Family>> {
    let [own, status, system] = ["/proc/self/stat", "/proc/self/status", "/proc/stat"]
        .map(|path| fs::read_to_string(path).unwrap_or_default());
    // The program's name may contain spaces and parentheses.
    let ms = |field| Some(number(own.rsplit_once(')')?.1, field - AFTER_NAME)? * TICK_MS);
    let bytes = |label| Some(number(status.split_once(label)?.1, 0)? * 1_024);
    let cpu = Duration::from_millis(ms(USER_TICKS)? + ms(SYSTEM_TICKS)?);
    let start_s = number(system.split_once("btime")?.1, 0)? + ms(START_TICKS)? / 1_000;
    let files = fs::read_dir("/proc/self/fd").ok()?.count();
    let files_max = getrlimit(Resource::Nofile).current.map_or(f64::MAX, |limit| limit as f64);
    Some(vec![
        Family::seconds("process_cpu_seconds", "User and system CPU time.", cpu),
        Family::gauge("process_resident_memory_bytes", "Resident memory.", bytes("VmRSS:")?),
        Family::gauge("process_virtual_memory_bytes", "Virtual memory.", bytes("VmSize:")?),
        Family::gauge("process_start_time_seconds", "The start, as Unix time.", start_s),
        Family::gauge("process_open_fds", "Open file descriptors.", files),
        Family::gauge("process_max_fds", "Their limit.", files_max),
    ])
}

fn number(text: &str, index: usize) -> Option<u64> {
    text.split_whitespace().nth(index)?.parse().ok()
}
