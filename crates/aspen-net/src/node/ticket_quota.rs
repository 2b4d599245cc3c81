//! The part of a node's connections and buffers that one scoped ticket may use.

use std::collections::BTreeMap;
use std::sync::Arc;

use aspen_core::TicketId;
use aspen_core::access::quota;
use aspen_core::runtime::memory::Budget;
use parking_lot::Mutex;

use crate::access::hello::Refusal;
use crate::connection::close::CloseCode;
use crate::connection::receive_window;
use crate::node::streams::REQUEST_OVERHEAD_BYTES;
use crate::protocol::REQUEST_BYTES_MAX;

/// The budgets of one ticket. Each of its connections holds one reference.
pub(crate) struct TicketQuota {
    pub(crate) inbound: Budget,
    pub(crate) windows: Budget,
}

pub(crate) struct TicketQuotas {
    connections_max: usize,
    inbound: Budget,
    tickets: Mutex<BTreeMap<TicketId, Arc<TicketQuota>>>,
}

impl TicketQuotas {
    /// Takes the limits that all clients share.
    pub(crate) fn new(connections_max: usize, inbound: Budget) -> Self {
        Self { connections_max: quota(connections_max), inbound, tickets: Mutex::default() }
    }

    /// Counts a connection until the result is dropped.
    pub(crate) fn connect(&self, ticket: TicketId) -> Result<Arc<TicketQuota>, Refusal> {
        let mut tickets = self.tickets.lock();
        // Requests outlive their connection.
        tickets.retain(|_, it| Arc::strong_count(it) > 1 || it.inbound.used() > 0);
        let own = tickets.entry(ticket).or_insert_with(|| {
            // Any one request must fit.
            let bytes = quota(self.inbound.max()).max(REQUEST_BYTES_MAX + REQUEST_OVERHEAD_BYTES);
            let windows = Budget::new(quota(receive_window::CLIENTS_WINDOW_BYTES));
            Arc::new(TicketQuota { inbound: self.inbound.part(bytes), windows })
        });
        if Arc::strong_count(own) > self.connections_max {
            let reason = format!(
                "the ticket has reached its quota of {} connections (a quarter of connections_max)",
                self.connections_max
            );
            return Err(Refusal { code: CloseCode::Busy, reason });
        }
        Ok(own.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1024 * 1024;

    #[test]
    fn a_ticket_at_its_quotas_leaves_room_for_others() {
        let shared = Budget::new(64 * MIB);
        let quotas = TicketQuotas::new(8, shared.clone());
        let (greedy, other) = (TicketId::new([1; 16]), TicketId::new([2; 16]));
        let connections = [(); 2].map(|()| quotas.connect(greedy).unwrap());
        assert!(quotas.connect(greedy).is_err());
        let request = connections[0].inbound.try_take(10 * MIB).unwrap();
        drop(connections);

        let fits = |id| quotas.connect(id).unwrap().inbound.try_take(10 * MIB).is_ok();
        assert!(!fits(greedy) && fits(other));
        assert!(shared.try_take(60 * MIB).is_err());
        drop(request);
        assert!(fits(greedy));
    }
}
