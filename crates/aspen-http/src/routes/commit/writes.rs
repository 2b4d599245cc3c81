//! The writes of a commit.

use std::time::Duration;

use aspen_client::txn::Transaction;
use aspen_core::{Key, Operation, Value};
use aspen_layers::coordination::{Message, Queue, QueueOptions};
use aspen_layers::document::{Collection, DocumentError, DocumentId, Patch};
use aspen_layers::number::add_to_entry;
use aspen_layers::table::TableKeys;
use aspen_layers::time_series::{PointBatch, TimeSeries};
use aspen_text::Dialect::Http;
use aspen_text::fields::Object;
use aspen_text::txn;
use bytes::Bytes;
use serde_json::{Value as Json, json};

use crate::call::Call;
use crate::problem::{Result, invalid};
use crate::routes::collections::OpenCollections;
use crate::routes::documents::{DocumentWrite, id_or_new};
use crate::routes::transactions::is_read;
use crate::routes::{queues, table_keys, time_series};
use crate::transaction::{apply, range_of};

/// A write's name and fields. The first field names its table, collection, queue or time series.
type Signature = (&'static str, &'static [&'static str]);

const LAYER_WRITES: [Signature; 10] = [
    ("put_entry", &["table", "key", "value", "ttl_ms", "expires_at", "lease"]),
    ("delete_entry", &["table", "key"]),
    ("add_to_entry", &["table", "key", "number"]),
    ("insert_document", &["collection", "id", "document"]),
    ("put_document", &["collection", "id", "document"]),
    ("patch_document", &["collection", "id", "patch"]),
    ("delete_document", &["collection", "id"]),
    ("send_message", &["queue", "body", "body_base64", "delay_ms"]),
    ("ack_message", &["queue", "receipt"]),
    ("record_points", &["timeseries", "points"]),
];

pub(super) enum Write<'a> {
    Plain(Operation),
    Entry(Operation),
    Add(Key, i64),
    Document(Box<Collection>, DocumentId, DocumentWrite<'a>),
    Send(Box<Queue>, Value, Duration),
    Ack(Key, Box<Message>),
    Points(Box<TimeSeries>, PointBatch),
}

/// Returns the signature and the fields of a write, if it is to a layer.
pub(super) fn layer_write(json: &Json) -> Option<(Signature, &Json)> {
    LAYER_WRITES.into_iter().find_map(|signature| Some((signature, json.get(signature.0)?)))
}

impl<'a> Write<'a> {
    pub(super) async fn parse(
        call: &Call,
        collections: &mut OpenCollections,
        path: &str,
        json: &'a Json,
    ) -> Result<Self> {
        let Some(((name, known), fields)) = layer_write(json) else {
            return parse_plain(path, json);
        };
        let fields = Object::new(&Object::new(path, json, &[name])?.path_of(name), fields, known)?;
        let (layer, target) = (known[0], fields.required(known[0], Object::text)?);
        if target.is_empty() {
            return Err(invalid(&fields.path_of(layer), "is empty"));
        }
        match layer {
            "table" => {
                let (table, key) =
                    (TableKeys::new(&call.namespace, target), required(&fields, "key")?);
                let key = table_keys::find(call, &table, &fields.path_of("key"), key).await?;
                parse_entry(name, key, &fields)
            }
            "collection" => parse_document(
                name,
                collections.open(call, &call.namespace, target).await?,
                &fields,
            ),
            "queue" => parse_message(
                name,
                call.coordinator().queue(target, QueueOptions::default())?,
                &fields,
            ),
            _ => {
                let series = Box::pin(time_series::layer(call).open(target)).await?;
                Ok(Self::Points(series.into(), time_series::parse_batch(&fields)?))
            }
        }
    }

    pub(super) fn plain(&self) -> Option<&Operation> {
        if let Self::Plain(operation) = self { Some(operation) } else { None }
    }

    pub(super) fn operation(&self) -> Option<&Operation> {
        if let Self::Entry(operation) = self { Some(operation) } else { self.plain() }
    }

    /// Returns a key in the shard that this probably writes, or no bytes.
    pub(super) fn location(&self) -> Bytes {
        match self {
            Self::Plain(operation) | Self::Entry(operation) => range_of(operation).start,
            Self::Add(key, _) | Self::Ack(key, _) => key.clone().into_bytes(),
            Self::Document(documents, ..) => documents.subspace().prefix().clone(),
            Self::Send(queue, ..) => queue.partition().into_bytes(),
            Self::Points(..) => Bytes::new(),
        }
    }

    /// Returns the write's item in `results`.
    pub(super) async fn apply(&self, tx: &Transaction) -> Result<Json> {
        match self {
            Self::Plain(operation) | Self::Entry(operation) => apply(tx, operation).await?,
            Self::Add(key, number) => {
                return Ok(json!({"number": Http.integer(add_to_entry(tx, key, *number).await?)}));
            }
            Self::Document(documents, id, write) => return write.apply(tx, documents, id).await,
            Self::Send(queue, body, delay) => queue.enqueue_in(tx, body.clone(), *delay)?,
            Self::Ack(_, message) => message.ack_in(tx).await.map_err(queues::unsettled)?,
            Self::Points(series, batch) => {
                _ = Box::pin(series.ingest_in(tx, batch.clone())).await?
            }
        }
        Ok(json!({}))
    }
}

fn parse_plain(path: &str, json: &Json) -> Result<Write<'static>> {
    match txn::json::operation(path, json)? {
        Operation::DeleteRange { range } if range.is_empty() => {
            Err(invalid(path, "`to` must be greater than `from`"))
        }
        read if is_read(&read) => Err(invalid(path, "a commit cannot read; use /v1/txn")),
        write => Ok(Write::Plain(write)),
    }
}

fn parse_entry(name: &str, key: Key, fields: &Object<'_>) -> Result<Write<'static>> {
    Ok(match name {
        "add_to_entry" => Write::Add(key, fields.required("number", Object::integer)?),
        "delete_entry" => Write::Entry(Operation::Delete { key }),
        _ => {
            let value = Value::new(required(fields, "value")?.to_string());
            let value = value.map_err(|error| invalid(&fields.path_of("value"), error))?;
            Write::Entry(txn::json::put_with_lifetime(key, value, fields)?)
        }
    })
}

fn parse_document<'a>(name: &str, documents: Collection, fields: &Object<'a>) -> Result<Write<'a>> {
    let write = match name {
        "insert_document" => DocumentWrite::Insert(required(fields, "document")?),
        "put_document" => DocumentWrite::Put(required(fields, "document")?),
        "delete_document" => DocumentWrite::Delete,
        _ => DocumentWrite::Patch(
            Patch::of(required(fields, "patch")?.clone()).map_err(DocumentError::from)?,
        ),
    };
    if !matches!(write, DocumentWrite::Insert(_)) {
        required(fields, "id")?;
    }
    Ok(Write::Document(documents.into(), id_or_new(fields.text("id")?)?, write))
}

fn parse_message(name: &str, queue: Queue, fields: &Object<'_>) -> Result<Write<'static>> {
    if name == "ack_message" {
        let message = queues::delivery_of(&queue, fields.required("receipt", Object::text)?)?;
        return Ok(Write::Ack(queue.partition(), message.into()));
    }
    let body = Value::new(fields.required("body", Object::bytes)?);
    let body = body.map_err(|error| invalid(&fields.path_of("body"), error))?;
    let delay = Duration::from_millis(fields.integer("delay_ms")?.unwrap_or(0));
    Ok(Write::Send(queue.into(), body, delay))
}

fn required<'a>(fields: &Object<'a>, name: &str) -> Result<&'a Json> {
    fields.get(name).ok_or_else(|| invalid(&fields.path_of(name), "missing"))
}
