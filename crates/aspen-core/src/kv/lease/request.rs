//! Requests about leases that are not replicated, since only a group's leader knows deadlines.

use serde::{Deserialize, Serialize};

use crate::codec::bounded::bounded_by;
use crate::{InvalidRequest, Key, LeaseId, READ_KEYS_MAX};

/// How many leases one request may keep alive, or ask about. A client with more sends several.
pub const KEEP_ALIVE_LEASES_MAX: usize = 1_000;

/// How many leases one page of a list holds.
pub const LEASE_LIST_MAX: usize = 10_000;

bounded_by!(leases_bound, KEEP_ALIVE_LEASES_MAX);
bounded_by!(list_bound, LEASE_LIST_MAX);
bounded_by!(keys_bound, READ_KEYS_MAX);

/// A request about leases, answered by the group's leader alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseRequest {
    /// Resets leases to their full TTL.
    KeepAlive {
        /// The leases, at most [`KEEP_ALIVE_LEASES_MAX`].
        #[serde(with = "leases_bound")]
        leases: Vec<LeaseId>,
    },
    /// Asks how long a lease has left.
    TimeToLive {
        /// The lease.
        lease: LeaseId,
        /// Whether to list its keys too.
        with_keys: bool,
    },
    /// Lists leases by id, excluding private ones.
    List {
        /// Only ids above this.
        after: LeaseId,
    },
    /// Asks for the TTLs of leases, private ones too.
    Ttls {
        /// The leases, at most [`KEEP_ALIVE_LEASES_MAX`].
        #[serde(with = "leases_bound")]
        leases: Vec<LeaseId>,
    },
}

impl LeaseRequest {
    /// Checks the limits.
    ///
    /// # Errors
    /// Returns an error that names the exceeded limit.
    pub fn validate(&self) -> Result<(), InvalidRequest> {
        match self {
            Self::KeepAlive { leases } | Self::Ttls { leases } => {
                let (limit, count) = (KEEP_ALIVE_LEASES_MAX, leases.len());
                InvalidRequest::check_limit("KEEP_ALIVE_LEASES_MAX", limit, count)
            }
            _ => Ok(()),
        }
    }
}

/// The answer to a [`LeaseRequest`], of the matching variant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseResponse {
    /// Response to `KeepAlive`: the renewed TTL of each lease in milliseconds, or `None` if the
    /// lease does not exist.
    KeptAlive(#[serde(with = "leases_bound")] Vec<Option<u64>>),
    /// Response to `TimeToLive`; `None` if the lease does not exist.
    TimeToLive(Option<LeaseStatus>),
    /// Response to `List`.
    List {
        /// In order, at most [`LEASE_LIST_MAX`].
        #[serde(with = "list_bound")]
        leases: Vec<LeaseId>,
        /// Whether there are more.
        more: bool,
    },
    /// Response to `Ttls`: the TTL of each lease in milliseconds, or `None` if the lease does not
    /// exist.
    Ttls(#[serde(with = "leases_bound")] Vec<Option<u64>>),
}

/// The status of a lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseStatus {
    /// The lease.
    pub lease: LeaseId,
    /// Its TTL, in milliseconds.
    pub ttl_ms: u64,
    /// The time left unless the lease is kept alive, in milliseconds. 0 means that its expiry is
    /// being committed. It may exceed the TTL after a leader change.
    pub remaining_ms: u64,
    /// The number of attached keys. Unless the keys were requested too, the count may not yet
    /// reflect a cross-shard transaction that was just acknowledged.
    pub keys_attached: u64,
    /// Its first keys in order, if they were asked for: at most [`READ_KEYS_MAX`] and
    /// [`crate::SCAN_BYTES_MAX`] bytes.
    #[serde(with = "keys_bound")]
    pub keys: Vec<Key>,
}
