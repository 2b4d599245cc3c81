//! Dry runs of imports.

use aspen_layers::document::tabular::TableSchema;
use aspen_txn::Database;

use super::prepared::{PreparedImport, prepare};
use super::{explain_lines, forward};
use crate::import::{self, CheckedInput, Item, Position};
use crate::reader::blocking;
use crate::{ImportError, ImportObserver, ImportSettings, ImportStage};

const PREVIEW_RECORDS: usize = 10;

/// The result of a dry run.
#[derive(Debug)]
#[non_exhaustive]
pub struct ImportPreview {
    /// The totals that an import would reach.
    pub end: Position,
    /// Records that would overwrite an earlier one of the input.
    pub replaced: u64,
    /// The first ten records.
    pub first: Vec<Item>,
    /// The columns, if a table is imported as documents.
    pub schema: Option<TableSchema>,
}

/// Reads a file as [`crate::import_file`] does, and writes nothing.
///
/// # Errors
/// If the settings or the input are invalid, or a read fails.
pub async fn preview_file(
    database: &Database,
    mut settings: ImportSettings,
    observer: &ImportObserver,
) -> Result<ImportPreview, ImportError> {
    if settings.resume.is_some() {
        return Err(ImportError::Invalid("a preview cannot resume an import".to_owned()));
    }
    let PreparedImport { input, options, .. } =
        Box::pin(prepare(database, &mut settings, observer)).await?;
    let read = move |observer: &ImportObserver| {
        observer.start(ImportStage::Check, input.file_bytes);
        let mut replaced = 0;
        let CheckedInput { end, first } =
            import::check(input.source, &options, Some(PREVIEW_RECORDS), &mut |event| {
                forward(&event, observer, &mut replaced);
                Ok(())
            })?;
        let schema = options.documents.and_then(|import| Some(import.table?.schema));
        Ok(ImportPreview { end, replaced, first, schema })
    };
    blocking(observer, read).await.map_err(|error| explain_lines(error, settings.format))
}
