//! Lists names that exist only as a part of keys.

use aspen_core::{KeyRange, KeyValueStore, Projection, ReadError, ScanRequest};
use bytes::Bytes;

/// Keys per request. A page covers many small objects, and the rest of a large one is skipped.
const NAME_PAGE_KEYS: u32 = 100;

/// Returns the distinct names in the keys `PREFIX NAME TERMINATOR …`, in key order.
pub(crate) async fn list_names(
    store: &dyn KeyValueStore,
    prefix: Bytes,
    terminator: u8,
) -> Result<Vec<Bytes>, ReadError> {
    let (mut names, mut range) = (Vec::new(), KeyRange::prefix(prefix.clone()));
    loop {
        let request = ScanRequest {
            projection: Projection::KeysOnly,
            limit: NAME_PAGE_KEYS,
            ..ScanRequest::new(range.clone())
        };
        let page = store.scan_first(request).await?;
        for entry in &page.entries {
            let rest = &entry.key.as_bytes()[prefix.len()..];
            let Some(end) = rest.iter().position(|byte| *byte == terminator) else {
                range.start = entry.key.successor();
                continue;
            };
            range.start = [&prefix, &rest[..end], &[terminator + 1]].concat().into();
            if names.last().is_none_or(|last| *last != rest[..end]) {
                names.push(Bytes::copy_from_slice(&rest[..end]));
            }
        }
        if page.cursor.is_none() {
            return Ok(names);
        }
    }
}
