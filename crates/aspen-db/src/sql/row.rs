//! Deserializes the rows of a SQL result.

use std::any::type_name;
use std::time::{Duration, SystemTime};

use aspen_core::SqlValue;
use aspen_core::values::TextValue;
use aspen_core::values::jiff::{SignedDuration, Timestamp, civil, tz};
use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{Deserializer, Error as _, IntoDeserializer, Visitor};
use serde_json::{Error, Value as Json, json};

type Names = &'static [&'static str];

pub(super) struct NamedCells<'a> {
    pub(super) columns: &'a [String],
    pub(super) cells: &'a [SqlValue],
}

#[derive(Clone, Copy)]
struct Cell<'a>(&'a SqlValue);

impl<'a> NamedCells<'a> {
    fn only(&self) -> Result<Cell<'a>, Error> {
        match self.cells {
            [cell] => Ok(Cell(cell)),
            _ => Err(Error::custom("it has several columns; use a struct or a tuple")),
        }
    }
}

/// Defines methods that convert `self` and pass their arguments on.
macro_rules! forward {
    ($convert:ident: $($method:ident($($name:ident: $type:ty),*))*) => {
        $(fn $method<V: Visitor<'de>>(
            self,
            $($name: $type,)*
            visitor: V,
        ) -> Result<V::Value, Error> {
            self.$convert()?.$method($($name,)* visitor)
        })*
    };
}

impl<'de> Deserializer<'de> for NamedCells<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.only() {
            Ok(cell) => cell.deserialize_any(visitor),
            Err(_) => self.deserialize_map(visitor),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let named = self.columns.iter().map(String::as_str).zip(self.cells.iter().map(Cell));
        MapDeserializer::new(named).deserialize_any(visitor)
    }

    /// A single column that is none of the struct's fields holds the whole struct.
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.columns {
            [column] if !fields.contains(&&column[..]) => {
                self.only()?.deserialize_struct(name, fields, visitor)
            }
            _ => self.deserialize_map(visitor),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        SeqDeserializer::new(self.cells.iter().map(Cell)).deserialize_any(visitor)
    }

    /// A single column holds the whole of a longer tuple.
    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        match self.cells {
            [cell] if len > 1 => Cell(cell).deserialize_tuple(len, visitor),
            _ => self.deserialize_seq(visitor),
        }
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    forward! {
        only: deserialize_bool() deserialize_option() deserialize_str() deserialize_string()
        deserialize_u64() deserialize_newtype_struct(name: &'static str)
        deserialize_enum(name: &'static str, variants: Names)
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 i128 u8 u16 u32 u128 f32 f64 char bytes byte_buf unit unit_struct
        identifier ignored_any
    }
}

impl Cell<'_> {
    /// Returns the array or object that SQL shows as text.
    fn json(self) -> Result<Json, Error> {
        match self.0 {
            SqlValue::Text(text) if text.starts_with(['[', '{']) => serde_json::from_str(text),
            SqlValue::Blob(bytes) => Ok(bytes[..].into()),
            _ => serde::Deserialize::deserialize(self),
        }
    }

    fn text(self) -> Option<String> {
        match self.0 {
            SqlValue::Integer(integer) => Some(integer.to_string()),
            SqlValue::Real(real) => Some(format!("{real:.9}")),
            SqlValue::Text(text) => Some(text.clone()),
            SqlValue::Null | SqlValue::Blob(_) => None,
        }
    }

    fn duration(self) -> Option<SignedDuration> {
        SignedDuration::from_text(&self.text()?)
    }

    /// Returns the tuple that `time` or `chrono` writes for a duration or a time. Its length tells
    /// the type.
    fn time_parts(self, len: usize) -> Option<Json> {
        if let Some(duration) = self.duration().filter(|_| len == 2) {
            let (all, second) = (duration.as_nanos(), 1_000_000_000);
            return Some(json!([all.div_euclid(second), all.rem_euclid(second)]));
        }
        let text = self.text()?;
        let at: civil::DateTime = match len {
            4 => civil::Date::ZERO.to_datetime(text.parse().ok()?),
            9 => tz::Offset::UTC.to_datetime(text.parse::<Timestamp>().ok()?),
            _ => text.parse().ok()?,
        };
        let day = [at.year(), at.day_of_year()].map(i32::from);
        let clock =
            [at.hour().into(), at.minute().into(), at.second().into(), at.subsec_nanosecond()];
        let all = [&day[..], &clock, &[0; 3]].concat();
        Some(if len == 4 { &clock[..] } else { all.get(..len)? }.into())
    }
}

impl<'de> Deserializer<'de> for Cell<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            // With its feature `serde-human-readable`, `time` reads seconds only from text.
            _ if type_name::<V::Value>().starts_with("time::")
                && let Some(duration) = self.duration() =>
            {
                visitor.visit_string(duration.to_text())
            }
            SqlValue::Null => visitor.visit_unit(),
            SqlValue::Integer(integer) => visitor.visit_i64(*integer),
            SqlValue::Real(real) => visitor.visit_f64(*real),
            SqlValue::Text(text) => visitor.visit_str(text),
            SqlValue::Blob(bytes) => visitor.visit_bytes(bytes),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            SqlValue::Integer(truth @ (0 | 1)) => visitor.visit_bool(*truth == 1),
            _ => self.deserialize_any(visitor),
        }
    }

    /// SQL shows the upper half of the range as text.
    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            SqlValue::Text(text) if let Ok(integer) = text.parse() => visitor.visit_u64(integer),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        let read = type_name::<V::Value>();
        let is_time = read.starts_with("time::") || read == type_name::<(i64, i32)>();
        let parts = self.time_parts(len).filter(|_| is_time);
        parts.map_or_else(|| self.json(), Ok)?.deserialize_tuple(len, visitor)
    }

    /// A decimal may ask for its digits.
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            _ if type_name::<V::Value>() == type_name::<SignedDuration>()
                && let Some(duration) = self.duration() =>
            {
                visitor.visit_string(duration.to_string())
            }
            SqlValue::Integer(integer) => visitor.visit_string(integer.to_string()),
            SqlValue::Real(real) => visitor.visit_string(real.to_string()),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if *self.0 == SqlValue::Null { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    /// SQL shows these two structs as a time and as seconds, if it knows their field's kind.
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let json = match name {
            "SystemTime" => {
                self.text().and_then(|it| SystemTime::from_text(&it)).map(serde_json::to_value)
            }
            "Duration" => {
                self.text().and_then(|it| Duration::from_text(&it)).map(serde_json::to_value)
            }
            _ => None,
        };
        json.unwrap_or_else(|| self.json())?.deserialize_struct(name, fields, visitor)
    }

    forward! {
        json: deserialize_seq() deserialize_map()
        deserialize_tuple_struct(name: &'static str, len: usize)
        deserialize_enum(name: &'static str, variants: Names)
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 i128 u8 u16 u32 u128 f32 f64 char string bytes byte_buf unit unit_struct
        identifier ignored_any
    }
}

impl<'de> IntoDeserializer<'de, Error> for Cell<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}
