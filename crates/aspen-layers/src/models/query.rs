//! Queries of indexed collections: filters, orders, planning and execution.
//!
//! A [`Query`] selects records from a [`crate::index::Collection`]. It consists of a [`Predicate`]
//! over fields, an order and a limit. The planner uses the statistics of the readable indexes to
//! choose between a full scan, index range scans with or without record lookups, and an
//! intersection or union of indexes. [`Explanation`] shows the plan, which affects how long a query
//! takes but never its result.
//!
//! ```
//! use aspen_layers::query::{Field, Query, field};
//!
//! const AGE: Field<u8> = Field::new("age");
//! let query = Query::new(AGE.within(13..20_u8) & field("city").eq("Ghent")).ascending("age");
//! assert_eq!(query.to_string(), "age >= 13 and < 20 and city = \"Ghent\" order by age");
//! ```

mod candidates;
mod cursor;
mod error;
mod execution;
mod explanation;
mod field;
mod find;
mod hints;
mod interval;
mod matching;
mod merge;
mod ordering;
mod plan;
mod planner;
mod predicate;
mod ranges;
mod request;
mod route;
mod slow_log;
mod view;

pub use cursor::Cursor;
pub use error::QueryError;
pub use execution::SORT_BYTES_MAX;
pub use explanation::{AccessPath, Explanation, IndexPath, OrderSource};
pub use field::{Field, field};
pub use find::{QUERY_PAGE_MAX, QueryPage, Results};
pub use interval::Interval;

pub use predicate::{Predicate, Test};
pub(crate) use request::ORDER_FIELDS_MAX;
pub use request::{Order, Query};

pub(crate) use hints::QueryHints;
pub(crate) use ranges::disjoint;
#[cfg(feature = "documents")]
pub(crate) use view::Doubt;
pub(crate) use view::FieldView;
