//! The schedule: messages that consumers older than 0.1.4 must not see yet.
//!
//! * A *delayed* message waits for its due time, and so does a *retry*, which keeps its id.
//! * An id is a revision, so a commit can make only one message ready. The others are *batched*:
//!   their due time is zero.
//!
//! A consumer gives a delayed or batched message its id when it delivers it.

use std::time::Duration;

use aspen_core::{InvalidRequest, Key, KeyRange, Revision, StampPosition, Versionstamp};

use super::{MessageId, keys};
use crate::coordination::coordinator::milliseconds;
use crate::coordination::keyspace::Keyspace;

/// Ten years.
const QUEUE_DELAY_MS_MAX: u64 = 10 * 365 * 24 * 60 * 60 * 1_000;

/// The index of a retry. No transaction can send that many messages.
const RETRY_INDEX: u32 = u32::MAX;

/// A position in the schedule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ScheduleSlot {
    pub(super) due_ms: u64,
    /// The commit that sent the message, or the id of a retry.
    pub(super) revision: Revision,
    /// Orders the messages of one commit.
    pub(super) index: u32,
}

impl ScheduleSlot {
    pub(super) fn retry(id: MessageId, due_ms: u64) -> Self {
        Self { due_ms, revision: id.revision(), index: RETRY_INDEX }
    }

    pub(super) fn is_retry(&self) -> bool {
        self.index == RETRY_INDEX
    }
}

impl Keyspace {
    pub(super) fn slot_key(&self, kind: u8, slot: ScheduleSlot) -> Key {
        let stamp = Versionstamp::of(slot.revision);
        self.key(&[
            &[kind],
            &slot.due_ms.to_be_bytes(),
            stamp.as_bytes(),
            &slot.index.to_be_bytes(),
        ])
    }

    pub(super) fn slot_stamp_position(&self) -> StampPosition {
        StampPosition::Key(
            u32::try_from(self.prefix_len() + 1 + size_of::<u64>()).unwrap_or(u32::MAX),
        )
    }

    pub(super) fn slot_of(&self, key: &Key) -> Option<ScheduleSlot> {
        let (due, rest) = key.as_bytes().get(self.prefix_len() + 1..)?.split_first_chunk()?;
        let (stamp, index) = rest.split_first_chunk()?;
        Some(ScheduleSlot {
            due_ms: u64::from_be_bytes(*due),
            revision: Versionstamp::from_bytes(*stamp).revision(),
            index: u32::from_be_bytes(index.try_into().ok()?),
        })
    }

    /// Returns the batched messages that were sent at `revision` or later.
    pub(super) fn batched_from(&self, revision: Revision) -> KeyRange {
        let first =
            self.slot_key(keys::SCHEDULED, ScheduleSlot { revision, ..ScheduleSlot::default() });
        KeyRange::half_open(first.into_bytes(), self.due_after(0).start)
    }

    pub(super) fn due_after(&self, time_ms: u64) -> KeyRange {
        let first = self.key(&[&[keys::SCHEDULED], &time_ms.saturating_add(1).to_be_bytes()]);
        KeyRange { start: first.into_bytes(), ..self.range(&[keys::SCHEDULED]) }
    }

    /// Returns the messages that are due, including the batched ones.
    pub(super) fn due_by(&self, time_ms: u64) -> KeyRange {
        KeyRange::half_open(self.range(&[keys::SCHEDULED]).start, self.due_after(time_ms).start)
    }
}

pub(super) fn delay_ms(delay: Duration) -> Result<u64, InvalidRequest> {
    let delay_ms = milliseconds(delay.saturating_add(Duration::from_nanos(999_999)));
    InvalidRequest::check_limit("QUEUE_DELAY_MS_MAX", QUEUE_DELAY_MS_MAX, delay_ms)?;
    Ok(delay_ms)
}

/// Returns the Unix time after a delay. The clock rounds down, so this rounds up.
pub(super) fn due_ms(now_ms: u64, delay: Duration) -> Result<u64, InvalidRequest> {
    Ok(now_ms.saturating_add(delay_ms(delay)? + 1))
}
