//! Coordination primitives: locks, elections, barriers, counters, queues and rate limiters.
//!
//! A [`Coordinator`] creates them by name:
//!
//! * mutual exclusion: [`Lock`], [`ReadWriteLock`], [`Semaphore`], [`Election`];
//! * synchronization: [`Barrier`], [`DoubleBarrier`];
//! * shared numbers: [`Counter`], [`Sequence`], [`RateLimiter`];
//! * distribution of work: [`Queue`].
//!
//! Everything that is held is attached to its own lease, which the guard keeps alive. A holder that
//! dies, or a waiter whose write has an unknown outcome, leaves nothing behind once the TTL has
//! passed. A holder that is paused for longer than the TTL does not notice the loss in time, so the
//! protected resource must compare [`FencingToken`]s (Kleppmann, "How to do distributed locking",
//! 2016).
//!
//! Every primitive has its keys in one partition of the key space: `PREFIX KIND/NAME 00 …`
//! (`docs/format.md`).

mod barrier;
mod contenders;
mod coordinator;
mod counter;
mod double_barrier;
mod election;
mod error;
mod fencing_token;
mod guard;
mod held_lease;
mod keyspace;
mod lock;
mod queue;
mod rate_limiter;
mod read_write_lock;
mod semaphore;
mod sequence;
mod wait_queue;
mod waiting;

pub use barrier::Barrier;
pub use contenders::{Contender, ContenderKind};
pub use coordinator::{COORDINATION_PREFIX_BYTES_MAX, Coordinator};
pub use counter::Counter;
pub use double_barrier::{DOUBLE_BARRIER_MEMBERS_MAX, DoubleBarrier, DoubleBarrierGuard};
pub use election::{Election, Leader, Leadership};
pub use error::CoordinationError;
pub use fencing_token::FencingToken;
pub use guard::Guard;
pub use keyspace::COORDINATION_NAME_BYTES_MAX;
pub use lock::{Lock, LockHolder};
#[doc(hidden)]
pub use queue::keys::is_queue_claim;
pub use queue::{
    DeadLetter, Message, MessageId, MessageRef, QUEUE_IN_FLIGHT_MAX, Queue, QueueCounts,
    QueueOptions, QueueStatus, ReadyMessage, WaitingMessage,
};
pub use rate_limiter::{RateDecision, RateLimit, RateLimiter};
pub use read_write_lock::ReadWriteLock;
pub use semaphore::{SEMAPHORE_PERMITS_MAX, Semaphore};
pub use sequence::{SEQUENCE_BLOCK_MAX, Sequence};
