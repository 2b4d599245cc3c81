//! Collections of JSON documents.

use aspen_db::Error;
use aspen_db::document::{self, DocumentId, DocumentIndex, Patch, Placement};
use aspen_db::raw::layers::document::{self as layer, CollectionOptions, DocumentError};
use aspen_db::raw::layers::index::Reader;
use aspen_db::raw::txn;
use futures_util::{TryFutureExt, TryStreamExt};
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;

use crate::bulk::BulkRun;
use crate::call::Call;
use crate::connection::Handle;
use crate::convert::{DocumentJson, JsonText, decode_json, into_python, to_count};
use crate::cursor::Cursor;
use crate::database::Database;
use crate::exit::call_python;
use crate::failure::{Failure, Result};
use crate::feed;
use crate::model::Model;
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
pub(crate) struct Document(pub(crate) layer::Document);

into_python!(Document, |document, py| {
    static CLASS: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let arguments = (decode_json(py, document.0.text())?, document.0.id().as_str());
    call_python(|| CLASS.import(py, "aspen_db._types", "Document")?.call1(arguments))
});

/// A document as it was read, for [`Collection::replace_unchanged`].
#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct StoredDocument(layer::Document);

/// A collection, alone or within a transaction or snapshot.
#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct Collection(pub(crate) Handle<View>);

pub(crate) struct View {
    pub(crate) documents: layer::Collection,
    reader: Option<Reader>,
}

impl View {
    fn reader(&self) -> Reader {
        self.reader.clone().unwrap_or_else(|| self.documents.latest())
    }

    /// Runs `body` in the view's transaction, or in one of its own.
    async fn transact<T, F>(&self, mut body: impl FnMut(txn::Transaction) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, DocumentError>>,
    {
        match &self.reader {
            Some(Reader::Transaction(tx)) => Ok(body(tx.clone()).await?),
            Some(_) => Err(Failure::invalid("a snapshot is read-only")),
            None => Ok(self.documents.database().guessing().run(body).await?),
        }
    }
}

#[pymethods]
impl Collection {
    #[staticmethod]
    fn open(
        db: &Database,
        name: String,
        model: Option<&Model>,
        indexes: Vec<Index>,
        schema: Option<DocumentJson>,
        placement: Option<&str>,
    ) -> Result<Call> {
        let placement = placement.map(str::parse::<Placement>).transpose();
        let placement =
            placement.map_err(|error| Failure::invalid(format!("placement: {error}")))?;
        let schema = schema.map(|schema| schema.0);
        let indexes = indexes.into_iter().map(Into::into).collect();
        let options = CollectionOptions {
            schema: schema.clone(),
            indexes,
            placement: placement.unwrap_or_default(),
        };
        let model = model.map(|model| model.0.clone());
        let call = db.0.call_anywhere(|db| async move {
            let documents = db.collection_for_model(&name, options, model.clone()).await?;
            let documents = model.into_iter().fold(documents, |it, model| it.with_model(model));
            if schema.is_some() && documents.options().schema != schema {
                return Err(Failure::invalid(format!(
                    "collection {name:?} already exists with a different schema; open it \
                     without `schema`, and call `set_schema`"
                )));
            }
            let found = documents.options().placement;
            if placement.is_some_and(|wanted| wanted != found) {
                return Err(Failure::invalid(format!(
                    "collection {name:?} already exists with a different placement ({found})"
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

    fn using_index(&self, name: String) -> Result<Self> {
        let view = self.0.get()?;
        let documents = view.documents.using_index(name);
        Ok(Self(view.attach(View { documents, reader: view.reader.clone() })))
    }

    fn generate_id(&self) -> Result<String> {
        self.0.with(|_| Ok(DocumentId::generate().to_string()))
    }

    /// Returns a patched copy of a document.
    fn patched(&self, document: DocumentJson, patch: DocumentJson) -> Result<JsonText> {
        let patch = Patch::of(patch.0).map_err(DocumentError::from)?;
        JsonText::of(&self.0.get()?.documents.patched(document.0, &patch)?)
    }

    fn get_many(&self, ids: Vec<String>) -> Result<Call> {
        let ids = ids.into_iter().map(|id| Ok(DocumentId::new(id)?)).collect::<Result<Vec<_>>>()?;
        self.0.call(|view| async move {
            let found = match &view.reader {
                Some(reader) => view.documents.get_many(reader, &ids).await?,
                None => view.transact(async |tx| view.documents.get_many(&tx, &ids).await).await?,
            };
            Ok(found.into_iter().map(|found| found.map(Document)).collect::<Vec<_>>())
        })
    }

    fn insert_many(&self, documents: Vec<(String, DocumentJson)>) -> Result<Call> {
        let batch =
            documents.into_iter().map(|(id, document)| Ok((DocumentId::new(id)?, document.0)));
        let batch = batch.collect::<Result<Vec<_>>>()?;
        self.0.call(|view| async move {
            view.transact(async |tx| view.documents.insert_many(&tx, &batch).await).await?;
            Ok(batch.iter().map(|(id, _)| id.to_string()).collect::<Vec<_>>())
        })
    }

    fn put(&self, id: String, document: DocumentJson) -> Result<Call> {
        let (id, document) = (DocumentId::new(id)?, document.0);
        self.0.call(|view| async move {
            view.transact(async |tx| view.documents.upsert(&tx, &id, &document).await).await
        })
    }

    fn get_to_replace(&self, id: String) -> Result<Call> {
        let id = DocumentId::new(id)?;
        self.0.call(|view| async move {
            let found = view.documents.get(view.reader(), &id).await?;
            Ok(found.map(|found| (Document(found.clone()), StoredDocument(found))))
        })
    }

    fn replace_unchanged(&self, old: &StoredDocument, new: DocumentJson) -> Result<Call> {
        let (old, new) = (old.0.clone(), new.0);
        self.0.call(|view| async move {
            view.transact(async |tx| view.documents.replace_unchanged(&tx, &old, &new).await).await
        })
    }

    fn delete(&self, id: String) -> Result<Call> {
        let id = DocumentId::new(id)?;
        self.0.call(|view| async move {
            view.transact(async |tx| view.documents.delete(&tx, &id).await).await
        })
    }

    fn watch(&self, arguments: feed::FeedArguments) -> Result<Call> {
        let options = feed::options(arguments)?;
        self.0.call(|view| async move {
            let feed = view.documents.watch_with(view.connection.db.client(), &options).await?;
            Ok(feed::of_documents(&view, feed))
        })
    }

    /// The result is the collection within a snapshot, and its later changes.
    fn snapshot_and_watch(&self) -> Result<Call> {
        self.0.call(|view| async move {
            let documents = view.documents.clone();
            let (snapshot, feed) =
                documents.snapshot_and_watch(view.connection.db.client()).await?;
            let current = View { documents, reader: Some(Reader::Snapshot(snapshot)) };
            Ok((Self(view.attach_view(current)), feed::of_documents(&view, feed)))
        })
    }

    fn find(&self, query: QueryArgument) -> Result<Cursor> {
        let owner = self.0.get()?;
        let view = owner.clone();
        let found = async move { view.documents.find(view.reader(), query.0).await };
        let found = found.try_flatten_stream().map_ok(Document).map_err(Error::from);
        Ok(Cursor::new(owner, found, |document| document.0.text().len()))
    }

    fn find_one(&self, query: QueryArgument) -> Result<Call> {
        self.0.call(|view| async move {
            Ok(view.documents.find(view.reader(), query.0).await?.try_next().await?.map(Document))
        })
    }

    fn find_page(
        &self,
        query: QueryArgument,
        size: i64,
        cursor: Option<&str>,
        is_live: bool,
    ) -> Result<Call> {
        let size = to_count("size", size)?;
        let cursor = cursor.map(str::parse::<document::Cursor>).transpose()?;
        let as_asked = move |cursor: document::Cursor| if is_live { cursor.live() } else { cursor };
        let cursor = cursor.map(as_asked);
        self.0.call(|view| async move {
            let page = view.documents.find_page(query.0, size, cursor.as_ref()).await?;
            let next = page.cursor.map(|cursor| as_asked(cursor).to_string());
            Ok((page.documents.into_iter().map(Document).collect::<Vec<_>>(), next))
        })
    }

    fn count(&self, query: QueryArgument) -> Result<Call> {
        self.0.call(|view| async move { Ok(view.documents.count(view.reader(), query.0).await?) })
    }

    fn explain(&self, query: QueryArgument) -> Result<Call> {
        let call = self.0.call(|view| async move {
            Ok(view.documents.explain(view.reader(), query.0).await?.to_string())
        });
        call?.spawned()
    }

    fn bulk(
        &self,
        query: QueryArgument,
        name: Option<String>,
        patch: Option<DocumentJson>,
        is_deletion: bool,
    ) -> Result<BulkRun> {
        self.0.with(|view| {
            let change = match (view.documents.bulk(query.0.filter), patch) {
                (change, Some(DocumentJson(patch))) => {
                    change.patching(&layer::Patch::of(patch).map_err(layer::DocumentError::from)?)
                }
                (change, None) if is_deletion => change.deleting(),
                (change, None) => change,
            };
            let change = name.into_iter().fold(change, layer::BulkChange::named);
            Ok(BulkRun(view.attach(layer::BulkRun::new(change).into())))
        })
    }

    fn set_schema(&self, schema: Option<DocumentJson>) -> Result<Call> {
        let schema = schema.map(|schema| schema.0);
        self.0.call(|view| async move { Ok(view.documents.set_schema(schema).await?) })?.spawned()
    }

    fn set_kinds(&self, kinds: Vec<(String, Option<String>)>) -> Result<Call> {
        let parse =
            |(path, kind): (_, Option<String>)| Ok((path, kind.map(|it| it.parse()).transpose()?));
        let kinds = kinds.into_iter().map(parse).collect::<Result<Vec<_>>>()?;
        self.0.call(|view| async move { Ok(view.documents.set_kinds(&kinds).await?) })?.spawned()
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
