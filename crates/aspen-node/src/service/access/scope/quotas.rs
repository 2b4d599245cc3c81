//! Quotas on a scoped ticket's requests in flight, pins and leases.
//!
//! Shards enforce those on sessions and transactions themselves, by the tags in their ids.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::access::{LeaseOwner, quota};
use aspen_core::runtime::{self, Instant};
use aspen_core::{
    ClientRequest, Command, GroupId, LEASE_COUNT_MAX, LeaseRequest, Operation,
    TRANSACTION_OPERATIONS_MAX, Transaction,
};
use aspen_raft::Group;
use parking_lot::Mutex;

use super::Scope;
use super::lease_credit::{Credit, SharedCredit};
use crate::base::core::Core;
use crate::service::refusal::Refusal;

const SCOPED_PINS_MAX: usize = 16;
pub(super) const SCOPED_LEASES_MAX: usize = quota(LEASE_COUNT_MAX);

/// How long a denial is repeated while a new count has not finished.
const DENIAL_VALID_FOR: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Resource {
    Reads,
    KeepAlives,
    Writes,
    Pins,
    Leases,
}

type Account = (LeaseOwner, Option<GroupId>, Resource);

/// What the scopes use on one node.
#[derive(Default)]
pub(crate) struct Quotas {
    in_flight: Mutex<BTreeMap<Account, usize>>,
    credits: Mutex<BTreeMap<(LeaseOwner, GroupId), Arc<LeaseAccount>>>,
}

/// A scope's leases in one shard.
#[derive(Default)]
struct LeaseAccount {
    credit: SharedCredit,
    denied_until: Mutex<Option<Instant>>,
}

impl LeaseAccount {
    /// Judges by a count or, if that takes too long, by the last one. On a busy node, a scope at
    /// its quota would otherwise be told to retry until its requests time out.
    fn is_at_quota(&self, credit: Option<&Credit>) -> bool {
        let (mut until, now) = (self.denied_until.lock(), runtime::now());
        if let Some(credit) = credit {
            *until = (credit.count >= SCOPED_LEASES_MAX).then(|| now + DENIAL_VALID_FOR);
        }
        until.is_some_and(|until| now < until)
    }
}

/// What a batch has in flight. Once it is dropped, the state has the batch's pins and leases.
pub(in crate::service) struct Reservation<'a> {
    quotas: &'a Quotas,
    core: &'a Core,
    scope: &'a Scope,
    arrived: Instant,
    held: BTreeMap<Account, usize>,
}

impl Quotas {
    pub(in crate::service) fn reservation<'a>(
        &'a self,
        core: &'a Core,
        scope: &'a Scope,
    ) -> Reservation<'a> {
        Reservation { quotas: self, core, scope, arrived: runtime::now(), held: BTreeMap::new() }
    }

    fn lease_account(&self, core: &Core, owner: LeaseOwner, group: GroupId) -> Arc<LeaseAccount> {
        let mut credits = self.credits.lock();
        if !credits.contains_key(&(owner, group)) {
            let registry = core.registry();
            let owners: BTreeSet<_> = registry.tickets.values().map(|it| it.lease_owner).collect();
            credits
                .retain(|(owner, id), _| owners.contains(owner) && core.host.group(*id).is_some());
        }
        credits.entry((owner, group)).or_default().clone()
    }
}

impl Reservation<'_> {
    /// Adds what a request needs, or refuses it.
    pub(in crate::service) async fn add(&mut self, request: &ClientRequest) -> Result<(), Refusal> {
        let (id, command) = match request {
            ClientRequest::Propose { group, command, .. } => (*group, command),
            // Polls wait for a long time, and their sessions have a quota.
            ClientRequest::Watch { .. } => return Ok(()),
            // The scope's own reads must not cost it its leases.
            ClientRequest::Lease { group, request: LeaseRequest::KeepAlive { .. } } => {
                let added = self.add_waiting(Some(*group), Resource::KeepAlives);
                return added.map_err(Refusal::Overloaded);
            }
            _ => {
                let added = self.add_waiting(request.group(), Resource::Reads);
                return added.map_err(Refusal::Overloaded);
            }
        };
        let limit = quota(self.core.host.options().operations_in_flight_max);
        if !self.take(Some(id), Resource::Writes, 1, || limit) {
            let detail = self.exceeds(limit, "writes in flight", "operations_in_flight_max");
            return Err(Refusal::Overloaded(detail));
        }
        let (leases, is_pin) =
            (new_leases(command), matches!(command, Command::PinRevision { .. }));
        let group = (leases > 0 || is_pin).then(|| self.core.host.group(id)).flatten();
        // A follower only redirects the request.
        match group.filter(|it| it.leader().is_none_or(|leader| leader == self.core.node)) {
            Some(group) if is_pin => self.add_pin(&group),
            Some(group) => Box::pin(self.add_leases(&group, leases)).await,
            None => Ok(()),
        }
    }

    fn add_waiting(&mut self, group: Option<GroupId>, resource: Resource) -> Result<(), String> {
        let limit = quota(self.core.host.options().reads_waiting_max);
        let is_taken = self.take(group, resource, 1, || limit);
        is_taken
            .then_some(())
            .ok_or_else(|| self.exceeds(limit, "waiting reads", "reads_waiting_max"))
    }

    fn add_pin(&mut self, group: &Group) -> Result<(), Refusal> {
        let scope = self.scope;
        let held =
            || group.state().leases().pinning_leases().iter().filter(|it| scope.owns(**it)).count();
        let room = || SCOPED_PINS_MAX.saturating_sub(held());
        self.take(Some(group.id()), Resource::Pins, 1, room).then_some(()).ok_or_else(|| {
            Refusal::Denied(format!("the ticket holds {SCOPED_PINS_MAX} pins (SCOPED_PINS_MAX)"))
        })
    }

    async fn add_leases(&mut self, group: &Group, leases: usize) -> Result<(), Refusal> {
        let account = self.quotas.lease_account(self.core, self.scope.owner, group.id());
        let count = || self.count_leases(group);
        let credit = account.credit.clone().lock(self.arrived, group.term(), leases, count).await;
        let credit = credit.transpose().map_err(Refusal::Behind)?;
        if account.is_at_quota(credit.as_deref()) {
            let what = "leases and keys with a TTL in this shard";
            return Err(Refusal::Denied(self.exceeds(SCOPED_LEASES_MAX, what, "LEASE_COUNT_MAX")));
        }
        // The requests since the last count may only have replaced TTLs.
        let Some(mut credit) = credit.filter(|credit| leases <= credit.left) else {
            return Err(Refusal::Overloaded(format!(
                "the leases of {} are being counted against its quota of {SCOPED_LEASES_MAX}",
                self.scope.who
            )));
        };
        credit.left -= leases;
        self.take(Some(group.id()), Resource::Leases, leases, || usize::MAX);
        Ok(())
    }

    fn count_leases(&self, group: &Group) -> impl Future<Output = Result<Credit, String>> + use<> {
        let (owner, keys, state) =
            (self.scope.owner, self.scope.keys.clone(), group.state().clone());
        // Read first, so that a lease that is granted meanwhile is counted at least once.
        let account = (owner, Some(group.id()), Resource::Leases);
        let in_flight = self.quotas.in_flight.lock().get(&account).copied().unwrap_or(0);
        async move {
            let count = state.leases().count_leases(owner, keys, SCOPED_LEASES_MAX / 2).await;
            let count = count.map_err(|error| error.to_string())?;
            // Without a minimum, a scope that renews TTLs near its quota would always be counted.
            let left = match SCOPED_LEASES_MAX.saturating_sub(count + in_flight) {
                0 => 0,
                left => left.max(TRANSACTION_OPERATIONS_MAX),
            };
            Ok(Credit { left, count })
        }
    }

    /// Holds `amount` more if that fits. Nothing is released while `room` runs.
    fn take(
        &mut self,
        group: Option<GroupId>,
        resource: Resource,
        amount: usize,
        room: impl FnOnce() -> usize,
    ) -> bool {
        let (account, mut in_flight) =
            ((self.scope.owner, group, resource), self.quotas.in_flight.lock());
        let total = in_flight.get(&account).unwrap_or(&0) + amount;
        let fits = total <= room();
        if fits {
            in_flight.insert(account, total);
            *self.held.entry(account).or_default() += amount;
        }
        fits
    }

    fn exceeds(&self, quota: usize, what: &str, limit: &str) -> String {
        format!("{} has reached its quota of {quota} {what} (a quarter of {limit})", self.scope.who)
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        let mut in_flight = self.quotas.in_flight.lock();
        for (account, amount) in &self.held {
            let left = in_flight.remove(account).unwrap_or(0).saturating_sub(*amount);
            in_flight.extend((left > 0).then_some((*account, left)));
        }
    }
}

/// Returns how many leases a command can add at most.
fn new_leases(command: &Command) -> usize {
    let ttls = |Transaction { success, failure, .. }: &Transaction| {
        let ttls =
            success.iter().chain(failure).filter(|it| matches!(it, Operation::PutTtl { .. }));
        ttls.count().min(TRANSACTION_OPERATIONS_MAX)
    };
    match command {
        Command::GrantLease { .. } => 1,
        other => other.transaction().map_or(0, ttls),
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_scope_at_its_quota_is_still_denied_during_a_slow_count() {
        let account = LeaseAccount::default();
        let counted = |count| account.is_at_quota(Some(&Credit { left: 0, count }));
        assert!(!account.is_at_quota(None));
        assert!(counted(SCOPED_LEASES_MAX) && account.is_at_quota(None));
        assert!(!counted(SCOPED_LEASES_MAX - 1) && !account.is_at_quota(None));
        assert!(counted(SCOPED_LEASES_MAX));
        runtime::sleep(DENIAL_VALID_FOR).await;
        assert!(!account.is_at_quota(None), "its leases may have ended long ago");
    }
}
