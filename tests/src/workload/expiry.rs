//! Workload `expiry`: keys with a TTL or `expires_at`, which outlive several faults.
//!
//! Invariant: a TTL never runs faster than the nodes' clocks, whatever one wall clock shows. While
//! the clocks are right, it also runs during outages. Otherwise it does not get back time that a
//! working shard has served, and ends on time once the faults have stopped.

use std::time::{Duration, UNIX_EPOCH};

use aspen_core::expiry::Expiry;
use aspen_core::runtime::{self, Instant};
use aspen_core::{GroupId, Key, ReadRequest, WriteCommand};
use async_trait::async_trait;
use parking_lot::Mutex;

use super::key_space::{KeySpace, text};
use super::retry::ServeDeadline;
use super::write_outcome::WriteOutcome;
use super::{Context, Workload};
use crate::check::{Violation, clock_errors, count};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A shard works while its writes and reads succeed with no longer gap.
const GAP_MAX: Duration = Duration::from_millis(700);

/// A shard that has worked this long has written a checkpoint, even with a slow clock.
const CALM_MIN: Duration = Duration::from_secs(4);

/// The served time that a leader change may lose.
const LOSS_MAX: Duration = Duration::from_secs(3);

/// The part of an outage that may not count. The clocks are read before and after it, each time
/// with the uncertainty of an answer that may take a whole read timeout.
const UNCERTAINTY_MAX: Duration = Duration::from_secs(10);

/// How late a key may be after the faults. Leaders still move then, to restore the balance.
const DELAY_MAX: Duration = Duration::from_secs(15);

/// No node's wall clock is this wrong.
const BEYOND_CLOCK_ERRORS: Duration = Duration::from_secs(3 * 3_600);

#[derive(Default)]
pub(super) struct ExpiryWorkload {
    /// The keys that had not expired when the clients stopped.
    running: Mutex<Vec<Countdown>>,
    /// Keys with `expires_at`, and whether that is in the far future or in the far past.
    dated: Mutex<Vec<(Key, bool)>>,
}

/// The observations of one key with a TTL.
#[derive(Debug)]
struct Countdown {
    key: Key,
    ttl: Duration,
    sent: Instant,
    /// The most that may remain from now on.
    ceiling: Duration,
    group: Option<GroupId>,
    /// When it ends at the latest, by the last observation.
    ends: Option<Instant>,
    /// The remaining times that were seen lately, while the shard worked.
    calm: Vec<(Instant, Duration)>,
}

impl Countdown {
    /// Returns `None` without an answer, and `Some(None)` once the key is gone.
    async fn observe(&mut self, context: &Context) -> Result<Option<Option<Duration>>, Violation> {
        let (client, asked) = (&context.connection, runtime::now());
        let reading = async {
            let remaining = client.key_ttl(&self.key).await.ok()?;
            Some((remaining, client.shard_for_key(&self.key).await.ok()?.group()))
        };
        let Some((found, group)) = context.with_timeout(reading).await.flatten() else {
            return Ok(None);
        };
        if self.group.replace(group) != Some(group) {
            // A new shard may have been down while the old one worked.
            (self.ceiling, self.calm, self.ends) = (Duration::MAX, Vec::new(), None);
        }
        let remaining = found.map_or(Duration::ZERO, |ttl| ttl.unwrap_or(Duration::MAX));
        let age = runtime::now().saturating_duration_since(self.sent);
        let broken = |rule| Violation::new(rule, format!("{found:?} after {age:?}: {self:?}"));
        // Clocks run up to 30 % too fast, and the answer is rounded down.
        let served_max = age * 13 / 10 + Duration::from_millis(5) + clock_errors::ttl_loss_max();
        if self.ttl.saturating_sub(remaining) > served_max {
            return Err(broken("a key does not expire early"));
        }
        if remaining > self.ceiling || found == Some(None) {
            return Err(broken("a key's TTL does not start afresh"));
        }
        let is_late = self.ends.is_some_and(|ends| asked + remaining > ends + UNCERTAINTY_MAX);
        if is_late && found.is_some() && !clock_errors::any() {
            return Err(broken("a key's TTL runs during an outage"));
        }
        self.ends = Some(runtime::now() + remaining);
        count("expiry", "remaining TTLs", 1);
        Ok(Some(found.flatten()))
    }

    /// Notes an observation that followed a successful write to the key's shard.
    fn note_calm(&mut self, remaining: Duration) {
        let now = runtime::now();
        if self.calm.last().is_some_and(|(last, _)| now > *last + GAP_MAX) {
            self.calm.clear();
        }
        self.calm.push((now, remaining));
        if now >= self.calm[0].0 + CALM_MIN {
            let highest = self.calm.iter().map(|(_, seen)| *seen).max().unwrap_or(remaining);
            self.ceiling = self.ceiling.min(highest + LOSS_MAX);
            self.calm.remove(0);
            count("expiry", "upper bounds", 1);
        }
    }

    /// Waits for the expiry in a cluster without faults.
    async fn finish(mut self, context: &Context) -> Result<(), Violation> {
        let (served, mut due) = (ServeDeadline::new(), None);
        loop {
            match self.observe(context).await? {
                None => served.check("read of a TTL")?,
                Some(None) => return Ok(()),
                Some(Some(remaining)) => {
                    let now = runtime::now();
                    if now > *due.get_or_insert(now + remaining.min(self.ttl) + DELAY_MAX) {
                        return Err(Violation::new("a key expires on time", format!("{self:?}")));
                    }
                }
            }
            runtime::sleep(5 * POLL_INTERVAL).await;
        }
    }
}

/// Returns whether the key is known to have been set.
async fn put(context: &Context, key: Key, expiry: Expiry) -> Result<bool, Violation> {
    let operations = expiry.put(key, text("")).expect("the expiry is in range");
    let written = context.write(WriteCommand::Batch { operations }).await?;
    Ok(matches!(written.outcome(), WriteOutcome::Applied(_)))
}

impl ExpiryWorkload {
    /// Follows one key until it expires or the clients stop.
    async fn follow(&self, context: &Context, keys: KeySpace) -> Result<(), Violation> {
        let is_future = context.random.one_in(2);
        let now = UNIX_EPOCH + Duration::from_millis(runtime::unix_time_ms());
        let time = if is_future { now + BEYOND_CLOCK_ERRORS } else { now - BEYOND_CLOCK_ERRORS };
        if put(context, keys.key("dated"), Expiry::At(time)).await? {
            self.dated.lock().push((keys.key("dated"), is_future));
        }
        let ttl_ms_max = if context.client.0.is_multiple_of(2) { 60_000 } else { 8_000 };
        let ttl = Duration::from_millis(ttl_ms_max / 4 + context.random.below(ttl_ms_max * 3 / 4));
        let (key, sent) = (keys.key("ttl"), runtime::now());
        if !put(context, key.clone(), Expiry::After(ttl)).await? {
            return Ok(());
        }
        let mut countdown = Countdown {
            key,
            ttl,
            sent,
            ceiling: Duration::MAX,
            group: None,
            ends: None,
            calm: Vec::new(),
        };
        while !context.stop.is_set() {
            let is_written = put(context, keys.key("probe"), Expiry::Never).await?;
            match countdown.observe(context).await? {
                Some(None) => return Ok(()),
                Some(Some(remaining)) if is_written => countdown.note_calm(remaining),
                _ => {}
            }
            runtime::sleep(POLL_INTERVAL).await;
        }
        self.running.lock().push(countdown);
        Ok(())
    }
}

#[async_trait]
impl Workload for ExpiryWorkload {
    fn name(&self) -> &'static str {
        "expiry"
    }

    async fn prepare(&self, _: &Context) -> Result<(), Violation> {
        Ok(())
    }

    async fn run(&self, context: Context) -> Result<(), Violation> {
        while context.may_write() && !context.stop.is_set() {
            let keys = KeySpace::new(format!("expiry-{}", context.random.next_u64()));
            self.follow(&context, keys).await?;
            runtime::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn check(&self, context: &Context) -> Result<(), Violation> {
        let settled = runtime::now() + DELAY_MAX;
        let running = std::mem::take(&mut *self.running.lock());
        let finishing: Vec<_> = running.into_iter().map(|key| key.finish(context)).collect();
        futures_util::future::try_join_all(finishing).await?;
        runtime::sleep_until(settled).await;
        let dated = std::mem::take(&mut *self.dated.lock());
        for (key, is_future) in dated {
            let reply = context.retry_read(ReadRequest::one(key.clone())).await?;
            if reply.values.iter().any(Option::is_some) != is_future {
                return Err(Violation::new("a key exists until its expires_at", key.to_string()));
            }
        }
        Ok(())
    }
}
