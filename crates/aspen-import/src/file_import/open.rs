//! Opens the input of an import, and detects how it is written.

use super::ImportSettings;
use crate::ImportError;
use crate::format::Format;
use crate::import::{ChosenColumns, Columns, DocumentImport, ImportOptions, Position};
use crate::reader::{Content, FoundRecord, Input, Layout, TableStyle, is_spaced};

pub(super) fn chosen_columns(settings: &ImportSettings) -> ChosenColumns<'_> {
    ChosenColumns { key: settings.key_column.as_deref(), values: &settings.value_column }
}

/// Returns the input, the options of its import, and warnings about how it is read.
pub(super) fn open(
    settings: &ImportSettings,
    mut input: Input,
    documents: Option<DocumentImport>,
    done: Position,
) -> Result<(Input, ImportOptions, Vec<String>), ImportError> {
    let format = settings.format.records()?;
    let has_columns = settings.key_column.is_some() || !settings.value_column.is_empty();
    if (settings.separator.is_some() || settings.trim || has_columns) && !format.is_table() {
        let flags =
            if has_columns { "--key-column and --value-column" } else { "--separator and --trim" };
        return Err(ImportError::Invalid(format!("{flags} require --format csv or tsv")));
    }
    let has_types = documents.is_some() && format.is_table();
    if has_types {
        input = input.with_full_sample()?;
    } else if documents.is_some() && (settings.header || !settings.type_flags().is_empty()) {
        let detail = "--header, --type, --null and the decimal marks require --format csv or tsv";
        return Err(ImportError::Invalid(detail.to_owned()));
    }
    let settings = &ImportSettings { header: settings.header || has_types, ..settings.clone() };
    let layout = format.layout(&input, settings.separator, settings.trim);
    let unclear = |what| ImportError::Invalid(format!("{}: {what}", settings.file.display()));
    let (layout, spaces) = without_habits(settings, &input, layout.map_err(unclear)?);
    let (columns, mut warnings) =
        columns(settings, &input, layout).map_err(ImportError::Invalid)?;
    warnings.extend(spaces.map(str::to_owned));
    let options = ImportOptions {
        format,
        layout,
        // In JSON every record names its fields.
        has_header: settings.header && format != Format::Jsonl,
        columns,
        prefix: settings.prefix.clone(),
        documents,
        batch_records_max: settings.batch as usize,
        in_flight_max: settings.in_flight as usize,
        skip_bad_max: settings.skip_bad,
        done,
    };
    Ok((input, options, warnings))
}

/// Ignores spaces behind every separator if the names have them too, and warns either way.
fn without_habits(
    settings: &ImportSettings,
    input: &Input,
    layout: Layout,
) -> (Layout, Option<&'static str>) {
    match layout {
        Layout::Table(ends, style) if !style.is_trimmed && is_spaced(input, layout) => {
            let warning = if settings.header {
                "every separator is followed by a space, so spaces around cells are removed"
            } else {
                "every value begins with a space, which is kept unless you pass --trim"
            };
            (
                Layout::Table(ends, TableStyle { is_trimmed: settings.header, ..style }),
                Some(warning),
            )
        }
        _ => (layout, None),
    }
}

/// Decides the columns of a table from its header or its first rows.
fn columns(
    settings: &ImportSettings,
    input: &Input,
    layout: Layout,
) -> Result<(Columns, Vec<String>), String> {
    if settings.collection.is_some() || !settings.format.records().is_ok_and(Format::is_table) {
        return Ok(Default::default());
    }
    let (chosen, mut sample) = (chosen_columns(settings), input.sample(layout));
    match settings.header.then(|| sample.next()).flatten() {
        Some(FoundRecord { line, content: Ok(Content::Row(header)) }) => {
            return Columns::named(&header, chosen)
                .map_err(|error| format!("line {line}: {error}"));
        }
        // An unreadable header matters only if it has to name columns.
        Some(FoundRecord { line, content: Err(error) })
            if chosen.key.is_some() || !chosen.values.is_empty() =>
        {
            return Err(format!("line {line}: {error}"));
        }
        None if settings.header => return Ok(Default::default()),
        _ => {}
    }
    let rows = sample.filter_map(|record| match record.content {
        Ok(Content::Row(row)) => Some(row),
        _ => None,
    });
    Columns::unnamed(rows, chosen)
}
