//! A handle's view of a collection: one generation of its metadata.

use std::sync::OnceLock;

use aspen_core::runtime::boxed;
use aspen_txn::{Database, Transaction};
use serde_json::Value;

use super::codec::{Body, DocumentCodec};
use super::field_recorder::FieldRecorder;
use super::metadata::Metadata;
use super::schema::{InvalidSchema, Schema};
use super::{DOCUMENT_BYTES_MAX, DocumentError, DocumentId, shape};
use crate::index::{self, Change, IndexError, Intent, Opening};
use crate::models::field_list::FieldList;
use crate::subspace::Subspace;

/// The most attempts to open a collection while its options are being changed.
const OPEN_ATTEMPTS_MAX: u32 = 10;

/// A collection as defined by one generation of its metadata.
pub(crate) struct OpenedCollection {
    pub(crate) metadata: Metadata,
    /// Compiled for the first write, so that no schema delays or blocks a read.
    schema: OnceLock<Result<Option<Schema>, InvalidSchema>>,
    pub(super) fields: FieldRecorder,
    pub(crate) records: index::Collection<DocumentCodec>,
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
        let keys = [Metadata::key(subspace)?, FieldList::key(subspace)?];
        let opening = Opening { intent, owner: Some(keys[0].clone()) };
        let mut attempt = 1;
        loop {
            let mut stored = database.run(async |tx| tx.get_many(&keys).await).await?.into_iter();
            let metadata = Metadata::from_stored(subspace, stored.next().flatten())?;
            let fields = FieldRecorder::new(keys[1].clone(), stored.next().flatten());
            let schema = OnceLock::new();
            match index::Collection::open_with(&opening, database, subspace, metadata.definition()?)
                .await
            {
                // The metadata was changed in between.
                Err(error) if is_outdated(&error) && attempt < OPEN_ATTEMPTS_MAX => attempt += 1,
                records => return Ok(Self { metadata, schema, fields, records: records? }),
            }
        }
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
        let (before, all) = self.records.prepare(tx, changes).await?;
        if !condition(&before) {
            return Ok(before);
        }
        // In between, so that a refused document adds no field and an error writes no document.
        self.fields.record(self.records.database(), writes).await?;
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
