//! The keys of time series, all below one prefix (`docs/format.md`):
//!
//! * `PREFIX 00 …`: the catalog, the collections by name;
//! * `PREFIX COLLECTION 00 …`: a collection's registry, with its series and their journals;
//! * `PREFIX COLLECTION/SERIES 00 …`: the points and roll-ups of one series.
//!
//! Each of the three is a partition of its own, since the bytes before the first zero name it.

use aspen_core::{Key, KeyRange, StampPosition, Versionstamp};
use bytes::Bytes;

use super::TimeSeriesError;
use super::rollup::corrupt;
use super::series::{GROUP_SERIES, SeriesGroupId, SeriesId};
use crate::subspace::Subspace;
use crate::tuple::PackTuple;

/// The key of a prefix, a kind and the rest.
fn key(prefix: &[u8], kind: u8, rest: &[u8]) -> Result<Key, TimeSeriesError> {
    Ok(Key::new([prefix, &[kind], rest].concat())?)
}

/// The keys of the catalog.
#[derive(Clone, Debug)]
pub(crate) struct CatalogKeys {
    prefix: Bytes,
}

impl CatalogKeys {
    pub(crate) fn new(prefix: &[u8]) -> Self {
        Self { prefix: [prefix, &[0]].concat().into() }
    }

    /// The key of a collection's id and options.
    pub(crate) fn collection(&self, name: &str) -> Result<Key, TimeSeriesError> {
        key(&self.prefix, b'n', name.as_bytes())
    }

    pub(crate) fn collections(&self) -> KeyRange {
        KeyRange::prefix([&self.prefix[..], b"n"].concat())
    }

    /// The name in the key of a collection.
    pub(crate) fn name(&self, key: &Key) -> Option<String> {
        let name = key.as_bytes().get(self.prefix.len() + 1..)?;
        String::from_utf8(name.to_vec()).ok()
    }

    /// The key that exists while a collection is being removed.
    pub(crate) fn removing(&self, collection: u64) -> Result<Key, TimeSeriesError> {
        key(&self.prefix, b'd', &collection.to_be_bytes())
    }

    pub(crate) fn all_removing(&self) -> KeyRange {
        KeyRange::prefix([&self.prefix[..], b"d"].concat())
    }
}

/// The number at the end of a key.
pub(crate) fn id_in(key: &Key) -> Result<u64, TimeSeriesError> {
    let id = key.as_bytes().last_chunk().map(|bytes| u64::from_be_bytes(*bytes));
    id.ok_or_else(|| corrupt("a key", "it is truncated"))
}

pub(crate) fn group_in(key: &Key) -> Result<SeriesGroupId, TimeSeriesError> {
    Ok(SeriesId(id_in(key)?).group())
}

/// A record's versionstamp and its number in its transaction.
pub(crate) type JournalStamp = [u8; 14];

/// Returns the time of a record's latest point, and its stamp.
pub(crate) fn journal_place(key: &Key) -> Option<(i64, JournalStamp)> {
    let (start, stamp) = key.as_bytes().split_last_chunk()?;
    Some(((u64::from_be_bytes(*start.last_chunk()?) ^ SIGN).cast_signed(), *stamp))
}

/// The keys of a collection's registry.
#[derive(Clone, Debug)]
pub(crate) struct RegistryKeys {
    /// The prefix of the collection, up to its id.
    collection: Bytes,
    prefix: Bytes,
}

impl RegistryKeys {
    pub(crate) fn new(prefix: &[u8], collection: u64) -> Self {
        let collection = [prefix, format!("{collection:016x}").as_bytes()].concat();
        let prefix = [&collection[..], &[0]].concat().into();
        Self { collection: collection.into(), prefix }
    }

    /// The keys of the registry and of all series.
    pub(crate) fn whole_collection(&self) -> KeyRange {
        KeyRange::prefix(self.collection.clone())
    }

    /// The keys of the registry alone.
    pub(crate) fn all(&self) -> KeyRange {
        KeyRange::prefix(self.prefix.clone())
    }

    /// The keys of one series.
    pub(crate) fn series(&self, id: SeriesId) -> SeriesKeys {
        let prefix = [&self.collection[..], format!("/{:016x}\0", id.0).as_bytes()].concat();
        SeriesKeys { prefix: prefix.into() }
    }

    /// The key that exists while expired points are being deleted.
    pub(crate) fn expiring(&self) -> Result<Key, TimeSeriesError> {
        key(&self.prefix, b'e', &[])
    }

    pub(crate) fn header(&self) -> Result<Key, TimeSeriesError> {
        key(&self.prefix, b'c', &[])
    }

    /// The key of a running sweep's progress.
    pub(crate) fn sweep(&self) -> Result<Key, TimeSeriesError> {
        key(&self.prefix, b'w', &[])
    }

    /// The key of the id that a metric's newest series got.
    pub(crate) fn last_id(&self, metric: &str) -> Result<Key, TimeSeriesError> {
        Ok(self.space(b'n').pack(&(metric,))?)
    }

    pub(crate) fn group(&self, metric: &str, group: SeriesGroupId) -> Result<Key, TimeSeriesError> {
        let start = self.groups_of(metric)?.start;
        Ok(Key::new([&start[..], &group.first().0.to_be_bytes()].concat())?)
    }

    /// The length tells a metric from one that starts with it, whatever bytes follow.
    pub(crate) fn groups_of(&self, metric: &str) -> Result<KeyRange, TimeSeriesError> {
        let name = self.space(b'g').pack(&(metric.len() as u64, metric))?;
        Ok(KeyRange::prefix(name.into_bytes()))
    }

    pub(crate) fn all_groups(&self) -> KeyRange {
        KeyRange::prefix([&self.prefix[..], b"g"].concat())
    }

    /// The keys of a group's series, by their ids.
    pub(crate) fn members(&self, group: SeriesGroupId) -> Result<KeyRange, TimeSeriesError> {
        let last = self.by_id(SeriesId(group.first().0 + (GROUP_SERIES - 1)))?;
        Ok(KeyRange::half_open(self.by_id(group.first())?.into_bytes(), last.successor()))
    }

    /// The records of a group's journal that have a point at or after a time.
    pub(crate) fn journal(
        &self,
        group: SeriesGroupId,
        from_ns: i64,
    ) -> Result<KeyRange, TimeSeriesError> {
        let at = |time| {
            key(&self.prefix, b'j', &[group.first().0.to_be_bytes(), ordered(time)].concat())
        };
        Ok(KeyRange::half_open(at(from_ns)?.into_bytes(), at(i64::MAX)?.into_bytes()))
    }

    /// The key of a new record, and the position of its versionstamp.
    pub(crate) fn record(
        &self,
        group: SeriesGroupId,
        last_ns: i64,
        number: u32,
    ) -> Result<(Key, StampPosition), TimeSeriesError> {
        let start = self.journal(group, last_ns)?.start;
        let key = [&start[..], &Versionstamp::PLACEHOLDER, &number.to_be_bytes()].concat();
        Ok((Key::new(key)?, StampPosition::Key(start.len() as u32)))
    }

    /// The key of a series' id, by its metric and tags.
    pub(crate) fn by_name<T: PackTuple + ?Sized>(&self, name: &T) -> Result<Key, TimeSeriesError> {
        Ok(self.space(b's').pack(name)?)
    }

    /// The keys of all series of a metric by their tags.
    pub(crate) fn of_metric(&self, metric: &str) -> Result<KeyRange, TimeSeriesError> {
        Ok(KeyRange::prefix(self.space(b's').pack(&(metric,))?.into_bytes()))
    }

    /// The key of a series, by its id.
    pub(crate) fn by_id(&self, id: SeriesId) -> Result<Key, TimeSeriesError> {
        key(&self.prefix, b'i', &id.0.to_be_bytes())
    }

    pub(crate) fn by_ids(&self, ids: &[SeriesId]) -> Result<Vec<Key>, TimeSeriesError> {
        ids.iter().map(|id| self.by_id(*id)).collect()
    }

    pub(crate) fn all_ids(&self) -> KeyRange {
        KeyRange::prefix([&self.prefix[..], b"i"].concat())
    }

    /// The key that exists for each tag of a series; it ends with the series' id.
    pub(crate) fn tagged(
        &self,
        metric: &str,
        tag: &str,
        value: &str,
        id: SeriesId,
    ) -> Result<Key, TimeSeriesError> {
        let tag = self.space(b't').pack(&(metric, tag, value))?;
        Ok(Key::new([tag.as_bytes(), &id.0.to_be_bytes()].concat())?)
    }

    /// The keys of all series with a tag, or with a tag of that value.
    pub(crate) fn all_tagged(
        &self,
        metric: &str,
        tag: &str,
        value: Option<&str>,
    ) -> Result<KeyRange, TimeSeriesError> {
        let space = self.space(b't');
        let prefix = match value {
            Some(value) => space.pack(&(metric, tag, value))?,
            None => space.pack(&(metric, tag))?,
        };
        Ok(KeyRange::prefix(prefix.into_bytes()))
    }

    /// The key that exists while the points of a series are being deleted.
    pub(crate) fn dropping(&self, id: SeriesId) -> Result<Key, TimeSeriesError> {
        key(&self.prefix, b'd', &id.0.to_be_bytes())
    }

    pub(crate) fn all_dropping(&self) -> KeyRange {
        KeyRange::prefix([&self.prefix[..], b"d"].concat())
    }

    fn space(&self, kind: u8) -> Subspace {
        Subspace::new([&self.prefix[..], &[kind]].concat())
    }
}

/// The keys of one series.
#[derive(Clone, Debug)]
pub(crate) struct SeriesKeys {
    prefix: Bytes,
}

/// The kinds of a roll-up's chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChunkKind {
    Summaries,
    Sketches,
}

impl SeriesKeys {
    pub(crate) fn all(&self) -> KeyRange {
        KeyRange::prefix(self.prefix.clone())
    }

    /// The key of the state that 0.1 stored.
    pub(crate) fn state(&self) -> Result<Key, TimeSeriesError> {
        key(&self.prefix, b'h', &[])
    }

    /// The key of the block that begins at a time.
    pub(crate) fn block(&self, first_ns: i64) -> Result<Key, TimeSeriesError> {
        key(&self.prefix, b'b', &ordered(first_ns))
    }

    /// The blocks that begin at `from` or later and before `to`.
    pub(crate) fn blocks(&self, from: i64, to: i64) -> Result<KeyRange, TimeSeriesError> {
        Ok(KeyRange::half_open(self.block(from)?.into_bytes(), self.block(to)?.into_bytes()))
    }

    /// The key of a roll-up's chunk.
    pub(crate) fn chunk(
        &self,
        kind: ChunkKind,
        width: i64,
        first_ns: i64,
    ) -> Result<Key, TimeSeriesError> {
        let kind = match kind {
            ChunkKind::Summaries => b'r',
            ChunkKind::Sketches => b'q',
        };
        key(&self.prefix, kind, &[width.to_be_bytes(), ordered(first_ns)].concat())
    }

    /// The chunks of a roll-up that begin at `from` or later and before `to`.
    pub(crate) fn chunks(
        &self,
        kind: ChunkKind,
        width: i64,
        from: i64,
        to: i64,
    ) -> Result<KeyRange, TimeSeriesError> {
        let end = |at| Ok::<_, TimeSeriesError>(self.chunk(kind, width, at)?.into_bytes());
        Ok(KeyRange::half_open(end(from)?, end(to)?))
    }
}

/// The time at the end of a key.
pub(crate) fn time_in(key: &Key) -> Option<i64> {
    id_in(key).ok().map(|ordered| (ordered ^ SIGN).cast_signed())
}

const SIGN: u64 = 1 << 63;

/// A time as bytes that sort as times do.
fn ordered(at_ns: i64) -> [u8; 8] {
    (at_ns.cast_unsigned() ^ SIGN).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(key: &Key) -> String {
        key.as_bytes().escape_ascii().to_string()
    }

    #[test]
    fn keys_are_pinned() {
        let catalog = CatalogKeys::new(b"ts/");
        assert_eq!(text(&catalog.collection("m").unwrap()), r"ts/\x00nm");
        assert_eq!(
            text(&catalog.removing(1).unwrap()),
            r"ts/\x00d\x00\x00\x00\x00\x00\x00\x00\x01"
        );
        let registry = RegistryKeys::new(b"ts/", 0xab);
        let id = SeriesId(2);
        let start = r"ts/00000000000000ab\x00";
        for (key, end) in [
            (registry.header(), "c"),
            (registry.sweep(), "w"),
            (registry.last_id("cpu"), r"n\x02cpu\x00"),
            (
                registry.group("cpu", SeriesId(35).group()),
                r"g\x15\x03\x02cpu\x00\x00\x00\x00\x00\x00\x00\x00 ",
            ),
            (registry.by_name(&("cpu", "host", "a")), r"s\x02cpu\x00\x02host\x00\x02a\x00"),
            (registry.by_id(id), r"i\x00\x00\x00\x00\x00\x00\x00\x02"),
            (registry.dropping(id), r"d\x00\x00\x00\x00\x00\x00\x00\x02"),
            (
                registry.tagged("cpu", "host", "a", id),
                r"t\x02cpu\x00\x02host\x00\x02a\x00\x00\x00\x00\x00\x00\x00\x00\x02",
            ),
        ] {
            assert_eq!(text(&key.unwrap()), format!("{start}{end}"));
        }
        let series = registry.series(id);
        let start = r"ts/00000000000000ab/0000000000000002\x00";
        for (key, end) in [
            (series.state(), "h"),
            (series.block(-1), r"b\x7f\xff\xff\xff\xff\xff\xff\xff"),
            (
                series.chunk(ChunkKind::Summaries, 256, 1),
                r"r\x00\x00\x00\x00\x00\x00\x01\x00\x80\x00\x00\x00\x00\x00\x00\x01",
            ),
            (
                series.chunk(ChunkKind::Sketches, 1, 0),
                r"q\x00\x00\x00\x00\x00\x00\x00\x01\x80\x00\x00\x00\x00\x00\x00\x00",
            ),
        ] {
            let key = key.unwrap();
            assert_eq!(text(&key), format!("{start}{end}"));
        }
        assert_eq!(time_in(&series.block(-77).unwrap()), Some(-77));
    }
}
