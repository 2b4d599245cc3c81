//! The share of a shard's pins that one scope may hold.

use std::sync::{Arc, Weak};

use aspen_core::GroupId;
use aspen_core::access::LeaseOwner;
use parking_lot::Mutex;

use crate::core::Core;
use crate::service::refusal::Refusal;

const SCOPED_PINS_MAX: usize = 16;

/// Counts against the quota until it is dropped, by which time the state has the pin.
pub(in crate::service) type Reservation = Arc<(GroupId, LeaseOwner)>;

/// The pins that are being proposed.
#[derive(Default)]
pub(in crate::service) struct PinQuota(Mutex<Vec<Weak<(GroupId, LeaseOwner)>>>);

impl PinQuota {
    pub(super) fn reserve(
        &self,
        core: &Core,
        group: GroupId,
        owner: LeaseOwner,
    ) -> Result<Reservation, Refusal> {
        let reservation = Arc::new((group, owner));
        let Some(replica) = core.host.group(group) else { return Ok(reservation) };
        let mut proposed = self.0.lock();
        proposed.retain(|it| it.strong_count() > 0);
        let pending =
            proposed.iter().filter_map(Weak::upgrade).filter(|it| *it == reservation).count();
        let leases = replica.state().pinning_leases().into_iter();
        if pending + leases.filter(|it| LeaseOwner::of(*it) == Some(owner)).count()
            >= SCOPED_PINS_MAX
        {
            let detail = format!("the ticket holds {SCOPED_PINS_MAX} pins (SCOPED_PINS_MAX)");
            return Err(Refusal::Denied(detail));
        }
        proposed.push(Arc::downgrade(&reservation));
        Ok(reservation)
    }
}
