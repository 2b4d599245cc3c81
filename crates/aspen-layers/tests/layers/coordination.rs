//! Coordination over the reference store, as its users see it.

mod barriers;
mod election;
mod errors;
mod fencing;
mod jobs;
mod lock;
mod numbers;
mod process;
mod queue;
mod rate_limiter;
mod read_write_lock;
mod semaphore;

/// The shards of the store; `coordination_over_shards` runs the same tests over several.
const SHARDS: usize = 1;
