//! Prepares the collection and its indexes for an import of documents.

use std::sync::Arc;

use aspen_core::MemoryStore;
use aspen_layers::Namespace;
use aspen_layers::document::tabular::FieldSurvey;
use aspen_layers::document::{
    Collection, CollectionOptions, Collections, DocumentError, DocumentIndex, FieldPath,
};
use aspen_layers::query::Query;
use aspen_txn::Database;

use crate::import::{DocumentRows, find_column};
use crate::{ImportError, ImportSettings};

/// The number of existing documents that show which fields are text.
const EXISTING_SAMPLE: usize = 100;

/// Opens the collection. An empty one in memory stands in for one that does not exist yet, so that
/// an input that is refused creates nothing.
pub(super) async fn open_for_checks(
    database: &Database,
    namespace: &Namespace,
    path: &str,
) -> Result<Collection, ImportError> {
    let collections = Collections::in_namespace(namespace);
    let resolved = collections.resolve(database, path_segments(path)).await?;
    match collections.open(database, resolved).await {
        Err(DocumentError::NoCollection { .. }) => {
            create(&Database::new(Arc::new(MemoryStore::new())), namespace, path).await
        }
        opened => Ok(opened?),
    }
}

pub(super) async fn create(
    database: &Database,
    namespace: &Namespace,
    path: &str,
) -> Result<Collection, ImportError> {
    let (collections, options) =
        (Collections::in_namespace(namespace), CollectionOptions::default());
    let path = collections.resolve(database, path_segments(path)).await?;
    Ok(Box::pin(collections.create_or_open(database, path, options)).await?)
}

/// The names of a collection's path.
pub fn path_segments(path: &str) -> Vec<&str> {
    path.split('/').filter(|name| !name.is_empty()).collect()
}

pub(super) async fn existing_fields(collection: &Collection) -> Result<FieldSurvey, ImportError> {
    let mut fields = FieldSurvey::default();
    for document in collection.find_page(Query::default(), EXISTING_SAMPLE, None).await?.documents {
        fields.add(document.id(), &document.value()?)?;
    }
    Ok(fields)
}

/// Returns the indexes of `--index`, each named after its field.
pub(super) fn indexes(
    settings: &ImportSettings,
    collection: &Collection,
    table: Option<&DocumentRows>,
) -> Result<Vec<DocumentIndex>, ImportError> {
    let index = |field: &String| {
        let mut path = field.clone();
        if let Some(table) = table {
            let names: Vec<_> = table.schema.columns().map(|(name, _)| name).collect();
            let name =
                names[find_column(&names, "--index", field).map_err(ImportError::Invalid)?];
            path = format!("['{name}']");
        }
        let index = DocumentIndex::new(field).field(FieldPath::new(&path)?.to_string());
        if collection.options().indexes.iter().any(|other| other.name == *field && *other != index)
        {
            return Err(ImportError::Invalid(format!(
                "index {field} already exists with another definition"
            )));
        }
        Ok(index)
    };
    settings.index.iter().map(index).collect()
}
