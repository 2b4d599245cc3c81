//! The upload of an object: one request if it is small, and otherwise in parts.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::time::Duration;

use aspen_backup::Upload;
use aspen_core::runtime;
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{MultipartId, ObjectStore, ObjectStoreExt, PutMode, PutPayload};

use crate::bucket::{Bucket, Pending};

/// Some services require parts of equal size.
const PART_BYTES: usize = 16 * 1024 * 1024;

/// S3's limit, which allows objects of 156 GiB.
const UPLOAD_PARTS_MAX: usize = 10_000;
const PARTS_IN_FLIGHT: usize = 2;

/// A put that takes this much longer than it would at 1 MB/s is sent again, with the full timeout.
/// One request that hangs would otherwise hold up a continuous backup for minutes.
const FIRST_PUT_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct PartUpload {
    bucket: Bucket,
    key: Path,
    is_exclusive: bool,
    buffer: Vec<u8>,
    /// Set from the first part until the upload is complete.
    id: Option<MultipartId>,
    in_flight: VecDeque<Pending<PartId>>,
    parts: Vec<PartId>,
}

impl PartUpload {
    pub(crate) fn new(bucket: Bucket, key: Path, is_exclusive: bool) -> Self {
        let (buffer, id, in_flight, parts) = Default::default();
        Self { bucket, key, is_exclusive, buffer, id, in_flight, parts }
    }

    fn send_part(&mut self) -> io::Result<()> {
        let index = self.parts.len() + self.in_flight.len();
        if index == UPLOAD_PARTS_MAX {
            let detail = "the backup is too large for one object (UPLOAD_PARTS_MAX)";
            return Err(io::Error::new(ErrorKind::InvalidInput, detail));
        }
        let id = match self.id.clone() {
            Some(id) => id,
            None => {
                self.bucket
                    .start(self.key.clone(), |store, key| async move {
                        store.create_multipart(&key).await
                    })
                    .wait()?
            }
        };
        self.id = Some(id.clone());
        self.wait_until_in_flight(PARTS_IN_FLIGHT - 1)?;
        let bytes = std::mem::replace(&mut self.buffer, Vec::with_capacity(PART_BYTES));
        let part = (self.key.clone(), id, index, PutPayload::from(bytes));
        self.in_flight.push_back(self.bucket.start(
            part,
            |store, (key, id, index, bytes)| async move {
                store.put_part(&key, &id, index, bytes).await
            },
        ));
        Ok(())
    }

    fn wait_until_in_flight(&mut self, count: usize) -> io::Result<()> {
        for part in self.in_flight.drain(..self.in_flight.len().saturating_sub(count)) {
            self.parts.push(part.wait()?);
        }
        Ok(())
    }

    fn put_whole(&mut self) -> io::Result<()> {
        let bytes = PutPayload::from(std::mem::take(&mut self.buffer));
        let put = |mode: PutMode| {
            let object = (self.key.clone(), bytes.clone(), mode);
            self.bucket.start(object, |store, (key, bytes, mode)| async move {
                let put = || store.put_opts(&key, bytes.clone(), mode.clone().into());
                let transfer = Duration::from_micros(bytes.content_length() as u64);
                match runtime::timeout(FIRST_PUT_TIMEOUT + transfer, put()).await {
                    Ok(done) => done.map(drop),
                    Err(_) => put().await.map(drop),
                }
            })
        };
        if self.is_exclusive {
            match put(PutMode::Create).wait() {
                Err(error) if error.kind() == ErrorKind::Unsupported => self.require_absent()?,
                done => return done,
            }
        }
        put(PutMode::Overwrite).wait()
    }

    /// The substitute for a conditional write. It is not atomic.
    fn require_absent(&self) -> io::Result<()> {
        let head =
            self.bucket.start(self.key.clone(), |store, key| async move { store.head(&key).await });
        match head.wait() {
            Ok(_) => Err(ErrorKind::AlreadyExists.into()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }
}

impl Write for PartUpload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == PART_BYTES {
            self.send_part()?;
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
        let Some(id) = self.id.clone() else { return self.put_whole() };
        self.send_part()?;
        self.wait_until_in_flight(0)?;
        if self.is_exclusive {
            self.require_absent()?;
        }
        let upload = (self.key.clone(), id, self.parts.clone());
        let completed = self.bucket.start(upload, |store, (key, id, parts)| async move {
            store.complete_multipart(&key, &id, parts).await
        });
        completed.wait()?;
        self.id = None;
        Ok(())
    }
}

impl Drop for PartUpload {
    fn drop(&mut self) {
        let Some(id) = self.id.take() else { return };
        let (store, key, _entered) =
            (self.bucket.store.clone(), self.key.clone(), self.bucket.runtime.enter());
        // If this fails, the parts stay until a lifecycle rule of the bucket removes them.
        let _aborting = runtime::spawn(async move { store.abort_multipart(&key, &id).await });
    }
}
