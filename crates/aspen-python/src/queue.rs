//! Work queues.

use aspen_db::Bytes;
use aspen_db::coordination::{self, QueueOptions};
use pyo3::prelude::*;
use tokio::sync::Mutex;

use crate::call::Call;
use crate::connection::Handle;
use crate::convert::{Data, Seconds, to_count};
use crate::database::Database;
use crate::failure::{Failure, Result};

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct Queue(Handle<coordination::Queue>);

#[pymethods]
impl Queue {
    #[new]
    fn new(db: &Database, name: Data, visibility: Seconds, max_attempts: i64) -> Result<Self> {
        let attempts_max = to_count("max_attempts", max_attempts)?;
        let options = QueueOptions { visibility: visibility.0, attempts_max };
        db.0.with(|db| Ok(Self(db.attach(db.queue_with(name, options)?))))
    }

    fn send(&self, body: Data) -> Result<Call> {
        self.0.call(|queue| async move { Ok(queue.send(body).await?) })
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
                body: Bytes::copy_from_slice(message.body()),
                attempt: message.attempt(),
                unsettled: queue.attach(Mutex::new(Some(message))),
            }))
        })
    }

    fn status(&self) -> Result<Call> {
        self.0.call(|queue| async move {
            let status = queue.status().await?;
            Ok((status.ready, status.in_flight, status.dead))
        })
    }
}

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct Message {
    body: Bytes,
    #[pyo3(get)]
    attempt: u32,
    unsettled: Handle<Mutex<Option<coordination::Message>>>,
}

#[pymethods]
impl Message {
    #[getter]
    fn body(&self) -> &[u8] {
        &self.body
    }

    /// Acknowledges or returns the message. Unless it is `required`, a second call does nothing.
    fn settle(&self, ack: bool, required: bool) -> Result<Call> {
        self.unsettled.call(|slot| async move {
            match slot.lock().await.take() {
                Some(message) if ack => Ok(message.ack().await?),
                Some(message) => Ok(message.nack().await?),
                None if required => Err(settled()),
                None => Ok(()),
            }
        })
    }

    fn extend(&self, visibility: Seconds) -> Result<Call> {
        self.unsettled.call(|slot| async move {
            Ok(slot.lock().await.as_ref().ok_or_else(settled)?.extend(visibility.0).await?)
        })
    }
}

fn settled() -> Failure {
    Failure::invalid("`ack` or `nack` was already called for this message")
}
