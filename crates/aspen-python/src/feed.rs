//! Watches of keys, tables and collections, as cursors.

use aspen_db::raw::layers::document::DocumentEvent;
use aspen_db::raw::layers::feed::{self, Feed, FeedStep};
use aspen_db::{Error, FeedOptions, FeedPosition, Watch};
use futures_util::{TryStreamExt, future};
use pyo3::prelude::*;

use crate::call::Call;
use crate::connection::{Handle, Object};
use crate::cursor::{Cursor, Item};
use crate::documents::Document;
use crate::failure::Result;

/// A cursor of [`Step`]s, the position of its start, and its source.
pub(crate) type StartedFeed = (Cursor, String, FeedSource);

/// A key, its value, whether it was deleted, and its previous value.
type ChangeFields<K, V> = (K, Option<V>, bool, Option<V>);

/// A change, the position if a transaction ends here, and whether a batch does.
type Step<K, V> = (Option<ChangeFields<K, V>>, Option<String>, bool);

/// The position to resume after, and whether to deliver an initial copy and previous values.
pub(crate) type FeedArguments = (Option<String>, bool, bool);

#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct FeedSource(Handle<feed::FeedSource>);

#[pymethods]
impl FeedSource {
    fn lag(&self, position: &str) -> Result<Call> {
        let position: FeedPosition = position.parse()?;
        let call = self.0.call(|source| async move {
            Ok(source.lag(source.connection.db.client(), &position).await?)
        });
        call?.spawned()
    }
}

pub(crate) fn parse_position(after: Option<&str>) -> Result<Option<FeedPosition>> {
    Ok(after.map(str::parse::<FeedPosition>).transpose()?)
}

pub(crate) fn options((after, initial, previous): FeedArguments) -> Result<FeedOptions> {
    let after = parse_position(after.as_deref())?;
    Ok(FeedOptions::new().after(after.as_ref()).initial(initial).previous(previous))
}

pub(crate) fn of_keys<K: Item, V: Item>(
    owner: &Object<impl Sized>,
    watch: Watch<impl Into<K> + Send + 'static, impl Into<V> + Clone + Send + 'static>,
) -> StartedFeed {
    let start = watch.position().to_string();
    let (source, steps) = watch.into_steps();
    let steps = steps.and_then(|FeedStep { change, position, ends_batch }| {
        future::ready(change.transpose().map(|change| {
            let fields = change.map(|change| {
                let previous = change.previous().cloned().map(Into::into);
                let (key, value) = change.into_parts();
                fields::<K, V>(key.into(), value.map(Into::into), previous)
            });
            step(fields, position, ends_batch)
        }))
    });
    (Cursor::endless(owner, steps), start, FeedSource(owner.attach(source)))
}

pub(crate) fn of_documents<T: Into<DocumentEvent> + Send + 'static>(
    owner: &Object<impl Sized>,
    feed: Feed<T>,
) -> StartedFeed {
    let (start, source) = (feed.position().to_string(), feed.source().clone());
    let steps = feed.into_steps().map_ok(|FeedStep { change, position, ends_batch }| {
        let fields = change.map(Into::into).map(|DocumentEvent { change, previous, .. }| {
            fields(change.id.to_string(), change.document.map(Document), previous.map(Document))
        });
        step(fields, position, ends_batch)
    });
    (Cursor::endless(owner, steps.map_err(Error::from)), start, FeedSource(owner.attach(source)))
}

fn fields<K, V>(key: K, value: Option<V>, previous: Option<V>) -> ChangeFields<K, V> {
    let is_deleted = value.is_none();
    (key, value, is_deleted, previous)
}

fn step<K, V>(
    fields: Option<ChangeFields<K, V>>,
    position: Option<FeedPosition>,
    ends_batch: bool,
) -> Step<K, V> {
    (fields, position.map(|position| position.to_string()), ends_batch)
}
