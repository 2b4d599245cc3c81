//! Watches of keys, tables and collections, as cursors.

use aspen_db::raw::layers::document::DocumentChange;
use aspen_db::raw::layers::feed::Feed;
use aspen_db::{Error, FeedPosition, Watch};
use futures_util::{Stream, TryStreamExt, stream};

use crate::connection::Object;
use crate::cursor::{Cursor, Item};
use crate::documents::Document;
use crate::failure::Result;

/// A cursor of [`FeedStep`]s, and the position of its start.
pub(crate) type StartedFeed = (Cursor, String);

/// A key, its value and whether it was deleted; and the position if the batch ends here.
type FeedStep<K, V> = (Option<(K, Option<V>, bool)>, Option<String>);

pub(crate) fn parse_position(after: Option<&str>) -> Result<Option<FeedPosition>> {
    Ok(after.map(str::parse::<FeedPosition>).transpose()?)
}

pub(crate) fn of_keys<K: Item, V: Item>(
    owner: &Object<impl Sized>,
    watch: Watch<impl Into<K> + Send + 'static, impl Into<V> + Send + 'static>,
) -> StartedFeed {
    let start = watch.position().to_string();
    let batches = stream::try_unfold(watch, |mut watch| async move {
        let batch = watch.next_batch().await?;
        let changes = batch.changes.into_iter().map(|change| {
            let (key, value) = change.into_parts();
            (key.into(), value.map(Into::into))
        });
        Ok::<_, Error>(Some((steps::<K, V>(changes.collect(), batch.position), watch)))
    });
    (Cursor::endless(owner, batches.try_flatten()), start)
}

pub(crate) fn of_documents(owner: &Object<impl Sized>, feed: Feed<DocumentChange>) -> StartedFeed {
    let start = feed.position().to_string();
    let batches = stream::try_unfold(feed, |mut feed| async move {
        let batch = feed.next().await?;
        let changes = batch.changes.into_iter();
        let changes =
            changes.map(|change| (change.id.as_str().to_owned(), change.document.map(Document)));
        Ok::<_, Error>(Some((steps(changes.collect(), batch.position), feed)))
    });
    (Cursor::endless(owner, batches.try_flatten()), start)
}

fn steps<K, V>(
    changes: Vec<(K, Option<V>)>,
    end: FeedPosition,
) -> impl Stream<Item = Result<FeedStep<K, V>, Error>> {
    let mut changes = changes.into_iter().map(|(key, value)| {
        let is_deleted = value.is_none();
        (key, value, is_deleted)
    });
    let last = (changes.next_back(), Some(end.to_string()));
    stream::iter(changes.map(|change| (Some(change), None)).chain([last]).map(Ok))
}
