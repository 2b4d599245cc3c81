//! Opens the input of an import, and detects how it is written.

use super::ImportSettings;
use crate::ImportError;
use crate::dialect::{Dialect, DialectRequest};
use crate::format::Format;
use crate::import::{ChosenColumns, Columns, DocumentImport, ImportOptions, Position};
use crate::reader::Input;

/// Returns the input, the options of its import, and how it is read.
pub(super) fn open(
    settings: &ImportSettings,
    input: Input,
    documents: Option<DocumentImport>,
    done: Position,
) -> Result<(Input, ImportOptions, Dialect), ImportError> {
    let format = settings.format.records()?;
    let has_columns = settings.key_column.is_some() || !settings.value_column.is_empty();
    if (settings.separator.is_some() || settings.trim || has_columns) && !format.is_table() {
        let flags =
            if has_columns { "--key-column and --value-column" } else { "--separator and --trim" };
        return Err(ImportError::Invalid(format!("{flags} require --format csv or tsv")));
    }
    let has_types = documents.is_some() && format.is_table();
    if !has_types && documents.is_some() && (settings.header || !settings.type_flags().is_empty()) {
        let detail = "--header, --type, --null and the decimal marks require --format csv or tsv";
        return Err(ImportError::Invalid(detail.to_owned()));
    }
    let request = DialectRequest {
        file: &settings.file,
        format,
        options: &settings.reading,
        separator: settings.separator,
        is_trimmed: settings.trim,
        is_named: settings.header || has_types || !settings.reading.columns.is_empty(),
        is_for_documents: has_types,
        is_lenient: settings.skip_bad > 0 || !settings.value_column.is_empty(),
    };
    let (input, mut dialect) = request.detect(input)?;
    let (columns, warnings) = columns(settings, &input, &dialect).map_err(ImportError::Invalid)?;
    dialect.warnings.extend(warnings);
    let options = ImportOptions {
        format,
        layout: dialect.layout,
        has_header: dialect.has_header,
        columns,
        prefix: settings.prefix.clone(),
        documents,
        batch_records_max: settings.batch as usize,
        in_flight_max: settings.in_flight as usize,
        skip_bad_max: settings.skip_bad,
        keep_last: settings.keep_last,
        done,
    };
    Ok((input, options, dialect))
}

/// Decides the columns of a table from its header or its first rows.
fn columns(
    settings: &ImportSettings,
    input: &Input,
    dialect: &Dialect,
) -> Result<(Columns, Vec<String>), String> {
    if settings.collection.is_some() || !settings.format.records().is_ok_and(Format::is_table) {
        return Ok(Default::default());
    }
    let chosen =
        ChosenColumns { key: settings.key_column.as_deref(), values: &settings.value_column };
    match &dialect.names {
        Some(Ok(names)) => Columns::named(names, chosen),
        // An unreadable header matters only if it has to name columns.
        Some(Err(error)) if chosen.key.is_some() || !chosen.values.is_empty() => Err(error.clone()),
        None if dialect.has_header => Ok(Default::default()),
        None if !settings.reading.no_header && dialect.has_unexpected_header(input) => {
            Err("the first row looks like a header; pass --header, or else --no-header".to_owned())
        }
        _ => Columns::unnamed(input.rows(dialect.layout), chosen),
    }
}
