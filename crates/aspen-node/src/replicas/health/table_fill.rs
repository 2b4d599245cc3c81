//! The fill of the tables that refuse requests at their limit. Tables that evict are left out.

use aspen_core::request::health::Ailment;
use aspen_core::{GroupId, LEASE_COUNT_MAX, PIN_COUNT_MAX, PREPARED_COUNT_MAX, runtime};
use aspen_net::CLIENT_CONNECTIONS_MAX;
use aspen_raft::Group;

use crate::base::core::Core;
use crate::base::registry::{GroupEra, NAMED_TICKETS_MAX};
use crate::replicas::watches::{WATCH_SESSIONS_MAX, WATCHES_MAX, Watches};

/// The fill from which a table is reported.
const WARN_FILL: f64 = 0.8;

struct TableFill {
    #[cfg_attr(madsim, allow(dead_code, reason = "simulated nodes have no metrics"))]
    table: &'static str,
    contents: &'static str,
    /// The group in which it is fullest, for a table that each group has.
    group: Option<GroupId>,
    count: usize,
    max: usize,
}

impl TableFill {
    fn share(&self) -> f64 {
        self.count as f64 / self.max as f64
    }
}

/// Returns the number of leases in the node's replicas. A resize's copies do not count, or it would
/// use up the room of locks.
pub(crate) fn leases_in_memory(core: &Core) -> usize {
    let (groups, registry) = (core.host.groups(), core.registry());
    let present = groups.iter().filter(|it| registry.era_of(it.id()) == GroupEra::Present);
    present.map(|group| group.state().leases().leases_in_memory()).sum()
}

fn fills(core: &Core, watches: &Watches) -> [TableFill; 8] {
    let mut groups = core.host.groups();
    groups.retain(|group| group.leader() == Some(core.node));
    let of_groups = |table, contents, max, count: fn(&Group) -> usize| {
        let fullest = groups.iter().map(|group| (count(group), Some(group.id()))).max();
        let (count, group) = fullest.unwrap_or_default();
        TableFill { table, contents, group, count, max }
    };
    let of_node =
        |table, contents, max, count| TableFill { table, contents, group: None, count, max };
    let (registry, now_ms) = (core.registry(), runtime::unix_time_ms());
    let tickets = registry.tickets.values().filter(|ticket| ticket.ended_at(now_ms).is_none());
    let connections = core.links.metrics().client_connections;
    [
        of_groups("leases", "leases and keys with a TTL", LEASE_COUNT_MAX, |group| {
            group.lease_count().unwrap_or(0)
        }),
        of_node(
            "lease_memory",
            "leases and keys with a TTL that fit into its memory_bytes_max",
            core.source.leases_max().unwrap_or(usize::MAX),
            leases_in_memory(core),
        ),
        of_groups("pins", "pins", PIN_COUNT_MAX, |group| {
            group.state().leases().pinning_leases().len()
        }),
        of_groups(
            "prepared",
            "prepared transactions",
            PREPARED_COUNT_MAX,
            Group::prepared_transactions,
        ),
        of_node("connections", "connections of clients", CLIENT_CONNECTIONS_MAX, connections),
        of_node("watches", "watches", WATCHES_MAX, watches.count()),
        of_node("watch_sessions", "watch sessions", WATCH_SESSIONS_MAX, watches.sessions_in_use()),
        of_node(
            "tickets",
            "named tickets",
            NAMED_TICKETS_MAX,
            if core.leads_meta() { tickets.count() } else { 0 },
        ),
    ]
}

/// Returns the fill of each table, from 0 to 1, by the table's name.
#[cfg(not(madsim))]
pub(crate) fn shares(core: &Core, watches: &Watches) -> [(&'static str, f64); 8] {
    fills(core, watches).map(|fill| (fill.table, fill.share()))
}

/// Describes the tables that are nearly full, if there are any.
pub(crate) fn ailment(core: &Core, watches: &Watches) -> Option<Ailment> {
    let describe = |TableFill { contents, group, count, max, .. }| {
        let owner = group.map_or("it".to_owned(), |group| group.to_string());
        format!("{owner} has {count} of at most {max} {contents}")
    };
    let nearly_full = fills(core, watches).into_iter().filter(|fill| fill.share() >= WARN_FILL);
    let detail = nearly_full.map(describe).collect::<Vec<_>>().join("; ");
    (!detail.is_empty()).then(|| Ailment::new(Ailment::TABLE_FILLING, false, detail))
}
