//! Prepares the collection and the column types for an import of documents.

use std::collections::BTreeSet;
use std::sync::Arc;

use aspen_core::MemoryStore;
use aspen_layers::Namespace;
use aspen_layers::document::tabular::{
    ColumnType, FieldSurvey, TableSchema, TypeOptions, TypeSurvey,
};
use aspen_layers::document::{
    Collection, CollectionOptions, Collections, DocumentError, DocumentIndex, FieldPath,
};
use aspen_layers::query::Query;
use aspen_txn::Database;

use crate::import::{
    DocumentRows, ID_COLUMN, IMPORT_RECORD_BYTES_MAX, explain_column, find_column,
};
use crate::reader::{Content, FoundRecord, Input, Layout, RecordReader, Row, unreadable};
use crate::{ImportError, ImportObserver, ImportSettings, ImportStage};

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
    match Box::pin(collections.create_or_open(database, path, options)).await {
        Err(error @ DocumentError::NoCollection { .. }) => {
            Err(ImportError::from(error).at("its drop is unfinished (see `aspen operations`)"))
        }
        opened => Ok(opened?),
    }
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

/// Decides the column types from a whole file, or from the start of a pipe. Also returns warnings.
pub(super) fn survey(
    settings: &ImportSettings,
    input: &Input,
    layout: Layout,
    existing: &FieldSurvey,
    observer: &ImportObserver,
) -> Result<(DocumentRows, Vec<String>), ImportError> {
    let header = header(settings, input, layout).map_err(ImportError::Invalid)?;
    let name = |index| match header.cell(index).trim() {
        "" => format!("column{}", index + 1),
        name => name.to_owned(),
    };
    let owned: Vec<String> = (0..header.width()).map(name).collect();
    let names: Vec<&str> = owned.iter().map(String::as_str).collect();
    let id = match &settings.id_field {
        Some(id) => {
            Some(names[find_column(&names, "--id-column", id).map_err(ImportError::Invalid)?])
        }
        None => names.contains(&ID_COLUMN).then_some(ID_COLUMN),
    };
    let options = type_options(settings, &names, layout, existing).map_err(ImportError::Invalid)?;
    let mut survey = TypeSurvey::new(owned.clone(), options)?;
    let mut last = Row::default();
    // Bad rows are reported later, with their line numbers.
    let mut add = |record: FoundRecord| match record.content {
        Ok(Content::Row(row)) if DocumentRows::check(&header, &row).is_ok() => {
            survey.add(row.cells());
            last = row;
            true
        }
        _ => settings.skip_bad > 0,
    };
    if input.file_bytes.is_some() {
        let source = settings.format.open(&settings.file)?.1.source;
        let mut reader = RecordReader::new(source, layout, IMPORT_RECORD_BYTES_MAX, (0, 0));
        observer.start(ImportStage::Survey, input.file_bytes);
        let mut rows = 0_u64;
        reader.next().map_err(unreadable)?;
        while reader.next().map_err(unreadable)?.is_some_and(&mut add) {
            rows += 1;
            if rows.is_multiple_of(settings.batch.into()) {
                observer.advance(reader.bytes(), rows);
            }
        }
    } else {
        input.sample(layout).skip(1).all(add);
    }
    let schema = survey.finish().map_err(|error| ImportError::Invalid(explain_column(error)))?;
    let warnings =
        [schema.notes(), &layout_warnings(&names, &last), &differences(&schema, existing)].concat();
    let (id, is_id_stored) = (id.map(str::to_owned), settings.id_field.is_some());
    Ok((DocumentRows { schema, header, id, is_id_stored }, warnings))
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

/// Warns of a doubtful header, and of a last row that does not look like data.
fn layout_warnings(names: &[&str], last: &Row) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(name) = names.iter().find(|name| name.parse().is_ok_and(f64::is_finite)) {
        warnings.push(format!("a column is named {name}; check that the first row is a header"));
    }
    let mut seen = BTreeSet::new();
    if let Some(name) = names.iter().find(|name| !seen.insert(name.to_ascii_lowercase())) {
        warnings.push(format!(
            "column {name:?} differs from another only in case, so SQL reads it only through _doc"
        ));
    }
    let label = last.cells().find(|cell| !cell.is_empty()).unwrap_or_default().to_lowercase();
    if matches!(label.trim_matches([' ', ':']), "total" | "totals" | "grand total" | "sum") {
        warnings.push("the last row looks like a total, but is imported as a document".to_owned());
    }
    warnings
}

fn header(settings: &ImportSettings, input: &Input, layout: Layout) -> Result<Row, String> {
    let header = match input.sample(layout).next() {
        Some(FoundRecord { content: Ok(Content::Row(header)), .. }) => header,
        Some(FoundRecord { content: Err(error), line }) => {
            return Err(format!("line {line}: {error}"));
        }
        _ => return Err("the input is empty; its first row must name the columns".to_owned()),
    };
    let has_separators = input.start.iter().any(|byte| b",;\t|".contains(byte));
    if header.width() == 1 && has_separators && settings.separator.is_none() {
        return Err(format!(
            "the first row names only one column, {:?}; remove any lines above the header, or \
             pass --separator",
            crate::text::excerpt(header.cell(0).as_bytes(), 80)
        ));
    }
    Ok(header)
}

fn type_options(
    settings: &ImportSettings,
    names: &[&str],
    layout: Layout,
    existing: &FieldSurvey,
) -> Result<TypeOptions, String> {
    let mut options = TypeOptions::default();
    options.nulls.clone_from(&settings.nulls);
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
