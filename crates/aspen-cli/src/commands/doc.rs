//! The command `aspen doc`.

mod bulk;
pub(crate) mod find;

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;

use aspen_client::txn::{Database, Transaction};
use aspen_core::KeyValueStore;
use aspen_import::{path_segments, text_from};
use aspen_layers::document::{
    Collection, CollectionOptions, Collections, DOCUMENT_BYTES_MAX, DocumentError, DocumentId,
    Patch, parse,
};
use aspen_layers::{FieldKind, Namespace};
use serde_json::{Value as Json, json};

use super::operations::with_progress;
use crate::args::document::{CollectionArgs, DocCommand};
use crate::exit::CliError;
use crate::output::Output;
use crate::progress_bar::spinner;

/// The longest JSON text that is read, in bytes: the largest document with white space.
const JSON_TEXT_BYTES_MAX: usize = 4 * DOCUMENT_BYTES_MAX;

pub(super) async fn run(
    store: Arc<dyn KeyValueStore>,
    namespace: &Namespace,
    command: DocCommand,
    output: &mut Output,
) -> Result<(), CliError> {
    let database = Database::new(store);
    match command {
        DocCommand::Create(args) => create(&database, namespace, args, output).await,
        DocCommand::Insert { collection, document, id } => {
            let document = json_from(&document)?;
            insert(&open(&database, namespace, &collection).await?, id, &document, output).await
        }
        DocCommand::Get { collection, ids } => {
            find::get(&open(&database, namespace, &collection).await?, ids, output).await
        }
        DocCommand::Put { collection, id, document, replace } => {
            let (id, document) = (DocumentId::new(id)?, json_from(&document)?);
            let documents = open(&database, namespace, &collection).await?;
            put(&documents, &id, &document, replace, output).await
        }
        DocCommand::Patch { collection, id, patch } => {
            let (id, patch) = (DocumentId::new(id)?, Patch::of(json_from(&patch)?));
            let patch = patch.map_err(DocumentError::from)?;
            change(&open(&database, namespace, &collection).await?, &id, &patch, output).await
        }
        DocCommand::Update { collection, patch, bulk } => {
            let patch = Patch::of(json_from(&patch)?).map_err(DocumentError::from)?;
            bulk::run(&open(&database, namespace, &collection).await?, bulk, Some(&patch), output)
                .await
        }
        DocCommand::Delete { collection, ids, bulk } if ids.is_empty() => {
            bulk::run(&open(&database, namespace, &collection).await?, bulk, None, output).await
        }
        DocCommand::Delete { collection, ids, .. } => {
            delete(&open(&database, namespace, &collection).await?, ids, output).await
        }
        DocCommand::Find(args) => find::find(&database, namespace, args, output).await,
        DocCommand::Path(args) => find::path(&database, namespace, args, output).await,
        DocCommand::List { below } => list(&database, namespace, &below, output).await,
        DocCommand::Schema { collection, schema, remove } => {
            let schema = schema.map(|text| json_from(&text)).transpose()?;
            let documents = open(&database, namespace, &collection).await?;
            change_schema(&documents, schema, remove, output).await
        }
        DocCommand::Kinds { collection, kinds, forget } => {
            let declared = kinds.into_iter().map(|(path, kind)| (path, Some(kind)));
            let changes =
                Vec::from_iter(forget.into_iter().map(|path| (path, None)).chain(declared));
            change_kinds(&open(&database, namespace, &collection).await?, &changes, output).await
        }
        DocCommand::RebuildColumns { collection } => {
            rebuild_columns(&database, namespace, &collection, output).await
        }
        DocCommand::Drop { collection, recursive } => {
            remove(&database, namespace, &collection, recursive, output).await
        }
    }
}

async fn remove(
    database: &Database,
    namespace: &Namespace,
    name: &str,
    recursive: bool,
    output: &mut Output,
) -> Result<(), CliError> {
    with_progress(async |progress| {
        let collections = Collections::in_namespace(namespace).with_progress(progress);
        let path = collections.resolve(database, path_segments(name)).await?;
        if recursive {
            collections.drop_recursive(database, path).await
        } else {
            collections.drop(database, path).await
        }
    })
    .await?;
    match output.is_json() {
        true => output.json(&json!({"dropped": name})),
        false => output.line(format!("dropped {name}")),
    }
}

async fn rebuild_columns(
    database: &Database,
    namespace: &Namespace,
    name: &str,
    output: &mut Output,
) -> Result<(), CliError> {
    let documents = open(database, namespace, name).await?;
    let bar = spinner("{pos} reads, two per document ({elapsed})");
    Box::pin(documents.rebuild_columns(|| bar.inc(1))).await?;
    bar.finish_and_clear();
    if output.is_json() {
        return output.json(&json!({"rebuilt": name}));
    }
    output.line(format!("rebuilt the columns of {name}"))
}

async fn insert(
    documents: &Collection,
    id: Option<String>,
    document: &Json,
    output: &mut Output,
) -> Result<(), CliError> {
    let id = id.map(DocumentId::new).transpose()?.unwrap_or_else(DocumentId::generate);
    let database = documents.database();
    database.run(async |tx| documents.insert(&tx, &id, document).await).await?;
    match output.is_json() {
        true => output.json(&json!({"id": id.as_str()})),
        false => output.line(id),
    }
}

async fn put(
    documents: &Collection,
    id: &DocumentId,
    document: &Json,
    replace: bool,
    output: &mut Output,
) -> Result<(), CliError> {
    let put = async |tx: Transaction| match replace {
        true => documents.replace(&tx, id, document).await.map(|()| false),
        false => documents.upsert(&tx, id, document).await,
    };
    let is_new = documents.database().run(put).await?;
    match output.is_json() {
        true => output.json(&json!({"id": id.as_str(), "created": is_new})),
        false => output.line(if is_new { "created" } else { "replaced" }),
    }
}

async fn change(
    documents: &Collection,
    id: &DocumentId,
    patch: &Patch,
    output: &mut Output,
) -> Result<(), CliError> {
    let database = documents.database();
    let patched = database.run(async |tx| documents.patch(&tx, id, patch).await).await?;
    match output.is_json() {
        true => output.json(&json!({"id": id.as_str(), "document": patched})),
        false => output.line(patched),
    }
}

pub(super) async fn open(
    database: &Database,
    namespace: &Namespace,
    path: &str,
) -> Result<Collection, CliError> {
    let collections = Collections::in_namespace(namespace);
    let path = collections.resolve(database, path_segments(path)).await?;
    Ok(collections.open(database, path).await?)
}

/// JSON as typed: the text, `@FILE`, or `-` for standard input.
pub(super) fn json_from(typed: &OsStr) -> Result<Json, CliError> {
    let text = match typed.as_bytes() {
        b"-" => text_from(Path::new("-"), JSON_TEXT_BYTES_MAX)?,
        [b'@', path @ ..] => text_from(Path::new(OsStr::from_bytes(path)), JSON_TEXT_BYTES_MAX)?,
        text => text.to_vec(),
    };
    Ok(parse(&text)?)
}

async fn create(
    database: &Database,
    namespace: &Namespace,
    args: CollectionArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let schema = args.schema.map(|text| json_from(&text)).transpose()?;
    let options = CollectionOptions { schema, ..CollectionOptions::default() };
    let options = options.placement(args.placement);
    let collections = Collections::in_namespace(namespace);
    let path = collections.resolve(database, path_segments(&args.collection)).await?;
    collections.create(database, path, options).await?;
    match output.is_json() {
        true => output.json(&json!({"created": args.collection})),
        false => output.line(format!("created {}", args.collection)),
    }
}

async fn delete(
    documents: &Collection,
    ids: Vec<String>,
    output: &mut Output,
) -> Result<(), CliError> {
    let ids = ids.into_iter().map(DocumentId::new).collect::<Result<Vec<_>, _>>()?;
    let delete = async |tx: Transaction| {
        let mut deleted = 0;
        for id in &ids {
            deleted += u32::from(documents.delete(&tx, id).await?);
        }
        Ok::<_, DocumentError>(deleted)
    };
    let deleted = documents.database().run(delete).await?;
    match output.is_json() {
        true => output.json(&json!({"deleted": deleted})),
        false => output.line(format!("{deleted} deleted")),
    }
}

async fn list(
    database: &Database,
    namespace: &Namespace,
    below: &str,
    output: &mut Output,
) -> Result<(), CliError> {
    let collections = Collections::in_namespace(namespace);
    let below = path_segments(below).into_iter().map(|name| name.to_string()).collect();
    let mut rows = Vec::new();
    for listed in collections.describe_all(database, below).await? {
        let name = listed.path.join("/");
        match listed.options {
            Some(options) => rows.push((name, options)),
            None => output.remark(format!("{name} is being dropped; see `aspen operations`")),
        }
    }
    if output.is_json() {
        return rows.iter().try_for_each(|(path, options)| {
            let indexes: Vec<&str> = options.indexes.iter().map(|it| it.name.as_str()).collect();
            let placement = options.placement.to_string();
            let schema = &options.schema;
            output.json(&json!({
                "collection": path, "placement": placement, "indexes": indexes, "schema": schema,
            }))
        });
    }
    let rows = rows.into_iter().map(|(path, options)| {
        let indexes: Vec<String> = options.indexes.into_iter().map(|it| it.name).collect();
        let schema = if options.schema.is_some() { "yes" } else { "no" };
        vec![path, options.placement.to_string(), indexes.join(", "), schema.to_owned()]
    });
    output.table(&["collection", "placement", "indexes", "schema"], rows)
}

async fn change_kinds(
    documents: &Collection,
    changes: &[(String, Option<FieldKind>)],
    output: &mut Output,
) -> Result<(), CliError> {
    if !changes.is_empty() {
        documents.set_kinds(changes).await?;
    }
    if output.is_json() {
        return output.json(&json!({"kinds": documents.kinds()}));
    }
    let rows = documents.kinds().into_iter().map(|(path, kind)| vec![path, kind.to_string()]);
    output.table(&["field", "kind"], rows)
}

async fn change_schema(
    documents: &Collection,
    schema: Option<Json>,
    remove: bool,
    output: &mut Output,
) -> Result<(), CliError> {
    if schema.is_none() && !remove {
        return match documents.options().schema {
            Some(schema) => output.line(schema),
            None => {
                eprintln!("aspen: the collection has no schema");
                Err(CliError::Negative)
            }
        };
    }
    let change = |options: &mut CollectionOptions| {
        options.schema = schema.clone();
        Ok(())
    };
    documents.change_options(change).await?;
    let done = if remove { "removed" } else { "replaced" };
    match output.is_json() {
        true => output.json(&json!({"schema": done})),
        false => output.line(format!("schema {done}")),
    }
}

#[cfg(test)]
mod tests;
