//! References to messages that may have no id yet.

use std::fmt;
use std::str::FromStr;

use aspen_core::{InvalidRequest, Revision, Value};

use super::MessageId;
use super::schedule::ScheduleSlot;
use super::stored::StoredMessage;
use crate::fingerprint::fingerprint;

/// Identifies a waiting message, to cancel it. Store it as a string.
///
/// A [`MessageId`] is one too. That of a message without an id is valid until its first delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageRef(pub(super) Target);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Id(MessageId),
    /// The slot's revision is zero if the reference was made before the commit. The hash of the
    /// body then tells it from the messages of other commits.
    Scheduled {
        slot: ScheduleSlot,
        body_hash: u64,
    },
}

impl MessageRef {
    pub(super) fn scheduled(slot: ScheduleSlot, body: &Value) -> Self {
        Self(Target::Scheduled { slot, body_hash: fingerprint([body.as_bytes()]) })
    }

    pub(super) fn of(message: &StoredMessage, body: &Value) -> Self {
        match message.slot {
            Some(slot) => Self::scheduled(slot, body),
            None => MessageId::new(message.revision).into(),
        }
    }
}

impl From<MessageId> for MessageRef {
    fn from(id: MessageId) -> Self {
        Self(Target::Id(id))
    }
}

impl fmt::Display for MessageRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Target::Id(id) => id.fmt(f),
            Target::Scheduled { slot: ScheduleSlot { due_ms, revision, index }, body_hash } => {
                write!(f, "{due_ms:x}-{:x}-{index:x}-{body_hash:x}", revision.get())
            }
        }
    }
}

impl FromStr for MessageRef {
    type Err = InvalidRequest;

    fn from_str(text: &str) -> Result<Self, InvalidRequest> {
        if let Ok(id) = text.parse() {
            return Ok(MessageId::new(Revision::new(id)).into());
        }
        let scheduled = || {
            let numbers = text.split('-').take(5).map(|part| u64::from_str_radix(part, 16).ok());
            let [due_ms, revision, index, body_hash] = numbers.collect::<Option<Vec<_>>>()?[..]
            else {
                return None;
            };
            let (revision, index) = (Revision::new(revision), index.try_into().ok()?);
            Some(Target::Scheduled { slot: ScheduleSlot { due_ms, revision, index }, body_hash })
        };
        let malformed =
            || format!("{text:?} is neither the id of a message nor a reference to one");
        scheduled().map(Self).ok_or_else(|| InvalidRequest::new(malformed()))
    }
}
