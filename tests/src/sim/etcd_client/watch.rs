//! Watches through an etcd gateway. Like Kubernetes, they keep asking for progress.

use std::sync::{Arc, Weak};
use std::time::Duration;

use aspen_core::{
    GroupId, Revision, Watch, WatchBatch, WatchChange, WatchError, WatchEvent, WatchFilter,
    WatchRequest, WatchSource, WatchStream, WatchUpdate, runtime,
};
use aspen_etcd::proto::{self, Event, EventType, FilterType, WatchCreateRequest, WatchResponse};
use async_trait::async_trait;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use tokio::sync::mpsc;

use super::{EtcdClient, entry, revision};
use crate::sim::cluster::SimCluster;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

#[async_trait]
impl Watch for EtcdClient {
    async fn watch(&self, request: WatchRequest) -> Result<WatchStream, WatchError> {
        let previous_from = request.from.filter(|_| request.previous);
        let create_request = Some(WatchCreateRequest {
            key: request.range.start,
            range_end: request.range.end.unwrap_or("\0".into()),
            start_revision: request.from.map_or(0, |from| from.get().cast_signed()),
            progress_notify: request.progress,
            prev_kv: request.previous,
            filters: match request.filter {
                WatchFilter::All => vec![],
                WatchFilter::Puts => vec![FilterType::NODELETE],
                WatchFilter::Deletes => vec![FilterType::NOPUT],
            },
            ..WatchCreateRequest::default()
        });
        let create = stream::iter([proto::WatchRequest { create_request, ..Default::default() }]);
        let asks = stream::repeat(()).take(if request.progress { usize::MAX } else { 0 });
        let asks = asks.then(|()| async {
            runtime::sleep(PROGRESS_INTERVAL).await;
            proto::WatchRequest { progress_request: Some(proto::Empty {}), ..Default::default() }
        });
        let (sender, receiver) = mpsc::channel(1);
        let opened = self.call(|gateway| async move {
            let mut responses = gateway.watch(create.chain(asks).map(Ok).boxed());
            responses.try_next().await?;
            runtime::spawn(async move {
                while let Some(Ok(response)) = responses.next().await
                    && sender.send(response).await.is_ok()
                {}
            });
            Ok(())
        });
        opened.await.map_err(|error| WatchError::Unavailable(error.to_string()))?;
        Ok(WatchStream::new(Responses {
            receiver,
            previous_from,
            cluster: Arc::downgrade(&self.cluster),
        }))
    }
}

struct Responses {
    receiver: mpsc::Receiver<WatchResponse>,
    /// The first revision of a watch that wants previous values.
    previous_from: Option<Revision>,
    cluster: Weak<SimCluster>,
}

impl Responses {
    fn may_be_compacted_at(&self, revision: Revision) -> bool {
        let replicas = self.cluster.upgrade().map(|cluster| cluster.replicas(GroupId::ETCD));
        let horizons = replicas.iter().flatten().map(|(_, group)| group.state().horizon());
        horizons.max().is_none_or(|horizon| horizon.next() >= revision)
    }
}

#[async_trait]
impl WatchSource for Responses {
    async fn next_batch(&mut self) -> Result<WatchBatch, WatchError> {
        let closed = || WatchError::Closed("the stream has ended".to_owned());
        let response = self.receiver.recv().await.ok_or_else(closed)?;
        if response.canceled {
            let oldest = Revision::new(response.compact_revision.cast_unsigned());
            return Err(WatchError::Compacted { requested: Revision::ZERO, oldest });
        }
        if response.events.is_empty() {
            return Ok(WatchUpdate::Progress { revision: revision(response.header) }.into());
        }
        let events: Vec<_> = response.events.into_iter().map(event).collect();
        // A watch from the revision of a compaction gets no previous values for that revision.
        if let Some(requested) = self.previous_from
            && self.may_be_compacted_at(requested)
            && events.iter().any(|event| {
                event.revision() == requested && !event.is_create() && event.previous.is_none()
            })
        {
            return Err(WatchError::Compacted { requested, oldest: requested.next() });
        }
        let updates = events.chunk_by(|a, b| a.revision() == b.revision()).map(|events| {
            WatchUpdate::Events { revision: events[0].revision(), events: events.to_vec().into() }
        });
        Ok(updates.collect::<Vec<_>>().into())
    }
}

fn event(Event { kind, kv, prev_kv }: Event) -> WatchEvent {
    let change = match (kind, entry(kv.unwrap_or_default())) {
        (EventType::PUT, entry) => WatchChange::Put(entry),
        (_, entry) => WatchChange::Delete { key: entry.key, revision: entry.mod_revision },
    };
    WatchEvent { change, previous: prev_kv.map(entry) }
}
