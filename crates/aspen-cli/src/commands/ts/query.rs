//! The command `aspen ts query`.

use aspen_layers::time_series::{
    Aggregate, Group, Point, Query, Selector, Series, TIMESTAMP_NS_MAX, TimeSeries, TimeSeriesLayer,
};
use aspen_text::Dialect;
use aspen_text::time_series::{WindowWidth, finite, groups_json, points_json};
use serde_json::{Value as Json, json};

use super::{plot, selector, time};
use crate::args::ts::{LatestArgs, TsQueryArgs};
use crate::exit::CliError;
use crate::output::{Cell, Output};

/// The points of each series that a terminal gets by default.
const SHOWN_POINTS: usize = 1_000;

pub(super) async fn latest(
    layer: &TimeSeriesLayer,
    args: LatestArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let collection = layer.open(&args.name).await?;
    let selector = selector(&collection, &args.metric, &args.selector.matchers).await?;
    let found = collection.latest(&selector).await?.into_iter();
    points(
        &found.map(|(series, point)| (series, vec![point])).collect::<Vec<_>>(),
        usize::MAX,
        output,
    )
}

pub(super) async fn query(
    layer: &TimeSeriesLayer,
    args: TsQueryArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    if args.plot && output.has_row_format() {
        return Err(CliError::Invalid("--plot cannot be used with --format".to_owned()));
    }
    let collection = layer.open(&args.name).await?;
    let (now, is_shown) = (time::now_ns(), output.is_terminal() && !output.is_json());
    let time = |text: Option<&str>, default: i64| {
        let parse = |text| time::parse(text, now, args.zone.as_deref());
        text.map_or(Ok(default), parse).map_err(CliError::Invalid)
    };
    let is_recent = is_shown && args.from.is_none() && args.to.is_none();
    if is_recent {
        output.remark("showing the last hour; for more, pass --from");
    }
    let from = time(args.from.as_deref().or(is_recent.then_some("-1h")), -TIMESTAMP_NS_MAX)?;
    let times = from..time(args.to.as_deref(), TIMESTAMP_NS_MAX)?;
    if let Some(bound) = [times.start, times.end].iter().find(|it| (1_000..=9_999).contains(*it)) {
        return Err(CliError::Invalid(format!("{bound} is not a year from 1685 to 2255")));
    }
    let selector = selector(&collection, &args.metric, &args.selector.matchers).await?;
    if let Some(limit) = args.points {
        let limit = limit.unwrap_or(if is_shown { SHOWN_POINTS } else { usize::MAX });
        let found = collection.points(&selector, times, limit).await?;
        if found.iter().all(|(_, points)| points.is_empty()) {
            explain_empty(&collection, &selector, &args, output).await?;
        }
        return points(&found, limit, output);
    }
    let groups = collection.query(&build_query(&args, selector.clone(), times)?).await?;
    if groups.iter().all(|group| group.windows.is_empty()) {
        explain_empty(&collection, &selector, &args, output).await?;
    }
    for tag in args.by.iter().filter(|_| !groups.is_empty()) {
        let mut tags = groups.iter().flat_map(|group| &group.tags);
        if !tags.any(|(name, value)| name == tag && !value.is_empty()) {
            let problem = format!("no matching series has the tag {tag:?}; see `aspen ts series`");
            return Err(CliError::Invalid(problem));
        }
    }
    let names: Vec<&str> = args.aggregate.iter().map(|(name, _)| name.as_str()).collect();
    match (output.is_json(), args.plot) {
        (true, _) => output.json(&groups_json(&groups, &names, Dialect::Cli)),
        (false, true) => plot::plot(&groups, names.first().copied().unwrap_or_default(), output),
        (false, false) => table(&groups, &names, output),
    }
}

/// Says why a query has found nothing.
async fn explain_empty(
    collection: &TimeSeries,
    selector: &Selector,
    args: &TsQueryArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let metric = &args.metric;
    if collection.series(selector).await?.is_empty() {
        let tags = if args.selector.matchers.is_empty() { "" } else { " and these tags" };
        output.remark(format!("no series has the metric {metric:?}{tags}; see `aspen ts series`"));
    } else {
        output.remark("there are no points between --from and --to");
    }
    Ok(())
}

fn build_query(
    args: &TsQueryArgs,
    selector: Selector,
    times: std::ops::Range<i64>,
) -> Result<Query, CliError> {
    let aggregates: Vec<Aggregate> = args.aggregate.iter().map(|(_, it)| *it).collect();
    let mut query = Query::new(selector, times.start, times.end).aggregates(aggregates);
    query = match args.window {
        Some(WindowWidth::Nanoseconds(width)) => query.windows(width),
        Some(WindowWidth::Months(months)) => query.calendar_months(months),
        None => query,
    };
    if args.by_series {
        query = query.by_series();
    } else if !args.by.is_empty() {
        query = query.group_by(args.by.clone());
    }
    if let Some(zone) = &args.zone {
        query = query.in_zone(zone)?;
    }
    if let Some(fill) = args.fill {
        query = query.fill(fill);
    }
    Ok(if args.no_rollups { query.from_points() } else { query })
}

fn table(groups: &[Group], names: &[&str], output: &mut Output) -> Result<(), CliError> {
    let is_grouped = groups.iter().any(|group| !group.tags.is_empty());
    let mut header = vec!["time"];
    header.extend(is_grouped.then_some("group"));
    header.extend(names);
    let is_rounded = output.is_terminal() && !output.has_row_format();
    let cell = move |value: &Option<f64>| match *value {
        Some(value) if is_rounded => Cell::Label(number(value)),
        value => exact(value),
    };
    let rows = groups.iter().flat_map(|group| {
        group.windows.iter().map(move |window| {
            let mut row = vec![Cell::Label(time::text(window.start_ns))];
            row.extend(is_grouped.then(|| Cell::Name(name_of(group).into())));
            row.extend(window.values.iter().map(cell));
            row
        })
    });
    output.rows(&header, rows)
}

/// Returns a value with all its digits. Whole numbers, such as counts, have no fraction.
fn exact(value: Option<f64>) -> Cell {
    match value {
        Some(value) if value.fract() == 0.0 && value.abs() < 1e15 => Cell::json(value as i64),
        value => Cell::Json(finite(value)),
    }
}

/// A value without digits that carry no information.
fn number(value: f64) -> String {
    let text = format!("{value:.6}");
    match value.abs() {
        0.0 => "0".to_owned(),
        1e-3..1e15 => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        _ => format!("{value:e}"),
    }
}

pub(super) fn name_of(group: &Group) -> String {
    let tags: Vec<_> = group.tags.iter().map(|(tag, value)| format!("{tag}={value}")).collect();
    tags.join(" ")
}

fn points(
    found: &[(Series, Vec<Point>)],
    limit: usize,
    output: &mut Output,
) -> Result<(), CliError> {
    if found.iter().any(|(_, points)| points.len() == limit) {
        output.remark("there may be more points; use a larger --points");
    }
    if output.is_json() {
        let found: Vec<Json> = found
            .iter()
            .map(|(series, points)| points_json(series, points, Dialect::Cli))
            .collect();
        return output.json(&json!({ "series": found }));
    }
    let rows = found.iter().flat_map(|(series, points)| {
        points.iter().map(move |point| {
            vec![
                Cell::Name(series.to_string().into()),
                Cell::Label(time::text(point.at_ns)),
                exact(Some(point.value)),
            ]
        })
    });
    output.rows(&["series", "time", "value"], rows)
}
