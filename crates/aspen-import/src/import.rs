//! Bulk writes from a file, pipelined and in bounded memory.
//!
//! The records of one key are applied in the order of the file. [`check`] reads an input as an
//! import does and writes nothing: a file with a mistake is refused before its first record is
//! written.

mod batches;
mod checkpoint;
mod columns;
mod document_rows;
mod document_warnings;
mod extended_json;
mod item;
mod pipeline;
mod rows;
mod sink;

use std::sync::Arc;

use aspen_core::{KeyValueStore, runtime};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::ImportError;
use crate::format::Format;
use crate::reader::{Layout, Source, Tail};

use self::batches::Batch;
use self::pipeline::Pipeline;
use self::sink::Sink;

pub(crate) use self::batches::IMPORT_RECORD_BYTES_MAX;
pub(crate) use self::checkpoint::{CHECKPOINT_INTERVAL, Checkpoint, DocumentCheckpoint, skip_done};
pub(crate) use self::columns::{ChosenColumns, Columns, find as find_column};
pub(crate) use self::document_rows::{DocumentRows, ID_COLUMN, explain_column, type_flag};
pub use self::item::Item;
pub(crate) use self::item::{DocumentImport, LineIds};
pub use self::pipeline::set_all;
pub(crate) use self::rows::RowConverter;

/// How many batches are read ahead of the writers.
const BATCHES_AHEAD_MAX: usize = 4;

/// The progress in an input: everything before this point is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Position {
    /// Bytes of input.
    pub bytes: u64,
    /// Lines of input.
    pub lines: u64,
    /// Records written.
    pub records: u64,
    /// Bad lines left out.
    pub skipped: u64,
}

/// The options of an import.
#[derive(Clone, Debug)]
pub(crate) struct ImportOptions {
    pub(crate) format: Format,
    pub(crate) layout: Layout,
    /// The first record names the columns.
    pub(crate) has_header: bool,
    /// The layout of a table.
    pub(crate) columns: Columns,
    /// Put before every key.
    pub(crate) prefix: Vec<u8>,
    /// Records are documents of a collection instead of keys and values.
    pub(crate) documents: Option<DocumentImport>,
    /// Records in one transaction, at least 1.
    pub(crate) batch_records_max: usize,
    /// Transactions in flight, at least 1.
    pub(crate) in_flight_max: usize,
    /// How many bad lines may be left out.
    pub(crate) skip_bad_max: u64,
    /// Whether a record may overwrite a different one of the input.
    pub(crate) keep_last: bool,
    /// What an earlier run has written; the source begins there.
    pub(crate) done: Position,
}

/// The part of an input that is in the store.
#[derive(Clone, Debug, Default)]
pub(crate) struct WrittenPart {
    pub(crate) end: Position,
    /// The input's last bytes before the end.
    pub(crate) tail: Tail,
    /// The last key, or the last document's id.
    pub(crate) last_name: Option<Bytes>,
}

/// The progress reports of an import.
pub(crate) enum Event<'a> {
    /// More is in the store.
    Done(WrittenPart),
    /// A bad line was left out; the text says which and why.
    Skipped(&'a str),
    /// Records were accepted with these warnings; `replaced` of them overwrite earlier ones.
    Warned { warnings: &'a [String], replaced: u64 },
}

type Observe<'a> = &'a mut (dyn FnMut(Event<'_>) -> Result<(), ImportError> + Send);

/// Imports everything from `source`; returns how far it came.
///
/// Records before a bad line are written before its error is returned.
pub(crate) async fn import(
    store: Arc<dyn KeyValueStore>,
    source: Source,
    options: ImportOptions,
    observe: Observe<'_>,
) -> Result<Position, ImportError> {
    let sink = match &options.documents {
        Some(documents) => Sink::Documents(documents.collection.clone()),
        None => Sink::Keys(store),
    };
    let mut pipeline = Pipeline::new(sink, options.in_flight_max);
    let mut done = options.done;
    let (sender, mut batches) = mpsc::channel(BATCHES_AHEAD_MAX);
    let reader = runtime::spawn(async move {
        // Reading blocks, perhaps for ever when the input is a pipe.
        let read = move || {
            // When the writer has failed, its error is the one to report.
            batches::read(source, &options, true, &mut |batch| sender.blocking_send(batch).is_ok())
        };
        runtime::spawn_blocking(read).await
    });
    while let Some(batch) = batches.recv().await {
        report(&batch, observe)?;
        while pipeline.must_wait_for_room(&batch) {
            finish_oldest(&mut pipeline, &mut done, observe).await?;
        }
        pipeline.start(batch);
    }
    while !pipeline.is_empty() {
        finish_oldest(&mut pipeline, &mut done, observe).await?;
    }
    let read = reader.await.map_err(|error| ImportError::Failed(format!("reader: {error}")))?;
    read.map_err(ImportError::io("reader"))??;
    Ok(done)
}

async fn finish_oldest(
    pipeline: &mut Pipeline,
    done: &mut Position,
    observe: Observe<'_>,
) -> Result<(), ImportError> {
    if let Some(written) = pipeline.finish_oldest().await? {
        *done = written.end;
        observe(Event::Done(written))?;
    }
    Ok(())
}

fn report(batch: &Batch, observe: Observe<'_>) -> Result<(), ImportError> {
    batch.skipped.iter().try_for_each(|line| observe(Event::Skipped(line)))?;
    if batch.warnings.is_empty() {
        return Ok(());
    }
    observe(Event::Warned { warnings: &batch.warnings, replaced: batch.replaced })
}

/// The content of an input that was read and not written.
#[derive(Debug)]
pub(crate) struct CheckedInput {
    pub(crate) end: Position,
    /// The first records.
    pub(crate) first: Vec<Item>,
}

/// Reads an input as an import does, and writes nothing. A preview keeps up to `preview` records
/// and reports the warnings that an import reports while it writes.
pub(crate) fn check(
    source: Source,
    options: &ImportOptions,
    preview: Option<usize>,
    observe: Observe<'_>,
) -> Result<CheckedInput, ImportError> {
    let (mut end, mut first, mut observed) = (options.done, Vec::new(), Ok(()));
    batches::read(source, options, preview.is_some(), &mut |batch| {
        end = batch.end;
        let done = Event::Done(WrittenPart { end, ..WrittenPart::default() });
        observed = report(&batch, observe).and_then(|()| observe(done));
        first.extend(batch.items.into_iter().take(preview.unwrap_or(0) - first.len()));
        observed.is_ok()
    })?;
    observed.map(|()| CheckedInput { end, first })
}

#[cfg(test)]
mod tests;
