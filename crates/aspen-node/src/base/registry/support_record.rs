//! The record of the version that a node runs, for upgrades.

use aspen_core::request::upgrade::BuildInfo;
use serde::{Deserialize, Serialize};

/// A node's record in the registry of what it supports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SupportRecord {
    #[serde(flatten)]
    pub(crate) build: BuildInfo,
    /// When it first ran this version, in Unix milliseconds.
    pub(crate) since_ms: u64,
    /// Its setting for the automatic finish; `None` for never.
    pub(crate) finish_after_ms: Option<u64>,
}
