//! The command `aspen operations`, and the progress display of removals.

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use aspen_client::txn::Database;
use aspen_core::KeyValueStore;
use aspen_layers::document::Collections;
use aspen_layers::time_series::TimeSeriesLayer;
use aspen_layers::unfinished::{Unfinished, UnfinishedKind};
use aspen_layers::{Namespace, RemovalProgress};
use indicatif::ProgressState;

use crate::exit::CliError;
use crate::output::{Cell, Output};
use crate::progress_bar::spinner;
use crate::text::shell_word;

pub(super) async fn run(
    store: Arc<dyn KeyValueStore>,
    namespace: &Namespace,
    output: &mut Output,
) -> Result<(), CliError> {
    let database = Database::new(store);
    let mut all = Collections::in_namespace(namespace).unfinished(&database).await?;
    all.extend(TimeSeriesLayer::new(&database).in_namespace(namespace).unfinished().await?);
    let rows = all.into_iter().map(|operation| row(namespace, operation));
    output.rows(&["operation", "collection", "index", "finish_with"], rows)
}

fn row(namespace: &Namespace, Unfinished { kind, collection, index, .. }: Unfinished) -> Vec<Cell> {
    let (operation, command) = match kind {
        UnfinishedKind::DropCollection => ("drop collection", "doc drop"),
        UnfinishedKind::BuildIndex => ("build index", "index build"),
        UnfinishedKind::DropIndex => ("drop index", "index drop"),
        UnfinishedKind::RebuildColumns => ("rebuild columns", "doc rebuild-columns"),
        UnfinishedKind::RemoveTimeSeries => ("drop time series", "ts drop --all"),
        UnfinishedKind::DropSeries => ("drop series", "ts drop"),
        _ => ("retention", "ts retention --run"),
    };
    let mut words = vec![format!("aspen {command}")];
    if *namespace != Namespace::default() {
        words.push(format!(
            "--namespace={}",
            shell_word(&String::from_utf8_lossy(&namespace.join([])))
        ));
    }
    // Any name finishes the removal of a time series, and its own may be in use again.
    let name = if kind == UnfinishedKind::RemoveTimeSeries { "" } else { &collection };
    let names = || [name].into_iter().chain(index.as_deref());
    words.extend(names().any(|name| name.starts_with('-')).then(|| "--".to_owned()));
    words.extend(names().map(shell_word));
    // An empty metric selects no further series.
    words.extend((kind == UnfinishedKind::DropSeries).then(|| shell_word("")));
    vec![
        Cell::json(operation),
        Cell::Name(collection.into()),
        Cell::json(index),
        Cell::Name(words.join(" ").into()),
    ]
}

/// Runs a removal, and shows its progress if standard error is a terminal.
pub(super) async fn with_progress<T>(removal: impl AsyncFnOnce(RemovalProgress) -> T) -> T {
    let (bar, progress) = (spinner("{keys} keys deleted ({elapsed})"), RemovalProgress::default());
    let shown = progress.clone();
    let keys = move |_: &ProgressState, out: &mut dyn Write| _ = write!(out, "{}", shown.keys());
    bar.set_style(bar.style().with_key("keys", keys));
    bar.enable_steady_tick(Duration::from_millis(200));
    let result = Box::pin(removal(progress)).await;
    bar.finish_and_clear();
    result
}
