//! The command `aspen export`.

pub(crate) mod etcd;

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::Path;
use std::sync::Arc;

use aspen_backup::NewFile;
use aspen_client::txn::{Database, Snapshot, TransactionError};
use aspen_core::{KeyRange, KeyValueStore, Pins, Revision, WriteError, WriteFailure};
use aspen_import::export::{ExportOptions, Exported, TableExport, export, export_documents};
use aspen_import::{FileFormat, Format, TableOptions};
use aspen_layers::Namespace;
use aspen_layers::document::Collection;
use serde_json::json;

use super::interrupt;
use crate::args::data::ExportArgs;
use crate::exit::CliError;
use crate::output::{Output, make_stdout_private};
use crate::progress_bar::spinner;
use crate::text::printable;

pub(super) async fn run<S>(
    store: &Arc<S>,
    namespace: &Namespace,
    args: ExportArgs,
    output: &mut Output,
) -> Result<(), CliError>
where
    S: KeyValueStore + Pins + 'static,
{
    let args = ExportArgs { format: args.format.or_named(&args.file), ..args };
    let range = args.range.range(args.key)?;
    let options = options(&args, range.clone())?;
    let what = match &args.collection {
        None => What::Keys(options),
        Some(path) => {
            let collection =
                super::doc::open(&Database::new(store.clone()), namespace, path).await?;
            match options.format {
                Format::Csv | Format::Tsv => What::Table(TableExport {
                    collection,
                    options: options.table,
                    has_ids: !args.no_ids,
                }),
                Format::Jsonl if !args.no_ids && !args.header => What::Documents(collection),
                _ => {
                    let detail = "--collection requires --format jsonl, csv or tsv; \
                                  --header and --no-ids require csv or tsv";
                    return Err(CliError::Invalid(detail.to_owned()));
                }
            }
        }
    };
    let range = match &what {
        What::Keys(_) => range,
        What::Documents(collection) | What::Table(TableExport { collection, .. }) => {
            KeyRange::prefix(collection.subspace().prefix().clone())
        }
    };
    let snapshot = snapshot(store, &range, args.at.map(Revision::new)).await?;
    let exported = run_at(&snapshot, &what, &args.file, output).await;
    // If this fails, the pin ends with its lease.
    let _ = snapshot.release().await;
    exported
}

/// The state to export. It is pinned, so that it stays readable however long the export takes. If
/// the rights or the space for a pin are missing, it is readable for as long as history is kept.
pub(super) async fn snapshot<S>(
    store: &Arc<S>,
    range: &KeyRange,
    at: Option<Revision>,
) -> Result<Snapshot, CliError>
where
    S: KeyValueStore + Pins + 'static,
{
    let database = Database::new(store.clone());
    let pinned = match at {
        Some(revision) => database.pinned_snapshot_at(store.clone(), revision).await,
        None => database.pinned_snapshot_of(store.clone(), range).await,
    };
    match pinned {
        Err(TransactionError::Pin(error)) if is_pin_optional(&error) => {
            eprintln!(
                "aspen: cannot pin the revision ({error}): the export will fail if it outlasts the \
                 history retention"
            );
            Ok(match at {
                Some(revision) => database.snapshot_at(revision),
                None => database.snapshot_of(range).await?,
            })
        }
        pinned => Ok(pinned?),
    }
}

fn is_pin_optional(error: &WriteError) -> bool {
    matches!(
        error.failure,
        WriteFailure::Denied(_) | WriteFailure::DiskFull(_) | WriteFailure::Rejected(_)
    )
}

/// The content of an export.
enum What {
    Keys(ExportOptions),
    Documents(Collection),
    Table(TableExport),
}

impl What {
    async fn write(
        &self,
        snapshot: &Snapshot,
        sink: &mut dyn Write,
        observe: &mut dyn FnMut(u64),
    ) -> Result<Exported, CliError> {
        let note = |note: String| eprintln!("aspen: {}", printable(note.as_bytes()));
        let exported = match self {
            Self::Keys(options) => export(snapshot, sink, options, observe).await,
            Self::Table(table) => table.write(snapshot, sink, observe, note).await,
            Self::Documents(collection) => {
                export_documents(snapshot, sink, collection, observe).await
            }
        };
        Ok(exported?)
    }
}

fn options(args: &ExportArgs, range: KeyRange) -> Result<ExportOptions, CliError> {
    if args.format == FileFormat::JsonArray {
        return Err(CliError::Invalid(
            "a JSON array cannot be exported; use --format jsonl".to_owned(),
        ));
    }
    let format = args.format.records()?;
    if (args.separator.is_some() || args.spreadsheet || args.exact) && !format.is_table() {
        let detail = "--separator, --exact and --spreadsheet require --format csv or tsv";
        return Err(CliError::Invalid(detail.to_owned()));
    }
    let prefix = args.range.prefix.as_ref().map(|typed| args.key.bytes(typed)).transpose()?;
    let separator = args.separator.or(format.separator()).unwrap_or(b',');
    Ok(ExportOptions {
        format,
        table: TableOptions {
            separator,
            is_for_spreadsheets: args.spreadsheet,
            is_exact: args.exact,
        },
        range,
        strip_bytes: if args.strip_prefix { prefix.unwrap_or_default().len() } else { 0 },
        header: args.header,
        with_leased: (args.with_leased || args.without_leased).then_some(args.with_leased),
    })
}

async fn run_at(
    snapshot: &Snapshot,
    what: &What,
    path: &Path,
    output: &mut Output,
) -> Result<(), CliError> {
    let bar = spinner("{pos} records ({elapsed})");
    let mut observe = |records| bar.set_position(records);
    if path.as_os_str() == "-" {
        make_stdout_private();
        // Standard output carries the records, so no summary is printed.
        let exported = what.write(snapshot, output, &mut observe).await?;
        report_leased(exported.leased);
        return Ok(());
    }
    let exported = to_file(snapshot, path, what, &mut observe).await?;
    bar.finish_and_clear();
    report_leased(exported.leased);
    summary(exported, snapshot.revision(), output)
}

fn report_leased(left_out: u64) {
    if left_out > 0 {
        eprintln!("aspen: skipped {left_out} keys that have a TTL or lease");
    }
}

/// Writes a new version of the file, which replaces it at the end: an export that fails or is
/// interrupted leaves it as it is. Devices and pipes are written directly.
async fn to_file(
    snapshot: &Snapshot,
    path: &Path,
    what: &What,
    observe: &mut dyn FnMut(u64),
) -> Result<Exported, CliError> {
    let failed = || CliError::io(format!("cannot write {}", path.display()));
    if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
        let file = File::options().write(true).open(path).map_err(failed())?;
        return what.write(snapshot, &mut BufWriter::new(file), observe).await;
    }
    let mut interrupts = interrupt::signals()?;
    let new = NewFile::create(path).and_then(NewFile::with_old_mode).map_err(failed())?;
    let mut sink = BufWriter::new(new.file());
    let exported = interrupts.or_end(what.write(snapshot, &mut sink, observe)).await?;
    drop(sink);
    new.publish().map_err(failed())?;
    Ok(exported)
}

pub(super) fn summary(
    exported: Exported,
    revision: Revision,
    output: &mut Output,
) -> Result<(), CliError> {
    let Exported { records, leased } = exported;
    let revision = Some(revision).filter(|it| *it != Revision::OF_SEVERAL_SHARDS);
    if output.is_json() {
        let revision = revision.map(Revision::get);
        return output.json(&json!({
            "records": records, "leased_left_out": leased, "revision": revision,
        }));
    }
    match revision {
        Some(revision) => output.line(format!("exported {records} records at revision {revision}")),
        None => output.line(format!("exported {records} records from several shards")),
    }
}

#[cfg(test)]
mod tests;
