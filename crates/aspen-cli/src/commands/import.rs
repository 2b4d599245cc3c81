//! The command `aspen import`.

pub(crate) mod etcd;
mod preview;
pub(super) mod progress;

use std::sync::Arc;

use aspen_client::txn::Database;
use aspen_core::{ClusterId, KeyValueStore};
use aspen_import::{ImportSettings, ImportTotals, Position, import_file, preview_file};
use aspen_layers::Namespace;
use serde_json::json;

use self::progress::observed;
use crate::args::data::ImportArgs;
use crate::exit::CliError;
use crate::output::Output;

/// Imports into a store, which is that of the cluster if it is known.
pub(super) async fn run(
    store: Arc<dyn KeyValueStore>,
    cluster: Option<ClusterId>,
    namespace: &Namespace,
    args: ImportArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let (database, is_dry_run) = (Database::new(store), args.dry_run);
    let settings = settings(cluster, namespace, args)?;
    if is_dry_run {
        let columns =
            if settings.collection.is_some() { ["id", "document"] } else { ["key", "value"] };
        let read = async |observer| preview_file(&database, settings, &observer).await;
        let preview = observed(output, "records", "would leave out", read).await?;
        return preview::print(preview, columns, output);
    }
    let import = async |observer| import_file(&database, settings, &observer).await;
    summary(observed(output, "records", "left out", import).await?, output)
}

fn settings(
    cluster: Option<ClusterId>,
    namespace: &Namespace,
    args: ImportArgs,
) -> Result<ImportSettings, CliError> {
    let mut settings = ImportSettings::new(args.file);
    if let Some(prefix) = &args.prefix {
        settings.prefix = args.key.bytes(prefix)?;
    }
    if args.collection.is_some() {
        settings.namespace = namespace.clone();
    }
    settings.cluster = cluster;
    settings.decimal_mark = args.typing.decimal_mark();
    settings.types = args.typing.types;
    settings.nulls = args.typing.nulls;
    settings.format = args.format;
    settings.reading = args.reading.options();
    settings.separator = args.separator;
    settings.skip_bad = args.skip_bad;
    settings.keep_last = args.keep_last;
    settings.keep_total_row = args.total_row.map(|action| action == "keep");
    settings.trim = args.trim;
    settings.collection = args.collection;
    settings.id_field = args.id_field;
    settings.index = args.index;
    settings.kinds = args.kinds;
    settings.header = args.header;
    settings.key_column = args.key_column;
    settings.value_column = args.value_column;
    settings.resume = args.resume;
    settings.batch = args.batch;
    settings.in_flight = args.in_flight;
    Ok(settings)
}

/// Returns the part of a summary that counts overwritten records.
fn replaced_text(replaced: u64) -> String {
    match replaced {
        0 => String::new(),
        _ => format!(", {replaced} of them overwritten by a later line"),
    }
}

fn summary(
    ImportTotals { done, earlier, replaced, .. }: ImportTotals,
    output: &mut Output,
) -> Result<(), CliError> {
    if output.is_json() {
        let Position { bytes, lines, records, skipped, .. } = done;
        return output.json(&json!({
            "records": records, "lines": lines, "bytes": bytes, "skipped": skipped,
            "earlier_records": earlier.records, "replaced": replaced,
        }));
    }
    let skipped = match done.skipped {
        0 => replaced_text(replaced),
        skipped => format!("{}, {skipped} bad lines left out", replaced_text(replaced)),
    };
    let (records, earlier) = (done.records - earlier.records, earlier.records);
    match (records, earlier) {
        (_, 0) => output.line(format!("imported {records} records{skipped}")),
        (0, _) => output.line(format!("nothing was left to import after {earlier} records")),
        _ => {
            output.line(format!("imported {records} records after {earlier} earlier ones{skipped}"))
        }
    }
}

#[cfg(test)]
mod tests;
