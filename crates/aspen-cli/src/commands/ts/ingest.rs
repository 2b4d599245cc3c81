//! The command `aspen ts ingest`.

use std::sync::Arc;

use aspen_core::runtime;
use aspen_layers::time_series::{BATCH_POINTS_MAX, Point, PointBatch, Series, TimeSeriesLayer};
use indicatif::ProgressBar;
use serde_json::json;
use tokio::sync::mpsc;

use super::points::{PointLine, PointReader};
use crate::args::ts::IngestArgs;
use crate::commands::import::progress_bar;
use crate::duplicates::{Duplicates, Seen};
use crate::exit::CliError;
use crate::output::Output;

/// How many batches are read ahead.
const BATCHES_AHEAD: usize = 2;

/// Consecutive points of the file, which are ingested together.
#[derive(Default)]
struct IngestBatch {
    points: PointBatch,
    first_line: u64,
    last_line: u64,
    /// How much of the file is read up to the last of them.
    bytes: u64,
    /// Lines that were left out, and why.
    skipped: Vec<String>,
    /// What seems wrong with the input.
    warnings: Vec<String>,
    /// How many points overwrite an earlier one of the input.
    replaced: u64,
}

impl IngestBatch {
    fn note_duplicate(&mut self, duplicates: &mut Duplicates, key: (&Series, i64), line: u64) {
        match duplicates.insert(key, line) {
            Seen::New => {}
            Seen::Full => self.warnings.push(duplicates.full_warning(line)),
            Seen::At(earlier) => {
                self.replaced += 1;
                self.warnings.push(format!(
                    "lines {earlier} and {line} have the same series and time; the last one wins"
                ));
            }
        }
    }
}

/// The totals of an ingestion.
#[derive(Default)]
struct IngestTotals {
    points: u64,
    too_old: u64,
    skipped: u64,
    replaced: u64,
}

pub(super) async fn ingest(
    layer: &TimeSeriesLayer,
    args: IngestArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let series = layer.open(&args.name).await?;
    let (mut reader, file_bytes) = PointReader::open(&args)?;
    let args = Arc::new(args);
    if file_bytes.is_some() {
        let of_check = args.clone();
        let check = move || read(reader, &of_check, None, &mut |_| true);
        let checked = runtime::spawn_blocking(check).await.map_err(CliError::io("reader"))?;
        checked.map_err(|error| error.at("nothing was stored"))?;
        (reader, _) = PointReader::open(&args)?;
    }
    let bar = progress_bar(file_bytes);
    let (sender, mut receiver) = mpsc::channel(BATCHES_AHEAD);
    // When the writer has failed, its error is the one to report.
    let read = move || {
        let duplicates = Some(Duplicates::default());
        read(reader, &args, duplicates, &mut |batch| sender.blocking_send(batch).is_ok())
    };
    let reading = runtime::spawn(runtime::spawn_blocking(read));
    let mut done = IngestTotals::default();
    let mut written = Ok(());
    while let Some(batch) = receiver.recv().await {
        bar.suspend(|| batch.warnings.iter().for_each(|warning| output.remark(warning)));
        written = write(&series, batch, &mut done, &bar).await;
        if written.is_err() {
            break;
        }
    }
    // The reader ends when the receiver is gone.
    drop(receiver);
    bar.finish_and_clear();
    let stopped = |error: CliError| error.at(format!("stopped after {} points", done.points));
    written.map_err(stopped)?;
    let read = reading.await.map_err(std::io::Error::other).and_then(|read| read);
    read.map_err(CliError::io("cannot read the input"))?.map_err(stopped)?;
    summary(&done, output)
}

async fn write(
    series: &aspen_layers::time_series::TimeSeries,
    batch: IngestBatch,
    done: &mut IngestTotals,
    bar: &ProgressBar,
) -> Result<(), CliError> {
    for skipped in &batch.skipped {
        bar.suspend(|| eprintln!("aspen: left out {skipped}"));
    }
    done.skipped += batch.skipped.len() as u64;
    let place = format!("lines {} to {}", batch.first_line, batch.last_line);
    let ingested = series.ingest(batch.points).await;
    let ingested = ingested.map_err(|error| CliError::from(error).at(place))?;
    done.points += ingested.points;
    done.replaced += batch.replaced;
    done.too_old += ingested.too_old;
    bar.set_position(batch.bytes);
    bar.set_message(format!("{} points", done.points));
    Ok(())
}

/// Reads an input to its end or to an invalid line, and emits the points before it; stops when
/// `emit` says so.
fn read(
    mut reader: PointReader,
    args: &IngestArgs,
    mut duplicates: Option<Duplicates>,
    emit: &mut dyn FnMut(IngestBatch) -> bool,
) -> Result<(), CliError> {
    let (mut batch, mut skipped) = (IngestBatch::default(), 0);
    loop {
        let next = reader.next()?;
        let (is_end, mut failed) = (next.is_none(), Ok(()));
        if let Some(PointLine { line, points }) = next {
            // The points of a line stay together.
            let count = batch.points.len() + points.as_ref().map_or(0, Vec::len);
            if count > BATCH_POINTS_MAX && !emit(std::mem::take(&mut batch)) {
                return Ok(());
            }
            batch.last_line = line;
            if batch.points.is_empty() && batch.skipped.is_empty() {
                batch.first_line = line;
            }
            let add = |(series, point): (Series, Point)| {
                batch.points.push(&series, point).map_err(|error| error.to_string())?;
                if let Some(duplicates) = &mut duplicates {
                    batch.note_duplicate(duplicates, (&series, point.at_ns), line);
                }
                Ok(())
            };
            match points.and_then(|points| points.into_iter().try_for_each(add)) {
                Err(problem) if skipped < args.skip_bad => {
                    batch.skipped.push(format!("line {line}: {problem}"));
                    skipped += 1;
                }
                Err(problem) => {
                    failed = Err(CliError::Invalid(format!("line {line}: {problem}")));
                }
                Ok(()) => {}
            }
        }
        let is_full = batch.points.len() + batch.skipped.len() >= args.batch as usize;
        if is_full || is_end || failed.is_err() {
            batch.bytes = reader.bytes();
            batch.warnings.splice(..0, reader.formats.warnings.drain(..));
            if !emit(std::mem::take(&mut batch)) {
                return Ok(());
            }
        }
        if is_end || failed.is_err() {
            return failed;
        }
    }
}

fn summary(done: &IngestTotals, output: &mut Output) -> Result<(), CliError> {
    let IngestTotals { points, too_old, skipped, replaced } = done;
    if output.is_json() {
        return output.json(&json!({
            "points": points, "too_old": too_old, "skipped": skipped, "replaced": replaced,
        }));
    }
    let mut text = format!("stored {points} points");
    if *replaced > 0 {
        text += &format!(", {replaced} lines overwritten by a later one");
    }
    if *too_old > 0 {
        text += &format!(", left out {too_old} in time ranges that have already expired");
    }
    if *skipped > 0 {
        text += &format!(", {skipped} bad lines left out");
    }
    output.line(text)
}
