//! etcd's events for one watch: filters, previous values and fragments.

use aspen_core::{Revision, WatchChange, WatchEvent};
use prost::Message;

use super::Watch;
use super::change_pages::ChangePages;
use crate::Gateway;
use crate::error::{Error, Result, require};
use crate::gateway::SMALL_MESSAGE_BYTES;
use crate::proto::{Event, EventType, KeyValue, signed};

/// A message ends with the revision in which it reaches this size.
const MESSAGE_BYTES: usize = 1024 * 1024;

/// Larger messages are built one at a time. Together, they could all run out of memory halfway.
const LARGE_MESSAGE_BYTES: usize = 8 * MESSAGE_BYTES;

/// How many previous values are read at once.
const LOOKUPS_MAX: usize = 32;

impl Watch {
    /// Reads the events of one message from the start of a span. Returns the last revision covered.
    pub(super) async fn read(
        &self,
        gateway: &Gateway,
        span: (Revision, Revision),
    ) -> Result<(Vec<Event>, Revision)> {
        require(span.0 >= self.compacted, Error::COMPACTED)?;
        if let Some(read) = self.read_within(gateway, span, LARGE_MESSAGE_BYTES).await? {
            return Ok(read);
        }
        let _alone = gateway.large_watch_message.lock().await;
        Box::pin(self.read_within(gateway, span, usize::MAX)).await?.ok_or(Error::TOO_MANY_REQUESTS)
    }

    async fn read_within(
        &self,
        gateway: &Gateway,
        span: (Revision, Revision),
        bytes_max: usize,
    ) -> Result<Option<(Vec<Event>, Revision)>> {
        let mut pages = ChangePages::new(&self.range, span);
        let (mut events, mut memory, mut last) =
            (Vec::new(), gateway.memory.empty_permit(), span.0);
        while let Some(mut changes) = pages.next(&*gateway.backend).await? {
            changes.retain(|change| if change.is_delete() { self.deletes } else { self.puts });
            for chunk in changes.chunks_mut(LOOKUPS_MAX) {
                if self.prev_kv {
                    add_previous(gateway, chunk, self.compacted).await?;
                }
                for change in chunk {
                    if memory.amount() >= MESSAGE_BYTES && change.revision() > last {
                        return Ok(Some((events, last)));
                    }
                    if memory.amount() > bytes_max {
                        return Ok(None);
                    }
                    memory
                        .try_grow(size_of::<Event>() + change.len_bytes(), SMALL_MESSAGE_BYTES)?;
                    last = change.revision();
                    events.push(event(change.clone()));
                }
            }
        }
        Ok(Some((events, pages.position.revision)))
    }
}

/// As in etcd, the events of the revision `compacted` get none. After a later compaction, this
/// fails rather than leaving a value out, which Kubernetes would not recognize as a compaction.
async fn add_previous(
    gateway: &Gateway,
    changes: &mut [WatchEvent],
    compacted: Revision,
) -> Result<()> {
    let has_previous =
        |change: &&mut WatchEvent| !change.is_create() && change.revision() > compacted;
    let updates: Vec<_> = changes.iter_mut().filter(has_previous).collect();
    let keys = updates.iter().map(|it| (it.key().clone(), Revision::new(it.revision().get() - 1)));
    let found = gateway.backend.read(keys.collect()).await?;
    updates.into_iter().zip(found).for_each(|(change, previous)| change.previous = previous);
    Ok(())
}

fn event(WatchEvent { change, previous }: WatchEvent) -> Event {
    let (kind, kv) = match change {
        WatchChange::Put(entry) => (EventType::PUT, entry.into()),
        WatchChange::Delete { key, revision } => {
            let (key, mod_revision) = (key.into_bytes(), signed(revision));
            (EventType::DELETE, KeyValue { key, mod_revision, ..KeyValue::default() })
        }
    };
    Event { kind, kv: Some(kv), prev_kv: previous.map(Into::into) }
}

/// Splits events into runs of at most `bytes_max`, or of one event.
pub(super) fn fragments(events: Vec<Event>, bytes_max: usize) -> Vec<Vec<Event>> {
    let (mut runs, mut bytes) = (Vec::<Vec<Event>>::new(), 0);
    for event in events {
        let len = event.encoded_len();
        bytes += len;
        match runs.last_mut() {
            Some(run) if bytes <= bytes_max => run.push(event),
            _ => {
                bytes = len;
                runs.push(vec![event]);
            }
        }
    }
    runs
}
