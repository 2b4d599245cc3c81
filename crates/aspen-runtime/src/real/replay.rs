//! Repeatable runs without the simulator.
//!
//! The randomness of one thread comes from a seed, and its wall clock follows the monotonic one,
//! which tests pause.

use std::cell::RefCell;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::Instant;

use crate::boot_instant::Suspends;

thread_local! {
    static REPLAY: RefCell<Option<Replay>> = const { RefCell::new(None) };
}

struct Replay {
    random: StdRng,
    start: Instant,
    wall_start: Duration,
    suspends: Suspends,
}

/// The wall-clock time at which a replay begins, since the epoch: not close to zero, which programs
/// never see.
const START: Duration = Duration::from_secs(1_600_000_000);

/// Runs `work` with this thread's randomness drawn from `seed`. For tests alone, since whoever
/// knows the seed can predict every random number. Call it within a runtime whose clock is paused,
/// so that the wall clock shows the same in every run too. Other threads are not affected, and
/// replays do not nest.
pub async fn replay<T>(seed: u64, work: impl Future<Output = T>) -> T {
    let (random, suspends) = (StdRng::seed_from_u64(seed), Suspends::default());
    let replay = Replay { random, start: Instant::now(), wall_start: START, suspends };
    REPLAY.set(Some(replay));
    let _end = End;
    work.await
}

/// Sets how far the wall clock of this thread's [`replay`] is ahead of the true time.
pub fn skew_replay_clock(ahead_ms: i64) {
    let start_ms = (START.as_millis() as u64).saturating_add_signed(ahead_ms);
    REPLAY.with_borrow_mut(|replay| {
        if let Some(replay) = replay {
            replay.wall_start = Duration::from_millis(start_ms);
        }
    });
}

/// Imitates a suspend in this thread's [`replay`]: time passes, but not for its timers.
pub fn suspend_replay(duration: Duration) {
    REPLAY.with_borrow_mut(|replay| {
        if let Some(Replay { suspends, .. }) = replay {
            *suspends =
                Suspends { total: suspends.total + duration, noticed: Some(Instant::now()) };
        }
    });
}

/// Ends the replay, whether its work ends or panics.
struct End;

impl Drop for End {
    fn drop(&mut self) {
        REPLAY.set(None);
    }
}

/// Fills the bytes if this thread replays.
pub(super) fn fill_random(bytes: &mut [u8]) -> bool {
    REPLAY.with_borrow_mut(|replay| {
        let random = replay.as_mut().map(|replay| &mut replay.random);
        random.map(|random| random.fill_bytes(bytes)).is_some()
    })
}

/// The time since the epoch if this thread replays.
pub(super) fn unix_time() -> Option<Duration> {
    REPLAY.with_borrow(|replay| {
        replay
            .as_ref()
            .map(|replay| replay.wall_start + replay.start.elapsed() + replay.suspends.total)
    })
}

/// The imitated suspends if this thread replays.
pub(super) fn suspends() -> Option<Suspends> {
    REPLAY.with_borrow(|replay| replay.as_ref().map(|replay| replay.suspends))
}
