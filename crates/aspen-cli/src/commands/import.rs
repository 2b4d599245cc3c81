//! The command `aspen import`.

mod documents;
mod open;
mod preview;

use std::path::Path;
use std::sync::Arc;

use aspen_client::txn::{Database, RunOptions};
use aspen_core::{ClusterId, Consistency, Key, KeyValueStore, ReadError, ReadRequest, runtime};
use aspen_layers::Namespace;
use aspen_layers::document::{DocumentId, FieldPath};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::json;

use self::open::{chosen_columns, open, prefix};
use super::index::{BuildMode, build_with_progress};
use crate::args::data::ImportArgs;
use crate::args::file_format::FileFormat;
use crate::exit::CliError;
use crate::import::{
    self, CHECKPOINT_INTERVAL, Checkpoint, ChosenColumns, DocumentCheckpoint, DocumentImport,
    Event, ImportOptions, LineIds, Position,
};
use crate::output::Output;
use crate::reader::{Input, Source};
use crate::text;

/// How many characters of a key an error shows.
const SHOWN_CHARS: usize = 80;

/// Imports into a store, which is that of the cluster if it is known.
pub(super) async fn run(
    store: Arc<dyn KeyValueStore>,
    cluster: Option<ClusterId>,
    namespace: &Namespace,
    args: ImportArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let (format, input) = args.format.open(&args.file)?;
    let args = ImportArgs { format, ..args };
    Box::pin(run_with(store, cluster, namespace, args, input, output)).await.map_err(|error| {
        let names_line = format == FileFormat::JsonArray && error.to_string().contains("line ");
        if names_line { error.at("counting each element of the array as a line") } else { error }
    })
}

async fn run_with(
    store: Arc<dyn KeyValueStore>,
    cluster: Option<ClusterId>,
    namespace: &Namespace,
    args: ImportArgs,
    input: Input,
    output: &mut Output,
) -> Result<(), CliError> {
    let checkpoint = checkpoint(cluster, namespace, &args)?;
    // Every document is written as it stands in the file, so a repeated write changes nothing.
    let database = Database::new(store.clone());
    let database =
        database.with_options(RunOptions { idempotent: true, ..database.options().clone() })?;
    let (input, mut options) =
        Box::pin(prepare(&database, namespace, &args, input, &checkpoint, output)).await?;
    let indexes = match &options.documents {
        Some(import) => documents::indexes(&args, &import.collection, import.table.as_ref())?,
        None => Vec::new(),
    };
    if args.dry_run {
        return preview::preview(input, options, output).await;
    }
    if let Some(path) = &args.resume {
        check_written(&store, options.documents.as_ref(), &checkpoint, path).await?;
    }
    let (earlier, Input { mut source, file_bytes, .. }) = (checkpoint.done, input);
    import::skip_done(&mut source, &checkpoint)?;
    if earlier.records > 0 && file_bytes != Some(earlier.bytes) {
        let line = earlier.lines;
        output.remark(format!(
            "resuming after line {line}; duplicates of earlier lines are not reported"
        ));
    }
    if file_bytes.is_some() {
        check_file(source, options.clone(), file_bytes).await?;
        source = args.format.open(&args.file)?.1.source;
        import::skip_done(&mut source, &checkpoint)?;
    }
    let mut observer = Observer::new(checkpoint, args.resume.as_deref(), file_bytes)?;
    if let (Some(import), Some(path)) = (&mut options.documents, &args.collection) {
        import.collection = documents::create(&database, namespace, path).await?;
    }
    let collection = options.documents.as_ref().map(|import| import.collection.clone());
    let result =
        import::import(store, source, options, &mut |event| observer.see(event, output)).await;
    // The progress is saved even if the rest fails.
    let saved = observer.finish();
    let before_error = observer.checkpoint.done;
    let done = result
        .map_err(|error| error.at(format!("stopped after {} records", before_error.records)))?;
    saved?;
    summary(&done, &earlier, observer.replaced, output)?;
    let Some(collection) = collection else { return Ok(()) };
    for index in indexes {
        Box::pin(build_with_progress(&collection, &index.name.clone(), BuildMode::Create(index)))
            .await?;
    }
    Ok(())
}

/// Returns the state of an earlier run with the same settings, or a new one.
fn checkpoint(
    cluster: Option<ClusterId>,
    namespace: &Namespace,
    args: &ImportArgs,
) -> Result<Checkpoint, CliError> {
    let new = Checkpoint::new(args.format.records()?, &prefix(args)?).of_cluster(cluster);
    let new = match &args.collection {
        Some(collection) => new
            .of_documents(document_checkpoint(namespace, collection, args)?)
            .of_columns(ChosenColumns { key: None, values: &args.typing.settings() }),
        None => new.of_columns(chosen_columns(args)),
    };
    match &args.resume {
        Some(path) => Checkpoint::load(path, new),
        None => Ok(new),
    }
}

/// Decides how the input is read, and prints the warnings about it.
async fn prepare(
    database: &Database,
    namespace: &Namespace,
    args: &ImportArgs,
    input: Input,
    checkpoint: &Checkpoint,
    output: &mut Output,
) -> Result<(Input, ImportOptions), CliError> {
    let is_table = args.format.records()?.is_table();
    let import = match checkpoint.documents() {
        Some(settings) => Some(document_import(database, namespace, settings, is_table).await?),
        None => None,
    };
    let existing = match &import {
        Some(import) if is_table => Some(documents::existing_fields(&import.collection).await?),
        _ => None,
    };
    let (args, done) = (args.clone(), checkpoint.done);
    let read = move || {
        let (input, mut options, mut warnings) = open(&args, input, import, done)?;
        if let (Some(import), Some(existing)) = (&mut options.documents, existing) {
            let (table, notes) = documents::survey(&args, &input, options.layout, &existing)?;
            import.table = Some(table);
            warnings.extend(notes);
        }
        Ok::<_, CliError>((input, options, warnings))
    };
    let (input, options, warnings) =
        runtime::spawn_blocking(read).await.map_err(CliError::io("reader"))??;
    warnings.iter().for_each(|warning| output.remark(warning));
    Ok((input, options))
}

fn document_checkpoint(
    namespace: &Namespace,
    collection: &str,
    args: &ImportArgs,
) -> Result<DocumentCheckpoint, CliError> {
    if args.format.records()?.is_raw() {
        return Err(CliError::Invalid(
            "--collection requires --format jsonl, json, csv or tsv".to_owned(),
        ));
    }
    let line_ids = LineIds::generate().to_hex();
    let (collection, id_field) = (collection.to_owned(), args.id_field.clone());
    let namespace_hex = text::hex(&namespace.join([]));
    Ok(DocumentCheckpoint { namespace_hex, collection, id_field, line_ids })
}

async fn document_import(
    database: &Database,
    namespace: &Namespace,
    documents: &DocumentCheckpoint,
    is_table: bool,
) -> Result<DocumentImport, CliError> {
    let DocumentCheckpoint { collection, id_field, line_ids, .. } = documents;
    let id_field = id_field.as_deref().filter(|_| !is_table).map(FieldPath::new).transpose()?;
    let damaged = || CliError::Invalid("the state file's line_ids are damaged".to_owned());
    let line_ids = LineIds::parse(line_ids).ok_or_else(damaged)?;
    let collection = documents::open_for_checks(database, namespace, collection).await?;
    Ok(DocumentImport { collection, id_field, line_ids, table: None })
}

/// Checks that the store still has what the state file calls written: the rest of the input alone
/// would leave an emptied store with a part of it.
async fn check_written(
    store: &Arc<dyn KeyValueStore>,
    documents: Option<&DocumentImport>,
    checkpoint: &Checkpoint,
    path: &Path,
) -> Result<(), CliError> {
    let Some(name) = checkpoint.last_name() else { return Ok(()) };
    let is_there = match documents {
        Some(DocumentImport { collection, .. }) => {
            let id = DocumentId::new(String::from_utf8_lossy(&name))?;
            collection.get(&collection.snapshot().await?, &id).await?.is_some()
        }
        None => {
            let key = Key::new(name.clone()).map_err(|e| CliError::Invalid(e.to_string()))?;
            let request = ReadRequest { keys: vec![key], consistency: Consistency::Linearizable };
            match store.read(request).await {
                Ok(reply) => reply.values.iter().all(Option::is_some),
                // A ticket that may only write cannot tell.
                Err(ReadError::Denied(_)) => true,
                Err(error) => return Err(error.into()),
            }
        }
    };
    match is_there {
        true => Ok(()),
        false => Err(CliError::Invalid(format!(
            "{0} records {1} as imported, but the store does not have it; remove {0}, or use \
             another state file, to import everything",
            path.display(),
            text::excerpt(&name, SHOWN_CHARS)
        ))),
    }
}

/// Reads the whole input on a thread of its own, and writes nothing.
async fn check_file(
    source: Source,
    options: ImportOptions,
    file_bytes: Option<u64>,
) -> Result<(), CliError> {
    let read = move || {
        let bar = progress_bar(file_bytes).with_message("checked");
        let checked = import::check(source, &options, None, &mut |event| {
            if let Event::Done(part) = event {
                bar.set_position(part.end.bytes);
            }
            Ok(())
        });
        bar.finish_and_clear();
        checked.map(drop).map_err(|error| error.at("nothing was written"))
    };
    runtime::spawn_blocking(read).await.map_err(CliError::io("reader"))?
}

/// Returns the part of a summary that counts overwritten records.
fn replaced_text(replaced: u64) -> String {
    match replaced {
        0 => String::new(),
        _ => format!(", {replaced} of them overwritten by a later line"),
    }
}

fn summary(
    done: &Position,
    earlier: &Position,
    replaced: u64,
    output: &mut Output,
) -> Result<(), CliError> {
    if output.is_json() {
        let Position { bytes, lines, records, skipped } = done;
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

/// Shows the progress and saves it in the state file.
struct Observer<'a> {
    checkpoint: Checkpoint,
    path: Option<&'a Path>,
    saved_at: runtime::Instant,
    bar: ProgressBar,
    /// How many records of this run overwrite an earlier one.
    replaced: u64,
}

impl<'a> Observer<'a> {
    fn new(
        checkpoint: Checkpoint,
        path: Option<&'a Path>,
        total_bytes: Option<u64>,
    ) -> Result<Self, CliError> {
        let bar = progress_bar(total_bytes);
        bar.set_position(checkpoint.done.bytes);
        let observer = Self { checkpoint, path, saved_at: runtime::now(), bar, replaced: 0 };
        // A state file that cannot be written is an error at once, not after an hour.
        observer.save()?;
        Ok(observer)
    }

    fn see(&mut self, event: Event<'_>, output: &mut Output) -> Result<(), CliError> {
        match event {
            Event::Warned { warnings, replaced } => {
                self.bar.suspend(|| warnings.iter().for_each(|warning| output.remark(warning)));
                self.replaced += replaced;
                Ok(())
            }
            Event::Skipped(line) => {
                self.bar.suspend(|| eprintln!("aspen: left out {line}"));
                Ok(())
            }
            Event::Done(written) => {
                self.checkpoint.advance(&written);
                self.bar.set_position(written.end.bytes);
                self.bar.set_message(format!("{} records", written.end.records));
                if runtime::now().duration_since(self.saved_at) < CHECKPOINT_INTERVAL {
                    return Ok(());
                }
                self.saved_at = runtime::now();
                self.save()
            }
        }
    }

    fn finish(&mut self) -> Result<(), CliError> {
        self.bar.finish_and_clear();
        self.save()
    }

    fn save(&self) -> Result<(), CliError> {
        self.path.map_or(Ok(()), |path| self.checkpoint.save(path))
    }
}

/// A progress bar on standard error, shown only on a terminal.
pub(super) fn progress_bar(total_bytes: Option<u64>) -> ProgressBar {
    let (bar, template) = match total_bytes.filter(|total| *total > 0) {
        Some(total) => {
            (ProgressBar::new(total), "{bar:40} {bytes}/{total_bytes} {msg} ({eta} left)")
        }
        None => (ProgressBar::new_spinner(), "{spinner} {bytes} {msg} ({elapsed})"),
    };
    match ProgressStyle::with_template(template) {
        Ok(style) => bar.with_style(style),
        Err(_) => bar,
    }
}

#[cfg(test)]
mod tests;
