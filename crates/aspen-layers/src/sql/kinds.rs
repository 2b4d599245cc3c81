//! The SQL values and comparisons of fields that have a kind.
//!
//! Decimals and durations are shown as numbers, or as text if that would round them. Times and
//! UUIDs are shown as they are stored, and compared by a sort key. As in SQLite, a time without a
//! zone counts as UTC.

use aspen_core::SqlValue;
use serde_json::Value as Json;

use super::json::to_sql;
use crate::FieldKind;
use crate::kind::LOCAL;
use crate::tuple::Element;

/// The name of a collation, and the function that gives a text's sort key if it has one.
pub(super) type Collation = (&'static str, fn(&str) -> Option<String>);

pub(super) fn value(kind: FieldKind, json: &str) -> SqlValue {
    let stored = to_sql(json);
    let is_text = json.starts_with('"');
    let is_shown_as_stored = match &stored {
        SqlValue::Text(_) => is_text && !kind.is_numeric(),
        // It may be an integer that does not fit.
        SqlValue::Real(real) if real.abs() >= i64::MAX as f64 => false,
        _ => kind != FieldKind::Float32,
    };
    let form = (!is_shown_as_stored).then(|| kind.form(&serde_json::from_str::<Json>(json).ok()?));
    let Some(text) = form.flatten().and_then(|form| kind.text(&form)) else { return stored };
    match &stored {
        _ if !kind.is_numeric() => SqlValue::Text(text),
        SqlValue::Text(digits) if let Ok(integer) = digits.parse() => SqlValue::Integer(integer),
        _ if kind == FieldKind::Float32 => text.parse().map_or(stored, SqlValue::Real),
        _ => SqlValue::of_decimal(&text),
    }
}

pub(super) fn collation(kind: FieldKind) -> Option<Collation> {
    Some(match kind.family() {
        FieldKind::Datetime | FieldKind::Date => {
            ("datetime", |text| key(FieldKind::Datetime, text))
        }
        FieldKind::Time => ("time", |text| key(FieldKind::Time, text)),
        FieldKind::Uuid => ("uuid", |text| key(FieldKind::Uuid, text)),
        _ => return None,
    })
}

fn key(kind: FieldKind, text: &str) -> Option<String> {
    let Element::String(form) = kind.form_of_text(text)? else { return None };
    Some(key_of_form(kind, &form))
}

pub(super) fn key_of_form(kind: FieldKind, form: &str) -> String {
    match kind {
        FieldKind::Date => format!("{form}T00:00:00.000000000"),
        _ => form.trim_start_matches(LOCAL).trim_end_matches('Z').to_owned(),
    }
}

/// Returns whether a JSON text is a date with a time.
pub(super) fn is_datetime(json: &str) -> bool {
    matches!(to_sql(json), SqlValue::Text(text)
        if text.contains(':') && key(FieldKind::Datetime, &text).is_some())
}
