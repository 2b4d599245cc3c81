//! Opens the input of an import, and detects how it is written.

use crate::args::data::ImportArgs;
use crate::exit::CliError;
use crate::format::Format;
use crate::import::{ChosenColumns, Columns, DocumentImport, ImportOptions, Position};
use crate::reader::{Content, FoundRecord, Input, Layout, TableStyle, is_spaced};

pub(super) fn prefix(args: &ImportArgs) -> Result<Vec<u8>, CliError> {
    let prefix = args.prefix.as_ref().map(|typed| args.key.bytes(typed)).transpose()?;
    Ok(prefix.unwrap_or_default())
}

pub(super) fn chosen_columns(args: &ImportArgs) -> ChosenColumns<'_> {
    ChosenColumns { key: args.key_column.as_deref(), values: &args.value_column }
}

/// Returns the input, the options of its import, and warnings about how it is read.
pub(super) fn open(
    args: &ImportArgs,
    mut input: Input,
    documents: Option<DocumentImport>,
    done: Position,
) -> Result<(Input, ImportOptions, Vec<String>), CliError> {
    let format = args.format.records()?;
    let has_columns = args.key_column.is_some() || !args.value_column.is_empty();
    if (args.separator.is_some() || args.trim || has_columns) && !format.is_table() {
        let flags =
            if has_columns { "--key-column and --value-column" } else { "--separator and --trim" };
        return Err(CliError::Invalid(format!("{flags} require --format csv or tsv")));
    }
    let has_types = documents.is_some() && format.is_table();
    if has_types {
        input = input.with_full_sample()?;
    } else if documents.is_some() && (args.header || !args.typing.settings().is_empty()) {
        let detail = "--header, --type, --null and the decimal marks require --format csv or tsv";
        return Err(CliError::Invalid(detail.to_owned()));
    }
    let args = &ImportArgs { header: args.header || has_types, ..args.clone() };
    let layout = format.layout(&input, args.separator, args.trim);
    let unclear = |what| CliError::Invalid(format!("{}: {what}", args.file.display()));
    let (layout, spaces) = without_habits(args, &input, layout.map_err(unclear)?);
    let (columns, mut warnings) = columns(args, &input, layout).map_err(CliError::Invalid)?;
    warnings.extend(spaces.map(str::to_owned));
    let options = ImportOptions {
        format,
        layout,
        // In JSON every record names its fields.
        has_header: args.header && format != Format::Jsonl,
        columns,
        prefix: prefix(args)?,
        documents,
        batch_records_max: args.batch as usize,
        in_flight_max: args.in_flight as usize,
        skip_bad_max: args.skip_bad,
        done,
    };
    Ok((input, options, warnings))
}

/// Ignores spaces behind every separator if the names have them too, and warns either way.
fn without_habits(
    args: &ImportArgs,
    input: &Input,
    layout: Layout,
) -> (Layout, Option<&'static str>) {
    match layout {
        Layout::Table(ends, style) if !style.is_trimmed && is_spaced(input, layout) => {
            let warning = if args.header {
                "every separator is followed by a space, so spaces around cells are removed"
            } else {
                "every value begins with a space, which is kept unless you pass --trim"
            };
            (Layout::Table(ends, TableStyle { is_trimmed: args.header, ..style }), Some(warning))
        }
        _ => (layout, None),
    }
}

/// Decides the columns of a table from its header or its first rows.
fn columns(
    args: &ImportArgs,
    input: &Input,
    layout: Layout,
) -> Result<(Columns, Vec<String>), String> {
    if args.collection.is_some() || !args.format.records().is_ok_and(Format::is_table) {
        return Ok(Default::default());
    }
    let (chosen, mut sample) = (chosen_columns(args), input.sample(layout));
    match args.header.then(|| sample.next()).flatten() {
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
        None if args.header => return Ok(Default::default()),
        _ => {}
    }
    let rows = sample.filter_map(|record| match record.content {
        Ok(Content::Row(row)) => Some(row),
        _ => None,
    });
    Columns::unnamed(rows, chosen)
}
