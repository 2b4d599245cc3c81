//! The values in the answer to a query.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The value of one column of a row.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SqlValue {
    /// `NULL`.
    Null,
    /// A whole number.
    Integer(i64),
    /// A floating-point number. Never NaN, which SQLite converts to `Null`.
    Real(f64),
    /// Text. Keys and values that are not UTF-8 are returned as blobs instead.
    Text(String),
    /// Bytes.
    Blob(Bytes),
}

impl SqlValue {
    /// Returns the length of a text or blob in bytes, not counting the variant itself.
    pub fn len_bytes(&self) -> usize {
        match self {
            Self::Null | Self::Integer(_) | Self::Real(_) => 0,
            Self::Text(text) => text.len(),
            Self::Blob(bytes) => bytes.len(),
        }
    }
}

/// Floating-point numbers are equal when their bits are, so that every value is equal to itself.
impl PartialEq for SqlValue {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Null, Self::Null) => true,
            (Self::Integer(a), Self::Integer(b)) => a == b,
            (Self::Real(a), Self::Real(b)) => a.to_bits() == b.to_bits(),
            (Self::Text(a), Self::Text(b)) => a == b,
            (Self::Blob(a), Self::Blob(b)) => a == b,
            _ => false,
        }
    }
}

impl Eq for SqlValue {}

impl From<i64> for SqlValue {
    fn from(number: i64) -> Self {
        Self::Integer(number)
    }
}

impl From<&str> for SqlValue {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<String> for SqlValue {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<f64> for SqlValue {
    fn from(number: f64) -> Self {
        if number.is_nan() { Self::Null } else { Self::Real(number) }
    }
}

macro_rules! integers {
    ($($type:ty),*) => {
        $(impl From<$type> for SqlValue {
            /// As in SQLite, an integer beyond the signed 64-bit range becomes a float.
            fn from(number: $type) -> Self {
                let number = number as i128;
                i64::try_from(number).map_or(Self::Real(number as f64), Self::Integer)
            }
        })*
    };
}

integers!(bool, i8, i16, i32, isize, u8, u16, u32, u64, usize);

impl From<f32> for SqlValue {
    /// Uses the number's shortest digits, as a field of its kind does.
    fn from(number: f32) -> Self {
        number.to_string().parse::<f64>().map_or(Self::Null, Self::from)
    }
}

impl From<&String> for SqlValue {
    fn from(text: &String) -> Self {
        Self::Text(text.clone())
    }
}

impl From<Vec<u8>> for SqlValue {
    fn from(bytes: Vec<u8>) -> Self {
        Self::Blob(bytes.into())
    }
}

impl<T: Into<Self>> From<Option<T>> for SqlValue {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}
