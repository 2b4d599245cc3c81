//! The commands `aspen watch --table` and `aspen watch --collection`.

use std::sync::Arc;

use aspen_client::txn::Database;
use aspen_core::{KeyValueStore, Watch};
use aspen_layers::Namespace;
use aspen_layers::feed::{Feed, FeedError, FeedOptions, FeedPosition};
use aspen_layers::table::TableKeys;
use aspen_text::Dialect::Cli;
use aspen_text::feed::{document_event, table_event};
use serde_json::json;

use super::contact::Contact;
use crate::args::watch::WatchArgs;
use crate::commands::doc;
use crate::exit::CliError;
use crate::output::Output;

pub(super) async fn table<S: KeyValueStore + Watch + 'static>(
    store: Arc<S>,
    namespace: &Namespace,
    name: &str,
    args: &WatchArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let table = TableKeys::new(namespace, name);
    let database = Database::new(store.clone());
    let feed = Feed::open_with(&database, &*store, table.all(), &options(args)?).await?;
    if args.lag {
        return print_lag(feed.lag(&*store).await?, output);
    }
    let contact = Contact::new(&*store, table.all(), args.give_up_after);
    follow(feed, |event| table_event(&table, event, Cli), contact, args, output).await
}

pub(super) async fn collection<S: KeyValueStore + Watch + 'static>(
    store: Arc<S>,
    namespace: &Namespace,
    name: &str,
    args: &WatchArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let options = options(args)?;
    let documents = doc::open(&Database::new(store.clone()), namespace, name).await?;
    let feed = documents.watch_with(&*store, &options).await?;
    if args.lag {
        return print_lag(feed.lag(&*store).await?, output);
    }
    let contact = Contact::new(&*store, documents.feed_range(), args.give_up_after);
    follow(feed, document_event, contact, args, output).await
}

fn options(args: &WatchArgs) -> Result<FeedOptions, CliError> {
    let after = args.after.as_deref().map(str::parse::<FeedPosition>).transpose()?;
    Ok(FeedOptions::new().after(after.as_ref()).initial(args.initial).previous(args.previous))
}

fn print_lag(changes: u64, output: &mut Output) -> Result<(), CliError> {
    if output.is_json() { output.json(&json!({"lag": changes})) } else { output.line(changes) }
}

/// Prints the initial copy without positions, then the start, and then whole batches until there
/// were at least `--events` changes.
async fn follow<T>(
    mut feed: Feed<T>,
    format: impl Fn(&T) -> String,
    mut contact: Contact<'_, impl KeyValueStore>,
    args: &WatchArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let mut next = async |feed: &mut Feed<T>, changes_max: u64, output: &mut Output| {
        output.finish()?;
        let batch = tokio::select! {
            biased;
            batch = feed.next_up_to(changes_max.try_into().unwrap_or(usize::MAX)) => batch?,
            given_up = contact.keep(output) => return Err(given_up),
        };
        contact.heard(output);
        Ok(batch.changes.iter().map(&format).collect::<Vec<_>>())
    };
    let mut left = args.events.unwrap_or(u64::MAX);
    while feed.position().is_copying() {
        let changes = next(&mut feed, u64::MAX, output).await?;
        changes.chunks(1).try_for_each(|change| print(change, None, output))?;
    }
    print(&[], Some(feed.position()), output)?;
    while left > 0 {
        let changes = next(&mut feed, if args.batch { left } else { 1 }, output).await?;
        print(&changes, Some(feed.position()), output)?;
        left = left.saturating_sub(changes.len() as u64);
    }
    output.finish()
}

fn print(
    changes: &[String],
    position: Option<&FeedPosition>,
    output: &mut Output,
) -> Result<(), CliError> {
    output.line(format!(r#"{{"changes":[{}],"position":{}}}"#, changes.join(","), json!(position)))
}

impl From<FeedError> for CliError {
    fn from(error: FeedError) -> Self {
        match error {
            FeedError::Watch(cause) => cause.into(),
            FeedError::Document(cause) => cause.into(),
            FeedError::Read(cause) => cause.into(),
            other => Self::Invalid(other.to_string()),
        }
    }
}
