//! Query plans and the access paths they choose from.

use aspen_core::KeyRange;

use super::ordering::IndexOrder;
use super::route::{Route, RouteKind};
use super::{AccessPath, Explanation, IndexPath, Order, OrderSource, Predicate, Query};

/// The ranges of an index that a plan reads.
#[derive(Clone, Debug)]
pub(crate) struct IndexAccess {
    /// The position of the index in the collection's definitions; `None` for the primary one.
    pub(crate) definition: Option<usize>,
    /// The index's number in each partition.
    pub(crate) numbers: Vec<u32>,
    pub(crate) ranges: Vec<KeyRange>,
    /// The number of leading columns that have a single value within each range.
    pub(crate) fixed: usize,
    pub(crate) order: IndexOrder,
    pub(crate) is_covering: bool,
    /// Whether the entries have the values that the query sees.
    pub(crate) is_trusted: bool,
    /// Whether each range is the key of one record.
    pub(crate) is_lookup: bool,
    /// Whether a record may have several entries in the ranges.
    pub(crate) has_several: bool,
    /// The description for explanations.
    pub(crate) path: IndexPath,
}

/// An access path with everything that its execution needs.
#[derive(Clone, Debug)]
pub(crate) enum PlannedAccess {
    Scan {
        records: f64,
    },
    Index(IndexAccess),
    Intersection(Vec<IndexAccess>),
    /// Alternatives, each with the predicate of its records.
    Union(Vec<(Predicate, IndexAccess)>),
}

/// A possible plan: an access path with its cost.
#[derive(Clone, Debug)]
pub(crate) struct Choice {
    pub(crate) access: PlannedAccess,
    /// Whether the results have to be sorted in memory.
    pub(crate) sorts: bool,
    pub(crate) cost: f64,
}

/// A query with the plan that was chosen for it.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) query: Query,
    /// The hash by which a cursor recognizes its query. It does not include the limit.
    pub(crate) hash: u64,
    pub(crate) choice: Choice,
    pub(crate) rows: f64,
    pub(crate) others: Vec<Choice>,
    pub(crate) unused: Vec<(String, String)>,
}

impl PlannedAccess {
    pub(crate) fn path(&self) -> AccessPath {
        match self {
            Self::Scan { records } => AccessPath::Scan { records: *records },
            Self::Index(access) => AccessPath::Index(access.path.clone()),
            Self::Intersection(all) => {
                AccessPath::Intersection(all.iter().map(|it| it.path.clone()).collect())
            }
            Self::Union(any) => {
                AccessPath::Union(any.iter().map(|(_, it)| it.path.clone()).collect())
            }
        }
    }

    pub(crate) fn indexes(&self) -> Vec<&IndexAccess> {
        match self {
            Self::Scan { .. } => Vec::new(),
            Self::Index(access) => vec![access],
            Self::Intersection(all) => all.iter().collect(),
            Self::Union(any) => any.iter().map(|(_, access)| access).collect(),
        }
    }

    pub(crate) fn indexes_mut(&mut self) -> Vec<&mut IndexAccess> {
        match self {
            Self::Scan { .. } => Vec::new(),
            Self::Index(access) => vec![access],
            Self::Intersection(all) => all.iter_mut().collect(),
            Self::Union(any) => any.iter_mut().map(|(_, access)| access).collect(),
        }
    }

    /// The order in which the candidates come.
    pub(crate) fn order(&self) -> IndexOrder {
        match self {
            Self::Index(access) => access.order,
            _ => IndexOrder::default(),
        }
    }

    /// Whether no record is read.
    pub(crate) fn is_covering(&self) -> bool {
        matches!(self, Self::Index(access) if access.is_covering)
    }
}

impl Choice {
    /// The route, which cursors store.
    pub(crate) fn route(&self) -> Route {
        let kind = match &self.access {
            // The primary index has the positions of a scan.
            PlannedAccess::Scan { .. }
            | PlannedAccess::Index(IndexAccess { definition: None, .. }) => RouteKind::Scan,
            PlannedAccess::Index(_) => RouteKind::Index,
            PlannedAccess::Intersection(_) => RouteKind::Intersection,
            PlannedAccess::Union(_) => RouteKind::Union,
        };
        let accesses = self.access.indexes().into_iter().filter(|_| kind != RouteKind::Scan);
        let indexes = accesses.map(|access| access.path.index.clone()).collect();
        Route { kind, indexes, is_extended: !self.sorts && self.access.order().is_extended }
    }
}

impl Plan {
    pub(crate) fn explanation(&self) -> Explanation {
        let order = match (self.query.order.is_empty(), self.choice.sorts) {
            (true, _) => OrderSource::Unordered,
            (false, false) => OrderSource::Index,
            (false, true) => OrderSource::Sort { by: self.query.order.iter().map(name).collect() },
        };
        let alternatives = self.others.iter().map(|it| (it.access.path(), it.cost));
        Explanation {
            access: self.choice.access.path(),
            order,
            filter: self.query.filter.to_string(),
            rows: self.rows,
            cost: self.choice.cost,
            alternatives: alternatives.collect(),
            unused: self.unused.clone(),
        }
    }
}

fn name(order: &Order) -> String {
    let direction = if order.is_descending { " descending" } else { "" };
    format!("{}{direction}", order.path)
}
