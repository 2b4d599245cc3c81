//! The kinds of values that JSON lacks, and the forms in which they sort by value.

mod decimal;
mod time;
mod value_types;

use std::fmt;
use std::str::FromStr;

use aspen_core::InvalidRequest;
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[cfg(feature = "documents")]
pub(crate) use self::decimal::Decimal;
#[cfg(feature = "indexes")]
pub(crate) use self::time::LOCAL;
use crate::tuple::{Element, Uuid};

/// What the values of a field mean, where JSON cannot tell. Filters, orders, indexes and SQL
/// compare them by that meaning. It never changes what is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum FieldKind {
    /// A date and time with a zone, such as `2030-01-01T12:00:00+01:00`.
    Timestamp,
    /// A date and time without a zone.
    LocalDatetime,
    /// Either of the two. A comparison of one with the other fails.
    Datetime,
    /// A date, such as `2030-01-01`.
    Date,
    /// A time of day, such as `12:00:00`.
    Time,
    /// A number of seconds, or a text such as `PT1H30M`.
    Duration,
    /// A number with any number of digits, also in a string.
    Decimal,
    /// A number that is read as a 32-bit float.
    Float32,
    /// A UUID, in upper or lower case.
    Uuid,
    /// An array. A path without `[*]` means its elements.
    List,
}

impl FromStr for FieldKind {
    type Err = InvalidRequest;

    fn from_str(name: &str) -> Result<Self, InvalidRequest> {
        serde_json::from_value(name.into())
            .map_err(|error| InvalidRequest::new(error.to_string().replace("variant", "kind")))
    }
}

impl fmt::Display for FieldKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl FieldKind {
    /// Returns the form in which a value of this kind sorts, or `None` for any other value.
    pub(crate) fn form(self, value: &Value) -> Option<Element> {
        match (self, value) {
            (_, Value::String(text)) => self.form_of_text(text),
            (Self::Decimal | Self::Duration | Self::Float32, Value::Number(number)) => {
                self.form_of_text(&number.to_string())
            }
            (Self::Duration, parts) => decimal::form(&time::seconds_of_parts(parts)?),
            (_, parts) => self.form_of_text(&time::text_of_parts(parts)?),
        }
    }

    pub(crate) fn form_of_text(self, text: &str) -> Option<Element> {
        match self {
            Self::Timestamp | Self::LocalDatetime | Self::Datetime => {
                time::datetime(text).map(Element::from)
            }
            Self::Date => time::date(text).map(Element::from),
            Self::Time => time::time_of_day(text).map(Element::from),
            Self::Duration => decimal::form(text).or_else(|| decimal::form(&time::seconds(text)?)),
            Self::Decimal => decimal::form(text),
            Self::Float32 => decimal::form(&(text.parse::<f64>().ok()? as f32).to_string()),
            Self::Uuid => Uuid::parse(text).map(|uuid| uuid.to_string().into()),
            Self::List => None,
        }
    }

    /// Returns a text that has this form.
    pub(crate) fn text(self, form: &Element) -> Option<String> {
        match (self, form) {
            (Self::Uuid, Element::String(text)) => Some(text.clone()),
            (_, Element::String(text)) => Some(time::text(text)),
            (_, Element::Tuple(number)) => decimal::text(number),
            _ => None,
        }
    }

    /// Returns the one kind that stands for all with the same forms.
    #[cfg(feature = "indexes")]
    pub(crate) fn family(self) -> Self {
        match self {
            Self::Timestamp | Self::LocalDatetime => Self::Datetime,
            other => other,
        }
    }

    #[cfg(feature = "indexes")]
    pub(crate) fn is_numeric(self) -> bool {
        matches!(self, Self::Decimal | Self::Duration | Self::Float32)
    }
}

#[cfg(test)]
mod tests;
