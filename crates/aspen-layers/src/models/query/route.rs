//! Routes: the indexes of a plan, stored in cursors.
//!
//! A position is only valid in the order of one plan, and the planner's choice changes with the
//! statistics. So all pages of a query use the route of the first one.

use crate::tuple::{Element, Tuple};

/// How the indexes of a route are used, persisted in cursors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RouteKind {
    Scan = 0,
    Index = 1,
    Intersection = 2,
    Union = 3,
}

/// The indexes by which all pages of a query are read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) kind: RouteKind,
    /// The names of the indexes, in the order in which they are used.
    pub(crate) indexes: Vec<String>,
    /// See [`super::ordering::IndexOrder::is_extended`]. 0.1.4 refuses such a cursor, whose
    /// position it would take for a sort key.
    pub(crate) is_extended: bool,
}

/// The flag in the stored kind of an extended route.
const EXTENDED: u8 = 0x10;

impl Route {
    /// The position of an index in the route.
    pub(crate) fn place(&self, index: &str) -> Option<usize> {
        self.indexes.iter().position(|name| name == index)
    }

    pub(crate) fn encode(&self) -> (u8, Tuple) {
        let kind = self.kind as u8 | if self.is_extended { EXTENDED } else { 0 };
        (kind, self.indexes.iter().map(|name| Element::from(name.as_str())).collect())
    }

    /// Decodes what [`Route::encode`] made; `None` if it is damaged.
    pub(crate) fn decode(kind: u8, indexes: Tuple) -> Option<Self> {
        let is_extended = kind & EXTENDED != 0;
        let kind = match kind & !EXTENDED {
            0 => RouteKind::Scan,
            1 => RouteKind::Index,
            2 => RouteKind::Intersection,
            3 => RouteKind::Union,
            _ => return None,
        };
        let names = indexes.into_elements().into_iter().map(|element| match element {
            Element::String(name) => Some(name),
            _ => None,
        });
        Some(Self { kind, indexes: names.collect::<Option<_>>()?, is_extended })
    }
}
