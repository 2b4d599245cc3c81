//! Capabilities: features that a cluster may use only once every node supports them.
//!
//! A capability stays disabled during a rolling upgrade, so that any node can still be downgraded.
//! Finishing the upgrade enables it permanently. New clusters start with all of them enabled.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

/// A feature that nodes of earlier releases lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capability(&'static str);

macro_rules! capabilities {
    ($($(#[doc = $doc:literal])+ $constant:ident = $name:literal;)+) => {
        impl Capability {
            $($(#[doc = $doc])+ pub const $constant: Self = Self($name);)+

            const ALL: &[Self] = &[$(Self::$constant),+];
        }
    };
}

// Names are stored in the registry and in data directories: never rename or remove one.
capabilities! {
    /// Changing the replication factor of a running cluster.
    REPLICATION_CHANGE = "replication-change";
    /// Log entries that carry extended commands.
    EXTENDED_COMMANDS = "extended-commands";
    /// Page checksums in state files, and the comparison of replicas.
    INTEGRITY = "integrity";
    /// The etcd keyspace: its group, its commands and its larger values.
    ETCD_KEYSPACE = "etcd-keyspace";
    /// Named tickets, and etcd's users and roles.
    ACCESS_CONTROL = "access-control";
    /// Deletes of more than 100,000 keys in the etcd keyspace.
    ETCD_LARGE_DELETES = "etcd-large-deletes";
    /// Automatic growth, and the optimal spread of leaders.
    GROWTH = "growth";
    /// Cross-shard commits that write no log entry in shards that they only read.
    UNLOGGED_READS = "unlogged-reads";
    /// TTLs that continue across restarts, failovers and resizes, and expiry by the wall clock.
    TTL_CLOCK = "ttl-clock";
    /// Cross-shard transactions that lock any number of ranges.
    RANGE_LOCKS = "range-locks";
    /// State files that hold their keys in sorted runs.
    SORTED_RUNS = "sorted-runs";
    /// Leases for locks and queues in a shard that is full of keys with a TTL.
    LEASE_RESERVE = "lease-reserve";
    /// Everything in release 0.2.0 that a node of 0.1.5 cannot handle.
    RELEASE_0_2_0 = "0.2.0";
}

impl fmt::Display for Capability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

/// A set of capabilities. It may contain names from a later release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Capabilities(BTreeSet<String>);

impl Capabilities {
    /// Returns every capability of this build.
    pub fn supported() -> Self {
        Capability::ALL.iter().map(|capability| capability.0).collect()
    }

    /// Returns the capabilities of earlier releases, which this one always uses.
    pub fn baseline() -> Self {
        Self::supported().without(&Self::from_iter([Capability::RELEASE_0_2_0.0]))
    }

    /// Returns whether the set contains `capability`.
    pub fn contains(&self, capability: Capability) -> bool {
        self.0.contains(capability.0)
    }

    /// Returns whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the names in alphabetical order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Returns the capabilities that are in this set but not in `other`.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        Self(self.0.difference(&other.0).cloned().collect())
    }

    /// Returns the capabilities that are in either set.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        self.names().chain(other.names()).collect()
    }
}

impl<'a> FromIterator<&'a str> for Capabilities {
    fn from_iter<I: IntoIterator<Item = &'a str>>(names: I) -> Self {
        Self(names.into_iter().map(str::to_owned).collect())
    }
}

/// The names separated by commas, or `none`.
impl fmt::Display for Capabilities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            return f.write_str("none");
        }
        f.write_str(&self.names().collect::<Vec<_>>().join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_names_stay_supported() {
        let released = Capabilities::from_iter([
            "extended-commands",
            "integrity",
            "replication-change",
            "etcd-keyspace",
            "access-control",
        ]);
        assert_eq!(released.without(&Capabilities::supported()), Capabilities::default());
        assert_eq!(Capabilities::supported().names().count(), Capability::ALL.len());
    }
}
