//! A handle's view of a collection: one generation of its metadata.

use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;

use aspen_core::runtime::boxed;
use aspen_txn::{Database, Transaction};
use futures_util::TryStreamExt;
use serde_json::Value;

use super::codec::{Body, DocumentCodec};
use super::field_recorder::FieldRecorder;
use super::metadata::{Metadata, TuplesByIndex};
use super::schema::{InvalidSchema, Schema};
use super::{DOCUMENT_BYTES_MAX, DocumentError, DocumentId, shape};
use crate::index::{self, Change, IndexError, Intent, Opening};
use crate::models::declared::Declared;
use crate::models::field_list::FieldList;
use crate::query::Query;
use crate::subspace::Subspace;

/// The most attempts to open a collection while its options are being changed.
const OPEN_ATTEMPTS_MAX: u32 = 10;

/// The documents that show whether an index of Aspen 0.1 has a path through an array.
const ARRAY_SAMPLE_DOCUMENTS: u64 = 200;

/// A collection as defined by one generation of its metadata.
pub(crate) struct OpenedCollection {
    pub(crate) metadata: Metadata,
    pub(super) declared: Declared,
    pub(super) tuples: TuplesByIndex,
    /// Compiled for the first write, so that no schema delays or blocks a read.
    schema: OnceLock<Result<Option<Schema>, InvalidSchema>>,
    pub(super) fields: FieldRecorder,
    pub(crate) records: index::Collection<DocumentCodec>,
    /// Whether the times that an order has last met had no zone.
    pub(super) has_local_times: AtomicBool,
}

/// A write of one document.
pub(crate) enum DocumentWrite<'a> {
    Insert(&'a DocumentId, &'a Value),
    Put(&'a DocumentId, &'a Value),
    Delete(&'a DocumentId),
}

/// Decides by the previous documents whether writes are made.
pub(crate) type Condition<'a> = dyn Fn(&[Option<Body>]) -> bool + Sync + 'a;

impl OpenedCollection {
    #[boxed]
    pub(crate) async fn newest(
        intent: Intent,
        database: &Database,
        subspace: &Subspace,
    ) -> Result<Self, DocumentError> {
        let keys = [Metadata::key(subspace)?, FieldList::key(subspace)?, Declared::key(subspace)?];
        let opening = Opening { intent, owner: Some(keys[0].clone()) };
        let mut attempt = 1;
        loop {
            let mut stored = database.run(async |tx| tx.get_many(&keys).await).await?.into_iter();
            let metadata = Metadata::from_stored(subspace, stored.next().flatten())?;
            let fields = FieldRecorder::new(keys[1].clone(), stored.next().flatten());
            let stored = Declared::decode(stored.next().flatten())?;
            let is_unchecked = stored.is_none() && !metadata.options.indexes.is_empty();
            let (declared, schema) = (stored.unwrap_or_default(), OnceLock::new());
            let (definition, tuples) = metadata.definition(&declared)?;
            let records = match index::Collection::open_with(
                &opening, database, subspace, definition,
            )
            .await
            {
                // The metadata was changed in between.
                Err(error) if is_outdated(&error) && attempt < OPEN_ATTEMPTS_MAX => {
                    attempt += 1;
                    continue;
                }
                records => records?,
            };
            let has_local_times = AtomicBool::default();
            let mut opened =
                Self { metadata, declared, tuples, schema, fields, records, has_local_times };
            if is_unchecked && intent != Intent::Inspect {
                let is_stored = opened.find_spoiled_indexes(subspace).await?;
                // Open it again, so that those indexes go on taking arrays.
                if is_stored && !opened.declared.spoiled.is_empty() && attempt < OPEN_ATTEMPTS_MAX {
                    attempt += 1;
                    continue;
                }
            }
            return Ok(opened);
        }
    }

    /// Returns whether the result could be stored.
    #[boxed]
    async fn find_spoiled_indexes(&mut self, subspace: &Subspace) -> Result<bool, DocumentError> {
        let first = Query::all().limit(ARRAY_SAMPLE_DOCUMENTS);
        let mut documents = self.records.find(&self.records.snapshot().await?, first).await?;
        while let Some(((id,), body)) = documents.try_next().await? {
            for (name, tuples) in &self.tuples {
                if !self.declared.spoiled.contains(name) && tuples.overlooks_array(&id, &body) {
                    self.declared.spoiled.push(name.clone());
                }
            }
        }
        let store = async |tx: Transaction| {
            let is_same = Metadata::read(&tx, subspace).await? == self.metadata;
            match is_same && tx.get(&Declared::key(subspace)?).await?.is_none() {
                true => self.declared.write(&tx, subspace),
                false => Ok(()),
            }
        };
        // A client that cannot write looks again at its next open.
        Ok(self.records.database().run(store).await.is_ok())
    }

    #[boxed]
    pub(crate) async fn write(
        &self,
        tx: &Transaction,
        writes: &[DocumentWrite<'_>],
        condition: &Condition<'_>,
    ) -> Result<Vec<Option<Body>>, DocumentError> {
        let changes = writes.iter().map(|write| {
            Ok(match write {
                DocumentWrite::Insert(id, document) => {
                    Change::Insert(id.key(), self.body(document)?)
                }
                DocumentWrite::Put(id, document) => Change::Put(id.key(), self.body(document)?),
                DocumentWrite::Delete(id) => Change::Delete(id.key()),
            })
        });
        let changes = changes.collect::<Result<Vec<_>, DocumentError>>()?;
        let has_new_field = self.fields.lacks(writes);
        if has_new_field {
            tx.stop_guessing();
        }
        let (before, all) = self.records.prepare(tx, changes).await?;
        if !condition(&before) {
            return Ok(before);
        }
        // In between, so that a refused document adds no field and an error writes no document.
        if has_new_field {
            self.fields.record(self.records.database(), writes).await?;
        }
        self.records.write(tx, all).await?;
        Ok(before)
    }

    /// Checks a document, and encodes it.
    pub(crate) fn body(&self, document: &Value) -> Result<Body, DocumentError> {
        shape::check(document)?;
        let body = Body::of(document.clone());
        let bytes = body.text().len();
        if bytes > DOCUMENT_BYTES_MAX {
            return Err(DocumentError::TooLarge { bytes });
        }
        shape::check_numbers(body.text())?;
        shape::count_names(body.text())?;
        let schema = self.schema.get_or_init(|| self.metadata.schema());
        if let Some(schema) = schema.as_ref().map_err(Clone::clone)? {
            schema.check(document, bytes)?;
        }
        Ok(body)
    }
}

/// Whether the metadata has to be read again. `NoCollection` may also mean that the collection was
/// dropped, which reading the metadata shows.
pub(crate) fn is_outdated(error: &IndexError) -> bool {
    matches!(
        error,
        IndexError::OtherGeneration { .. }
            | IndexError::UnknownIndex { .. }
            | IndexError::NoCollection { .. }
    )
}
