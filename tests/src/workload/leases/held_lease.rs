//! Held leases: what a holder knows of a lease and its keys.

use std::time::Duration;

use aspen_core::runtime::{self, Instant};
use aspen_core::{Consistency, Key, KeyRange, LeaseId, Operation, ReadRequest, WriteCommand};

use super::super::Context;
use super::super::key_space::text;
use super::super::write_outcome::{WriteAnswer, WriteOutcome};
use crate::check::{Violation, clock_errors, count};

/// A lease, or a key with a TTL of its own.
pub(super) struct HeldLease {
    /// The attached keys, which are always written together.
    keys: Vec<Key>,
    /// `None` for a key with a TTL of its own.
    lease: Option<LeaseId>,
    hold: Duration,
    /// Until when it must not expire.
    held_until: Instant,
    /// An attachment of the keys was acknowledged.
    attached: bool,
    /// It is known to have ended.
    ended: bool,
    /// Its home is another shard than that of some key, which learns of its end a little later.
    ends_later: bool,
    /// Its keys are in several shards.
    is_spread: bool,
    /// The generation of the shards before the grant.
    generation: u16,
}

/// How long a lease is certainly held. Clocks of nodes run up to 30 % too fast in simulation
/// (`sim/nemesis/draw.rs`), and 1 / 1.3 > 3 / 4.
fn hold(ttl_ms: u64) -> Duration {
    Duration::from_millis(ttl_ms) * 3 / 4
}

fn shard_count(context: &Context) -> usize {
    context.store.shards().map_or(1, |shards| shards.owners(&KeyRange::all()).len())
}

/// The generation of the shards that the client knows. Their number does not tell: two resizes may
/// lead back to it.
#[cfg(madsim)]
fn generation(context: &Context) -> u16 {
    let first = context.connection.shard(aspen_core::ShardId::new(0));
    let known = context.store.sole_shard(&KeyRange::all()).is_some() || shard_count(context) > 1;
    let first = known.then(|| futures_util::FutureExt::now_or_never(first)).flatten();
    first.and_then(Result::ok).map_or(0, |shard| shard.group().generation())
}

#[cfg(not(madsim))]
fn generation(context: &Context) -> u16 {
    shard_count(context) as u16
}

fn is_spread(context: &Context, keys: &[Key]) -> bool {
    let shard = |key| context.store.sole_shard(&KeyRange::single(key));
    keys.iter().any(|key| shard(key) != shard(&keys[0]))
}

impl HeldLease {
    /// Grants a lease; `None` if that is not known to have happened.
    pub(super) async fn with_lease(
        context: &Context,
        keys: Vec<Key>,
        ttl_ms: u64,
    ) -> Result<Option<Self>, Violation> {
        let (sent, generation) = (runtime::now(), generation(context));
        let near_keys = context.random.one_in(2);
        let granting = match near_keys {
            true => context.leases.grant_for(&keys[0], ttl_ms),
            false => context.leases.grant(None, ttl_ms),
        };
        let granted = context.with_timeout(granting).await;
        let lease = match granted {
            Some(Ok(granted)) => Some(granted.lease),
            Some(Err(error)) => return WriteAnswer::from_error(error).map(|_| None),
            None => return Ok(None),
        };
        let hold = hold(ttl_ms);
        let held_until = sent + hold;
        let is_spread = is_spread(context, &keys);
        let has_shards = context.store.sole_shard(&KeyRange::all()).is_none();
        let ends_later = is_spread || !near_keys && has_shards;
        let (attached, ended) = (false, false);
        Ok(Some(Self {
            keys,
            lease,
            hold,
            held_until,
            attached,
            ended,
            ends_later,
            is_spread,
            generation,
        }))
    }

    /// Sets a key with a TTL; `None` if that is not known to have happened.
    pub(super) async fn with_ttl(
        context: &Context,
        key: Key,
        ttl_ms: u64,
    ) -> Result<Option<Self>, Violation> {
        let sent = runtime::now();
        let put = Operation::PutTtl { key: key.clone(), value: text("ttl"), ttl_ms };
        let written = context.write(WriteCommand::Batch { operations: vec![put] }).await?;
        let attached = matches!(written.outcome(), WriteOutcome::Applied(_));
        let hold = hold(ttl_ms);
        let (keys, held_until) = (vec![key], sent + hold);
        let (ended, ends_later, is_spread) = (false, false, false);
        let (lease, generation) = (None, generation(context));
        let held = Self {
            keys,
            lease,
            hold,
            held_until,
            attached,
            ended,
            ends_later,
            is_spread,
            generation,
        };
        Ok(attached.then_some(held))
    }

    /// Sets the keys and attaches them to the lease.
    pub(super) async fn attach(&mut self, context: &Context) -> Result<(), Violation> {
        if self.lease.is_none() {
            return Ok(());
        }
        let value = text(context.random.next_u64());
        let put = |key: &Key| Operation::Put {
            key: key.clone(),
            value: value.clone(),
            lease: self.lease,
        };
        let operations = self.keys.iter().map(put).collect();
        let written = context.write(WriteCommand::Batch { operations }).await?;
        if matches!(written.outcome(), WriteOutcome::Applied(_)) {
            self.attached = true;
            if self.ended && !self.ends_later(context) {
                return Err(violation("nothing is attached to a lease that has ended", self));
            }
            count("leases", "cross-shard attachments", usize::from(is_spread(context, &self.keys)));
            if context.random.one_in(3) {
                self.check_key_list(context).await?;
            }
        }
        Ok(())
    }

    /// Checks that the lease lists the keys that were just attached.
    async fn check_key_list(&self, context: &Context) -> Result<(), Violation> {
        let Some(lease) = self.lease else { return Ok(()) };
        let status = context.with_timeout(context.leases.time_to_live(lease, true)).await;
        let Some(Ok(Some(status))) = status.filter(|_| runtime::now() < self.held_until) else {
            return Ok(());
        };
        count("leases", "key lists", 1);
        if self.keys.iter().all(|key| status.keys.contains(key)) {
            return Ok(());
        }
        Err(violation("a lease lists every acknowledged key", self))
    }

    pub(super) async fn keep_alive(&mut self, context: &Context) -> Result<(), Violation> {
        let Some(lease) = self.lease else { return Ok(()) };
        let sent = runtime::now();
        let kept = context.with_timeout(context.leases.keep_alive(vec![lease])).await;
        let Some(kept) = context.served(kept.ok_or(runtime::Elapsed)).await? else {
            return Ok(());
        };
        count("leases", "keep-alives", 1);
        match kept.first() {
            Some(Some(_)) if self.ended => Err(violation("a lease that has ended stays so", self)),
            Some(Some(_)) => {
                self.held_until = self.held_until.max(sent + self.hold);
                Ok(())
            }
            Some(None) => self.must_have_passed(),
            None => Err(violation("a keep-alive answers for each lease", self)),
        }?;
        if kept.first() == Some(&None) {
            self.note_end(context);
        }
        Ok(())
    }

    /// Reads the keys and checks what is found.
    pub(super) async fn look(&self, context: &Context) -> Result<(), Violation> {
        let request =
            ReadRequest { keys: self.keys.clone(), consistency: Consistency::Linearizable };
        let Some(reply) = context.read(request).await? else { return Ok(()) };
        count("leases", "reads of keys", 1);
        let present = reply.values.iter().flatten().count();
        // A resize may have separated the keys since the grant.
        let is_spread = self.is_spread || is_spread(context, &self.keys);
        // A cutover detaches the keys that an old shard had not deleted when their lease ended.
        let is_detached = reply.values.iter().flatten().all(|entry| entry.lease != self.lease);
        let was_spread = is_detached && generation(context).abs_diff(self.generation) > 1;
        if present != 0 && present != self.keys.len() && !is_spread && !was_spread {
            return Err(violation("the keys of a lease go away together", self));
        }
        if present < self.keys.len() && self.attached {
            self.must_have_passed()?;
        }
        match present > 0 && self.ended && !self.ends_later(context) {
            true => Err(violation("a lease that has ended has no keys", self)),
            false => Ok(()),
        }
    }

    pub(super) async fn revoke(&mut self, context: &Context) -> Result<(), Violation> {
        let Some(lease) = self.lease else { return Ok(()) };
        match context.with_timeout(context.leases.revoke(lease)).await {
            Some(Ok(_)) => {
                self.note_end(context);
                self.held_until = runtime::now();
            }
            // It may have happened.
            Some(Err(error)) => {
                WriteAnswer::from_error(error)?;
                self.attached = false;
            }
            None => self.attached = false,
        }
        Ok(())
    }

    fn note_end(&mut self, context: &Context) {
        (self.ended, self.ends_later) = (true, self.ends_later(context));
    }

    /// A resize may have moved the home away from the keys since the grant. If the lease ended
    /// there, its keys expire a second after the next cutover, even one to a single shard.
    fn ends_later(&self, context: &Context) -> bool {
        let resizes = generation(context).abs_diff(self.generation);
        self.ends_later || resizes > 1 || (resizes == 1 && shard_count(context) > 1)
    }

    /// Checks that a lease that was seen to have ended could have expired.
    fn must_have_passed(&self) -> Result<(), Violation> {
        // Only a key's own TTL depends on wall clocks.
        let loss = if self.lease.is_none() { clock_errors::ttl_loss_max() } else { Duration::ZERO };
        match runtime::now() + loss < self.held_until {
            true => Err(violation("a lease lives as long as was promised", self)),
            false => Ok(()),
        }
    }
}

fn violation(rule: &'static str, held: &HeldLease) -> Violation {
    let left = held.held_until.saturating_duration_since(runtime::now());
    let (keys, lease) = (&held.keys, held.lease);
    Violation::new(rule, format!("lease {lease:?}, keys {keys:?}, promised for another {left:?}"))
}
