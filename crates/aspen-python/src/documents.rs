//! Collections of JSON documents.

use aspen_db::Error;
use aspen_db::document::{DocumentId, DocumentIndex, Json};
use aspen_db::raw::layers::document::{self as layer, CollectionOptions, DocumentError, parse};
use aspen_db::raw::layers::index::Reader;
use aspen_db::raw::txn;
use futures_util::{TryFutureExt, TryStreamExt};
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;

use crate::call::Call;
use crate::connection::Handle;
use crate::convert::{JsonText, decode_json, into_python};
use crate::cursor::Cursor;
use crate::database::Database;
use crate::exit::call_python;
use crate::failure::{Failure, Result};
use crate::query::QueryArgument;
use crate::snapshot::Snapshot;
use crate::transaction::Transaction;

/// An `aspen_db.Index`.
#[derive(FromPyObject)]
struct Index {
    name: String,
    fields: Vec<String>,
    unique: bool,
    covering: Vec<String>,
    only: Option<String>,
}

impl From<Index> for DocumentIndex {
    fn from(Index { name, fields, unique, covering, only }: Index) -> Self {
        Self { name, fields, unique, covering, only }
    }
}

#[derive(Clone)]
struct Document(layer::Document);

into_python!(Document, |document, py| {
    static CLASS: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let arguments = (decode_json(py, document.0.text())?, document.0.id().as_str());
    call_python(|| CLASS.import(py, "aspen_db._types", "Document")?.call1(arguments))
});

/// A collection, alone or within a transaction or snapshot.
#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct Collection(Handle<View>);

struct View {
    documents: layer::Collection,
    reader: Option<Reader>,
}

impl View {
    async fn reader(&self) -> Result<Reader, DocumentError> {
        match &self.reader {
            Some(reader) => Ok(reader.clone()),
            None => Ok(Reader::Snapshot(self.documents.snapshot().await?)),
        }
    }

    /// Runs `body` in the view's transaction, or in one of its own.
    async fn transact<T, F>(&self, mut body: impl FnMut(txn::Transaction) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, DocumentError>>,
    {
        match &self.reader {
            Some(Reader::Transaction(tx)) => Ok(body(tx.clone()).await?),
            Some(_) => Err(Failure::invalid("a snapshot is read-only")),
            None => Ok(self.documents.database().run(body).await?),
        }
    }
}

#[pymethods]
impl Collection {
    #[staticmethod]
    fn open(
        db: &Database,
        name: String,
        indexes: Vec<Index>,
        schema: Option<JsonText>,
    ) -> Result<Call> {
        let schema = schema.as_ref().map(to_json).transpose()?;
        let indexes = indexes.into_iter().map(Into::into).collect();
        let options = CollectionOptions { schema: schema.clone(), indexes, ..Default::default() };
        let call = db.0.call(|db| async move {
            let documents = db.raw_collection(&name, options).await?;
            if schema.is_some() && documents.options().schema != schema {
                return Err(Failure::invalid(format!(
                    "collection {name:?} already exists with a different schema; change it with \
                     `aspen doc schema`"
                )));
            }
            Ok(Self(db.attach(View { documents, reader: None })))
        });
        call?.spawned()
    }

    fn within(&self, tx: &Transaction) -> Result<Self> {
        let (view, tx) = (self.0.get()?, tx.0.get()?);
        tx.require_same_database(view)?;
        let reader = Some(tx.raw().into());
        Ok(Self(tx.attach(View { documents: view.documents.clone(), reader })))
    }

    fn at(&self, snapshot: &Snapshot) -> Result<Self> {
        let (view, snapshot) = (self.0.get()?, snapshot.0.get()?);
        snapshot.require_same_database(view)?;
        let reader = Some(snapshot.raw().into());
        Ok(Self(snapshot.attach(View { documents: view.documents.clone(), reader })))
    }

    fn get(&self, id: String) -> Result<Call> {
        let id = DocumentId::new(id)?;
        self.0.call(|view| async move {
            let found = match &view.reader {
                Some(reader) => view.documents.get(reader, &id).await?,
                None => view.transact(async |tx| view.documents.get(&tx, &id).await).await?,
            };
            Ok(found.map(Document))
        })
    }

    fn insert(&self, id: Option<String>, document: JsonText) -> Result<Call> {
        let (id, document) = (id.map(DocumentId::new).transpose()?, to_json(&document)?);
        self.0.call(|view| async move {
            let id = id.unwrap_or_else(DocumentId::generate);
            view.transact(async |tx| view.documents.insert(&tx, &id, &document).await).await?;
            Ok(id.to_string())
        })
    }

    fn put(&self, id: String, document: JsonText) -> Result<Call> {
        let (id, document) = (DocumentId::new(id)?, to_json(&document)?);
        self.0.call(|view| async move {
            view.transact(async |tx| view.documents.upsert(&tx, &id, &document).await).await
        })
    }

    fn delete(&self, id: String) -> Result<Call> {
        let id = DocumentId::new(id)?;
        self.0.call(|view| async move {
            view.transact(async |tx| view.documents.delete(&tx, &id).await).await
        })
    }

    fn find(&self, query: QueryArgument) -> Result<Cursor> {
        let owner = self.0.get()?;
        let view = owner.clone();
        let found = async move { view.documents.find(view.reader().await?, query.0).await };
        let found = found.try_flatten_stream().map_ok(Document).map_err(Error::from);
        Ok(Cursor::new(owner, found, |document| document.0.text().len()).spawning())
    }

    fn count(&self, query: QueryArgument) -> Result<Call> {
        let call = self.0.call(|view| async move {
            Ok(view.documents.count(view.reader().await?, query.0).await?)
        });
        call?.spawned()
    }

    fn explain(&self, query: QueryArgument) -> Result<Call> {
        let call = self.0.call(|view| async move {
            Ok(view.documents.explain(view.reader().await?, query.0).await?.to_string())
        });
        call?.spawned()
    }

    fn rebuild_columns(&self) -> Result<Call> {
        self.0
            .call(|view| async move { Ok(view.documents.rebuild_columns(|| {}).await?) })?
            .spawned()
    }

    fn drop_index(&self, name: String) -> Result<Call> {
        self.0.call(|view| async move { Ok(view.documents.drop_index(&name).await?) })?.spawned()
    }
}

fn to_json(text: &JsonText) -> Result<Json> {
    Ok(parse(text.0.get().as_bytes())?)
}
