//! A query's own reading of fields, which may differ from that of the indexes.

use super::{QueryError, Test};
use crate::index::{Codec, IndexDefinition};
use crate::tuple::Element;

pub(crate) trait FieldView<C: Codec>: Send + Sync {
    /// Returns a record's values at a path, or `None` if they are those of the codec.
    fn values(
        &self,
        key: &C::Key,
        record: &C::Record,
        path: &str,
    ) -> Option<Result<Vec<Element>, QueryError>>;

    /// Returns the doubt about each column, or `None` if the index may lack matching records.
    fn doubts(&self, index: &IndexDefinition<C>) -> Option<Vec<Doubt>>;

    /// Returns tests of two sorts of values that have no order between them, if a field may hold
    /// either. The first is expected not to occur.
    fn unordered_sorts(&self, path: &str) -> Option<[Test; 2]>;

    /// Notes that the first of those sorts has occurred.
    fn swap_unordered_sorts(&self);

    /// Refuses a value from an index entry that [`FieldView::values`] would refuse in a record.
    fn check_filtered(&self, key: &C::Key, path: &str, value: &Element) -> Result<(), QueryError>;

    /// Refuses a value that has no place in an order.
    fn check_ordered(&self, key: &C::Key, path: &str, value: &Element) -> Result<(), QueryError>;
}

/// The entries whose value in one column may not be the one that the query sees.
#[derive(Clone, Default)]
pub(crate) struct Doubt {
    /// Entries that pass one of these may match although they are outside the query's ranges.
    pub(crate) tests: Vec<Test>,
    /// Whether any entry may be wrong. Those of matching records are right.
    pub(crate) is_total: bool,
    /// Whether the entries match nothing, and so are not worth reading more than a few ranges for.
    pub(crate) is_optional: bool,
}

impl Doubt {
    pub(crate) fn exists(&self) -> bool {
        self.is_total || !(self.is_optional || self.tests.is_empty())
    }
}
