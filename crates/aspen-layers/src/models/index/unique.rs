//! Uniqueness checks of unique indexes.
//!
//! The key of a unique entry does not contain the record's key. So two records with the same value
//! need the same entry, and of two concurrent transactions that write it only one commits.

use std::collections::BTreeMap;

use aspen_core::{Key, Value, runtime};
use aspen_txn::Transaction;

use super::buffered_writes::BufferedWrites;
use super::entry::{IndexEntry, display_key};
use super::keys::packed;
use super::write::EntryDiff;
use super::{Codec, IndexDefinition, IndexError, Reader};
use crate::models::document_layout::integer_of;
use crate::subspace::Subspace;
use crate::tuple::{Element, Tuple};

/// The check of changed entries against a unique index.
pub(crate) struct UniqueCheck<'a, C: Codec> {
    definition: &'a IndexDefinition<C>,
    entries: &'a Subspace,
}

impl<'a, C: Codec> UniqueCheck<'a, C> {
    pub(crate) fn new(definition: &'a IndexDefinition<C>, entries: &'a Subspace) -> Self {
        Self { definition, entries }
    }

    /// Adds the changes of entries to `writes`, unless a new entry belongs to another record
    /// already. `found` must include the result of [`read_entries`] for the keys of `diffs`.
    pub(crate) fn check<'d>(
        &self,
        found: &mut BTreeMap<Key, Value>,
        diffs: impl Iterator<Item = &'d EntryDiff> + Clone,
        writes: &mut BufferedWrites,
    ) -> Result<(), IndexError> {
        for (key, value) in diffs.clone().flat_map(|it| &it.removed) {
            // While the index is being built, the stored entry may belong to another record, since
            // this one was never indexed.
            if self.is_same(key, found.get(key), value)? {
                found.remove(key);
                writes.deletes.push(key.clone());
            }
        }
        for (key, value) in diffs.flat_map(|it| &it.added) {
            if let Some(other) = found.get(key)
                && !self.is_same(key, Some(other), value)?
            {
                return Err(self.not_unique(key, value, other));
            }
            found.insert(key.clone(), value.clone());
            writes.sets.push((key.clone(), value.clone()));
        }
        Ok(())
    }

    /// Whether the stored entry belongs to the same record as another value for its key.
    fn is_same(&self, key: &Key, found: Option<&Value>, value: &Value) -> Result<bool, IndexError> {
        let Some(found) = found else { return Ok(false) };
        Ok(packed(&self.owner(key, found)?)? == packed(&self.owner(key, value)?)?)
    }

    fn owner(&self, key: &Key, value: &Value) -> Result<C::Key, IndexError> {
        Ok(IndexEntry::decode(self.entries, self.definition.columns.len(), key, value)?.key)
    }

    fn not_unique(&self, key: &Key, value: &Value, other: &Value) -> IndexError {
        let owner = |value| self.owner(key, value).map(|key| display_key(&key));
        let shown = |all: Tuple| Tuple::from_iter(all.into_elements().into_iter().map(as_number));
        let values = self.entries.unpack::<Tuple>(key).map(|tuple| shown(tuple).to_string());
        IndexError::NotUnique {
            index: self.definition.name.clone(),
            values: values.unwrap_or_default(),
            key: owner(value).unwrap_or_default(),
            other: owner(other).unwrap_or_default(),
        }
    }
}

/// Returns the number that a document's index form stands for, or any other element unchanged.
fn as_number(form: Element) -> Element {
    let Element::Tuple(tuple) = &form else { return form };
    match (integer_of(tuple), tuple.elements()) {
        (Some(integer), _) => integer.into(),
        (None, [float @ Element::Double(_)]) => float.clone(),
        _ => form,
    }
}

/// Reads entries of any number of unique indexes together. Returns those that exist.
pub(crate) async fn read_entries(
    tx: &Transaction,
    keys: Vec<Key>,
) -> Result<BTreeMap<Key, Value>, IndexError> {
    let reader = if runtime::planted("unique-check-racing") {
        Reader::from(&tx.snapshot())
    } else {
        Reader::from(tx)
    };
    let values = reader.get_in_batches(&keys).await?;
    Ok(keys.into_iter().zip(values).filter_map(|(key, value)| Some((key, value?))).collect())
}
