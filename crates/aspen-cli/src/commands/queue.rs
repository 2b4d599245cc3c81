//! The command `aspen queue`.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;

use aspen_core::{KeyValueStore, Leases, Revision, Value, Watch};
use aspen_layers::Namespace;
use aspen_layers::coordination::{Coordinator, MessageId, Queue, QueueOptions, ReadyMessage};
use serde_json::json;

use super::input;
use super::kv_value::value_from;
use crate::args::queue::QueueCommand;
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
        QueueCommand::Peek { name, dead, limit } => peek(&open(name)?, dead, limit, output).await,
        QueueCommand::Send { name, body } => {
            let body = if body == "-" {
                value_from(Path::new("-"))
            } else {
                input::value(body.as_bytes())
            };
            let id = open(name)?.enqueue(body?).await?.revision().get();
            if output.is_json() { output.json(&json!({"id": id})) } else { output.line(id) }
        }
        QueueCommand::Retry { name, ids, all } => retry(&open(name)?, &ids, all, output).await,
    }
}

async fn list(coordinator: &Coordinator, output: &mut Output) -> Result<(), CliError> {
    let mut rows = Vec::new();
    for name in coordinator.queue_names().await? {
        let queue = coordinator.queue(&name, QueueOptions::default())?;
        let (status, oldest) = (queue.status().await?, queue.peek(1).await?);
        let mut row = vec![Cell::Name(name.into())];
        row.extend([status.ready, status.in_flight, status.dead].map(Cell::json));
        row.push(Cell::json(oldest.first().and_then(age_s)));
        rows.push(row);
    }
    output.rows(&["queue", "ready", "in_flight", "dead", "age_s"], rows)
}

fn age_s(message: &ReadyMessage) -> Option<u64> {
    message.age.map(|age| age.as_secs())
}

async fn peek(queue: &Queue, dead: bool, limit: u32, output: &mut Output) -> Result<(), CliError> {
    let row = |id: MessageId, detail: Cell, body: &Value| {
        vec![Cell::json(id.revision().get()), detail, Cell::Bytes(body.as_bytes().into())]
    };
    let (detail, rows): (_, Vec<_>) = if dead {
        let letters = queue.dead_letters(limit + 1).await?.into_iter();
        (
            "attempts",
            letters.map(|dead| row(dead.id, Cell::json(dead.attempts), &dead.body)).collect(),
        )
    } else {
        let messages = queue.peek(limit + 1).await?.into_iter();
        (
            "age_s",
            messages.map(|ready| row(ready.id, Cell::json(age_s(&ready)), &ready.body)).collect(),
        )
    };
    let has_more = rows.len() > limit as usize;
    output.rows(&["id", detail, "body"], rows.into_iter().take(limit as usize))?;
    if has_more {
        output.remark("there are more messages; use a larger --limit");
    }
    Ok(())
}

async fn retry(queue: &Queue, ids: &[u64], all: bool, output: &mut Output) -> Result<(), CliError> {
    let mut retried = if all { queue.revive_all().await? } else { 0 };
    for id in ids {
        if queue.revive(MessageId::new(Revision::new(*id))).await? {
            retried += 1;
        } else {
            output.remark(format!("no dead letter {id}"));
        }
    }
    if output.is_json() {
        output.json(&json!({"retried": retried}))?;
    } else {
        output.line(format!("{retried} retried"))?;
    }
    if retried < ids.len() as u64 { Err(CliError::Negative) } else { Ok(()) }
}
