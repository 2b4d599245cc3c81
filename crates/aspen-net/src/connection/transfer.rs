//! A request and its responses on one stream, in irpc's framing, with reports of their progress.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use aspen_core::runtime;
use aspen_core::runtime::progress::Progress;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Either, select};
use iroh::endpoint::{Connection, RecvStream, SendStream, VarInt};
use irpc::rpc::MAX_MESSAGE_SIZE;
use irpc::util::{AsyncReadVarintExt, WriteVarintExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, ReadBuf};

use crate::connection::send_queue::Place;

/// How often an unfinished transfer is checked for progress.
pub(crate) const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);

/// How many bytes a connection must send to count as progress: more than keep-alives take.
const PROGRESS_BYTES: u64 = 4 * 1024;

pub(crate) enum SendError {
    /// The connection ended before anything was sent.
    NotSent,
    Failed(io::Error),
}

/// Encodes the first message of a stream, which has about `bytes` bytes.
pub(crate) fn encode(request: impl Serialize, bytes: usize) -> Result<Bytes, SendError> {
    let mut message = Vec::with_capacity(bytes + 64);
    message.write_length_prefixed(request).map_err(SendError::Failed)?;
    Ok(message.into())
}

/// Sends a request on a new stream: at once, or when its place in the queue allows it.
pub(crate) async fn send<'a>(
    connection: &'a Connection,
    message: Bytes,
    place: Option<Place<'a>>,
    progress: &'a Progress,
) -> Result<Responses<'a>, SendError> {
    if let Some(place) = place {
        let sending = Box::pin(send_queued(connection, message, place, progress));
        return while_sending(connection, progress, sending).await;
    }
    let (mut send, recv) = connection.open_bi().await.map_err(|_| SendError::NotSent)?;
    send.write_chunk(message).await.map_err(|error| SendError::Failed(error.into()))?;
    Ok(Responses { reader: Reader { recv, progress }, delivery: None })
}

async fn send_queued<'a>(
    connection: &'a Connection,
    message: Bytes,
    place: Place<'a>,
    progress: &'a Progress,
) -> Result<Responses<'a>, SendError> {
    let room = place.room().await;
    let (send, recv) = connection.open_bi().await.map_err(|_| SendError::NotSent)?;
    let mut upload = Upload { send, is_delivered: false };
    // These fail only if the stream has ended, which writing or reading reports.
    let _ = upload.send.set_priority(place.priority());
    upload.send.write_chunk(message).await.map_err(|error| SendError::Failed(error.into()))?;
    let acknowledged = upload.send.stopped();
    let _ = upload.send.finish();
    let delivery = async move {
        let _ = while_sending(connection, progress, acknowledged).await;
        drop((room, place));
    };
    Ok(Responses { reader: Reader { recv, progress }, delivery: Some((upload, delivery.boxed())) })
}

/// Runs a step of sending, and reports progress while the connection sends and the peer responds.
/// The bytes may belong to messages that are ahead in the queue.
async fn while_sending<F: Future>(
    connection: &Connection,
    progress: &Progress,
    step: F,
) -> F::Output {
    let (mut step, mut reported) = (pin!(step), None);
    loop {
        if let Ok(output) = runtime::timeout(PROGRESS_INTERVAL, &mut step).await {
            return output;
        }
        let stats = connection.stats();
        let (sent, received) = (stats.udp_tx.bytes, stats.udp_rx.bytes);
        let (sent_before, received_before) = *reported.get_or_insert((sent, received));
        if sent >= sent_before + PROGRESS_BYTES && received > received_before {
            reported = Some((sent, received));
            progress.advance();
        }
    }
}

/// Resets its stream if it is abandoned, so that the message stops using the link.
struct Upload {
    send: SendStream,
    is_delivered: bool,
}

impl Upload {
    fn complete(mut self) {
        self.is_delivered = true;
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if !self.is_delivered {
            let _ = self.send.reset(VarInt::from_u32(0));
        }
    }
}

/// The responses to a request.
pub(crate) struct Responses<'a> {
    reader: Reader<'a>,
    /// Holds a queued request's place until the peer has acknowledged it.
    delivery: Option<(Upload, BoxFuture<'a, ()>)>,
}

impl Responses<'_> {
    pub(crate) async fn next<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let mut reading = pin!(self.reader.read_length_prefixed(MAX_MESSAGE_SIZE as usize));
        if let Some((upload, delivery)) = self.delivery.take() {
            let first = select(&mut reading, delivery).await;
            upload.complete();
            if let Either::Left((response, _)) = first {
                return response;
            }
        }
        reading.await
    }

    /// Ends the stream after the last response.
    pub(crate) fn finish(mut self) {
        take_end(&mut self.reader.recv);
    }
}

/// Reads the end of the stream, which mostly arrives with the message. A stream that is dropped
/// before its end was read asks its sender to stop, in a packet of its own: for every request and
/// every answer, that would double the number of packets.
pub(crate) fn take_end(recv: &mut RecvStream) {
    // More data, or an end that has not arrived yet, can be ignored.
    let _ = recv.read_chunk(1).now_or_never();
}

/// Reports progress whenever a part of a message arrives.
struct Reader<'a> {
    recv: RecvStream,
    progress: &'a Progress,
}

impl AsyncRead for Reader<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let wanted = buffer.remaining();
        ready!(AsyncRead::poll_read(Pin::new(&mut self.recv), context, buffer))?;
        if (1..wanted).contains(&buffer.remaining()) {
            self.progress.advance();
        }
        Poll::Ready(Ok(()))
    }
}
