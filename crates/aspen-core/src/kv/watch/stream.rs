//! The stream of updates that the user of a watch reads.

use async_trait::async_trait;

use super::{WatchBatch, WatchError, WatchUpdate};
use crate::{Position, Revision, ShardId};

/// The source of a stream's updates.
#[async_trait]
pub trait WatchSource: Send {
    /// Waits for the next updates and returns at least one. This method is cancel safe.
    ///
    /// # Errors
    /// Returns the reason why the watch ended. Later calls return the same error.
    async fn next_batch(&mut self) -> Result<WatchBatch, WatchError>;

    /// Returns the position that the batches so far have reached, or `None` if it is unknown.
    fn position(&self) -> Option<Position> {
        None
    }

    /// Returns the shard that the last batch's revisions belong to, if the store has several shards
    /// and only one is watched.
    fn shard(&self) -> Option<ShardId> {
        None
    }
}

/// The updates of one watch. Dropping it ends the watch.
pub struct WatchStream {
    source: Box<dyn WatchSource>,
    /// The rest of the last batch.
    rest: WatchBatch,
    /// The revision of the last update that was taken.
    taken: Option<Revision>,
    /// The shard that the revisions are of, in a store of several.
    shard: Option<ShardId>,
}

impl WatchStream {
    /// A stream from a source.
    pub fn new(source: impl WatchSource + 'static) -> Self {
        Self { source: Box::new(source), rest: WatchBatch::default(), taken: None, shard: None }
    }

    /// Makes the stream's positions name the shard that it watches.
    pub fn of_shard(self, shard: ShardId) -> Self {
        Self { shard: Some(shard), ..self }
    }

    /// Returns the shard that the last update's revisions belong to, or `None` if the store has one
    /// shard or several shards are watched.
    pub fn shard(&self) -> Option<ShardId> {
        self.shard.or_else(|| self.source.shard())
    }

    /// Returns the position up to which all updates have been consumed. Pass it to
    /// [`super::Watch::watch_after`] to resume from there, in this process or another. Returns
    /// `None` only before the first update, if the source does not track positions.
    pub fn position(&self) -> Option<Position> {
        let at_source = self.source.position().filter(|_| self.rest.is_empty());
        let position = at_source.or(self.taken.map(Position::Sole))?;
        Some(match (position, self.shard()) {
            (Position::Sole(revision), Some(shard)) => {
                Position::OfShards([(shard, revision)].into_iter().collect())
            }
            (position, _) => position,
        })
    }

    fn note(&mut self, update: &WatchUpdate) {
        match update {
            WatchUpdate::Events { revision, .. } | WatchUpdate::Progress { revision } => {
                self.taken = Some(*revision);
            }
            WatchUpdate::Lagging { .. } => {}
        }
    }

    /// Waits for the next update. This method is cancel safe.
    ///
    /// # Errors
    /// Returns the reason why the watch ended.
    pub async fn next(&mut self) -> Result<WatchUpdate, WatchError> {
        loop {
            match self.rest.pop_first() {
                Some(update) => {
                    self.note(&update);
                    return Ok(update);
                }
                None => self.rest = self.source.next_batch().await?,
            }
        }
    }

    /// Waits for the next batch of updates, which is never empty. Cheaper than
    /// [`WatchStream::next`] under many changes, because watches of the same keys share their
    /// batches. This method is cancel safe.
    ///
    /// # Errors
    /// Returns the reason why the watch ended.
    pub async fn next_batch(&mut self) -> Result<WatchBatch, WatchError> {
        let batch = match std::mem::take(&mut self.rest) {
            rest if rest.is_empty() => self.source.next_batch().await?,
            rest => rest,
        };
        batch.last().into_iter().for_each(|last| self.note(last));
        Ok(batch)
    }
}

impl std::fmt::Debug for WatchStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WatchStream").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Tells revisions in batches, and then ends.
    struct Batches(Vec<Vec<u64>>);

    #[async_trait]
    impl WatchSource for Batches {
        async fn next_batch(&mut self) -> Result<WatchBatch, WatchError> {
            if self.0.is_empty() {
                return Err(WatchError::Closed("over".to_owned()));
            }
            Ok(self.0.remove(0).into_iter().map(progress).collect())
        }
    }

    fn progress(revision: u64) -> WatchUpdate {
        WatchUpdate::Progress { revision: Revision::new(revision) }
    }

    #[tokio::test]
    async fn updates_and_batches_can_be_taken_in_turns() {
        let mut stream = WatchStream::new(Batches(vec![vec![1, 2, 3], vec![4, 5]]));
        assert_eq!(stream.position(), None);
        assert_eq!(stream.next().await.unwrap(), progress(1));
        assert_eq!(stream.position(), Some(Revision::new(1).into()));
        assert_eq!(*stream.next_batch().await.unwrap(), [progress(2), progress(3)]);
        assert_eq!(stream.position(), Some(Revision::new(3).into()));
        assert_eq!(stream.next().await.unwrap(), progress(4));
        assert_eq!(stream.next().await.unwrap(), progress(5));
        assert!(stream.next_batch().await.is_err());
        assert!(stream.next().await.is_err());
    }
}
