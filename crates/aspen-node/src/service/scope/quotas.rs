//! Quotas on a scoped ticket's requests in flight, pins and leases.
//!
//! Shards enforce those on sessions and transactions themselves, by the tags in their ids.

use std::collections::{BTreeMap, BTreeSet};

use aspen_core::access::{LeaseOwner, quota};
use aspen_core::runtime::{self, Instant};
use aspen_core::{
    ClientRequest, Command, GroupId, LEASE_COUNT_MAX, Operation, TRANSACTION_OPERATIONS_MAX,
    Transaction,
};
use aspen_raft::Group;
use parking_lot::Mutex;

use super::Scope;
use super::lease_credit::{Credit, SharedCredit};
use crate::core::Core;
use crate::service::owners;
use crate::service::refusal::Refusal;

const SCOPED_PINS_MAX: usize = 16;
const SCOPED_LEASES_MAX: usize = quota(LEASE_COUNT_MAX);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Resource {
    Reads,
    Writes,
    Pins,
    Leases,
}

type Account = (LeaseOwner, Option<GroupId>, Resource);

/// What the scopes use on one node.
#[derive(Default)]
pub(in crate::service) struct Quotas {
    in_flight: Mutex<BTreeMap<Account, usize>>,
    credits: Mutex<BTreeMap<(LeaseOwner, GroupId), SharedCredit>>,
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

    fn credit(&self, core: &Core, owner: LeaseOwner, group: GroupId) -> SharedCredit {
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
            _ => return self.add_read(owners::group_of(request)).map_err(Refusal::Overloaded),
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

    pub(in crate::service) fn add_read(&mut self, group: Option<GroupId>) -> Result<(), String> {
        let limit = quota(self.core.host.options().reads_waiting_max);
        let is_taken = self.take(group, Resource::Reads, 1, || limit);
        is_taken
            .then_some(())
            .ok_or_else(|| self.exceeds(limit, "waiting reads", "reads_waiting_max"))
    }

    fn add_pin(&mut self, group: &Group) -> Result<(), Refusal> {
        let scope = self.scope;
        let held = || group.state().pinning_leases().iter().filter(|it| scope.owns(**it)).count();
        let room = || SCOPED_PINS_MAX.saturating_sub(held());
        self.take(Some(group.id()), Resource::Pins, 1, room).then_some(()).ok_or_else(|| {
            Refusal::Denied(format!("the ticket holds {SCOPED_PINS_MAX} pins (SCOPED_PINS_MAX)"))
        })
    }

    async fn add_leases(&mut self, group: &Group, leases: usize) -> Result<(), Refusal> {
        let shared = self.quotas.credit(self.core, self.scope.owner, group.id());
        let credit = shared.lock(self.arrived, group.term(), leases, || self.count_leases(group));
        let Some(credit) = credit.await else {
            return Err(Refusal::Overloaded(format!(
                "the leases of {} are being counted against its quota of {SCOPED_LEASES_MAX}",
                self.scope.who
            )));
        };
        let mut credit = credit.map_err(Refusal::Behind)?;
        if leases > credit.left {
            let what = "leases and keys with a TTL in this shard";
            let detail = self.exceeds(SCOPED_LEASES_MAX, what, "LEASE_COUNT_MAX");
            // Requests in flight may only replace TTLs.
            let may_fit = credit.count < SCOPED_LEASES_MAX;
            return Err(if may_fit {
                Refusal::Overloaded(detail)
            } else {
                Refusal::Denied(detail)
            });
        }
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
            let count = state.count_leases(owner, keys, SCOPED_LEASES_MAX / 2).await;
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
