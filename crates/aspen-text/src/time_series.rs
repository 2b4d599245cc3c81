//! The text and JSON forms of time series queries and their results.

use aspen_layers::time_series::{Aggregate, Group, Point, RollupOptions, Series};
use serde_json::{Map, Value as Json, json};

use crate::Dialect;
use crate::duration::parse_time;

const AGGREGATES: &str = "unknown aggregate; use count, sum, avg, min, max, first, last, rate, \
                          increase, or one like p99";

/// Parses `500ms`, `1m`, `1h 30m` or `7d` into nanoseconds.
pub fn parse_width(text: &str) -> Result<i64, String> {
    match i64::try_from(parse_time(text)?.as_nanos()) {
        Ok(width) if width > 0 => Ok(width),
        _ => Err("expected a positive duration of less than 292 years".to_owned()),
    }
}

/// Parses a duration or `forever`, which gives `None`.
pub fn parse_retention(text: &str) -> Result<Option<i64>, String> {
    (text != "forever").then(|| parse_width(text)).transpose()
}

/// Parses a roll-up's width and optional retention: `1h`, or `1m=90d`.
pub fn parse_rollup(text: &str) -> Result<RollupOptions, String> {
    let (width, retention) = text.split_once('=').unwrap_or((text, "forever"));
    Ok(RollupOptions { width_ns: parse_width(width)?, retention_ns: parse_retention(retention)? })
}

/// The width of a query's windows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WindowWidth {
    /// A fixed duration.
    Nanoseconds(i64),
    /// Calendar months.
    Months(u16),
}

/// Parses a duration, or calendar months or years such as `3mo`.
pub fn parse_window(text: &str) -> Result<WindowWidth, String> {
    let calendar =
        text.split(|character: char| !character.is_alphabetic()).find_map(|unit| match unit {
            "M" | "mo" | "month" | "months" => Some((unit, 1)),
            "y" | "Y" | "yr" | "yrs" | "year" | "years" => Some((unit, 12)),
            _ => None,
        });
    let Some((unit, months)) = calendar else {
        return parse_width(text).map(WindowWidth::Nanoseconds);
    };
    let count = text.strip_suffix(unit).and_then(|count| count.trim().parse::<u16>().ok());
    let months = count.and_then(|count| count.checked_mul(months)).filter(|months| *months > 0);
    Ok(WindowWidth::Months(months.ok_or("expected a whole number of months or years, like 3mo")?))
}

/// Parses an aggregate, and returns it with its name.
pub fn parse_aggregate(text: &str) -> Result<(String, Aggregate), String> {
    Ok((text.to_owned(), Aggregate::from_name(text).ok_or(AGGREGATES)?))
}

/// Returns the metric and the tags of a series.
pub fn series_json(series: &Series) -> Map<String, Json> {
    let tags = series.tags().iter().map(|(tag, value)| (tag.clone(), Json::from(value.as_str())));
    let mut object = Map::new();
    object.insert("metric".to_owned(), Json::from(series.metric()));
    object.insert("tags".to_owned(), Json::Object(tags.collect()));
    object
}

/// Converts the result of a query, given the names of its aggregates.
pub fn groups_json(groups: &[Group], names: &[&str], dialect: Dialect) -> Json {
    let windows = |group: &Group| -> Vec<Json> {
        let windows = group.windows.iter().map(|window| {
            let values = names.iter().zip(&window.values);
            let mut object: Map<String, Json> =
                values.map(|(name, value)| ((*name).to_owned(), finite(*value))).collect();
            object.insert("time_ns".to_owned(), dialect.integer(window.start_ns));
            Json::Object(object)
        });
        windows.collect()
    };
    let groups: Vec<Json> = groups
        .iter()
        .map(|group| {
            let tags = group.tags.iter().map(|(tag, value)| (tag.clone(), json!(value)));
            let tags: Map<String, Json> = tags.collect();
            json!({"tags": tags, "series": group.series, "windows": windows(group)})
        })
        .collect();
    json!({ "groups": groups })
}

/// JSON has no infinity, which a sum may be.
pub fn finite(value: Option<f64>) -> Json {
    match value {
        Some(value) if !value.is_finite() => json!(value.to_string()),
        value => json!(value),
    }
}

/// Converts a series with its points, each as `[time, value]`.
pub fn points_json(series: &Series, points: &[Point], dialect: Dialect) -> Json {
    let points: Vec<Json> =
        points.iter().map(|point| json!([dialect.integer(point.at_ns), point.value])).collect();
    let mut object = series_json(series);
    object.insert("points".to_owned(), Json::from(points));
    Json::Object(object)
}
