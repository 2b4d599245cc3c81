//! A limit on the clusters that one test binary runs at a time.
//!
//! `cargo test` runs a test on every core, and clusters that share a core starve each other's
//! election timers. Under nextest every test has its own process, and test groups set the limit.

use parking_lot::{Condvar, Mutex};

const CORES_PER_CLUSTER: usize = 2;

static RUNNING: Mutex<usize> = Mutex::new(0);
static FINISHED: Condvar = Condvar::new();

struct Turn;

thread_local! {
    static TURN: Turn = Turn::wait();
}

/// Waits until there are cores for a cluster, and keeps them until the test's thread ends.
pub fn wait_for_cores() {
    TURN.with(|_| ());
}

impl Turn {
    fn wait() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let mut running = RUNNING.lock();
        FINISHED.wait_while(&mut running, |running| *running >= (cores / CORES_PER_CLUSTER).max(1));
        *running += 1;
        Self
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        *RUNNING.lock() -= 1;
        FINISHED.notify_one();
    }
}
