//! Reads the waiting messages of a queue without delivering them.

use std::time::Duration;

use aspen_core::{Value, runtime};
use aspen_txn::RangeQuery;

use super::{MessageId, Queue, keys};
use crate::coordination::CoordinationError;

/// A message that has not been delivered yet.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadyMessage {
    /// The message's id.
    pub id: MessageId,
    /// Its content.
    pub body: Value,
    /// The time since it was sent or revived, by the sender's and the reader's wall clocks. `None`
    /// if the sender was older than 0.1.3.
    pub age: Option<Duration>,
}

impl Queue {
    /// Returns up to `limit` undelivered messages, oldest first. They stay in the queue.
    ///
    /// # Errors
    /// If a read fails.
    pub async fn peek(&self, limit: u32) -> Result<Vec<ReadyMessage>, CoordinationError> {
        let keyspace = &self.keyspace;
        let snapshot = keyspace.coordinator.database.snapshot_of(&keyspace.range(&[])).await?;
        let ready = RangeQuery::new(keyspace.range(&[keys::READY])).limit(limit.into());
        let (mut messages, mut left, now_ms) = (Vec::new(), Some(ready), runtime::unix_time_ms());
        while let Some(query) = left {
            let page = snapshot.get_range(query).await?;
            for entry in page.entries {
                let Some(id) = keyspace.message_of(&entry.key) else { continue };
                let body = snapshot.get(&keyspace.message_key(keys::BODY, id)).await?;
                let age = keys::ready_since_ms(&entry.value)
                    .map(|since| Duration::from_millis(now_ms.saturating_sub(since)));
                messages.extend(body.map(|body| ReadyMessage { id, body: body.value, age }));
            }
            left = page.next;
        }
        Ok(messages)
    }
}
