//! Watches: one session with one node serves all watches of a client in one shard.
//!
//! The hub's task keeps a session with the group's leader, or another node when the leader does not
//! answer, and distributes its answers to *feeds*: watches as the node sees them. Equal watches
//! share a feed, so that a change is sent, decoded and stored once for all of them; each is a
//! cursor in the feed's bounded log. A watch from a past revision begins with a feed of its own,
//! and joins the shared one when it has caught up. The client keeps the position of each feed, so a
//! lost session costs only the time to open another.

mod cursor;
mod feed;
mod hub;
mod log;
mod pace;
pub(crate) mod poll_window;
mod serve;
mod session;
pub(crate) mod store_watch;

use std::sync::Arc;

use aspen_core::runtime::{self, wait_for};
use aspen_core::{
    Position, Revision, WatchBatch, WatchError, WatchRequest, WatchSource, WatchStream, WatchUpdate,
};
use async_trait::async_trait;

use self::cursor::{FeedCursor, TakeResult};
use self::feed::Feed;
pub(crate) use self::hub::Hub;
use crate::ShardClient;

impl ShardClient {
    /// Opens a watch.
    pub(crate) async fn begin_watch(
        &self,
        request: WatchRequest,
    ) -> Result<WatchStream, WatchError> {
        request.validate()?;
        let mut watch = ClientWatch::open(self, request)?;
        if watch.cursor.taken.is_none() {
            let started =
                runtime::timeout(self.shared.options.request_timeout(), watch.wait_for_start())
                    .await;
            let late = || WatchError::Unavailable("no node answered in time".to_owned());
            started.map_err(|_| late())??;
        }
        Ok(WatchStream::new(watch))
    }
}

/// The source of one watch's stream.
struct ClientWatch {
    shard: ShardClient,
    feed: Arc<Feed>,
    cursor: FeedCursor,
}

impl ClientWatch {
    fn open(shard: &ShardClient, request: WatchRequest) -> Result<Self, WatchError> {
        shard.group.hub.open()?;
        let after = request.from.map(|from| Revision::new(from.get().saturating_sub(1)));
        let mut cursor = FeedCursor::new(after, request.progress);
        let feed = shard.group.hub.subscribe(request.into(), &mut cursor);
        serve::ensure_running(shard);
        Ok(Self { shard: shard.clone(), feed, cursor })
    }

    /// Waits until a node has answered from which revision on the watch is told of changes.
    async fn wait_for_start(&mut self) -> Result<(), WatchError> {
        let feed = &self.feed;
        wait_for(&feed.changed, || feed.log.lock().start()).await?;
        // From here on the watch knows its position.
        feed.log.lock().catch_up(&mut self.cursor);
        self.shard.group.hub.try_share(&mut self.feed, &mut self.cursor);
        Ok(())
    }

    /// Continues with another feed.
    fn resubscribe(&mut self) {
        self.feed.log.lock().detach(&self.cursor);
        self.feed = self.shard.group.hub.subscribe(self.feed.key.clone(), &mut self.cursor);
        serve::ensure_running(&self.shard);
    }

    /// Waits for the feed's next result for this watch.
    async fn take(&mut self) -> TakeResult {
        let Self { feed, cursor, .. } = self;
        // A reader that is behind takes the next batch without registering for a wake-up.
        let at_once = feed.log.lock().take(cursor);
        match at_once {
            Some(taken) => taken,
            None => wait_for(&feed.changed, || feed.log.lock().take(cursor)).await,
        }
    }
}

#[async_trait]
impl WatchSource for ClientWatch {
    fn position(&self) -> Option<Position> {
        self.cursor.taken.map(Position::Sole)
    }

    async fn next_batch(&mut self) -> Result<WatchBatch, WatchError> {
        loop {
            match self.take().await {
                TakeResult::Batch(batch) => {
                    self.shard.group.hub.try_share(&mut self.feed, &mut self.cursor);
                    return Ok(batch);
                }
                TakeResult::Lagging { resume } => {
                    self.resubscribe();
                    return Ok(WatchUpdate::Lagging { resume }.into());
                }
                TakeResult::Resubscribe => self.resubscribe(),
                TakeResult::Ended(error) => return Err(error),
            }
        }
    }
}

impl Drop for ClientWatch {
    fn drop(&mut self) {
        self.shard.group.hub.close(&self.feed, &self.cursor);
    }
}
