//! Keys as a tree whose folders end with `/`, read one folder at a time.

use std::time::Duration;

use aspen_core::{
    Consistency, Key, KeyRange, KeyValue, KeyValueStore, Projection, ReadError, ReadRequest,
    Revision, ScanRequest, runtime,
};

use crate::text;

/// How many items of a folder are listed at once. Each large folder among them costs a request.
const LISTED_ITEMS_MAX: usize = 200;

/// A listing ends early after this long, because each request goes to every shard.
const LISTING_TIME: Duration = Duration::from_secs(2);

/// An item of a folder.
#[derive(Debug, PartialEq, Eq)]
pub enum TreeItem {
    /// A key directly in the folder.
    Key(Key),
    /// A subfolder, by its prefix.
    Folder(Vec<u8>),
    /// The place from which the rest of the folder is listed.
    More(Vec<u8>),
}

/// The items of a folder from `start` on.
pub struct Listing {
    /// Where the listing starts.
    pub start: Vec<u8>,
    /// In key order.
    pub items: Vec<TreeItem>,
}

/// The last versions of a key that can still be read, the newest first.
pub struct KeyHistory {
    /// The key.
    pub key: Key,
    /// Empty if the key does not exist.
    pub versions: Vec<KeyValue>,
}

impl TreeItem {
    fn in_folder(folder: &[u8], key: Key) -> Self {
        match key.as_bytes().iter().skip(folder.len()).position(|byte| *byte == b'/') {
            Some(at) => Self::Folder(key.as_bytes()[..=folder.len() + at].to_vec()),
            None => Self::Key(key),
        }
    }

    /// Returns the key, the prefix of the folder, or the place to continue from.
    pub fn path(&self) -> &[u8] {
        match self {
            Self::Key(key) => key.as_bytes(),
            Self::Folder(path) | Self::More(path) => path,
        }
    }

    /// The path without the slash that ends a folder's.
    fn stem(&self) -> &[u8] {
        match self {
            Self::Folder(path) => path.strip_suffix(b"/").unwrap_or(path),
            other => other.path(),
        }
    }

    /// Returns the last part of the path, for a terminal.
    pub fn name(&self) -> String {
        let name = text::excerpt(&self.path()[folder_of(self.stem()).len()..], 200);
        match self {
            Self::Key(_) if name.is_empty() => "  (the folder's own key)".to_owned(),
            Self::Key(_) => format!("  {name}"),
            Self::Folder(_) => format!("▸ {name}"),
            Self::More(_) => "… more".to_owned(),
        }
    }

    /// The first key behind it, and behind all that it holds.
    fn end(&self) -> Vec<u8> {
        let next = if matches!(self, Self::Folder(_)) { b'/' + 1 } else { 0 };
        [self.stem(), &[next]].concat()
    }
}

/// A path up to its last slash.
pub fn folder_of(path: &[u8]) -> &[u8] {
    &path[..path.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1)]
}

/// Lists a folder. It skips what the folders in it hold, however much that is.
pub async fn list(store: &dyn KeyValueStore, start: Vec<u8>) -> Result<Listing, ReadError> {
    list_prefix(store, folder_of(&start), start.clone()).await
}

/// Like [`list`], but only for the items that begin with `prefix`, as `start` must.
pub async fn list_prefix(
    store: &dyn KeyValueStore,
    prefix: &[u8],
    start: Vec<u8>,
) -> Result<Listing, ReadError> {
    let (folder, mut items) = (folder_of(prefix), Vec::<TreeItem>::new());
    let deadline = runtime::now() + LISTING_TIME;
    while items.is_empty() || (items.len() <= LISTED_ITEMS_MAX && runtime::now() < deadline) {
        let from = items.last().map_or_else(|| start.clone(), TreeItem::end);
        let range = KeyRange { start: from.into(), ..KeyRange::prefix(prefix.to_vec()) };
        let (limit, projection) = (LISTED_ITEMS_MAX as u32 + 1, Projection::KeysOnly);
        let page =
            store.scan_first(ScanRequest { limit, projection, ..ScanRequest::new(range) }).await?;
        items.extend(page.entries.into_iter().map(|entry| TreeItem::in_folder(folder, entry.key)));
        items.dedup();
        if page.cursor.is_none() && items.len() <= LISTED_ITEMS_MAX {
            return Ok(Listing { start, items });
        }
    }
    items.truncate(LISTED_ITEMS_MAX);
    items.extend(items.last().map(TreeItem::end).map(TreeItem::More));
    Ok(Listing { start, items })
}

/// Reads up to `limit` versions of a key, back to its creation or the last compaction.
pub async fn history(
    store: &dyn KeyValueStore,
    key: Key,
    limit: usize,
) -> Result<KeyHistory, ReadError> {
    let mut versions = Vec::from_iter(store.get(key.clone()).await?);
    while let Some(last) = versions.last().filter(|it| it.version > 1)
        && versions.len() < limit
    {
        let before = Revision::new(last.mod_revision.get().saturating_sub(1));
        let request =
            ReadRequest { keys: vec![key.clone()], consistency: Consistency::AtRevision(before) };
        match store.read(request).await.map(|mut reply| reply.values.pop().flatten()) {
            Ok(Some(earlier)) => versions.push(earlier),
            Ok(None) | Err(ReadError::Compacted { .. }) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(KeyHistory { key, versions })
}
