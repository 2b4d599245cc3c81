//! The Defragment call.
//!
//! Compaction returns free space by itself, but keeps the values that its own revision replaced.
//! That breaks etcd's recipe for a full disk: delete, compact to the latest revision, defragment.

use aspen_core::{KeyRange, KeyValue};

use crate::error::{Error, Result};
use crate::gateway::in_time;
use crate::proto::{Empty, HeaderOnly};
use crate::watch::change_pages::ChangePages;
use crate::{Gateway, ReplicaState};

/// Fewer bytes are not worth an extra revision, which etcd does not take.
const FREED_BYTES_MIN: usize = 4 * 1024 * 1024;

/// Bounds the memory for values that are only measured.
const VALUES_PER_READ: usize = 16;

impl Gateway {
    /// Frees the values of a large delete after a compaction to its revision, the latest one.
    pub async fn defragment(&self, _: Empty) -> Result<HeaderOnly> {
        if let Ok(state) = self.state_now()
            && state.horizon.next() == state.revision
        {
            match self.is_worth_freeing(state).await {
                Ok(true) => in_time(self.backend.defragment(state.revision)).await?,
                Err(error) if error != Error::COMPACTED => return Err(error),
                _ => {}
            }
        }
        Ok(HeaderOnly::default())
    }

    async fn is_worth_freeing(&self, state: ReplicaState) -> Result<bool> {
        let (all, mut bytes) = (KeyRange::all(), 0);
        let mut pages = ChangePages::new(&all, (state.revision, state.revision));
        while let Some(changes) = pages.next(&*self.backend).await? {
            for chunk in changes.chunks(VALUES_PER_READ) {
                let keys =
                    chunk.iter().map(|change| (change.key().clone(), state.horizon)).collect();
                let replaced = self.backend.read(keys).await?;
                bytes += replaced.iter().flatten().map(KeyValue::len_bytes).sum::<usize>();
                if bytes >= FREED_BYTES_MIN {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
