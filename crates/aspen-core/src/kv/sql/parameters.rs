//! The values that are bound to a query's placeholders.

use serde::{Deserialize, Serialize};

use super::SqlValue;
use crate::InvalidRequest;
use crate::codec::bounded::bounded_by;

/// The most parameters of a query.
const SQL_PARAMETERS_MAX: usize = 10_000;

/// The maximum size of all names, strings and blobs among a query's parameters, in bytes.
const SQL_PARAMETER_BYTES_MAX: usize = 2 * 1024 * 1024;

bounded_by!(parameters_bound, SQL_PARAMETERS_MAX);

/// The values of a query's placeholders. They are never read as SQL.
///
/// It converts from `()` and from an array or vector of [`SqlValue`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SqlParameters {
    /// One value for each `?`, in order. `?N` is the Nth value.
    Positional(#[serde(with = "parameters_bound")] Vec<SqlValue>),
    /// The values of `:name`, `@name` and `$name`. The names have no prefix.
    Named(#[serde(with = "parameters_bound")] Vec<(String, SqlValue)>),
}

impl SqlParameters {
    /// Creates named parameters.
    pub fn named<N: Into<String>>(pairs: impl IntoIterator<Item = (N, SqlValue)>) -> Self {
        Self::Named(pairs.into_iter().map(|(name, value)| (name.into(), value)).collect())
    }

    /// Returns the number of values.
    pub fn len(&self) -> usize {
        match self {
            Self::Positional(values) => values.len(),
            Self::Named(pairs) => pairs.len(),
        }
    }

    /// Returns whether there are no values.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the value of a placeholder, given its number from 1 and its text in the query.
    pub fn get(&self, number: usize, placeholder: &str) -> Option<&SqlValue> {
        match (self, placeholder.strip_prefix([':', '@', '$'])) {
            (Self::Positional(values), None) => values.get(number.checked_sub(1)?),
            (Self::Named(pairs), Some(wanted)) => {
                pairs.iter().rfind(|(name, _)| name == wanted).map(|(_, value)| value)
            }
            _ => None,
        }
    }

    pub(crate) fn validate(&self) -> Result<(), InvalidRequest> {
        let bytes = self.len_bytes();
        InvalidRequest::check_limit("SQL_PARAMETERS_MAX", SQL_PARAMETERS_MAX, self.len())?;
        InvalidRequest::check_limit("SQL_PARAMETER_BYTES_MAX", SQL_PARAMETER_BYTES_MAX, bytes)
    }

    /// Returns the size of the names and values.
    #[doc(hidden)]
    pub fn len_bytes(&self) -> usize {
        match self {
            Self::Positional(values) => values.iter().map(SqlValue::len_bytes).sum(),
            Self::Named(pairs) => {
                pairs.iter().map(|(name, value)| name.len() + value.len_bytes()).sum()
            }
        }
    }
}

impl Default for SqlParameters {
    fn default() -> Self {
        Self::Positional(Vec::new())
    }
}

impl From<()> for SqlParameters {
    fn from((): ()) -> Self {
        Self::default()
    }
}

impl From<Vec<SqlValue>> for SqlParameters {
    fn from(values: Vec<SqlValue>) -> Self {
        Self::Positional(values)
    }
}

impl<const N: usize> From<[SqlValue; N]> for SqlParameters {
    fn from(values: [SqlValue; N]) -> Self {
        Self::Positional(values.into())
    }
}
