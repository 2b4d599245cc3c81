//! Watches as server-sent events. An event's id is the position to resume after, and its cluster.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime::memory::Permit;
use aspen_core::{
    KeyRange, Position, Projection, ReadError, Revision, ScanRequest, Watch, WatchError,
    WatchRequest, WatchStream, WatchUpdate, runtime,
};
use aspen_text::Dialect::Http;
use axum::body::Body;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use serde_json::Value as Json;

use crate::Server;
use crate::call::Call;
use crate::clients::Caller;
use crate::problem::{Code, Problem, Result};
use crate::reply::Reply;

/// Comments at this interval keep proxies from closing a quiet stream, and reveal dead peers.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
const HEARTBEAT: Bytes = Bytes::from_static(b":\n\n");

/// How long a resumed watch waits for a refusal, so that it can be the response's status. After a
/// 200, an `EventSource` would reconnect forever.
const REFUSAL_WAIT: Duration = Duration::from_millis(500);

/// The source of a stream's events.
pub(super) trait EventSource: Send + 'static {
    /// Returns the data of the next `change` event, or `None` for progress. Must be cancel safe.
    fn next_change(&mut self) -> BoxFuture<'_, Result<Option<String>>>;

    fn event_id(&self, caller: &Caller) -> Option<String>;
}

impl EventSource for WatchStream {
    fn next_change(&mut self) -> BoxFuture<'_, Result<Option<String>>> {
        Box::pin(async {
            loop {
                match self.next().await? {
                    WatchUpdate::Events { events, .. } => {
                        let events: Json = events.iter().map(|event| Http.event(event)).collect();
                        return Ok(Some(format!("{{\"events\":{events}}}")));
                    }
                    WatchUpdate::Progress { .. } => return Ok(None),
                    // Dropped updates are delivered again.
                    WatchUpdate::Lagging { .. } => {}
                }
            }
        })
    }

    fn event_id(&self, caller: &Caller) -> Option<String> {
        Some(event_id(caller, &self.position()?))
    }
}

struct Subscription {
    updates: Box<dyn EventSource>,
    server: Arc<Server>,
    caller: Arc<Caller>,
    _permit: Permit,
}

pub(super) async fn open(call: &Call) -> Result<Reply> {
    let permit = call.caller.limits.watches.take(1)?;
    let after = call.header("last-event-id")?.or(call.params.text("after")?);
    let after = after.map(|id| parse_id(&call.caller, id)).transpose()?;
    let mut request = WatchRequest::new(call.params.range()?).with_progress();
    request.previous = call.params.flag("previous")?;
    request.validate()?;
    if let Some(position) = &after {
        Box::pin(check_reached(call, call.params.range()?, position)).await?;
    }
    let etcd = call.etcd().await?;
    let store = etcd.as_ref().map_or::<&dyn Watch, _>(call.client(), |etcd| etcd);
    let updates = match &after {
        Some(position) => store.watch_after(request, position).await.map_err(cannot_resume)?,
        None => store.watch(request).await?,
    };
    respond(call, Box::new(updates), after.is_some(), permit).await
}

pub(super) async fn respond(
    call: &Call,
    updates: Box<dyn EventSource>,
    is_resumed: bool,
    permit: Permit,
) -> Result<Reply> {
    let (server, caller) = (call.server.clone(), call.caller.clone());
    let mut subscription = Subscription { updates, server, caller, _permit: permit };
    let first = if is_resumed {
        subscription.next_within(REFUSAL_WAIT).await?
    } else {
        subscription.event("progress", "{}")?
    };
    let rest = stream::unfold(Some(subscription), |state| async { state?.advance().await });
    Ok(Reply::events(Body::from_stream(stream::iter([first]).chain(rest).map(Ok::<_, Infallible>))))
}

/// Returns an id that resumes after a position, and that no other cluster accepts.
pub(super) fn event_id(caller: &Caller, position: &Position) -> String {
    format!("{position}@{}", caller.ticket.cluster)
}

/// Parses an event's id, or the bare position of a page or snapshot.
fn parse_id(caller: &Caller, id: &str) -> Result<Position> {
    let Some((position, cluster)) = id.split_once('@') else { return Ok(id.parse()?) };
    if cluster != caller.ticket.cluster.to_string() {
        return Err(Code::Compacted.because("the id is from another cluster; read the range again"));
    }
    Ok(position.parse()?)
}

/// Refuses a position that is ahead of the store. The watch would skip all changes up to it.
async fn check_reached(call: &Call, range: KeyRange, position: &Position) -> Result<()> {
    let request =
        ScanRequest { limit: 1, projection: Projection::KeysOnly, ..ScanRequest::new(range) };
    let store = call.store().await?;
    let is_ahead = match (store.shards(), position) {
        (Some(shards), Position::OfShards(given)) => {
            shards.scan_at(request, &Default::default()).await.map(|latest| {
                latest.revisions.iter().any(|(shard, revision)| given.get(*shard) > Some(*revision))
            })
        }
        (_, Position::Sole(given)) if store.sole_shard(&request.range).is_some() => {
            let latest = store.scan_first(request).await.map(|page| page.revision);
            latest.map(|latest| latest != Revision::OF_SEVERAL_SHARDS && *given > latest)
        }
        // The watch itself decides about positions of other shards.
        _ => Ok(false),
    };
    match is_ahead {
        Ok(false) | Err(ReadError::Moved(_)) => Ok(()),
        Ok(true) => {
            Err(Code::Compacted
                .because("the position is ahead of this cluster; read the range again"))
        }
        Err(error) => Err(error.into()),
    }
}

/// The request is valid, so an invalid position is from other shards, as after a restore.
fn cannot_resume(error: WatchError) -> Problem {
    match error {
        WatchError::Invalid(cause) => {
            Code::Compacted.because(format!("{cause}; read the range again"))
        }
        other => other.into(),
    }
}

impl Subscription {
    /// Returns the next event, and the subscription unless that event is its last.
    async fn advance(mut self) -> Option<(Bytes, Option<Self>)> {
        let server = self.server.clone();
        let next = tokio::select! {
            biased;
            () = server.stopped() => return None,
            next = self.next_within(HEARTBEAT_INTERVAL) => next,
        };
        Some(match next {
            Ok(event) => (event, Some(self)),
            Err(problem) => {
                let problem = Box::pin(self.caller.explain_denial(problem)).await;
                (format!("event: problem\ndata: {}\n\n", problem.into_json()).into(), None)
            }
        })
    }

    async fn next_within(&mut self, wait: Duration) -> Result<Bytes> {
        match runtime::timeout(wait, self.updates.next_change()).await.ok().transpose()? {
            Some(Some(data)) => self.event("change", &data),
            Some(None) => self.event("progress", "{}"),
            None => Ok(HEARTBEAT),
        }
    }

    fn event(&self, name: &str, data: &str) -> Result<Bytes> {
        let id = self.updates.event_id(&self.caller).map(|id| format!("id: {id}\n"));
        let event = format!("event: {name}\n{}data: {data}\n\n", id.unwrap_or_default());
        self.caller.limits.memory.hold(event.into())
    }
}
