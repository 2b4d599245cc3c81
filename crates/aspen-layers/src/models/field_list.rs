//! The top-level fields of a collection or typed table, which SQL presents as columns.

use std::collections::BTreeSet;

use aspen_core::{Key, Value};

use super::document_layout::header_key;
use crate::subspace::Subspace;
use crate::tuple::{self, Element, PackError, Tuple};

/// The version of the stored format.
const VERSION: u8 = 1;

/// The most fields in a list, besides `id`. SQLite allows 2,000 columns in a table.
const FIELD_COLUMNS_MAX: usize = 1_000;

/// The longest field name in a list, in bytes.
const FIELD_COLUMN_BYTES_MAX: usize = 256;

/// Field names in the order in which they first appeared.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct FieldList {
    names: Vec<String>,
    known: BTreeSet<String>,
    /// Whether some row's field `id` is a number in SQL.
    pub(crate) has_numeric_id: bool,
    /// Whether some row's field `id` is not its id.
    pub(crate) differs_from_id: bool,
    /// The same, with ids converted by [`integer_id`] where possible.
    pub(crate) differs_from_integer_id: bool,
}

impl FieldList {
    /// Returns the key of a collection's list, next to its metadata.
    pub(crate) fn key(subspace: &Subspace) -> Result<Key, PackError> {
        header_key(subspace, "fields")
    }

    /// Returns `None` for an unknown format. The collection then works as one without a list.
    pub(crate) fn decode(stored: Value) -> Option<Self> {
        let (version, has_numeric_id, differs_from_id, differs_from_integer_id, names) =
            tuple::unpack::<(u8, bool, bool, bool, Tuple)>(stored.as_bytes()).ok()?;
        let mut list =
            Self { has_numeric_id, differs_from_id, differs_from_integer_id, ..Self::default() };
        for name in names.elements() {
            let Element::String(name) = name else { return None };
            list.add(name);
        }
        (version == VERSION).then_some(list)
    }

    #[cfg(feature = "documents")]
    pub(crate) fn encode(&self) -> Result<Vec<u8>, PackError> {
        let names: Tuple = self.names.iter().map(|name| name.as_str().into()).collect();
        let Self { has_numeric_id, differs_from_id, differs_from_integer_id, .. } = *self;
        tuple::pack(&(VERSION, has_numeric_id, differs_from_id, differs_from_integer_id, names))
    }

    pub(crate) fn names(&self) -> &[String] {
        &self.names
    }

    /// Returns whether a name is new, fits, and is valid for a column.
    pub(crate) fn accepts(&self, name: &str) -> bool {
        !self.known.contains(name)
            && self.names.len() < FIELD_COLUMNS_MAX + usize::from(self.known.contains("id"))
            && is_column_name(name)
    }

    pub(crate) fn add(&mut self, name: &str) {
        if self.accepts(name) {
            self.known.insert(name.to_owned());
            self.names.push(name.to_owned());
        }
    }
}

pub(crate) fn is_column_name(name: &str) -> bool {
    (1..=FIELD_COLUMN_BYTES_MAX).contains(&name.len()) && !name.contains('\0')
}

/// Parses an id that is an integer in its shortest form.
pub(crate) fn integer_id(id: &str) -> Option<i64> {
    id.parse::<i64>().ok().filter(|integer| integer.to_string() == id)
}
