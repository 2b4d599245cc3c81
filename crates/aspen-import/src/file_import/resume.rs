//! Loads and verifies the state of an interrupted import.

use std::path::Path;
use std::sync::Arc;

use aspen_core::{Consistency, Key, KeyValueStore, ReadError, ReadRequest};
use aspen_layers::document::DocumentId;

use crate::import::{Checkpoint, ChosenColumns, DocumentCheckpoint, DocumentImport, LineIds};
use crate::{ImportError, ImportSettings, text};

/// How many characters of a key an error shows.
const SHOWN_CHARS: usize = 80;

/// Returns the state of an earlier run with the same settings, or a new one.
pub(super) fn checkpoint(settings: &ImportSettings) -> Result<Checkpoint, ImportError> {
    let new =
        Checkpoint::new(settings.format.records()?, &settings.prefix).of_cluster(settings.cluster);
    let values =
        &[settings.value_column.clone(), settings.type_flags(), settings.reading.flags()].concat();
    let mut new = new.of_columns(ChosenColumns { key: settings.key_column.as_deref(), values });
    if let Some(collection) = &settings.collection {
        new = new.of_documents(document_checkpoint(collection, settings)?);
    }
    match &settings.resume {
        Some(path) => Checkpoint::load(path, new),
        None => Ok(new),
    }
}

fn document_checkpoint(
    collection: &str,
    settings: &ImportSettings,
) -> Result<DocumentCheckpoint, ImportError> {
    if settings.format.records()?.is_raw() {
        return Err(ImportError::Invalid(
            "--collection requires --format jsonl, json, csv or tsv".to_owned(),
        ));
    }
    let line_ids = LineIds::generate().to_hex();
    let (collection, id_field) = (collection.to_owned(), settings.id_field.clone());
    let namespace_hex = text::hex(&settings.namespace.join([]));
    Ok(DocumentCheckpoint { namespace_hex, collection, id_field, line_ids })
}

/// Checks that the store still has what the state file calls written: the rest of the input alone
/// would leave an emptied store with a part of it.
pub(super) async fn check_written(
    store: &Arc<dyn KeyValueStore>,
    documents: Option<&DocumentImport>,
    checkpoint: &Checkpoint,
    path: &Path,
) -> Result<(), ImportError> {
    let Some(name) = checkpoint.last_name() else { return Ok(()) };
    let is_there = match documents {
        Some(DocumentImport { collection, .. }) => {
            let id = DocumentId::new(String::from_utf8_lossy(&name))?;
            collection.get(&collection.snapshot().await?, &id).await?.is_some()
        }
        None => {
            let key = Key::new(name.clone()).map_err(|e| ImportError::Invalid(e.to_string()))?;
            let request = ReadRequest { keys: vec![key], consistency: Consistency::Linearizable };
            match store.read(request).await {
                Ok(reply) => reply.values.iter().all(Option::is_some),
                // A ticket that may only write cannot tell.
                Err(ReadError::Denied(_)) => true,
                Err(error) => return Err(error.into()),
            }
        }
    };
    match is_there {
        true => Ok(()),
        false => Err(ImportError::Invalid(format!(
            "{0} records {1} as imported, but the store does not have it; remove {0}, or use \
             another state file, to import everything",
            path.display(),
            text::excerpt(&name, SHOWN_CHARS)
        ))),
    }
}
