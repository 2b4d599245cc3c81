//! State that all handles of one client share.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use aspen_core::access::KeySet;
use aspen_core::runtime::Instant;
use aspen_core::{ClusterId, GroupId, Moved};
use aspen_net::Ticket;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::clock::ClusterClock;
use crate::operations::turns::ClaimLimits;
use crate::routing::group::ClientGroup;
use crate::routing::refresh::RefreshGate;
use crate::routing::routes::Routes;
use crate::watching::poll_window::QUEUED_POLLS_MAX;
use crate::{Channel, ClientOptions};

pub(crate) struct Shared {
    pub(crate) channel: Arc<dyn Channel>,
    pub(crate) cluster: ClusterId,
    pub(crate) options: ClientOptions,
    pub(crate) routes: Routes,
    pub(crate) has_named_ticket: bool,
    /// A named ticket's keys, which never change.
    pub(crate) readable_keys: OnceLock<KeySet>,
    pub(crate) refresh: RefreshGate,
    pub(crate) clock: ClusterClock,
    /// One permit for each watch poll that is queued behind another.
    pub(crate) queued_polls: Semaphore,
    pub(crate) claims: ClaimLimits,
    /// The bytes of all load steps so far.
    pub(crate) loaded_bytes: AtomicU64,
    /// The groups that were used so far: one for each shard, and for each that there was before the
    /// number of shards changed.
    groups: Mutex<BTreeMap<GroupId, Arc<ClientGroup>>>,
    /// The latest epoch of the topology with which a node has refused a request.
    latest_epoch: AtomicU64,
    closed: AtomicBool,
    /// See [`crate::Client::fail_fast_in_outages`].
    pub(crate) fails_fast: AtomicBool,
    /// See [`crate::Client::shed_stalled_requests`].
    pub(crate) crowded_until: Mutex<Option<Instant>>,
}

impl Shared {
    pub(crate) fn new(channel: Arc<dyn Channel>, ticket: &Ticket, options: ClientOptions) -> Self {
        Self {
            channel,
            cluster: ticket.cluster,
            routes: Routes::new(ticket),
            has_named_ticket: ticket.grant.as_ref().is_some_and(|grant| grant.id().is_named()),
            readable_keys: OnceLock::new(),
            refresh: RefreshGate::default(),
            clock: ClusterClock::default(),
            queued_polls: Semaphore::new(QUEUED_POLLS_MAX),
            loaded_bytes: AtomicU64::default(),
            claims: ClaimLimits::new(),
            groups: Mutex::default(),
            latest_epoch: AtomicU64::default(),
            options,
            closed: AtomicBool::new(false),
            fails_fast: AtomicBool::new(false),
            crowded_until: Mutex::default(),
        }
    }

    /// The state for a group, which all handles share.
    pub(crate) fn group(&self, id: GroupId) -> Arc<ClientGroup> {
        let mut groups = self.groups.lock();
        groups.entry(id).or_insert_with(|| Arc::new(ClientGroup::new(id, &self.options))).clone()
    }

    /// Notes that a key has moved: the next request asks the cluster for its shards again.
    pub(crate) fn moved(&self, moved: Moved) {
        self.latest_epoch.fetch_max(moved.epoch, Ordering::Relaxed);
    }

    pub(crate) fn latest_epoch(&self) -> u64 {
        self.latest_epoch.load(Ordering::Relaxed)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.groups.lock().values().for_each(|group| group.hub.wake());
    }
}
