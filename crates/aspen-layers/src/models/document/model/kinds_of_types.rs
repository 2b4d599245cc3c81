//! The kinds of well-known Rust types, and values that many types can read.

use serde_json::{Value, json};

use crate::FieldKind;

/// Recognizes a type by its name, so that its fields are right in any version of its crate and
/// without a feature.
pub(super) fn kind_of(type_name: &str) -> Option<FieldKind> {
    let path = type_name.trim_start_matches("core::option::Option<").split(['<', '>']).next()?;
    Some(match (path.split("::").next()?, path.rsplit("::").next()?) {
        ("jiff", "Timestamp" | "Zoned" | "ZonedDateTime")
        | ("chrono", "DateTime")
        | ("time", "OffsetDateTime")
        | ("std", "SystemTime") => FieldKind::Timestamp,
        ("jiff" | "chrono" | "time", name) if name.ends_with("DateTime") => {
            FieldKind::LocalDatetime
        }
        ("jiff" | "time", "Date") | ("chrono", "NaiveDate") => FieldKind::Date,
        ("jiff" | "time", "Time") | ("chrono", "NaiveTime") => FieldKind::Time,
        ("jiff" | "time" | "core", "Duration" | "SignedDuration" | "Span")
        | ("chrono", "TimeDelta") => FieldKind::Duration,
        ("rust_decimal", "Decimal") | ("bigdecimal", "BigDecimal") => FieldKind::Decimal,
        ("uuid", "Uuid") => FieldKind::Uuid,
        _ => return None,
    })
}

/// The usual defaults come first.
pub(super) fn samples() -> Vec<Value> {
    let texts = [
        "a",
        "0",
        "0.0",
        "0.0.0",
        "0.0.0.0",
        "0.0.0.0:1",
        "http://a/",
        "a@b.c",
        "00000000-0000-0000-0000-000000000000",
        "2000-01-01T00:00:00Z",
        "2000-01-01T00:00:00Z[UTC]",
        "2000-01-01 00:00:00.0 +00:00:00",
        "2000-01-01T00:00:00",
        "2000-01-01 00:00:00.0",
        "2000-01-01",
        "00:00:00.0",
        "PT0S",
    ];
    let mut all =
        vec![json!(false), json!(0), json!(""), json!([]), json!({}), json!(true), json!(1)];
    all.extend(texts.map(Value::from));
    all.extend([2, 4, 6, 9].map(|parts| json!(vec![1; parts])));
    all.push(json!({"secs": 0, "nanos": 0}));
    all.push(json!({"secs_since_epoch": 0, "nanos_since_epoch": 0}));
    all.push(Value::Null);
    all
}
