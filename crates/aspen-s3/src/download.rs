//! The download of an object in ranges, so that a cut connection repeats only one of them.

use std::io::{self, Read};
use std::ops::Range;

use bytes::{Buf, Bytes};
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt};

use crate::bucket::{Bucket, Pending};
use crate::error::response;

/// Small, because many readers need only the header.
pub(crate) const FIRST_RANGE_BYTES: u64 = 128 * 1024;
const RANGE_BYTES: u64 = 8 * 1024 * 1024;

pub(crate) struct Download {
    bucket: Bucket,
    pub(crate) object: ObjectMeta,
    unread: Bytes,
    requested_bytes: u64,
    ahead: Option<Pending<(ObjectMeta, Bytes)>>,
}

impl Download {
    pub(crate) fn open(bucket: Bucket, key: Path) -> io::Result<Self> {
        let (object, unread) = bucket.start((key, 0..FIRST_RANGE_BYTES, None), fetch).wait()?;
        Ok(Self { bucket, object, requested_bytes: unread.len() as u64, unread, ahead: None })
    }

    fn request_next(&mut self) -> Option<Pending<(ObjectMeta, Bytes)>> {
        let ObjectMeta { location, size, e_tag, .. } = self.object.clone();
        let range = self.requested_bytes..size.min(self.requested_bytes + RANGE_BYTES);
        self.requested_bytes = range.end;
        (!range.is_empty()).then(|| self.bucket.start((location, range, e_tag), fetch))
    }
}

async fn fetch(
    store: AmazonS3,
    (key, range, if_match): (Path, Range<u64>, Option<String>),
) -> object_store::Result<(ObjectMeta, Bytes)> {
    let is_first = range.start == 0;
    let options = GetOptions::new().with_range(Some(range)).with_if_match(if_match);
    let found = match store.get_opts(&key, options).await {
        // No range fits an empty object.
        Err(error) if is_first && matches!(response(&error), Some((416, _))) => {
            let object = store.head(&key).await?;
            return if object.size == 0 { Ok((object, Bytes::new())) } else { Err(error) };
        }
        found => found?,
    };
    let (object, len_bytes) = (found.meta.clone(), found.range.end - found.range.start);
    let bytes = found.bytes().await?;
    if bytes.len() as u64 != len_bytes {
        let source = "the body does not match its Content-Range".into();
        return Err(object_store::Error::Generic { store: "S3", source });
    }
    Ok((object, bytes))
}

impl Read for Download {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        if self.unread.is_empty()
            && let Some(next) = self.ahead.take().or_else(|| self.request_next())
        {
            self.ahead = self.request_next();
            self.unread = next.wait()?.1;
        }
        (&mut self.unread).reader().read(target)
    }
}
