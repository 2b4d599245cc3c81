//! The change feed of a collection.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use aspen_core::{Key, KeyRange, KeyValue, Watch, WatchChange, WatchEvent};
use aspen_txn::Snapshot;
use bytes::Bytes;

use super::codec::DocumentCodec;
use super::metadata::Metadata;
use super::{Collection, Document, DocumentError, DocumentId};
use crate::feed::{Feed, FeedError, FeedOptions, FeedPosition, FeedSource};
use crate::index::{Codec, FirstPart, Keys, Placement, unpacked};

/// A change of one document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocumentChange {
    /// The document's id.
    pub id: DocumentId,
    /// The new document, or `None` if it was deleted.
    pub document: Option<Document>,
}

/// A change of one document, with its previous version if [`FeedOptions::previous`] asks for it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DocumentEvent {
    /// The id and the new document.
    pub change: DocumentChange,
    /// The document before the change, unless it is new.
    pub previous: Option<Document>,
}

impl From<DocumentChange> for DocumentEvent {
    fn from(change: DocumentChange) -> Self {
        Self { change, previous: None }
    }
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
        self.follow(store, &FeedOptions::new().after(after), |event| event.change).await
    }

    /// Like [`Collection::watch`], with options.
    ///
    /// # Errors
    /// As [`Feed::open`].
    pub async fn watch_with(
        &self,
        store: &dyn Watch,
        options: &FeedOptions,
    ) -> Result<Feed<DocumentEvent>, FeedError> {
        self.follow(store, options, |event| event).await
    }

    async fn follow<T: 'static>(
        &self,
        store: &dyn Watch,
        options: &FeedOptions,
        convert: fn(DocumentEvent) -> T,
    ) -> Result<Feed<T>, FeedError> {
        let decoder = ChangeDecoder::new(self)?;
        let source = decoder.source(self.feed_range());
        let decode = Box::new(move |events: &[WatchEvent]| {
            Ok(decoder.decode(events)?.into_iter().map(convert).collect())
        });
        let feed = Feed::decoding(Some(self.database()), store, source, options, decode).await?;
        if options.after.is_none() {
            // The feed would not see an earlier drop.
            self.database().run(async |tx| Metadata::read(&tx, self.subspace()).await).await?;
        }
        Ok(feed)
    }

    /// Returns a snapshot to query, and a feed of every later change. Both expire with the history,
    /// so use [`FeedOptions::initial`] for a long copy.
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

/// The parts of large documents, oldest first: an update may hold several versions.
type Parts<'a> = BTreeMap<&'a Key, VecDeque<&'a [u8]>>;

struct ChangeDecoder {
    dropped: DocumentError,
    metadata: Key,
    partitions: Arc<[Keys]>,
}

impl ChangeDecoder {
    fn new(collection: &Collection) -> Result<Self, DocumentError> {
        let subspace = collection.subspace();
        let partitions = Keys::of(subspace, collection.opened().metadata.options.placement)?;
        let dropped = DocumentError::NoCollection { name: subspace.described() };
        Ok(Self { dropped, metadata: Metadata::key(subspace)?, partitions })
    }

    fn source(&self, range: KeyRange) -> FeedSource {
        let partitions = self.partitions.clone();
        let part_keys = move |record: &KeyValue| {
            let mut keys = partitions.iter().filter(|keys| keys.records.contains(&record.key));
            Ok(keys.next().map(|keys| split(keys, record)).transpose()?.unwrap_or_default().1)
        };
        let records = self.partitions.iter().map(|keys| keys.records.range()).collect();
        FeedSource { range, records, part_keys: Arc::new(part_keys) }
    }

    fn decode(&self, events: &[WatchEvent]) -> Result<Vec<DocumentEvent>, DocumentError> {
        let (mut written, mut replaced) = (Parts::new(), Parts::new());
        for event in events {
            if event.is_delete() && *event.key() == self.metadata {
                return Err(self.dropped.clone());
            }
            if self.partitions.iter().any(|keys| keys.parts.contains(event.key())) {
                let (new, old) =
                    (entry_of(event).map(bytes_of), event.previous.iter().map(bytes_of));
                written.entry(event.key()).or_default().extend(new);
                replaced.entry(event.key()).or_default().extend(old);
            }
        }
        let mut changes = Vec::new();
        for event in events {
            let mut partitions = self.partitions.iter();
            let Some(keys) = partitions.find(|keys| keys.records.contains(event.key())) else {
                continue;
            };
            let document = entry_of(event).map(|entry| assemble(keys, entry, &mut written));
            let previous =
                event.previous.as_ref().map(|entry| assemble(keys, entry, &mut replaced));
            let (id, document) = (id_of(keys, event.key())?, document.transpose()?);
            let (change, previous) = (DocumentChange { id, document }, previous.transpose()?);
            changes.push(DocumentEvent { change, previous });
        }
        Ok(changes)
    }
}

fn entry_of(event: &WatchEvent) -> Option<&KeyValue> {
    match &event.change {
        WatchChange::Put(entry) => Some(entry),
        WatchChange::Delete { .. } => None,
    }
}

fn bytes_of(entry: &KeyValue) -> &[u8] {
    entry.value.as_bytes()
}

fn id_of(keys: &Keys, record: &Key) -> Result<DocumentId, DocumentError> {
    let (id,): (String,) = unpacked(record, &keys.records)?;
    DocumentId::stored(id)
}

/// Returns the first bytes of a document, and the keys of the rest.
fn split(keys: &Keys, record: &KeyValue) -> Result<(Bytes, Vec<Key>), DocumentError> {
    let first = FirstPart::decode(&record.key, record.value.clone())?;
    let part = |number| Ok(keys.part(&id_of(keys, &record.key)?.key(), number)?);
    Ok((first.bytes, (1..=first.parts).map(part).collect::<Result<_, DocumentError>>()?))
}

fn assemble(
    keys: &Keys,
    record: &KeyValue,
    parts: &mut Parts<'_>,
) -> Result<Document, DocumentError> {
    let id = id_of(keys, &record.key)?;
    let corrupt = |problem: &str| DocumentError::corrupt(format!("document {id}"), problem);
    let (first, rest) = split(keys, record)?;
    let mut text = first.to_vec();
    for key in rest {
        let part = parts.get_mut(&key).and_then(VecDeque::pop_front);
        text.extend_from_slice(part.ok_or_else(|| corrupt("a part is missing"))?);
    }
    let body = DocumentCodec.decode(text.into()).map_err(|_| corrupt("invalid UTF-8"))?;
    Ok(Document::of(id, body))
}
