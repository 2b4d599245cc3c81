//! The options of a [`JoinRequest`](crate::JoinRequest).

use serde::{Deserialize, Serialize};

use crate::capability::Capabilities;

/// The node has not been a member with its current log.
const EMPTY_LOG: u32 = 1;

/// The node may take over from a lost node that had its id.
const REPLACE_LOST: u32 = 2;

/// What a joining node supports and asks for. The default supports nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinOptions {
    supported: Capabilities,
    /// Unknown bits are ignored.
    flags: u32,
}

impl JoinOptions {
    /// Returns the options of a node of this version that only updates its record.
    pub fn current() -> Self {
        Self { supported: Capabilities::supported(), flags: 0 }
    }

    /// Declares that the node's log is empty, so it must not resume an earlier membership.
    #[must_use]
    pub fn with_empty_log(self) -> Self {
        Self { flags: self.flags | EMPTY_LOG, ..self }
    }

    /// Asks for a new id if the node's id belonged to a node that is lost. The node finds the id
    /// next to its key in [`JoinReply::Welcome`](crate::JoinReply::Welcome).
    #[must_use]
    pub fn replacing_lost(self) -> Self {
        Self { flags: self.flags | REPLACE_LOST, ..self }
    }

    /// Returns the node's capabilities.
    pub fn supported(&self) -> &Capabilities {
        &self.supported
    }

    /// Returns whether [`JoinOptions::with_empty_log`] was called.
    pub fn has_empty_log(&self) -> bool {
        self.flags & EMPTY_LOG != 0
    }

    /// Returns whether [`JoinOptions::replacing_lost`] was called.
    pub fn replaces_lost(&self) -> bool {
        self.flags & REPLACE_LOST != 0
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_encoding_is_stable() {
        let options = JoinOptions { supported: Capabilities::from_iter(["a"]), flags: 0 };
        let encode = |options: JoinOptions| crate::codec::encode(&options).unwrap().to_vec();
        assert_eq!(encode(options.clone().with_empty_log()), [1, 1, b'a', 1]);
        assert_eq!(encode(options.replacing_lost()), [1, 1, b'a', 2]);
    }
}
