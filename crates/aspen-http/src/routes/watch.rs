//! Watches as server-sent events. An event's id is the position to resume after.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{Position, Watch, WatchError, WatchRequest, WatchStream, WatchUpdate, runtime};
use aspen_text::Dialect::Http;
use axum::body::Body;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use serde_json::Value as Json;

use crate::Server;
use crate::call::Call;
use crate::clients::Caller;
use crate::limits::Permit;
use crate::problem::{Code, Problem, Result};
use crate::reply::Reply;

/// Comments at this interval keep proxies from closing a quiet stream, and reveal dead peers.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
const HEARTBEAT: Bytes = Bytes::from_static(b":\n\n");

/// How long a resumed watch waits for a refusal, so that it can be the response's status. After a
/// 200, an `EventSource` would reconnect forever.
const REFUSAL_WAIT: Duration = Duration::from_millis(500);

struct Subscription {
    updates: WatchStream,
    server: Arc<Server>,
    caller: Arc<Caller>,
    _permit: Permit,
}

pub(super) async fn open(call: &Call) -> Result<Reply> {
    let _permit = call.server.limits.watches.take(1)?;
    let after = call.header("last-event-id")?.or(call.params.text("after")?);
    let after: Option<Position> = after.map(str::parse).transpose()?;
    let mut request = WatchRequest::new(call.params.range()?).with_progress();
    request.previous = call.params.flag("previous")?;
    request.validate()?;
    let etcd = call.etcd().await?;
    let store = etcd.as_ref().map_or::<&dyn Watch, _>(call.client(), |etcd| etcd);
    let updates = match &after {
        Some(position) => store.watch_after(request, position).await.map_err(cannot_resume)?,
        None => store.watch(request).await?,
    };
    let (server, caller) = (call.server.clone(), call.caller.clone());
    let mut subscription = Subscription { updates, server, caller, _permit };
    let first = match after {
        Some(_) => subscription.next_within(REFUSAL_WAIT).await?,
        None => subscription.event("progress", "{}")?,
    };
    let rest = stream::unfold(Some(subscription), |state| async { state?.advance().await });
    Ok(Reply::events(Body::from_stream(stream::iter([first]).chain(rest).map(Ok::<_, Infallible>))))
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
        match runtime::timeout(wait, self.updates.next()).await.ok().transpose()? {
            Some(WatchUpdate::Events { events, .. }) => {
                let events: Json = events.iter().map(|event| Http.event(event)).collect();
                self.event("change", &format!("{{\"events\":{events}}}"))
            }
            Some(WatchUpdate::Progress { .. }) => self.event("progress", "{}"),
            // Dropped updates are delivered again.
            Some(WatchUpdate::Lagging { .. }) | None => Ok(HEARTBEAT),
        }
    }

    fn event(&self, name: &str, data: &str) -> Result<Bytes> {
        let id = self.updates.position().map(|position| format!("id: {position}\n"));
        let event = format!("event: {name}\n{}data: {data}\n\n", id.unwrap_or_default());
        self.server.limits.memory.hold(event.into())
    }
}
