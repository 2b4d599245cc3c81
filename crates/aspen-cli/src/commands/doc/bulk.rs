//! The commands `aspen doc update` and `aspen doc delete --where`.

use aspen_layers::document::{BulkChange, BulkProgress, Collection, Patch};
use aspen_text::documents::parse_query;
use serde_json::json;

use crate::args::document::BulkArgs;
use crate::exit::CliError;
use crate::output::Output;
use crate::progress_bar::spinner;

/// Patches the documents, or deletes them if there is no patch.
pub(super) async fn run(
    documents: &Collection,
    args: BulkArgs,
    patch: Option<&Patch>,
    output: &mut Output,
) -> Result<(), CliError> {
    debug_assert_ne!(args.all, args.filter.is_some());
    let change = documents.bulk(parse_query(args.filter.as_deref(), &[])?.filter);
    let change = args.name.into_iter().fold(change, BulkChange::named);
    let bar = spinner("{pos} documents ({elapsed})");
    let observe = |progress: BulkProgress| bar.set_position(progress.matched);
    let result = match patch {
        Some(patch) => Box::pin(change.patch(patch, observe)).await,
        None => Box::pin(change.delete(observe)).await,
    };
    bar.finish_and_clear();
    let BulkProgress { matched, changed, .. } = result.map_err(|error| {
        output.remark(error.place());
        error.cause
    })?;
    match (patch, output.is_json()) {
        (Some(_), true) => output.json(&json!({"matched": matched, "changed": changed})),
        (Some(_), false) => output.line(format!("{matched} matched, {changed} changed")),
        (None, true) => output.json(&json!({"deleted": changed})),
        (None, false) => output.line(format!("{changed} deleted")),
    }
}
