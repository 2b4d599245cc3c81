//! The upload of an object: one request if it is small, and otherwise in parts.

use std::io::{self, ErrorKind, Read, Write};
use std::time::Duration;

use aspen_backup::{StorageFailure, Upload};
use aspen_core::runtime;
use bytes::Bytes;
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode};

use crate::bucket::Bucket;
use crate::download::{Download, FIRST_RANGE_BYTES};
use crate::error::OTHER_WRITER;
use crate::multipart::Multipart;

/// Some services require parts of equal size.
const PART_BYTES: usize = 16 * 1024 * 1024;

/// A put that takes this much longer than it would at 1 MB/s is sent again, with the full timeout.
/// One request that hangs would otherwise hold up a continuous backup for minutes.
const FIRST_PUT_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct PartUpload {
    bucket: Bucket,
    key: Path,
    is_exclusive: bool,
    buffer: Vec<u8>,
    sent_bytes: u64,
    /// Identifies the object: all of a small one, or the start of a large one, whose header has a
    /// random id or a time.
    beginning: Bytes,
    multipart: Option<Multipart>,
}

impl PartUpload {
    pub(crate) fn new(bucket: Bucket, key: Path, is_exclusive: bool) -> Self {
        let (buffer, sent_bytes, beginning, multipart) = Default::default();
        Self { bucket, key, is_exclusive, buffer, sent_bytes, beginning, multipart }
    }

    fn take_buffer(&mut self) -> Bytes {
        self.sent_bytes += self.buffer.len() as u64;
        std::mem::take(&mut self.buffer).into()
    }

    fn send_full_part(&mut self) -> io::Result<()> {
        let bytes = self.take_buffer();
        if let Some(multipart) = &mut self.multipart {
            return multipart.send(bytes);
        }
        self.beginning = Bytes::copy_from_slice(&bytes[..FIRST_RANGE_BYTES as usize]);
        let begin = |bucket| Multipart::begin(bucket, self.key.clone(), bytes.clone());
        self.multipart = Some(self.bucket.negotiate_checksums(begin)?);
        Ok(())
    }

    fn put_whole(&mut self) -> io::Result<()> {
        self.beginning = self.take_buffer();
        let send = |mode: PutMode| {
            let object = (self.key.clone(), self.beginning.clone(), mode);
            match self.bucket.negotiate_checksums(|bucket| bucket.start(object.clone(), put).wait())
            {
                Err(error) if StorageFailure::of(&error) != StorageFailure::Transient => {
                    self.accept_own_write(error).map(|()| true)
                }
                sent => sent,
            }
        };
        if self.is_exclusive {
            if send(PutMode::Create)? {
                return Ok(());
            }
            self.require_absent()?;
        }
        send(PutMode::Overwrite).map(drop)
    }

    /// Succeeds if the object is stored despite `error`. After a lost response, the server refuses
    /// the next attempt because the previous one has succeeded.
    fn accept_own_write(&self, error: io::Error) -> io::Result<()> {
        match self.is_stored_object_ours() {
            Ok(true) => Ok(()),
            // A bucket without overwrites reports this as a denial.
            Ok(false) if self.is_exclusive => Err(StorageFailure::Conflict.error(OTHER_WRITER)),
            Err(outage) if StorageFailure::of(&outage) == StorageFailure::Transient => Err(outage),
            Ok(false) | Err(_) => Err(error),
        }
    }

    fn is_stored_object_ours(&self) -> io::Result<bool> {
        let mut stored = Download::open(self.bucket.clone(), self.key.clone())?;
        if stored.object.size != self.sent_bytes {
            return Ok(false);
        }
        let mut beginning = vec![0; self.beginning.len()];
        stored.read_exact(&mut beginning)?;
        Ok(self.beginning == beginning)
    }

    /// The substitute for a conditional write. It is not atomic.
    fn require_absent(&self) -> io::Result<()> {
        let head =
            self.bucket.start(self.key.clone(), |store, key| async move { store.head(&key).await });
        match head.wait() {
            Ok(_) => Err(StorageFailure::Conflict.error(OTHER_WRITER)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Returns false, without a request, if `AWS_CONDITIONAL_PUT` rules out the mode.
async fn put(
    store: AmazonS3,
    (key, bytes, mode): (Path, Bytes, PutMode),
) -> object_store::Result<bool> {
    let send = || store.put_opts(&key, bytes.clone().into(), mode.clone().into());
    let transfer = Duration::from_micros(bytes.len() as u64);
    let sent = match runtime::timeout(FIRST_PUT_TIMEOUT + transfer, send()).await {
        Ok(sent) => sent,
        Err(_) => send().await,
    };
    match sent {
        Err(object_store::Error::NotImplemented { .. }) => Ok(false),
        sent => sent.map(|_| true),
    }
}

impl Write for PartUpload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == PART_BYTES {
            self.send_full_part()?;
            self.buffer.reserve_exact(PART_BYTES);
        }
        self.buffer.write(&bytes[..bytes.len().min(PART_BYTES - self.buffer.len())])
    }

    /// Nothing is visible before the object is published.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for PartUpload {
    fn publish(mut self: Box<Self>) -> io::Result<()> {
        let Some(mut multipart) = self.multipart.take() else { return self.put_whole() };
        multipart.send(self.take_buffer())?;
        multipart.wait_until_in_flight(0)?;
        if self.is_exclusive {
            self.require_absent()?;
        }
        multipart.complete().or_else(|error| self.accept_own_write(error))
    }
}
