//! The commands `aspen doc get`, `aspen doc find` and `aspen doc path`.

use aspen_client::txn::Database;
use aspen_layers::Namespace;
use aspen_layers::document::{
    Collection, Document, DocumentError, DocumentId, Found, JsonPath, Located, filter,
};
use aspen_layers::query::{Predicate, Query};
use aspen_text::documents::parse_query;
use futures_util::{StreamExt, TryStreamExt};
use serde_json::{Map, Value as Json, json};

use super::open;
use crate::args::document::{DocQueryArgs, FindArgs, PathArgs};
use crate::exit::CliError;
use crate::output::{Cell, Output};

/// The most rows of one table; more rows begin another.
const TABLE_ROWS: usize = 1_000;

pub(crate) async fn get(
    documents: &Collection,
    ids: Vec<String>,
    output: &mut Output,
) -> Result<(), CliError> {
    let ids = ids.into_iter().map(DocumentId::new).collect::<Result<Vec<_>, _>>()?;
    let snapshot = documents.snapshot().await?;
    let mut missing = None;
    for (id, found) in ids.iter().zip(documents.get_many(&snapshot, &ids).await?) {
        match (found, output.is_json()) {
            (Some(document), true) => output.json(&document_json(&document)?)?,
            (Some(document), false) if output.has_row_format() => {
                output.rows(&["id", "document"], [document_row(&document)?])?
            }
            (Some(document), false) => output.line(document.text())?,
            (None, is_json) => {
                missing = missing.or(Some(id));
                if is_json {
                    output.json(&json!({"id": id.as_str(), "found": false}))?;
                }
            }
        }
    }
    match missing {
        None => Ok(()),
        Some(id) => {
            output.remark(format!("no document {id}"));
            Err(CliError::Negative)
        }
    }
}

/// The query that was typed, without a limit.
pub(crate) fn query(args: &DocQueryArgs) -> Result<Query, CliError> {
    Ok(parse_query(args.filter.as_deref(), &args.order_by)?)
}

/// Opens the collection of a query, limited to the index that it names.
pub(crate) async fn open_queried(
    database: &Database,
    namespace: &Namespace,
    args: &DocQueryArgs,
) -> Result<Collection, CliError> {
    let documents = open(database, namespace, &args.collection).await?;
    Ok(args.index.as_ref().map(|name| documents.using_index(name)).unwrap_or(documents))
}

fn predicate(text: Option<&str>) -> Result<Predicate, CliError> {
    Ok(text.map(filter).transpose()?.unwrap_or_default())
}

pub(crate) async fn find(
    database: &Database,
    namespace: &Namespace,
    args: FindArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let documents = open_queried(database, namespace, &args.query).await?;
    let mut query = query(&args.query)?;
    let snapshot = documents.snapshot().await?;
    if args.count {
        let count = documents.count(&snapshot, query).await?;
        return match output.is_json() {
            true => output.json(&json!({"count": count})),
            false => output.column("count", [Cell::json(count)]),
        };
    }
    let limit = output.limit(args.limit, args.all, 100).unwrap_or(u64::MAX);
    if limit < u64::MAX {
        // One more tells whether there are more.
        query = query.limit(limit.saturating_add(1));
    }
    let fields = args.query.fields;
    if !fields.is_empty() {
        let found = documents.select(&snapshot, query, &fields).await?;
        return print_fields(limited(found, limit), &fields, output).await;
    }
    let found = limited(documents.find(&snapshot, query).await?, limit);
    if args.ids_only {
        return print(found, output, &[], |document, output| match output.is_json() {
            true => output.json(&json!({"id": document.id().as_str()})).map(|()| Vec::new()),
            false => output.column("id", [id_cell(document.id())]).map(|()| Vec::new()),
        })
        .await;
    }
    print(found, output, &["id", "document"], |document, output| {
        if output.is_json() {
            return output.json(&document_json(&document)?).map(|()| Vec::new());
        }
        Ok(vec![document_row(&document)?])
    })
    .await
}

/// Results of which no more than `limit` are shown.
struct Limited<T> {
    found: Found<T>,
    limit: u64,
}

fn limited<T>(found: Found<T>, limit: u64) -> Limited<T> {
    Limited { found, limit }
}

/// Prints fields of documents: a column each.
async fn print_fields(
    found: Limited<(DocumentId, Vec<Json>)>,
    fields: &[String],
    output: &mut Output,
) -> Result<(), CliError> {
    let columns: Vec<&str> = std::iter::once("id").chain(fields.iter().map(|it| &it[..])).collect();
    print(found, output, &columns, |(id, values), output| {
        if output.is_json() {
            let fields: Map<String, Json> = fields.iter().cloned().zip(values).collect();
            return output.json(&json!({"id": id.as_str(), "fields": fields})).map(|()| Vec::new());
        }
        Ok(vec![std::iter::once(id_cell(&id)).chain(values.into_iter().map(Cell::Json)).collect()])
    })
    .await
}

pub(crate) async fn path(
    database: &Database,
    namespace: &Namespace,
    args: PathArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let path = JsonPath::new(args.path.as_str())?;
    let documents = open(database, namespace, &args.collection).await?;
    let snapshot = documents.snapshot().await?;
    let found: Found<(DocumentId, Vec<Located>)> = match args.id {
        Some(id) => {
            let id = DocumentId::new(id)?;
            let Some(document) = documents.get(&snapshot, &id).await? else {
                return Err(DocumentError::Missing { id }.into());
            };
            let located = path.locate(&document.value()?);
            futures_util::stream::iter([Ok((id, located))]).boxed()
        }
        None => {
            let filter = predicate(args.filter.as_deref())?;
            documents.find_paths(&snapshot, filter, &path).await?
        }
    };
    let found = limited(found, u64::MAX);
    print(found, output, &["id", "path", "value"], |(id, located), output| {
        if !output.is_json() {
            let rows = located
                .into_iter()
                .map(|at| vec![id_cell(&id), Cell::Name(at.path.into()), Cell::Json(at.value)]);
            return Ok(rows.collect());
        }
        for Located { path, value } in located {
            output.json(&json!({"id": id.as_str(), "path": path, "value": value}))?;
        }
        Ok(Vec::new())
    })
    .await
}

/// Prints results as they arrive: `show` prints one directly, or returns rows for a table.
async fn print<T>(
    Limited { mut found, limit }: Limited<T>,
    output: &mut Output,
    columns: &[&str],
    mut show: impl FnMut(T, &mut Output) -> Result<Vec<Vec<Cell>>, CliError>,
) -> Result<(), CliError> {
    let (mut rows, mut tables, mut shown) = (Vec::new(), 0, 0);
    let mut has_more = false;
    while let Some(item) = found.try_next().await? {
        has_more = shown == limit;
        if has_more {
            break;
        }
        shown += 1;
        rows.extend(show(item, output)?);
        if rows.len() >= TABLE_ROWS {
            output.rows(columns, rows.drain(..))?;
            tables += 1;
        }
    }
    let is_table = !output.is_json() && !columns.is_empty();
    if is_table && (tables == 0 || !rows.is_empty()) {
        output.rows(columns, rows)?;
    }
    if has_more {
        // In JSON, too: a line is a document, and nothing in them would tell.
        output.remark("there are more documents; use --all or a larger --limit");
    }
    Ok(())
}

fn id_cell(id: &DocumentId) -> Cell {
    Cell::Name(id.as_str().into())
}

fn document_row(document: &Document) -> Result<Vec<Cell>, CliError> {
    Ok(vec![id_cell(document.id()), Cell::Json(document.value()?)])
}

fn document_json(document: &Document) -> Result<Json, CliError> {
    Ok(json!({"id": document.id().as_str(), "document": document.value()?}))
}

#[cfg(test)]
mod tests;
