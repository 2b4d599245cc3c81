//! The text and JSON forms of document queries, their plans and placements.

use aspen_layers::FieldKind;
use aspen_layers::document::{DocumentError, filter};
use aspen_layers::index::Placement;
use aspen_layers::query::{AccessPath, Explanation, IndexPath, OrderSource, Query};
use serde_json::{Value as Json, json};

/// Parses a filter, and the fields to sort by; see [`Query::order_by`].
pub fn parse_query(text: Option<&str>, order_by: &[String]) -> Result<Query, DocumentError> {
    let query = Query::new(text.map(filter).transpose()?.unwrap_or_default());
    Ok(order_by.iter().fold(query, |query, field| query.order_by(field)))
}

/// Parses `local`, `local:8` or `global`.
pub fn parse_placement(text: &str) -> Result<Placement, String> {
    text.parse()
}

/// Parses `PATH=KIND`.
pub fn parse_kind(text: &str) -> Result<(String, FieldKind), String> {
    let (path, kind) = text.rsplit_once('=').ok_or("expected FIELD=KIND, as in due=timestamp")?;
    Ok((path.to_owned(), kind.parse().map_err(|error| format!("{error}"))?))
}

/// Converts a query plan to JSON.
pub fn explanation_json(explanation: &Explanation) -> Json {
    let Explanation { access, order, filter, rows, cost, alternatives, unused } = explanation;
    let order = match order {
        OrderSource::Unordered => json!(null),
        OrderSource::Index => json!("index"),
        OrderSource::Sort { by } => json!({"sort": by}),
    };
    let alternatives: Vec<Json> = alternatives
        .iter()
        .map(|(access, cost)| json!({"access": access_json(access), "cost": cost}))
        .collect();
    let unused: Vec<Json> =
        unused.iter().map(|(index, why)| json!({"index": index, "why": why})).collect();
    json!({
        "access": access_json(access), "order": order, "filter": filter, "documents": rows,
        "cost": cost, "alternatives": alternatives, "unused": unused,
    })
}

fn access_json(access: &AccessPath) -> Json {
    let paths = |paths: &[IndexPath]| paths.iter().map(path_json).collect::<Vec<Json>>();
    match access {
        AccessPath::Scan { records } => json!({"scan": {"documents": records}}),
        AccessPath::Index(path) => json!({"index": path_json(path)}),
        AccessPath::Intersection(all) => json!({"intersection": paths(all)}),
        AccessPath::Union(any) => json!({"union": paths(any)}),
    }
}

fn path_json(path: &IndexPath) -> Json {
    let IndexPath { index, conditions, ranges, is_covering, is_reverse, entries } = path;
    json!({
        "index": index, "conditions": conditions, "ranges": ranges, "covering": is_covering,
        "reverse": is_reverse, "entries": entries,
    })
}
