//! The call behind `etcdctl snapshot save`.

use std::io::{self, BufWriter, Write};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::etcd::Keys;
use aspen_core::{KeyRange, LeaseId, Revision, runtime};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use tokio::sync::mpsc;

use crate::error::{Code, Error, Result, require};
use crate::export::{PreparedSnapshot, SnapshotBuilder};
use crate::gateway::{SMALL_MESSAGE_BYTES, in_time};
use crate::kv::Pages;
use crate::proto::{Empty, SnapshotResponse};
use crate::{ETCD_VERSION, Gateway, Messages};

/// How long a pin outlives a call that was canceled.
const PIN_TTL_MS: u64 = 30_000;
const QUEUED_CHUNKS: usize = 16;

impl Gateway {
    pub(super) async fn snapshot(self: Arc<Self>, _: Empty) -> Result<Messages<SnapshotResponse>> {
        let slot = self.snapshots.try_take(1)?;
        let snapshot = self.prepare_snapshot().await?;
        let (header, mut unsent) = (self.header(snapshot.revision()), snapshot.len_bytes());
        let (sender, mut chunks) = mpsc::channel(QUEUED_CHUNKS);
        let out = BufWriter::with_capacity(SMALL_MESSAGE_BYTES, Chunks(sender.clone()));
        runtime::spawn(async move {
            let written = runtime::spawn_blocking(|| snapshot.write(out)).await.flatten();
            drop(slot);
            if let Err(error) = written {
                let _ = sender.send(Err(file_failed(error))).await;
            }
        });
        let responses =
            stream::poll_fn(move |context| chunks.poll_recv(context)).map(move |blob| {
                let (header, blob) = (header.clone(), blob?);
                unsent -= blob.len() as u64;
                // etcd does not count the checksum, which has the last message to itself.
                let remaining_bytes = unsent.saturating_sub(ring::digest::SHA256_OUTPUT_LEN as u64);
                Ok(SnapshotResponse { header, remaining_bytes, blob, version: ETCD_VERSION.into() })
            });
        Ok(responses.boxed())
    }

    /// Like etcd, a member without a majority saves the state that it has. It cannot pin that, but
    /// nobody can compact it either.
    async fn prepare_snapshot(&self) -> Result<PreparedSnapshot> {
        let (local, leases) = (self.local_state().await?.revision, self.backend.leases());
        if !self.backend.has_leader() {
            return self.copy_keyspace(local, None).await;
        }
        let lease = in_time(leases.grant(None, PIN_TTL_MS)).await?.lease;
        let copying = async {
            let revision = in_time(self.backend.pin(lease)).await?;
            self.read_state(false).await?;
            self.copy_keyspace(revision, Some(lease)).await
        };
        let renewing = async {
            loop {
                runtime::sleep(Duration::from_millis(PIN_TTL_MS / 6)).await;
                let _ = leases.keep_alive(vec![lease]).await;
            }
        };
        let copied =
            tokio::select! { biased; copied = copying => copied, never = renewing => never };
        // If this fails, the lease expires.
        let _ = in_time(leases.revoke(lease)).await;
        copied
    }

    async fn copy_keyspace(&self, at: Revision, pin: Option<LeaseId>) -> Result<PreparedSnapshot> {
        let mut leases = self.backend.granted_leases().await?;
        leases.retain(|grant| Some(grant.lease) != pin);
        let auth = self.policy(true).await?.store.clone();
        let dir = self.options.temporary_dir.clone().unwrap_or_else(std::env::temp_dir);
        let mut builder = SnapshotBuilder::new(dir, at, leases, auth).await.map_err(file_failed)?;
        let mut pages = Pages::new(Keys::Range(KeyRange::all()), at, true);
        while let Some(page) = pages.next(self, usize::MAX).await? {
            require(!self.backend.is_disk_full(), Error::NO_SPACE)?;
            builder = builder.with_keys(page).await.map_err(file_failed)?;
        }
        builder.finish().await.map_err(file_failed)
    }
}

fn file_failed(error: io::Error) -> Error {
    let advice = "use another member, or `aspen export --format etcd-snapshot`";
    Error::new(Code::Internal, format!("the snapshot's temporary file failed: {error}; {advice}"))
}

/// Waits for the client to read, and fails once it has left.
struct Chunks(mpsc::Sender<Result<Bytes>>);

impl Write for Chunks {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = bytes.len().min(SMALL_MESSAGE_BYTES);
        let sent = self.0.blocking_send(Ok(Bytes::copy_from_slice(&bytes[..len])));
        sent.map(|()| len).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
