//! Time series.

use std::ops::Range;

use aspen_core::runtime;
use aspen_layers::time_series::{
    Fill, Point, PointBatch, Query, RollupOptions, Selector, Series, TIMESTAMP_NS_MAX, TimeSeries,
    TimeSeriesLayer, TimeSeriesOptions,
};
use aspen_text::Dialect::Http;
use aspen_text::fields::{InputError, Object, error};
use aspen_text::tag_condition::selector;
use aspen_text::time_series::{
    WindowWidth, groups_json, parse_aggregate, parse_retention, parse_rollup, parse_width,
    parse_window, points_json, series_json,
};
use futures_util::future::BoxFuture;
use serde_json::{Map, Value as Json, json};

use crate::call::Call;
use crate::paging::Paging;
use crate::params::within;
use crate::problem::{Problem, Result, invalid};
use crate::reply::Reply;

const HTTP_SERIES_POINTS_MAX: u32 = 10_000;
const MILLISECOND_NS: i64 = 1_000_000;

pub(super) fn layer(call: &Call) -> TimeSeriesLayer {
    call.caller.time_series.clone().in_namespace(&call.namespace)
}

fn open(call: &Call) -> BoxFuture<'_, Result<TimeSeries>> {
    Box::pin(async { Ok(layer(call).open(call.params.required("name")?).await?) })
}

pub(super) async fn list(call: &Call) -> Result<Reply> {
    let names = layer(call).list().await?;
    Ok(json!({"collections": names}).into())
}

pub(super) async fn series(call: &Call) -> Result<Reply> {
    let series: Json = open(call).await?.all_series().await?.iter().map(series_json).collect();
    Ok(Json::from_iter([("series", series)]).into())
}

pub(super) async fn create(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new("", &body, &["retain", "rollups", "percentiles", "bucket"])?;
    let mut options = TimeSeriesOptions { retention_ns: retention(&body)?, ..Default::default() };
    if body.get("rollups").is_some() {
        options.rollups = rollups(&body)?;
    }
    if let Some(bucket) = body.text("bucket")? {
        options.bucket_ns = parse_width(bucket).map_err(|problem| invalid("bucket", problem))?;
    }
    options.percentiles = body.get("percentiles").is_none() || body.flag("percentiles")?;
    layer(call).create(call.params.required("name")?, options).await?;
    Ok(json!({}).into())
}

pub(super) async fn set_retention(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new("", &body, &["retain", "rollups"])?;
    body.required("retain", Object::text)?;
    open(call).await?.set_retention_with(retention(&body)?, rollups(&body)?).await?;
    Ok(json!({}).into())
}

fn rollups(body: &Object<'_>) -> Result<Vec<RollupOptions>> {
    let texts = body.texts("rollups")?;
    texts.iter().map(|text| parse_rollup(text).map_err(|it| invalid("rollups", it))).collect()
}

fn retention(body: &Object<'_>) -> Result<Option<i64>> {
    let retain = body.text("retain")?.map_or(Ok(None), parse_retention);
    retain.map_err(|problem| invalid("retain", problem))
}

pub(super) async fn latest(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let (body, collection) = (Object::new("", &body, &["metric", "where"])?, open(call).await?);
    let found = collection.latest(&selection(&collection, &body).await?.0).await?;
    let series: Json = found.iter().map(|(it, point)| points_json(it, &[*point], Http)).collect();
    Ok(Json::from_iter([("series", series)]).into())
}

pub(super) async fn drop_series(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let (body, collection) = (Object::new("", &body, &["metric", "where"])?, open(call).await?);
    let (selector, _) = selection(&collection, &body).await?;
    let dropped = collection.drop_series(&selector).await.map_err(Problem::of_partial)?;
    Ok(json!({"dropped": dropped}).into())
}

pub(super) async fn remove(call: &Call) -> Result<Reply> {
    layer(call).remove(call.params.required("name")?).await.map_err(Problem::of_partial)?;
    Ok(json!({}).into())
}

pub(super) async fn expire(call: &mut Call) -> Result<Reply> {
    Object::new("", &call.arguments().await?, &[])?;
    let expired = open(call).await?.expire_now().await.map_err(Problem::of_partial)?;
    Ok(json!({"series": expired.series, "keys": expired.keys}).into())
}

pub(super) async fn ingest(call: &mut Call) -> Result<Reply> {
    let batch = parse_batch(&Object::new("", &call.arguments().await?, &["points"])?)?;
    let collection = open(call).await?;
    collection.check_retained(&batch).await?;
    let ingested = collection.ingest(batch).await.map_err(Problem::of_partial)?;
    Ok(json!({"points": ingested.points, "too_old": ingested.too_old}).into())
}

pub(super) async fn query(call: &mut Call) -> Result<Reply> {
    let known = [
        "metric",
        "where",
        "from_ns",
        "to_ns",
        "window",
        "zone",
        "fill",
        "aggregate",
        "by",
        "by_series",
    ];
    let body = call.arguments().await?;
    let body = Object::new("", &body, &known)?;
    let mut names = body.texts("aggregate")?;
    if names.is_empty() {
        names.push("avg".to_owned());
    }
    let collection = open(call).await?;
    let (selector, times) = selection(&collection, &body).await?;
    let query = parse_query(Query::new(selector, times.start, times.end), &body, &names)?;
    let groups = collection.query(&query).await?;
    Ok(groups_json(&groups, &names.iter().map(String::as_str).collect::<Vec<_>>(), Http).into())
}

pub(super) async fn read(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new("", &body, &["metric", "where", "from_ns", "to_ns", "limit", "cursor"])?;
    let limit =
        within("limit", body.integer("limit")?.unwrap_or(1_000), 1..=HTTP_SERIES_POINTS_MAX)?;
    let collection = open(call).await?;
    let (selector, times) = selection(&collection, &body).await?;
    let name = (call.namespace.join(""), call.params.required("name")?);
    let bounds = [body.integer::<i64>("from_ns")?, body.integer("to_ns")?];
    let request = (name, body.text("metric")?, body.texts("where")?, bounds);
    let paging = Paging::of(call, "points", &request)?;
    // The cursors of all releases hold the times.
    let (first_times, cursor) = paging.decode(body.text("cursor")?)?.unzip();
    let times = first_times.unwrap_or(times);
    let page =
        collection.points_page(&selector, times.clone(), limit as usize, cursor.as_ref()).await?;
    let mut json = json!({"cursor": paging.encode(Some(times).zip(page.cursor))?});
    json["series"] =
        page.series.iter().map(|(series, points)| points_json(series, points, Http)).collect();
    Ok(json.into())
}

fn parse_query(query: Query, body: &Object<'_>, names: &[String]) -> Result<Query> {
    let aggregates: Result<Vec<_>, String> =
        names.iter().map(|name| Ok(parse_aggregate(name)?.1)).collect();
    let aggregates = aggregates.map_err(|problem| invalid("aggregate", problem))?;
    let query = query.aggregates(aggregates);
    let query = match body.text("window")?.map(parse_window) {
        None => query,
        Some(Ok(WindowWidth::Nanoseconds(width))) => query.windows(width),
        Some(Ok(WindowWidth::Months(months))) => query.calendar_months(months),
        Some(Err(problem)) => return Err(invalid("window", problem)),
    };
    let query = match body.text("zone")? {
        Some(zone) => query.in_zone(zone).map_err(|error| invalid("zone", error.to_string()))?,
        None => query,
    };
    let fill = body.get("fill").map(|it| it.as_str().map_or_else(|| it.to_string(), str::to_owned));
    let query = match fill.map(|fill| fill.parse::<Fill>()) {
        Some(fill) => query.fill(fill.map_err(|error| invalid("fill", error.to_string()))?),
        None => query,
    };
    match (body.flag("by_series")?, body.texts("by")?.as_slice()) {
        (false, []) => Ok(query),
        (false, tags) => Ok(query.group_by(tags)),
        (true, []) => Ok(query.by_series()),
        (true, _) => Err(invalid("by", "not allowed together with by_series")),
    }
}

async fn selection(collection: &TimeSeries, body: &Object<'_>) -> Result<(Selector, Range<i64>)> {
    let conditions: Result<Vec<_>, String> =
        body.texts("where")?.iter().map(|text| text.parse()).collect();
    let conditions = conditions.map_err(|problem| invalid("where", problem))?;
    let to_ns = body.integer("to_ns")?.unwrap_or(TIMESTAMP_NS_MAX);
    let from_ns = body.integer("from_ns")?.unwrap_or(-TIMESTAMP_NS_MAX);
    let metric = body.required("metric", Object::text)?;
    Ok((selector(collection, metric, &conditions).await?, from_ns..to_ns))
}

/// Parses the field `points`. A point without a time replaces no other.
pub(super) fn parse_batch(body: &Object<'_>) -> Result<PointBatch> {
    let mut batch = PointBatch::new();
    for (series, point, has_time) in body.list("points", parse_point)? {
        let add = if has_time { PointBatch::push } else { PointBatch::append };
        add(&mut batch, &series, point)?;
    }
    Ok(batch)
}

fn parse_point(path: &str, json: &Json) -> Result<(Series, Point, bool), InputError> {
    let fields = Object::new(path, json, &["metric", "tags", "time_ns", "value"])?;
    let none = Map::new();
    let tags = fields.get("tags").map_or(Some(&none), Json::as_object).and_then(|tags| {
        tags.iter().map(|(tag, value)| Some((tag, value.as_str()?))).collect::<Option<Vec<_>>>()
    });
    let tags =
        tags.ok_or_else(|| error(fields.path_of("tags"), "expected an object of strings"))?;
    let value = fields.get("value").and_then(Json::as_f64);
    let value = value.ok_or_else(|| error(fields.path_of("value"), "expected a number"))?;
    let time_ns = fields.integer("time_ns")?;
    let point = Point::new(time_ns.unwrap_or_else(now_ns), value);
    let series = point.validate().and(Series::new(fields.required("metric", Object::text)?, tags));
    Ok((series.map_err(|problem| error(path, problem.to_string()))?, point, time_ns.is_some()))
}

fn now_ns() -> i64 {
    runtime::unix_time_ms().cast_signed() * MILLISECOND_NS
}
