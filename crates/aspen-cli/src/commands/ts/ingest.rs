//! The command `aspen ts ingest`.

use aspen_import::{FileFormat, Format, IngestSettings, IngestTotals, ingest_file};
use aspen_layers::time_series::TimeSeriesLayer;
use serde_json::json;

use crate::args::ts::{IngestArgs, PointFormat};
use crate::commands::import::progress::observed;
use crate::exit::CliError;
use crate::output::Output;

pub(super) async fn ingest(
    layer: &TimeSeriesLayer,
    args: IngestArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let series = layer.open(&args.name).await?;
    let ingest = async |observer| ingest_file(&series, settings(args), &observer).await;
    let done = observed(output, "points", "left out", ingest).await?;
    summary(&done, output)?;
    (done.too_old == 0).ok_or_else(|| {
        CliError::Invalid(format!(
            "{} points were not stored, because the retention has already deleted their time; \
             all others were stored",
            done.too_old
        ))
    })
}

fn settings(args: IngestArgs) -> IngestSettings {
    let mut settings = IngestSettings::new(args.file);
    settings.format = match args.format {
        Some(PointFormat::Csv) => FileFormat::Records(Format::Csv),
        Some(PointFormat::Jsonl) => FileFormat::Records(Format::Jsonl),
        None => FileFormat::Auto,
    };
    settings.decimal_mark = args.decimal_comma.then_some(',').or(args.decimal_point.then_some('.'));
    settings.reading = args.reading.options();
    settings.nulls = args.nulls;
    settings.separator = args.separator;
    settings.skip_bad = args.skip_bad;
    settings.keep_last = args.keep_last;
    settings.metric = args.metric;
    settings.time_column = args.time_column;
    settings.value_column = args.value_column;
    settings.tag_column = args.tag_column;
    settings.no_tags = args.no_tags;
    settings.unit = args.unit;
    settings.zone = args.zone;
    settings.date_order = args.date_order;
    settings.batch = args.batch;
    settings
}

fn summary(done: &IngestTotals, output: &mut Output) -> Result<(), CliError> {
    let IngestTotals { points, too_old, skipped, replaced, .. } = done;
    if output.is_json() {
        return output.json(&json!({
            "points": points, "too_old": too_old, "skipped": skipped, "replaced": replaced,
        }));
    }
    let mut text = format!("stored {points} points");
    if *replaced > 0 {
        text += &format!(", {replaced} lines overwritten by a later one");
    }
    if *skipped > 0 {
        text += &format!(", {skipped} bad lines left out");
    }
    output.line(text)
}
