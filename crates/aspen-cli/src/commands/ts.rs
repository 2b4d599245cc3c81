//! The command `aspen ts`.

mod ingest;
mod manage;
mod plot;
mod query;
mod time;

use std::sync::Arc;

use aspen_client::txn::Database;
use aspen_core::KeyValueStore;
use aspen_layers::Namespace;
use aspen_layers::time_series::TimeSeriesLayer;
use aspen_text::tag_condition::{matching, selector};
use aspen_text::time_series::series_json;

use crate::args::ts::TsCommand;
use crate::exit::CliError;
use crate::output::Output;

pub(super) async fn run(
    store: Arc<dyn KeyValueStore>,
    namespace: &Namespace,
    command: TsCommand,
    output: &mut Output,
) -> Result<(), CliError> {
    let layer = TimeSeriesLayer::new(&Database::new(store)).in_namespace(namespace);
    match command {
        TsCommand::Create(args) => manage::create(&layer, args, output).await,
        TsCommand::List => manage::list(&layer, output).await,
        TsCommand::Ingest(args) => ingest::ingest(&layer, args, output).await,
        TsCommand::Query(args) => query::query(&layer, args, output).await,
        TsCommand::Latest(args) => query::latest(&layer, args, output).await,
        TsCommand::Series(args) => manage::series(&layer, args, output).await,
        TsCommand::Retention(args) => manage::retention(&layer, args, output).await,
        TsCommand::Drop(args) => manage::drop(&layer, args, output).await,
    }
}

#[cfg(test)]
mod tests;
