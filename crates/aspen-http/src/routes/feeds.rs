//! The change feeds of tables and collections, as server-sent events.

use aspen_core::{KeyRange, WatchEvent};
use aspen_layers::feed::{Feed, FeedError, FeedOptions, FeedPosition};
use aspen_text::Dialect::Http;
use aspen_text::feed::{document_event, table_event};
use futures_util::future::BoxFuture;
use serde_json::json;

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
    let options = options(call, after.as_ref())?;
    let feed = Feed::open_with(call.database(), call.client(), table.all(), &options).await?;
    if call.params.flag("lag")? {
        return Ok(json!({"lag": feed.lag(call.client()).await?}).into());
    }
    let format = move |event: &WatchEvent| table_event(&table, event, Http);
    respond(
        call,
        Box::new(JsonFeed { feed, format, changes_max: changes_max(call)? }),
        after.is_some(),
        permit,
    )
    .await
}

pub(super) async fn collection(call: &Call) -> Result<Reply> {
    let permit = call.caller.limits.watches.take(1)?;
    let documents = collections::open(call).await?;
    let after = start(call, &documents.feed_range())?;
    let feed = documents.watch_with(call.client(), &options(call, after.as_ref())?).await?;
    if call.params.flag("lag")? {
        return Ok(json!({"lag": feed.lag(call.client()).await?}).into());
    }
    let events = JsonFeed { feed, format: document_event, changes_max: changes_max(call)? };
    respond(call, Box::new(events), after.is_some(), permit).await
}

/// Without `batch`, an event has one transaction, as clients of 0.1.4 may expect.
fn changes_max(call: &Call) -> Result<usize> {
    Ok(if call.params.flag("batch")? { usize::MAX } else { 1 })
}

fn options(call: &Call, after: Option<&FeedPosition>) -> Result<FeedOptions> {
    let initial = call.params.flag("initial")?;
    if initial && call.snapshot.is_some() {
        return Err(invalid("initial", "not allowed together with snapshot"));
    }
    if call.params.flag("lag")? && after.is_none() {
        return Err(invalid("lag", "needs a position in after"));
    }
    Ok(FeedOptions::new().after(after).initial(initial).previous(call.params.flag("previous")?))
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
    changes_max: usize,
}

impl<T: Send + 'static, F: Fn(&T) -> String + Send + 'static> EventSource for JsonFeed<T, F> {
    fn next_change(&mut self) -> BoxFuture<'_, Result<Option<String>>> {
        Box::pin(async move {
            let was_copying = self.feed.position().is_copying();
            let batch = self.feed.next_up_to(self.changes_max).await?;
            let changes: Vec<_> = batch.changes.iter().map(&self.format).collect();
            let copying = match was_copying {
                true => format!(",\"copying\":{}", batch.position.is_copying()),
                false if changes.is_empty() => return Ok(None),
                false => String::new(),
            };
            Ok(Some(format!("{{\"changes\":[{}]{copying}}}", changes.join(","))))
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
            FeedError::Read(cause) => cause.into(),
            other => Code::Compacted.because(other),
        }
    }
}
