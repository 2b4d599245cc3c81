//! The commands `aspen watch --table` and `aspen watch --collection`.

use std::sync::Arc;

use aspen_client::txn::{Database, RangeQuery};
use aspen_core::{KeyValueStore, Watch};
use aspen_layers::Namespace;
use aspen_layers::document::DocumentChange;
use aspen_layers::feed::{Feed, FeedError, FeedPosition};
use aspen_layers::query::Query;
use aspen_layers::table::TableKeys;
use aspen_text::Dialect::Cli;
use aspen_text::feed::{document_change, entry_change, table_event};
use futures_util::TryStreamExt;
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
    let mut after = args.after.as_deref().map(str::parse::<FeedPosition>).transpose()?;
    if args.initial {
        let snapshot = Database::new(store.clone()).snapshot_of(&table.all()).await?;
        let mut entries = Box::pin(snapshot.stream(RangeQuery::new(table.all())));
        while let Some(entry) = entries.try_next().await? {
            print(&[entry_change(&table, &entry.key, Some(&entry.value), Cli)], None, output)?;
        }
        after = Some(FeedPosition::new(&*store, &table.all(), snapshot.position().clone()));
    }
    let feed = Feed::open(&*store, table.all(), after.as_ref()).await?;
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
    let after = args.after.as_deref().map(str::parse::<FeedPosition>).transpose()?;
    let documents = doc::open(&Database::new(store.clone()), namespace, name).await?;
    let feed = if args.initial {
        let (snapshot, feed) = documents.snapshot_and_watch(&*store).await?;
        let mut found = documents.find(&snapshot, Query::all()).await?;
        while let Some(document) = found.try_next().await? {
            let change = DocumentChange { id: document.id().clone(), document: Some(document) };
            print(&[document_change(&change)], None, output)?;
        }
        feed
    } else {
        documents.watch(&*store, after.as_ref()).await?
    };
    let contact = Contact::new(&*store, documents.feed_range(), args.give_up_after);
    follow(feed, document_change, contact, args, output).await
}

/// Prints the start, and then whole batches until there were at least `--events` changes.
async fn follow<T>(
    mut feed: Feed<T>,
    format: impl Fn(&T) -> String,
    mut contact: Contact<'_, impl KeyValueStore>,
    args: &WatchArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    print(&[], Some(feed.position()), output)?;
    let mut left = args.events.unwrap_or(u64::MAX);
    while left > 0 {
        output.finish()?;
        let batch = tokio::select! {
            biased;
            batch = feed.next() => batch?,
            given_up = contact.keep(output) => return Err(given_up),
        };
        contact.heard(output);
        let changes: Vec<_> = batch.changes.iter().map(&format).collect();
        print(&changes, Some(&batch.position), output)?;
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
            other => Self::Invalid(other.to_string()),
        }
    }
}
