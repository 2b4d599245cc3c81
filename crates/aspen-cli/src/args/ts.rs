//! Arguments of `aspen ts`.

use std::path::PathBuf;

use aspen_import::{DateOrder, IngestSettings, TimeUnit};
use aspen_layers::time_series::{Aggregate, BATCH_POINTS_MAX, Fill, RollupOptions};
use aspen_text::tag_condition::TagCondition;
use aspen_text::time_series::{
    WindowWidth, parse_aggregate, parse_retention, parse_rollup, parse_width, parse_window,
};
use clap::{Args, Subcommand, ValueEnum};

use super::data::parse_separator;

const POINTS: &str = "\
Input may be gzipped. A time is a number of --unit since 1970, optionally with a fraction,
RFC 3339 (2024-05-01T12:00:00+02:00), or a date with an optional time (2024-05-01, 20240501,
1.5.2024 12:00, 5/1/2024 1:00 PM, May 1 2024, 2024-05, 2024). Without an offset, it is in --zone or
UTC. The unit, the order of dates and the decimal mark are detected from the first 256 KiB; if that
is ambiguous, pass the flag.
  csv    separated by commas, semicolons or tabs, with a header row. If it has columns named time
         and value, every column other than these and metric is a tag. Otherwise, the only column
         of dates is the time, each numeric column is a metric, and the rest are tags. An empty
         cell means the series lacks that tag.
  jsonl  {\"time\": …, \"value\": …, \"metric\": …, \"tags\": {\"host\": \"a\"}}
InfluxDB's annotated CSV and line protocol are detected; the metric is then measurement_field.
A series holds one value per time. Ingesting the same data again changes nothing.";

const TIMES: &str = "\
Times: RFC 3339 (2024-05-01T12:00:00Z), a date (2024-05-01, May 1 2024, 2024-05, 2024), a Unix
time in s, ms, us or ns, now, or relative to now (-1h, -7d).
Aggregates: count, sum, avg, min, max, first, last, rate, increase, and percentiles such as p99.
Tags: host=a, host=a,b (any of these), host!=a, host (has the tag), !host (lacks the tag).
Quote a value that has a comma: 'site=\"Marlow, North\"'.";

/// Store and query time series.
#[derive(Debug, Subcommand)]
pub(crate) enum TsCommand {
    /// Create a time series collection.
    Create(TsCreateArgs),
    /// List the collections.
    List,
    /// Ingest points from a file.
    #[command(after_help = POINTS)]
    Ingest(IngestArgs),
    /// Query windowed aggregates or raw points.
    #[command(after_help = TIMES)]
    Query(TsQueryArgs),
    /// Show the latest point of each series.
    #[command(after_help = TIMES)]
    Latest(LatestArgs),
    /// List the series of a collection.
    #[command(after_help = TIMES)]
    Series(SeriesArgs),
    /// Show or change retention periods, and delete expired points.
    Retention(RetentionArgs),
    /// Drop series with all their points, or a whole collection.
    #[command(after_help = TIMES)]
    Drop(DropArgs),
}

/// `ts create`
#[derive(Debug, Args)]
pub(crate) struct TsCreateArgs {
    /// The collection name.
    pub(crate) name: String,
    /// The time span of each bucket. Expired points are deleted a whole bucket at a time.
    #[arg(long, default_value = "1d", value_parser = parse_width)]
    pub(crate) bucket: i64,
    /// How long to keep points (default: forever).
    #[arg(long, value_name = "TIME", value_parser = parse_width)]
    pub(crate) retain: Option<i64>,
    /// Maintain a roll-up with this window width and optional retention period (1m, or 1m=90d).
    /// List roll-ups from narrowest to widest. By default, 1m is kept as long as the points, and
    /// 1h forever.
    #[arg(long, value_name = "WIDTH[=TIME]", value_parser = parse_rollup)]
    pub(crate) rollup: Vec<RollupOptions>,
    /// Disable roll-ups.
    #[arg(long, conflicts_with = "rollup")]
    pub(crate) no_rollups: bool,
    /// Omit percentile data from roll-ups. Percentiles are then computed from raw points.
    #[arg(long)]
    pub(crate) no_percentiles: bool,
}

/// `ts ingest`
#[derive(Debug, Args)]
pub(crate) struct IngestArgs {
    /// The collection name.
    pub(crate) name: String,
    /// The input file, or `-` for standard input. A file is fully validated before any point is
    /// stored; standard input is stored as it arrives.
    pub(crate) file: PathBuf,
    /// The input format (default: inferred from the file's name or content).
    #[arg(long)]
    pub(crate) format: Option<PointFormat>,
    /// The metric for points that do not specify one (default: the value column's name). With
    /// several value columns, each metric is METRIC_COLUMN.
    #[arg(long)]
    pub(crate) metric: Option<String>,
    /// The column that holds the time, by name or number (default: detected).
    #[arg(long, value_name = "COLUMN")]
    pub(crate) time_column: Option<String>,
    /// A column that holds values. Repeat the flag for several metrics (default: `value`, or else
    /// all numeric columns).
    #[arg(long, value_name = "COLUMN")]
    pub(crate) value_column: Vec<String>,
    /// A column that holds a tag. Can be repeated (default: the remaining columns of text).
    #[arg(long, value_name = "COLUMN")]
    pub(crate) tag_column: Vec<String>,
    /// If points have the same series and time, keep the last one instead of failing.
    #[arg(long)]
    pub(crate) keep_last: bool,
    /// Use no column as a tag.
    #[arg(long, conflicts_with = "tag_column")]
    pub(crate) no_tags: bool,
    /// The unit of numeric timestamps (default: detected).
    #[arg(long)]
    pub(crate) unit: Option<TimeUnit>,
    /// The time zone of times without an offset, such as Europe/Berlin (default: UTC).
    #[arg(long)]
    pub(crate) zone: Option<String>,
    /// The field separator for csv: a character, or `tab` (default: detected from the first rows).
    #[arg(long, value_name = "CHARACTER", value_parser = parse_separator)]
    pub(crate) separator: Option<u8>,
    #[command(flatten)]
    pub(crate) reading: super::data::ReadingArgs,
    /// Skip values with this text, such as NA. COLUMN=TEXT applies to one column of values or tags.
    /// Can be repeated.
    #[arg(long = "null", value_name = "TEXT", allow_hyphen_values = true)]
    pub(crate) nulls: Vec<String>,
    /// Values have a decimal comma, such as 21,5 and 1.250,5.
    #[arg(long)]
    pub(crate) decimal_comma: bool,
    /// Values have a decimal point, such as 21.5 and 1,250.5.
    #[arg(long, conflicts_with = "decimal_comma")]
    pub(crate) decimal_point: bool,
    /// The order of day, month and year in dates.
    #[arg(long, value_name = "ORDER", conflicts_with = "unit")]
    pub(crate) date_order: Option<DateOrder>,
    /// Points per batch. Larger batches fill blocks in one write; smaller ones report progress
    /// sooner.
    #[arg(long, default_value_t = IngestSettings::BATCH_DEFAULT)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=BATCH_POINTS_MAX as i64))]
    pub(crate) batch: u32,
    /// Report and skip up to this many invalid lines instead of stopping at the first.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) skip_bad: u64,
}

/// The format of a file of points.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum PointFormat {
    /// A table with a header row.
    Csv,
    /// One JSON object per line.
    Jsonl,
}

/// A selection of series.
#[derive(Debug, Args)]
pub(crate) struct SelectorArgs {
    /// Only series that match this tag condition. If repeated, all conditions must match.
    #[arg(long = "where", value_name = "TAG")]
    pub(crate) matchers: Vec<TagCondition>,
}

/// `ts query`
#[derive(Debug, Args)]
pub(crate) struct TsQueryArgs {
    /// The collection name.
    pub(crate) name: String,
    /// The metric.
    pub(crate) metric: String,
    #[command(flatten)]
    pub(crate) selector: SelectorArgs,
    /// The start of the time range, inclusive (default: the first point, or -1h on a terminal).
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) from: Option<String>,
    /// The end of the time range, exclusive (default: after the last point).
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) to: Option<String>,
    /// The time zone of the windows, and of times without an offset, such as Europe/Berlin.
    #[arg(long)]
    pub(crate) zone: Option<String>,
    /// Show windows without points too, with a number, null, previous or linear values.
    #[arg(long, allow_hyphen_values = true, requires = "window")]
    pub(crate) fill: Option<Fill>,
    /// The window width: a duration (5m, 1d, 1w), or calendar months or years (1mo or 1M, 3mo, 1y).
    /// By default, a single window covers the whole time range.
    #[arg(long, value_parser = parse_window)]
    pub(crate) window: Option<WindowWidth>,
    /// Comma-separated aggregates to compute for each window.
    #[arg(long, value_delimiter = ',', default_value = "avg", value_parser = parse_aggregate)]
    pub(crate) aggregate: Vec<(String, Aggregate)>,
    /// Group series by these comma-separated tags.
    #[arg(long, value_delimiter = ',', conflicts_with = "by_series")]
    pub(crate) by: Vec<String>,
    /// Aggregate each series separately.
    #[arg(long)]
    pub(crate) by_series: bool,
    /// Read raw points instead of roll-ups.
    #[arg(long)]
    pub(crate) no_rollups: bool,
    /// Print raw points, up to LIMIT per series (default: all, or 1000 on a terminal).
    #[arg(long, value_name = "LIMIT")]
    #[arg(conflicts_with_all = ["window", "aggregate", "by", "by_series", "plot"])]
    pub(crate) points: Option<Option<usize>>,
    /// Plot the first aggregate over time.
    #[arg(long)]
    pub(crate) plot: bool,
}

/// `ts latest`
#[derive(Debug, Args)]
pub(crate) struct LatestArgs {
    /// The collection name.
    pub(crate) name: String,
    /// The metric.
    pub(crate) metric: String,
    #[command(flatten)]
    pub(crate) selector: SelectorArgs,
}

/// `ts series`
#[derive(Debug, Args)]
pub(crate) struct SeriesArgs {
    /// The collection name.
    pub(crate) name: String,
    /// Only series of this metric.
    pub(crate) metric: Option<String>,
    #[command(flatten)]
    pub(crate) selector: SelectorArgs,
}

/// `ts retention`
#[derive(Debug, Args)]
pub(crate) struct RetentionArgs {
    /// The collection name.
    pub(crate) name: String,
    /// Set the retention period for points: a duration, or `forever`.
    #[arg(long, value_name = "TIME")]
    #[arg(value_parser = |text: &str| parse_retention(text).map(Retention))]
    pub(crate) points: Option<Retention>,
    /// Set the retention period for the roll-up of this width (1m=90d, 1h=forever).
    #[arg(long, value_name = "WIDTH=TIME", value_parser = parse_rollup_retention)]
    pub(crate) rollup: Vec<RollupOptions>,
    /// Delete expired points now. Writes do that step by step.
    #[arg(long)]
    pub(crate) run: bool,
}

/// How long something is kept, in nanoseconds; none for ever.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Retention(pub(crate) Option<i64>);

/// `ts drop`
#[derive(Debug, Args)]
pub(crate) struct DropArgs {
    /// The collection name.
    pub(crate) name: String,
    /// The metric whose series to drop.
    #[arg(required_unless_present = "all")]
    pub(crate) metric: Option<String>,
    #[command(flatten)]
    pub(crate) selector: SelectorArgs,
    /// Drop the whole collection.
    #[arg(long, conflicts_with_all = ["metric", "matchers"])]
    pub(crate) all: bool,
}

fn parse_rollup_retention(text: &str) -> Result<RollupOptions, String> {
    text.contains('=').ok_or("specify the roll-up's retention as WIDTH=TIME")?;
    parse_rollup(text)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    #[test]
    fn aggregates_and_widths_have_their_names() {
        assert_eq!(parse_aggregate("p99.9").unwrap().1, Aggregate::Percentile(99.9));
        assert!(parse_aggregate("median").is_err());
        assert_eq!(parse_width("1h 30m"), Ok(5_400_000_000_000));
        assert!(parse_width("0s").is_err());
        let expected = RollupOptions::of_width(60_000_000_000);
        assert_eq!(parse_rollup("1m=forever"), Ok(expected));
    }
}
