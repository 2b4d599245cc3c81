//! Queues. A consumer identifies its delivery of a message by a receipt.

use std::time::Duration;

use aspen_core::{KeyRange, Revision, Value};
use aspen_layers::coordination::{
    CoordinationError, Message, MessageId, MessageRef, Queue, QueueOptions,
};
use aspen_text::fields::Object;
use futures_util::future::try_join_all;
use serde_json::{Value as Json, json};

use super::locks::wait_time;
use crate::call::Call;
use crate::idempotency::{self, Answer};
use crate::opaque;
use crate::problem::{Code, Problem, Result, invalid};
use crate::reply::{Reply, object_with};

const HTTP_PEEKED_MESSAGES_MAX: u32 = 50;
const LONGEST_BACKOFF_MS_DEFAULT: u64 = 3_600_000;

fn open(call: &Call, options: QueueOptions) -> Result<Queue> {
    Ok(call.coordinator().queue(call.params.bytes("name").unwrap_or_default(), options)?)
}

pub(super) async fn list(call: &Call) -> Result<Reply> {
    /// The requests of this many queues share their round trips.
    const LISTED_AT_ONCE: usize = 128;
    let mut queues = Vec::new();
    for names in call.coordinator().queue_names().await?.chunks(LISTED_AT_ONCE) {
        queues.extend(try_join_all(names.iter().map(|name| listed(call, name))).await?);
    }
    Ok(json!({"queues": queues}).into())
}

async fn listed(call: &Call, name: &[u8]) -> Result<Json> {
    let counts = call.coordinator().queue(name, QueueOptions::default())?.counts().await?;
    let mut json = object_with("name", name);
    json["ready"] = counts.ready.into();
    json["delayed"] = counts.delayed.into();
    json["in_flight"] = counts.in_flight.into();
    json["dead"] = counts.dead.into();
    Ok(json)
}

pub(super) async fn peek(call: &Call) -> Result<Reply> {
    let queue = open(call, QueueOptions::default())?;
    let limit = call.params.limit(10, HTTP_PEEKED_MESSAGES_MAX)?;
    let (is_dead, is_delayed) = (call.params.flag("dead")?, call.params.flag("delayed")?);
    if is_dead && is_delayed {
        return Err(invalid("delayed", "not allowed together with dead"));
    }
    let first = call.params.number("from")?;
    if first.is_some() && !is_dead {
        return Err(invalid("from", "requires dead"));
    }
    let messages: Json = if is_dead {
        let first = MessageId::new(Revision::new(first.unwrap_or(0)));
        let letters = queue.dead_letters_from(first, limit).await?;
        let letters = letters.iter().zip(queue.failure_reasons(&letters).await?);
        let messages = letters.map(|(dead, reason)| {
            let mut json = message_json(Some(dead.id), &dead.body, dead.attempts);
            if let Some(reason) = reason {
                json["reason"] = reason.into();
            }
            json
        });
        messages.collect()
    } else {
        let waiting = if is_delayed {
            queue.peek_delayed(limit).await
        } else {
            queue.peek_ready(limit).await
        };
        let messages = waiting?.into_iter().map(|message| {
            let mut json = message_json(message.id, &message.body, message.attempts);
            json["reference"] = message.reference.to_string().into();
            if is_delayed {
                json["due_in_s"] = message.due_in.as_secs().into();
            } else {
                json["age_s"] = message.age.map(|age| age.as_secs()).into();
            }
            json
        });
        messages.collect()
    };
    Ok(Json::from_iter([("messages", messages)]).into())
}

pub(super) async fn send(call: &mut Call) -> Result<Reply> {
    let queue = open(call, QueueOptions::default())?;
    let delay = Duration::from_millis(call.params.number("delay_ms")?.unwrap_or(0));
    if call.idempotency.is_some() {
        let body = call.value().await?;
        return send_once(call, &queue, &body, delay).await;
    }
    if !delay.is_zero() {
        return Ok(scheduled(queue.submit(call.value().await?, delay).await?).into());
    }
    let id = queue.enqueue(call.value().await?).await?;
    Ok(json!({"id": id.to_string()}).into())
}

async fn send_once(call: &Call, queue: &Queue, body: &Value, delay: Duration) -> Result<Reply> {
    let partition = &queue.partition();
    idempotency::run(call, partition.as_bytes(), &|tx| {
        Box::pin(async move {
            if !delay.is_zero() {
                return Ok(scheduled(queue.submit_in(&tx, body.clone(), delay)?).into());
            }
            queue.enqueue_in(&tx, body.clone(), delay)?;
            Ok(Answer::with_revision(json!({}), "id", vec![KeyRange::single(partition)]))
        })
    })
    .await
}

fn scheduled(reference: MessageRef) -> Json {
    json!({"id": null, "reference": reference.to_string()})
}

pub(super) async fn cancel(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let reference = Object::new("", &body, &["reference"])?.required("reference", Object::text)?;
    let message = reference.parse().map_err(|error| invalid("reference", error))?;
    if open(call, QueueOptions::default())?.cancel(message).await? {
        return Ok(json!({}).into());
    }
    Err(Code::NotFound.because(format!("there is no waiting message {message}")))
}

pub(super) async fn purge(call: &Call) -> Result<Reply> {
    let queue = open(call, QueueOptions::default())?;
    let is_dead = call.params.flag("dead")?;
    let deleted = if is_dead { queue.discard_all().await } else { queue.purge().await };
    Ok(json!({"deleted": deleted?}).into())
}

pub(super) async fn remove(call: &Call) -> Result<Reply> {
    Ok(json!({"deleted": open(call, QueueOptions::default())?.destroy().await?}).into())
}

pub(super) async fn receive(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let known = ["wait_ms", "visibility_ms", "attempts_max", "backoff_ms", "backoff_max_ms"];
    let body = Object::new("", &body, &known)?;
    let default = QueueOptions::default();
    let options = QueueOptions {
        visibility: body
            .integer("visibility_ms")?
            .map_or(default.visibility, Duration::from_millis),
        attempts_max: body.integer("attempts_max")?.unwrap_or(default.attempts_max),
    };
    let queue = open(call, options)?.with_backoff(
        Duration::from_millis(body.integer("backoff_ms")?.unwrap_or(0)),
        Duration::from_millis(
            body.integer("backoff_max_ms")?.unwrap_or(LONGEST_BACKOFF_MS_DEFAULT),
        ),
    )?;
    let message = match queue.dequeue_waiting(wait_time(call, &body)?).await {
        Err(CoordinationError::DeadlinePassed) => return Ok(json!({"message": null}).into()),
        message => message?,
    };
    let mut json = message_json(Some(message.id()), message.body(), message.attempt());
    json["receipt"] =
        opaque::encode("receipt", &(message.id().revision(), message.receipt()))?.into();
    Ok(json!({"message": json}).into())
}

pub(super) async fn ack(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let message = delivery(call, &Object::new("", &body, &["receipt"])?)?;
    if call.idempotency.is_none() {
        return settled(message.ack().await);
    }
    let (message, partition) = (&message, open(call, QueueOptions::default())?.partition());
    idempotency::run(call, partition.as_bytes(), &|tx| {
        Box::pin(
            async move { message.ack_in(&tx).await.map(|()| json!({}).into()).map_err(unsettled) },
        )
    })
    .await
}

pub(super) async fn extend(call: &mut Call) -> Result<Reply> {
    let body = call.arguments().await?;
    let body = Object::new("", &body, &["receipt", "visibility_ms", "delay_ms", "reason"])?;
    let reason = body.text("reason")?;
    if reason.is_some() && body.number("visibility_ms")? > 0 {
        return Err(invalid("reason", "allowed only if visibility_ms is 0"));
    }
    let message = reason.into_iter().fold(delivery(call, &body)?, Message::with_reason);
    settled(match (body.number("visibility_ms")?, body.integer("delay_ms")?) {
        (0, None) => message.give_back().await,
        (0, Some(delay_ms)) => message.give_back_after(Duration::from_millis(delay_ms)).await,
        (visibility_ms, None) => message.extend(Duration::from_millis(visibility_ms)).await,
        (_, Some(_)) => return Err(invalid("delay_ms", "allowed only if visibility_ms is 0")),
    })
}

pub(super) async fn retry(call: &mut Call) -> Result<Reply> {
    let id = dead_letter_id(call).await?;
    dead_letter_reply(id, open(call, QueueOptions::default())?.revive(id).await?)
}

pub(super) async fn discard(call: &mut Call) -> Result<Reply> {
    let id = dead_letter_id(call).await?;
    dead_letter_reply(id, open(call, QueueOptions::default())?.discard(id).await?)
}

async fn dead_letter_id(call: &mut Call) -> Result<MessageId> {
    let id = Object::new("", &call.arguments().await?, &["id"])?.number("id")?;
    Ok(MessageId::new(Revision::new(id)))
}

fn dead_letter_reply(id: MessageId, existed: bool) -> Result<Reply> {
    if existed {
        return Ok(json!({}).into());
    }
    Err(Code::NotFound.because(format!("there is no dead letter {id}")))
}

fn delivery(call: &Call, body: &Object<'_>) -> Result<Message> {
    delivery_of(&open(call, QueueOptions::default())?, body.required("receipt", Object::text)?)
}

pub(super) fn delivery_of(queue: &Queue, receipt: &str) -> Result<Message> {
    let (id, receipt) = opaque::decode("receipt", receipt)?;
    Ok(queue.delivery(MessageId::new(id), receipt))
}

fn settled(result: Result<(), CoordinationError>) -> Result<Reply> {
    result.map(|()| json!({}).into()).map_err(unsettled)
}

pub(super) fn unsettled(error: CoordinationError) -> Problem {
    match error {
        CoordinationError::LeaseLost => {
            Code::NotFound.because("the delivery has timed out, or was already settled")
        }
        error => error.into(),
    }
}

fn message_json(id: Option<MessageId>, body: &Value, attempts: u32) -> Json {
    let mut json = object_with("body", body.as_bytes());
    json["id"] = id.map(|id| id.to_string()).into();
    json["attempts"] = attempts.into();
    json
}
