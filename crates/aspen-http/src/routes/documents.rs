//! Documents and their queries. Each request is one transaction.

use aspen_layers::document::{Document, DocumentError, DocumentId, Patch};
use aspen_layers::query::{Cursor, Query};
use aspen_text::documents::{explanation_json, parse_query};
use aspen_text::fields::Object;
use bytes::Bytes;
use serde_json::json;

use super::collections::open;
use crate::call::Call;
use crate::paging::Paging;
use crate::params::within;
use crate::problem::{Result, invalid};
use crate::reply::{Reply, with_raw_field};

/// A page has no limit in bytes, and each document can have a megabyte.
const HTTP_PAGE_DOCUMENTS_MAX: u32 = 100;

fn id(call: &Call) -> Result<DocumentId> {
    Ok(call
        .params
        .text("id")?
        .map(DocumentId::new)
        .transpose()?
        .unwrap_or_else(DocumentId::generate))
}

pub(super) async fn get(call: &Call) -> Result<Reply> {
    let (id, documents) = (&id(call)?, &open(call).await?);
    let found = call.database().run(|tx| async move { documents.get(&tx, id).await }).await?;
    Ok(Reply::json_text(document_text(&found.ok_or(DocumentError::Missing { id: id.clone() })?)))
}

pub(super) async fn insert(call: &mut Call) -> Result<Reply> {
    let (id, document, documents) = (&id(call)?, &call.json().await?, &open(call).await?);
    call.database().run(|tx| async move { documents.insert(&tx, id, document).await }).await?;
    Ok(json!({"id": id.as_str(), "created": true}).into())
}

pub(super) async fn put(call: &mut Call) -> Result<Reply> {
    let (id, document, documents) = (&id(call)?, &call.json().await?, &open(call).await?);
    let is_new =
        call.database().run(|tx| async move { documents.upsert(&tx, id, document).await }).await?;
    Ok(json!({"id": id.as_str(), "created": is_new}).into())
}

pub(super) async fn patch(call: &mut Call) -> Result<Reply> {
    let patch = &Patch::of(call.json().await?).map_err(DocumentError::from)?;
    let (id, documents) = (&id(call)?, &open(call).await?);
    let patched =
        call.database().run(|tx| async move { documents.patch(&tx, id, patch).await }).await?;
    Ok(json!({"id": id.as_str(), "document": patched}).into())
}

pub(super) async fn delete(call: &Call) -> Result<Reply> {
    let (id, documents) = (&id(call)?, &open(call).await?);
    let existed = call.database().run(|tx| async move { documents.delete(&tx, id).await }).await?;
    Ok(json!({"deleted": u8::from(existed)}).into())
}

pub(super) async fn find(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new("", &body, &["filter", "order_by", "limit", "cursor"])?;
    let ((query, limit), documents) = (query(&body)?, open(call).await?);
    let paging = Paging::of(call, "find", documents.subspace().prefix())?;
    let cursor =
        paging.decode(body.text("cursor")?)?.map(|bytes: Bytes| Cursor::from_bytes(&bytes));
    let cursor = cursor.transpose().map_err(|error| invalid("cursor", error))?;
    let page = documents.find_page(query, limit as usize, cursor.as_ref()).await?;
    let cursor =
        page.cursor.as_ref().map(Cursor::to_bytes).transpose().map_err(DocumentError::from)?;
    let cursor = paging.encode(cursor)?;
    let found: Vec<_> =
        page.documents.into_iter().map(|document| document_text(&document)).collect();
    let found = format!("[{}]", found.join(","));
    Ok(Reply::json_text(with_raw_field(&json!({"cursor": cursor}), "documents", &found)))
}

pub(super) async fn explain(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let (query, limit) = query(&Object::new("", &body, &["filter", "order_by", "limit"])?)?;
    let documents = open(call).await?;
    // A page is planned with one more document, which shows whether another page follows.
    let plan =
        documents.explain(&documents.snapshot().await?, query.limit(u64::from(limit) + 1)).await?;
    let mut json = explanation_json(&plan);
    json["text"] = plan.to_string().into();
    Ok(json.into())
}

/// Returns the query and its page size.
fn query(body: &Object<'_>) -> Result<(Query, u32)> {
    let limit = body.integer("limit")?.unwrap_or(HTTP_PAGE_DOCUMENTS_MAX.into());
    let limit = within("limit", limit, 1..=HTTP_PAGE_DOCUMENTS_MAX)?;
    Ok((parse_query(body.text("filter")?, &body.texts("order_by")?)?, limit))
}

fn document_text(document: &Document) -> String {
    with_raw_field(&json!({"id": document.id().as_str()}), "document", document.text())
}
