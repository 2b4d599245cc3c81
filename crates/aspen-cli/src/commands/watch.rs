//! The command `aspen watch`.

mod contact;
mod feed;

use std::sync::Arc;

use aspen_core::{
    KeyRange, KeyValue, KeyValueStore, Position, Revision, Watch, WatchChange, WatchEvent,
    WatchFilter, WatchRequest, WatchUpdate,
};
use aspen_layers::Namespace;
use aspen_text::Dialect;
use serde_json::json;

use self::contact::Contact;
use crate::args::watch::WatchArgs;
use crate::exit::CliError;
use crate::output::Output;
use crate::text;

/// How many characters of a value a line shows.
const WATCHED_VALUE_CHARS_MAX: usize = 200;

/// Watches a table, a collection or plain keys.
pub(super) async fn run_in<S: KeyValueStore + Watch + 'static>(
    store: Arc<S>,
    namespace: &Namespace,
    args: WatchArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    match (&args.table, &args.collection) {
        (Some(name), _) => feed::table(store, namespace, name, &args, output).await,
        (_, Some(name)) => feed::collection(store, namespace, name, &args, output).await,
        _ => run(&*store, args, output).await,
    }
}

/// Prints changes, one a line, until as many as requested were printed.
pub(super) async fn run<S: KeyValueStore + Watch + ?Sized>(
    store: &S,
    args: WatchArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let request = request(&args)?;
    let mut contact = Contact::new(store, request.range.clone(), args.give_up_after);
    if let Some(from) = request.from {
        let newest = contact.ask().await.filter(|newest| from > newest.next());
        newest.into_iter().for_each(|newest| {
            output.remark(format!(
                "revision {from} is in the future (the newest is {newest}); waiting for it"
            ));
        });
    }
    let mut stream = match &args.after {
        Some(position) => store.watch_after(request, &position.parse()?).await?,
        None => store.watch(request).await?,
    };
    let mut left = args.events.unwrap_or(u64::MAX);
    while left > 0 {
        let update = tokio::select! {
            biased;
            update = stream.next() => update?,
            given_up = contact.keep(output) => return Err(given_up),
        };
        contact.heard(output);
        left -= match update {
            WatchUpdate::Events { events, .. } => print_events(&events, left, &args, output)?,
            WatchUpdate::Progress { .. } => print_progress(stream.position(), output)?,
            // Dropped updates are delivered again, so nothing is printed.
            WatchUpdate::Lagging { .. } => 0,
        };
        output.finish()?;
    }
    Ok(())
}

/// Prints at most `left` events; returns how many.
fn print_events(
    events: &[WatchEvent],
    left: u64,
    args: &WatchArgs,
    output: &mut Output,
) -> Result<u64, CliError> {
    let shown = events.len().min(usize::try_from(left).unwrap_or(usize::MAX));
    events[..shown].iter().try_for_each(|event| print_event(event, args, output))?;
    Ok(shown as u64)
}

/// Prints a position, which is no event.
fn print_progress(position: Option<Position>, output: &mut Output) -> Result<u64, CliError> {
    let Some(position) = position else { return Ok(0) };
    match output.is_json() {
        true => output.json(&json!({
            "type": "progress",
            "revision": text::revision(position.revision()),
            "position": position.to_string(),
        }))?,
        false => output.line(format!("{position} progress"))?,
    }
    Ok(0)
}

fn request(args: &WatchArgs) -> Result<WatchRequest, CliError> {
    let range = match &args.key {
        Some(key) => KeyRange::single(&args.encoding.key(key)?),
        None => args.range.range(args.encoding)?,
    };
    let filter = match (args.puts, args.deletes) {
        (true, _) => WatchFilter::Puts,
        (_, true) => WatchFilter::Deletes,
        _ => WatchFilter::All,
    };
    let (from, previous, progress) = (args.rev.map(Revision::new), args.previous, args.progress);
    Ok(WatchRequest { range, from, filter, previous, progress })
}

fn print_event(event: &WatchEvent, args: &WatchArgs, output: &mut Output) -> Result<(), CliError> {
    if output.is_json() {
        return output.json(&Dialect::Cli.event(event));
    }
    let value = |entry: &KeyValue| match args.hex {
        true => text::hex(entry.value.as_bytes()),
        false => output.shortened(text::value(entry.value.as_bytes()), WATCHED_VALUE_CHARS_MAX),
    };
    let key = text::escape(event.key().as_bytes());
    let line = match &event.change {
        WatchChange::Put(entry) => format!("{} put {key} {}", entry.mod_revision, value(entry)),
        WatchChange::Delete { revision, .. } => format!("{revision} delete {key}"),
    };
    match &event.previous {
        Some(before) => output.line(format!("{line} (before: {})", value(before))),
        None => output.line(line),
    }
}

#[cfg(test)]
mod tests;
