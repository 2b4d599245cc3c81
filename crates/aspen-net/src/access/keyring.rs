//! The cookies that a node accepts, and who still uses the secondary one.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use aspen_core::request::access::{CookieReport, CookieUser};
use aspen_core::{TicketId, runtime};
use iroh::endpoint::Connection;
use parking_lot::Mutex;

use crate::Cookie;

/// How many tickets of the secondary cookie are remembered.
const COOKIE_USERS_MAX: usize = 256;

pub(crate) struct Keyring {
    pub(crate) primary: Cookie,
    pub(crate) secondary: OnceLock<Cookie>,
    users: Mutex<BTreeMap<TicketId, CookieUser>>,
}

/// An open connection with a ticket of the secondary cookie.
pub(crate) struct SecondaryUse<'a>(&'a Keyring, TicketId);

impl Keyring {
    pub(crate) fn new(primary: Cookie) -> Self {
        Self { primary, secondary: OnceLock::new(), users: Mutex::default() }
    }

    /// Returns the primary cookie first.
    pub(crate) fn accepted(&self) -> impl Iterator<Item = &Cookie> {
        [&self.primary].into_iter().chain(self.secondary.get())
    }

    pub(crate) fn track(&self, ticket: TicketId, connection: &Connection) -> SecondaryUse<'_> {
        let paths = connection.paths();
        let path = paths.iter().max_by_key(|path| path.is_selected());
        let address = path.map(|path| path.remote_addr().to_string()).unwrap_or_default();
        let (mut users, last_ms) = (self.users.lock(), runtime::unix_time_ms());
        let connections = users.remove(&ticket).map_or(0, |user| user.connections) + 1;
        let idlest = users.values().min_by_key(|user| (user.connections, user.last_ms));
        if let Some(idlest) = idlest.map(|it| it.ticket).filter(|_| users.len() >= COOKIE_USERS_MAX)
        {
            users.remove(&idlest);
        }
        users.insert(ticket, CookieUser { ticket, name: None, address, connections, last_ms });
        SecondaryUse(self, ticket)
    }

    pub(crate) fn report(&self) -> CookieReport {
        let fingerprint = |cookie: &Cookie| {
            let [a, b, c, d, ..] = cookie.derived_key("aspen 2026 cookie: fingerprint");
            u32::from_be_bytes([a, b, c, d])
        };
        CookieReport {
            primary: fingerprint(&self.primary),
            secondary: self.secondary.get().map(fingerprint),
            users: self.users.lock().values().cloned().collect(),
        }
    }
}

impl Drop for SecondaryUse<'_> {
    fn drop(&mut self) {
        if let Some(user) = self.0.users.lock().get_mut(&self.1) {
            user.connections = user.connections.saturating_sub(1);
            user.last_ms = runtime::unix_time_ms();
        }
    }
}
