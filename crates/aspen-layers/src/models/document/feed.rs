//! The change feed of a collection.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use aspen_core::{Key, KeyRange, KeyValue, Watch, WatchChange, WatchEvent};
use aspen_txn::Snapshot;

use super::codec::DocumentCodec;
use super::metadata::Metadata;
use super::{Collection, Document, DocumentError, DocumentId, name_of};
use crate::feed::{Feed, FeedError, FeedPosition};
use crate::index::{Codec, FirstPart, Keys, Placement, unpacked};

/// A change of one document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocumentChange {
    /// The document's id.
    pub id: DocumentId,
    /// The new document, or `None` if it was deleted.
    pub document: Option<Document>,
}

impl Collection {
    /// Follows the documents, after a position or from now on. `store` is that of the collection's
    /// database. Dropping the collection ends the feed with [`DocumentError::NoCollection`].
    ///
    /// # Errors
    /// As [`Feed::open`].
    pub async fn watch(
        &self,
        store: &dyn Watch,
        after: Option<&FeedPosition>,
    ) -> Result<Feed<DocumentChange>, FeedError> {
        let decoder = ChangeDecoder::new(self)?;
        let decode = move |events: &[WatchEvent]| decoder.decode(events).map_err(FeedError::from);
        let feed = Feed::decoding(store, self.feed_range(), after, Box::new(decode)).await?;
        if after.is_none() {
            // The feed would not see an earlier drop.
            self.database().run(async |tx| Metadata::read(&tx, self.subspace()).await).await?;
        }
        Ok(feed)
    }

    /// Returns a snapshot to query, and a feed of every later change.
    ///
    /// # Errors
    /// As [`Collection::snapshot`] and [`Collection::watch`].
    pub async fn snapshot_and_watch(
        &self,
        store: &dyn Watch,
    ) -> Result<(Snapshot, Feed<DocumentChange>), FeedError> {
        let range = self.feed_range();
        let snapshot = self.database().snapshot_of(&range).await.map_err(DocumentError::from)?;
        let after = FeedPosition::new(store, &range, snapshot.position().clone());
        let feed = self.watch(store, Some(&after)).await?;
        Ok((snapshot, feed))
    }

    /// Returns the range that the feed watches, for [`FeedPosition::new`].
    pub fn feed_range(&self) -> KeyRange {
        match self.opened().metadata.options.placement {
            Placement::Local { partitions: 1 } => self.subspace().in_one_partition().all(),
            _ => self.subspace().all(),
        }
    }
}

/// The written parts of large documents, oldest first: a batch may hold several versions.
type WrittenParts<'a> = BTreeMap<&'a Key, VecDeque<&'a [u8]>>;

struct ChangeDecoder {
    name: String,
    metadata: Key,
    partitions: Arc<[Keys]>,
}

impl ChangeDecoder {
    fn new(collection: &Collection) -> Result<Self, DocumentError> {
        let subspace = collection.subspace();
        let partitions = Keys::of(subspace, collection.opened().metadata.options.placement)?;
        Ok(Self { name: name_of(subspace), metadata: Metadata::key(subspace)?, partitions })
    }

    fn decode(&self, events: &[WatchEvent]) -> Result<Vec<DocumentChange>, DocumentError> {
        let mut parts = WrittenParts::new();
        for event in events {
            match &event.change {
                WatchChange::Delete { key, .. } if *key == self.metadata => {
                    return Err(DocumentError::NoCollection { name: self.name.clone() });
                }
                WatchChange::Put(KeyValue { key, value, .. })
                    if self.partitions.iter().any(|keys| keys.parts.contains(key)) =>
                {
                    parts.entry(key).or_default().push_back(value.as_bytes());
                }
                _ => {}
            }
        }
        let changes = events.iter().filter_map(|event| {
            let keys = self.partitions.iter().find(|keys| keys.records.contains(event.key()))?;
            Some(decode_record(keys, event, &mut parts))
        });
        changes.collect()
    }
}

fn decode_record(
    keys: &Keys,
    event: &WatchEvent,
    parts: &mut WrittenParts<'_>,
) -> Result<DocumentChange, DocumentError> {
    let (id,): (String,) = unpacked(event.key(), &keys.records)?;
    let id = DocumentId::stored(id)?;
    let WatchChange::Put(entry) = &event.change else {
        return Ok(DocumentChange { id, document: None });
    };
    let corrupt = |problem: &str| DocumentError::corrupt(format!("document {id}"), problem);
    let first = FirstPart::decode(&entry.key, entry.value.clone())?;
    let mut text = first.bytes.to_vec();
    for number in 1..=first.parts {
        let part = parts.get_mut(&keys.part(&id.key(), number)?).and_then(VecDeque::pop_front);
        text.extend_from_slice(part.ok_or_else(|| corrupt("a part is missing"))?);
    }
    let body =
        DocumentCodec::default().decode(text.into()).map_err(|_| corrupt("invalid UTF-8"))?;
    Ok(DocumentChange { document: Some(Document::of(id.clone(), body)), id })
}
