//! Adds the fields of written documents to their collection's [`FieldList`].
//!
//! A field is committed before its first document, so every snapshot lists the fields of its
//! documents. That takes a separate transaction, so that writers do not conflict over the list.

use std::borrow::Cow;
use std::sync::Arc;

use aspen_core::runtime::boxed;
use aspen_core::{Key, Value};
use aspen_txn::{Database, Transaction};
use parking_lot::Mutex;
use serde_json::Value as Json;

use super::DocumentError;
use super::opened::DocumentWrite;
use crate::models::field_list::{FieldList, integer_id};
use crate::subspace::Subspace;

pub(super) struct FieldRecorder {
    key: Key,
    /// A committed version of the list, if there is one. It only grows within a generation.
    committed: Mutex<Option<Arc<FieldList>>>,
}

impl FieldRecorder {
    /// Gives a new collection an empty list.
    pub(super) fn create_in(tx: &Transaction, subspace: &Subspace) -> Result<(), DocumentError> {
        Ok(tx.set(FieldList::key(subspace)?, Value::new(FieldList::default().encode()?)?)?)
    }

    pub(super) fn new(key: Key, stored: Option<Value>) -> Self {
        Self { key, committed: Mutex::new(stored.and_then(FieldList::decode).map(Arc::new)) }
    }

    /// Returns whether a stored list is the one that this handle last saw.
    pub(super) fn knows(&self, stored: Option<Value>) -> bool {
        self.committed.lock().as_deref() == stored.and_then(FieldList::decode).as_ref()
    }

    /// Returns whether the field `id` is known not to tell a document's id.
    pub(super) fn has_unrelated_ids(&self) -> bool {
        let committed = self.committed.lock();
        committed.as_ref().is_none_or(|list| list.differs_from_id && list.differs_from_integer_id)
    }

    /// Returns whether this handle knows that a document has had a top-level field.
    pub(super) fn has_seen(&self, field: &str) -> bool {
        let committed = self.committed.lock();
        committed.as_ref().is_some_and(|list| list.names().iter().any(|name| name == field))
    }

    /// Returns whether the writes have a field that is new to this handle.
    pub(super) fn lacks(&self, writes: &[DocumentWrite<'_>]) -> bool {
        let committed = self.committed.lock().clone();
        committed.is_some_and(|list| matches!(extended(&list, writes), Cow::Owned(_)))
    }

    #[boxed]
    pub(super) async fn record(
        &self,
        database: &Database,
        writes: &[DocumentWrite<'_>],
    ) -> Result<(), DocumentError> {
        let extend = async |tx: Transaction| {
            let Some(mut list) = tx.get(&self.key).await?.and_then(FieldList::decode) else {
                return Ok::<_, DocumentError>(None);
            };
            if let Cow::Owned(longer) = extended(&list, writes) {
                tx.set(self.key.clone(), Value::new(longer.encode()?)?)?;
                list = longer;
            }
            Ok(Some(Arc::new(list)))
        };
        let committed = database.run(extend).await?;
        *self.committed.lock() = committed;
        Ok(())
    }
}

/// Returns the list with the fields of the writes, borrowed if it has them already.
fn extended<'a>(list: &'a FieldList, writes: &[DocumentWrite<'_>]) -> Cow<'a, FieldList> {
    let mut list = Cow::Borrowed(list);
    for write in writes {
        if let DocumentWrite::Insert(id, document) | DocumentWrite::Put(id, document) = write {
            add_document(&mut list, id.as_str(), document);
        }
    }
    list
}

pub(super) fn add_document(list: &mut Cow<'_, FieldList>, id: &str, document: &Json) {
    let Some(fields) = document.as_object() else { return };
    let id_fields = || fields.iter().filter(|(name, _)| name.eq_ignore_ascii_case("id"));
    // Keeps the column in front if a later document has the field.
    if list.names().is_empty() && id_fields().next().is_none() {
        list.to_mut().add("id");
    }
    for name in fields.keys() {
        if list.accepts(name) {
            list.to_mut().add(name);
        }
    }
    for (_, field) in id_fields() {
        if (field.is_number() || field.is_boolean()) && !list.has_numeric_id {
            list.to_mut().has_numeric_id = true;
        }
        if field != id && !list.differs_from_id {
            list.to_mut().differs_from_id = true;
        }
        let is_integer_id = integer_id(id).map_or(field == id, |integer| field == integer);
        if !is_integer_id && !list.differs_from_integer_id {
            list.to_mut().differs_from_integer_id = true;
        }
    }
}
