//! Converts MongoDB's Extended JSON, such as `{"$date": …}`, to plain values with kinds.

use std::collections::BTreeMap;

use aspen_layers::FieldKind;
use aspen_layers::document::{FieldPath, parse};
use aspen_layers::tuple::Uuid;
use serde_json::Value as Json;

/// The most kinds that one import declares, since the names of a map's entries may never repeat.
const IMPORTED_KINDS_MAX: usize = 1_000;

pub(crate) type KindsByPath = BTreeMap<String, FieldKind>;

/// Converts the values at and below a path, and notes their kinds.
pub(super) fn convert(value: &mut Json, path: &str, kinds: &mut KindsByPath) -> Result<(), String> {
    if let Some((plain, kind)) = plain(value) {
        *value =
            plain.ok_or_else(|| format!("JSON has no plain form of {:.80}", value.to_string()))?;
        let path = FieldPath::new(path).ok().filter(|_| kinds.len() < IMPORTED_KINDS_MAX);
        if let Some((path, kind)) = path.zip(kind) {
            kinds.entry(path.to_string()).or_insert(kind);
        }
        return Ok(());
    }
    match value {
        Json::Array(items) => {
            items.iter_mut().try_for_each(|item| convert(item, &format!("{path}[*]"), kinds))
        }
        Json::Object(fields) => fields
            .iter_mut()
            .try_for_each(|(name, field)| convert(field, &format!("{path}['{name}']"), kinds)),
        _ => Ok(()),
    }
}

/// Returns the value that a wrapper stands for, if it has one, and its kind.
fn plain(wrapper: &Json) -> Option<(Option<Json>, Option<FieldKind>)> {
    let (name, inner) = wrapper.as_object().filter(|it| it.len() == 1)?.iter().next()?;
    let number = |text: &Json| parse(text.as_str()?.as_bytes()).ok().filter(Json::is_number);
    Some(match (name.as_str(), inner) {
        ("$oid", Json::String(_)) => (Some(inner.clone()), None),
        ("$numberInt" | "$numberLong" | "$numberDouble", Json::String(_)) => (number(inner), None),
        ("$numberDecimal", Json::String(_)) => (Some(inner.clone()), Some(FieldKind::Decimal)),
        ("$uuid", Json::String(_)) => (Some(inner.clone()), Some(FieldKind::Uuid)),
        ("$binary", _) if inner["subType"] == "04" => {
            (uuid(&inner["base64"]), Some(FieldKind::Uuid))
        }
        ("$date", Json::String(_)) => (Some(inner.clone()), Some(FieldKind::Timestamp)),
        ("$date", _) => {
            let milliseconds = inner.as_i64().or_else(|| number(&inner["$numberLong"])?.as_i64());
            let since = jiff::SignedDuration::from_millis(milliseconds?);
            let time = jiff::civil::date(1970, 1, 1).at(0, 0, 0, 0).checked_add(since).ok();
            (time.map(|time| format!("{time}Z").into()), Some(FieldKind::Timestamp))
        }
        _ => return None,
    })
}

fn uuid(base64: &Json) -> Option<Json> {
    let bytes = data_encoding::BASE64.decode(base64.as_str()?.as_bytes()).ok()?;
    Some(Uuid::from_bytes(bytes.try_into().ok()?).to_string().into())
}
