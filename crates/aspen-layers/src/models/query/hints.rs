//! Hints for the planner: what a handle knows beyond the query itself.

use std::sync::Arc;

use super::{Order, Predicate};
use crate::index::Catalog;

#[derive(Clone, Default)]
pub(crate) struct QueryHints {
    /// The index that queries must use.
    pub(crate) index: Option<String>,
    /// The catalogs in the state that the query reads, if they were read already.
    pub(crate) catalogs: Option<Arc<[Catalog]>>,
    /// Conditions that follow from the query's filter.
    pub(crate) implied: Vec<Predicate>,
    /// An order that replaces the query's, and is equivalent to it.
    pub(crate) order: Option<Vec<Order>>,
}
