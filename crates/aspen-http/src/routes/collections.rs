//! Collections of documents.

use std::collections::BTreeMap;

use aspen_layers::document::{
    Collection, CollectionOptions, Collections, DocumentIndex, FieldPath,
};
use aspen_layers::{FieldKind, Namespace};
use aspen_text::documents::parse_placement;
use aspen_text::fields::{InputError, Object};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde_json::{Value as Json, json};

use crate::call::Call;
use crate::kept_collections::KeptCollections;
use crate::problem::{Problem, Result, invalid};
use crate::reply::Reply;

/// The collections that one request has opened, by namespace and name.
#[derive(Default)]
pub(super) struct OpenCollections(BTreeMap<(Bytes, String), Collection>);

impl OpenCollections {
    pub(super) async fn open(
        &mut self,
        call: &Call,
        namespace: &Namespace,
        name: &str,
    ) -> Result<Collection> {
        let key = (namespace.join(""), name.to_owned());
        if let Some(documents) = self.0.get(&key) {
            return Ok(documents.clone());
        }
        let documents = open_named(call, namespace, name).await?;
        Ok(self.0.entry(key).or_insert(documents).clone())
    }
}

async fn path(call: &Call) -> Result<Vec<String>> {
    let path = split(call.params.required("name")?)?;
    Ok(Collections::in_namespace(&call.namespace).resolve(call.database(), path).await?)
}

fn split(name: &str) -> Result<Vec<String>> {
    let path: Vec<_> = name.split('/').map(str::to_owned).collect();
    // An empty part may come from an unset variable, and must not select the parent.
    if path.iter().any(String::is_empty) {
        return Err(invalid("name", "a part of the path is empty"));
    }
    Ok(path)
}

pub(super) async fn open(call: &Call) -> Result<Collection> {
    open_named(call, &call.namespace, call.params.required("name")?).await
}

fn open_named<'a>(
    call: &'a Call,
    namespace: &'a Namespace,
    name: &'a str,
) -> BoxFuture<'a, Result<Collection>> {
    Box::pin(async {
        // A handle that was opened in a snapshot reads only that.
        let of_snapshot = call.snapshot.is_some().then(KeptCollections::default);
        let kept = of_snapshot.as_ref().unwrap_or(&call.caller.collections);
        Ok(kept.open(call.database(), namespace, split(name)?).await?)
    })
}

pub(super) async fn list(call: &Call) -> Result<Reply> {
    let collections = &Collections::in_namespace(&call.namespace);
    let list = |tx| async move { collections.list(&tx, Vec::<String>::new()).await };
    let paths: Json = call.database().run(list).await?.iter().map(|path| path.join("/")).collect();
    Ok(json!({"collections": paths}).into())
}

pub(super) async fn describe(call: &Call) -> Result<Reply> {
    let documents = open(call).await?;
    let (CollectionOptions { schema, placement, indexes }, kinds) =
        (documents.options(), documents.kinds());
    let placement = placement.to_string();
    Ok(json!({"placement": placement, "indexes": indexes, "schema": schema, "kinds": kinds}).into())
}

pub(super) async fn set_kinds(call: &mut Call) -> Result<Reply> {
    let kinds = parse_kinds(Some(&call.arguments().await?))?;
    let documents = open(call).await?;
    documents.set_kinds(&kinds).await.map_err(Problem::of_partial)?;
    Ok(json!({"kinds": documents.kinds()}).into())
}

fn parse_kinds(json: Option<&Json>) -> Result<Vec<(String, Option<FieldKind>)>> {
    let kinds = json.cloned().map(serde_json::from_value::<BTreeMap<String, _>>).transpose();
    let kinds = kinds.map_err(|error| invalid("kinds", error.to_string()))?.unwrap_or_default();
    kinds.keys().try_for_each(|path| FieldPath::new(path).map(drop))?;
    Ok(kinds.into_iter().collect())
}

pub(super) async fn create(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new("", &body, &["schema", "indexes", "placement", "kinds"])?;
    let kinds = parse_kinds(body.get("kinds"))?;
    let placement = body.text("placement")?.map(parse_placement).transpose();
    let options = CollectionOptions {
        schema: body.get("schema").cloned(),
        indexes: body.list("indexes", parse_index)?,
        placement: placement.map_err(|problem| invalid("placement", problem))?.unwrap_or_default(),
    };
    let collections = Collections::in_namespace(&call.namespace);
    let documents = collections.create(call.database(), path(call).await?, options).await?;
    if !kinds.is_empty() {
        documents.set_kinds(&kinds).await.map_err(Problem::of_partial)?;
    }
    Ok(json!({}).into())
}

pub(super) async fn remove(call: &Call) -> Result<Reply> {
    let collections = Collections::in_namespace(&call.namespace);
    collections.drop(call.database(), path(call).await?).await.map_err(Problem::of_partial)?;
    Ok(json!({}).into())
}

fn parse_index(path: &str, json: &Json) -> Result<DocumentIndex, InputError> {
    let index = Object::new(path, json, &["name", "fields", "unique", "covering", "only"])?;
    Ok(DocumentIndex {
        name: index.required("name", Object::text)?.to_owned(),
        fields: index.texts("fields")?,
        unique: index.flag("unique")?,
        covering: index.texts("covering")?,
        only: index.text("only")?.map(str::to_owned),
    })
}
