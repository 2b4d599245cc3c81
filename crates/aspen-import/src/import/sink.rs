//! The destination of an import.

use std::sync::Arc;

use aspen_core::{ErrorKind, KeyValueStore};
use aspen_layers::PlainWrites;
use aspen_layers::document::{Collection, DocumentError, DocumentId};
use aspen_txn::TransactionError;
use serde_json::Value as Json;

use super::Item;
use super::pipeline::set_all;
use crate::ImportError;

/// The destination of an import: the keys of a store, or a collection.
#[derive(Clone)]
pub(super) enum Sink {
    Keys(Arc<dyn KeyValueStore>),
    Documents(Collection),
}

impl Sink {
    /// Writes the items; `lines` names their place in errors.
    pub(super) async fn write(&self, items: Vec<Item>, lines: String) -> Result<(), ImportError> {
        let (mut pairs, mut documents) = (Vec::new(), Vec::new());
        for item in items {
            match item {
                Item::Pair(key, value) => pairs.push((key, value)),
                Item::Document(id, document, line) => documents.push((line, (id, document))),
            }
        }
        match self {
            Self::Keys(store) => {
                let mut writes = PlainWrites::default();
                pairs.iter().try_for_each(|(key, _)| writes.add(key))?;
                writes.check(&**store).await?;
                set_all(&**store, pairs).await.map_err(|error| ImportError::from(error).at(lines))
            }
            Self::Documents(collection) => write_documents(collection, documents, lines).await,
        }
    }
}

/// Writes documents, in one transaction if possible. A batch that exceeds the limits of one, or in
/// which a document cannot be written, is halved: the documents before a bad one are written, and
/// the error names it.
async fn write_documents(
    collection: &Collection,
    documents: Vec<(u64, (DocumentId, Json))>,
    lines: String,
) -> Result<(), ImportError> {
    let (numbers, documents): (Vec<u64>, Vec<_>) = documents.into_iter().unzip();
    let database = collection.database();
    let mut open: Vec<_> = std::iter::once(0..documents.len()).collect();
    while let Some(part) = open.pop() {
        let of_part = &documents[part.clone()];
        match database.run(async |tx| collection.upsert_many(&tx, of_part).await).await {
            Ok(()) => {}
            Err(error) if may_succeed_in_parts(&error) => {
                let middle = part.start + part.len() / 2;
                match part.len() {
                    1 => return Err(ImportError::from(error).at_line(numbers[part.start])),
                    _ => open.extend([middle..part.end, part.start..middle]),
                }
            }
            Err(error) => return Err(ImportError::from(error).at(lines)),
        }
    }
    Ok(())
}

/// Whether the error may concern a single document, or the size of the batch.
fn may_succeed_in_parts(error: &DocumentError) -> bool {
    match error {
        DocumentError::NoCollection { .. } => false,
        DocumentError::Transaction(error) => matches!(error, TransactionError::Invalid(_)),
        error => matches!(error.kind(), ErrorKind::Invalid | ErrorKind::Conflict),
    }
}
