//! The commands `aspen ts create`, `list`, `series`, `retention` and `drop`.

use aspen_layers::time_series::{Series, TimeSeries, TimeSeriesLayer, TimeSeriesOptions};
use serde_json::{Value as Json, json};

use super::{matching, selector, series_json, time};
use crate::args::ts::{DropArgs, RetentionArgs, SeriesArgs, TsCreateArgs};
use crate::commands::operations::with_progress;
use crate::exit::CliError;
use crate::output::{Cell, Output};

pub(super) async fn create(
    layer: &TimeSeriesLayer,
    args: TsCreateArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let series = layer.create(&args.name, options(&args)).await?;
    print_options(&series, output)
}

fn options(args: &TsCreateArgs) -> TimeSeriesOptions {
    let default = TimeSeriesOptions::default();
    let rollups = match args.rollup.is_empty() && !args.no_rollups {
        true => default.rollups,
        false => args.rollup.clone(),
    };
    TimeSeriesOptions {
        bucket_ns: args.bucket,
        retention_ns: args.retain,
        rollups,
        percentiles: !args.no_percentiles,
    }
}

fn print_options(series: &TimeSeries, output: &mut Output) -> Result<(), CliError> {
    let options = series.options();
    let widths = options.rollups.iter().map(|rollup| rollup.width_ns);
    let rollups = widths.zip(options.kept_ns().into_iter().skip(1));
    if output.is_json() {
        let rollups: Vec<Json> =
            rollups.map(|(width, kept)| json!({"width_ns": width, "retention_ns": kept})).collect();
        return output.json(&json!({
            "name": series.name(),
            "bucket_ns": options.bucket_ns,
            "retention_ns": options.retention_ns,
            "rollups": rollups,
            "percentiles": options.percentiles,
        }));
    }
    let points = vec!["points".to_owned(), time::width(options.retention_ns)];
    let rollups = rollups.map(|(width, kept)| vec![time::width(Some(width)), time::width(kept)]);
    output.table(&["what", "kept"], std::iter::once(points).chain(rollups))
}

pub(super) async fn list(layer: &TimeSeriesLayer, output: &mut Output) -> Result<(), CliError> {
    let names = layer.list().await?;
    match output.is_json() {
        true => output.json(&json!({ "collections": names })),
        false => output.column("collection", names.into_iter().map(Cell::Label)),
    }
}

pub(super) async fn series(
    layer: &TimeSeriesLayer,
    args: SeriesArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let collection = layer.open(&args.name).await?;
    let matchers = &args.selector.matchers;
    let found = match &args.metric {
        Some(metric) => collection.series(&selector(&collection, metric, matchers).await?).await?,
        None => matching(collection.all_series().await?, matchers)?,
    };
    if output.is_json() {
        let found: Vec<Json> = found.iter().map(|it| Json::Object(series_json(it))).collect();
        return output.json(&json!({ "series": found }));
    }
    let tags = |series: &Series| {
        let tags = series.tags().iter().map(|(tag, value)| format!("{tag}={value}"));
        tags.collect::<Vec<_>>().join(" ")
    };
    let rows = found.iter().map(|series| vec![series.metric().to_owned(), tags(series)]);
    output.table(&["metric", "tags"], rows)
}

pub(super) async fn retention(
    layer: &TimeSeriesLayer,
    args: RetentionArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let mut series = layer.open(&args.name).await?;
    if args.points.is_some() || !args.rollup.is_empty() {
        let points = args.points.map_or(series.options().retention_ns, |retention| retention.0);
        series = series.set_retention_with(points, args.rollup.clone()).await?;
    }
    if !args.run {
        return print_options(&series, output);
    }
    let expired = with_progress(async |progress| {
        layer.clone().with_progress(progress).open(&args.name).await?.expire_now().await
    })
    .await?;
    match output.is_json() {
        true => output.json(&json!({"series": expired.series, "keys": expired.keys})),
        false => output.line(format!(
            "deleted {} blocks and roll-ups of {} series",
            expired.keys, expired.series
        )),
    }
}

pub(super) async fn drop(
    layer: &TimeSeriesLayer,
    args: DropArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let Some(metric) = &args.metric else {
        with_progress(async |progress| {
            layer.clone().with_progress(progress).remove(&args.name).await
        })
        .await?;
        return match output.is_json() {
            true => output.json(&json!({"removed": args.name})),
            false => output.line(format!("removed {}", args.name)),
        };
    };
    let dropped = with_progress(async |progress| {
        let collection = layer.clone().with_progress(progress).open(&args.name).await?;
        collection.drop_series(&selector(&collection, metric, &args.selector.matchers).await?).await
    })
    .await?;
    match output.is_json() {
        true => output.json(&json!({ "dropped": dropped })),
        false => output.line(format!("{dropped} series dropped")),
    }
}
