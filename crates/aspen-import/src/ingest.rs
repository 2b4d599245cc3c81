//! Imports a file into a time series collection.

mod cell_formats;
mod column_choice;
mod influx;
mod line_protocol;
mod local_time;
mod numbers;
mod point_columns;
mod point_rules;
mod points;
mod settings;

use aspen_core::runtime;
use aspen_layers::time_series::{BATCH_POINTS_MAX, Point, PointBatch, Series, TimeSeries};
use tokio::sync::mpsc;

use self::points::{PointLine, PointReader};
use crate::duplicates::{Duplicates, Seen};
use crate::reader::blocking;
use crate::{ImportError, ImportEvent, ImportObserver, ImportStage};

pub use settings::IngestSettings;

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
    fn check_duplicate(
        &mut self,
        duplicates: &mut Duplicates,
        key: (&Series, i64),
        line: u64,
        keep_last: bool,
    ) -> Result<(), String> {
        match duplicates.insert(key, (), line) {
            Seen::New => {}
            Seen::Full => self.warnings.push(duplicates.full_warning(line)),
            // Equal values may be two sales, so they are refused too.
            Seen::At(earlier) | Seen::SameAt(earlier) if !keep_last => {
                return Err(format!(
                    "line {earlier} has the same series and time, and a series holds one value per \
                     time; add a --tag-column that tells them apart, or pass --keep-last"
                ));
            }
            Seen::At(earlier) | Seen::SameAt(earlier) => {
                self.replaced += 1;
                self.warnings.push(format!(
                    "lines {earlier} and {line} have the same series and time; the last one wins"
                ));
            }
        }
        Ok(())
    }
}

/// The totals of an ingestion.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct IngestTotals {
    /// Points stored.
    pub points: u64,
    /// Points left out because their time range has expired.
    pub too_old: u64,
    /// Bad lines left out.
    pub skipped: u64,
    /// Points that overwrote an earlier one of the input.
    pub replaced: u64,
}

/// Stores the points of a file. A regular file is validated before any point is stored.
///
/// # Errors
/// If the input is invalid, or a read or write fails. Repeating the call is safe.
pub async fn ingest_file(
    series: &TimeSeries,
    settings: IngestSettings,
    observer: &ImportObserver,
) -> Result<IngestTotals, ImportError> {
    settings.validate()?;
    let (reader, file_bytes) = blocking(&settings, open_checked).await?;
    let (sender, mut receiver) = mpsc::channel(BATCHES_AHEAD);
    // When the writer has failed, its error is the one to report.
    let read = move || read(reader, &settings, &mut |batch| sender.blocking_send(batch).is_ok());
    let reading = runtime::spawn(runtime::spawn_blocking(read));
    let mut done = IngestTotals::default();
    observer.start(ImportStage::Write, file_bytes);
    let ingest = async {
        while let Some(batch) = receiver.recv().await {
            write(series, batch, &mut done, observer).await?;
        }
        let read = reading.await.map_err(std::io::Error::other).and_then(|read| read);
        read.map_err(ImportError::io("cannot read the input"))?
    };
    ingest.await.map_err(|error| error.at(format!("stopped after {} points", done.points)))?;
    Ok(done)
}

fn open_checked(settings: &IngestSettings) -> Result<(PointReader, Option<u64>), ImportError> {
    let (reader, file_bytes) = PointReader::open(settings)?;
    if file_bytes.is_none() {
        return Ok((reader, None));
    }
    read(reader, settings, &mut |_| true).map_err(|error| error.at("nothing was stored"))?;
    PointReader::open(settings)
}

async fn write(
    series: &TimeSeries,
    batch: IngestBatch,
    done: &mut IngestTotals,
    observer: &ImportObserver,
) -> Result<(), ImportError> {
    observer.warn(&batch.warnings);
    batch.skipped.iter().for_each(|line| observer.emit(ImportEvent::Skipped(line)));
    done.skipped += batch.skipped.len() as u64;
    let place = format!("lines {} to {}", batch.first_line, batch.last_line);
    let ingested = series.ingest(batch.points).await;
    let ingested = ingested.map_err(|error| ImportError::from(error).at(place))?;
    done.points += ingested.points;
    done.replaced += batch.replaced;
    done.too_old += ingested.too_old;
    observer.advance(batch.bytes, done.points);
    Ok(())
}

/// Reads an input to its end or to an invalid line, and emits the points before it; stops when
/// `emit` says so.
fn read(
    mut reader: PointReader,
    settings: &IngestSettings,
    emit: &mut dyn FnMut(IngestBatch) -> bool,
) -> Result<(), ImportError> {
    let (mut batch, mut skipped) = (IngestBatch::default(), 0);
    // Line protocol defines that the last point wins.
    let (mut duplicates, keep_last) =
        (Duplicates::default(), settings.keep_last || reader.is_line_protocol());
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
                batch.check_duplicate(&mut duplicates, (&series, point.at_ns), line, keep_last)?;
                batch.points.push(&series, point).map_err(|error| error.to_string())
            };
            match points.and_then(|points| points.into_iter().try_for_each(add)) {
                Err(problem) if skipped < settings.skip_bad => {
                    batch.skipped.push(format!("line {line}: {problem}"));
                    skipped += 1;
                }
                Err(problem) => {
                    failed = Err(ImportError::invalid_line(line, problem));
                }
                Ok(()) => {}
            }
        }
        let is_full = batch.points.len() + batch.skipped.len() >= settings.batch as usize;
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
