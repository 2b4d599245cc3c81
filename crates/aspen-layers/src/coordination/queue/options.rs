//! Options of a queue.

use std::time::Duration;

use aspen_core::{InvalidRequest, validate_ttl};

use crate::coordination::coordinator::milliseconds;

/// The maximum number of in-flight messages in a queue. Each delivery searches them for expired
/// ones. At the limit, nothing is delivered until a message is acknowledged or times out.
pub const QUEUE_IN_FLIGHT_MAX: usize = 1_000;

const _: () = assert!(2 * QUEUE_IN_FLIGHT_MAX <= aspen_core::SCAN_RESULTS_MAX as usize);

/// How a queue delivers its messages. All of its users should give the same options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueOptions {
    /// How long a delivered message stays invisible to other consumers; at least 1 s. A longer
    /// timeout suits longer work; with a shorter one, a dead consumer's message is redelivered
    /// sooner.
    pub visibility: Duration,
    /// The number of deliveries after which a message becomes a dead letter; at least 1.
    pub attempts_max: u32,
}

impl Default for QueueOptions {
    fn default() -> Self {
        Self { visibility: Duration::from_secs(30), attempts_max: 5 }
    }
}

impl QueueOptions {
    /// Validates the options.
    ///
    /// # Errors
    /// If an option is out of range. The error names the option.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        validate_ttl(milliseconds(self.visibility))?;
        match self.attempts_max {
            0 => Err(InvalidRequest::new("attempts_max must be at least 1")),
            _ => Ok(()),
        }
    }
}

/// The delay between attempts, which doubles each time. The default is no delay.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RetryDelays {
    pub(super) first_ms: u64,
    pub(super) longest_ms: u64,
}

impl RetryDelays {
    pub(super) fn after(self, attempt: u32) -> u64 {
        let factor = 2_u64.saturating_pow(attempt.saturating_sub(1));
        self.first_ms.saturating_mul(factor).min(self.longest_ms)
    }
}
