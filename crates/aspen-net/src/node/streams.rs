//! Request streams of a connection, each read in a task of its own, within budgets.
//!
//! Streams are read concurrently: otherwise one slow sender of a large request would delay every
//! heartbeat behind it. A malformed or stalled stream ends that stream only.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;
use aspen_core::runtime::memory::{Budget, Permit};
use iroh::endpoint::{Connection, RecvStream, SendStream};
use irpc::util::{AsyncReadVarintExt, WriteVarintExt};
use tokio::io::AsyncReadExt;
use tokio::sync::Semaphore;

use crate::connection::close::ResetCode;
use crate::connection::transfer::take_end;
use crate::protocol::{REQUEST_BYTES_MAX, Request};

/// How many requests of one connection are read and handled at a time; further streams wait in the
/// transport. Above what a well-behaved client has in flight (9 lanes of 128 batches, and its
/// unbatched calls) and what the groups of a node send to one peer at once.
const STREAMS_PER_CONNECTION_MAX: usize = 2048;

/// How long a request may wait for room in the budget.
const BUDGET_TIMEOUT: Duration = Duration::from_secs(10);

/// An incomplete request is refused once its connection receives fewer bytes than this in an
/// interval. They need not be its own, because the sender queues large requests.
const ARRIVAL_BYTES_MIN: u64 = 32 * 1024;
const ARRIVAL_INTERVAL: Duration = Duration::from_secs(5);

/// How many intervals a request may take to arrive: 20 minutes.
const ARRIVAL_INTERVALS_MAX: u32 = 240;

/// What a request takes from the budget besides its bytes.
pub(super) const REQUEST_OVERHEAD_BYTES: usize = 1024;

/// Serves a connection until it ends: every request goes to `handle` in a task of its own.
pub(crate) async fn serve_streams<S, H, F>(connection: &Connection, budget: &Budget, handle: H)
where
    S: Request,
    H: Fn(S::Message) -> F,
    F: Future<Output = ()> + Send + 'static,
    H: Clone + Send + Sync + 'static,
{
    let room = Arc::new(Semaphore::new(STREAMS_PER_CONNECTION_MAX));
    while let Ok(permit) = Arc::clone(&room).acquire_owned().await {
        let Ok((send, recv)) = connection.accept_bi().await else { return };
        let (connection, budget, handle) = (connection.clone(), budget.clone(), handle.clone());
        runtime::spawn(async move {
            if let Some((message, reserved)) =
                read_request::<S>(connection, send, recv, &budget).await
            {
                handle(message).await;
                drop(reserved);
            }
            drop(permit);
        });
    }
}

/// The stream's request, or `None` when the stream was refused.
async fn read_request<S: Request>(
    connection: Connection,
    mut send: SendStream,
    mut recv: RecvStream,
    budget: &Budget,
) -> Option<(S::Message, Permit)> {
    let read = while_arriving(&connection, pin!(read_value::<S>(&mut recv, budget))).await;
    let code = match read {
        Ok((value, reserved)) => {
            if value.is_whole_stream() {
                take_end(&mut recv);
            }
            return Some((value.with_remote_channels(recv, send), reserved));
        }
        Err(error) => {
            tracing::debug!(%error, "refused a request");
            refusal_code(&error)
        }
    };
    // Errors mean that the caller has already ended the stream.
    let _ = send.reset(code.into());
    let _ = recv.stop(code.into());
    None
}

async fn while_arriving<T>(
    connection: &Connection,
    mut reading: Pin<&mut impl Future<Output = io::Result<T>>>,
) -> io::Result<T> {
    let mut expected = 0;
    for _ in 0..ARRIVAL_INTERVALS_MAX {
        if let Ok(result) = runtime::timeout(ARRIVAL_INTERVAL, &mut reading).await {
            return result;
        }
        let received = connection.stats().udp_rx.bytes;
        if received < expected {
            break;
        }
        expected = received + ARRIVAL_BYTES_MIN;
    }
    Err(io::ErrorKind::TimedOut.into())
}

fn refusal_code(error: &io::Error) -> ResetCode {
    match error.kind() {
        io::ErrorKind::FileTooLarge => ResetCode::TooLarge,
        _ => ResetCode::Undecodable,
    }
}

async fn read_value<S: Request>(recv: &mut RecvStream, budget: &Budget) -> io::Result<(S, Permit)> {
    let len = recv.read_varint_u64().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
    let len = usize::try_from(len).unwrap_or(usize::MAX);
    if len > REQUEST_BYTES_MAX {
        let text = format!("request of {len} bytes exceeds the limit of {REQUEST_BYTES_MAX} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    let reserved =
        runtime::timeout(BUDGET_TIMEOUT, budget.take(len + REQUEST_OVERHEAD_BYTES)).await;
    let reserved = reserved.or(Err(io::ErrorKind::TimedOut))?;
    // irpc's decoder reads the length too, so it gets a copy in front of the rest.
    let mut prefix = Vec::with_capacity(10);
    prefix.write_varint_u64(len as u64)?;
    let value = prefix.as_slice().chain(recv).read_length_prefixed::<S>(len).await?;
    Ok((value, reserved))
}
