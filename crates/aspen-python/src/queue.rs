//! Work queues.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aspen_db::Bytes;
use aspen_db::coordination::{self, MessageId, MessageRef, QueueOptions};
use aspen_db::raw::core::Revision;
use pyo3::prelude::*;
use tokio::sync::RwLock;

use crate::call::Call;
use crate::connection::Handle;
use crate::convert::{Data, Seconds, to_count};
use crate::database::Database;
use crate::failure::{Failure, Result};
use crate::transaction::Transaction;

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct Queue(Handle<coordination::Queue>);

#[pymethods]
impl Queue {
    #[new]
    fn new(
        db: &Database,
        name: Data,
        visibility: Seconds,
        max_attempts: i64,
        backoff: Option<Seconds>,
        max_backoff: Seconds,
    ) -> Result<Self> {
        let attempts_max = to_count("max_attempts", max_attempts)?;
        let options = QueueOptions { visibility: visibility.0, attempts_max };
        db.0.with(|db| {
            let queue =
                db.queue_with(name, options)?.with_backoff(or_zero(backoff), max_backoff.0)?;
            Ok(Self(db.attach(queue)))
        })
    }

    fn send(&self, body: Data, delay: Option<Seconds>) -> Result<Call> {
        self.0
            .call(|queue| async move { Ok(queue.submit(body, or_zero(delay)).await?.to_string()) })
    }

    /// Only a delayed message has a reference before the commit.
    fn send_in(
        &self,
        tx: &Transaction,
        body: Data,
        delay: Option<Seconds>,
    ) -> Result<Option<String>> {
        let queue = self.0.get()?;
        tx.0.with(|tx| {
            tx.require_same_database(queue)?;
            match or_zero(delay) {
                Duration::ZERO => Ok(tx.queue(queue).send(body).map(|()| None)?),
                delay => Ok(Some(tx.queue(queue).submit(body, delay)?.to_string())),
            }
        })
    }

    fn cancel(&self, message: &str) -> Result<Call> {
        let message: MessageRef = message.parse()?;
        self.0.call(|queue| async move { Ok(queue.cancel(message).await?) })
    }

    fn cancel_in(&self, tx: &Transaction, message: &str) -> Result<Call> {
        let (message, tx) = (message.parse::<MessageRef>()?, tx.0.get()?.clone());
        tx.require_same_database(self.0.get()?)?;
        self.0.call_anywhere(|queue| async move { Ok(tx.queue(&queue).cancel(message).await?) })
    }

    fn purge(&self) -> Result<Call> {
        self.0.call(|queue| async move { Ok(queue.purge().await?) })?.spawned()
    }

    fn destroy(&self) -> Result<Call> {
        self.0.call(|queue| async move { Ok(queue.destroy().await?) })?.spawned()
    }

    fn discard_all(&self) -> Result<Call> {
        self.0.call(|queue| async move { Ok(queue.discard_all().await?) })?.spawned()
    }

    /// Waits for a message. The result is `None` after a timeout.
    fn receive(&self, timeout: Option<Seconds>) -> Result<Call> {
        self.0.call(|queue| async move {
            let receiving = async {
                match timeout {
                    None => queue.receive().await.map(Some),
                    Some(Seconds(timeout)) if timeout.is_zero() => queue.try_receive().await,
                    Some(Seconds(timeout)) => queue.receive_timeout(timeout).await,
                }
            };
            Ok(queue.connection.while_open(receiving).await??.map(|message| Message {
                id: message.id().revision().get(),
                has_transaction: AtomicBool::new(false),
                body: Bytes::copy_from_slice(message.body()),
                attempt: message.attempt(),
                unsettled: queue.attach(RwLock::new(Some(message))),
            }))
        })
    }

    fn counts(&self) -> Result<Call> {
        self.0.call(|queue| async move {
            let counts = queue.counts().await?;
            Ok((counts.ready, counts.delayed, counts.in_flight, counts.dead))
        })
    }

    fn dead_letters(&self, limit: i64) -> Result<Call> {
        let limit = to_count("limit", limit)?;
        self.0.call(|queue| async move {
            let letters = queue.dead_letters(limit).await?;
            let reasons = queue.failure_reasons(&letters).await?;
            let letters = letters.into_iter().zip(reasons).map(|(dead, reason)| {
                (dead.id.revision().get(), Data(dead.body.into()), dead.attempts, reason)
            });
            Ok(letters.collect::<Vec<_>>())
        })
    }

    fn retry(&self, id: i64) -> Result<Call> {
        let id = to_id(id)?;
        self.0.call(|queue| async move { Ok(queue.retry(id).await?) })
    }

    fn retry_all(&self) -> Result<Call> {
        self.0.call(|queue| async move { Ok(queue.retry_all().await?) })
    }

    fn discard(&self, id: i64) -> Result<Call> {
        let id = to_id(id)?;
        self.0.call(|queue| async move { Ok(queue.discard(id).await?) })
    }
}

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct Message {
    #[pyo3(get)]
    id: u64,
    /// Whether a transaction has tried to acknowledge it.
    has_transaction: AtomicBool,
    body: Bytes,
    #[pyo3(get)]
    attempt: u32,
    unsettled: Handle<RwLock<Option<coordination::Message>>>,
}

#[pymethods]
impl Message {
    #[getter]
    fn body(&self) -> &[u8] {
        &self.body
    }

    /// Acknowledges or returns the message. Unless it is `required`, a second call does nothing.
    #[pyo3(signature = (ack, required, reason=None))]
    fn settle(&self, ack: bool, required: bool, reason: Option<String>) -> Result<Call> {
        let has_transaction = self.has_transaction.load(Ordering::Relaxed);
        self.unsettled.call(|slot| async move {
            match slot.write().await.take() {
                // If that transaction did not commit, the work is not done.
                Some(_) if ack && !required && has_transaction => Ok(()),
                Some(message) if ack => Ok(message.ack().await?),
                Some(message) => Ok(with_reason(message, reason).nack().await?),
                None if required => Err(settled()),
                None => Ok(()),
            }
        })
    }

    fn nack_after(&self, delay: Seconds, reason: Option<String>) -> Result<Call> {
        self.unsettled.call(|slot| async move {
            let message = slot.write().await.take().ok_or_else(settled)?;
            Ok(with_reason(message, reason).nack_after(delay.0).await?)
        })
    }

    fn ack_in(&self, tx: &Transaction) -> Result<Call> {
        let tx = tx.0.get()?.clone();
        tx.require_same_database(self.unsettled.get()?)?;
        self.has_transaction.store(true, Ordering::Relaxed);
        self.unsettled.call_anywhere(|slot| async move {
            Ok(tx.ack(slot.read().await.as_ref().ok_or_else(settled)?).await?)
        })
    }

    fn extend(&self, visibility: Seconds) -> Result<Call> {
        self.unsettled.call(|slot| async move {
            Ok(slot.read().await.as_ref().ok_or_else(settled)?.extend(visibility.0).await?)
        })
    }
}

fn with_reason(message: coordination::Message, reason: Option<String>) -> coordination::Message {
    reason.into_iter().fold(message, coordination::Message::with_reason)
}

fn settled() -> Failure {
    Failure::invalid("`ack` or `nack` was already called for this message")
}

fn or_zero(duration: Option<Seconds>) -> Duration {
    duration.map_or(Duration::ZERO, |seconds| seconds.0)
}

fn to_id(id: i64) -> Result<MessageId> {
    Ok(MessageId::new(Revision::new(to_count("id", id)?)))
}
