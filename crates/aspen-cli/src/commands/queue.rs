//! The command `aspen queue`.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{KeyValueStore, Leases, Revision, Value, Watch};
use aspen_layers::Namespace;
use aspen_layers::coordination::{
    Coordinator, MessageId, MessageRef, Queue, QueueOptions, WaitingMessage,
};
use futures_util::future::try_join_all;
use serde_json::json;

use super::input;
use super::kv::value::value_from;
use crate::args::queue::{PEEKED_MAX, QueueCommand};
use crate::exit::CliError;
use crate::output::{Cell, Output};

pub(super) async fn run<S: KeyValueStore + Watch + Leases + 'static>(
    store: Arc<S>,
    namespace: &Namespace,
    command: QueueCommand,
    output: &mut Output,
) -> Result<(), CliError> {
    let coordinator = Coordinator::new(store).in_namespace(namespace);
    let open = |name: OsString| coordinator.queue(name.as_bytes(), QueueOptions::default());
    match command {
        QueueCommand::List => list(&coordinator, output).await,
        QueueCommand::Peek { name, dead, delayed, details, limit } => {
            peek(&open(name)?, dead, delayed, details, limit, output).await
        }
        QueueCommand::Send { name, body, delay } => {
            let body = if body == "-" {
                value_from(Path::new("-"))
            } else {
                input::value(body.as_bytes())
            };
            send(&open(name)?, body?, delay.unwrap_or_default(), output).await
        }
        QueueCommand::Retry { name, all: true, .. } => {
            report("retried", open(name)?.revive_all().await?, output)
        }
        QueueCommand::Retry { name, ids, .. } => settle(&open(name)?, &ids, true, output).await,
        QueueCommand::Discard { name, all: true, .. } => {
            report("discarded", open(name)?.discard_all().await?, output)
        }
        QueueCommand::Discard { name, ids, .. } => settle(&open(name)?, &ids, false, output).await,
        QueueCommand::Cancel { name, messages } => cancel(&open(name)?, &messages, output).await,
        QueueCommand::Purge { name } => report("deleted", open(name)?.purge().await?, output),
        QueueCommand::Drop { name } => report("deleted", open(name)?.destroy().await?, output),
    }
}

async fn send(
    queue: &Queue,
    body: Value,
    delay: Duration,
    output: &mut Output,
) -> Result<(), CliError> {
    if delay.is_zero() {
        let id = queue.enqueue(body).await?.revision().get();
        return if output.is_json() { output.json(&json!({"id": id})) } else { output.line(id) };
    }
    let reference = queue.submit(body, delay).await?.to_string();
    if output.is_json() {
        return output.json(&json!({"id": null, "reference": reference}));
    }
    output.remark(format!("its reference is {reference}"));
    output.line("scheduled")
}

async fn cancel(
    queue: &Queue,
    messages: &[MessageRef],
    output: &mut Output,
) -> Result<(), CliError> {
    let mut cancelled = 0;
    for message in messages {
        if queue.cancel(*message).await? {
            cancelled += 1;
        } else {
            output.remark(format!("no waiting message {message}"));
        }
    }
    report("cancelled", cancelled, output)?;
    if cancelled < messages.len() as u64 { Err(CliError::Negative) } else { Ok(()) }
}

async fn list(coordinator: &Coordinator, output: &mut Output) -> Result<(), CliError> {
    /// The requests of this many queues share their round trips.
    const LISTED_AT_ONCE: usize = 128;
    let mut rows = Vec::new();
    for names in coordinator.queue_names().await?.chunks(LISTED_AT_ONCE) {
        rows.extend(try_join_all(names.iter().map(|name| list_row(coordinator, name))).await?);
    }
    output.rows(&["queue", "ready", "in_flight", "dead", "age_s", "delayed"], rows)
}

async fn list_row(coordinator: &Coordinator, name: &[u8]) -> Result<Vec<Cell>, CliError> {
    let queue = coordinator.queue(name, QueueOptions::default())?;
    let (counts, next) = (queue.counts().await?, queue.peek_ready(1).await?);
    // A message that has timed out has no age.
    let oldest = queue.peek(1).await?.first().and_then(|message| message.age);
    let age_s = next.first().and_then(age_s).max(oldest.map(|age| age.as_secs()));
    let mut row = vec![Cell::Name(name.to_vec())];
    row.extend([counts.ready, counts.in_flight, counts.dead].map(Cell::json));
    row.extend([Cell::json(age_s), Cell::json(counts.delayed)]);
    Ok(row)
}

fn age_s(message: &WaitingMessage) -> Option<u64> {
    message.age.map(|age| age.as_secs())
}

async fn peek(
    queue: &Queue,
    dead: bool,
    delayed: bool,
    details: bool,
    limit: Option<u32>,
    output: &mut Output,
) -> Result<(), CliError> {
    let chosen = output.limit(limit, false, 10);
    let limit = chosen.unwrap_or(PEEKED_MAX);
    let columns = 3 + usize::from(details);
    let row = |id: Option<MessageId>, detail: Cell, body: &Value, last: Option<String>| {
        let id = Cell::json(id.map(|id| id.revision().get()));
        let last = last.map_or(Cell::json(()), |text| Cell::Name(text.into_bytes()));
        let cells = [id, detail, Cell::Bytes(body.as_bytes().into()), last];
        Vec::from_iter(cells.into_iter().take(columns))
    };
    let waiting = |message: &WaitingMessage, detail| {
        row(message.id, detail, &message.body, Some(message.reference.to_string()))
    };
    let ([detail, last], rows): (_, Vec<_>) = if dead {
        let letters = queue.dead_letters(limit + 1).await?;
        let rows = letters.iter().zip(queue.failure_reasons(&letters).await?);
        let rows =
            rows.map(|(it, reason)| row(Some(it.id), Cell::json(it.attempts), &it.body, reason));
        (["attempts", "reason"], rows.collect())
    } else if delayed {
        let messages = queue.peek_delayed(limit + 1).await?;
        let rows = messages.iter().map(|later| waiting(later, Cell::json(later.due_in.as_secs())));
        (["due_in_s", "reference"], rows.collect())
    } else {
        let messages = queue.peek_ready(limit + 1).await?;
        let rows = messages.iter().map(|ready| waiting(ready, Cell::json(age_s(ready))));
        (["age_s", "reference"], rows.collect())
    };
    let has_more = rows.len() > limit as usize;
    if has_more && chosen.is_none() {
        return Err(CliError::Invalid(format!("there are over {limit} messages; pass --limit")));
    }
    output.rows(&["id", detail, "body", last][..columns], rows.into_iter().take(limit as usize))?;
    if has_more {
        output.remark("there are more messages; use a larger --limit");
    }
    Ok(())
}

/// Retries or discards dead letters.
async fn settle(
    queue: &Queue,
    ids: &[u64],
    retry: bool,
    output: &mut Output,
) -> Result<(), CliError> {
    let mut found = 0;
    for id in ids.iter().map(|id| MessageId::new(Revision::new(*id))) {
        let existed = if retry { queue.revive(id).await } else { queue.discard(id).await };
        if existed? {
            found += 1;
        } else {
            output.remark(format!("no dead letter {id}"));
        }
    }
    report(if retry { "retried" } else { "discarded" }, found, output)?;
    if found < ids.len() as u64 { Err(CliError::Negative) } else { Ok(()) }
}

fn report(action: &str, count: u64, output: &mut Output) -> Result<(), CliError> {
    if output.is_json() {
        output.json(&json!({action: count}))
    } else {
        output.line(format!("{count} {action}"))
    }
}
