//! The keys of a queue.
//!
//! The keys of a message's id, which is the revision that enqueued it, tell its state:
//!
//! ```text
//! body                        its bytes, until it is acknowledged or discarded
//! ready (since)               it waits to be delivered
//! in flight (attempts)        it was delivered so often
//! in flight + claim (receipt) … and is invisible to others; the claim has a TTL
//! dead (attempts)             it is a dead letter
//! reason (attempt, text)      why it was last given back
//! ```
//!
//! Messages that cannot be ready yet are in the schedule; see [`super::schedule`].

use aspen_core::{InvalidRequest, Key, KeyRange, Value, Versionstamp};

use super::MessageId;
use crate::coordination::keyspace::Keyspace;

/// The first byte of a key's suffix; the message's stamp follows. Never change one: they are
/// stored. In flight and claim are next to each other since they are read together, the first four
/// since they are watched together.
pub(super) const SCHEDULED: u8 = 0;
pub(super) const IN_FLIGHT: u8 = 1;
pub(super) const CLAIM: u8 = 2;
pub(super) const READY: u8 = 3;
pub(super) const BODY: u8 = 4;
pub(super) const DEAD: u8 = 5;
pub(super) const SCHEDULED_BODY: u8 = 6;
pub(super) const REASON: u8 = 7;

impl Keyspace {
    /// The key of a message.
    pub(super) fn message_key(&self, kind: u8, id: MessageId) -> Key {
        self.key(&[&[kind], Versionstamp::of(id.revision()).as_bytes()])
    }

    /// The message of a key.
    pub(super) fn message_of(&self, key: &Key) -> Option<MessageId> {
        self.stamp_revision(key).map(MessageId::new)
    }

    pub(super) fn kind_of(&self, key: &Key) -> Option<u8> {
        key.as_bytes().get(self.prefix_len()).copied()
    }

    /// Returns the keys of one kind, starting at a message.
    pub(super) fn messages_from(&self, kind: u8, first: MessageId) -> KeyRange {
        KeyRange { start: self.message_key(kind, first).into_bytes(), ..self.range(&[kind]) }
    }

    /// Returns the key that each revival writes. It directly follows the messages in flight.
    pub(super) fn revival_mark(&self) -> Key {
        self.key(&[&[CLAIM]])
    }

    /// Returns the keys that determine which messages are available.
    pub(super) fn availability(&self) -> KeyRange {
        KeyRange::half_open(self.range(&[SCHEDULED]).start, self.range(&[BODY]).start)
    }
}

/// Returns whether a key has the form of those that a queue stores with a TTL.
#[doc(hidden)]
pub fn is_queue_claim(key: &Key) -> bool {
    let stamp_bytes = Versionstamp::of(aspen_core::Revision::ZERO).as_bytes().len();
    let is_followed_by = |rest: usize| {
        let start = &key.as_bytes()[..key.as_bytes().len().saturating_sub(rest)];
        start.strip_suffix(&[0, CLAIM]).is_some_and(|it| it.windows(6).any(|it| it == b"queue/"))
    };
    is_followed_by(0) || is_followed_by(stamp_bytes)
}

/// A number as a value.
pub(super) fn number(number: u32) -> Result<Value, InvalidRequest> {
    Ok(Value::new(number.to_le_bytes().to_vec())?)
}

/// The number that a value is.
pub(super) fn number_of(value: &Value) -> u32 {
    value.as_bytes().try_into().map_or(0, u32::from_le_bytes)
}

pub(super) fn reason(attempt: u32, text: &str) -> Result<Value, InvalidRequest> {
    Ok(Value::new([&attempt.to_le_bytes(), text.as_bytes()].concat())?)
}

/// Returns the text of a reason, if it is that of this attempt.
pub(super) fn reason_of(value: &Value, attempt: u32) -> Option<String> {
    let text = value.as_bytes().strip_prefix(&attempt.to_le_bytes())?;
    Some(String::from_utf8_lossy(text).into_owned())
}

/// Returns the value of a message that becomes ready at a Unix time.
pub(super) fn ready_since(unix_ms: u64) -> Result<Value, InvalidRequest> {
    Ok(Value::new(unix_ms.to_le_bytes().to_vec())?)
}

/// Returns the Unix time in the value of a ready message. Clients before 0.1.3 store none.
pub(super) fn ready_since_ms(value: &Value) -> Option<u64> {
    value.as_bytes().try_into().ok().map(u64::from_le_bytes)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_claims_and_revival_marks_count_as_claims() {
        let stamp = Versionstamp::of(aspen_core::Revision::new(7));
        let is_claim = |parts: &[&[u8]]| is_queue_claim(&Key::new(parts.concat()).unwrap());
        assert!(is_claim(&[b"app/queue/mails\0", &[CLAIM]]));
        assert!(is_claim(&[b"app/queue/mails\0", &[CLAIM], stamp.as_bytes()]));
        assert!(!is_claim(&[b"app/queue/mails\0", &[BODY], stamp.as_bytes()]));
        assert!(!is_claim(&[b"app/logins\0", &[CLAIM]]));
    }
}
