//! The change feeds of tables and collections, as server-sent events.

use aspen_core::{KeyRange, WatchEvent};
use aspen_layers::feed::{Feed, FeedError, FeedPosition};
use aspen_text::Dialect::Http;
use aspen_text::feed::{document_change, table_event};
use futures_util::future::BoxFuture;

use super::watch::{EventSource, respond};
use super::{collections, tables};
use crate::call::Call;
use crate::clients::Caller;
use crate::problem::{Code, Problem, Result, invalid};
use crate::reply::Reply;

pub(super) async fn table(call: &Call) -> Result<Reply> {
    let permit = call.caller.limits.watches.take(1)?;
    let table = tables::open(call)?;
    let after = start(call, &table.all())?;
    let feed = Feed::open(call.client(), table.all(), after.as_ref()).await?;
    let format = move |event: &WatchEvent| table_event(&table, event, Http);
    respond(call, Box::new(JsonFeed { feed, format }), after.is_some(), permit).await
}

pub(super) async fn collection(call: &Call) -> Result<Reply> {
    let permit = call.caller.limits.watches.take(1)?;
    let documents = collections::open(call).await?;
    let after = start(call, &documents.feed_range())?;
    let feed = documents.watch(call.client(), after.as_ref()).await?;
    respond(call, Box::new(JsonFeed { feed, format: document_change }), after.is_some(), permit)
        .await
}

/// An `EventSource` reconnects with its first URL, so the header takes precedence.
fn start(call: &Call, range: &KeyRange) -> Result<Option<FeedPosition>> {
    let after = call.params.text("after")?;
    if after.is_some() && call.snapshot.is_some() {
        return Err(invalid("after", "not allowed together with snapshot"));
    }
    if let Some(id) = call.header("last-event-id")?.or(after) {
        return Ok(Some(id.parse()?));
    }
    let snapshot = call.snapshot.as_ref().map(|snapshot| snapshot.position().clone());
    Ok(snapshot.map(|position| FeedPosition::new(call.client(), range, position)))
}

struct JsonFeed<T, F> {
    feed: Feed<T>,
    format: F,
}

impl<T: Send + 'static, F: Fn(&T) -> String + Send + 'static> EventSource for JsonFeed<T, F> {
    fn next_change(&mut self) -> BoxFuture<'_, Result<Option<String>>> {
        Box::pin(async move {
            let batch = self.feed.next().await?;
            let changes: Vec<_> = batch.changes.iter().map(&self.format).collect();
            Ok((!changes.is_empty()).then(|| format!("{{\"changes\":[{}]}}", changes.join(","))))
        })
    }

    fn event_id(&self, _: &Caller) -> Option<String> {
        Some(self.feed.position().to_string())
    }
}

impl From<FeedError> for Problem {
    fn from(error: FeedError) -> Self {
        match error {
            FeedError::Watch(cause) => cause.into(),
            FeedError::Document(cause) => cause.into(),
            other => Code::Compacted.because(other),
        }
    }
}
