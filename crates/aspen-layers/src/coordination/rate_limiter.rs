//! Rate limiters: token buckets that all clients share.

mod bucket;

use std::time::Duration;

use aspen_core::{InvalidRequest, Key, Value, runtime};

use self::bucket::Bucket;
use super::CoordinationError;
use super::keyspace::Keyspace;

/// The maximum number of permits that a bucket can hold, or gain in one period.
pub(crate) const RATE_PERMITS_MAX: u32 = 1_000_000_000;

/// The longest period of a limit. A limit for longer is a quota, for which there are counters.
const RATE_PERIOD_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// A rate of permits, and how many may be taken at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimit {
    /// How many permits the bucket gains in each period, `1..=RATE_PERMITS_MAX`.
    pub permits: u32,
    /// The period, from 1 ms to a day.
    pub period: Duration,
    /// The bucket's capacity, `1..=RATE_PERMITS_MAX`: the number of permits that can be taken at
    /// once after an idle period. A larger value allows bursts; a smaller one spreads requests
    /// evenly.
    pub burst: u32,
}

impl RateLimit {
    /// Creates a limit of `permits` per second, all of which may be taken at once.
    pub fn per_second(permits: u32) -> Self {
        Self { permits, period: Duration::from_secs(1), burst: permits }
    }

    /// Validates the limit.
    ///
    /// # Errors
    /// If a field is out of range. The error names the field.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        let permits = 1..=RATE_PERMITS_MAX;
        if !permits.contains(&self.permits) || !permits.contains(&self.burst) {
            let detail = format!("permits and burst must be between 1 and {RATE_PERMITS_MAX}");
            return Err(InvalidRequest::new(detail + " (RATE_PERMITS_MAX)"));
        }
        match self.period {
            period if period < Duration::from_millis(1) || period > RATE_PERIOD_MAX => {
                Err(InvalidRequest::new("period must be between 1 ms and 1 day"))
            }
            _ => Ok(()),
        }
    }
}

/// Whether permits were taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RateDecision {
    /// The permits were taken.
    Admitted,
    /// The permits were not taken. Enough will be available after the delay, unless others take
    /// them first.
    Refused {
        /// How long to wait.
        retry_after: Duration,
    },
}

/// A token bucket that all clients share.
///
/// **Clocks:** each caller measures elapsed time with its own wall clock, or with the nodes' if its
/// own is over a second off. The bucket's time never moves backwards, so the fastest clock refills
/// it, and callers with slower clocks see the state that it left. Over any interval T on that
/// clock, at most `burst + permits * T / period` permits are granted. A caller whose clock is ahead
/// by D gains `permits * D / period` once, and one that is behind waits for up to D longer. For a
/// limit that must hold regardless of clocks, use a [`super::Semaphore`].
///
/// Each decision is a transaction: a read and, when permits are taken, a write.
#[derive(Clone, Debug)]
pub struct RateLimiter {
    keyspace: Keyspace,
    limit: RateLimit,
}

impl RateLimiter {
    pub(super) fn new(keyspace: Keyspace, limit: RateLimit) -> Self {
        Self { keyspace, limit }
    }

    /// Takes permits if there are enough.
    ///
    /// # Errors
    /// If `permits` is 0 or exceeds the burst; see also [`CoordinationError`]. If
    /// `may_have_applied` is true, the permits may have been taken.
    pub async fn try_acquire(&self, permits: u32) -> Result<RateDecision, CoordinationError> {
        self.acquire_once(permits, None).await
    }

    /// Like [`RateLimiter::try_acquire`], but the caller supplies the time, in milliseconds since
    /// the Unix epoch. All users of the limiter must use the same clock.
    ///
    /// # Errors
    /// As [`RateLimiter::try_acquire`].
    pub async fn try_acquire_at(
        &self,
        permits: u32,
        unix_time_ms: u64,
    ) -> Result<RateDecision, CoordinationError> {
        self.acquire_once(permits, Some(unix_time_ms)).await
    }

    async fn acquire_once(
        &self,
        permits: u32,
        unix_time_ms: Option<u64>,
    ) -> Result<RateDecision, CoordinationError> {
        if permits == 0 || permits > self.limit.burst {
            let detail =
                format!("permits must be between 1 and {}, got {permits}", self.limit.burst);
            return Err(InvalidRequest::new(detail).into());
        }
        let key = self.key();
        let run = self.keyspace.coordinator.database.run(async |tx| {
            let found = tx.get(&key).await?;
            let mut bucket = Bucket::from_value(found.as_ref());
            // After the read, a new client has compared its clock with the nodes'.
            let now_ms = unix_time_ms.unwrap_or_else(|| self.keyspace.now_ms());
            let decision = bucket.take(&self.limit, permits, now_ms);
            if decision == RateDecision::Admitted {
                tx.set(key.clone(), bucket.to_value())?;
            }
            Ok::<_, CoordinationError>(decision)
        });
        run.await
    }

    /// Waits for permits and takes them. Others may take them first; there is no queue.
    ///
    /// # Errors
    /// As [`RateLimiter::try_acquire`].
    pub async fn acquire(&self, permits: u32) -> Result<(), CoordinationError> {
        loop {
            match self.try_acquire(permits).await? {
                RateDecision::Admitted => return Ok(()),
                RateDecision::Refused { retry_after } => runtime::sleep(retry_after).await,
            }
        }
    }

    fn key(&self) -> Key {
        self.keyspace.key(&[b"b"])
    }
}

impl Bucket {
    fn from_value(value: Option<&Value>) -> Self {
        let bytes = value.and_then(|value| value.as_bytes().try_into().ok());
        Self::full_at(bytes.map_or(0, u64::from_le_bytes))
    }

    fn to_value(self) -> Value {
        Value::new(self.full_at_ns().to_le_bytes().to_vec()).expect("8 bytes are a value")
    }
}
