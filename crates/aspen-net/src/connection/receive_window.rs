//! Receive windows: the bytes that a peer may send before this process has read them.
//!
//! Unread bytes take memory here, so a peer that has not authenticated gets a small window, and
//! the clients share a budget.

use aspen_core::runtime::memory::{Budget, Permit};
use iroh::endpoint::{Connection, VarInt};

use crate::connection::endpoint::STREAMS_MAX;

/// The window of a connection until its hello is accepted; a hello has a few hundred bytes.
pub(crate) const UNAUTHENTICATED_WINDOW_BYTES: u32 = 64 * 1024;

/// How many streams it may open until then: a hello needs one, a join two.
pub(crate) const UNAUTHENTICATED_STREAMS_MAX: u32 = 4;

/// The window of one authenticated connection. More lets a busy peer go on sending while its
/// requests wait for room; less saves memory.
const CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;

/// The budget of all clients' windows, beyond [`UNAUTHENTICATED_WINDOW_BYTES`] each.
pub(crate) const CLIENTS_WINDOW_BYTES: usize = 256 * 1024 * 1024;

/// A client gets at most one part in so many of what is left, so that the next gets some too.
const SHARE_DIVISOR: usize = 8;

/// Widens the window of an authenticated client, as far as the budget and its quota allow.
pub(crate) fn widen_for_client(
    connection: &Connection,
    budget: &Budget,
    quota: Option<&Budget>,
) -> (Permit, Option<Permit>) {
    let bytes_max = CONNECTION_WINDOW_BYTES as usize;
    let own = quota.map(|quota| take_share(quota, bytes_max));
    let share = take_share(budget, own.as_ref().map_or(bytes_max, Permit::amount));
    widen(connection, UNAUTHENTICATED_WINDOW_BYTES + share.amount() as u32);
    (share, own)
}

fn take_share(budget: &Budget, bytes_max: usize) -> Permit {
    let left = budget.max().saturating_sub(budget.used());
    budget.try_take((left / SHARE_DIVISOR).min(bytes_max)).unwrap_or_else(|_| budget.empty_permit())
}

/// Widens the window of a member: there are few, and they must not wait for clients.
pub(crate) fn widen_for_member(connection: &Connection) {
    widen(connection, CONNECTION_WINDOW_BYTES);
}

fn widen(connection: &Connection, bytes: u32) {
    connection.set_receive_window(VarInt::from_u32(bytes));
    connection.set_max_concurrent_bi_streams(VarInt::from_u32(STREAMS_MAX));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_clients_share_what_one_had_and_give_it_back() {
        let (budget, full) = (Budget::new(CLIENTS_WINDOW_BYTES), CONNECTION_WINDOW_BYTES as usize);
        let shares: Vec<_> = (0..10_000).map(|_| take_share(&budget, full)).collect();
        assert_eq!(shares[0].amount(), full);
        assert!(shares.iter().map(Permit::amount).sum::<usize>() <= CLIENTS_WINDOW_BYTES);
        drop(shares);
        assert_eq!(budget.used(), 0);
    }
}
