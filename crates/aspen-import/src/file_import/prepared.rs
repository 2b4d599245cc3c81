//! Decides how an input is read, before anything is written.

use aspen_layers::Namespace;
use aspen_layers::document::{DocumentIndex, FieldPath};
use aspen_txn::Database;

use super::open::open;
use super::{documents, resume, survey};
use crate::import::{Checkpoint, DocumentCheckpoint, DocumentImport, ImportOptions, LineIds};
use crate::reader::{Input, blocking};
use crate::{ImportError, ImportObserver, ImportSettings};

pub(super) struct PreparedImport {
    pub(super) input: Input,
    pub(super) options: ImportOptions,
    pub(super) checkpoint: Checkpoint,
    pub(super) indexes: Vec<DocumentIndex>,
}

/// Opens the input, resolves `settings.format`, and reports the warnings about the layout.
pub(super) async fn prepare(
    database: &Database,
    settings: &mut ImportSettings,
    observer: &ImportObserver,
) -> Result<PreparedImport, ImportError> {
    settings.validate()?;
    let (format, input) =
        blocking(&*settings, |settings| settings.format.open(&settings.file, &settings.reading))
            .await?;
    settings.format = format;
    let checkpoint = blocking(&*settings, resume::checkpoint).await?;
    let is_table = format.records()?.is_table();
    let import = match checkpoint.documents() {
        Some(saved) => Some(document_import(database, &settings.namespace, saved, is_table).await?),
        None => None,
    };
    let existing = match &import {
        Some(import) if is_table => Some(documents::existing_fields(&import.collection).await?),
        _ => None,
    };
    let observer = observer.clone();
    let read = move |settings: &ImportSettings| {
        let (input, mut options, dialect) = open(settings, input, import, checkpoint.done)?;
        observer.warn(&dialect.warnings);
        let mut indexes = Vec::new();
        if let Some(import) = &mut options.documents {
            if let Some(existing) = existing {
                import.table =
                    Some(survey::survey(settings, &input, &dialect, &existing, &observer)?);
            }
            indexes = documents::indexes(settings, &import.collection, import.table.as_ref())?;
        }
        Ok(PreparedImport { input, options, checkpoint, indexes })
    };
    blocking(&*settings, read).await
}

async fn document_import(
    database: &Database,
    namespace: &Namespace,
    documents: &DocumentCheckpoint,
    is_table: bool,
) -> Result<DocumentImport, ImportError> {
    let DocumentCheckpoint { collection, id_field, line_ids, .. } = documents;
    let id_field = id_field.as_deref().filter(|_| !is_table).map(FieldPath::new).transpose()?;
    let damaged = || ImportError::Invalid("the state file's line_ids are damaged".to_owned());
    let line_ids = LineIds::parse(line_ids).ok_or_else(damaged)?;
    let collection = documents::open_for_checks(database, namespace, collection).await?;
    Ok(DocumentImport { collection, id_field, line_ids, table: None, kinds: Default::default() })
}
