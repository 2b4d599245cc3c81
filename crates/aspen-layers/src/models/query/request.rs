//! Queries: filter, order and limit.

use std::fmt;

use super::Predicate;

/// The maximum number of fields that a query can be ordered by.
pub(crate) const ORDER_FIELDS_MAX: usize = 8;

/// A query: which records it selects, in which order, and how many.
///
/// ```
/// use aspen_layers::query::{Query, field};
///
/// let oldest = Query::new(field("city").eq("Ghent")).descending("age").limit(10);
/// assert_eq!(oldest.to_string(), "city = \"Ghent\" order by age descending limit 10");
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Query {
    /// The condition on the records.
    pub filter: Predicate,
    /// The fields to order by, the most significant first. Records with equal values are in any
    /// order.
    pub order: Vec<Order>,
    /// The maximum number of records to return.
    pub limit: Option<u64>,
}

/// One field of an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// The field. A record must not have several values there; a missing one counts as null, which
    /// sorts first.
    pub path: String,
    /// Whether the order is descending.
    pub is_descending: bool,
}

impl Query {
    /// A query of the records that match a filter.
    pub fn new(filter: Predicate) -> Self {
        Self { filter, ..Self::default() }
    }

    /// A query of every record.
    pub fn all() -> Self {
        Self::default()
    }

    /// Adds a field to the order, ascending.
    pub fn ascending(self, path: impl Into<String>) -> Self {
        self.ordered(path.into(), false)
    }

    /// Adds a field to the order, descending.
    pub fn descending(self, path: impl Into<String>) -> Self {
        self.ordered(path.into(), true)
    }

    /// Adds a field to the order: `total` or `total:asc` is ascending, and `-total` or `total:desc`
    /// is descending. With a suffix, a leading `-` is part of the name.
    pub fn order_by(self, field: &str) -> Self {
        if let Some(path) = field.strip_suffix(":asc") {
            return self.ascending(path);
        }
        match field.strip_suffix(":desc").or_else(|| field.strip_prefix('-')) {
            Some(path) => self.descending(path),
            None => self.ascending(field),
        }
    }

    /// Limits the number of records.
    pub fn limit(self, limit: u64) -> Self {
        Self { limit: Some(limit), ..self }
    }

    fn ordered(mut self, path: String, is_descending: bool) -> Self {
        self.order.push(Order { path, is_descending });
        self
    }
}

impl From<Predicate> for Query {
    fn from(filter: Predicate) -> Self {
        Self::new(filter)
    }
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.filter)?;
        for (at, order) in self.order.iter().enumerate() {
            let comma = if at == 0 { " order by" } else { "," };
            let direction = if order.is_descending { " descending" } else { "" };
            write!(f, "{comma} {}{direction}", order.path)?;
        }
        match self.limit {
            Some(limit) => write!(f, " limit {limit}"),
            None => Ok(()),
        }
    }
}
