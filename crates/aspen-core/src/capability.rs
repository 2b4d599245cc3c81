//! Capabilities: the names by which nodes agree on what a cluster may use.
//!
//! Each release adds one, which stays disabled during a rolling upgrade, so that any node can still
//! be downgraded. Finishing the upgrade enables it for good. New clusters start with it.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

/// Everything in this release that a node of the last one cannot handle. The next release moves it
/// into [`BASELINE`].
const THIS_RELEASE: &str = "0.2.0";

/// Those of earlier releases, on which no code depends. They are stored in the registry and in data
/// directories, so never rename or remove one.
const BASELINE: &[&str] = &[
    "access-control",
    "etcd-keyspace",
    "etcd-large-deletes",
    "extended-commands",
    "growth",
    "integrity",
    "lease-reserve",
    "range-locks",
    "replication-change",
    "sorted-runs",
    "ttl-clock",
    "unlogged-reads",
];

/// A set of capabilities. It may contain names from a later release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Capabilities(BTreeSet<String>);

impl Capabilities {
    /// Returns every capability of this build.
    pub fn supported() -> Self {
        BASELINE.iter().copied().chain([THIS_RELEASE]).collect()
    }

    /// Returns the capabilities of earlier releases, which this one always uses.
    pub fn baseline() -> Self {
        BASELINE.iter().copied().collect()
    }

    /// Returns whether the set has the capability of this release.
    pub fn has_this_release(&self) -> bool {
        self.0.contains(THIS_RELEASE)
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
