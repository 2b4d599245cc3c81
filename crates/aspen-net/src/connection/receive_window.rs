//! Receive windows: the bytes that a peer may send before this process has read them.
//!
//! Unread bytes take memory here, so a peer that has not authenticated gets a small window, and
//! the clients share a budget.

use std::sync::Arc;

use aspen_core::access::quota;
use iroh::endpoint::{Connection, VarInt};
use parking_lot::Mutex;

use crate::connection::endpoint::STREAMS_MAX;

/// The window of a connection until its hello is accepted; a hello has a few hundred bytes.
pub(crate) const UNAUTHENTICATED_WINDOW_BYTES: u32 = 64 * 1024;

/// How many streams it may open until then: a hello needs one, a join two.
pub(crate) const UNAUTHENTICATED_STREAMS_MAX: u32 = 4;

/// The window of one authenticated connection. More lets a busy peer go on sending while its
/// requests wait for room; less saves memory.
const CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;

/// The budget of all clients' windows, beyond [`UNAUTHENTICATED_WINDOW_BYTES`] each.
const CLIENTS_WINDOW_BYTES: u32 = 256 * 1024 * 1024;

/// A client gets at most one part in so many of what is left, so that the next gets some too.
const SHARE_DIVISOR: u32 = 8;

/// The bytes by which clients' windows may still grow.
#[derive(Clone, Debug)]
pub(crate) struct WindowBudget(Arc<Mutex<u32>>);

/// A connection's part of the budget, returned when dropped.
#[derive(Debug)]
pub(crate) struct WindowShare {
    budget: WindowBudget,
    bytes: u32,
}

impl WindowBudget {
    /// Returns the budget of all clients, of at most `bytes_max`.
    pub(crate) fn within(bytes_max: usize) -> Self {
        Self(Arc::new(Mutex::new(bytes_max.min(CLIENTS_WINDOW_BYTES as usize) as u32)))
    }

    /// Returns the budget of one scoped ticket.
    pub(crate) fn quota() -> Self {
        Self(Arc::new(Mutex::new(quota(CLIENTS_WINDOW_BYTES as usize) as u32)))
    }

    /// Widens the window of an authenticated client, as far as the budget and its quota allow.
    pub(crate) fn widen_for_client(
        &self,
        connection: &Connection,
        quota: Option<&Self>,
    ) -> (WindowShare, Option<WindowShare>) {
        let own = quota.map(|quota| quota.take(CONNECTION_WINDOW_BYTES));
        let share = self.take(own.as_ref().map_or(CONNECTION_WINDOW_BYTES, |own| own.bytes));
        widen(connection, UNAUTHENTICATED_WINDOW_BYTES + share.bytes);
        (share, own)
    }

    fn take(&self, bytes_max: u32) -> WindowShare {
        let mut left = self.0.lock();
        let bytes = (*left / SHARE_DIVISOR).min(bytes_max);
        *left -= bytes;
        WindowShare { budget: self.clone(), bytes }
    }
}

impl Drop for WindowShare {
    fn drop(&mut self) {
        *self.budget.0.lock() += self.bytes;
    }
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
        let budget = WindowBudget::within(usize::MAX);
        let first = budget.take(CONNECTION_WINDOW_BYTES);
        assert_eq!(first.bytes, CONNECTION_WINDOW_BYTES);
        let others: Vec<WindowShare> =
            (0..10_000).map(|_| budget.take(CONNECTION_WINDOW_BYTES)).collect();
        let given: u64 = others.iter().map(|share| u64::from(share.bytes)).sum();
        assert!(given + u64::from(first.bytes) <= u64::from(CLIENTS_WINDOW_BYTES));
        drop((first, others));
        assert_eq!(*budget.0.lock(), CLIENTS_WINDOW_BYTES);
    }
}
