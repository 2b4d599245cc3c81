//! Queues. A consumer identifies its delivery of a message by a receipt.

use std::time::Duration;

use aspen_core::{Revision, Value};
use aspen_layers::coordination::{CoordinationError, Message, MessageId, Queue, QueueOptions};
use aspen_text::fields::Object;
use serde_json::{Value as Json, json};

use super::locks::wait_time;
use crate::call::Call;
use crate::opaque;
use crate::problem::{Code, Result};
use crate::reply::{Reply, object_with};

const HTTP_PEEKED_MESSAGES_MAX: u32 = 50;

fn open(call: &Call, options: QueueOptions) -> Result<Queue> {
    Ok(call.coordinator().queue(call.params.bytes("name").unwrap_or_default(), options)?)
}

pub(super) async fn list(call: &Call) -> Result<Reply> {
    let (coordinator, mut queues) = (call.coordinator(), Vec::new());
    for name in coordinator.queue_names().await? {
        let status = coordinator.queue(&name, QueueOptions::default())?.status().await?;
        let mut json = object_with("name", &name);
        json["ready"] = status.ready.into();
        json["in_flight"] = status.in_flight.into();
        json["dead"] = status.dead.into();
        queues.push(json);
    }
    Ok(json!({"queues": queues}).into())
}

pub(super) async fn peek(call: &Call) -> Result<Reply> {
    let queue = open(call, QueueOptions::default())?;
    let limit = call.params.limit(10, HTTP_PEEKED_MESSAGES_MAX)?;
    let messages: Json = if call.params.flag("dead")? {
        let letters = queue.dead_letters(limit).await?.into_iter();
        letters.map(|dead| message_json(dead.id, &dead.body, dead.attempts)).collect()
    } else {
        let messages = queue.peek(limit).await?.into_iter().map(|ready| {
            let mut json = message_json(ready.id, &ready.body, 0);
            json["age_s"] = ready.age.map(|age| age.as_secs()).into();
            json
        });
        messages.collect()
    };
    Ok(Json::from_iter([("messages", messages)]).into())
}

pub(super) async fn send(call: &mut Call) -> Result<Reply> {
    let queue = open(call, QueueOptions::default())?;
    let id = queue.enqueue(call.value().await?).await?;
    Ok(json!({"id": id.to_string()}).into())
}

pub(super) async fn receive(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new("", &body, &["wait_ms", "visibility_ms", "attempts_max"])?;
    let default = QueueOptions::default();
    let options = QueueOptions {
        visibility: body
            .integer("visibility_ms")?
            .map_or(default.visibility, Duration::from_millis),
        attempts_max: body.integer("attempts_max")?.unwrap_or(default.attempts_max),
    };
    let message = match open(call, options)?.dequeue_waiting(wait_time(call, &body)?).await {
        Err(CoordinationError::DeadlinePassed) => return Ok(json!({"message": null}).into()),
        message => message?,
    };
    let mut json = message_json(message.id(), message.body(), message.attempt());
    json["receipt"] =
        opaque::encode("receipt", &(message.id().revision(), message.receipt()))?.into();
    Ok(json!({"message": json}).into())
}

pub(super) async fn ack(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    settled(delivery(call, &Object::new("", &body, &["receipt"])?)?.ack().await)
}

pub(super) async fn extend(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new("", &body, &["receipt", "visibility_ms"])?;
    let message = delivery(call, &body)?;
    settled(match body.number("visibility_ms")? {
        0 => message.give_back().await,
        visibility_ms => message.extend(Duration::from_millis(visibility_ms)).await,
    })
}

pub(super) async fn retry(call: &mut Call) -> Result<Reply> {
    let id = Object::new("", &call.arguments().await?, &["id"])?.number("id")?;
    if open(call, QueueOptions::default())?.revive(MessageId::new(Revision::new(id))).await? {
        return Ok(json!({}).into());
    }
    Err(Code::NotFound.because(format!("there is no dead letter {id}")))
}

fn delivery(call: &Call, body: &Object<'_>) -> Result<Message> {
    let (id, receipt) = opaque::decode("receipt", body.required("receipt", Object::text)?)?;
    Ok(open(call, QueueOptions::default())?.delivery(MessageId::new(id), receipt))
}

fn settled(result: Result<(), CoordinationError>) -> Result<Reply> {
    match result {
        Ok(()) => Ok(json!({}).into()),
        Err(CoordinationError::LeaseLost) => {
            Err(Code::NotFound.because("the delivery has timed out, or was already settled"))
        }
        Err(error) => Err(error.into()),
    }
}

fn message_json(id: MessageId, body: &Value, attempts: u32) -> Json {
    let mut json = object_with("body", body.as_bytes());
    json["id"] = id.to_string().into();
    json["attempts"] = attempts.into();
    json
}
