//! The open sessions of a group, with the totals that bound them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use aspen_core::access::TicketTag;
use aspen_core::{ClientId, Reply, SESSION_IDLE_MS_MIN, SESSION_TTL_MS};
use serde::{Deserialize, Serialize};

use super::apply::reply_len_bytes;

/// One client's session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// Writes below this are settled; their results are gone.
    pub floor: u64,
    /// When it was last used, in the group's clock.
    pub used_ms: u64,
    /// Results of writes that the client may still retry.
    pub results: BTreeMap<u64, Reply>,
    /// What `results` count against the session's limit, in bytes.
    pub(crate) results_bytes: u64,
}

/// The open sessions by client; it dereferences to that map. What follows from them (the order of
/// last use, the totals) is updated with every change and recomputed when they are loaded: replies
/// depend on it, so no replica may trust what is on its own disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sessions {
    open: BTreeMap<ClientId, Session>,
    pools: Pools,
}

/// The sessions that a limit applies to: those of a scoped ticket, or all for `None`.
pub(super) type Pool = Option<TicketTag>;

/// Returns the pools that a session counts against, the smaller one first.
pub(super) fn pools_of(client: ClientId) -> impl Iterator<Item = Pool> {
    TicketTag::of(client.as_bytes()).map(Some).into_iter().chain([None])
}

/// The usage of every pool that has a session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Pools(BTreeMap<Pool, Usage>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    /// Last use and client of every open session: the first was idle the longest.
    pub(super) by_use: BTreeSet<(u64, ClientId)>,
    pub(super) results: usize,
    pub(super) results_bytes: u64,
}

impl Pools {
    fn update(&mut self, client: ClientId, change: impl Fn(&mut Usage)) {
        for pool in pools_of(client) {
            let usage = self.0.entry(pool).or_default();
            change(usage);
            if usage.by_use.is_empty() {
                debug_assert_eq!((usage.results, usage.results_bytes), (0, 0));
                self.0.remove(&pool);
            }
        }
    }
}

impl Deref for Sessions {
    type Target = BTreeMap<ClientId, Session>;

    fn deref(&self) -> &Self::Target {
        &self.open
    }
}

impl From<BTreeMap<ClientId, Session>> for Sessions {
    fn from(mut open: BTreeMap<ClientId, Session>) -> Self {
        let mut pools = Pools::default();
        for (client, session) in &mut open {
            session.results_bytes = session.results.values().map(reply_len_bytes).sum();
            pools.update(*client, |usage| {
                usage.by_use.insert((session.used_ms, *client));
                usage.results += session.results.len();
                usage.results_bytes += session.results_bytes;
            });
        }
        Self { open, pools }
    }
}

impl Sessions {
    /// How many results all sessions keep.
    pub fn results(&self) -> usize {
        self.usage(None).results
    }

    /// What the results of all sessions count, in bytes.
    #[cfg(test)]
    pub(crate) fn results_bytes(&self) -> u64 {
        self.usage(None).results_bytes
    }

    pub(super) fn usage(&self, pool: Pool) -> &Usage {
        static UNUSED: Usage = Usage { by_use: BTreeSet::new(), results: 0, results_bytes: 0 };
        self.pools.0.get(&pool).unwrap_or(&UNUSED)
    }

    /// Opens a session, or marks an open one as used.
    pub(super) fn open(&mut self, client: ClientId, used_ms: u64) {
        let session = self.open.entry(client).or_default();
        self.pools.update(client, |usage| {
            usage.by_use.remove(&(session.used_ms, client));
            usage.by_use.insert((used_ms, client));
        });
        session.used_ms = used_ms;
    }

    /// Marks an open session as used and forgets the results below `settled_below`.
    pub(super) fn renew(
        &mut self,
        client: ClientId,
        used_ms: u64,
        settled_below: u64,
    ) -> Option<&Session> {
        let session = self.open.get_mut(&client)?;
        let (results, bytes) = session.discard_below(settled_below);
        self.pools.update(client, |usage| {
            if session.used_ms != used_ms {
                usage.by_use.remove(&(session.used_ms, client));
                usage.by_use.insert((used_ms, client));
            }
            usage.results -= results;
            usage.results_bytes -= bytes;
        });
        session.used_ms = used_ms;
        Some(session)
    }

    /// Keeps the reply to a write for its retries; nothing when the session is not open.
    pub(super) fn keep(&mut self, client: ClientId, sequence: u64, reply: Reply) {
        let Some(session) = self.open.get_mut(&client) else { return };
        debug_assert!(sequence >= session.floor, "a settled write was applied");
        debug_assert!(!session.results.contains_key(&sequence), "a write was applied twice");
        let bytes = reply_len_bytes(&reply);
        session.results_bytes += bytes;
        session.results.insert(sequence, reply);
        self.pools.update(client, |usage| {
            usage.results += 1;
            usage.results_bytes += bytes;
        });
    }

    /// Ends every session that was unused for [`SESSION_TTL_MS`].
    pub(super) fn drop_expired(&mut self, clock_ms: u64) {
        while self.end_first_unused_for(None, SESSION_TTL_MS, clock_ms) {}
    }

    /// Ends the session that was idle the longest, of equal ones the one with the lowest client id,
    /// if that was for [`SESSION_IDLE_MS_MIN`]. Returns whether it did.
    pub(super) fn evict_idle(&mut self, pool: Pool, clock_ms: u64) -> bool {
        self.end_first_unused_for(pool, SESSION_IDLE_MS_MIN, clock_ms)
    }

    fn end_first_unused_for(&mut self, pool: Pool, idle_ms: u64, clock_ms: u64) -> bool {
        let unused = |(used_ms, _): &&(u64, ClientId)| used_ms.saturating_add(idle_ms) <= clock_ms;
        let Some((used_ms, client)) = self.usage(pool).by_use.first().filter(unused).copied()
        else {
            return false;
        };
        debug_assert_eq!(self.open.get(&client).map(|session| session.used_ms), Some(used_ms));
        let ended = self.open.remove(&client).unwrap_or_default();
        self.pools.update(client, |usage| {
            usage.by_use.remove(&(used_ms, client));
            usage.results -= ended.results.len();
            usage.results_bytes -= ended.results_bytes;
        });
        true
    }
}

impl Session {
    /// Raises the floor and drops the results below it; returns their number and their bytes.
    fn discard_below(&mut self, settled_below: u64) -> (usize, u64) {
        self.floor = self.floor.max(settled_below);
        let (mut results, mut bytes) = (0, 0);
        while let Some(first) = self.results.first_entry().filter(|it| *it.key() < self.floor) {
            bytes += reply_len_bytes(&first.remove());
            results += 1;
        }
        self.results_bytes -= bytes;
        (results, bytes)
    }
}
