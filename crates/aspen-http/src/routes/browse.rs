//! Folders and earlier versions of keys. A listing takes several reads, so it is not a snapshot.

use aspen_core::{KeyValue, Leases};
use aspen_text::Dialect::Http;
use aspen_text::key_tree::{self, TreeItem};
use aspen_text::text::insert_bytes;
use serde_json::{Map, Value as Json, json};

use crate::call::Call;
use crate::problem::{Result, invalid};
use crate::reply::Reply;

const HTTP_VERSIONS_MAX: u32 = 20;

pub(super) async fn tree(call: &Call) -> Result<Reply> {
    let prefix = call.params.bytes("prefix").unwrap_or_default();
    let start = call.params.bytes("from").unwrap_or_else(|| prefix.clone());
    if !start.starts_with(&prefix) {
        return Err(invalid("from", "must begin with the prefix"));
    }
    let listing = key_tree::list_prefix(&*call.store().await?, &prefix, start.into()).await?;
    let (mut json, mut items) = (Map::new(), Vec::new());
    for item in &listing.items {
        if let TreeItem::More(next) = item {
            insert_bytes(&mut json, "next", next);
            continue;
        }
        let mut fields = Map::new();
        insert_bytes(&mut fields, "key", item.path());
        fields.insert("folder".to_owned(), matches!(item, TreeItem::Folder(_)).into());
        items.push(fields);
    }
    json.insert("items".to_owned(), items.into());
    Ok(Json::Object(json).into())
}

pub(super) async fn history(call: &Call) -> Result<Reply> {
    let (key, limit) = (call.params.key()?, call.params.limit(5, HTTP_VERSIONS_MAX)?);
    let versions = key_tree::history(&*call.store().await?, key, limit as usize).await?.versions;
    let mut json = json!({"remaining_ms": own_ttl_ms(call, versions.first()).await?});
    json["versions"] = versions.iter().map(|entry| Http.entry(entry)).collect();
    Ok(json.into())
}

/// Returns the time left for a key that was written with `ttl_ms`.
async fn own_ttl_ms(call: &Call, entry: Option<&KeyValue>) -> Result<Option<u64>> {
    let Some(KeyValue { key, lease: Some(lease), .. }) = entry else { return Ok(None) };
    if !lease.is_private() || call.params.flag("etcd")? {
        return Ok(None);
    }
    let status = call.client().shard_for_key(key).await?.time_to_live(*lease, false).await?;
    Ok(Some(status.map_or(0, |status| status.remaining_ms)))
}
