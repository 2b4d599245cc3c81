//! The command `aspen import`.

mod open;

use std::path::Path;
use std::sync::Arc;

use aspen_client::txn::{Database, RunOptions};
use aspen_core::{ClusterId, Consistency, Key, KeyValueStore, ReadError, ReadRequest, runtime};
use aspen_layers::Namespace;
use aspen_layers::document::{DocumentId, FieldPath};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Map, Value as Json, json};
use tokio::sync::mpsc;

use self::open::{chosen_columns, input, open, prefix};
use crate::args::data::ImportArgs;
use crate::exit::CliError;
use crate::format::Format;
use crate::import::{
    self, CHECKPOINT_INTERVAL, CheckedInput, Checkpoint, DocumentCheckpoint, DocumentImport, Event,
    ImportOptions, Item, LineIds, Position,
};
use crate::output::Output;
use crate::reader::{Input, Source};
use crate::text;

/// How many records `--dry-run` shows.
const SHOWN_RECORDS: usize = 10;

/// How many characters of a key or value it shows.
const SHOWN_CHARS: usize = 80;

/// Imports into a store, which is that of the cluster if it is known.
pub(super) async fn run(
    store: Arc<dyn KeyValueStore>,
    cluster: Option<ClusterId>,
    namespace: &Namespace,
    args: ImportArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let mut checkpoint =
        Checkpoint::new(args.format.records()?, &prefix(&args)?).of_cluster(cluster);
    checkpoint = checkpoint.of_columns(chosen_columns(&args));
    if let Some(collection) = &args.collection {
        checkpoint = checkpoint.of_documents(document_checkpoint(namespace, collection, &args)?);
    }
    if let Some(path) = &args.resume {
        checkpoint = Checkpoint::load(path, checkpoint)?;
    }
    let documents = match checkpoint.documents() {
        Some(documents) => Some(document_import(store.clone(), namespace, documents).await?),
        None => None,
    };
    if args.dry_run {
        return preview(args, documents, output).await;
    }
    if let Some(path) = &args.resume {
        check_written(&store, documents.as_ref(), &checkpoint, path).await?;
    }
    let earlier = checkpoint.done;
    let (Input { mut source, file_bytes, .. }, options, warnings) =
        open(&args, documents, earlier)?;
    warnings.iter().for_each(|warning| output.remark(warning));
    import::skip_done(&mut source, &checkpoint)?;
    if earlier.records > 0 && file_bytes != Some(earlier.bytes) {
        let line = earlier.lines;
        output.remark(format!(
            "resuming after line {line}; duplicates of earlier lines are not reported"
        ));
    }
    if file_bytes.is_some() {
        check_file(source, options.clone(), file_bytes).await?;
        source = input(&args)?.source;
        import::skip_done(&mut source, &checkpoint)?;
    }
    let mut observer = Observer::new(checkpoint, args.resume.as_deref(), file_bytes)?;
    let result =
        import::import(store, source, options, &mut |event| observer.see(event, output)).await;
    // The progress is saved even if the rest fails.
    let saved = observer.finish();
    let before_error = observer.checkpoint.done;
    let done = result
        .map_err(|error| error.at(format!("stopped after {} records", before_error.records)))?;
    saved?;
    summary(&done, &earlier, observer.replaced, output)
}

fn document_checkpoint(
    namespace: &Namespace,
    collection: &str,
    args: &ImportArgs,
) -> Result<DocumentCheckpoint, CliError> {
    if args.format.records()? != Format::Jsonl {
        return Err(CliError::Invalid("--collection requires --format jsonl".to_owned()));
    }
    let line_ids = LineIds::generate().to_hex();
    let (collection, id_field) = (collection.to_owned(), args.id_field.clone());
    let namespace_hex = text::hex(&namespace.join([]));
    Ok(DocumentCheckpoint { namespace_hex, collection, id_field, line_ids })
}

async fn document_import(
    store: Arc<dyn KeyValueStore>,
    namespace: &Namespace,
    documents: &DocumentCheckpoint,
) -> Result<DocumentImport, CliError> {
    let DocumentCheckpoint { collection, id_field, line_ids, .. } = documents;
    let id_field = id_field.as_deref().map(FieldPath::new).transpose()?;
    let damaged = || CliError::Invalid("the state file's line_ids are damaged".to_owned());
    let line_ids = LineIds::parse(line_ids).ok_or_else(damaged)?;
    // Every document is written as it stands in the file, so a repeated write changes nothing.
    let database = Database::new(store);
    let options = RunOptions { idempotent: true, ..database.options().clone() };
    let collection =
        super::doc::open(&database.with_options(options)?, namespace, collection).await?;
    Ok(DocumentImport { collection, id_field, line_ids })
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

/// Shows what an import would write. It needs a store only for documents.
pub(super) async fn preview(
    args: ImportArgs,
    documents: Option<DocumentImport>,
    output: &mut Output,
) -> Result<(), CliError> {
    let (input, options, warnings) = open(&args, documents, Position::default())?;
    warnings.iter().for_each(|warning| output.remark(warning));
    let (sender, mut remarks) = mpsc::channel(1);
    let read = move || {
        import::check(input.source, &options, Some(SHOWN_RECORDS), &mut |event| {
            let remarks = match event {
                Event::Skipped(line) => (vec![format!("would leave out {line}")], 0),
                Event::Warned { warnings, replaced } => (warnings.to_vec(), replaced),
                Event::Done(_) => return Ok(()),
            };
            sender.blocking_send(remarks).map_err(|_| CliError::PipeClosed)
        })
    };
    let (reading, mut replaced) = (runtime::spawn(runtime::spawn_blocking(read)), 0);
    while let Some((warnings, more)) = remarks.recv().await {
        warnings.iter().for_each(|warning| output.remark(warning));
        replaced += more;
    }
    let checked = reading.await.map_err(std::io::Error::other).and_then(|checked| checked);
    let CheckedInput { end, first } = checked.map_err(CliError::io("reader"))??;
    if output.is_json() {
        let first: Vec<Json> = first.iter().map(item_json).collect();
        let Position { records, skipped, .. } = end;
        return output.json(
            &json!({"records": records, "skipped": skipped, "replaced": replaced, "first": first}),
        );
    }
    let columns = if args.collection.is_some() { ["id", "document"] } else { ["key", "value"] };
    output.table(&columns, first.iter().map(item_row))?;
    let bad = if end.skipped > 0 { format!(", {} bad lines", end.skipped) } else { String::new() };
    let replaced = replaced_text(replaced);
    output.line(format!("{} records{replaced}{bad}; nothing was written", end.records))
}

fn item_json(item: &Item) -> Json {
    let mut object = Map::new();
    match item {
        Item::Pair(key, value) => {
            text::insert_bytes(&mut object, "key", key.as_bytes());
            text::insert_bytes(&mut object, "value", value.as_bytes());
            Json::Object(object)
        }
        Item::Document(id, document, _) => json!({"id": id.as_str(), "document": document}),
    }
}

fn item_row(item: &Item) -> Vec<String> {
    let shown = |bytes: &[u8]| text::excerpt(bytes, SHOWN_CHARS);
    match item {
        Item::Pair(key, value) => vec![shown(key.as_bytes()), shown(value.as_bytes())],
        Item::Document(id, document, _) => {
            vec![id.to_string(), shown(document.to_string().as_bytes())]
        }
    }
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
    let (bar, template) = match total_bytes {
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
