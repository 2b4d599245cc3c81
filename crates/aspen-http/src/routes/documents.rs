//! Documents and their queries. Each request is one transaction, except for bulk changes.

use aspen_client::txn::Transaction;
use aspen_layers::document::{
    BulkChange, BulkError, Collection, Document, DocumentError, DocumentId, Patch, filter_with,
};
use aspen_layers::query::{Cursor, Query};
use aspen_text::documents::{explanation_json, parse_query};
use aspen_text::fields::Object;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde_json::{Value as Json, json};

use super::collections::open;
use super::document_token::DocumentToken;
use crate::call::Call;
use crate::idempotency;
use crate::paging::Paging;
use crate::params::within;
use crate::problem::{Problem, Result, invalid};
use crate::reply::{Reply, with_raw_field};

/// A page has no limit in bytes, and each document can have a megabyte.
const HTTP_PAGE_DOCUMENTS_MAX: u32 = 100;

pub(super) enum DocumentWrite<'a> {
    Insert(&'a Json),
    Put(&'a Json),
    Patch(Patch),
    Delete,
}

impl DocumentWrite<'_> {
    /// Returns the body of the response.
    pub(super) fn apply<'a>(
        &'a self,
        tx: &'a Transaction,
        documents: &'a Collection,
        id: &'a DocumentId,
    ) -> BoxFuture<'a, Result<Json>> {
        Box::pin(async move {
            let (field, value): (_, Json) = match self {
                Self::Insert(new) => {
                    ("created", documents.insert(tx, id, new).await.map(|()| true)?.into())
                }
                Self::Put(new) => ("created", documents.upsert(tx, id, new).await?.into()),
                Self::Patch(patch) => ("document", documents.patch(tx, id, patch).await?),
                Self::Delete => {
                    let existed = documents.delete(tx, id).await?;
                    return Ok(json!({"deleted": u8::from(existed)}));
                }
            };
            Ok(Json::from_iter([("id", id.as_str().into()), (field, value)]))
        })
    }

    async fn run(&self, call: &Call) -> Result<Reply> {
        let (id, documents) = (&id_or_new(call.params.text("id")?)?, &open(call).await?);
        idempotency::run(call, documents.subspace().prefix(), &|tx| {
            Box::pin(async move { Ok(self.apply(&tx, documents, id).await?.into()) })
        })
        .await
    }
}

pub(super) fn id_or_new(id: Option<&str>) -> Result<DocumentId> {
    Ok(id.map(DocumentId::new).transpose()?.unwrap_or_else(DocumentId::generate))
}

pub(super) async fn get(call: &Call) -> Result<Reply> {
    let (id, documents) = (&DocumentId::new(call.params.required("id")?)?, &open(call).await?);
    let found = call.database().run(|tx| async move { documents.get(&tx, id).await }).await?;
    let token = DocumentToken::encode(call, id, found.as_ref())?;
    let Some(found) = found else {
        return Err(
            Problem::from(DocumentError::Missing { id: id.clone() }).with(json!({"token": token}))
        );
    };
    let fields = json!({"id": id.as_str(), "token": token});
    Ok(Reply::json_text(with_raw_field(&fields, "document", found.text())))
}

pub(super) async fn insert(call: &mut Call) -> Result<Reply> {
    let document = call.json().await?;
    DocumentWrite::Insert(&document).run(call).await
}

pub(super) async fn put(call: &mut Call) -> Result<Reply> {
    let document = call.json().await?;
    DocumentWrite::Put(&document).run(call).await
}

pub(super) async fn patch(call: &mut Call) -> Result<Reply> {
    let body = call.json().await?;
    let media_type = call.header("content-type")?.and_then(|header| header.split(';').next());
    let patch = match media_type.unwrap_or_default().trim().to_ascii_lowercase().as_str() {
        "application/json-patch+json" => Patch::operations(body),
        "application/merge-patch+json" => Ok(Patch::merge(body)),
        other if other.contains("patch") => {
            let problem = "expected application/json-patch+json or application/merge-patch+json";
            return Err(invalid("Content-Type", problem));
        }
        _ => Patch::of(body),
    };
    DocumentWrite::Patch(patch.map_err(DocumentError::from)?).run(call).await
}

pub(super) async fn delete(call: &Call) -> Result<Reply> {
    DocumentWrite::Delete.run(call).await
}

pub(super) async fn update_matching(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new("", &body, &["filter", "params", "all", "name", "patch"])?;
    let patch = body.get("patch").ok_or_else(|| invalid("patch", "missing"))?;
    let patch = Patch::of(patch.clone()).map_err(DocumentError::from)?;
    let done = bulk(call, &body).await?.patch(&patch, |_| {}).await.map_err(stopped)?;
    Ok(json!({"matched": done.matched, "changed": done.changed}).into())
}

pub(super) async fn delete_matching(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new("", &body, &["filter", "params", "all", "name"])?;
    let done = bulk(call, &body).await?.delete(|_| {}).await.map_err(stopped)?;
    Ok(json!({"deleted": done.changed}).into())
}

async fn bulk(call: &Call, body: &Object<'_>) -> Result<BulkChange> {
    if body.flag("all")? == body.text("filter")?.is_some() {
        return Err(invalid("filter", "give either a filter or \"all\": true"));
    }
    let (filter, name) = (query(body)?.0.filter, body.text("name")?);
    Ok(name.into_iter().fold(open(call).await?.bulk(filter), BulkChange::named))
}

fn stopped(error: BulkError<DocumentError>) -> Problem {
    let id = error.document.as_ref().map(DocumentId::as_str);
    let place = json!({"stopped_at": id, "changed": error.progress.changed});
    Problem::from(error.cause).with(place)
}

pub(super) async fn find(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new(
        "",
        &body,
        &["filter", "params", "index", "order_by", "limit", "cursor", "live"],
    )?;
    let ((query, limit), documents) = (query(&body)?, open_with_index(call, &body).await?);
    let paging = Paging::of(call, "find", documents.subspace().prefix())?;
    let cursor =
        paging.decode(body.text("cursor")?)?.map(|bytes: Bytes| Cursor::from_bytes(&bytes));
    let cursor = cursor.transpose().map_err(|error| invalid("cursor", error))?;
    let is_live = body.flag("live")?;
    let as_asked = |cursor: Cursor| if is_live { cursor.live() } else { cursor };
    let page = documents.find_page(query, limit as usize, cursor.map(as_asked).as_ref()).await?;
    let cursor = page
        .cursor
        .map(as_asked)
        .as_ref()
        .map(Cursor::to_bytes)
        .transpose()
        .map_err(DocumentError::from)?;
    let cursor = paging.encode(cursor)?;
    let found: Vec<_> =
        page.documents.into_iter().map(|document| document_text(&document)).collect();
    let found = format!("[{}]", found.join(","));
    Ok(Reply::json_text(with_raw_field(&json!({"cursor": cursor}), "documents", &found)))
}

pub(super) async fn explain(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new("", &body, &["filter", "params", "index", "order_by", "limit"])?;
    let ((query, limit), documents) = (query(&body)?, open_with_index(call, &body).await?);
    // A page is planned with one more document, which shows whether another page follows.
    let plan =
        documents.explain(&documents.snapshot().await?, query.limit(u64::from(limit) + 1)).await?;
    let mut json = explanation_json(&plan);
    json["text"] = plan.to_string().into();
    Ok(json.into())
}

async fn open_with_index(call: &Call, body: &Object<'_>) -> Result<Collection> {
    let documents = open(call).await?;
    Ok(body.text("index")?.map(|name| documents.using_index(name)).unwrap_or(documents))
}

/// Returns the query and its page size.
fn query(body: &Object<'_>) -> Result<(Query, u32)> {
    let limit = body.integer("limit")?.unwrap_or(HTTP_PAGE_DOCUMENTS_MAX.into());
    let limit = within("limit", limit, 1..=HTTP_PAGE_DOCUMENTS_MAX)?;
    let (mut query, none) = (parse_query(None, &body.texts("order_by")?)?, json!([]));
    let params = body.get("params").unwrap_or(&none);
    if !params.is_array() && !params.is_object() {
        return Err(invalid("params", "expected a list or an object"));
    }
    match body.text("filter")? {
        Some(filter) => query.filter = filter_with(filter, params)?,
        None if *params == none || *params == json!({}) => {}
        None => return Err(invalid("params", "given without a filter")),
    }
    Ok((query, limit))
}

fn document_text(document: &Document) -> String {
    with_raw_field(&json!({"id": document.id().as_str()}), "document", document.text())
}
