//! Keys as a tree whose folders end with `/`, read one folder at a time.

use aspen_core::{
    Consistency, Key, KeyRange, KeyValue, KeyValueStore, Projection, ReadError, ReadRequest,
    Revision, ScanRequest,
};

use crate::text;

/// How many items of a folder are listed at once. Each large folder among them costs a request.
const LISTED_ITEMS_MAX: usize = 200;

/// How many versions of a key are shown.
const VERSIONS_SHOWN_MAX: usize = 5;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum TreeItem {
    Key(Key),
    Folder(Vec<u8>),
    /// The place from which the rest of the folder is listed.
    More(Vec<u8>),
}

/// The items of a folder from `start` on.
pub(super) struct Listing {
    pub(super) start: Vec<u8>,
    pub(super) items: Vec<TreeItem>,
}

/// The last versions of a key that can still be read, the newest first.
pub(super) struct KeyHistory {
    pub(super) key: Key,
    pub(super) versions: Vec<KeyValue>,
}

impl TreeItem {
    fn in_folder(folder: &[u8], key: Key) -> Self {
        match key.as_bytes().iter().skip(folder.len()).position(|byte| *byte == b'/') {
            Some(at) => Self::Folder(key.as_bytes()[..=folder.len() + at].to_vec()),
            None => Self::Key(key),
        }
    }

    pub(super) fn path(&self) -> &[u8] {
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

    pub(super) fn name(&self) -> String {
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
pub(super) fn folder_of(path: &[u8]) -> &[u8] {
    &path[..path.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1)]
}

/// Lists a folder. It skips what the folders in it hold, however much that is.
pub(super) async fn list(store: &dyn KeyValueStore, start: Vec<u8>) -> Result<Listing, ReadError> {
    let (folder, mut items) = (folder_of(&start), Vec::<TreeItem>::new());
    while items.len() <= LISTED_ITEMS_MAX {
        let from = items.last().map_or_else(|| start.clone(), TreeItem::end);
        let range = KeyRange { start: from.into(), ..KeyRange::prefix(folder.to_vec()) };
        let (limit, projection) = (LISTED_ITEMS_MAX as u32 + 1, Projection::KeysOnly);
        let page = store.scan(ScanRequest { limit, projection, ..ScanRequest::new(range) }).await?;
        items.extend(page.entries.into_iter().map(|entry| TreeItem::in_folder(folder, entry.key)));
        items.dedup();
        if page.cursor.is_none() {
            break;
        }
    }
    if items.len() > LISTED_ITEMS_MAX {
        items.truncate(LISTED_ITEMS_MAX);
        items.extend(items.last().map(TreeItem::end).map(TreeItem::More));
    }
    Ok(Listing { start, items })
}

pub(super) async fn history(store: &dyn KeyValueStore, key: Key) -> Result<KeyHistory, ReadError> {
    let mut versions = Vec::from_iter(store.get(key.clone()).await?);
    while let Some(last) = versions.last().filter(|it| it.version > 1)
        && versions.len() < VERSIONS_SHOWN_MAX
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
