//! The tests of coordination over a store of several shards.
#![allow(clippy::duplicate_mod, reason = "the same tests run over another store")]

#[path = "coordination/barriers.rs"]
mod barriers;
#[path = "coordination/election.rs"]
mod election;
#[path = "coordination/errors.rs"]
mod errors;
#[path = "coordination/fencing.rs"]
mod fencing;
#[path = "coordination/jobs.rs"]
mod jobs;
#[path = "coordination/lock.rs"]
mod lock;
#[path = "coordination/numbers.rs"]
mod numbers;
#[path = "coordination/process.rs"]
mod process;
#[path = "coordination/queue.rs"]
mod queue;
#[path = "coordination/rate_limiter.rs"]
mod rate_limiter;
#[path = "coordination/read_write_lock.rs"]
mod read_write_lock;
#[path = "coordination/semaphore.rs"]
mod semaphore;

/// The shards of the store.
const SHARDS: usize = 3;
