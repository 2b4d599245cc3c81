//! The requests of a multipart upload.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};

use aspen_core::runtime;
use bytes::Bytes;
use object_store::MultipartId;
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;

use crate::bucket::{Bucket, Pending};

/// S3's limit, which allows objects of 156 GiB.
const UPLOAD_PARTS_MAX: usize = 10_000;
const PARTS_IN_FLIGHT: usize = 2;

/// Giving up on a part wastes all earlier ones, and one attempt may take minutes.
const PART_ATTEMPTS_MIN: u32 = 5;

/// An upload that is aborted if it is dropped before it is complete.
pub(crate) struct Multipart {
    bucket: Bucket,
    key: Path,
    id: MultipartId,
    in_flight: VecDeque<Pending<PartId>>,
    parts: Vec<PartId>,
    is_complete: bool,
}

impl Multipart {
    /// Waits for the first part, which shows whether the server requires checksums.
    pub(crate) fn begin(mut bucket: Bucket, key: Path, first_part: Bytes) -> io::Result<Self> {
        let created = bucket
            .start(key.clone(), |store, key| async move { store.create_multipart(&key).await });
        let id = created.wait()?;
        bucket.attempts_min = PART_ATTEMPTS_MIN;
        let (in_flight, parts) = Default::default();
        let mut upload = Self { bucket, key, id, in_flight, parts, is_complete: false };
        upload.send(first_part)?;
        upload.wait_until_in_flight(0)?;
        Ok(upload)
    }

    pub(crate) fn send(&mut self, bytes: Bytes) -> io::Result<()> {
        let index = self.parts.len() + self.in_flight.len();
        if index == UPLOAD_PARTS_MAX {
            let detail = "the backup is too large for one object (UPLOAD_PARTS_MAX)";
            return Err(io::Error::new(ErrorKind::InvalidInput, detail));
        }
        self.wait_until_in_flight(PARTS_IN_FLIGHT - 1)?;
        let part = (self.key.clone(), self.id.clone(), index, bytes);
        let sent = self.bucket.start(part, |store, (key, id, index, bytes)| async move {
            store.put_part(&key, &id, index, bytes.into()).await
        });
        self.in_flight.push_back(sent);
        Ok(())
    }

    pub(crate) fn wait_until_in_flight(&mut self, count: usize) -> io::Result<()> {
        for part in self.in_flight.drain(..self.in_flight.len().saturating_sub(count)) {
            self.parts.push(part.wait()?);
        }
        Ok(())
    }

    /// No part may be in flight.
    pub(crate) fn complete(&mut self) -> io::Result<()> {
        let upload = (self.key.clone(), self.id.clone(), self.parts.clone());
        let completed = self.bucket.start(upload, |store, (key, id, parts)| async move {
            store.complete_multipart(&key, &id, parts).await
        });
        completed.wait()?;
        self.is_complete = true;
        Ok(())
    }
}

impl Drop for Multipart {
    fn drop(&mut self) {
        if self.is_complete {
            return;
        }
        let (store, key, id) = (self.bucket.store.clone(), self.key.clone(), self.id.clone());
        let _entered = self.bucket.runtime.enter();
        // If this fails, the parts stay until a lifecycle rule of the bucket removes them.
        let _aborting = runtime::spawn(async move { store.abort_multipart(&key, &id).await });
    }
}
