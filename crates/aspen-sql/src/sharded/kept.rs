//! Connections that are kept, each with the compiled statement of one query.
//!
//! Invariant: a statement runs again only on tables that have the shapes it was compiled for. Each
//! run checks in its own snapshot that their metadata is the same, and otherwise opens them again.

use std::collections::{BTreeMap, VecDeque};

use aspen_core::{GroupId, Revision, ShardId};
use bytes::Bytes;
use parking_lot::Mutex;

use super::named::KeptTable;
use super::pushdown::Pushdown;
use super::session::QuerySession;
use super::slot::Slot;
use crate::run::GuardedConnection;

/// The most idle connections of a node. One takes about 100 KiB.
const KEPT_CONNECTIONS_MAX: usize = 64;

/// A longer query probably has its values in its text, and does not come again.
const KEPT_QUERY_BYTES_MAX: usize = 4 * 1024;

pub(super) struct KeptConnection {
    pub(super) query: String,
    /// Whether the views have the column `shard`, and the optimizations.
    pub(super) settings: (bool, Pushdown),
    pub(super) connection: GuardedConnection,
    pub(super) session: Slot<QuerySession>,
    pub(super) tables: Vec<KeptTable>,
    pub(super) length: RunLength,
    pub(super) origin: Origin,
}

/// Where and when a connection's tables were opened.
#[derive(Clone)]
pub(super) struct Origin {
    /// The namespace, and the only shard that the statement was to read.
    pub(super) place: (Bytes, Option<GroupId>),
    /// The snapshot in which their metadata was read last.
    pub(super) revisions: BTreeMap<ShardId, Revision>,
}

/// How long a query's last run was.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RunLength {
    /// It read and returned few rows, so the next run may begin on its caller's thread.
    Short,
    Long,
    /// A run with few rows has computed for too long, which later ones would too.
    AlwaysLong,
}

/// The most recently used one is last.
#[derive(Default)]
pub(super) struct KeptConnections(Mutex<VecDeque<KeptConnection>>);

impl std::fmt::Debug for KeptConnections {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeptConnections").finish_non_exhaustive()
    }
}

impl KeptConnections {
    pub(super) fn take(
        &self,
        query: &str,
        test: impl Fn(&KeptConnection) -> bool,
    ) -> Option<KeptConnection> {
        let mut all = self.0.lock();
        let place = all.iter().rposition(|kept| kept.query == query && test(kept))?;
        all.remove(place)
    }

    pub(super) fn insert(&self, kept: KeptConnection) {
        kept.session.set(None);
        if kept.query.len() <= KEPT_QUERY_BYTES_MAX {
            let mut all = self.0.lock();
            all.push_back(kept);
            let oldest = (all.len() > KEPT_CONNECTIONS_MAX).then(|| all.pop_front());
            // It is closed without the lock.
            drop((all, oldest));
        }
    }

    /// Tests the connection that the next run of a query would take.
    pub(super) fn has(&self, query: &str, test: impl Fn(&KeptConnection) -> bool) -> bool {
        self.0.lock().iter().rfind(|kept| kept.query == query).is_some_and(test)
    }
}
