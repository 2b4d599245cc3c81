//! Adds the fields of written documents to their collection's [`FieldList`].
//!
//! A field is committed before its first document, so every snapshot lists the fields of its
//! documents. That takes a separate transaction, so that writers do not conflict over the list.

use std::borrow::Cow;
use std::sync::Arc;

use aspen_core::{Key, Value};
use aspen_txn::{Database, Transaction};
use parking_lot::Mutex;

use super::DocumentError;
use super::opened::DocumentWrite;
use crate::boxed::boxed;
use crate::models::field_list::{FieldList, integer_id};
use crate::subspace::Subspace;

pub(super) struct FieldRecorder {
    key: Key,
    /// A committed version of the list, which only grows. `None` if the collection has no list.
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

    /// Makes no request unless a field is new to this handle.
    pub(super) async fn record(
        &self,
        database: &Database,
        writes: &[DocumentWrite<'_>],
    ) -> Result<(), DocumentError> {
        let committed = self.committed.lock().clone();
        if committed.is_some_and(|list| matches!(extended(&list, writes), Cow::Owned(_))) {
            self.extend(database, writes).await?;
        }
        Ok(())
    }

    #[boxed]
    async fn extend(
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
        let (DocumentWrite::Insert(id, document) | DocumentWrite::Put(id, document)) = write else {
            continue;
        };
        for (name, field) in document.as_object().into_iter().flatten() {
            if list.accepts(name) {
                list.to_mut().add(name);
            }
            if !name.eq_ignore_ascii_case("id") {
                continue;
            }
            let is_id = field == id.as_str();
            if !is_id && !list.differs_from_id {
                list.to_mut().differs_from_id = true;
            }
            let is_integer_id = integer_id(id.as_str()).map_or(is_id, |integer| field == integer);
            if !is_integer_id && !list.differs_from_integer_id {
                list.to_mut().differs_from_integer_id = true;
            }
        }
    }
    list
}
