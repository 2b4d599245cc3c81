//! Converts the values in a filter to the form of their field, or says why they do not compare.

use serde_json::Value;

use super::field::{element, normalized_element};
use super::model::ValueType;
use crate::FieldKind;
use crate::models::document_layout::integer_of;
use crate::tuple::Element;

/// What kind of value an operand is, with its text.
enum Operand {
    Text(String),
    Number(String),
    Kind(FieldKind, String),
    /// Null, a boolean, or the form of all arrays or all objects.
    Other,
}

impl Operand {
    fn of(operand: &Element) -> Self {
        match operand {
            Element::String(text) => Self::Text(text.clone()),
            Element::Uuid(uuid) => Self::Kind(FieldKind::Uuid, uuid.to_string()),
            Element::Integer(integer) => Self::Number(integer.to_string()),
            Element::Float(float) => Self::Number(float.to_string()),
            Element::Double(float) => Self::Number(float.to_string()),
            Element::Tuple(tuple) => match (tuple.elements(), integer_of(tuple)) {
                ([Element::Double(float)], None) => Self::Number(float.to_string()),
                (_, Some(integer)) => Self::Number(integer.to_string()),
                ([Element::String(kind), form], _) => {
                    let with_text = |kind: FieldKind| Some(Self::Kind(kind, kind.text(form)?));
                    kind.parse().ok().and_then(with_text).unwrap_or(Self::Other)
                }
                _ => Self::Other,
            },
            _ => Self::Other,
        }
    }
}

/// Returns the kind of a Rust value such as a time or a decimal.
pub(super) fn kind_of(operand: &Element) -> Option<FieldKind> {
    let is_plain = !matches!(operand, Element::Tuple(_) | Element::Uuid(_));
    match (!is_plain).then(|| Operand::of(operand))? {
        Operand::Kind(kind, _) => Some(kind),
        _ => None,
    }
}

/// Returns an operand as messages show it.
pub(super) fn shown(operand: &Element) -> String {
    match Operand::of(operand) {
        Operand::Number(text) | Operand::Kind(_, text) => text,
        Operand::Text(_) | Operand::Other => operand.to_string(),
    }
}

/// Converts an operand of `=`, or one that `is_bound`. `None` means that it has no single meaning.
pub(super) fn converted(holds: ValueType, operand: &Element, is_bound: bool) -> Option<Element> {
    let parsed = |text: &str, is_wanted: fn(&Value) -> bool| {
        serde_json::from_str(text).ok().filter(is_wanted).as_ref().map(element)
    };
    match (holds, Operand::of(operand)) {
        _ if matches!(operand, Element::Null | Element::Bytes(_)) => Some(operand.clone()),
        (ValueType::Kind(kind), given) => of_kind(kind, given, is_bound),
        (ValueType::Opaque, Operand::Text(_)) if is_bound => None,
        (ValueType::Text | ValueType::Opaque, Operand::Kind(FieldKind::Uuid, text)) => {
            Some(text.into())
        }
        (ValueType::Number, Operand::Text(text) | Operand::Kind(FieldKind::Decimal, text)) => {
            parsed(&text, Value::is_number)
        }
        (ValueType::Bool, Operand::Text(text)) => parsed(&text, Value::is_boolean),
        (ValueType::Bool, _) => matches!(operand, Element::Bool(_)).then(|| operand.clone()),
        (_, Operand::Kind(..)) => None,
        (ValueType::Any | ValueType::Opaque, _)
        | (ValueType::Text, Operand::Text(_))
        | (ValueType::Number, Operand::Number(_)) => Some(normalized_element(operand.clone())),
        _ => None,
    }
}

fn of_kind(kind: FieldKind, operand: Operand, is_bound: bool) -> Option<Element> {
    let is_datetime = kind.family() == FieldKind::Datetime;
    let text = match operand {
        Operand::Text(text) => text,
        Operand::Number(text) if kind.is_numeric() => text,
        Operand::Kind(given, text) if given.family() == kind.family() => text,
        Operand::Kind(FieldKind::Date, text) if is_datetime => text,
        Operand::Kind(FieldKind::Decimal, text) if kind.is_numeric() => text,
        _ => return None,
    };
    // As a bound, a date is its midnight. In an equality, it could mean the whole day.
    let is_day = is_datetime && FieldKind::Date.form_of_text(&text).is_some();
    kind.form_of_text(&text).filter(|_| is_bound || !is_day)
}

/// Converts an operand of `@id`.
pub(super) fn id(operand: &Element, is_bound: bool) -> Option<Element> {
    match Operand::of(operand) {
        Operand::Number(text) => (!is_bound).then(|| text.into()),
        Operand::Kind(kind, text) => (kind == FieldKind::Uuid).then(|| text.into()),
        Operand::Text(_) | Operand::Other => Some(operand.clone()),
    }
}
