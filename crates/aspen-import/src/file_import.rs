//! Imports a file as keys or documents: survey, check, write, and build the indexes.

mod column_advice;
mod documents;
mod open;
mod prepared;
mod preview;
mod resume;
mod settings;
mod survey;

use std::path::Path;

use aspen_core::runtime;
use aspen_layers::document::{Collection, DocumentIndex};
use aspen_txn::{Database, RunOptions};

use self::prepared::{PreparedImport, prepare};
use crate::import::{self, CHECKPOINT_INTERVAL, Event, Position};
use crate::reader::blocking;
use crate::{FileFormat, ImportError, ImportEvent, ImportObserver, ImportStage};

pub use documents::path_segments;
pub use preview::{ImportPreview, preview_file};
pub use settings::ImportSettings;

/// The totals of an import.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ImportTotals {
    /// The totals of all runs with the same state file.
    pub done: Position,
    /// The part that earlier runs imported.
    pub earlier: Position,
    /// Records of this run that overwrote an earlier one of the input.
    pub replaced: u64,
}

/// Imports a file as keys or documents. A regular file is validated before anything is written.
///
/// # Errors
/// If the settings or the input are invalid, or a read or write fails. An import is not atomic: the
/// message says how many records were written.
pub async fn import_file(
    database: &Database,
    mut settings: ImportSettings,
    observer: &ImportObserver,
) -> Result<ImportTotals, ImportError> {
    // Every document is written as it stands in the file, so a repeated write changes nothing.
    let database =
        database.with_options(RunOptions { idempotent: true, ..database.options().clone() })?;
    let prepared = Box::pin(prepare(&database, &mut settings, observer)).await?;
    let imported = Box::pin(run(&database, prepared, &settings, observer)).await;
    imported.map_err(|error| explain_lines(error, settings.format))
}

async fn run(
    database: &Database,
    prepared: PreparedImport,
    settings: &ImportSettings,
    observer: &ImportObserver,
) -> Result<ImportTotals, ImportError> {
    let state_file = settings.resume.as_deref();
    if let Some(path) = state_file {
        let documents = prepared.options.documents.as_ref();
        resume::check_written(database.store(), documents, &prepared.checkpoint, path).await?;
    }
    let of_check = observer.clone();
    let mut prepared =
        blocking(settings, move |settings| check(prepared, settings, &of_check)).await?;
    let (Some(import), Some(path)) = (&mut prepared.options.documents, &settings.collection) else {
        return write(database, prepared, state_file, observer).await;
    };
    let collection = documents::create(database, &settings.namespace, path).await?;
    import.collection = collection.clone();
    let (found, indexes) = (import.kinds.clone(), std::mem::take(&mut prepared.indexes));
    let declare = async || {
        let found = found.lock().clone().into_iter();
        let kinds = Vec::from_iter(
            found.chain(settings.kinds.clone()).map(|(path, kind)| (path, Some(kind))),
        );
        if kinds.is_empty() { Ok(()) } else { collection.set_kinds(&kinds).await }
    };
    declare().await.map_err(|error| ImportError::from(error).at("nothing was written"))?;
    let totals = write(database, prepared, state_file, observer).await?;
    // Standard input was not checked first, so its kinds are known only now.
    declare().await.map_err(|error| ImportError::from(error).at("all records were imported"))?;
    for index in indexes {
        Box::pin(build_index(&collection, index, totals.done.records, observer)).await?;
    }
    Ok(totals)
}

/// Validates the rest of a regular file, and moves to the first record that is not written yet.
fn check(
    mut prepared: PreparedImport,
    settings: &ImportSettings,
    observer: &ImportObserver,
) -> Result<PreparedImport, ImportError> {
    let PreparedImport { input, options, checkpoint, .. } = &mut prepared;
    import::skip_done(&mut input.source, checkpoint)?;
    let Position { bytes, lines, records, .. } = checkpoint.done;
    if records > 0 && input.file_bytes != Some(bytes) {
        observer.warn(&[format!(
            "resuming after line {lines}; duplicates of earlier lines are not reported"
        )]);
    }
    if input.file_bytes.is_some() {
        observer.start(ImportStage::Check, input.file_bytes);
        let first =
            std::mem::replace(input, settings.format.open(&settings.file, &settings.reading)?.1);
        let checked = import::check(first.source, options, None, &mut |event| {
            if let Event::Done(part) = event {
                observer.advance(part.end.bytes, part.end.records);
            }
            Ok(())
        });
        checked.map_err(|error| error.at("nothing was written"))?;
        import::skip_done(&mut input.source, checkpoint)?;
    }
    // A state file that cannot be written is an error at once, not after an hour.
    settings.resume.iter().try_for_each(|path| checkpoint.save(path))?;
    Ok(prepared)
}

async fn write(
    database: &Database,
    PreparedImport { input, options, mut checkpoint, .. }: PreparedImport,
    state_file: Option<&Path>,
    observer: &ImportObserver,
) -> Result<ImportTotals, ImportError> {
    let (earlier, mut replaced, mut saved_at) = (checkpoint.done, 0, runtime::now());
    observer.start(ImportStage::Write, input.file_bytes);
    let mut observe = |event: Event<'_>| {
        forward(&event, observer, &mut replaced);
        let Event::Done(written) = event else { return Ok(()) };
        checkpoint.advance(&written);
        if runtime::now().duration_since(saved_at) < CHECKPOINT_INTERVAL {
            return Ok(());
        }
        saved_at = runtime::now();
        state_file.map_or(Ok(()), |path| checkpoint.save(path))
    };
    let result =
        import::import(database.store().clone(), input.source, options, &mut observe).await;
    // The progress is saved even if the rest fails.
    let saved = state_file.map_or(Ok(()), |path| checkpoint.save(path));
    let records = checkpoint.done.records;
    let done = result.map_err(|error| error.at(format!("stopped after {records} records")))?;
    saved.map(|()| ImportTotals { done, earlier, replaced })
}

async fn build_index(
    collection: &Collection,
    index: DocumentIndex,
    records: u64,
    observer: &ImportObserver,
) -> Result<(), ImportError> {
    let context = format!("imported {records} records, but index {} is not built", index.name);
    observer.start(ImportStage::Index, None);
    let built = collection.create_index(index, |progress| observer.advance(0, progress.records));
    built.await.map(drop).map_err(|error| ImportError::from(error).at(context))
}

/// Passes an event to the observer, and counts the overwritten records.
fn forward(event: &Event<'_>, observer: &ImportObserver, replaced: &mut u64) {
    match event {
        Event::Done(written) => observer.advance(written.end.bytes, written.end.records),
        Event::Skipped(line) => observer.emit(ImportEvent::Skipped(line)),
        Event::Warned { warnings, replaced: more } => {
            observer.warn(warnings);
            *replaced += more;
        }
    }
}

fn explain_lines(error: ImportError, format: FileFormat) -> ImportError {
    let names_line = format == FileFormat::JsonArray && error.names_line();
    if names_line { error.at("counting each element of the array as a line") } else { error }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use aspen_core::MemoryStore;
    use aspen_layers::time_series::{TimeSeriesLayer, TimeSeriesOptions};

    use super::*;
    use crate::{IngestSettings, ingest_file};

    #[tokio::test]
    async fn imports_run_in_spawned_tasks() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "date,price\nJan 1 2000,1.5\nFeb 1 2000,2\n").unwrap();
        let database = Database::new(Arc::new(MemoryStore::new()));
        let layer = TimeSeriesLayer::new(&database);
        let series = layer.create("t", TimeSeriesOptions::default()).await.unwrap();
        let task = runtime::spawn(async move {
            let observer = ImportObserver::default();
            let mut settings = ImportSettings::new(file.path());
            settings.collection = Some("c".to_owned());
            let previewed = preview_file(&database, settings.clone(), &observer).await.unwrap();
            let imported = import_file(&database, settings, &observer).await.unwrap();
            let ingested = ingest_file(&series, IngestSettings::new(file.path()), &observer).await;
            [previewed.end.records, imported.done.records, ingested.unwrap().points]
        });
        assert_eq!(task.await.unwrap(), [2; 3]);
    }

    #[tokio::test]
    async fn settings_that_cannot_apply_are_refused() {
        let database = Database::new(Arc::new(MemoryStore::new()));
        let new = || ImportSettings::new("missing.csv");
        for (settings, name) in [
            (ImportSettings { in_flight: 0, ..new() }, "in_flight"),
            (ImportSettings { index: vec!["n".into()], ..new() }, "index"),
            (ImportSettings { collection: Some("c".into()), prefix: vec![1], ..new() }, "prefix"),
        ] {
            let error = import_file(&database, settings, &ImportObserver::default()).await;
            assert!(error.unwrap_err().to_string().contains(name), "{name}");
        }
    }

    #[test]
    fn lines_are_explained_only_if_the_error_names_one() {
        let is_explained = |error: ImportError| {
            explain_lines(error.at("stopped"), FileFormat::JsonArray)
                .to_string()
                .starts_with("counting each element")
        };
        let deadline = || ImportError::from(aspen_core::ReadError::Timeout("no reply".to_owned()));
        assert!(!is_explained(deadline()));
        assert!(is_explained(deadline().at_line(2)));
        assert!(is_explained(ImportError::invalid_line(2, "not an object")));
    }
}
