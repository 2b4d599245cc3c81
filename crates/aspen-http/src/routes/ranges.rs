//! Ranges of keys, in pages that all show the same state.

use aspen_core::{
    Cursor, Key, KeyRange, KeyValue, KeyValueStore, Position, Projection, Revision,
    SCAN_RESULTS_DEFAULT, SCAN_RESULTS_MAX, ScanOrder, ScanPage, ScanRequest,
};
use aspen_layers::{Deleted, PlainDeletion};
use aspen_text::Dialect::Http;
use aspen_text::removal::check_removal;
use bytes::Bytes;
use serde_json::{Value as Json, json};

use super::keys::{deleted, token_json};
use super::watch::event_id;
use crate::call::Call;
use crate::idempotency::{self, Answer};
use crate::paging::Paging;
use crate::problem::{Code, Result, invalid};
use crate::reply::Reply;
use crate::transaction::{self, Reads, Token};

pub(super) async fn page(call: &Call) -> Result<Reply> {
    let keys_only = call.params.flag("keys_only")?;
    let projection = if keys_only { Projection::KeysOnly } else { Projection::Full };
    let (entries, mut page) = read_page(call, call.params.range()?, projection).await?;
    let entry_json = |entry| {
        let mut json = Http.entry(entry);
        if keys_only && let Json::Object(fields) = &mut json {
            fields.retain(|name, _| name != "value");
        }
        json
    };
    page["entries"] = entries.iter().map(entry_json).collect();
    Ok(page.into())
}

pub(super) async fn count(call: &Call) -> Result<Reply> {
    let range = call.params.range()?;
    let (page, position) = scan(call, count_request(&range), None).await?;
    let token = token_json(call, &Token { position, reads: Reads::Range(range) })?;
    Ok(json!({"count": page.count, "token": token}).into())
}

pub(super) async fn delete(call: &Call) -> Result<Reply> {
    let range = call.params.range()?;
    check_removal(&range).map_err(|detail| Code::Invalid.because(detail))?;
    let deletion = PlainDeletion::new(&call.namespace, range.clone())?;
    let Some(idempotency) = &call.idempotency else {
        let client = call.client();
        return Ok(deleted(match (deletion.is_namespace(), deletion.command(client).await?) {
            (true, command) => Deleted::in_batches(client, command).await?,
            (false, command) => Deleted::from(&client.write(command).await?),
        }));
    };
    let deletion = &deletion;
    idempotency.check_range(&range)?;
    idempotency::run(call, &range.start, &|tx| {
        Box::pin(async move {
            let (ranges, mut count) = (deletion.clone().resolve(call.client()).await?, 0);
            for range in &ranges {
                tx.add_read_conflict_range(range.clone()).await?;
                count += scan(call, count_request(range), None).await?.0.count;
                tx.delete_range(range.clone())?;
            }
            Ok(Answer::with_revision(json!({"deleted": count}), "revision", ranges))
        })
    })
    .await
}

fn count_request(range: &KeyRange) -> ScanRequest {
    ScanRequest { projection: Projection::CountOnly, ..ScanRequest::new(range.clone()) }
}

/// Returns the entries of a page, and an object with its cursor, position and token.
pub(super) async fn read_page(
    call: &Call,
    range: KeyRange,
    projection: Projection,
) -> Result<(Vec<KeyValue>, Json)> {
    let order = if call.params.flag("reverse")? { ScanOrder::Reverse } else { ScanOrder::Forward };
    let limit = call.params.limit(SCAN_RESULTS_DEFAULT, SCAN_RESULTS_MAX)?;
    let mut request = ScanRequest { order, limit, projection, ..ScanRequest::new(range) };
    if call.params.bytes("paged").is_some() && !call.params.flag("paged")? {
        return read_single_page(call, request).await;
    }
    let paging = Paging::of(call, "range", &(call.params.flag("etcd")?, &request.range, order))?;
    let cursor = paging.decode(call.params.text("cursor")?)?;
    let at = cursor.map(|cursor| resume(&mut request, cursor)).transpose()?;
    let mut covered = request.range.clone();
    let (page, position) = scan(call, request, at).await?;
    let mut json = json!({"cursor": null, "position": position.to_string()});
    json["event_id"] = event_id(&call.caller, &position).into();
    if let Some(Cursor { last_key, .. }) = page.cursor {
        json["cursor"] = paging.encode(Some((position.encode()?, &last_key)))?.into();
        match order {
            ScanOrder::Forward => covered.end = Some(last_key.successor()),
            ScanOrder::Reverse => covered.start = last_key.into_bytes(),
        }
    }
    json["token"] = token_json(call, &Token { position, reads: Reads::Range(covered) })?;
    Ok((page.entries, json))
}

/// Reads a page that cannot be continued, so the rest of the range needs no snapshot.
async fn read_single_page(call: &Call, request: ScanRequest) -> Result<(Vec<KeyValue>, Json)> {
    if call.params.bytes("cursor").is_some() {
        return Err(invalid("cursor", "not allowed together with paged=false"));
    }
    let page = call.store().await?.scan_first(request).await?;
    let more = page.cursor.is_some();
    Ok((page.entries, json!({"cursor": null, "position": null, "token": null, "more": more})))
}

/// Reads a page at the request's snapshot, at a cursor's position, or else at the latest state.
async fn scan(
    call: &Call,
    request: ScanRequest,
    at: Option<Position>,
) -> Result<(ScanPage, Position)> {
    match &call.snapshot {
        Some(snapshot) => Ok((snapshot.scan(request).await?, snapshot.position().clone())),
        None => transaction::scan(&call.store().await?, request, at).await,
    }
}

/// Narrows a scan to the keys after a cursor, and returns the cursor's position.
fn resume(request: &mut ScanRequest, (position, last_key): (Bytes, Key)) -> Result<Position> {
    let cursor = Some(Cursor::new(Revision::ZERO, last_key));
    request.range = ScanRequest { cursor, ..request.clone() }.remaining_range();
    Ok(Position::decode(&position)?)
}
