//! Decides the names and types of the fields that a table's columns become.

use std::collections::BTreeSet;

use aspen_layers::document::tabular::{
    ColumnType, FieldSurvey, TableSchema, TypeOptions, TypeSurvey,
};

use super::column_advice::ColumnAdvice;
use crate::dialect::{Dialect, is_value, unique_names};
use crate::import::{DocumentRows, ID_COLUMN, IMPORT_RECORD_BYTES_MAX, find_column};
use crate::nulls::NullMarkers;
use crate::reader::{
    Content, FoundRecord, Input, Layout, RecordReader, Row, TableStyle, unreadable,
};
use crate::text::{excerpt, shell_word};
use crate::{ImportError, ImportObserver, ImportSettings, ImportStage, total_row};

/// Decides the column types from a whole file, or from the start of a pipe.
pub(super) fn survey(
    settings: &ImportSettings,
    input: &Input,
    dialect: &Dialect,
    existing: &FieldSurvey,
    observer: &ImportObserver,
) -> Result<DocumentRows, ImportError> {
    let (owned, mut warnings) =
        field_names(settings, input, dialect).map_err(ImportError::Invalid)?;
    let names: Vec<&str> = owned.iter().map(String::as_str).collect();
    let id = id_column(settings, &names).map_err(ImportError::Invalid)?;
    let nulls = NullMarkers::new(&settings.nulls, &names, &mut warnings);
    observer.warn(&warnings);
    let options = type_options(settings, &names, &nulls, dialect.layout, existing);
    let mut survey = TypeSurvey::new(owned.clone(), options.map_err(ImportError::Invalid)?)?;
    let mut advice = ColumnAdvice::new(&names, &nulls);
    let header =
        input.rows(dialect.layout).next().filter(|_| dialect.has_header).unwrap_or_default();
    let (mut labelled, mut comment_line, mut labels) = (None, None, 0);
    let mut add = |row: &Row| {
        survey.add(row.cells());
        advice.add(row);
    };
    // Bad rows are reported later, with their line numbers.
    let add_all_but_total = |record: FoundRecord| match record.content {
        Ok(Content::Row(row)) if DocumentRows::check(&header, names.len(), &row).is_ok() => {
            let is_comment = row.cell(0).starts_with('#') && row.len() < names.len();
            comment_line = comment_line.or(is_comment.then_some(record.line));
            let is_labelled = settings.keep_total_row != Some(true) && total_row::is_labelled(&row);
            labels += u64::from(is_labelled);
            match is_labelled {
                true if settings.keep_total_row == Some(false) => {}
                true if labelled.is_none() => labelled = Some((record.line, row)),
                _ => add(&row),
            }
            true
        }
        _ => settings.skip_bad > 0,
    };
    let is_whole = read_rows(settings, input, dialect, observer, add_all_but_total)?;
    if let Some(line) = comment_line.filter(|_| settings.reading.comment.is_none()) {
        let problem = "it looks like a comment; pass --comment '#', or else add its missing cells";
        return Err(ImportError::invalid_line(line, problem));
    }
    let mut skips_totals = settings.keep_total_row == Some(false);
    if let Some((line, row)) = labelled {
        let read = |add: &mut dyn FnMut(_) -> _| read_rows(settings, input, dialect, observer, add);
        skips_totals = is_whole && total_row::is_skipped((line, &row), labels, read)?;
        match skips_totals {
            true => observer.warn(&[format!("line {line} is the total, and is not imported")]),
            false => add(&row),
        }
    }
    let numeric = survey.numeric_columns();
    let schema = survey
        .finish()
        .map_err(|error| ImportError::Invalid(advice.explain(error, &numeric, is_whole)))?;
    observer.warn(&advice.warnings(&schema, settings));
    observer.warn(&differences(&schema, existing));
    let (id, is_id_stored) = (id.map(str::to_owned), settings.id_field.is_some());
    Ok(DocumentRows {
        schema,
        header,
        id,
        is_id_stored,
        skips_totals,
        keeps_totals: settings.keep_total_row,
    })
}

fn id_column<'a>(settings: &ImportSettings, names: &[&'a str]) -> Result<Option<&'a str>, String> {
    Ok(match &settings.id_field {
        Some(id) => Some(names[find_column(names, "--id-column", id)?]),
        None => names.contains(&ID_COLUMN).then_some(ID_COLUMN),
    })
}

/// Passes rows to `add` while it returns true. Returns whether it has seen all of the input.
fn read_rows(
    settings: &ImportSettings,
    input: &Input,
    dialect: &Dialect,
    observer: &ImportObserver,
    mut add: impl FnMut(FoundRecord) -> bool,
) -> Result<bool, ImportError> {
    if input.file_bytes.is_none() {
        let mut records = input.sample(dialect.layout).skip(usize::from(dialect.has_header));
        return Ok(records.all(add) && input.is_whole);
    }
    let source = settings.format.open(&settings.file, &settings.reading)?.1.source;
    let mut reader = RecordReader::new(source, dialect.layout, IMPORT_RECORD_BYTES_MAX, (0, 0));
    observer.start(ImportStage::Survey, input.file_bytes);
    if dialect.has_header {
        reader.next().map_err(unreadable)?;
    }
    let mut rows = 0_u64;
    while let Some(record) = reader.next().map_err(unreadable)? {
        if !add(record) {
            return Ok(false);
        }
        rows += 1;
        if rows.is_multiple_of(settings.batch.into()) {
            observer.advance(reader.bytes(), rows);
        }
    }
    Ok(true)
}

/// Returns a unique name for each column, and warnings.
fn field_names(
    settings: &ImportSettings,
    input: &Input,
    dialect: &Dialect,
) -> Result<(Vec<String>, Vec<String>), String> {
    let header = dialect
        .names
        .clone()
        .ok_or("the input is empty; its first row must name the columns")??;
    if header.width() == 1 && settings.separator.is_none() {
        check_single_column(header.cell(0), input, dialect.layout)?;
    }
    let columns: Vec<_> = header.cells().take(header.width()).map(str::trim).enumerate().collect();
    let (names, mut warnings) = unique_names(&columns);
    let is_confirmed = settings.header || header.cell(0) == ID_COLUMN;
    if let Some(doubt) = dialect.header_doubt(input).filter(|_| !is_confirmed) {
        let mut seen = BTreeSet::new();
        let repeats_value = header.filled().any(|name| is_value(name) && !seen.insert(name));
        if repeats_value || dialect.has_record_as_header(input) {
            return Err(format!("{doubt}, or else --header"));
        }
        warnings.push(doubt);
    }
    let mut seen = BTreeSet::new();
    if let Some(name) = names.iter().find(|name| !seen.insert(name.to_ascii_lowercase())) {
        warnings.push(format!(
            "column {name:?} differs from another only in case, so they share a column in SQL"
        ));
    }
    Ok((names, warnings))
}

/// Fails if a table of one column may have another separator, or a title.
fn check_single_column(name: &str, input: &Input, layout: Layout) -> Result<(), String> {
    let Layout::Table(ends, style) = layout else { return Ok(()) };
    let splits = |separator: &u8| {
        let layout = Layout::Table(ends, TableStyle { separator: *separator, ..style });
        // Commas need no quotes in a TSV file.
        let is_ordinary = style.separator == b'\t' && *separator == b',';
        name.as_bytes().contains(separator)
            || (!is_ordinary && input.rows(layout).any(|row| row.width() > 1))
    };
    let Some(separator) = b"|\t;,".iter().copied().find(splits) else { return Ok(()) };
    let word = if separator == b'\t' { "tab".into() } else { char::from(separator).to_string() };
    let other = (separator != style.separator)
        .then(|| format!(" --separator {} if it has more,", shell_word(&word)));
    Err(format!(
        "the first row names only one column, {:?}; pass --separator none if the table has one,{} \
         or --skip-lines N for lines above the header",
        excerpt(name.as_bytes(), 80),
        other.unwrap_or_default()
    ))
}

/// Warns of columns that will not match the fields of earlier documents.
fn differences(schema: &TableSchema, existing: &FieldSurvey) -> Vec<String> {
    let is_number = |kind| matches!(kind, ColumnType::Integer | ColumnType::Float);
    let difference = |(name, kind)| {
        let old = existing.type_of(name).filter(|old| ![kind, ColumnType::Json].contains(old))?;
        (!is_number(old) || !is_number(kind)).then(|| {
            format!(
                "column {name:?} is {kind}, but {old} in the collection; import all files with \
                 the same --type"
            )
        })
    };
    schema.filled_columns().filter_map(difference).collect()
}

fn type_options(
    settings: &ImportSettings,
    names: &[&str],
    nulls: &NullMarkers,
    layout: Layout,
    existing: &FieldSurvey,
) -> Result<TypeOptions, String> {
    let mut options = TypeOptions::default();
    options.nulls.clone_from(&nulls.shared);
    options.column_nulls.clone_from(&nulls.by_column);
    options.decimal_mark = settings.decimal_mark;
    options.is_localized = matches!(layout, Layout::Table(_, style) if style.separator == b';');
    for (index, name) in names.iter().enumerate() {
        // A second file of postal codes may happen to have no leading zero.
        if existing.type_of(name) == Some(ColumnType::Text)
            || (*name == ID_COLUMN && settings.id_field.is_none())
        {
            options.types.insert(index, ColumnType::Text);
        }
    }
    for (column, kind) in &settings.types {
        options.types.insert(find_column(names, "--type", column)?, *kind);
    }
    Ok(options)
}
