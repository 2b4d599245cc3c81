//! The reader of points from tables and JSON Lines.

use aspen_layers::time_series::{Point, Series};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::IngestSettings;
use super::cell_formats::{CellFormats, Sample};
use super::influx::InfluxFields;
use super::line_protocol;
use super::local_time::LocalTimes;
use super::numbers::is_rounded_integer;
use super::point_columns::{PointColumns, is_annotation};
use super::point_rules::PointRules;
use crate::ImportError;
use crate::format::json_fields;
use crate::reader::{Content, FoundRecord, Input, Layout, RecordReader, Row, Source, unreadable};
use crate::time::zone_named;
use crate::{text, total_row};

/// The longest point in a file, in bytes: far more than the longest series needs.
const POINT_RECORD_BYTES_MAX: usize = 64 * 1024;

/// The points of a line.
pub(super) struct PointLine {
    pub(super) line: u64,
    pub(super) points: Result<Vec<(Series, Point)>, String>,
}

/// Reads the points of an input one by one.
pub(super) struct PointReader {
    records: RecordReader<Source>,
    is_table: bool,
    /// The columns of a table, once a row has named them.
    columns: Option<PointColumns>,
    rules: PointRules,
    influx: InfluxFields,
    local_times: Option<LocalTimes>,
    has_padded_rows: bool,
    has_rounded_integers: bool,
    pub(super) formats: CellFormats,
}

/// A point whose time and value are not parsed yet.
struct RawPoint {
    series: Series,
    time: String,
    value: String,
    /// Whether the value is a JSON number, whose format is fixed.
    is_json_number: bool,
    is_padded: bool,
}

impl RawPoint {
    fn is_total(&self) -> bool {
        total_row::is_label(&self.time)
    }
}

/// Decides the formats of the time and value columns from the beginning of the input.
fn detect_formats(input: &Input, rules: &PointRules, settings: &IngestSettings) -> CellFormats {
    let separator = match rules.layout {
        Layout::Table(_, style) => Some(style.separator),
        _ => None,
    };
    let (mut sample, mut columns) =
        (Sample { separator, ..Sample::default() }, rules.first_columns());
    let mut influx = InfluxFields::default();
    for record in input.sample(rules.layout) {
        let points = raw_points(record, &mut columns, &mut influx, rules);
        let points = points.ok().flatten().and_then(Result::ok).unwrap_or_default();
        for point in points.into_iter().filter(|point| !point.is_total()) {
            sample.times.push(point.time);
            sample.values.extend((!point.is_json_number).then_some(point.value));
        }
    }
    CellFormats::detect(&sample, settings)
}

impl PointReader {
    /// Opens the input and detects how it is written. Also returns its size if it is a file.
    pub(super) fn open(settings: &IngestSettings) -> Result<(Self, Option<u64>), ImportError> {
        let (input, rules, warnings) = PointRules::open(settings)?;
        let mut formats = detect_formats(&input, &rules, settings);
        formats.warnings.extend(warnings);
        let reader = Self {
            records: RecordReader::new(input.source, rules.layout, POINT_RECORD_BYTES_MAX, (0, 0)),
            is_table: matches!(rules.layout, Layout::Table(..)),
            columns: rules.first_columns(),
            rules,
            influx: InfluxFields::default(),
            local_times: settings.zone.as_deref().map(zone_named).transpose()?.map(LocalTimes::new),
            has_padded_rows: false,
            has_rounded_integers: false,
            formats,
        };
        Ok((reader, input.file_bytes))
    }

    pub(super) fn is_line_protocol(&self) -> bool {
        self.rules.is_line_protocol
    }

    /// How many bytes were read.
    pub(super) fn bytes(&self) -> u64 {
        self.records.bytes()
    }

    /// The points of the next line, or what is wrong with it; `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<PointLine>, ImportError> {
        while let Some(record) = self.records.next().map_err(unreadable)? {
            let line = record.line;
            self.formats.warnings.extend(self.records.take_warnings());
            let at = |problem| ImportError::invalid_line(line, problem);
            let raw = raw_points(record, &mut self.columns, &mut self.influx, &self.rules);
            self.formats.warnings.append(&mut self.influx.warnings);
            let Some(raw) = raw.map_err(at)? else { continue };
            if raw.iter().flatten().any(RawPoint::is_total) {
                self.formats.warnings.push(format!("line {line} is a total, and is not stored"));
                continue;
            }
            let parse = |raw| Ok((self.point(&raw)?, raw));
            let points: Result<Vec<_>, _> =
                raw.and_then(|raw| raw.into_iter().map(parse).collect());
            // A wrong unit is not a bad line that may be skipped: the other lines are as wrong.
            for (point, raw) in points.iter().flatten() {
                self.formats.check_unit(&raw.time, point.at_ns, line).map_err(at)?;
                if raw.is_padded && !std::mem::replace(&mut self.has_padded_rows, true) {
                    self.formats.warnings.push(format!(
                        "line {line} has more cells than the header; if a value contains the \
                         separator, it needs quotes"
                    ));
                }
                let is_rounded = is_rounded_integer(&raw.value, point.value);
                if is_rounded && !std::mem::replace(&mut self.has_rounded_integers, true) {
                    self.formats.warnings.push(format!(
                        "line {line}: {} is stored as {:.0}; values here and below are \
                         64-bit floats",
                        raw.value, point.value
                    ));
                }
            }
            let points = points
                .map(|points| points.into_iter().map(|(point, raw)| (raw.series, point)).collect());
            return Ok(Some(PointLine { line, points }));
        }
        if self.is_table && self.columns.is_none() {
            let detail =
                "the input is empty; its first row must name the columns: time, value, metric";
            return Err(ImportError::Invalid(detail.to_owned()));
        }
        Ok(None)
    }

    fn point(&mut self, raw: &RawPoint) -> Result<Point, String> {
        let mut at_ns = self.formats.time(&raw.time)?;
        if let Some(local) = self.local_times.as_mut().filter(|_| self.formats.is_local(&raw.time))
        {
            at_ns = local.instant(&raw.series, at_ns)?;
        }
        let number = raw.is_json_number.then(|| raw.value.parse().ok()).flatten();
        let point = Point::new(at_ns, number.map_or_else(|| self.formats.value(&raw.value), Ok)?);
        point.validate().map_err(|error| error.to_string())?;
        Ok(point)
    }
}

/// Splits a record into the parts of its points, or returns `None` if it is a header. The outer
/// error is a bad header, the inner one a bad point.
fn raw_points(
    record: FoundRecord,
    columns: &mut Option<PointColumns>,
    influx: &mut InfluxFields,
    rules: &PointRules,
) -> Result<Option<Result<Vec<RawPoint>, String>>, String> {
    let default_metric = rules.metric.as_deref();
    Ok(Some(match (record.content, &*columns) {
        (Err(problem), _) => Err(problem.to_string()),
        (Ok(Content::Text(line)), _) if rules.is_line_protocol => {
            protocol_points(&String::from_utf8_lossy(&line), influx)
        }
        (Ok(Content::Text(line)), _) => json_point(&line, default_metric).map(|point| vec![point]),
        (Ok(Content::Row(row)), _) if is_annotation(&row) => {
            if row.cell(0) == "#datatype" {
                influx.types = row.cells().map(str::to_owned).collect();
            }
            *columns = None;
            return Ok(None);
        }
        (Ok(Content::Row(row)), None) => {
            *columns = Some(rules.columns.clone().map_or_else(|| PointColumns::of(&row), Ok)?);
            return Ok(None);
        }
        (Ok(Content::Row(row)), Some(columns)) => row_points(&row, columns, influx, rules),
    }))
}

fn row_points(
    row: &Row,
    columns: &PointColumns,
    influx: &mut InfluxFields,
    rules: &PointRules,
) -> Result<Vec<RawPoint>, String> {
    columns.check(row, rules.has_extra_columns)?;
    let mut values = columns.values(row, rules.metric.as_deref(), &rules.nulls);
    if let Some((field, at)) = columns.influx_field(row).filter(|(field, _)| *field != ("", "")) {
        let is_number = influx.types.get(at).is_none_or(|it| it != "string" && it != "boolean");
        let metric = influx.metric(field, is_number)?;
        values.retain(|_| metric.is_some());
        values.iter_mut().for_each(|value| value.0.clone_from(&metric));
    }
    let point = |(metric, value): (Option<String>, &str)| {
        Ok(RawPoint {
            series: series(metric.as_deref(), columns.tags(row, &rules.nulls))?,
            time: row.cell(columns.time).trim().to_owned(),
            value: value.to_owned(),
            is_json_number: false,
            is_padded: columns.is_padded(row),
        })
    };
    values.into_iter().map(point).collect()
}

fn protocol_points(line: &str, influx: &mut InfluxFields) -> Result<Vec<RawPoint>, String> {
    let mut points = Vec::new();
    if line_protocol::is_preamble(line) {
        return Ok(points);
    }
    let line = line_protocol::parse(line).ok_or("expected measurement,tag=a field=1 time")?;
    let time = line.time.ok_or("the time is missing")?;
    for (field, digits) in line.fields {
        let metric = influx.metric((&line.measurement, &field), digits.is_some())?;
        let Some(value) = digits else { continue };
        let tags = line.tags.iter().map(|(tag, value)| (tag.as_str(), value.as_str()));
        let (series, time) = (series(metric.as_deref(), tags)?, time.clone());
        points.push(RawPoint { series, time, value, is_json_number: true, is_padded: false });
    }
    Ok(points)
}

fn json_point(line: &[u8], default_metric: Option<&str>) -> Result<RawPoint, String> {
    let point: JsonPoint<'_> =
        serde_json::from_slice(line).map_err(|error| text::json_problem(&error, line))?;
    let tags = point.tags.iter().map(|(tag, value)| (tag.as_str(), value.as_str()));
    Ok(RawPoint {
        series: series(point.metric.as_deref().or(default_metric), tags)?,
        time: plain(point.time).trim().to_owned(),
        value: plain(point.value).trim().to_owned(),
        is_json_number: !point.value.get().starts_with('"'),
        is_padded: false,
    })
}

fn series<'a>(
    metric: Option<&str>,
    tags: impl Iterator<Item = (&'a str, &'a str)>,
) -> Result<Series, String> {
    let metric = metric.ok_or("the metric is missing; pass --metric")?;
    Series::new(metric, tags).map_err(|error| error.to_string())
}

/// A point in JSON. Numbers are kept as they are written, so that times stay exact.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonPoint<'a> {
    #[serde(borrow)]
    time: &'a RawValue,
    #[serde(borrow)]
    value: &'a RawValue,
    metric: Option<String>,
    #[serde(default, deserialize_with = "all_tags")]
    tags: Vec<(String, String)>,
}

/// Keeps a repeated tag, so that the series refuses it.
fn all_tags<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<(String, String)>, D::Error> {
    json_fields(input, "an object of tags")
}

/// A string's content, or the text of anything else.
fn plain(json: &RawValue) -> String {
    serde_json::from_str(json.get()).unwrap_or_else(|_| json.get().to_owned())
}
