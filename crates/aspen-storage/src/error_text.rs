//! Errors that callers recognize by their text.

use std::fmt::Display;
use std::path::Path;

use crate::{LogError, StateError};

const IN_USE: &str = "is in use by another process";
const REPLACE_NODE: &str = "; replace this node";

impl LogError {
    pub(crate) fn in_use() -> Self {
        Self::Incompatible(format!(
            "the file {IN_USE}; stop that process, or give this node a directory of its own"
        ))
    }

    /// Returns whether another process or log has locked the file.
    pub fn is_in_use(&self) -> bool {
        matches!(self, Self::Incompatible(detail) if detail.contains(IN_USE))
    }
}

impl StateError {
    pub(crate) fn in_use(dir: &Path, cause: impl Display) -> Self {
        Self::Incompatible(format!("{} {IN_USE} or state machine: {cause}", dir.display()))
    }

    /// Returns whether another process or state machine has locked the directory.
    pub fn is_in_use(&self) -> bool {
        matches!(self, Self::Incompatible(detail) if detail.contains(IN_USE))
    }
}

/// Adds the advice to replace the node to a description of damage.
pub fn with_advice(damage: &str) -> String {
    format!("{damage}{REPLACE_NODE}: remove it from the cluster and join a new one with a new id")
}

/// Recognizes [`with_advice`].
pub fn has_advice(damage: &str) -> bool {
    damage.contains(REPLACE_NODE)
}

/// Undoes [`with_advice`], for a caller that repairs the damage itself.
pub fn without_advice(damage: &str) -> &str {
    damage.split_once(REPLACE_NODE).map_or(damage, |(damage, _)| damage)
}
