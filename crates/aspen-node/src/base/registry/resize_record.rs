//! The record of a resize, which the registry keeps for whoever coordinates it next.

use std::num::NonZeroU32;

use aspen_core::pacing::Rate;
use aspen_core::{ResizePhase, Revision, ShardId};
use serde::{Deserialize, Serialize};

/// The change of the number of shards that is under way, or the last one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ResizeRecord {
    /// The number of its present coordinator. It rises with each, over all resizes, and shards obey
    /// none with a lower one.
    pub(crate) number: u64,
    /// The generation of the new groups. No group has a higher one.
    pub(crate) generation: u16,
    /// The number of shards before.
    pub(crate) from: u16,
    /// The number of shards after.
    pub(crate) to: u16,
    /// How far it has come.
    pub(crate) phase: ResizePhase,
    /// Whether an operator has stopped it.
    pub(crate) is_paused: bool,
    /// The limit on the copy, in millions of bytes a second.
    pub(crate) mb_per_s_max: Option<NonZeroU32>,
    /// Whether it paces itself, since no rate was given. Versions before 0.1.3 copy at full speed.
    #[serde(default)]
    pub(crate) is_paced: bool,
    /// When it began, in Unix milliseconds.
    pub(crate) begun_ms: u64,
    /// When it ended, in Unix milliseconds.
    pub(crate) ended_ms: Option<u64>,
    /// The revisions of the old shards after which all changes must be copied. Empty until their
    /// replicas have been compared.
    pub(crate) after: Vec<(ShardId, Revision)>,
    /// Why it cancelled itself. Versions before 0.1.2 ignore this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
}

impl ResizeRecord {
    /// Whether it goes on.
    pub(crate) fn is_under_way(&self) -> bool {
        !matches!(self.phase, ResizePhase::Done | ResizePhase::Cancelled)
    }

    /// Returns how fast to copy. A fixed rate does not apply to changes, which must catch up.
    pub(crate) fn rate(&self) -> Rate {
        let unlimited = if self.is_paced { Rate::Adaptive } else { Rate::Unlimited };
        self.mb_per_s_max.filter(|_| !self.is_copied()).map_or(unlimited, Rate::Fixed)
    }

    /// Whether all keys as of the revisions in `after` are copied.
    pub(crate) fn is_copied(&self) -> bool {
        matches!(self.phase, ResizePhase::Following | ResizePhase::Switching)
    }
}
